"""The status says what a cluster survives, and members return to their spread after a drain."""

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import CreatePod
from redoubt_operator.observe.node_pool import NodePool
from tests.redoubt_operator.views import blockers, message, pod_uids
from tests.redoubt_operator.world import SMALL, World

PAIR = {"topology": "Replicated"}
VOLUMES = {"storage": {"size": "1Gi"}}
TAINT = {"key": "pool", "value": "gpu", "effect": "NoSchedule"}


class Pool(World):
    """A cluster that was created while the last node was cordoned, and a scheduler with node affinity."""

    def __init__(self, spec, zones="aa"):
        super().__init__(SMALL | spec, nodes=len(zones))
        self.nodes = {
            one.name: replace(one, zone=zone) for one, zone in zip(self.nodes.values(), zones, strict=True)
        }
        self.keeps_apart, self.scheduler, self.taints = True, "agrees", []
        self.last, self.pool, self.preferred = max(self.nodes), NodePool(), {}
        self.cordon(len(zones) > 1)
        self.converge()
        self.write(100)
        self.settle()
        self.log.clear()
        self.cordon(False)

    def cordon(self, is_cordoned):
        self.nodes[self.last] = replace(self.nodes[self.last], is_cordoned=is_cordoned)

    def observe(self):
        for name, node in self.nodes.items():
            manifest = {
                "metadata": {"name": name, "labels": {"topology.kubernetes.io/zone": node.zone}},
                "spec": {"unschedulable": node.is_cordoned, "taints": self.taints * (name == self.last)},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]},
            }
            self.pool.update(manifest, self.now_s)
        return replace(super().observe(), node_pool=self.pool.nodes)

    def _create_pod(self, manifest):
        affinity = manifest["spec"].get("affinity", {}).get("nodeAffinity", {})
        terms = affinity.get("preferredDuringSchedulingIgnoredDuringExecution")
        name = manifest["metadata"]["name"]
        self.preferred[name] = terms and terms[-1]["preference"]["matchExpressions"][0]["values"][0]
        super()._create_pod(manifest)

    def _scheduled(self, pod):
        if not self.preferred[pod.name]:
            return super()._scheduled(pod)
        if self.scheduler == "has no room":
            return replace(pod, unschedulable="Insufficient memory")
        return replace(pod, node=self.preferred[pod.name] if self.scheduler == "agrees" else "node-0")

    def run(self, minutes, loses_status=lambda: False):
        """Let time pass. The cluster must stay Ready, with all its copies and one more at most."""
        until_s, members = self.now_s + 60 * minutes, self.spec.shards * self.spec.members_per_shard
        while self.now_s < until_s:
            wanted = self.reconcile(loses_status=loses_status())
            assert (self.condition("Ready"), self.condition("Stalled")) == ("True", "False"), self.status[
                "message"
            ]
            assert members <= sum(not one.pod.is_terminating for one in self.hosts.values()) <= members + 1
            self.step()
            self.now_s += max(0, wanted.requeue_after_s - 1)

    def reason(self):
        return next(one["reason"] for one in self.status["conditions"] if one["type"] == "FaultTolerant")

    def created(self):
        return sum(isinstance(one, CreatePod) for one in self.log)


@pytest.mark.parametrize("extra", [{}, VOLUMES])
def test_a_pair_on_one_node_is_reported_and_then_spread(extra):
    world = Pool(PAIR | extra)
    assert world.reason() == "SharedNode"
    assert message(world, "FaultTolerant") == "Losing node node-0 would lose shard 0."
    world.run(30)
    assert sorted(one.pod.node for one in world.hosts.values()) == ["node-0", "node-1"]
    assert (
        message(world, "FaultTolerant") == "Survives the loss of any node. Losing zone a would lose shard 0."
    )
    assert (world.reason(), world.created(), len(world.volumes)) == ("Spread", 1, 2 * len(extra))
    assert [sum(one.server.table.values()) for one in world.hosts.values()] == [100, 100]


