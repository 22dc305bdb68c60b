"""The cluster recovers from each fault and keeps the writes that docs/concepts/replication.md promises.

The tests share one cluster. Those that lose its data come last.
"""

from __future__ import annotations

import json
import statistics
import time
from collections.abc import Callable
from contextlib import suppress

import pytest
import redis

from devcluster.deployment import OPERATOR_NAMESPACE, TIMEOUT_S, Deployment
from devcluster.faults import Fault
from devcluster.workloads.dataset import Dataset
from tests.e2e.conftest import create, kill_together, pod_uids, wait_for_writes
from tests.effort import effort

pytestmark = pytest.mark.cluster

EVICTION_S = 350  # On real nodes, the Pods of a lost node stay for this long.
VOLUME = {"size": "1Gi", "reclaim": "Delete"}


def write_canaries(deployment: Deployment, prefix: str) -> Dataset:
    """Write keys to all shards, and wait until every replica has applied them."""
    canaries = Dataset(2000, 10, prefix)
    with deployment.cluster_client() as client:
        canaries.write(client)

    def offset(host: str) -> int:
        with deployment.client(host) as member:
            return int(member.info("replication")["master_repl_offset"])

    for shard in range(deployment.resource()["spec"]["shards"]):
        hosts = [host for host, _ in deployment.addresses(shard)]
        goal = max(map(offset, hosts))
        deployment.wait_until(
            lambda hosts=hosts, goal=goal: min(map(offset, hosts)) >= goal, TIMEOUT_S, "the replicas catch up"
        )
    return canaries


def lost(deployment: Deployment, canaries: Dataset) -> int:
    with deployment.cluster_client() as client:
        return canaries.lost(client)


def kill_master_under_load(deployment: Deployment, shard: int, wait_replicas: int = 0) -> None:
    """Kill a master under a writer, and check that every acknowledged write survives."""
    deployment.wait_synced()
    prefix = f"round-{time.monotonic_ns()}"
    with deployment.writer(shard, prefix=prefix, wait_replicas=wait_replicas) as writer:
        wait_for_writes(deployment, writer)
        deployment.kill_master(shard, TIMEOUT_S)
        wait_for_writes(deployment, writer)
    assert deployment.missing_keys(writer) == []


def delete_all_pods(deployment: Deployment, *options: str) -> None:
    """Delete every Pod with one request, and wait until the old Pods are gone."""
    before = pod_uids(deployment)
    pods = f"/api/v1/namespaces/{deployment.namespace}/pods"
    query = "&".join([f"labelSelector=redoubt.dev/cluster={deployment.name}", *options])
    deployment.platform.kubectl("delete", "--raw", f"{pods}?{query}")
    deployment.wait_until(lambda: not before & pod_uids(deployment), TIMEOUT_S, "the old Pods are gone")


def pod_names(deployment: Deployment, shard: int) -> list[str]:
    return [pod["metadata"]["name"] for pod in deployment.pods_of(shard)]


def wait_for_data_loss(deployment: Deployment) -> None:
    deployment.wait_until(lambda: deployment.condition("DataLost") == "True", TIMEOUT_S, "DataLost is True")
    deployment.wait_synced()
    deployment.wait_ready()


def test_a_killed_master_loses_no_acknowledged_write(serving: Deployment, needs: Callable[..., None]) -> None:
    needs(Fault.KILL)
    canaries = write_canaries(serving, "killed")
    for wait_replicas in effort(test=(0, 1), proof=(0, 1, 0)):
        kill_master_under_load(serving, 0, wait_replicas)
    serving.wait_synced()
    assert lost(serving, canaries) == 0


def test_without_the_operator_the_servers_fail_over_alone(
    serving: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.KILL)
    serving.scale_operator(0)
    try:
        kill_master_under_load(serving, 1)
    finally:
        serving.scale_operator(2)
    serving.wait_synced()


