"""The command benchmark covers every data command, and each row measures what its name says."""

from __future__ import annotations

import argparse
from dataclasses import astuple, replace

import pytest

from bench import commands, hot_path, training
from bench.support.command_rows.catalog import ADMINISTRATIVE_GROUPS, FAMILIES, MODULE_ROWS, UNMEASURED
from bench.support.command_rows.replies import RowFailure, comparable
from bench.support.command_rows.row import Match, Row
from bench.support.command_rows.runner import InProcess, Requests, ask, prepared
from bench.support.command_rows.server_process import server_process
from redoubt.command_table import declare

WITH_MODULES = {**FAMILIES, "modules": MODULE_ROWS}
ROWS = [row for rows in WITH_MODULES.values() for row in rows]


def start(is_cluster: bool = False) -> InProcess:
    node = hot_path.start(argparse.Namespace(maxmemory="0", cluster=is_cluster))
    clients = InProcess(node, hot_path.START_MS + 10_000)
    if is_cluster:
        hot_path.serve_all_slots(node, clients.links[0])
    return clients


def run_twice(row: Row, clients: InProcess) -> None:
    """Run two bursts. The second burst fails if the row does not restore the data that the row consumes."""
    with prepared(Requests(row), clients) as run:
        key_counts = set()
        for _ in range(2):
            run.reset()
            comparable(row, run.burst())
            key_counts.add(ask(clients, "DBSIZE"))
        assert row.evicts or len(key_counts) == 1


def test_every_data_command_has_a_row() -> None:
    found = [declare.find(words) for row in ROWS for words in row.commands(row.operation)]
    measured = {command.name for command in found if isinstance(command, declare.Row)}
    data_commands = {
        command.name
        for command in declare.all_rows()
        if (command.documentation.group not in ADMINISTRATIVE_GROUPS or command.flags & declare.WRITE)
        and not command.name.endswith("|help")
    }
    assert data_commands - measured == set(" ".join(UNMEASURED.values()).split())


def test_row_names_are_unique() -> None:
    assert len({row.name for row in ROWS}) == len(ROWS)


@pytest.mark.parametrize("family", FAMILIES)
def test_about_a_third_of_a_family_is_held_out(family: str) -> None:
    assert 0.2 <= sum(row.is_held_out for row in FAMILIES[family]) / len(FAMILIES[family]) <= 0.5


@pytest.mark.parametrize("family", WITH_MODULES)
def test_no_row_gets_an_error_or_an_empty_reply(family: str) -> None:
    # Cluster mode also rejects keys in different slots.
    standalone, cluster = start(), start(is_cluster=True)
    for row in WITH_MODULES[family]:
        small = replace(row, operations=row.operations if row.evicts else 3, keys=min(row.keys, 1000))
        try:
            run_twice(small, standalone if row.is_standalone_only else cluster)
        except RowFailure as failure:
            pytest.fail(f"{row.name}: {failure}")


@pytest.mark.parametrize(
    ("row", "message"),
    [
        (Row("error", "INCR $key", "SET $key <16>"), "error reply"),
        (Row("error in setup", "GET $key", "SET $key"), "error reply"),
        (Row("error in a transaction", "MULTI; INCR $key; EXEC", "SET $key <16>"), "error reply"),
        (Row("missing field", "HMGET $key a b", "HSET $key a 1"), "empty reply"),
        (Row("missing TTL", "TTL $key", "SET $key 1"), "empty reply"),
        (Row("no refill", "LPOP $key", "RPUSH $key a"), "empty reply"),
        (Row("no eviction", "GET $key", "SET $key 1", evicts=True), "evicted only"),
    ],
)
def test_a_faulty_row_fails(row: Row, message: str) -> None:
    with pytest.raises(RowFailure, match=message):
        run_twice(replace(row, operations=2), start())


def test_servers_must_agree_on_the_replies() -> None:
    row = Row("SMEMBERS", "SMEMBERS $key", operations=1)
    replies = {"compiled": b"*2\r\n:1\r\n:2\r\n", "valkey-9": b"*2\r\n:2\r\n:1\r\n"}
    commands.ReplyChecker(replace(row, match=Match.UNORDERED)).check(replies)
    with pytest.raises(RowFailure, match=r"compiled returned \[1, 2\], but valkey-9 returned \[2, 1\]"):
        commands.ReplyChecker(row).check(replies)


def test_a_ratio_compares_with_the_faster_reference_server() -> None:
    rounds = [
        {"compiled": [4.0 * noise], "redis-8.8": [3.0 * noise], "valkey-9": [2.0 * noise]}
        for noise in (1, 2, 5)
    ]
    result = commands.result_of("strings", ROWS[0], rounds)
    assert (result.ratio, result.reference, result.cpu_us, result.reference_cpu_us) == (0.5, "valkey-9", 8, 4)
    results = [result, replace(result, cpu_us=2.0, ratio=2.0)]
    assert astuple(commands.summary_of(results)) == pytest.approx((2, 1.0, 0.5, 0.5, 4.0, 4.0))
    assert commands.summary_table(results).endswith("| all | 2 | 4.00 | 4.00 | **1.00x** | 50.0% |")


def test_the_build_trains_on_every_row_that_is_not_held_out() -> None:
    trained = [row for row in ROWS if not row.is_held_out]
    assert training.training_rows(is_cluster=False) == [row for row in trained if not row.is_cluster_only]
    assert training.training_rows(is_cluster=True) == [row for row in trained if not row.is_standalone_only]


@pytest.mark.process
def test_the_event_loop_training_runs_each_operation_once() -> None:
    requests = Requests(Row("INCR", "INCR counter", operations=3), depth=1)
    with server_process() as clients, prepared(requests, clients) as run:
        run.reset()
        assert (len(run.writes), run.burst()) == (3, b":1\r\n:2\r\n:3\r\n")


@pytest.mark.process
def test_the_loading_training_gets_no_error_reply() -> None:
    training.train_loading(3)


def test_the_cluster_training_feeds_the_replication_stream() -> None:
    clients = training.start(is_cluster=True)
    before = clients.node.state.replication.offset
    training.train(clients, [Row("SET", "SET $key <16>", operations=2)])
    assert clients.node.state.replication.offset > before
