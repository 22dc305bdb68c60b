"""The share of the time that a compaction gets. A fake process reports the memory."""

import pytest

from redoubt.data.native.memory import heap
from redoubt.maintenance.memory.reclaim import STEPS_PER_SLICE_MAX
from redoubt.resp.replies import OK
from redoubt.state.scheduler import Backlog
from tests.redoubt.maintenance.test_governor import LEVELS, server


@pytest.mark.parametrize(
    ("gaps", "growth", "backlog"),
    [
        (LEVELS.reclaim, 2 * LEVELS.step, Backlog.CRITICAL),
        (LEVELS.work, 0, Backlog.SMALL),
        (LEVELS.reclaim // 2, 2 * LEVELS.step, Backlog.SMALL),
    ],
)
def test_a_pass_gets_more_time_before_writers_wait_if_memory_grows_near_the_limit(gaps, growth, backlog):
    harness, process, client = server()
    [job] = [job for job in harness.node.state.scheduler.jobs if job.name == "compaction"]
    process.gaps, process.is_stuck = gaps, True
    harness.advance(100)
    process.gaps += growth
    harness.advance(5)
    assert job.backlog is backlog and client.ask("SET", "key", 1) == OK
    process.gaps = gaps
    harness.advance(5)
    assert job.backlog is Backlog.SMALL


@pytest.mark.parametrize("wait", ["make_way", "compact_now"])
def test_work_that_blocks_for_a_pass_of_many_slices_finishes_that_pass(wait, monkeypatch):
    harness, process, _ = server()
    governor, beginnings = harness.node.governor, []

    def count_slabs(position, _):
        beginnings.append(position == 0)
        if position < 10 * STEPS_PER_SLICE_MAX:
            return position + 1
        process.fixed = 0
        return 0

    monkeypatch.setattr(heap, "count_slabs", count_slabs)
    process.fixed = LEVELS.writes
    getattr(governor, wait)()
    assert process.fixed == 0 and sum(beginnings) == 1 and not governor.holds_writes