def test_a_gracefully_deleted_master_is_not_noticed_by_a_cluster_client(serving: Deployment) -> None:
    canaries = write_canaries(serving, "deleted")
    victim = serving.master_of(0)["metadata"]
    with serving.writer(0, prefix="deleted") as writer, serving.cluster_writer() as application:
        wait_for_writes(serving, writer, application)
        serving.platform.faults.delete(victim["name"], serving.namespace)
        serving.wait_until(lambda: victim["uid"] not in pod_uids(serving), TIMEOUT_S, "the Pod is gone")
        serving.wait_synced()
        wait_for_writes(serving, writer, application)
    assert application.errors == []
    assert serving.missing_keys(writer) + serving.missing_keys(application) == []
    assert lost(serving, canaries) == 0


def test_a_frozen_master_is_replaced_and_joins_as_a_replica_when_thawed(
    serving: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.FREEZE)
    victim = serving.master_of(2)["metadata"]["name"]
    with serving.writer(2, prefix="frozen") as writer:
        wait_for_writes(serving, writer)
        serving.platform.faults.freeze(victim, serving.namespace)
        wait_for_writes(serving, writer)
        serving.platform.faults.thaw(victim, serving.namespace)
        serving.wait_synced()
        wait_for_writes(serving, writer)
    assert serving.master_of(2)["metadata"]["name"] != victim
    assert serving.missing_keys(writer) == []


def test_a_lost_node_takes_no_shard_with_it(serving: Deployment, needs: Callable[..., None]) -> None:
    needs(Fault.LOSE_NODE)
    canaries = write_canaries(serving, "node")
    # Earlier failovers can leave two masters on one node, and the loss of that node ends the quorum.
    nodes = [serving.master_of(shard)["spec"]["nodeName"] for shard in range(3)]
    shard, node = min(enumerate(nodes), key=lambda pair: nodes.count(pair[1]))
    assert nodes.count(node) == 1
    writer = serving.writer(shard, prefix="node")
    try:
        serving.platform.faults.lose_node(node)
        with writer:
            wait_for_writes(serving, writer)
        serving.wait_synced(EVICTION_S + TIMEOUT_S)
        assert lost(serving, canaries) == 0
    finally:
        serving.platform.faults.restore_node(node)


@pytest.mark.proof
def test_without_the_tie_breaker_a_lost_node_with_two_masters_blocks_until_it_is_out_of_service(
    deployment: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.LOSE_NODE)
    create(deployment, shards=3, placement={"spread": {"masters": "Off"}}, failover={"tieBreaker": False})
    canaries = write_canaries(deployment, "majority")
    members = [(shard, pod) for shard in range(3) for pod in deployment.pods_of(shard)]
    node = statistics.mode(pod["spec"]["nodeName"] for _, pod in members)
    for shard, pod in [one for one in members if one[1]["spec"]["nodeName"] == node]:
        if deployment.master_of(shard)["metadata"]["uid"] != pod["metadata"]["uid"]:
            with deployment.client(pod["status"]["podIP"]) as replica:
                replica.execute_command("CLUSTER", "FAILOVER")
            deployment.wait_until(
                lambda pod=pod: deployment.member_status(pod["status"]["podIP"])["role"] == "master",
                TIMEOUT_S,
                "the switchover",
            )
    deployment.wait_synced()
    taint = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"
    try:
        deployment.platform.faults.lose_node(node)
        deployment.wait_until(
            lambda: "MasterSilent" in str(deployment.resource()["status"].get("blockers")),
            TIMEOUT_S,
            "the blocker MasterSilent",
        )
        deployment.platform.kubectl("taint", "node", node, taint)
        try:
            deployment.wait_synced()
            assert lost(deployment, canaries) == 0
        finally:
            deployment.platform.kubectl("taint", "node", node, f"{taint}-")
    finally:
        deployment.platform.faults.restore_node(node)


@pytest.mark.proof
def test_the_second_operator_takes_over_when_the_first_is_killed(
    serving: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.KILL)
    leader = serving.operator_leader()
    serving.platform.kubectl("delete", "pod", leader, "-n", OPERATOR_NAMESPACE, "--grace-period=0", "--force")
    serving.wait_until(
        lambda: serving.operator_leader() not in {leader, ""}, TIMEOUT_S, "another operator leads"
    )
    kill_master_under_load(serving, 0)


