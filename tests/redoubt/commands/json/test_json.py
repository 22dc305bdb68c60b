"""The JSON commands. `tests/clients/data_type_suites.py` adds the tests of redis-py and fakeredis."""

from __future__ import annotations

import json
from typing import Any

import pytest

from redoubt.data.json.name_index import NameIndex
from redoubt.data.json.query import Match
from redoubt.data.json.tree import Piece, Tree
from redoubt.resp.replies import OK, Boolean, Double, ErrorReply, MapReply, SimpleString
from tests.redoubt.harness import Client, Harness
from tests.redoubt.json_values import minified

DOCUMENT = {"n": 1, "s": "é\n", "t": True, "a": [1, 2.0, [3]], "o": {"n": 1e308, "e": []}}
TEXT = minified(DOCUMENT).replace(b"e+", b"e")
WIDE = minified(dict.fromkeys(range(900))).decode()
DEEP = "[" * 128 + "]" * 128


@pytest.fixture
def client() -> Client:
    client = Harness().connect()
    assert client.ask("JSON.SET", "k", "$", json.dumps(DOCUMENT)) == OK
    client.ask("SET", "string", 1)
    return client


def ask(client: Client, line: str) -> Any:
    return client.ask(*f"JSON.{line}".split())


def test_reads(client: Client) -> None:
    expected = {
        "GET k": TEXT,
        "GET k $": b"[%b]" % TEXT,
        "GET k NOESCAPE ..n": b"1",
        "GET k n .t": b'{"n":1,".t":true}',
        "GET k n $.x": b'{"n":[1],"$.x":[]}',
        "GET k INDENT > NEWLINE / SPACE _ $.o": b'[/>{/>>"n":_1e308,/>>"e":_[]/>}/]',
        "GET missing": None,
        "MGET k string missing $.n": [b"[1]", None, None],
        "TYPE k $.a.*": [b"integer", b"number", b"array"],
        "TYPE k x": None,
        "STRLEN k $['s','n']": [3, None],
        "OBJKEYS k o": [b"n", b"e"],
        "OBJLEN k": 5,
        "ARRLEN k $.a": [3],
        "ARRINDEX k a 2": -1,
        "ARRINDEX k a [3] -1": 2,
        "ARRINDEX k a [3] 0 -1": -1,
        "RESP k a": [SimpleString(b"["), 1, b"2", [SimpleString(b"["), 3]],
    }
    assert {line: ask(client, line) for line in expected} == expected


@pytest.mark.parametrize("padding", [0, 5000], ids=["text", "tree"])
@pytest.mark.parametrize(
    ("line", "reply", "changes"),
    [
        ("SET k $.new {}", OK, {"new": {}}),
        ("SET k $.new 1 XX", None, {}),
        ("SET k $.n 2 NX", None, {}),
        ("SET k $.x.y 1", None, {}),
        ("SET k $.a..* 0", OK, {"a": [0, 0, 0]}),
        ("SET k a [1,0.123456,65504,1e-9] FPHA fp16", OK, {"a": [1.0, 0.1235, 65504.0, 0.0]}),
        ("SET k a [65536,-1001,0.3] FPHA bf16", OK, {"a": [65536.0, -1000.0, 0.3]}),
        ("SET k a [256.25,-256.25] FPHA fp16", OK, {"a": [256.3, -256.3]}),
        ("SET k a [4294967296,0.3] FPHA fp32", OK, {"a": [4294967300.0, 0.3]}),
        ("MSET k x {} k x.y 2", OK, {"x": {"y": 2}}),
        ('MERGE k $ {"o":{"n":null,"e":{"x":null,"y":1}}}', OK, {"o": {"e": {"y": 1}}}),
        ("DEL k $.a[0,2,0]", 2, {"a": [2.0]}),
        ("FORGET k $.a..*", 3, {"a": []}),
        ("DEL k $.x", 0, {}),
        ("CLEAR k $.*", 3, {"n": 0, "a": [], "o": {}}),
        ("NUMINCRBY k $.a.* 1", b"[2,3.0,null]", {"a": [2, 3.0, [3]]}),
        ("NUMMULTBY k n 2.0", b"2.0", {"n": 2.0}),
        ("NUMPOWBY k a[2][0] 3", b"27", {"a": [1, 2.0, [27]]}),
        ('STRAPPEND k s "!"', 4, {"s": "é\n!"}),
        ("TOGGLE k t", b"false", {"t": False}),
        ("TOGGLE k $.n", [None], {}),
        ("ARRAPPEND k $.a 4 5", [5], {"a": [1, 2.0, [3], 4, 5]}),
        ("ARRINSERT k $..[?(@[0])] 0 0", [4, 2], {"a": [0, 1, 2.0, [0, 3]]}),
        ("ARRPOP k a 99", b"[3]", {"a": [1, 2.0]}),
        ("ARRPOP k o.e", None, {}),
        ("ARRTRIM k a 1 -2", 1, {"a": [2.0]}),
    ],
)
def test_writes(client: Client, padding: int, line: str, reply: Any, changes: dict[str, Any]) -> None:
    before = DOCUMENT | {"padding": "x" * padding}
    client.ask("JSON.SET", "k", "$", minified(before))
    client.ask("WATCH", "k")
    assert ask(client, line) == reply
    assert repr(json.loads(ask(client, "GET k"))) == repr(before | changes)
    assert (client.pipeline("MULTI", "EXEC")[1] == []) == (not changes)


