"""When the runtime ticks the node: as soon as a turn leaves a wish, and whatever the wall clock does."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

import pytest
import uvloop
from hypothesis import given
from hypothesis import strategies as st

from redoubt.clients import pauses
from redoubt.config.config import Config
from redoubt.interfaces import LISTEN_CLIENT, CloseListener
from redoubt.node import TICK_MS, Node
from redoubt.runtime.loop import Runtime
from redoubt.runtime.ticker import CLIENTS_NS, QUIET_NS, Ticker
from testbed.processes import free_port
from tests.redoubt.runtime.simulated_time import SimulatedLoop, Times


class Process:
    """A runtime on a simulated clock."""

    def __init__(self) -> None:
        config = Config()
        config.assign([("port", [str(free_port())]), ("bind", ["127.0.0.1"]), ("save", [""])], is_start=True)
        self.loop = SimulatedLoop()
        clock = self.loop.times.clock()
        self.node = Node(config, Random(1), clock.now_ms())
        self.runtime = Runtime(self.node, self.loop, clock)
        self.runtime.start(b"")
        self.loop.settle()

    def until_ticked(self) -> int:
        """Run timers until the node has ticked. Return the clock reading of that tick."""
        before_ms = self.node.ticked_ms
        self.loop.settle()
        for _ in range(10):
            if self.node.ticked_ms != before_ms:
                return self.node.ticked_ms
            self.loop.run_next_timer()
        raise AssertionError("no tick")

    def end(self) -> None:
        self.node.state.effects.append(CloseListener(LISTEN_CLIENT))
        self.runtime.begin_iteration()
        self.loop.settle()
        self.loop.close()


@pytest.fixture
def process() -> Iterator[Process]:
    running = Process()
    yield running
    running.end()


def test_a_wish_of_a_turn_brings_the_planned_tick_forward(process: Process) -> None:
    assert process.until_ticked() + TICK_MS == process.runtime.tick_due_ms
    now_ms = process.runtime.begin_iteration()
    pauses.pause(process.node.state, "test", False, now_ms + 5)
    assert process.until_ticked() == now_ms + 5
    assert not process.node.state.blocking.pauses


def test_a_wish_for_later_leaves_the_planned_tick_alone(process: Process) -> None:
    process.until_ticked()
    pauses.pause(process.node.state, "test", False, process.runtime.begin_iteration() + 60_000)
    process.loop.settle()
    assert process.runtime.tick_due_ms == process.node.ticked_ms + TICK_MS


def test_an_overdue_tick_comes(process: Process) -> None:
    process.loop.times.pass_by(2 * TICK_MS)
    process.runtime.plan_tick()
    assert process.until_ticked() + TICK_MS == process.runtime.tick_due_ms


@pytest.mark.parametrize(
    ("asked_until_ns", "ticked_ns"), [(0, 0), (300_000, 300_000 + QUIET_NS), (10 * CLIENTS_NS, CLIENTS_NS)]
)
def test_an_overdue_tick_leaves_time_to_clients_while_they_ask(asked_until_ns: int, ticked_ns: int) -> None:
    look_ns = 10_000
    loop = uvloop.new_event_loop()
    readings = [-look_ns]

    def steady_ns() -> int:
        readings.append(readings[-1] + look_ns)
        return readings[-1]

    Ticker(loop, loop.stop, lambda: min(readings[-1], asked_until_ns), steady_ns).plan(0)
    loop.run_forever()
    loop.close()
    assert readings[-1] == max(ticked_ns, look_ns)


@pytest.mark.parametrize("jump_ms", [3_600_000, -3_600_000])
def test_ticks_continue_when_the_wall_clock_jumps(process: Process, jump_ms: int) -> None:
    before_ms = process.until_ticked()
    process.loop.times.wall_ms += jump_ms
    for _ in range(3):
        ticked_ms = process.until_ticked()
    assert ticked_ms - before_ms == 3 * TICK_MS
    assert process.node.state.unix_ms() == process.loop.times.wall_ms
    assert process.runtime.tick_due_ms == ticked_ms + TICK_MS
    assert process.runtime.node.state.faults.count == 0


def test_a_corrected_system_clock_leaves_no_offset() -> None:
    times = Times()
    clock = times.clock()
    began_ms = clock.now_ms()
    for step_ms in (3_600_000, -3_600_000):
        times.wall_ms += step_ms
        assert clock.now_ms() == began_ms == times.wall_ms - clock.offset_ms
    assert clock.offset_ms == 0


def test_monotonic_time_includes_a_suspension() -> None:
    times = Times()
    clock = times.clock()
    times.wall_ms += 60_000
    times.asleep_ms += 60_000
    assert (clock.now_ms(), clock.offset_ms) == (times.wall_ms, 0)


@given(st.lists(st.tuples(st.integers(-(10**7), 10**7), st.integers(0, 10**5)), max_size=50))
def test_monotonic_time_ignores_all_steps(steps: list[tuple[int, int]]) -> None:
    times = Times()
    clock = times.clock()
    now_ms = clock.now_ms()
    for jump_ms, passed_ms in steps:
        times.wall_ms += jump_ms
        times.pass_by(passed_ms)
        now_ms += passed_ms
        assert clock.now_ms() == now_ms == times.wall_ms - clock.offset_ms
