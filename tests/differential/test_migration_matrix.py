"""Data moves from every reference server into Redoubt and back: in each of the ways in MOVES.

Writers use the newest core commands of the reference server, first there and then on Redoubt. Data that one
side does not support is refused by name. docs/reference/redis-compatibility.md shows the matrix.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest

from redoubt.follow.values import Dumped, difference
from redoubt.resp.replies import OK
from testbed.follow import following
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, HOST, address, ask, outcome
from testbed.processes import ROOT, WAIT_MS_MAX, ServerProcess, redis_process, until
from testbed.reference_servers import RDB_FORMATS, REFERENCE_SERVERS, reference_program
from tests.differential.newest_writes import Writer, contents

pytestmark = [pytest.mark.differential, pytest.mark.process]

DIRECTIVES: Final = (*AT_ONCE, "--enable-debug-command", "yes")
IN_EVERY_RUN: Final = ("redis-8.8", "valkey-9")

Move = Callable[[ServerProcess, ServerProcess, Writer], None]


def servers_named(*names: str) -> list[Any]:
    return [pytest.param(name, marks=() if name in IN_EVERY_RUN else pytest.mark.proof) for name in names]


@contextmanager
def beside(name: str) -> Iterator[tuple[ServerProcess, ServerProcess]]:
    """Run a reference server and Redoubt."""
    with (
        redis_process(*DIRECTIVES, program=reference_program(name)) as reference,
        server_process(*DIRECTIVES) as ours,
    ):
        yield reference, ours


def load_file(source: ServerProcess, target: ServerProcess) -> Any:
    assert ask(source, "SAVE") == OK
    shutil.copy(f"{source.directory}/dump.rdb", f"{target.directory}/dump.rdb")
    return ask(target, "DEBUG", "RELOAD", "NOSAVE")


def by_file(source: ServerProcess, target: ServerProcess, writer: Writer) -> None:
    assert load_file(source, target) == OK, target.log()


def by_migrate(source: ServerProcess, target: ServerProcess, writer: Writer) -> None:
    keys = ask(source, "KEYS", "*")
    assert ask(source, "MIGRATE", HOST, target.port, "", 0, WAIT_MS_MAX, "COPY", "KEYS", *keys) == OK
    for (
        key
    ) in keys:  # MIGRATE sends a relative TTL, so the expiry time shifts by the duration of the transfer.
        due_ms = ask(source, "PEXPIRETIME", key)
        assert abs(ask(target, "PEXPIRETIME", key) - due_ms) < WAIT_MS_MAX
        if due_ms > 0:
            ask(target, "PEXPIREAT", key, due_ms)


def by_replicaof(source: ServerProcess, target: ServerProcess, writer: Writer) -> None:
    ask(target, "REPLICAOF", HOST, source.port)
    until(
        lambda: (
            writer.write_while_waiting(source) and b"link_status:up" in ask(target, "INFO", "replication")
        ),
        "the full sync",
    )
    writer.write(source, rounds=2)
    for key in ("wide", "hash0", "tuned", "array"):  # RESTORE carries a payload in the replication stream.
        if dumped := ask(source, "DUMP", key):
            assert ask(source, "RESTORE", f"{key}:restored", 0, dumped, "REPLACE") == OK
    ask(source, "SET", "last", source.port)
    until(lambda: ask(target, "GET", "last") == b"%d" % source.port, "the last write")
    assert b"sync_full:1\r\n" in ask(source, "INFO", "stats"), target.log()
    ask(target, "REPLICAOF", "NO", "ONE")


def by_follow(source: ServerProcess, target: ServerProcess, writer: Writer) -> None:
    with following(address(source), target) as follow:
        follow.wait_for(
            lambda: writer.write_while_waiting(source) and follow.status().get("step") == "Following",
            "the first copy",
        )
        writer.write(source, rounds=2)
        follow.cut_over()
    assert follow.stderr.count("waiting for the source's snapshot") == 1, follow.stderr
    ask(source, "CONFIG", "SET", "min-replicas-to-write", 0)


MOVES: Final[dict[str, Move]] = {
    "file": by_file,
    "MIGRATE": by_migrate,
    "REPLICAOF": by_replicaof,
    "redoubt-follow": by_follow,
}


def set_format(ours: ServerProcess, name: str, way: str) -> None:
    """Set rdb-format only where Redoubt cannot find out what the other server reads."""
    if way in ("file", "MIGRATE") or (way == "REPLICAOF" and name.startswith("redis")):
        assert ask(ours, "CONFIG", "SET", "rdb-format", RDB_FORMATS[name]) == OK


@pytest.mark.parametrize("way", MOVES)
@pytest.mark.parametrize("name", servers_named(*REFERENCE_SERVERS))
def test_data_moves_in_and_back_out(name: str, way: str) -> None:
    writer, move = Writer(name), MOVES[way]
    with beside(name) as (reference, ours):
        set_format(ours, name, way)
        for source, target in ((reference, ours), (ours, reference)):
            writer.write(source, rounds=3)
            ask(target, "FLUSHALL")
            move(source, target, writer)
            assert contents(target) == contents(source)
            if name in ("redis-8.6", "redis-8.8"):
                assert_has_the_idempotency_state(target)


def assert_has_the_idempotency_state(server: ServerProcess) -> None:
    [[first_id, _]] = ask(server, "XRANGE", "orders", "-", "+", "COUNT", 1)
    assert ask(server, "XADD", "orders", "IDMP", "producer", "order1", "*", "f", "v") == first_id
    info = ask(server, "XINFO", "STREAM", "tuned")
    assert info[info.index(b"idmp-maxsize") + 1] == 77


@pytest.mark.parametrize("way", MOVES)
@pytest.mark.parametrize("name", servers_named("valkey-9", "redis-8.0", "redis-8.6"))
def test_data_written_with_all_new_commands_moves_to_a_server_that_lacks_some(name: str, way: str) -> None:
    writer = Writer("redoubt")
    with beside(name) as (reference, ours):
        set_format(ours, name, way)
        writer.write(ours, rounds=3)
        if way == "REPLICAOF":  # Redoubt refuses these commands while the replica is connected.
            writer.leave_out_stream_state()
        MOVES[way](ours, reference, writer)
        assert contents(reference) == contents(ours)


@pytest.mark.parametrize("name", servers_named("redis-8.6", "redis-8.8", "valkey-9"))
def test_a_backup_has_all_data_and_restores_into_another_server(name: str, tmp_path: Path) -> None:
    with beside(name) as (reference, ours):
        ask(ours, "CONFIG", "SET", "rdb-format", "valkey")  # The directive must not affect a backup.
        Writer("redoubt").write(ours, rounds=3)
        outcome("create", "--from", address(ours), "--store", tmp_path, "--name", "moved")
        outcome("restore", "--store", tmp_path, "moved", "--to", address(reference))
        assert contents(reference) == contents(ours)
        if name.startswith("redis"):
            assert_has_the_idempotency_state(reference)


def test_follow_copies_only_the_keys_of_commands_that_the_target_lacks() -> None:
    writer = Writer("redis-8.8")
    writer.leave_out_arrays()
    with (
        redis_process(*AT_ONCE, program=reference_program("redis-8.8")) as source,
        redis_process(*AT_ONCE, program=reference_program("valkey-9")) as target,
        following(address(source), target) as follow,
    ):
        follow.wait_until_following()
        writer.write(source, rounds=4)
        assert "XNACK" in follow.cut_over()["refusedCommands"]
        assert contents(target) == contents(source)
        assert follow.stderr.count("waiting for the source's snapshot") == 1


def refusal_of(way: str, source: ServerProcess, target: ServerProcess, expected: str) -> None:
    """Try a move, and wait for the text that explains its failure."""
    if way == "file":
        assert ask(source, "SAVE") == OK
        target.kill()
        shutil.copy(f"{source.directory}/dump.rdb", f"{target.directory}/dump.rdb")
        with pytest.raises(AssertionError, match=re.escape(expected)):  # The message is the server's log.
            target.start()
    elif way == "REPLICAOF":
        ask(target, "REPLICAOF", HOST, source.port)
        until(lambda: expected in target.log(), "the refusal")
    else:
        with following(address(source), target) as follow:
            assert expected in follow.end()[1]
        assert follow.process.returncode == 1


@pytest.mark.parametrize(
    "way", ["file", "REPLICAOF", pytest.param("redoubt-follow", marks=pytest.mark.proof)]
)
def test_a_value_that_redoubt_cannot_hold_is_refused_with_the_reason(way: str) -> None:
    with beside("redis-8.8") as (reference, ours):
        assert ask(reference, "VADD", "special", "VALUES", 2, 1, "inf", "x") == 1
        refusal_of(way, reference, ours, "a vector that is NaN, infinite or not normalized")


@pytest.mark.parametrize(
    "way", ["REPLICAOF", *(pytest.param(way, marks=pytest.mark.proof) for way in MOVES if way != "REPLICAOF")]
)
def test_a_vector_set_moves_in_and_back_out(way: str) -> None:
    with beside("redis-8.8") as (reference, ours):
        set_format(ours, "redis-8.8", way)
        ask(ours, "CONFIG", "SET", "replicas-have-modules", "yes")
        writer = VectorWriter("redis-8.8")
        for source, target in ((reference, ours), (ours, reference)):
            writer.write(source, rounds=3)
            ask(target, "FLUSHALL")
            MOVES[way](source, target, writer)
            assert difference(*(Dumped(ask(one, "DUMP", "vectors")) for one in (source, target)), 0) == ""


class VectorWriter(Writer):
    def write(self, server: ServerProcess, rounds: int = 1) -> None:
        for _ in range(rounds):
            name = ask(server, "VCARD", "vectors")
            assert ask(server, "VADD", "vectors", "VALUES", 3, name, "0.3", "-1.7", name, "CAS") == 1
            assert ask(server, "VSETATTR", "vectors", name, "{}") == 1


@pytest.mark.parametrize(
    ("way", "expected"),
    [
        ("REPLICAOF", "The dataset has arrays"),
        pytest.param("file", "RDB format version 14", marks=pytest.mark.proof),
        pytest.param("redoubt-follow", "key 'special', which is an array", marks=pytest.mark.proof),
    ],
)
@pytest.mark.parametrize("name", servers_named("valkey-9", "redis-8.6"))
def test_a_server_without_arrays_refuses_them(name: str, way: str, expected: str) -> None:
    with beside(name) as (reference, ours):
        set_format(ours, name, way)
        assert ask(ours, "ARSET", "special", 0, "x") == 1
        refusal_of(way, ours, reference, expected)


@pytest.mark.parametrize(
    ("name", "way", "expected"),
    [
        ("valkey-8.1", "REPLICAOF", "The dataset has hash field TTLs"),
        *(
            pytest.param(*case, marks=pytest.mark.proof)
            for case in (
                ("valkey-8.1", "file", "RDB format version 12"),
                ("valkey-8.1", "redoubt-follow", "key 'hash', which has hash field TTLs"),
                ("redis-7.0", "file", "RDB format version 12"),
                ("redis-7.0", "REPLICAOF", "RDB format version 12"),
                ("redis-7.0", "redoubt-follow", "key 'hash', which has hash field TTLs"),
            )
        ),
    ],
)
def test_a_server_without_field_ttls_refuses_them(name: str, way: str, expected: str) -> None:
    with beside(name) as (reference, ours):
        ask(ours, "HSETEX", "hash", "EX", 100_000, "FIELDS", 1, "f", "v")
        refusal_of(way, ours, reference, expected)


@pytest.mark.parametrize("name", ["redis-7.0", *servers_named("redis-8.0", "redis-8.8", "valkey-8.1")])
def test_a_field_ttl_reaches_a_connected_replica_or_is_refused_by_name(name: str) -> None:
    with beside(name) as (reference, ours):
        if name == "redis-7.0":
            ask(ours, "CONFIG", "SET", "rdb-format", name)
        ask(reference, "REPLICAOF", HOST, ours.port)
        until(lambda: b"link_status:up" in ask(reference, "INFO", "replication"), "the full sync")
        ask(ours, "HSET", "hash", "f", "old")
        expiry = ask(ours, "HEXPIRE", "hash", 100_000, "FIELDS", 1, "f")
        write = ask(ours, "HSETEX", "hash", "KEEPTTL", "FIELDS", 1, "f", "new")
        if name.startswith("redis-8"):
            assert (expiry, write) == ([1], 1)
        else:
            assert expiry.text.startswith(b"ERR A hash field TTL is refused because replica")
            assert write.text.startswith(b"ERR HSETEX is refused because replica")
        ask(ours, "SET", "last", 1)
        until(lambda: ask(reference, "GET", "last") == b"1", "the last write")
        assert contents(reference) == contents(ours)


@pytest.mark.parametrize("name", ["redis-7.0", "redis-8.0"])
def test_a_full_sync_distinguishes_redis_7_4_from_redis_7_0(name: str) -> None:
    with beside(name) as (reference, ours):
        if name == "redis-8.0":  # This setting gives the handshake of Redis 7.4.
            assert ask(reference, "CONFIG", "SET", "repl-rdb-channel", "no") == OK
        ask(reference, "REPLICAOF", HOST, ours.port)
        until(lambda: b"link_status:up" in ask(reference, "INFO", "replication"), "the full sync")
        ask(ours, "HSET", "hash", "f", 1, "g", 2)
        assert ask(ours, "HEXPIRE", "hash", 100_000, "FIELDS", 1, "f") == [1]
        until(lambda: b"sync_full:2" in ask(ours, "INFO", "stats"), "the second full sync")
        assert ask(ours, "HEXPIRE", "hash", 100_000, "FIELDS", 1, "g") == [1]
        if name == "redis-7.0":
            until(lambda: "one full sync a minute" in reference.log(), "the refusal of a third full sync")
            assert "RDB format version 12" in reference.log()
            ask(ours, "HPERSIST", "hash", "FIELDS", 2, "f", "g")
            ask(ours, "CONFIG", "SET", "rdb-format", name)
        ask(ours, "SET", "last", 1)
        until(lambda: ask(reference, "GET", "last") == b"1", "the last write")
        assert contents(reference) == contents(ours)
        assert (b"sync_full:3" if name == "redis-7.0" else b"sync_full:2") in ask(ours, "INFO", "stats")


def test_the_compatibility_page_has_a_row_for_every_reference_server() -> None:
    text = (ROOT / "docs/reference/redis-compatibility.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| ((?:Redis|Valkey) \d+\.\d+) \|.* `(.*)` \|$", text, re.MULTILINE)
    assert {
        server.lower().replace(" ", "-").replace("9.1", "9"): value for server, value in rows
    } == RDB_FORMATS
    assert set(RDB_FORMATS) == set(REFERENCE_SERVERS)
