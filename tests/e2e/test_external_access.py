"""External clients receive external addresses, and follow a failover from another network."""

from __future__ import annotations

import base64
import json
import os
import re
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from redis.cluster import RedisCluster

from devcluster.deployment import TIMEOUT_S, Deployment, Platform
from devcluster.nodes.cluster import NodeCluster
from devcluster.nodes.layout import NODE_RANGE
from devcluster.realnode import Realnode
from redoubt_operator.resource.expose import (
    GATEWAY_MISSING,
    GATEWAY_TLS,
    HOST_PORT_CLUSTER,
    HOST_PORT_MISSING,
)
from testbed.ports import free_port
from tests.e2e.conftest import RESOURCES
from tests.effort import effort
from tests.haproxy import haproxy

pytestmark = pytest.mark.cluster

EXTERNAL_PORT = 6380
REPLICAS = effort(test=0, proof=1)  # The test of host ports always has replicas.


def node_ports(deployment: Deployment) -> dict[str, int]:
    """Return each member's NodePort by the name of its Service."""
    selector = f"redoubt.dev/cluster={deployment.name},redoubt.dev/place"
    listed = json.loads(deployment.platform.kubectl("get", "services", "-l", selector, "-o", "json"))
    return {one["metadata"]["name"]: one["spec"]["ports"][0]["nodePort"] for one in listed["items"]}


def test_each_member_advertises_node_ports_to_external_clients(deployment: Deployment) -> None:
    deployment.apply(shards=2, replicasPerShard=REPLICAS, resources=RESOURCES, expose={"type": "NodePort"})
    deployment.wait_ready()
    ports = node_ports(deployment)
    entry = ports.pop(f"{deployment.name}-external")
    assert len(ports) == 2 * (1 + REPLICAS)

    def told(host: str) -> set[int]:
        rows = deployment.client(host, EXTERNAL_PORT).execute_command("CLUSTER", "SLOTS")
        return {node[1] for row in rows for node in row[2:]}

    hosts = [host for host, _ in deployment.addresses()]
    deployment.wait_until(
        lambda: all(told(host) == set(ports.values()) for host in hosts), TIMEOUT_S, "all tell it"
    )
    assert deployment.status("externalAddress").endswith(f":{entry}")
    deployment.apply(shards=2, replicasPerShard=REPLICAS, resources=RESOURCES)
    deployment.wait_until(lambda: not node_ports(deployment), TIMEOUT_S, "the ways in are gone")


LEVEL = r"{.metadata.labels.pod-security\.kubernetes\.io/enforce}"


@pytest.fixture
def admits_host_ports(platform: Platform) -> Iterator[None]:
    """The namespace must allow host ports, which Pod Security normally forbids."""
    label = "pod-security.kubernetes.io/enforce"
    before = platform.kubectl("get", "namespace", "default", "-o", "jsonpath=" + LEVEL)
    words = ("label", "namespace", "default", "--overwrite")
    platform.kubectl(*words, f"{label}=privileged")
    yield
    platform.kubectl(*words, f"{label}={before}" if before else f"{label}-")


@pytest.mark.usefixtures("admits_host_ports")
def test_clients_are_led_from_one_port_of_a_node_to_all_others(deployment: Deployment) -> None:
    expose = {"type": "HostPort", "hostPort": 20_000 + os.getpid() % 10_000}
    deployment.apply(shards=2, replicasPerShard=1, resources=RESOURCES, expose=expose)
    deployment.wait_ready()
    deployment.wait_synced()
    ports = {expose["hostPort"] + 16 * shard + serial for shard in (0, 1) for serial in (0, 1)}
    deployment.wait_until(lambda: deployment.status("externalAddress"), TIMEOUT_S, "there is a way in")
    host, _, port = deployment.status("externalAddress").rpartition(":")
    with RedisCluster(host=host, port=int(port), password=deployment.password) as client:
        assert {node.port for node in client.get_nodes()} == ports
        for number in range(100):
            client.set(f"key:{number}", number)
    with deployment.cluster_client() as client:
        assert [client.get(f"key:{number}") for number in range(100)] == [b"%d" % one for one in range(100)]


