"""The workloads of the unpipelined benchmark run, check their replies and leave no settings behind."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace

import pytest

from bench import unpipelined
from bench.support.command_rows.replies import RowFailure
from bench.support.command_rows.server_process import server_process
from bench.support.traffic.held_out import HELD_OUT
from bench.support.traffic.tuned import BUSY
from bench.support.traffic.workload import Client, bursts_of


@pytest.mark.process
def test_all_workloads_run_on_one_server_and_a_wrong_reply_fails() -> None:
    with server_process() as server:
        for workload in (*BUSY, *HELD_OUT):
            with bursts_of(replace(workload, steps=2), server.port) as burst:
                burst(0)
                burst(1)
        with closing(Client(server.port)) as client, pytest.raises(RowFailure, match="PONG"):
            client.call("PING")


def test_the_ratio_is_to_the_better_reference_server() -> None:
    costs = {"Redoubt": [4.0], "redis-8.8": [3.0], "valkey-9": [2.0], "Baseline": [8.0]}
    row = unpipelined.table({"INFO": [costs]}, list(costs)).splitlines()[-1]
    assert row == "| INFO | 4.00 µs | 3.00 µs | 2.00 µs | 8.00 µs | **0.50x** | **0.25x** |"
