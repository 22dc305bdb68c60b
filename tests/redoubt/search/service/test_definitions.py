"""FT.CREATE and the other commands that manage indexes, with their permissions."""

from __future__ import annotations

import subprocess
import sys

import pytest

from redoubt.data.knn import libraries
from redoubt.resp.replies import OK, ErrorReply
from redoubt.search.service.permissions import DENIED
from tests.redoubt.harness import Harness
from tests.redoubt.search.server import SearchClient
from tests.redoubt.search.service.items import CREATE, client_of, described, fill, with_index


@pytest.fixture
def client() -> SearchClient:
    return with_index(Harness())


def test_info_describes_the_definition_and_counts_failures(client: SearchClient) -> None:
    client.pipeline("HSET item:1 color red", "HSET item:2 price cheap", "HSET other color red")
    info = described(client)
    assert info[b"index_definition"] == [
        b"key_type",
        b"HASH",
        b"prefixes",
        [b"item:"],
        b"default_score",
        b"1",
    ]
    assert info[b"attributes"] == [
        b"identifier color attribute color type TAG SEPARATOR ,".split(),
        b"identifier price attribute price type NUMERIC".split(),
    ]
    assert (info[b"num_docs"], info[b"hash_indexing_failures"], info[b"percent_indexed"]) == (1, 1, b"1")
    assert info[b"Index Errors"][-3] == info[b"field statistics"][1][-1][-1] == b"item:2"


@pytest.mark.parametrize(
    ("line", "error"),
    [
        (CREATE, b"Index already exists"),
        ("FT.CREATE other TEMPORARY 5 SCHEMA a TAG", b"TEMPORARY is not supported"),
        ("FT.ALTER items SCHEMA ADD color TEXT", b"Duplicate field"),
        ("FT.ALTER items SKIPINITIALSCAN SCHEMA ADD a TAG", b"SKIPINITIALSCAN is not supported"),
        ("FT.DROPINDEX items NOW", b"syntax error"),
        ("FT.DROPINDEX 'a\r\nb'", b"a b: no such index"),
        ("FT.ALIASADD items items", b"Alias conflicts"),
        ("FT.ALIASDEL items", b"Alias does not exist"),
        ("FT._RESTORE nonsense", b"damaged"),
        ("FT.CONFIG SET NOGC true", b"NOGC"),
    ],
)
def test_a_refused_change_leaves_the_catalog_alone(client: SearchClient, line: str, error: bytes) -> None:
    before = client.ask("FT._DUMP")
    assert error in client.run(line).text
    assert client.ask("FT._DUMP") == before


def test_an_added_field_covers_existing_documents(client: SearchClient) -> None:
    client.run("HSET item:1 color red size large")
    assert client.run("FT.ALTER items SCHEMA ADD size TAG") == OK
    assert client.found("items", "@size:{large} @color:{red}") == [b"item:1"]


def test_an_alias_can_move_and_ends_with_its_index(client: SearchClient) -> None:
    client.pipeline("FT.CREATE next SCHEMA a TAG", "FT.ALIASADD shop items")
    assert client.run("FT.ALIASADD shop next") == ErrorReply(b"Alias already exists")
    assert client.run("FT.ALIASUPDATE shop next") == OK
    assert described(client, "shop")[b"index_name"] == b"next"
    client.pipeline("FT.DROPINDEX shop", "FT.CREATE next SCHEMA a TAG")
    assert b"no such index" in client.run("FT.INFO shop").text


@pytest.mark.parametrize(
    ("line", "keys_left"),
    [
        ("FT.DROPINDEX items", 302),
        ("FT.DROPINDEX items DD", 2),
        ("FT.DROP items KEEPDOCS", 302),
        ("FLUSHDB", 0),
    ],
)
def test_dropping_deletes_documents_on_request(client: SearchClient, line: str, keys_left: int) -> None:
    fill(client, 300)
    client.pipeline("SET item:text x", "HSET other color red")
    assert (client.run(line), client.ask("DBSIZE"), client.ask("FT._LIST")) == (OK, keys_left, [])


def test_skipinitialscan_and_filter_limit_the_documents(client: SearchClient) -> None:
    fill(client, 3)
    client.run("FT.CREATE new SKIPINITIALSCAN SCHEMA price NUMERIC")
    client.run("FT.CREATE dear FILTER @price>0 SCHEMA price NUMERIC")
    client.run("HSET item:2 price 0")
    assert (client.found("new"), client.found("dear")) == ([b"item:2"], [b"item:1"])


