"""The stored indexes of a released server answer as before, without being built again."""

from pathlib import Path

import pytest

from tests.compatibility.write_indexes import DUMP, POINTS, TEXTS, point
from tests.redoubt.harness import Harness
from tests.redoubt.search.service.items import client_of
from tests.redoubt.search.service.test_stored_indexes import work  # noqa: F401

COUNTS = {"run": TEXTS, "word7": 1, "again": 133, "@color:{red}": 67, "'@price:[10 19]'": 10}


@pytest.mark.parametrize(
    "path", sorted(Path(__file__).parent.glob("*/indexes")), ids=lambda one: one.parent.name
)
def test_a_released_image_is_used(path, work):  # noqa: F811
    client = client_of(Harness(files={DUMP: (path / "dump.rdb").read_bytes()}))
    client.harness.advance(5_000)
    assert {query: client.run(f"FT.SEARCH texts {query} LIMIT 0 0")[0] for query in COUNTS} == COUNTS
    for number in (0, 77, POINTS - 1):
        options = ("PARAMS", 2, "q", point(number), "NOCONTENT", "DIALECT", 2)
        assert client.ask("FT.SEARCH", "points", "*=>[KNN 1 @v $q]", *options) == [1, b"p:%d" % number]
    assert work == {"texts": 0, "vectors": 0}
