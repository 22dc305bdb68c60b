"""The fuzz targets by name."""

from __future__ import annotations

from typing import Final

from tests.fuzz import languages, protocols, stored
from tests.fuzz.target import Target

TARGETS: Final[dict[str, type[Target]]] = {
    "resp": protocols.Resp,
    "restore": stored.Restore,
    "rdb": stored.Rdb,
    "listpack": stored.Listpack,
    "bus": protocols.Bus,
    "json": languages.Json,
    "jsonpath": languages.JsonPath,
    "search": languages.Search,
    "cjson": languages.Cjson,
    "cmsgpack": languages.Cmsgpack,
    "struct": languages.Struct,
}
