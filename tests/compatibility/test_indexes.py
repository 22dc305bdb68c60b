"""The stored indexes of a released server answer as before. Only a new Unicode version rebuilds them."""

from pathlib import Path
from unicodedata import unidata_version

import pytest

from redoubt.search.index import tokenizer
from tests.compatibility.write_indexes import DUMP, POINTS, TEXTS, point
from tests.redoubt.harness import Harness
from tests.redoubt.search.service.items import client_of
from tests.redoubt.search.service.test_stored_indexes import work  # noqa: F401

STORED_UNICODE = "14.0.0"  # That of the Python which wrote the fixture.
COUNTS = {"run": TEXTS, "word7": 1, "again": 133, "@color:{red}": 67, "'@price:[10 19]'": 10}


@pytest.mark.parametrize(
    "path", sorted(Path(__file__).parent.glob("*/indexes")), ids=lambda one: one.parent.name
)
@pytest.mark.parametrize("unicode", [STORED_UNICODE, unidata_version])
def test_a_released_image_is_used(path, unicode, work, monkeypatch, request):  # noqa: F811
    monkeypatch.setattr(tokenizer, "unidata_version", unicode)
    tokenizer.rules_of.cache_clear()
    request.addfinalizer(tokenizer.rules_of.cache_clear)
    client = client_of(Harness(files={DUMP: (path / "dump.rdb").read_bytes()}))
    client.harness.advance(5_000)
    assert {query: client.run(f"FT.SEARCH texts {query} LIMIT 0 0")[0] for query in COUNTS} == COUNTS
    for number in (0, 77, POINTS - 1):
        options = ("PARAMS", 2, "q", point(number), "NOCONTENT", "DIALECT", 2)
        assert client.ask("FT.SEARCH", "points", "*=>[KNN 1 @v $q]", *options) == [1, b"p:%d" % number]
    assert work == {"texts": 0 if unicode == STORED_UNICODE else TEXTS, "vectors": 0}
