"""Values at every encoding boundary move between Redoubt and each reference server, in both directions.

The target must read each value as the source does, forwards and backwards. Both servers then change the
value, and the target saves and loads it with deep validation.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from itertools import product
from typing import Any, Final

import pytest

from redoubt.resp.replies import OK, ErrorReply, encode_command
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, HOST, ask
from testbed.processes import ServerProcess, as_bytes, redis_process, until
from testbed.reference_servers import RDB_FORMATS, REFERENCE_SERVERS, reference_program
from tests.differential.boundaries import (
    HUGE_LENGTHS,
    LARGE_PACKS,
    WITH_VECTOR_SETS,
    Call,
    Case,
    cases_of_collections,
    cases_of_numbers_and_strings,
    text_of,
)

pytestmark = [pytest.mark.differential, pytest.mark.process]

DIRECTIVES: Final = (*AT_ONCE, "--enable-debug-command", "yes", "--sanitize-dump-payload", "no")
# `make test` has each way, and each form of the back length in both directions.
IN_EVERY_RUN: Final = (
    ("redis-8.8", "file", "import"),
    ("redis-8.8", "RESTORE", "export"),
    ("valkey-9", "full sync", "export"),
    ("redis-7.0", "full sync", "import"),
    ("redis-7.0", "file", "export"),
)
# A pipeline of this many commands cannot fill the buffers in both directions.
PIPELINE: Final = 50

Move = Callable[[ServerProcess, ServerProcess, list[bytes]], None]


def run(server: ServerProcess, calls: list[Call]) -> list[Any]:
    """Return the replies to commands that must all succeed."""
    replies = []
    with closing(server.connect()) as connection:
        for at in range(0, len(calls), PIPELINE):
            batch = calls[at : at + PIPELINE]
            connection.send(b"".join(encode_command([*map(as_bytes, call)]) for call in batch))
            replies += [connection.read() for _ in batch]
    errors = [(short(call), one) for call, one in zip(calls, replies, strict=True) if type(one) is ErrorReply]
    assert errors == []
    return replies


def short(call: Call) -> list[bytes]:
    return [as_bytes(word)[:60] for word in call[:3]]


def assert_same_replies(one: ServerProcess, other: ServerProcess, calls: list[Call], arrange: Any) -> None:
    pairs = zip(calls, run(one, calls), run(other, calls), strict=True)
    assert [short(call) for call, first, second in pairs if arrange(first) != arrange(second)] == []


def assert_same_values(one: ServerProcess, other: ServerProcess, found: list[Case]) -> None:
    assert_same_replies(one, other, [call for case in found for call in case.reads], lambda reply: reply)
    assert_same_replies(one, other, [call for case in found for call in case.unordered], sorted)


def by_file(source: ServerProcess, target: ServerProcess, keys: list[bytes]) -> None:
    assert ask(source, "SAVE") == OK
    shutil.copy(f"{source.directory}/dump.rdb", f"{target.directory}/dump.rdb")
    assert ask(target, "DEBUG", "RELOAD", "NOSAVE") == OK, target.log()


def by_restore(source: ServerProcess, target: ServerProcess, keys: list[bytes]) -> None:
    payloads = run(source, [("DUMP", key) for key in keys])
    calls: list[Call] = [("RESTORE", key, 0, one, "REPLACE") for key, one in zip(keys, payloads, strict=True)]
    for validation in ("yes", "no"):
        run(target, [("CONFIG", "SET", "sanitize-dump-payload", validation), *calls])


def by_full_sync(source: ServerProcess, target: ServerProcess, keys: list[bytes]) -> None:
    ask(target, "REPLICAOF", HOST, source.port)
    until(lambda: b"link_status:up" in ask(target, "INFO", "replication"), "the full sync")
    ask(target, "REPLICAOF", "NO", "ONE")
    until(lambda: b"connected_slaves:0" in ask(source, "INFO", "replication"), "the end of the link")


MOVES: Final[dict[str, Move]] = {"file": by_file, "RESTORE": by_restore, "full sync": by_full_sync}


@contextmanager
def source_and_target(name: str, way: str, direction: str) -> Iterator[tuple[ServerProcess, ServerProcess]]:
    """Set rdb-format unless the reference server announces its version."""
    is_announced = way == "full sync" and name.startswith("valkey")
    words: tuple[str, ...] = (
        () if is_announced or direction == "import" else ("--rdb-format", RDB_FORMATS[name])
    )
    # A master sends vector sets only to a replica that is declared to have them.
    words += ("--replicas-have-modules", "yes") if name in WITH_VECTOR_SETS else ()
    with (
        redis_process(*DIRECTIVES, program=reference_program(name)) as reference,
        server_process(*DIRECTIVES, *words) as ours,
    ):
        yield (reference, ours) if direction == "import" else (ours, reference)


def check_move(source: ServerProcess, target: ServerProcess, way: str, found: list[Case]) -> None:
    MOVES[way](source, target, [case.key for case in found])
    assert ask(target, "DBSIZE") == len(found)
    assert_same_values(source, target, found)
    assert_same_replies(source, target, [call for case in found for call in case.changes], lambda one: one)
    run(target, [("CONFIG", "SET", "sanitize-dump-payload", "yes"), ("DEBUG", "RELOAD")])
    assert_same_values(source, target, found)


@pytest.mark.parametrize(
    ("name", "way", "direction"),
    [
        pytest.param(*combination, marks=() if combination in IN_EVERY_RUN else pytest.mark.proof)
        for combination in product(REFERENCE_SERVERS, MOVES, ("import", "export"))
    ],
)
def test_values_at_every_boundary_stay_exact(name: str, way: str, direction: str) -> None:
    with_defaults = cases_of_numbers_and_strings(name) + cases_of_collections(name, has_large_packs=False)
    with_large_packs = cases_of_collections(name, has_large_packs=True)
    with source_and_target(name, way, direction) as (source, target):
        run(source, [call for case in with_defaults for call in case.writes])
        for directive, value in LARGE_PACKS.items():
            if ask(source, "CONFIG", "GET", directive):  # Redis 7.0 has no listpacks for sets.
                run(source, [("CONFIG", "SET", directive, value)])
        run(source, [call for case in with_large_packs for call in case.writes])
        check_move(source, target, way, with_defaults + with_large_packs)


@pytest.mark.proof
@pytest.mark.parametrize("direction", ["import", "export"])
@pytest.mark.parametrize("way", MOVES)
@pytest.mark.parametrize("name", REFERENCE_SERVERS)
@pytest.mark.parametrize("length", HUGE_LENGTHS)
def test_elements_of_256_mib_stay_exact(length: int, name: str, way: str, direction: str) -> None:
    text = text_of(length)
    in_list = Case(
        b"list",
        [("RPUSH", "list", "first", text, "last")],
        [("LRANGE", "list", 0, -1), ("LPOS", "list", "first", "RANK", -1)],
        [("LINSERT", "list", "BEFORE", "last", "new")],
    )
    in_stream = Case(
        b"stream",
        [("XADD", "stream", "1-1", "data", text, "type", "order"), ("XADD", "stream", "1-2", "f", "v")],
        [("XRANGE", "stream", "-", "+"), ("XREVRANGE", "stream", "+", "-")],
        [("XDEL", "stream", "1-2")],
    )
    with source_and_target(name, way, direction) as (source, target):
        run(source, in_list.writes + in_stream.writes)
        check_move(source, target, way, [in_list, in_stream])