def test_a_failed_command_names_the_cause_and_changes_nothing(client: Client) -> None:
    for line, message in {
        "SET string $ 1": b"WRONGTYPE",
        "SET other $.a 1": b"new objects must be created at the root",
        "SET k $ {": b"EOF while parsing",
        "SET k $ 1 NX XX": b"syntax error",
        "SET k $..x 1": b"wrong static path",
        "SET k $.a[3] 1": b"array index out of range",
        "SET k $ [70000] FPHA FP16": b"out of range for F16",
        f"SET k $ [{DEEP}]": b"at most 128 levels",
        f"SET k $ {'[' * 10_000}": b"at most 128 levels",
        f"SET k $.x {DEEP}": b"at most 128 levels",
        f"ARRAPPEND k a {DEEP[1:-1]}": b"at most 128 levels",
        f'STRAPPEND k $[{",".join([repr("s")] * 600)}] "{"x" * 10**6}"': b"at most 536870912 bytes",
        f"ARRAPPEND k $.a[{'2,' * 3000}2] {'1 ' * 3000}": b"more than 4000000 values",
        f"MERGE k $[{','.join([repr('o')] * 3000)}] {WIDE}": b"4000000 steps",
        "MSET other $ 1 k x.y 2": b"Path '$.x.y' does not exist",
        "GET k x": b"Path '$.x' does not exist",
        "GET k INDENT": b"wrong number of arguments",
        "NUMMULTBY k $..n 10": b"result is not a number",
        "NUMINCRBY k $..n 9223372036854775807": b"numeric overflow",
        "NUMPOWBY k a[2][0] 4000000000": b"numeric overflow",
        "ARRINSERT k $..* 2 0": b"index out of bounds",
        "ARRAPPEND k n 1": b"does not exist or not an array",
        "STRLEN k n": b"expected string but found integer",
        "TOGGLE other $": b"key that doesn't exist",
    }.items():
        assert message in ask(client, line).text, line[:50]
        assert (ask(client, "GET k"), client.ask("DBSIZE")) == (TEXT, 2)


def test_the_keys_of_a_command_share_one_budget(client: Client) -> None:
    keys = [f"big{number}" for number in range(80)]
    for key in keys:
        client.ask("JSON.SET", key, "$", json.dumps({"a": 1, "b": "x" * 8000}))
    path = "$[" + "'c'," * 1000 + "'a']"
    changes = [word for key in keys for word in (key, path, 2)]
    for words in (["JSON.MGET", *keys, path], ["JSON.MSET", *changes]):
        assert b"more than 4000000 steps" in client.ask(*words).text
    assert client.ask("JSON.MGET", *keys[:2], path) == [b"[1]", b"[1]"]
    assert client.ask("JSON.MSET", *changes[:6]) == OK


def test_one_merge_is_limited_by_the_members_that_it_merges(client: Client) -> None:
    members = json.dumps(dict.fromkeys(range(160_000), 1))
    assert b"more than 4000000 steps" in client.ask("JSON.MERGE", "k", "$", members).text
    assert ask(client, "GET k") == TEXT
    assert client.ask("JSON.MERGE", "k", "$", json.dumps({"text": ":" * 3_000_000})) == OK


@pytest.mark.parametrize("kind", [Match, NameIndex, Piece, Tree])
def test_objects_that_nest_deeply_are_not_acyclic(kind: type) -> None:
    """CPython defers the freeing of a long chain through the GC header, which an acyclic class lacks."""
    has_gc_header = 1 << 14  # Py_TPFLAGS_HAVE_GC
    assert kind.__flags__ & has_gc_header


@pytest.mark.parametrize("length", [1, 5000])
def test_the_deepest_document_works_everywhere(client: Client, length: int) -> None:
    text = '{"a":' * 128 + f'"{"x" * length}"' + "}" * 128
    assert ask(client, f"SET k $ {text}") == ask(client, f"MERGE k $ {text}") == OK
    assert ask(client, 'STRAPPEND k ..a ""') == length
    assert client.send(b"JSON.RESP k\r\n").count(b"+{") == 128
    client = client.harness.connect()
    assert client.ask("RESTORE", "copy", 0, client.ask("DUMP", "k")) == OK
    assert ask(client, "GET copy") == text.encode()


def test_resp3_has_typed_numbers_and_nested_types(client: Client) -> None:
    client.ask("HELLO", 3)
    assert ask(client, "NUMINCRBY k $.a.* 1") == [2, Double(3.0), None]
    assert (ask(client, "TYPE k"), ask(client, "TYPE k $")) == ([b"object"], [[b"object"]])


