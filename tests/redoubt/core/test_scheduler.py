"""Background jobs get time by their backlog, and one job's error stops no other job."""

import pytest

from redoubt.data.time_slice import SLICE_US
from redoubt.hooks.process import ProcessHook
from redoubt.state.scheduler import PAUSE_MS, ROUND_US_MAX, Backlog, Scheduler
from redoubt.statistics.counters import Statistics
from redoubt.statistics.faults import Faults
from tests.redoubt.harness import START_MS, Harness


class Bench:
    def __init__(self):
        self.now_us = 0
        self.statistics, self.faults = Statistics(), Faults()
        self.scheduler = Scheduler(self.statistics, self.faults)

    def add(self, result):
        def run_slice():
            self.now_us += SLICE_US
            return result()

        job = self.scheduler.register("job", run_slice)
        self.scheduler.wake(job, 1)
        return job

    def round(self, clients_us):
        self.now_us += clients_us
        self.statistics.commands_processed += clients_us
        began_us = self.now_us
        self.scheduler.run(1, lambda: self.now_us)
        return self.now_us - began_us


@pytest.mark.parametrize("backlog", [Backlog.SMALL, Backlog.AWAITED, Backlog.GROWING, Backlog.CRITICAL])
def test_a_job_gets_its_share_of_the_time_of_clients(backlog):
    bench = Bench()
    bench.add(lambda: backlog)
    assert bench.round(100_000) == SLICE_US
    assert bench.round(2_000) == 2_000 * backlog.value // 100


def test_all_jobs_together_stay_within_one_round():
    bench = Bench()
    jobs = [bench.add(lambda: Backlog.CRITICAL) for _ in range(4)]
    bench.round(0)
    assert bench.round(1_000_000) == ROUND_US_MAX
    assert len({job.used_us for job in jobs}) == 1


@pytest.mark.parametrize(
    ("backlog", "clients_us", "due_ms"),
    [
        (Backlog.NONE, 0, 0),
        (Backlog.STALLED, 0, 1 + PAUSE_MS),
        (Backlog.SMALL, 0, 1),
        (Backlog.SMALL, 10, 1 + PAUSE_MS),
        (Backlog.GROWING, 10, 1),
    ],
)
def test_the_next_round_follows_the_backlog(backlog, clients_us, due_ms):
    bench = Bench()
    bench.add(lambda: backlog)
    bench.round(clients_us)
    assert bench.scheduler.due_ms == due_ms


def test_an_error_in_one_job_does_not_stop_the_next():
    bench = Bench()
    bench.faults.are_survived = True
    broken, other = bench.add(lambda: 1 // 0), bench.add(lambda: Backlog.SMALL)
    bench.round(0)
    assert (bench.faults.count, broken.is_awake, other.used_us) == (1, False, SLICE_US)


def test_expiry_keeps_up_with_writers_that_outrun_one_slice():
    harness = Harness()
    client, statistics = harness.connect(), harness.node.state.statistics
    # A write costs a microsecond, and a deletion two.
    harness.node.dispatcher.clock_us = lambda: statistics.commands_processed + 2 * statistics.expired_keys
    harness.advance(98)
    for turn in range(30):
        client.pipeline(*[f"SET {turn}:{number} v PX 1" for number in range(900)])
        harness.advance(1)
    assert client.ask("DBSIZE") < 6 * 900


def test_a_quiet_server_sleeps_and_still_expires_keys_on_time():
    measurements = []

    class Process(ProcessHook):
        def container_limit_bytes(self):
            measurements.append(harness.now_ms)
            return 0

    harness = Harness()
    harness.connect().ask("SET", "k", "v", "PX", 8_250)
    harness.advance(6_000)
    harness.node.state.process = Process()
    ticks_ms = []
    while not harness.node.state.statistics.expired_keys:
        harness.advance(harness.node.next_tick_ms() - harness.now_ms)
        ticks_ms.append(harness.now_ms - START_MS)
    assert len(measurements) <= 2 and len(ticks_ms) <= 7 and ticks_ms[-1] == 8_251
    harness.connect()
    assert harness.node.next_tick_ms() == harness.now_ms + 100
