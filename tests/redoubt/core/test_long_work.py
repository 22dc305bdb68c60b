"""Heartbeats during scripts and transactions, on a clock that advances with each reading."""

from __future__ import annotations

from itertools import count

import pytest

from redoubt.hooks.long_work import HEARTBEAT_INTERVAL_US
from redoubt.hooks.process import ProcessHook
from tests.redoubt.harness import Harness


class Process(ProcessHook):
    def __init__(self) -> None:
        super().__init__()
        self.events: list[str] = []

    def send_heartbeat(self) -> None:
        self.events.append("heartbeat")

    def long_work_ended(self) -> None:
        self.events.append("end")


def events_of(unit: str, step_us: int) -> list[str]:
    harness, process = Harness(), Process()
    harness.node.state.process = process
    harness.node.dispatcher.clock_us = count(0, step_us).__next__
    client = harness.connect()
    if unit == "script":
        assert client.ask("EVAL", "for _ = 1, 20 do redis.call('SORT', 'list') end return 1", 0) == 1
    else:
        client.ask("MULTI")
        for _ in range(20):
            client.ask("SORT", "list")
        assert client.ask("EXEC") == [[]] * 20
    client.ask("SORT", "list")
    return process.events


@pytest.mark.parametrize("unit", ["script", "transaction"])
def test_each_slow_command_of_a_unit_is_followed_by_a_heartbeat(unit: str) -> None:
    assert events_of(unit, HEARTBEAT_INTERVAL_US) == ["heartbeat"] * 20 + ["end"]


@pytest.mark.parametrize("unit", ["script", "transaction"])
def test_a_quick_unit_sends_no_heartbeat(unit: str) -> None:
    assert events_of(unit, 100) == []
