"""The operator restores the redundancy of a shard, or gives a hint that works when followed literally."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable

import pytest

from devcluster.deployment import TIMEOUT_S, Deployment
from devcluster.faults import Fault
from devcluster.kubelet.provisioner import LOCAL_CLASS
from redoubt_operator.plan.core.deletion_hints import TAINT
from tests.e2e.conftest import create, kill_together
from tests.e2e.reverting import plugin

pytestmark = pytest.mark.cluster

KEYS = 200


def filled(deployment: Deployment, **spec: object) -> tuple[dict, dict]:
    """Create a Replicated cluster with local volumes and data. Return the master's and the replica's Pod."""
    storage = {"size": "1Gi", "className": LOCAL_CLASS, "reclaim": "Delete"}
    create(
        deployment, **{"topology": "Replicated", "storage": storage, "persistence": {"mode": "aof"}, **spec}
    )
    master = deployment.master_of(0)
    with deployment.client(master["status"]["podIP"]) as client:
        for number in range(KEYS):
            client.set(f"key:{number}", number)
        assert client.wait(1, 30_000) == 1
    [replica] = [pod for pod in deployment.pods() if pod["metadata"]["uid"] != master["metadata"]["uid"]]
    return master, replica


def wait_for_two_copies(deployment: Deployment, without: dict) -> None:
    def hosts() -> list[str]:
        others = [pod for pod in deployment.pods() if pod["metadata"]["name"] != without["metadata"]["name"]]
        return [pod["status"]["podIP"] for pod in others if pod["status"].get("podIP")]

    deployment.wait_until(
        lambda: len(hosts()) == 2 and deployment.condition("Ready") == "True", TIMEOUT_S, "a new member"
    )
    for host in hosts():
        with deployment.client(host) as client:
            deployment.wait_until(lambda client=client: client.dbsize() == KEYS, TIMEOUT_S, "all keys")
    assert deployment.condition("DataLost") == "False"


def replacements(deployment: Deployment) -> list[tuple[str, str]]:
    return [(one["claim"], one["reason"]) for one in deployment.status("replacedVolumes")]


def test_a_damaged_aof_gets_a_new_volume(deployment: Deployment, needs: Callable[..., None]) -> None:
    needs(Fault.DAMAGE_FILES, Fault.KILL)
    _, replica = filled(deployment)
    name, faults = replica["metadata"]["name"], deployment.platform.faults
    faults.damage_files(name, deployment.namespace)
    faults.kill(name, deployment.namespace)
    wait_for_two_copies(deployment, without=replica)
    assert replacements(deployment) == [(f"data-{name}", "FilesDamaged")]


def test_a_stranded_volume_does_not_block_a_synchronous_shard(
    deployment: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.LOSE_NODE)
    master, replica = filled(deployment, durability={"mode": "Synchronous"})
    node, platform = replica["spec"]["nodeName"], deployment.platform
    try:
        platform.faults.lose_node(node)
        platform.kubectl("taint", "node", node, TAINT)
        wait_for_two_copies(deployment, without=replica)
        with deployment.client(master["status"]["podIP"]) as client:
            assert client.set("key:0", "again")
        assert replacements(deployment) == [(f"data-{replica['metadata']['name']}", "NodeLost")]
    finally:
        platform.kubectl("taint", "node", node, f"{TAINT}-")
        platform.faults.restore_node(node)


@pytest.mark.proof
def test_the_hint_repairs_a_shard_without_a_master(
    deployment: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.DAMAGE_FILES, Fault.KILL)
    pods = filled(deployment)
    names = [pod["metadata"]["name"] for pod in pods]
    deployment.platform.faults.damage_files(names[1], deployment.namespace)
    # On real nodes, the kills are seconds apart, which is enough for a failover or a repair.
    assert plugin(deployment, "pause", deployment.name).returncode == 0
    kill_together(deployment, names[::-1])
    assert plugin(deployment, "resume", deployment.name).returncode == 0
    deployment.wait_until(lambda: deployment.blockers("VolumeUnusable"), TIMEOUT_S, "a blocker")
    assert deployment.condition("Ready") == "False" and not deployment.status("replacedVolumes")
    [command] = re.findall("`kubectl ([^`]+)`", deployment.blockers("VolumeUnusable")[0]["hint"])
    deployment.platform.kubectl(*shlex.split(command), "-n", deployment.namespace)
    wait_for_two_copies(deployment, without=pods[1])


@pytest.mark.proof
def test_a_halted_update_gets_a_stand_in(deployment: Deployment) -> None:
    _, replica = filled(deployment)
    spec = deployment.resource()["spec"]
    deployment.apply(**{**spec, "image": "redoubt-server:missing-1"})
    wait_for_two_copies(deployment, without=replica)
    assert deployment.blockers("RollHalted")
    deployment.apply(**spec)
    deployment.wait_until(lambda: len(deployment.pods()) == 2, TIMEOUT_S, "the failed Pod is gone")
    deployment.wait_settled()
    assert not deployment.blockers() and not deployment.status("lastWorkingSpec")