def test_ft_config_shares_its_values_with_config(client: SearchClient) -> None:
    assert client.run("FT.CONFIG SET timeout 70") == OK
    assert client.run("CONFIG GET search-timeout") == [b"search-timeout", b"70"]
    assert client.run("FT.CONFIG GET TIME*") == [[b"TIMEOUT", b"70"]]


def test_a_client_cannot_change_the_catalog_with_ping(client: SearchClient) -> None:
    other = client_of(Harness())
    ping = b"redoubt-search:" + client.ask("FT._DUMP")
    assert other.ask("PING", ping) == other.ask("EVAL", "return redis.call('PING', ARGV[1])", 0, ping) == ping
    assert other.ask("FT._LIST") == []


@pytest.mark.parametrize("rules", ["~*", "~item:*", "%R~it?m*", "~[hi]*", "'(+@search ~item*)'"])
def test_read_access_to_all_indexed_keys_allows_queries(client: SearchClient, rules: str) -> None:
    keys = fill(client, 1)
    client.run(f"ACL SETUSER app on nopass +@search {rules}")
    assert client.run("AUTH app x") == OK
    assert client.found("items") == keys


@pytest.mark.parametrize("rules", ["~item:", "~item:1*", "~*:", "%W~*", "~item[:*", "'(+get ~*)'"])
def test_other_users_learn_nothing_from_an_index(client: SearchClient, rules: str) -> None:
    client.run("FT.ALIASADD shop items")
    client.run(f"ACL SETUSER app on nopass +@search +eval {rules}")
    assert client.run("AUTH app x") == OK
    lines = [
        *("FT.SEARCH shop *", "FT.AGGREGATE items *", "FT.INFO items", "FT.TAGVALS items color", "FT._DUMP"),
        *("FT.SPELLCHECK items red", "FT.DROPINDEX items", "FT.ALIASDEL shop", "FT.CREATE all SCHEMA a TAG"),
    ]
    assert client.pipeline(*lines) == [ErrorReply(DENIED)] * len(lines)
    assert DENIED in client.ask("EVAL", "return redis.call('FT.SEARCH', 'items', '*')", 0).text


def test_deleting_documents_needs_write_permission(client: SearchClient) -> None:
    keys = fill(client, 1)
    client.pipeline("ACL SETUSER app on nopass +@search %R~*", "AUTH app x")
    assert (client.run("FT.DROPINDEX items DD"), client.found("items")) == (ErrorReply(DENIED), keys)


WITHOUT_LIBRARIES = """
import sys
sys.modules.update(dict.fromkeys(["numpy", "pyroaring", "faiss", "Stemmer", "sortedcontainers"]))
from tests.redoubt.harness import Harness
Harness().connect().pipeline("INFO everything", "FT._LIST", "FLUSHALL", "SAVE")
assert "redoubt.search.service.service" not in sys.modules
server = Harness(*sys.argv[1:], files={"/data/dump.rdb": sys.stdin.buffer.read()})
server.advance(200)
lines = ["FT.CREATE b SCHEMA a TAG", "FT.SEARCH items *", "FT.INFO items", "FT.EXPLAIN items a"]
for line in [*lines, "FT.AGGREGATE items *", "FT.TAGVALS items color", "FT.SPELLCHECK items a"]:
    assert b"redoubt[search]" in server.connect().ask(*line.split()).text, line
server.connect().ask("SAVE")
sys.stdout.buffer.write(server.files["/data/dump.rdb"])
"""


@pytest.mark.process
@pytest.mark.parametrize("is_cluster", ["no", "yes"])
def test_a_server_without_the_extra_keeps_the_definitions(client: SearchClient, is_cluster: str) -> None:
    client.ask("SAVE")
    command = [sys.executable, "-c", WITHOUT_LIBRARIES, "--cluster-enabled", is_cluster]
    saved = subprocess.check_output(command, input=client.harness.files["/data/dump.rdb"])
    assert client_of(Harness(files={"/data/dump.rdb": saved})).ask("FT._DUMP") == client.ask("FT._DUMP")


def test_the_whole_catalog_needs_access_to_all_databases(client):
    client.run("ACL SETUSER tenant on nopass +@all ~* db=0")
    client.run("AUTH tenant any")
    assert client.run("FT._DUMP").text.startswith(b"NOPERM")
    assert client.run("FT._RESTORE records").text.startswith(b"NOPERM")


