"""Write `tests/compatibility/<commit>/indexes/`: a snapshot with a stored text index and a stored graph.

See `write_files.py` for how to run the script.
"""

from __future__ import annotations

import struct
from typing import Any, Final

from redoubt.data.knn.store import GRAPH_VECTORS_MIN
from tests.compatibility.write_files import place
from tests.redoubt.harness import Harness
from tests.redoubt.search.service.items import client_of

DUMP: Final = "/data/dump.rdb"
TEXTS: Final = 200
POINTS: Final = GRAPH_VECTORS_MIN + 50
COLORS: Final = ("red", "green", "blue")


def point(number: int) -> bytes:
    return struct.pack("2f", number % 40, number // 40)


def fill(client: Any) -> None:
    client.run("FT.CREATE texts PREFIX 1 text: SCHEMA title TEXT SORTABLE color TAG price NUMERIC")
    client.run(
        "FT.CREATE points PREFIX 1 p: SCHEMA v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 4"
    )
    for number in range(TEXTS):
        title = f"running word{number} " + "again " * (number % 3)
        client.ask("HSET", f"text:{number}", "title", title, "color", COLORS[number % 3], "price", number)
    for number in range(POINTS):
        client.ask("HSET", f"p:{number}", "v", point(number))
    client.harness.advance(5_000)


def main() -> None:
    client = client_of(Harness())
    fill(client)
    client.run("SAVE")
    (place("indexes") / "dump.rdb").write_bytes(client.harness.files[DUMP])


if __name__ == "__main__":
    main()
