"""A cluster with `spec.bootstrap` is deleted and applied again, and its volumes are still there."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from redoubt.cluster.managed.bootstrap_marker import MARKER_KEYS
from redoubt.toolkit.transfer.follower_keys import CONTROL
from redoubt.toolkit.transfer.targets import RESTORE_MARKER_KEY
from redoubt_operator.plan.backup.volume_adoption import FOLLOW_KEY, RESTORE_KEY
from tests.redoubt_operator.views import blockers, rounds
from tests.redoubt_operator.world import SMALL, World, running

VOLUMES = {"storage": {"size": "1Gi"}}
BACKUP = {"backup": {"name": "monday", "store": {"claimName": "backups"}}}
SERVER = {"replicaOf": {"addresses": ["redis:6379"]}}
KINDS = pytest.mark.parametrize(
    ("bootstrap", "marker"), [(BACKUP, RESTORE_KEY), (SERVER, FOLLOW_KEY)], ids=["backup", "replicaOf"]
)


def begun(bootstrap: dict[str, Any]) -> World:
    """Return a cluster whose bootstrap Pod runs and has written 100 keys to each shard."""
    world = World({**SMALL, **VOLUMES, "bootstrap": bootstrap})
    rounds(world, 12)
    world.write(100)
    return world


def end_bootstrap(world: World, exit_code: int = 0, **report: str) -> None:
    assert world.restore is not None
    world.restore = replace(world.restore, exit_code=exit_code, report=report)
    rounds(world, 3)


def completed(bootstrap: dict[str, Any]) -> World:
    world = begun(bootstrap)
    end_bootstrap(world)
    world.write(5)
    return world


def delete(world: World, without: str = "") -> None:
    """Delete the resource. without: the prefix of the volumes that do not survive."""
    for name in list(world.hosts):
        world.delete(name, is_forced=True)
    world.status, world.restore = {}, None
    for name in [name for name in world.volumes if without and name.startswith(without)]:
        del world.volumes[name]


def apply(world: World, marker: str = "none") -> None:
    for _ in range(15):
        for host in world.shard(0):
            if host.server is not None:
                host.server.bootstrap_marker = marker
        rounds(world, 1)


def as_of_an_earlier_operator(world: World) -> None:
    world.volumes = {
        name: (replace(claim, bootstrap=""), disk) for name, (claim, disk) in world.volumes.items()
    }


def restored(world: World) -> tuple[str, str]:
    (found,) = [one for one in world.status["conditions"] if one["type"] == "DataRestored"]
    return found["status"], found["reason"]


def recorded_sources(world: World) -> set[str]:
    return {claim.bootstrap for claim, _ in world.volumes.values()}


def test_the_server_and_the_operator_know_the_marker_keys_of_the_tools() -> None:
    assert MARKER_KEYS == (RESTORE_MARKER_KEY, CONTROL) == (RESTORE_KEY.encode(), FOLLOW_KEY.encode())


@pytest.mark.parametrize("is_earlier", [False, True])
@pytest.mark.parametrize(
    ("bootstrap", "source"), [(BACKUP, "backup monday in volume backups"), (SERVER, "server redis:6379")]
)
def test_a_completed_bootstrap_is_adopted(bootstrap: dict[str, Any], source: str, is_earlier: bool) -> None:
    world = completed(bootstrap)
    delete(world)
    if is_earlier:
        as_of_an_earlier_operator(world)
    apply(world)
    assert (world.condition("Ready"), restored(world)) == ("True", ("True", "VolumesAdopted"))
    assert (world.status["restore"]["attempts"], world.status["restore"]["message"]) == (
        0,
        f"Adopted the existing volumes with 315 keys. Nothing was copied from {source}.",
    )
    assert recorded_sources(world) == {source}
    assert "VolumesIncomplete" not in [event.reason for event in world.events]


def test_keys_that_were_deleted_after_the_restore_are_not_restored_again() -> None:
    world = completed(BACKUP)
    for server in world.plane.running():
        server.table = {}
    delete(world)
    apply(world)
    assert (restored(world), world.restore) == (("True", "VolumesAdopted"), None)


def test_a_cluster_that_is_applied_with_more_shards_adopts_its_volumes() -> None:
    world = completed(BACKUP)
    delete(world)
    world.edit(shards=4)
    world.converge(120)
    assert restored(world) == ("True", "VolumesAdopted")
    assert "VolumesIncomplete" not in [event.reason for event in world.events]


@KINDS
@pytest.mark.parametrize("is_earlier", [False, True])
def test_an_interrupted_bootstrap_is_resumed(
    bootstrap: dict[str, Any], marker: str, is_earlier: bool
) -> None:
    world = begun(bootstrap)
    delete(world)
    if is_earlier:
        as_of_an_earlier_operator(world)
    apply(world, marker)
    assert (restored(world), recorded_sources(world)) == (("False", "Restoring"), {"none"})
    end_bootstrap(world)
    assert restored(world) == ("True", "Complete")


def test_an_interrupted_restore_that_lost_its_marker_key_is_not_adopted() -> None:
    world = begun(BACKUP)
    delete(world)
    apply(world)
    end_bootstrap(world, 1, reason="TargetNotEmpty", message="10.0.0.1:6379 has 100 keys")
    assert restored(world) == ("False", "TargetNotEmpty")
    assert "apply it without spec.bootstrap" in world.status["blockers"][0]["hint"]


@KINDS
def test_a_marker_key_on_completed_volumes_is_a_blocker(bootstrap: dict[str, Any], marker: str) -> None:
    world = completed(bootstrap)
    delete(world)
    apply(world, marker)
    assert (restored(world), world.restore) == (("False", "BootstrapMarkerFound"), None)
    assert list(blockers(world)) == ["BootstrapMarkerFound"]
    apply(world)
    assert restored(world) == ("True", "VolumesAdopted")


@pytest.mark.parametrize("shard", [0, 2])
def test_missing_volumes_are_a_blocker_until_the_loss_is_acknowledged(shard: int) -> None:
    world = completed(BACKUP)
    delete(world, without=f"data-demo-{shard}-")
    apply(world)
    assert (restored(world), world.restore) == (("False", "VolumesIncomplete"), None)
    assert [world.condition(one) for one in ("Ready", "Stalled", "DataLost")] == ["False", "True", "True"]
    world.annotate(**{"acknowledge-data-loss": "2099-01-01T00:00:00Z"})
    world.converge()
    assert restored(world) == ("True", "VolumesAdopted")


def test_missing_volumes_of_a_shard_that_the_spec_no_longer_has_are_a_blocker() -> None:
    world = completed(BACKUP)
    world.edit(shards=4)
    world.converge(120)
    delete(world, without="data-demo-3-")
    world.edit(shards=3)
    apply(world)
    assert blockers(world)["VolumesIncomplete"] == "The retained volumes do not cover all slots."
    assert (world.condition("Ready"), world.restore) == ("False", None)


def test_volumes_that_kept_no_data_are_restored_again() -> None:
    world = completed(BACKUP)
    delete(world)
    for _, disk in world.volumes.values():
        disk.table, disk.data_epoch, disk.offset = {}, 0, 0
    apply(world)
    assert (restored(world), recorded_sources(world)) == (("False", "Restoring"), {"none"})


def test_volumes_of_another_backup_are_not_adopted_and_keep_their_annotation() -> None:
    world = completed(BACKUP)
    delete(world)
    world.edit(bootstrap={"backup": {**BACKUP["backup"], "name": "tuesday"}})
    apply(world)
    assert (restored(world), recorded_sources(world)) == (
        ("False", "Restoring"),
        {"backup monday in volume backups"},
    )


def test_volumes_of_a_cluster_without_a_bootstrap_are_not_taken_for_a_restore() -> None:
    world = running(VOLUMES)
    as_of_an_earlier_operator(world)
    world.converge()
    delete(world)
    world.edit(bootstrap=BACKUP)
    apply(world)
    assert (restored(world), recorded_sources(world)) == (("False", "Restoring"), {"none"})


@pytest.mark.parametrize(
    ("bootstrap", "reason", "names_volumes"),
    [(BACKUP, "TargetRefuses", True), (BACKUP, "WrongKey", False), (SERVER, "TargetRefuses", False)],
)
def test_only_a_refused_restore_starts_over_on_new_volumes(bootstrap, reason, names_volumes):
    world = begun(bootstrap)
    end_bootstrap(world, 1, reason=reason, message="cannot save a snapshot")
    [hint] = [one["hint"] for one in world.status["blockers"] if one["reason"] == "RestoreFailed"]
    assert ("PersistentVolumeClaims" in hint) is names_volumes
