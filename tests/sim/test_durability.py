"""`spec.durability` with the real planner and real servers."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

import pytest

from redoubt_operator.model.actions import AcceptDataLoss, Forget
from redoubt_operator.plan.manifests.pods import revision
from tests.effort import effort
from tests.marks import SLOW_MODULE
from tests.sim.durable import LIMIT_MS, SYNCHRONOUS, Durable
from tests.sim.kubernetes import GRACE_MS
from tests.sim.shards import fields_of

pytestmark = SLOW_MODULE

RDB: Final[dict[str, Any]] = {"storage": {"size": "1Gi"}, "persistence": {"mode": "rdb"}}
FSYNC: Final[dict[str, Any]] = {
    **RDB,
    "persistence": {"mode": "aof", "fsync": "always"},
    "durability": {**SYNCHRONOUS, "fsync": True},
}
DEGRADE: Final = {**SYNCHRONOUS, "whenUnavailable": "Degrade"}


@pytest.fixture(params=range(effort(test=1, proof=10)))
def seed(request: pytest.FixtureRequest) -> int:
    return int(request.param)


@pytest.fixture
def shards(seed: int) -> int:
    """With one shard the operator promotes. With three shards the servers elect."""
    return 3 if seed % 2 else 1


def directive(stage: Durable, name: str) -> set[str]:
    return {fields_of(stage.client.ask(one, "CONFIG", "GET", name))[name] for one in stage.addresses()}


def assert_recovers_everything(stage: Durable) -> None:
    stage.wait(stage.is_settled)
    stage.write(0)
    assert stage.lost() == []
    assert not stage.loss_is_told(0)


def test_the_settings_change_under_writes(seed: int, shards: int) -> None:
    stage = Durable(seed, shards, 0, durability={})
    for replicas in (1, 2, 1, 0):
        durability = {**SYNCHRONOUS, "replicas": replicas} if replicas else {}
        stage.edit(replicasPerShard=replicas, durability=durability)
        stage.wait(stage.is_settled, writes=True)
        assert directive(stage, "synchronous-replicas") == {str(replicas)}
    assert (stage.state(), stage.lost()) == (None, [])


def test_fsync_and_the_aof_change_in_one_edit(seed: int, shards: int) -> None:
    stage = Durable(seed, shards, 1, **RDB)
    for fields, value in ((FSYNC, "yes"), ({**RDB, "durability": SYNCHRONOUS}, "no")):
        stage.edit(**fields)
        stage.wait(stage.is_settled, writes=True)
        assert directive(stage, "synchronous-fsync") == directive(stage, "appendonly") == {value}
    assert [text for _, text in stage.operator.refusals if b"CONFIG" in text] == []


@pytest.mark.parametrize("replicas", [1, 2])
def test_the_loss_of_the_masters_node_loses_nothing(seed: int, shards: int, replicas: int) -> None:
    stage = Durable(seed, shards, replicas)
    stage.kubernetes.lose_node(stage.names()[0])
    assert_recovers_everything(stage)


def test_a_failover_waits_for_the_replica_with_the_last_write(seed: int, shards: int) -> None:
    stage = Durable(seed, shards, 2, **FSYNC)
    master, holder, lagging = stage.names()
    address = stage.kubernetes.pods[lagging].address
    stage.world.freeze(address)
    stage.write(0)
    stage.kubernetes.hold(master)
    stage.kubernetes.hold(holder)
    stage.world.thaw(address)
    stage.wait(lambda: stage.evidence("PromotionUnproven"))
    assert stage.evidence("PromotionUnproven") == (
        f"Pod {lagging} cannot prove that it has every acknowledged write of shard 0. "
        f"Some writes may exist only on Pod {master} or Pod {holder}."
    )
    assert (stage.state(), stage.master_of(0)) == ("Blocked", "")
    assert not any(isinstance(one, Forget) for one in stage.operator.done)
    stage.kubernetes.release(master)
    stage.kubernetes.release(holder)
    assert_recovers_everything(stage)


def test_an_override_works_once_and_never_in_advance(seed: int, shards: int) -> None:
    stage = Durable(seed, shards, 2)
    assert stage.override("0 early") == "Refused"
    for request in ("0 first", "0 second"):
        stage.operator.done.clear()
        for name in stage.names()[:2]:
            stage.kubernetes.lose_node(name)
        stage.wait(lambda: stage.evidence("PromotionUnproven"))
        stage.world.run(2_000)
        assert stage.master_of(0) == ""
        assert not any(isinstance(one, AcceptDataLoss) for one in stage.operator.done)
        assert stage.override(request) == "Done"
        stage.wait(stage.is_settled)
        stage.write(0)
        stage.world.run(1_000)
    assert stage.loss_is_told(0)
    assert stage.lost() == []


@pytest.mark.parametrize("fault", ["kill", "lose_node"])
def test_a_shard_restarts_empty_only_after_the_override(seed: int, shards: int, fault: str) -> None:
    stage = Durable(seed, shards, 1)
    for name in stage.names():
        getattr(stage.kubernetes, fault)(name)
    stage.wait(lambda: stage.evidence("PromotionUnproven"))
    assert stage.master_of(0) == ""
    assert stage.override("0") == "Done"
    stage.wait(stage.is_settled)
    stage.write(0)
    assert stage.loss_is_told(0)


def test_with_fsync_all_pods_can_lose_power_at_once(seed: int, shards: int) -> None:
    stage = Durable(seed, shards, 2, **FSYNC)
    stage.fail_power(stage.addresses())
    for name in list(stage.kubernetes.pods):
        stage.kubernetes.delete(name, grace_ms=0)
    assert_recovers_everything(stage)


@pytest.mark.parametrize(
    "spec",
    [
        RDB,
        {**RDB, "persistence": {"mode": "aof"}, "durability": DEGRADE},
        {**FSYNC, "topology": "Replicated"},
    ],
    ids=["rdb", "aof", "replicated"],
)
def test_a_hibernated_cluster_wakes_without_an_override(seed: int, shards: int, spec: dict[str, Any]) -> None:
    stage = Durable(seed, 1 if "topology" in spec else shards, 2, **spec)
    stage.edit(hibernate=True)
    stage.wait(lambda: stage.kubernetes.status["phase"] == "Hibernated")
    stage.edit(hibernate=False)
    assert_recovers_everything(stage)


@pytest.mark.parametrize(("spec", "grace_ms"), [(RDB, GRACE_MS), (FSYNC, 0)], ids=["saved", "fsynced"])
def test_a_recreated_resource_resumes_on_complete_volumes(
    seed: int, shards: int, spec: dict[str, Any], grace_ms: int
) -> None:
    stage = Durable(seed, shards, 2, **spec)
    stage.recreate(grace_ms=grace_ms)
    assert_recovers_everything(stage)


def test_volumes_from_after_the_end_of_the_mode_need_no_proof(seed: int, shards: int) -> None:
    stage = Durable(seed, shards, 2, **FSYNC)
    stage.edit(durability={})
    stage.wait(lambda: directive(stage, "synchronous-replicas") == {"0"})
    stage.recreate(grace_ms=0, durability=SYNCHRONOUS)
    assert_recovers_everything(stage)


@pytest.mark.parametrize("is_recreated", [True, False], ids=["recreated", "edited"])
def test_an_asynchronous_spec_resumes_a_shard_without_a_proof(
    seed: int, shards: int, is_recreated: bool
) -> None:
    stage = Durable(seed, shards, 2, **RDB)
    if is_recreated:
        stage.recreate(grace_ms=0, durability={})
    else:
        for name in stage.names()[:2]:
            stage.kubernetes.lose_node(name)
        stage.wait(lambda: stage.evidence("PromotionUnproven"))
        stage.edit(durability={})
    stage.wait(stage.is_settled)
    stage.write(0)
    stage.wait(lambda: not any(stage.cluster(one).synchronous.is_used() for one in stage.addresses()))


@pytest.mark.parametrize("is_recreated", [True, False], ids=["recreated", "hibernated"])
def test_a_stopped_cluster_does_not_resume_on_an_outdated_volume(
    seed: int, shards: int, is_recreated: bool
) -> None:
    stage = Durable(seed, shards, 2, **FSYNC)
    *holders, lagging = [stage.kubernetes.pods[name] for name in stage.names()]
    outdated = dict(lagging.disk)
    stage.write(0)
    if is_recreated:
        stage.recreate(grace_ms=0)
    else:
        stage.edit(hibernate=True)
        stage.wait(lambda: stage.kubernetes.status["phase"] == "Hibernated")
        stage.edit(hibernate=False)
    for one in (*holders, lagging):
        one.disk.clear()
    lagging.disk.update(outdated)
    stage.wait(lambda: stage.evidence("PromotionUnproven"))
    stage.world.run(2_000)
    assert stage.master_of(0) == ""
    assert stage.override("0") == "Done"
    stage.wait(stage.is_settled)
    assert (len(stage.lost()), stage.loss_is_told(0)) == (1, True)


@pytest.mark.parametrize(("replicas", "spec"), [(1, RDB), (2, {})])
def test_a_rolling_update_rejects_no_write(
    seed: int, shards: int, replicas: int, spec: dict[str, Any]
) -> None:
    stage = Durable(seed, shards, replicas, **spec)
    stage.edit(podTemplate={"annotations": {"round": "2"}})
    sizes = set()

    def is_updated() -> bool:
        sizes.add(sum(not one.pod.is_terminating for one in stage.pods_of(0)))
        return {one.pod.revision for one in stage.kubernetes.pods.values()} == {revision(stage.spec)}

    stage.wait(is_updated, writes=True)
    assert max(sizes) == 3
    assert_recovers_everything(stage)


@pytest.mark.parametrize("member", [0, 1], ids=["master", "replica"])
def test_a_drain_waits_for_a_temporary_replica(seed: int, shards: int, member: int) -> None:
    stage = Durable(seed, shards, 1)
    kubernetes = stage.kubernetes
    pod = kubernetes.pods[stage.names()[member]].pod
    kubernetes.nodes[pod.node] = replace(kubernetes.nodes[pod.node], is_cordoned=True)
    stage.wait(lambda: kubernetes.budgets()[0]["status"]["disruptionsAllowed"], writes=True)
    assert len(stage.names()) == 3
    kubernetes.delete(pod.name)
    stage.wait(stage.is_settled, writes=True)
    assert_recovers_everything(stage)


@pytest.mark.parametrize(("durability", "state"), [(SYNCHRONOUS, "Blocked"), (DEGRADE, "Degraded")])
def test_a_missing_replica_is_reported(
    seed: int, shards: int, durability: dict[str, str], state: str
) -> None:
    stage = Durable(seed, shards, 1, durability=durability)
    replica = stage.names()[1]
    stage.kubernetes.hold(replica)
    stage.wait(lambda: stage.state() == state)
    assert stage.write_at(stage.master_of(0), 0) == (state == "Degraded")
    stage.kubernetes.release(replica)
    assert_recovers_everything(stage)


@pytest.mark.parametrize("kill_ms", [None, *effort(test=[4, 8, 9], proof=range(16))])
@pytest.mark.parametrize(
    ("shards", "replicas"), effort(test=[(1, 1)], proof=[(1, 1), (1, 2), (3, 1), (3, 2)])
)
def test_removing_a_shard_keeps_its_writes(shards: int, replicas: int, kill_ms: int | None) -> None:
    """`kill_ms` is the time from the write pause of the last migration to a crash of its source."""
    stage = Durable(4, shards + 1, replicas)
    for _ in range(5):
        stage.write(shards)
    master = stage.pod_of_master(shards)
    assert master is not None
    stage.edit(shards=shards)
    if kill_ms is not None:
        source = stage.cluster(master.address)
        exports, myself = source.migrations.exports.values(), source.topology.myself
        stage.world.run_until(
            lambda: any(one.is_switching and one.job.mask == myself.slots for one in exports), LIMIT_MS
        )
        stage.world.run(kill_ms)
        stage.kubernetes.kill(master.pod.name)
    stage.wait(lambda: not stage.pods_of(shards), writes=kill_ms is None)
    stage.shards, stage.members = shards, stage.members[:shards]
    stage.wait(stage.is_settled)
    for key, value in stage.acknowledged.items():
        assert value in [stage.client.ask(stage.master_of(one), "GET", key) for one in range(shards)]


@pytest.mark.parametrize("replicas", [1, 2])
def test_a_new_shard_without_slots_needs_no_override(seed: int, replicas: int) -> None:
    stage = Durable(seed, 1, replicas, **RDB)
    stage.shards = 2
    stage.edit(shards=2)

    def has_roster() -> bool:
        hosts = [stage.world.hosts.get(one.address) for one in stage.pods_of(1)]
        members = [one.node.state.cluster.synchronous for one in hosts if one and one.node]
        return len(members) == replicas + 1 and all(one.is_member() for one in members)

    stage.world.run_until(has_roster, LIMIT_MS)
    master, restarted, *_ = (one.pod.name for one in stage.pods_of(1))
    stage.kubernetes.kill(restarted)
    stage.kubernetes.lose_node(master)
    stage.wait(lambda: stage.kubernetes.status["currentShards"] == 2 and stage.is_settled())
    assert (stage.lost(), stage.loss_is_told(1)) == ([], False)