def test_format_returns_resp3_types(client: Client) -> None:
    assert b"not supported on RESP2" in ask(client, "GET k FORMAT EXPAND $").text
    assert b"not supported on RESP2" in ask(client, "ARRPOP k FORMAT STRINGS $.a").text
    client.ask("HELLO", 3)
    expected = {
        "GET k FORMAT EXPAND $.o .s $.x": [
            [MapReply([(b"n", Double(1e308)), (b"e", [])])],
            ["é\n".encode()],
            [],
        ],
        "GET k format EXPAND1 SPACE _ $['t','s','o']": [
            [Boolean(True), '"é\\n"'.encode(), b'{"n":_1e308,"e":_[]}']
        ],
        "GET k FORMAT STRING n": b"1",
        "GET k FORMAT STRINGS n": ErrorReply(b"ERR wrong reply format"),
        "ARRPOP k FORMAT EXPAND $..['e','a']": [[3], None],
        "ARRPOP k FORMAT EXPAND1 $.a": [Double(2.0)],
        "ARRPOP k FORMAT EXPAND a": ErrorReply(b"ERR Legacy paths are supported only with FORMAT STRINGS"),
        "ARRPOP k FORMAT STRINGS a 0": b"1",
    }
    assert {line: ask(client, line) for line in expected} == expected


def test_a_member_can_have_the_name_of_the_format_option(client: Client) -> None:
    ask(client, 'MERGE k $ {"format":1,"FORMAT":[7,8]}')
    assert (ask(client, "GET k format n"), ask(client, "ARRPOP k FORMAT -2")) == (b'{"format":1,"n":1}', b"7")


def test_a_new_root_keeps_the_ttl_and_deleting_the_root_deletes_the_key(client: Client) -> None:
    client.ask("EXPIRE", "k", 100)
    assert client.ask("EVAL", "return redis.call('JSON.SET', KEYS[1], '$', '[]')", 1, "k") == OK
    assert (client.ask("TTL", "k"), ask(client, "DEL k"), client.ask("EXISTS", "k")) == (100, 1, 0)


@pytest.mark.parametrize(
    ("text", "path", "count", "left"),
    [
        ('{"a":1}', "$.a", 1, None),
        ('{"a":1}', "a", 1, None),
        ("[1,2]", "$[?(@>0)]", 2, None),
        (f'["{"x" * 5000}",[]]', "$..*", 2, None),
        ('{"a":[1]}', "$.a[0]", 1, b'{"a":[]}'),
        ("{}", "$.*", 0, b"{}"),
    ],
    ids=lambda value: str(value)[:12],
)
def test_deleting_the_last_member_deletes_the_key(
    client: Client, text: str, path: str, count: int, left: bytes | None
) -> None:
    ask(client, f"SET k $ {text}")
    assert (ask(client, f"FORGET k {path}"), ask(client, "GET k")) == (count, left)


def test_a_reply_that_repeats_data_is_limited(client: Client) -> None:
    client.ask("CONFIG", "SET", "client-output-buffer-limit", "normal 100000 0 0")
    ask(client, f'SET k $ [["{"x" * 60_000}"]]')
    expected = ErrorReply(b"ERR the reply would exceed client-output-buffer-limit (100000 bytes)")
    for line in ("GET k $[0,0]", "MGET k k $", f"GET k INDENT {'_' * 20_000}"):
        assert ask(client, line) == expected


def test_commands_name_their_keys(client: Client) -> None:
    for line in ("JSON.MGET a b $", "JSON.MSET a $ 1 b $ 2"):
        assert client.ask("COMMAND", "GETKEYS", *line.split()) == [b"a", b"b"]


def test_clients_find_the_module(client: Client) -> None:
    modules = client.ask("MODULE", "LIST")
    assert [module[1] for module in modules] == [b"ReJSON", b"bf", b"search", b"vectorset"]
    assert client.ask("HELLO")[-2:] == [b"modules", modules]
    assert b"module:name=ReJSON,ver=%d," % modules[0][3] in client.ask("INFO", "modules")
    assert SimpleString(b"module") in client.ask("COMMAND", "INFO", "json.set")[0][2]
    assert b"ReJSON" in client.ask("COMMAND", "DOCS", "json.set")[1]
    names = client.ask("COMMAND", "LIST", "FILTERBY", "MODULE", "ReJSON")
    assert names == client.ask("COMMAND", "LIST", "FILTERBY", "PATTERN", "json.*")


@pytest.mark.parametrize("text", [b"[ ]", b"{ }", b' { "a" : [ ] , "b" : [ 1 , { } ] } '])
def test_long_whitespace_is_ignored(client: Client, text: bytes) -> None:
    assert client.ask("JSON.SET", "k", "$", text.replace(b" ", b" " * 5000)) == OK
    assert ask(client, "GET k") == text.replace(b" ", b"")


@pytest.mark.parametrize("text", [b"[1, ]", b"[ ,1]", b"[ }", b"[ ", b'{"a":1, }'])
def test_long_whitespace_hides_no_error(client: Client, text: bytes) -> None:
    assert b"at line 1 column" in client.ask("JSON.SET", "k", "$", text.replace(b" ", b" " * 5000)).text
    assert ask(client, "GET k") == TEXT
