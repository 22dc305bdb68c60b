"""When a compaction runs, and its share of the time. A fake process reports the memory."""

import pytest

from redoubt.data.native.memory import heap
from redoubt.maintenance.memory.governor import PAUSE_MS_MIN
from redoubt.maintenance.memory.reclaim import STEPS_PER_SLICE_MAX, Reclaim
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
    monkeypatch.setattr(heap, "sparse_bytes", lambda: 0)
    process.fixed = LEVELS.writes
    getattr(governor, wait)()
    assert process.fixed == 0 and sum(beginnings) == 1 and not governor.holds_writes


@pytest.mark.parametrize(
    ("real_bytes", "is_early", "is_urgent", "sparse_bytes", "walks"),
    [
        (0, False, False, [LEVELS.margin - 1], 0),
        (0, False, False, [2 * LEVELS.margin, LEVELS.margin], 1),
        (0, True, False, [2 * LEVELS.margin], 0),
        (LEVELS.reclaim + 1, True, False, [LEVELS.step - 1], 0),
        (LEVELS.reclaim + 1, True, False, [LEVELS.step], 1),
        (0, True, True, [3 * LEVELS.step, 2 * LEVELS.step, 0], 2),
        (0, True, True, [3 * LEVELS.step, 3 * LEVELS.step], 1),
    ],
)
def test_a_walk_needs_a_gain_that_depends_on_the_pressure(
    real_bytes, is_early, is_urgent, sparse_bytes, walks, monkeypatch
):
    harness, process, _ = server()
    process.fixed, censuses, rooms = real_bytes, iter(sparse_bytes), []
    monkeypatch.setattr(heap, "sparse_bytes", lambda: next(censuses))
    monkeypatch.setattr(heap, "choose_sparse", lambda room_bytes, *_: rooms.append(room_bytes) or 0)
    reclaim = Reclaim(harness.node.state, lambda: 0, LEVELS, is_early)
    reclaim.is_urgent = is_urgent
    while reclaim.run_slice():
        pass
    assert rooms == [LEVELS.units - process.unreclaimable_bytes()] * walks


def test_the_walk_that_an_early_pass_has_skipped_follows_once_after_the_pause(monkeypatch):
    harness, process, _ = server()
    process.gaps = 2 * LEVELS.step
    harness.advance(200)
    walks = []
    monkeypatch.setattr(heap, "sparse_bytes", lambda: LEVELS.margin)
    monkeypatch.setattr(heap, "choose_sparse", lambda *_: walks.append(1) or 0)
    process.gaps = LEVELS.reclaim + 1
    harness.advance(200)
    assert process.gaps == 0 and not walks
    harness.advance(5 * PAUSE_MS_MIN)
    assert walks == [1]
