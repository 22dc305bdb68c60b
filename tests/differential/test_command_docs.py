"""COMMAND INFO and COMMAND DOCS of every command against real servers, and which of their commands there are.

Compared are arity, flags, key specifications, ACL categories, tips, group, version and the arguments, for
each command and subcommand that both have. What differs stands with its reason in `command_differences`: a
difference that is not listed there fails, and so does an entry that is no longer one.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from typing import Any

import pytest

import redoubt.node  # noqa: F401 - declares every command of a node
from redoubt.command_table.declare import CONTAINERS, ROWS, run_help
from redoubt.commands.administration.introspection import docs_reply, info_reply, subcommands
from redoubt.resp.replies import MapReply, SetReply, SimpleString
from testbed.processes import Connection, redis_process
from testbed.reference_servers import reference_program
from tests.differential.command_differences import DIFFERENCES, MISSING
from tests.redoubt.harness import Harness

pytestmark = [
    pytest.mark.differential,
    pytest.mark.process,
]

FIELDS = ("name", "arity", "flags", "first", "last", "step", "categories", "tips", "specs")
VERSION_OURS = (7, 2)


def plain(value: Any) -> Any:
    """Turn a reply of either side into dicts, lists and strings; sets of words become sorted lists."""
    if isinstance(value, MapReply):
        return {plain(key): plain(item) for key, item in value.pairs}
    if isinstance(value, SetReply):
        items = [plain(item) for item in value.items]
        return sorted(items) if all(isinstance(item, str) for item in items) else items
    if isinstance(value, SimpleString):
        return value.text.decode()
    if isinstance(value, bytes):
        return value.decode()
    return [plain(item) for item in value] if isinstance(value, list) else value


class Declarations:
    """What one server says: COMMAND INFO and COMMAND DOCS by name, subcommands included."""

    def __init__(self, judge: str, infos: dict[str, Any], docs: dict[str, Any]) -> None:
        self.judge = judge
        self.infos = infos
        self.docs = docs


def asked(judge: str, program: str) -> Declarations:
    """Ask a real server for everything that it declares."""
    with redis_process(program=program) as server:
        connection = server.connect()
        connection.ask("HELLO", 3)
        infos: dict[str, Any] = {}
        for info in plain(connection.ask("COMMAND")):
            for each in (info, *info[9]):
                infos[each[0]] = dict(zip(FIELDS, each[:9], strict=True))
        docs: dict[str, Any] = {}
        for name, doc in plain(connection.ask("COMMAND", "DOCS")).items():
            docs |= {name: doc, **doc.get("subcommands", {})}
        return Declarations(judge, infos, docs)


@pytest.fixture(scope="module")
def judge(request: pytest.FixtureRequest) -> Iterator[Declarations]:
    name = request.param
    yield asked(name, "redis-server" if name == "redis-7.0" else reference_program(name))


# Redis writes these lines by hand: some leave options out, or call an argument otherwise.
HELP_IN_OTHER_WORDS = {
    "acl",
    "client",
    "cluster",
    "command",
    "config",
    "function",
    "latency",
    "module",
    "script",
    "xgroup",
    "xinfo",
}
OWN_SUBCOMMANDS = ("PREFIXES ", "SAMPLE ")  # of MEMORY
# `test_administration` compares the help of the newer commands.
NOT_IN_REDIS_7 = {"commandlog", "ft.config", "ft.cursor", "hotkeys", "json.debug", "redoubt"}


@pytest.fixture(scope="module")
def servers() -> Iterator[tuple[Connection, Connection]]:
    with redis_process() as theirs, redis_process("--cluster-enabled", "yes") as clustered:
        yield theirs.connect(), clustered.connect()


@pytest.mark.parametrize("name", sorted({name.decode() for name in CONTAINERS} - NOT_IN_REDIS_7))
def test_help_names_the_subcommands_as_redis_does(servers: tuple[Connection, Connection], name: str) -> None:
    reply = servers[name == "cluster"].ask(name, "HELP")
    expected, found = (
        [line.text.decode() for line in lines if not line.text.startswith(b" ")]
        for lines in (reply, run_help(Harness().connect().session, [name.encode()]))
    )
    assert (found[0], found[-1]) == (expected[0], expected[-1])
    words = [{line.split()[0] for line in lines if line != "(no subcommand)"} for lines in (expected, found)]
    assert words[0] <= words[1]
    if name not in HELP_IN_OTHER_WORDS:
        assert sorted(expected) == sorted(line for line in found if not line.startswith(OWN_SUBCOMMANDS))


# Calls whose keys COMMAND GETKEYS looks for, and what it does not take for a call.
CALLS = """
GET|GET a|GET a b|NOSUCH|NOSUCH a|PING|PING a|CONFIG GET x|CONFIG|CONFIG x|OBJECT|OBJECT ENCODING k|OBJECT x k
XGROUP|XGROUP CREATE k g $|EVAL s 0|EVAL s 1|EVAL s 1 k|EVAL s x k|EVAL s -1 k|EVAL s 2 k|EVALSHA s 1 k v
FCALL f 1 k|ZUNION 0 a|ZUNION 1 a|ZUNION 3 a b|ZUNIONSTORE d 2 a b|ZMPOP 2 k MIN|LMPOP 0 k LEFT
SINTERCARD 2 a b LIMIT 1|MSET a 1 b 2|MSET a 1 b|XREAD STREAMS a b 0 0|XREAD COUNT 1 a|XREAD COUNT 1 STREAMS
XREADGROUP GROUP g c STREAMS a 0|SORT k STORE d|SORT k BY x GET y STORE d|MIGRATE h 1 k 0 10
MIGRATE h 1 "" 0 10 KEYS a b|MIGRATE h 1 k 0 10 KEYS a b|GEORADIUS k 1 1 1 m STORE d|MEMORY|MEMORY USAGE k
SUBSCRIBE a|PUBLISH a b|SSUBSCRIBE a|SPUBLISH a b|WATCH a b|BLPOP a b 0|BITOP AND d a b|DEL|RENAME a|MULTI
SET k v GET
"""


@pytest.mark.parametrize("subcommand", ["GETKEYS", "GETKEYSANDFLAGS"])
def test_the_keys_of_a_call_are_found_or_refused_alike(subcommand: str) -> None:
    ours = Harness().connect()
    with redis_process(program=reference_program("redis-8.0")) as server:
        judge = server.connect()
        for line in CALLS.strip().replace("\n", "|").split("|"):
            words = ["COMMAND", subcommand, *shlex.split(line)]
            assert judge.ask(*words) == ours.ask(*words), line


REFERENCE_SERVERS = pytest.mark.parametrize("judge", ["redis-7.0", "redis-8.0"], indirect=True)


def ours() -> dict[str, Any]:
    """Every row that we have, by name."""
    rows = {row.name: row for row in ROWS.values()}
    return rows | {nested.name: nested for row in ROWS.values() for nested in subcommands(row)}


def listed(judge: str, fields: tuple[str, ...]) -> set[tuple[str, str]]:
    """Return the differences from a judge that are known: name and field."""
    return {
        (name, field)
        for names, differing, judges, _ in DIFFERENCES
        if judge in judges
        for name in names.split()
        for field in differing.split()
        if field in fields
    }


def without_notes(specs: list[dict[str, Any]]) -> list[dict[str, Any]]:
    return [{key: value for key, value in spec.items() if key != "notes"} for spec in specs]


@REFERENCE_SERVERS
def test_command_info_is_that_of_redis(judge: Declarations) -> None:
    found: dict[tuple[str, str], Any] = {}
    for name, row in ours().items():
        if name not in judge.infos:
            continue
        expected, mine = judge.infos[name], dict(zip(FIELDS, plain(info_reply(row))[:9], strict=True))
        expected["specs"] = without_notes(expected["specs"])
        for field in FIELDS:
            if expected[field] != mine[field]:
                found[name, field] = (expected[field], mine[field])
    known = listed(judge.judge, FIELDS)
    assert {place: found[place] for place in set(found) - known} == {}
    assert known - set(found) == set(), "these differ no longer"


@pytest.mark.parametrize("flag", ["loading", "stale"])
def test_a_loading_or_stale_server_allows_the_commands_that_the_newest_peers_allow(flag: str) -> None:
    """Redis decides where the two peers differ."""
    valkey, redis = (asked(name, reference_program(name)).infos for name in ("valkey-9", "redis-8.8"))
    theirs = {name.lower(): flag in info["flags"] for name, info in (valkey | redis).items()}
    mine = {name: flag in plain(info_reply(row))[2] for name, row in ours().items() if name in theirs}
    assert len(mine) > 400
    assert [name for name in mine if mine[name] != theirs[name]] == []


def shape(argument: dict[str, Any]) -> dict[str, Any]:
    """Keep of an argument what a usage line says; groups have no names there."""
    kept = {key: argument[key] for key in ("type", "token", "flags", "key_spec_index") if key in argument}
    if "arguments" in argument:
        kept["arguments"] = [shape(nested) for nested in argument["arguments"]]
    else:
        kept["name"] = argument["name"]
    return kept


@REFERENCE_SERVERS
def test_command_docs_match_redis(judge: Declarations) -> None:
    found: dict[tuple[str, str], Any] = {}
    for name, row in ours().items():
        if name not in judge.docs or name.endswith("|help"):
            continue
        expected, mine = judge.docs[name], plain(docs_reply(row))
        for field in ("since", "group"):
            if expected[field] != mine[field]:
                found[name, field] = (expected[field], mine[field])
        shapes = [list(map(shape, doc.get("arguments", []))) for doc in (expected, mine)]
        if shapes[0] != shapes[1]:
            found[name, "arguments"] = shapes
    known = listed(judge.judge, ("since", "group", "arguments"))
    assert {place: found[place] for place in set(found) - known} == {}
    assert known - set(found) == set(), "these differ no longer"


def is_wanted(name: str, doc: dict[str, Any]) -> bool:
    """Say whether a command of a newer server is one of 7.2, or of the family of fields that expire."""
    if doc.get("group") == "module":
        return False
    version = tuple(map(int, doc["since"].split(".")[:2]))
    return version <= VERSION_OURS or doc["group"] == "hash"


@REFERENCE_SERVERS
def test_only_the_listed_redis_commands_are_missing(judge: Declarations) -> None:
    wanted = {name for name, doc in judge.docs.items() if is_wanted(name, doc)}
    assert len(wanted) > 350
    assert wanted - set(ours()) == {name for name in MISSING if name in wanted}


def test_no_command_is_listed_as_missing_that_exists() -> None:
    assert set(MISSING) & set(ours()) == set()
