"""A JSON write has the effect that its writer gave it, in every log and on every replica.

The fixture of `json_rules.py` proves that a replay has the rules of 9e8ae098. A current replica therefore
stands for a replica of that release in the other tests.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.data.json.builder import parse
from redoubt.data.json.exact_paths import exact_paths
from redoubt.data.json.path_parser import parse_path
from redoubt.data.json.query import Query
from redoubt.resp.replies import OK, ErrorReply, encode_command
from tests.compatibility.json_rules import NEW, ORDERS, WRITES, commands
from tests.effort import effort
from tests.redoubt.harness import Harness
from tests.redoubt.json_values import VALUES, minified
from tests.redoubt.replication.network import Network, follow, pair, replication_of
from tests.redoubt.replication.test_handshake import MARK, REPLID, Master, rdb

FIXTURE = Path(__file__).parent / "9e8ae098" / "json-rules"
OLD = {key: text.encode() for key, text in json.loads((FIXTURE / "expected.json").read_text()).items()}
STREAM = b"".join(encode_command([word.encode() for word in command]) for command in commands())
AOF = ("--appendonly", "yes")
REFUSED = b"-ERR Unrecognized REPLCONF option: version\r\n"


def documents(node: Harness) -> dict[str, Any]:
    client = node.connect()
    return {key: client.ask("JSON.GET", key) for key in WRITES}


def written(node: Harness, wrapper: str = "") -> dict[str, Any]:
    """Send all commands as a client."""
    client = node.connect()
    script = ["EVAL", "return redis.call(unpack(ARGV))", "0"] if wrapper == "script" else []
    transaction = [[["MULTI"]], [["EXEC"]]] if wrapper == "transaction" else [[], []]
    for command in [*transaction[0], *commands(), *transaction[1]]:
        assert not isinstance(client.ask(*script, *command), ErrorReply)
    return documents(node)


def restarted(node: Harness) -> Harness:
    node.advance(2000)
    again = Harness(*AOF, files=dict(node.files))
    again.advance(100)
    return again


def snapshot(*fields: tuple[bytes, bytes]) -> bytes:
    return bytes(rdb(fields=fields))


def replica_of(data: bytes) -> Master:
    master = Master(*AOF, "--repl-diskless-sync-delay", "0")
    master.node.advance(100)
    master.to_psync()
    master.say(f"+FULLRESYNC {REPLID} 0\r\n$EOF:".encode() + MARK + b"\r\n" + data + MARK)
    master.node.advance(300)
    return master


def of_redis(version: bytes, is_base: bytes = b"0") -> bytes:
    return snapshot((b"redis-ver", version), (b"aof-base", is_base))


def test_the_aof_of_the_release_keeps_its_meaning_and_later_writes_have_the_new_one() -> None:
    files = {f"/data/appendonlydir/{path.name}": path.read_bytes() for path in FIXTURE.glob("*/*")}
    node = Harness(*AOF, files=files)
    node.advance(100)
    assert documents(node) == OLD
    new = written(node)
    assert [key for key in WRITES if new[key] == OLD[key]] == []
    assert documents(restarted(node)) == new


@pytest.mark.parametrize("wrapper", ["", "transaction", "script"])
@pytest.mark.parametrize("origin", [0, 80800])
def test_a_master_propagates_writes_that_all_rules_apply_alike(wrapper: str, origin: int) -> None:
    network, master, replica = pair("--notify-keyspace-events", "Kd")
    replication_of(replica).link.applier.session.semantics_version = origin
    listeners = [node.connect() for node in (master, replica)]
    for listener in listeners:
        listener.ask("PSUBSCRIBE", "__keyspace*")
    new = written(master, wrapper)
    network.run(20)
    assert documents(replica) == new
    events, repeated = ({repr(event) for event in listener.replies()} for listener in listeners)
    assert events == repeated and len(events) > len(WRITES)
    assert master.connect().info("stats")["sync_full"] == "1"


@pytest.mark.parametrize(
    ("document", "words", "expected"),
    [
        (ORDERS, ["JSON.TOGGLE", f"{NEW}.on"], b'$[3,1,0]["on"]'),
        (ORDERS, ["JSON.DEL", "$[?(@.n==1)]"], b"$[?(@.n==1)]"),
        ('["é","1"]', ["JSON.DEL", r'$[?(@=~"^\pL{1,30}$")]'], b"\r\n$[0]\r\n"),
        (json.dumps({"x" * 70_000: [1, 2], "y": 0}), ["JSON.DEL", "$[?(@.*==1)]"], b'{"y":0}'),
        (json.dumps([[[1, 2], [1, 2]]] * 99), ["JSON.MERGE", "$.*[?(@.*==1)]", " " * 999 + "0"], b"[[0,0],"),
    ],
    ids=["union", "portable", "pattern", "long name", "many commands"],
)
def test_the_form_of_a_propagated_write(document: str, words: list[str], expected: bytes) -> None:
    node = Harness(*AOF)
    node.advance(100)
    client = node.connect()
    assert client.ask("JSON.SET", "del", "$", document) == OK
    client.ask(words[0], "del", *words[1:])
    assert documents(restarted(node)) == documents(node)
    assert expected in b"".join(node.files.values())


def test_the_format_of_a_reply_is_not_propagated() -> None:
    node = Harness(*AOF)
    node.advance(100)
    replies = node.connect().pipeline("HELLO 3", "JSON.SET del $ [1,2]", "JSON.ARRPOP del FORMAT EXPAND $")
    assert replies[2] == [2] and documents(restarted(node))["del"] == b"[1]"
    assert b"FORMAT" not in b"".join(node.files.values())


@settings(max_examples=effort(test=25, proof=3000), deadline=None)
@given(st.lists(VALUES | st.dictionaries(st.text(max_size=3), VALUES), max_size=4), st.data())
def test_exact_paths_select_their_locations_from_last_to_first(value: Any, data: st.DataObject) -> None:
    root = parse(minified([value]))

    def locations(path: bytes) -> list[list[int]]:
        return [match.location() for match in Query(root, False).select(parse_path(path).steps, root)]

    chosen = data.draw(st.lists(st.sampled_from(locations(b"$..*"))))
    paths = exact_paths(root, chosen, 1 << 20)
    assert paths is not None
    assert [location for path in paths for location in locations(path)] == sorted(chosen, reverse=True)


@pytest.mark.parametrize(
    ("data", "changed"),
    [
        (snapshot((b"redis-ver", b"8.8.0")), []),
        (snapshot((b"valkey-ver", b"9.1.0"), (b"aof-base", b"0")), []),
        (of_redis(b"7.4.2"), []),
        (of_redis(b"8.2.10"), ["object", "array"]),
        (of_redis(b"8.8.0"), list(WRITES)),
    ],
    ids=["redoubt", "valkey", "redis-7.4", "redis-8.2", "redis-8.8"],
)
def test_a_replica_its_aof_and_its_replica_have_the_rules_of_the_master(
    data: bytes, changed: list[str]
) -> None:
    new = written(Harness())
    expected = OLD | {key: new[key] for key in changed}
    master, network = replica_of(data), Network()
    network.nodes[1] = master.node
    follow(network, network.add(2), 1)
    for cable in network.cables:  # The replica's replica also passes through a partial resync.
        cable.cut()
    network.run(300)
    master.say(STREAM)
    network.run(20)
    assert master.node.connect().info("stats")["sync_partial_ok"] == "1"
    assert documents(master.node) == documents(network.nodes[2]) == expected
    assert documents(restarted(master.node)) == expected


@pytest.mark.parametrize("reply", [REFUSED, b"+OK\r\n"], ids=["redis", "release"])
def test_a_replica_uses_the_json_rules_of_its_new_master_after_a_failover(reply: bytes) -> None:
    master = replica_of(of_redis(b"8.8.0"))
    master.link.close()
    master.accept()
    master.say(b"+PONG\r\n")
    master.say(b"+OK\r\n" * 2 + reply)
    master.say(f"+CONTINUE {'cd' * 20}\r\n".encode() + STREAM)
    expected = written(Harness()) if reply == REFUSED else OLD
    assert documents(master.node) == documents(restarted(master.node)) == expected


def test_the_aof_of_redis_has_the_rules_of_its_release() -> None:
    files = {
        "/data/appendonlydir/appendonly.aof.manifest": b"file b.rdb seq 1 type b\nfile i.aof seq 1 type i\n",
        "/data/appendonlydir/b.rdb": of_redis(b"8.8.0", b"1"),
        "/data/appendonlydir/i.aof": STREAM,
    }
    node = Harness(*AOF, files=files)
    node.advance(100)
    assert documents(node) == written(Harness())