def test_an_empty_node_gets_one_of_three_masters():
    world = Pool({"shards": 3}, "aaa")
    world.run(30)
    assert len({world.master(shard).pod.node for shard in range(3)}) == 3
    assert (world.reason(), world.created()) == ("Spread", 1)


def test_every_shard_returns_to_a_requested_zone():
    world = Pool({"shards": 2, "placement": {"spread": {"zones": "Preferred"}}}, "aab")
    assert world.reason() == "SharedZone"
    world.run(30)
    assert (message(world, "FaultTolerant"), world.created()) == ("Survives the loss of any node or zone.", 2)


def test_a_move_survives_lost_status_writes():
    world, losses = Pool(PAIR | VOLUMES), iter([True, False] * 1000)
    world.run(30, lambda: next(losses))
    assert (world.reason(), world.created(), len(world.volumes)) == ("Spread", 1, 2)


@pytest.mark.parametrize("scheduler", ["has no room", "disagrees", "is never asked"])
def test_attempts_that_fail_leave_nothing_behind_and_become_rare(scheduler):
    world = Pool(PAIR | VOLUMES)
    world.scheduler, before = scheduler, pod_uids(world)
    if scheduler == "is never asked":
        world.api_refuses["Pod"] = "exceeded quota: small"
    world.run(110)
    [row] = world.status["memberMoves"]
    assert (row["attempts"], world.created(), bool(row["message"])) == (5, 5, True)
    assert (pod_uids(world), len(world.volumes), blockers(world)) == (before, 2, {})
    world.scheduler, world.api_refuses = "agrees", {}
    world.run(30)
    assert world.reason() == "Spread"


@pytest.mark.parametrize("scheduler", ["agrees", "has no room"])
def test_a_failover_during_a_move_keeps_the_data(scheduler):
    world = Pool(PAIR | VOLUMES)
    world.scheduler = scheduler
    while not world.created():
        world.run(0.01)
    world.kill(world.master(0).pod.name)
    world.converge()
    assert len(world.hosts) == 2
    world.scheduler = "agrees"
    world.run(30)
    assert world.reason() == "Spread"
    assert [sum(one.server.table.values()) for one in world.hosts.values()] == [100, 100]


@pytest.mark.parametrize(
    ("spec", "zones", "reason"),
    [
        ({}, "a", "SingleNode"),
        ({}, "aab", "Spread"),
        ({"replicasPerShard": 0}, "aa", "NoReplicas"),
        ({"placement": {"spread": {"nodes": "Off"}}}, "aa", "SpreadOff"),
        ({"podTemplate": {"nodeSelector": {"topology.kubernetes.io/zone": "a"}}}, "ab", "SingleNode"),
        ({"maintenanceWindow": {"schedule": "0 0 1 1 *"}}, "aa", "SharedNode"),
    ],
)
def test_nothing_moves_without_a_request_a_node_and_an_open_window(spec, zones, reason):
    world = Pool(PAIR | spec, zones)
    world.run(15)
    assert (world.reason(), world.created()) == (reason, 0)


def required(operator, *values):
    term = {
        "matchExpressions": [
            {"key": "topology.kubernetes.io/zone", "operator": operator, "values": list(values)}
        ]
    }
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}}


@pytest.mark.parametrize(
    ("template", "created"),
    [
        ({}, 0),
        ({"tolerations": [TAINT | {"value": "other"}]}, 0),
        ({"tolerations": [{"operator": "Exists"}]}, 1),
        ({"tolerations": [TAINT], "affinity": required("In", "a", "b")}, 1),
        ({"tolerations": [TAINT], "affinity": required("NotIn", "b")}, 0),
    ],
)
def test_taints_and_node_affinity_decide_whether_a_node_is_tried(template, created):
    world = Pool(PAIR | {"podTemplate": template}, "ab")
    world.taints = [TAINT]
    world.run(10)
    assert world.created() == created