@pytest.mark.parametrize(
    ("package", "field"), [("doublemetaphone", "TEXT PHONETIC dm:en"), ("shapely", "GEOSHAPE FLAT")]
)
def test_a_field_without_its_library_is_refused_and_changes_nothing(client, monkeypatch, package, field):
    monkeypatch.setitem(sys.modules, package, None)
    [name], attributes = client.ask("FT._LIST"), described(client)[b"attributes"]
    index = CREATE.split()[1]
    for line in (f"FT.CREATE other SCHEMA f {field}", f"FT.ALTER {index} SCHEMA ADD f {field}"):
        assert client.ask(*line.split()).text.endswith(f"pip install {package}".encode())
    assert (client.ask("FT._LIST"), described(client)[b"attributes"]) == ([name], attributes)


@pytest.mark.parametrize(
    ("words", "before", "during"),
    [
        ((), "SAVE", "SAVE"),
        (("--appendonly", "yes"), "PING", "BGREWRITEAOF"),
        (("--appendonly", "yes", "--aof-use-rdb-preamble", "no"), "BGREWRITEAOF", "BGREWRITEAOF"),
    ],
)
def test_a_stored_index_survives_a_run_without_its_library(monkeypatch, caplog, words, before, during):
    first = Harness(*words)
    client_of(first).pipeline("FT.CREATE places SCHEMA area GEOSHAPE FLAT name TAG", "HSET a name x", before)
    first.advance(1000)
    with monkeypatch.context() as patch:
        patch.setitem(sys.modules, "shapely", None)
        second = Harness(*words, files=first.files)
        client = client_of(second)
        assert client.run("FT.SEARCH places *").text.endswith(b"pip install shapely")
        client.pipeline("HSET b name x", during)
        second.advance(1000)
    assert "Index 'places' is kept but cannot be built" in caplog.text
    third = Harness(*words, files=second.files)
    third.advance(1000)
    assert client_of(third).run("FT.SEARCH places @name:{x} LIMIT 0 0") == [2]


@pytest.mark.parametrize(
    ("expression", "keys"),
    [
        ("@a == 1 || @b == 1", "a b"), ("!(@a == 1)", "b"), ("@a != 5", "a"), ("1 > @a || @b", "b"),
        ("@a == @c", ""), ("@a && 1", "a"), ("case(@a < 2, 0, 1)", "b"),
        ("!exists(@a) || @a + 1 == 2", "a b"),
        ("@a + 1 == 2 || @b == 1", "a"), ("!@a", ""),
    ],
)  # fmt: skip
def test_a_filter_compares_a_missing_field_as_false(client, expression, keys):
    client.pipeline("HSET a a 1", "HSET b b 1")
    assert (
        client.ask("FT.CREATE", "some", "FILTER", expression, "SCHEMA", "a", "NUMERIC", "b", "NUMERIC") == OK
    )
    assert client.found("some") == keys.encode().split()


def test_no_error_code_comes_from_a_client(client):
    client.pipeline("FT.CREATE words SCHEMA t TEXT u TEXT", "CONFIG SET search-max-prefix-expansions 1")
    client.run("HSET a t 'tenant1 tenant2'")
    for line in (
        "FT.INFO tenant",
        "FT.DROPINDEX tenant",
        "FT.SEARCH words tenant*",
        "FT.TAGVALS words tenant",
    ):
        assert b"tenant" in client.run(line).text
    assert b"tenant" not in client.run("INFO errorstats")


@pytest.mark.parametrize("package", ["numpy", "Stemmer", "shapely", "icu4py.breakers"])
def test_a_library_that_fails_to_load_gives_an_error(client, monkeypatch, package):
    def import_module(name):
        if name == package:
            raise RuntimeError("unsupported\nCPU")
        return sys

    monkeypatch.setattr(libraries, "import_module", import_module)
    monkeypatch.setattr(libraries, "_FIRST_REASONS", {})
    libraries.load.cache_clear()
    expected = f"cannot load the Python package {package}: unsupported CPU".encode()
    assert client.run("FT.CREATE other LANGUAGE chinese SCHEMA t TEXT g GEOSHAPE FLAT").text.endswith(
        expected
    )
    assert client.run("FT._LIST") == [b"items"]
    if package == "numpy":
        assert client.run("FT.SEARCH items *").text.endswith(expected)
