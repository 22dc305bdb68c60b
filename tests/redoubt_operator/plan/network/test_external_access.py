"""Clients from outside of Kubernetes: the Services that lead to each member, and what servers say of them."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from redoubt_operator.model.actions import SetConfig
from redoubt_operator.plan.network.unique_selectors import without_tags
from redoubt_operator.resource.expose import (
    GATEWAY_MISSING,
    GATEWAY_TLS,
    HOST_PORT_CLUSTER,
    HOST_PORT_MISSING,
)
from redoubt_operator.resource.spec import InvalidSpec, read_spec
from tests.redoubt_operator.views import blockers
from tests.redoubt_operator.world import SMALL, World, running

PORTS = {"expose": {"type": "NodePort"}}
BALANCERS = {"expose": {"type": "LoadBalancer"}}


def external(world: World) -> dict[str, dict[str, str]]:
    """The Services that lead in, by name, with the shard and serial of the member to which they lead."""
    return {
        name: {
            word.removeprefix("redoubt.dev/"): value
            for word, value in without_tags(one["spec"]["selector"]).items()
            if word != "redoubt.dev/cluster"
        }
        for (kind, name), one in world.objects.items()
        if kind == "Service" and "-external" in name
    }


def told(world: World) -> dict[str, str]:
    """Where clients from outside reach each pod, as every server says."""
    values = {host.server.config["external-addresses"] for host in world.hosts.values()}
    assert len(values) == 1, values
    pods = {host.server.node_id: name for name, host in world.hosts.items()}
    return {pods[one.partition("=")[0]]: one.partition("=")[2] for one in values.pop().split()}


def member(shard: int, serial: int) -> dict[str, str]:
    return {"shard": str(shard), "serial": str(serial)}


def port_of(world: World, service: str) -> int:
    return world.services.node_ports[service]


def test_without_expose_nothing_leads_in() -> None:
    world = running({})
    assert external(world) == {}
    assert not any(
        isinstance(one, SetConfig) and "external-port" in dict(one.directives) for one in world.log
    )
    assert "externalAddress" not in world.status


def test_all_servers_advertise_a_separate_external_address_for_each_member() -> None:
    world = running({**PORTS, "shards": 2})
    assert external(world) == {
        "demo-external": {},
        "demo-external-0-0": member(0, 0),
        "demo-external-0-1": member(0, 1),
        "demo-external-1-0": member(1, 0),
        "demo-external-1-1": member(1, 1),
    }
    assert told(world) == {
        name: f"{host.pod.host_ip}:{port_of(world, name.replace('demo-', 'demo-external-'))}"
        for name, host in world.hosts.items()
    }
    assert {host.server.config["external-port"] for host in world.hosts.values()} == {"6380"}
    [port] = world.objects["Service", "demo-external"]["spec"]["ports"]
    assert (port["port"], port["targetPort"]) == (6379, 6380)
    assert world.status["externalAddress"] == f"10.1.0.0:{port_of(world, 'demo-external')}"
    conf = world.objects["ConfigMap", "demo-config"]["data"]["redoubt.conf"].splitlines()
    assert "external-port 6380" in conf, "a server that restarts without an operator knows it"


def test_the_next_member_gets_the_address_of_the_one_that_went() -> None:
    world = running(PORTS)
    before = told(world)
    world.evict_within_budget("demo-0-1")
    world.converge()
    port = before["demo-0-1"].rpartition(":")[2]
    assert told(world)["demo-0-2"].rpartition(":")[2] == port
    assert external(world)["demo-external-0-1"] == member(0, 2)


def test_a_temporary_member_gets_an_external_service() -> None:
    world = running({**PORTS, "shards": 1, "replicasPerShard": 0})
    assert external(world) == {"demo-external": {}, "demo-external-0-0": member(0, 0)}
    world.edit(image="redoubt-server:next")
    places = set()
    while "demo-0-0" in world.hosts:
        world.reconcile()
        world.step()
        places.add(tuple(sorted(external(world))))
    assert ("demo-external", "demo-external-0-0", "demo-external-0-1") in places
    world.converge()
    [name] = world.hosts
    assert len(external(world)) == 2
    assert list(told(world)) == [name]


def test_services_go_with_their_shard_and_with_expose() -> None:
    world = running({**PORTS, "shards": 3})
    world.edit(shards=2)
    world.converge(rounds=300)
    assert [name for name in external(world) if name.startswith("demo-external-2")] == []
    world.edit(expose=None)
    world.converge()
    assert external(world) == {}
    assert {host.server.config["external-port"] for host in world.hosts.values()} == {"0"}
    assert told(world) == {}


def test_a_load_balancer_address_is_advertised_once_assigned() -> None:
    world = World({**SMALL, **BALANCERS})
    world.services.has_balancers = False
    world.converge()
    assert told(world) == {} and "externalAddress" not in world.status
    assert blockers(world) == {}
    world.now_s += 61
    world.converge()
    assert blockers(world) == {"NoExternalAddress": "Service demo-external has no load balancer address."}
    assert world.condition("Ready") == "True", "who is inside is not concerned"
    world.services.has_balancers = True
    for key in [key for key in world.objects if "-external" in key[1]]:
        del world.objects[key]
    world.converge()
    assert set(told(world)) == set(world.hosts)
    assert all(one.endswith(":6379") for one in told(world).values())
    assert blockers(world) == {}


def test_a_load_balancer_is_asked_for_as_the_spec_says() -> None:
    asked = {
        "type": "LoadBalancer",
        "annotations": {"cloud/internal": "true"},
        "sourceRanges": ["10.0.0.0/8"],
    }
    world = running({"expose": {**asked, "loadBalancerClass": "example.com/inner"}})
    service = world.objects["Service", "demo-external-0-0"]
    assert service["metadata"]["annotations"] == {"cloud/internal": "true"}
    assert service["spec"]["loadBalancerClass"] == "example.com/inner"
    assert service["spec"]["loadBalancerSourceRanges"] == ["10.0.0.0/8"]


def test_in_topology_replicated_one_service_leads_to_the_master() -> None:
    world = running({**PORTS, "topology": "Replicated"})
    assert external(world) == {"demo-external": member(0, 0)}
    [port] = world.objects["Service", "demo-external"]["spec"]["ports"]
    assert port["targetPort"] == 6379
    world.annotate(switchover="0")
    world.converge()
    assert external(world) == {"demo-external": member(0, 1)}


def test_servers_without_external_access_support_cause_a_blocker() -> None:
    world = World({**SMALL, **PORTS})
    world.unknown_directives |= {"external-port", "external-addresses"}
    world.converge()
    assert world.condition("Ready") == "True"
    assert list(blockers(world)) == ["CannotExpose"]
    conf = world.objects["ConfigMap", "demo-config"]["data"]["redoubt.conf"]
    assert "external" not in conf, "an older server could not start"


def test_node_address_selects_the_advertised_address_type() -> None:
    world = World({**SMALL, "expose": {"type": "NodePort", "nodeAddress": "ExternalIP"}})
    for number, (name, node) in enumerate(world.nodes.items()):
        world.nodes[name] = replace(node, external_ip=f"198.51.100.{number}")
    world.converge()
    assert {one.rpartition(".")[0] for one in told(world).values()} == {"198.51.100"}
    assert blockers(world) == {}


def test_nodes_without_an_external_address_are_reported() -> None:
    world = running({"expose": {"type": "NodePort", "nodeAddress": "ExternalIP"}})
    assert list(blockers(world)) == ["NoExternalAddress"]
    assert told(world) == {}


@pytest.mark.parametrize(
    ("expose", "fault"),
    [
        ({}, "spec.expose.type: is required"),
        (
            {"type": "Ingress"},
            "spec.expose.type: expected one of NodePort, LoadBalancer, HostPort, Gateway, found 'Ingress'",
        ),
    ],
)
def test_an_invalid_expose_spec_is_refused(expose: dict[str, Any], fault: str) -> None:
    assert read_spec({"expose": expose}) == InvalidSpec((fault,))


# --- Ports of the nodes without a Service -----------------------------------------------------------------

HOST_PORTS = {"expose": {"type": "HostPort", "hostPort": 30_000}}


def test_each_member_has_a_port_of_its_own_node() -> None:
    world = running({**HOST_PORTS, "shards": 2})
    assert external(world) == {}
    assert told(world) == {
        name: f"{host.pod.host_ip}:{30_000 + 16 * (host.pod.shard or 0) + (host.pod.serial or 0)}"
        for name, host in world.hosts.items()
    }
    assert world.status["externalAddress"] == told(world)["demo-0-0"]


@pytest.mark.parametrize("surge", [False, True])
def test_only_host_ports_need_a_rolling_update(surge: bool) -> None:
    world = running({"shards": 2, "update": {"surge": surge}})
    pods = {host.pod.uid for host in world.hosts.values()}
    world.edit(**PORTS)
    world.converge()
    assert {host.pod.uid for host in world.hosts.values()} == pods
    world.edit(**HOST_PORTS)
    world.converge(rounds=300)
    assert not pods & {host.pod.uid for host in world.hosts.values()}
    assert (external(world), set(told(world))) == ({}, set(world.hosts))


@pytest.mark.parametrize(
    ("spec", "fault"),
    [
        ({"expose": {"type": "HostPort"}}, HOST_PORT_MISSING),
        ({"expose": {"type": "NodePort", "hostPort": 30_000}}, HOST_PORT_MISSING),
        ({**HOST_PORTS, "topology": "Replicated"}, HOST_PORT_CLUSTER),
    ],
)
def test_ports_of_nodes_that_cannot_be_are_refused(spec: dict[str, Any], fault: str) -> None:
    assert read_spec(spec) == InvalidSpec((f"spec.expose: {fault}",))


# --- Through a Gateway ------------------------------------------------------------------------------------

GATEWAY = {"name": "edge", "domain": "redis.example.com", "namespace": "ingress", "port": 443}
THROUGH = {"expose": {"type": "Gateway", "gateway": GATEWAY}, "tls": {"mode": "Allowed"}}


def routes(world: World) -> dict[str, Any]:
    return {name: one for (kind, name), one in world.objects.items() if kind == "TLSRoute"}


def test_each_member_has_a_name_at_the_gateway() -> None:
    world = running({**THROUGH, "shards": 2})
    assert {name: one["spec"]["hostnames"] for name, one in routes(world).items()} == {
        name: [f"{name}.redis.example.com"] for name in external(world)
    }
    [parent] = routes(world)["demo-external"]["spec"]["parentRefs"]
    assert (parent["name"], parent["namespace"]) == ("edge", "ingress")
    assert {world.objects["Service", name]["spec"]["type"] for name in external(world)} == {"ClusterIP"}
    assert told(world)["demo-1-0"] == "demo-external-1-0.redis.example.com:443"
    assert world.status["externalAddress"] == "demo-external.redis.example.com:443"
    assert "*.redis.example.com" in world.certificates.secrets["demo-tls"].dns_names


def test_in_topology_replicated_one_name_leads_to_the_master() -> None:
    world = running({**THROUGH, "topology": "Replicated"})
    assert list(routes(world)) == ["demo-external"]
    assert external(world) == {"demo-external": member(0, 0)}


@pytest.mark.parametrize("other", [PORTS, {"expose": None}])
def test_routes_go_with_the_gateway_and_come_back(other: dict[str, Any]) -> None:
    world = running(THROUGH)
    world.edit(**other)
    world.converge()
    assert (routes(world), set(told(world))) == ({}, set(world.hosts) if other["expose"] else set())
    world.edit(**THROUGH)
    world.converge()
    assert len(routes(world)) == 7


def test_a_missing_gateway_api_or_rejected_route_is_a_blocker() -> None:
    world = World({**SMALL, **THROUGH})
    world.services.has_gateway_api = False
    world.converge()
    assert blockers(world) == {
        "CannotExpose": "The Kubernetes API does not serve TLSRoute in gateway.networking.k8s.io/v1."
    }
    world.services.has_gateway_api, world.services.gateway_says = True, "no listener takes it"
    for _ in range(4):
        world.reconcile()
        world.step()
    said = "Gateway edge did not accept TLSRoute demo-external: no listener takes it"
    assert blockers(world) == {"NoExternalAddress": said}


@pytest.mark.parametrize(
    ("spec", "fault"),
    [
        ({**THROUGH, "expose": {"type": "Gateway"}}, f"spec.expose: {GATEWAY_MISSING}"),
        ({"expose": THROUGH["expose"]}, f"spec.expose: {GATEWAY_TLS}"),
        (
            {**THROUGH, "expose": {"type": "Gateway", "gateway": {**GATEWAY, "domain": "Redis"}}},
            "spec.expose.gateway.domain: expected a domain such as redis.example.com, found 'Redis'",
        ),
    ],
)
def test_a_gateway_spec_that_cannot_route_to_each_member_is_refused(spec: dict[str, Any], fault: str) -> None:
    assert read_spec(spec) == InvalidSpec((fault,))