@pytest.mark.parametrize(
    ("spec", "said"),
    [
        ({"expose": {"type": "HostPort"}}, HOST_PORT_MISSING),
        ({"expose": {"type": "HostPort", "hostPort": 30_000}, "topology": "Replicated"}, HOST_PORT_CLUSTER),
        ({"expose": {"type": "Gateway"}, "tls": {"mode": "Allowed"}}, GATEWAY_MISSING),
        ({"expose": {"type": "Gateway", "gateway": {"name": "edge", "domain": "a.b"}}}, GATEWAY_TLS),
    ],
)
def test_the_api_refuses_invalid_external_access(platform: Platform, spec: dict[str, Any], said: str) -> None:
    resource = {
        "apiVersion": "redoubt.dev/v1alpha1",
        "kind": "RedoubtCluster",
        "metadata": {"name": "refused"},
        "spec": spec,
    }
    with pytest.raises(RuntimeError, match=re.escape(said)):
        platform.kubectl("apply", "--dry-run=server", "-f", "-", input=json.dumps(resource))


DOMAIN = "redis.example.com"
ROUTES = {  # A minimal Gateway API CRD. HAProxy acts as the Gateway.
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {
        "name": "tlsroutes.gateway.networking.k8s.io",
        "annotations": {"api-approved.kubernetes.io": "unapproved, for a test"},
    },
    "spec": {
        "group": "gateway.networking.k8s.io",
        "scope": "Namespaced",
        "names": {"kind": "TLSRoute", "plural": "tlsroutes", "singular": "tlsroute"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {
                    "openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
                },
            }
        ],
    },
}


def gateway(deployment: Deployment, port: int) -> str:
    """Return a proxy configuration that routes by SNI, as the routes specify."""
    kubectl = deployment.platform.kubectl
    rules, backends = [], []
    for route in json.loads(kubectl("get", "tlsroutes", "-o", "json"))["items"]:
        [host], [rule] = route["spec"]["hostnames"], route["spec"]["rules"]
        [backend] = rule["backendRefs"]
        address = kubectl("get", "service", backend["name"], "-o", "jsonpath={.spec.clusterIP}")
        rules.append(f"    use_backend {backend['name']} if {{ req_ssl_sni -i {host} }}")
        backends.append(f"backend {backend['name']}\n    server one {address}:{backend['port']}")
    return "\n".join(
        [
            "defaults\n    mode tcp\n    timeout connect 1m\n    timeout client 1m\n    timeout server 1m",
            f"frontend edge\n    bind 127.0.0.1:{port}\n    tcp-request inspect-delay 1m",
            "    tcp-request content accept if { req_ssl_hello_type 1 }",
            *rules,
            *backends,
            "",
        ]
    )


