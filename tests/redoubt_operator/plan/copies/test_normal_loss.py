"""A diverged file expires as in flight only if no member knows of a loss."""

from dataclasses import replace

import pytest

from redoubt_operator.plan.planner import plan
from tests.redoubt_operator.world import running

FILE = "diverged-1-2.rdb"
LOSS = {"discarded_ms": 1_000, "discarded_cause": "promotion", "discarded_bytes": 9}


@pytest.mark.parametrize(("reported", "writes"), [({}, "InFlight"), (LOSS, None)])
def test_a_file_is_not_in_flight_if_the_new_master_has_missed_writes(reported, writes):
    world = running({"shards": 1})
    seen = world.observe()
    fields = (reported, {"diverged_files": FILE, "diverged_in_window": FILE})
    members = tuple(
        replace(one, status=replace(one.status, **own)) for one, own in zip(seen.members, fields, strict=True)
    )
    status = plan(world.spec, replace(seen, members=members), world.now_s).status
    assert [one.get("writes") for one in status["keptCopies"]] == [writes]
