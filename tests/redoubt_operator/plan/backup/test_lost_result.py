"""The bootstrap Pod disappears while the operator is down, before or after the Pod has finished."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.plan.backup.volume_adoption import FOLLOW_KEY
from redoubt_operator.plan.core.conditions import ANNOTATION_ACKNOWLEDGE_LOSS
from tests.redoubt_operator.plan.backup.test_volume_adoption import (
    BACKUP,
    SERVER,
    begun,
    end_bootstrap,
    restored,
)
from tests.redoubt_operator.views import rounds
from tests.redoubt_operator.world import World


def acknowledge(world: World, at_s: float) -> None:
    world.annotate(**{"acknowledge-data-loss": rfc3339(at_s)})


def mark(world: World, marker: str) -> None:
    for host in world.shard(0):
        assert host.server is not None
        host.server.bootstrap_marker = marker


@pytest.mark.parametrize("step", ["Copying", "Following"])
@pytest.mark.parametrize("marker", ["none", FOLLOW_KEY, ""], ids=["deleted", "present", "old"])
def test_only_a_pod_can_tell_that_a_migration_has_finished(step: str, marker: str) -> None:
    world = begun(SERVER)
    assert world.restore is not None
    mark(world, FOLLOW_KEY)
    world.restore = replace(world.restore, progress={"step": step})
    rounds(world, 2)

    mark(world, marker)
    world.restore = None
    rounds(world, 30)

    assert (world.condition("DataRestored"), world.condition("Ready")) == ("False", "False")
    end_bootstrap(world, step="Done")
    assert restored(world) == ("True", "Complete")


@pytest.mark.parametrize(
    ("report", "expected"),
    [({"step": "Done"}, "Complete"), ({"reason": "TargetRefuses", "message": "no"}, "TargetRefuses")],
)
def test_only_a_reported_error_fails_a_pod_that_is_killed_after_its_report(report, expected: str) -> None:
    world = begun(SERVER)
    mark(world, FOLLOW_KEY)
    rounds(world, 2)

    mark(world, "none")
    world.restore = replace(world.restore, exit_code=137, problem="Error", report=report)
    rounds(world, 2)
    if expected == "Complete":
        world.now_s += 60
        rounds(world, 3)
        end_bootstrap(world, **report)  # The next Pod reads the result from the target.

    assert restored(world)[1] == expected


def test_a_migration_that_lost_the_shard_with_its_marker_is_not_complete() -> None:
    world = begun(SERVER)
    mark(world, FOLLOW_KEY)
    rounds(world, 2)
    world.restore = None
    for name in [name for name in world.hosts if name.startswith("demo-0-")]:
        world.delete(name, is_forced=True)
    world.volumes = {name: one for name, one in world.volumes.items() if "demo-0-" not in name}
    for is_lost in ("True", "False"):
        for _ in range(30):
            world.now_s += 5
            rounds(world, 1)
            world.restore = None
        assert (world.condition("DataLost"), world.condition("DataRestored")) == (is_lost, "False")
        acknowledge(world, world.now_s)


def test_a_restore_that_lost_the_shard_with_its_marker_is_not_called_finished() -> None:
    world = begun(BACKUP)
    world.restore = None
    for name in [name for name in world.hosts if name.startswith("demo-0-")]:
        world.delete(name, is_forced=True)
    world.volumes = {name: one for name, one in world.volumes.items() if "demo-0-" not in name}
    rounds(world, 20)
    end_bootstrap(world, 1, reason="TargetNotEmpty", message="has 100 keys")
    [hint] = [one["hint"] for one in world.status["blockers"] if one["reason"] == "RestoreFailed"]
    assert "remaining data is incomplete" in hint and "To bootstrap again" in hint


@pytest.mark.parametrize("bootstrap", [BACKUP, SERVER], ids=["backup", "replicaOf"])
def test_data_without_evidence_is_kept_on_request_and_never_by_itself(bootstrap: dict[str, Any]) -> None:
    world = begun(bootstrap)
    acknowledge(world, world.now_s - 60)
    world.restore = None
    rounds(world, 2)
    end_bootstrap(world, 1, reason="TargetNotEmpty", message="has 100 keys")
    [blocker] = world.status["blockers"]
    assert "do not delete the cluster" in blocker["hint"] and ANNOTATION_ACKNOWLEDGE_LOSS in blocker["hint"]

    acknowledge(world, world.now_s)
    rounds(world, 30)

    assert (restored(world), world.condition("Ready")) == (("True", "VolumesAdopted"), "True")
