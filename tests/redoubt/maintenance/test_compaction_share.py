"""The share of the time that a compaction gets. A fake process reports the memory."""

import pytest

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
