"""The Services lead to serving members, and masters leave a node, while the node's kubelet cannot report."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model import names
from redoubt_operator.model.observation import Observation, Unknown
from redoubt_operator.model.selector_tags import tag_labels
from redoubt_operator.observe.projection import host_node
from tests.redoubt_operator.world import SMALL, World

PAIR = {"topology": "Replicated", "replicasPerShard": 1}


class Kubelets(World):
    """A world in which Pod readiness is as wrong as in Kubernetes."""

    def __init__(self, spec: dict) -> None:
        super().__init__({**SMALL, **spec})
        self.keeps_apart = True
        self.suspected = ""  # The node ID that the servers flag as failing.
        self.converge()

    def observe(self) -> Observation:
        seen = super().observe()
        pods = (
            replace(
                pod,
                is_ready=(pod.is_ready or self.hosts[pod.name].is_silent) and self.nodes[pod.node].is_ready,
            )
            for pod in seen.pods
        )
        members = (
            one if isinstance(one.nodes, Unknown) else replace(one, nodes=tuple(map(self._flag, one.nodes)))
            for one in seen.members
        )
        return replace(seen, pods=tuple(pods), members=tuple(members))

    def _flag(self, node):
        return replace(node, flags=(*node.flags, "fail?")) if node.node_id == self.suspected else node

    def cut_api(self, *nodes: str, is_given_up: bool = False) -> None:
        for node in nodes:
            self.nodes[node] = replace(self.nodes[node], is_ready=False, is_given_up=is_given_up)

    def behind(self, service: str) -> set[str]:
        spec = self.objects["Service", service]["spec"]
        return {
            pod.name
            for pod in self.observe().pods
            if pod.is_ready or spec.get("publishNotReadyAddresses")
            if spec["selector"].items()
            <= {
                **names.member_selector("demo", pod.shard, pod.serial),
                **tag_labels(pod.tags, "demo"),
                names.LABEL_ROLE: pod.role_label,
            }.items()
        }


@pytest.mark.parametrize("service", ["demo", "demo-primary", "demo-external"])
def test_the_master_stays_in_its_services_without_the_operator(service: str) -> None:
    world = Kubelets({**PAIR, "expose": {"type": "NodePort"}})
    world.cut_api(*world.nodes)
    assert world.behind(service) == {world.master(0).pod.name}


def test_a_restarted_master_gets_no_connection_before_it_runs() -> None:
    world = Kubelets({**PAIR, "replicasPerShard": 0, "storage": {"size": "1Gi"}})
    world.delete("demo-0-0", is_forced=True)
    world.reconcile()
    assert world.behind("demo") == set()
    world.converge()
    assert world.behind("demo") == {"demo-0-0"}


@pytest.mark.parametrize("spec", [PAIR, {"shards": 3, "network": {"stableAddresses": True}}])
def test_every_service_keeps_an_endpoint_and_no_master_moves_while_all_nodes_are_unready(spec: dict) -> None:
    world = Kubelets(spec)
    master, nodes = world.master(0), dict(world.nodes)
    before = {name: world.behind(name) for kind, name in world.objects if kind == "Service"}
    world.cut_api(*world.nodes)
    world.converge()
    assert [name for name in before if not set() < world.behind(name) <= before[name]] == []
    assert world.master(0) is master
    world.nodes = nodes
    world.converge()
    assert {name: world.behind(name) for name in before} == before


def test_discovery_avoids_a_ready_pod_only_after_a_peer_has_confirmed_its_failure() -> None:
    world = Kubelets({"shards": 3})
    failed = world.master(0)
    failed.is_silent = True
    world.reconcile()
    assert world.behind("demo") == set(world.hosts)
    world.suspected = failed.server.node_id
    world.reconcile()
    assert set() < world.behind("demo") <= set(world.hosts) - {failed.pod.name}
    failed.is_silent, world.suspected = False, ""
    world.converge()
    assert world.behind("demo") == set(world.hosts)


@pytest.mark.parametrize("replicas", [0, 1])
def test_a_master_leaves_a_node_that_kubernetes_has_given_up(replicas: int) -> None:
    world = Kubelets({**PAIR, "replicasPerShard": replicas})
    node = world.master(0).pod.node
    world.cut_api(node, is_given_up=True)
    world.converge()
    assert world.master(0).pod.node != node
    assert world.behind("demo") == {world.master(0).pod.name}


@pytest.mark.parametrize(
    ("key", "effect", "is_given_up"),
    [
        ("unreachable", "NoExecute", True),
        ("not-ready", "NoExecute", True),
        ("unreachable", "NoSchedule", False),
        ("other", "NoExecute", False),
    ],
)
def test_only_an_evicting_taint_gives_up_a_node(key: str, effect: str, is_given_up: bool) -> None:
    taint = {"key": f"node.kubernetes.io/{key}", "effect": effect}
    assert host_node({"metadata": {"name": "n"}, "spec": {"taints": [taint]}}).is_given_up is is_given_up


@pytest.mark.parametrize("is_confirmed", [True, False])
def test_the_stable_address_of_a_failed_member_redirects_until_the_member_returns(is_confirmed: bool) -> None:
    world = Kubelets({"shards": 3, "network": {"stableAddresses": True}})
    replica, service = world.hosts["demo-0-1"], "demo-node-0-1"

    def route() -> tuple[set[str], int]:
        return world.behind(service), world.objects["Service", service]["spec"]["ports"][0]["targetPort"]

    own = ({"demo-0-1"}, names.PORT_CLIENT)
    replica.is_silent, world.suspected = True, replica.server.node_id if is_confirmed else ""
    for _ in range(3):
        world.step()
        world.reconcile()
    assert route() == (({"demo-0-0"}, names.PORT_REDIRECT) if is_confirmed else own)
    replica.is_silent, world.suspected = False, ""
    world.converge()
    assert route() == own
