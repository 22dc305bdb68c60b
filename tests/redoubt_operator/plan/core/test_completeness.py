"""Whether a cluster's data is complete, judged from the statuses that the planner writes."""

from dataclasses import replace
from typing import Any

import pytest

from redoubt_operator.plan.core.completeness import GapReason, data_gaps
from redoubt_operator.resource.spec import ClusterSpec, read_spec
from tests.redoubt_operator.views import rounds
from tests.redoubt_operator.world import SMALL, World

RESTORE = {"bootstrap": {"backup": {"name": "monday", "store": {"claimName": "disk"}}}}
MIGRATION = {"bootstrap": {"replicaOf": {"addresses": ["10.0.0.5:6379"]}}}


def reasons(raw: dict[str, Any], status: Any, slots: int | None = None) -> list[GapReason]:
    spec = read_spec({**SMALL, **raw})
    assert isinstance(spec, ClusterSpec)
    return [one.reason for one in data_gaps(spec, status, slots)]


def test_a_new_cluster_is_complete_once_it_has_all_slots() -> None:
    world = World(SMALL)
    assert reasons({}, world.status) == [GapReason.SLOTS_MISSING]
    rounds(world, 12)
    assert reasons({}, world.status) == reasons({"bootstrap": {}}, world.status) == []
    assert reasons({}, world.status, slots=16383) == [GapReason.SLOTS_MISSING]


@pytest.mark.parametrize("bootstrap", [RESTORE, MIGRATION])
@pytest.mark.parametrize(("exit_code", "expected"), [(0, []), (1, [GapReason.BOOTSTRAP_FAILED])])
def test_only_a_completed_bootstrap_makes_the_data_complete(
    bootstrap: dict[str, Any], exit_code: int, expected: list[GapReason]
) -> None:
    world = World({**SMALL, **bootstrap})
    assert reasons(bootstrap, {}) == [GapReason.BOOTSTRAP_UNFINISHED, GapReason.SLOTS_MISSING]
    rounds(world, 12)
    assert world.restore is not None and reasons(bootstrap, world.status) == [GapReason.BOOTSTRAP_UNFINISHED]
    world.restore = replace(world.restore, exit_code=exit_code, report={"reason": "WrongKey" * exit_code})
    rounds(world, 2)
    assert reasons(bootstrap, world.status) == expected


@pytest.mark.parametrize(("is_lost", "expected"), [("True", [GapReason.DATA_LOST]), ("False", [])])
def test_an_unacknowledged_loss_is_a_gap(is_lost: str, expected: list[GapReason]) -> None:
    assert reasons({}, {"slots": 16384, "conditions": [{"type": "DataLost", "status": is_lost}]}) == expected