def test_clients_reach_each_member_by_its_name_at_a_gateway(
    deployment: Deployment, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    deployment.platform.kubectl("apply", "-f", "-", input=json.dumps(ROUTES))
    port, resolve = free_port(), socket.getaddrinfo
    edge = {"name": "edge", "domain": DOMAIN, "port": port}
    expose = {"type": "Gateway", "gateway": edge}
    spec = {"shards": 2, "replicasPerShard": REPLICAS, "resources": RESOURCES, "tls": {"mode": "Allowed"}}
    deployment.apply(**spec, expose=expose)
    deployment.wait_ready()
    deployment.wait_synced()
    words = ("get", "secret", f"{deployment.name}-tls", "-o", r"jsonpath={.data.ca\.crt}")
    authority = tmp_path / "ca.crt"
    authority.write_bytes(base64.b64decode(deployment.platform.kubectl(*words)))

    def as_dns_would(host: str, *words: object, **options: object) -> object:
        return resolve("127.0.0.1" if str(host).endswith(DOMAIN) else host, *words, **options)

    monkeypatch.setattr(socket, "getaddrinfo", as_dns_would)
    deployment.wait_until(lambda: deployment.status("externalAddress"), TIMEOUT_S, "there is a way in")
    host = deployment.status("externalAddress").removesuffix(f":{port}")
    with (
        haproxy(gateway(deployment, port), tmp_path),
        RedisCluster(
            host=host, port=port, password=deployment.password, ssl=True, ssl_ca_certs=str(authority)
        ) as client,
    ):
        assert {node.host.removesuffix(f".{DOMAIN}") for node in client.get_nodes()} == {
            f"{deployment.name}-external-{shard}-{place}" for shard in (0, 1) for place in range(1 + REPLICAS)
        }
        for number in range(100):
            client.set(f"key:{number}", number)
        assert [client.get(f"key:{number}") for number in range(100)] == [b"%d" % one for one in range(100)]
    names = ("get", "tlsroutes", "-o", "jsonpath={.items[*].spec.hostnames[*]}")
    renamed = {**expose, "gateway": {**edge, "domain": "cache.example.com"}}
    deployment.apply(**spec, expose=renamed)
    deployment.wait_until(
        lambda: DOMAIN not in deployment.platform.kubectl(*names), TIMEOUT_S, "they are renamed"
    )
    deployment.apply(**spec)
    told = ("get", "tlsroutes", "-o", "name")
    deployment.wait_until(lambda: not deployment.platform.kubectl(*told), TIMEOUT_S, "the routes are gone")


@contextmanager
def outside(node: Realnode) -> Iterator[list[str]]:
    """Create a network namespace on the node's bridge, and yield a command prefix that enters it.

    The namespace has no name, because `ip netns add` would mount over the namespaces of the node's Pods.
    """
    shown = subprocess.run(["ip", "-o", "addr", "show", "to", node.address], capture_output=True, text=True)
    bridge = shown.stdout.split()[1]
    address = node.address.rpartition(".")[0] + ".251/24"
    with subprocess.Popen(["unshare", "--net", "sleep", "infinity"]) as holder:
        enter = ["nsenter", "--net", "--target", str(holder.pid)]
        try:
            time.sleep(0.5)  # Wait for the new network namespace.
            for words in (
                f"ip link add rdoutside type veth peer name eth0 netns {holder.pid}",
                f"ip link set rdoutside master {bridge} up",
            ):
                subprocess.run(words.split(), check=True)
            for words in (f"ip addr add {address} dev eth0", "ip link set eth0 up", "ip link set lo up"):
                subprocess.run([*enter, *words.split()], check=True)
            if isinstance(node, NodeCluster):  # The client reaches all nodes, but no Pod or Service.
                subprocess.run([*enter, "ip", "route", "add", NODE_RANGE, "via", node.address], check=True)
            yield enter
        finally:
            holder.kill()


def test_an_application_in_another_network_survives_a_failover(
    deployment: Deployment, platform: Platform
) -> None:
    if not isinstance(platform, Realnode):
        pytest.skip("a devcluster has no ports of nodes")
    deployment.apply(shards=3, replicasPerShard=1, resources=RESOURCES, expose={"type": "NodePort"})
    deployment.wait_ready()
    deployment.wait_synced()
    deployment.wait_until(lambda: deployment.status("externalAddress"), TIMEOUT_S, "there is a way in")
    host, _, port = deployment.status("externalAddress").rpartition(":")
    ports = node_ports(deployment)
    with outside(platform) as inside_of:
        command = [*inside_of, sys.executable, "-m", "tests.e2e.outside_client", host, port]
        with subprocess.Popen(
            command,
            env={**os.environ, "PASSWORD": deployment.password},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        ) as application:
            assert application.stdin is not None and application.stdout is not None

            def wait_for_writes(count: int) -> int:
                assert application.stdout is not None
                return next(int(line) for line in application.stdout if int(line) >= count)

            written = wait_for_writes(500)
            deployment.kill_master(0, timeout_s=30)
            wait_for_writes(written + 2000)
            told, _ = application.communicate()
    seen = json.loads(told.splitlines()[-1])
    print(f"{seen['acknowledged']} writes from outside, nodes {seen['nodes']}")
    assert seen["missing"] == [] and seen["errors"] == []
    hosts = {host, *(pod["status"]["hostIP"] for pod in deployment.pods())}
    assert set(seen["nodes"]) <= {f"{host}:{port}" for host in hosts for port in ports.values()}
