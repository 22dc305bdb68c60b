"""The checker has teeth: the comparison notices each kind of difference, and the prefix oracle is strict."""

from __future__ import annotations

import pytest

from tests.recovery.data_types import DATA_TYPES, Command
from tests.recovery.deployment import PERSISTENCE
from tests.recovery.model import Dataset, Entry, Key, Model, Snapshot, Violation, Write, differences
from tests.recovery.reading import read_servers
from tests.recovery.scenario import Scenario
from tests.recovery.simulated import SimulatedMachine

LATER_MS = 4_000_000_000_000
LIBRARY = "#!lua name=library\nredis.register_function('f', function() return %d end)"
DATASET = [
    "SET string value",
    f"SET volatile value PXAT {LATER_MS}",
    "RPUSH list a b",
    "SADD set a b",
    "ZADD zset 1.5 a",
    "HSET hash a 1 b 2",
    f"HPEXPIREAT hash {LATER_MS} FIELDS 1 a",
    "XADD stream 1-1 a 1",
    "XADD stream 2-1 a 2",
    "XGROUP CREATE stream group 0",
    "XREADGROUP GROUP group consumer COUNT 1 STREAMS stream >",
]


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ("DEL string", {(0, b"string"): "missing"}),
        ("SET other value", {(0, b"other"): "unexpected"}),
        ("MOVE string 9", {(0, b"string"): "missing", (9, b"string"): "unexpected"}),
        ("SUNIONSTORE string set", {(0, b"string"): "wrong type"}),
        ("APPEND string !", {(0, b"string"): "wrong value"}),
        ("PERSIST volatile", {(0, b"volatile"): "wrong TTL"}),
        (f"PEXPIREAT volatile {LATER_MS + 1}", {(0, b"volatile"): "wrong TTL"}),
        ("LMOVE list list LEFT RIGHT", {(0, b"list"): "wrong value"}),
        ("SREM set a", {(0, b"set"): "wrong value"}),
        ("ZADD zset 1.5000000000000002 a", {(0, b"zset"): "wrong value"}),
        ("HSET hash b 3", {(0, b"hash"): "wrong value"}),
        ("HPERSIST hash FIELDS 1 a", {(0, b"hash"): "wrong field TTLs"}),
        (f"HPEXPIREAT hash {LATER_MS + 1} FIELDS 1 a", {(0, b"hash"): "wrong field TTLs"}),
        ("XDEL stream 2-1", {(0, b"stream"): "wrong value"}),
        ("XSETID stream 3-1", {(0, b"stream"): "wrong value"}),
        ("XACK stream group 1-1", {(0, b"stream"): "wrong value"}),
        ("XCLAIM stream group consumer 0 1-1", {(0, b"stream"): "wrong value"}),
        ("XGROUP SETID stream group 0", {(0, b"stream"): "wrong value"}),
        ("XGROUP CREATECONSUMER stream group other", {(0, b"stream"): "wrong value"}),
        ("FUNCTION FLUSH", {(-1, b"library"): "missing"}),
        (("FUNCTION", "LOAD", "REPLACE", LIBRARY % 2), {(-1, b"library"): "wrong value"}),
    ],
)
def test_the_comparison_notices_a_difference(change: str | Command, expected: dict[Key, str]) -> None:
    machine = SimulatedMachine(0)
    server = machine.create(PERSISTENCE["none"])
    server.ask("FUNCTION", "LOAD", LIBRARY % 1)
    for line in DATASET:
        server.ask(*line.split())
    before = read_servers(machine, [server])
    server.ask(*(change.split() if isinstance(change, str) else change))
    found = differences(before.data, read_servers(machine, [server]))
    assert {key: text.split(",")[0] for key, text in found.items()} == expected


def test_only_keys_that_expired_before_the_read_ended_may_be_missing() -> None:
    expected = {
        (0, b"key"): Entry("string", b"", 100),
        (0, b"hash"): Entry("hash", {b"field": b""}, 0, ((b"field", 100),)),
    }
    assert differences(expected, Snapshot({}, 100)) == {}
    assert differences(expected, Snapshot({}, 99)).keys() == expected.keys()
    revived = Snapshot({(0, b"key"): Entry("string", b"")}, 100)
    assert list(differences(expected, revived)) == [(0, b"key")]


def counters(**values: int) -> Dataset:
    return {(0, name.encode()): Entry("string", value) for name, value in values.items()}


@pytest.mark.parametrize(
    ("a", "b", "is_sharded", "is_allowed"),
    [
        (1, 1, False, True),
        (2, 2, False, True),
        (3, 3, False, True),
        (0, 0, False, False),  # A write that was acknowledged before T is missing.
        (4, 4, False, False),  # A write that was sent more than a second after T is included.
        (2, 3, False, False),  # Half of a transaction is included.
        (2, 3, True, True),
        (2, 4, True, False),
    ],
)
def test_a_restore_must_equal_an_allowed_prefix(a: int, b: int, is_sharded: bool, is_allowed: bool) -> None:
    model = Model()
    for number, sent_ms in enumerate([0, 900, 995, 2000, 2001]):
        model.record(Write(sent_ms, sent_ms + 10, dict(counters(a=number, b=number))))
    try:
        model.check_prefix(Snapshot(counters(a=a, b=b), 5000), 1000, 2000, lambda key: is_sharded and key, "")
    except Violation:
        assert not is_allowed
    else:
        assert is_allowed


def test_the_workload_reaches_every_type_and_feature() -> None:
    scenario = Scenario(0, SimulatedMachine(0))
    scenario.workload.populate()
    scenario.workload.run(20_000)
    written = [
        (key, entry) for write in scenario.model.writes for key, entry in write.changes.items() if entry
    ]
    names = b" ".join(name for (_, name), _ in written)
    assert [family for family in DATA_TYPES if b"}%s:" % family.encode() not in names] == []
    assert {database for (database, _), _ in written} == {-1, 0, 1, 2, 3}
    assert any(entry.expires_ms for _, entry in written)
    assert any(entry.field_expires_ms for _, entry in written)
    groups = [one for _, entry in written if entry.type == "stream" for one in entry.value["groups"].values()]
    assert any(group["pending"] for group in groups)
    scenario.check(scenario.deployment.masters(), scenario.model.data, "The master")