def test_a_deleted_master_is_replaced_while_the_spec_has_a_typo(serving: Deployment) -> None:
    def patch(schedule):
        change = json.dumps({"spec": {"hibernationSchedule": schedule}})
        serving.platform.kubectl(
            "patch", "rdc", serving.name, "-n", serving.namespace, "--type=merge", "-p", change
        )

    canaries = write_canaries(serving, "typo")
    patch({"sleep": "0 20 * * *", "wake": "0 7 * * *", "timeZone": "CEST"})
    try:
        serving.wait_until(lambda: serving.condition("Stalled") == "True", TIMEOUT_S, "the typo is reported")
        master = serving.master_of(0)["metadata"]
        serving.platform.kubectl("delete", "pod", master["name"], "-n", serving.namespace)
        serving.wait_synced()
        assert serving.master_of(0)["metadata"]["uid"] != master["uid"] and lost(serving, canaries) == 0
    finally:
        patch(None)


@pytest.mark.proof
def test_a_replica_in_an_endless_script_is_not_in_sync(serving: Deployment) -> None:
    serving.wait_ready()
    pod = next(
        one for one in serving.pods() if one["metadata"]["labels"].get("redoubt.dev/role") == "replica"
    )
    with serving.client(pod["status"]["podIP"]) as looping, serving.client(pod["status"]["podIP"]) as other:
        other.ping()
        connection = looping.connection_pool.get_connection()
        connection.send_command("EVAL_RO", "while true do end", 0)
        try:
            serving.wait_until(lambda: serving.condition("Ready") == "False", TIMEOUT_S, "the status says so")
            assert "ScriptBlocksServer" in str(serving.resource()["status"]["blockers"])
        finally:
            other.script_kill()
    serving.wait_ready()


@pytest.mark.proof
def test_a_master_whose_volume_is_full_hands_over_with_all_data(
    deployment: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.FULL_DISK)
    storage = VOLUME | {"className": "devcluster-sized"}
    create(deployment, topology="Replicated", shards=1, storage=storage, persistence={"mode": "aof"})
    master, faults = deployment.master_of(0), deployment.platform.faults
    with deployment.client(master["status"]["podIP"]) as client:
        client.set("before", 1)
        try:
            faults.fill_disk(master["metadata"]["name"], deployment.namespace)
            with suppress(redis.RedisError):
                client.set("large", bytes(1_000_000))
            deployment.wait_until(
                lambda: deployment.resource()["status"]["shards"][0]["master"] != master["metadata"]["name"],
                TIMEOUT_S,
                "the replica takes over",
            )
        finally:
            faults.free_disks()
    deployment.wait_synced()
    with deployment.client(deployment.master_of(0)["status"]["podIP"]) as client:
        assert client.incr("before") == 2


def test_both_members_of_a_shard_killed_without_volumes_say_that_data_is_lost(
    serving: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.KILL)
    write_canaries(serving, "lost")
    assert serving.condition("DataLost") == "False"
    kill_together(serving, pod_names(serving, 2))
    wait_for_data_loss(serving)


def test_all_pods_deleted_at_once_without_volumes_say_that_data_is_lost(deployment: Deployment) -> None:
    write_canaries(create(deployment, shards=effort(test=1, proof=3)), "lost")
    delete_all_pods(deployment, "gracePeriodSeconds=0")
    wait_for_data_loss(deployment)


def test_volumes_keep_the_data_when_a_shard_is_killed_and_when_all_pods_are_deleted(
    deployment: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.KILL)
    create(deployment, shards=effort(test=2, proof=3), storage=VOLUME)
    saved = write_canaries(deployment, "saved")
    for host, _ in deployment.addresses(0):
        deployment.client(host).execute_command("SAVE")
    kill_together(deployment, pod_names(deployment, 0))
    deployment.wait_synced()
    assert lost(deployment, saved) == 0

    unsaved = write_canaries(deployment, "unsaved")
    delete_all_pods(deployment)
    deployment.wait_synced()
    deployment.wait_ready()
    assert (lost(deployment, saved), lost(deployment, unsaved)) == (0, 0)
