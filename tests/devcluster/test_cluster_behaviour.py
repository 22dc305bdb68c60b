"""The real control plane works with the simulated nodes: drains, garbage collection, node loss, Services."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from devcluster.cluster import DevCluster
from devcluster.faults import Faults
from tests.devcluster.conftest import wait_ready

pytestmark = pytest.mark.cluster
Maker = Callable[..., dict[str, Any]]


def deployment(name: str, replicas: int, **spec: Any) -> dict[str, Any]:
    container = {"name": "main", "image": "devcluster-tools", "command": ["sleep", "1000"]}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"terminationGracePeriodSeconds": 1, "containers": [container], **spec},
            },
        },
    }


def test_a_shell_has_kubectl_and_our_programs_after_the_printed_line(
    cluster: DevCluster, tmp_path: Path
) -> None:
    commands = f"{cluster.shell_line}; kubectl get nodes -o name; redoubt-cli --version"
    bare = {"PATH": "/usr/bin:/bin", "HOME": str(tmp_path)}  # kubectl keeps its cache there
    ran = subprocess.run(["bash", "-ec", commands], env=bare, capture_output=True, text=True)
    assert (ran.returncode, ran.stderr) == (0, "")
    assert ran.stdout.startswith("node/") and "redoubt-cli" in ran.stdout


def test_a_drain_respects_the_disruption_budget(cluster: DevCluster, namespace: str) -> None:
    cluster.apply(deployment("guarded", 2), namespace)
    budget = {"minAvailable": 2, "selector": {"matchLabels": {"app": "guarded"}}}
    cluster.apply(
        {
            "apiVersion": "policy/v1",
            "kind": "PodDisruptionBudget",
            "metadata": {"name": "two"},
            "spec": budget,
        },
        namespace,
    )
    cluster.kubectl("rollout", "status", "deployment/guarded", "-n", namespace, "--timeout=240s")
    node = cluster.list("pods", namespace, "app=guarded")[0]["spec"]["nodeName"]
    cluster.wait_until(lambda: cluster.get("pdb", "two", namespace)["status"]["currentHealthy"] == 2)
    drain = ["drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--pod-selector=app=guarded"]
    try:
        refusal = "Cannot evict pod as it would violate the pod's disruption budget"
        cluster.wait_until(lambda: refusal in cluster.try_kubectl(*drain, "--timeout=2s").stderr)
        cluster.kubectl("patch", "pdb", "two", "-n", namespace, "-p", '{"spec": {"minAvailable": 1}}')
        cluster.kubectl(*drain, "--timeout=240s")
    finally:
        cluster.kubectl("uncordon", node)
    cluster.kubectl("rollout", "status", "deployment/guarded", "-n", namespace, "--timeout=240s")
    assert node not in {pod["spec"]["nodeName"] for pod in cluster.list("pods", namespace, "app=guarded")}


def test_owned_objects_are_garbage_collected(cluster: DevCluster, namespace: str, run_pod: Maker) -> None:
    cluster.kubectl("create", "configmap", "owner", "-n", namespace)
    owner = cluster.get("configmap", "owner", namespace)["metadata"]
    reference = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "name": "owner",
        "uid": owner["uid"],
        "controller": True,
    }
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "owned", "ownerReferences": [reference]},
        "spec": {
            "terminationGracePeriodSeconds": 0,
            "containers": [{"name": "main", "image": "devcluster-tools", "command": ["sleep", "1000"]}],
        },
    }
    cluster.apply(pod, namespace)
    wait_ready(cluster, namespace, "owned")
    cluster.kubectl("delete", "configmap", "owner", "-n", namespace)
    cluster.wait_until(lambda: not cluster.find(f"/api/v1/namespaces/{namespace}/pods/owned"))


def test_a_deleted_namespace_takes_its_pods_with_it(
    cluster: DevCluster, run_pod: Maker, namespace: str
) -> None:
    run_pod("inside", "exec sleep 1000")
    wait_ready(cluster, namespace, "inside")
    cluster.kubectl("delete", "namespace", namespace, "--timeout=240s")
    assert cluster.read(f"/api/v1/namespaces/{namespace}/pods")["items"] == []


@pytest.mark.faults("lose-node")
def test_a_lost_node_is_noticed_and_its_pods_are_replaced(
    cluster: DevCluster, namespace: str, faults: Faults
) -> None:
    cluster.apply(deployment("mobile", 1), namespace)
    cluster.kubectl("rollout", "status", "deployment/mobile", "-n", namespace, "--timeout=240s")
    lost = cluster.list("pods", namespace, "app=mobile")[0]
    node = lost["spec"]["nodeName"]
    faults.lose_node(node)
    try:
        status = cluster.pod(lost["metadata"]["name"], namespace)["status"]
        assert status["containerStatuses"][0]["state"].keys() == {"running"}  # The API has not been updated.
        cluster.kubectl("wait", f"node/{node}", "--for=condition=Ready=Unknown", "--timeout=240s")
        cluster.wait_until(
            lambda: any(
                pod["spec"].get("nodeName") not in (None, node) and pod["status"]["phase"] == "Running"
                for pod in cluster.read(f"/api/v1/namespaces/{namespace}/pods")["items"]
            ),
            message="the pod is replaced elsewhere",
        )
        assert cluster.pod(lost["metadata"]["name"], namespace)["metadata"].get("deletionTimestamp")
    finally:
        faults.restore_node(node)
    cluster.kubectl("wait", f"node/{node}", "--for=condition=Ready", "--timeout=240s")
    cluster.wait_until(
        lambda: not cluster.find(f"/api/v1/namespaces/{namespace}/pods/{lost['metadata']['name']}"),
        message="the old pod is removed when its node is back",
    )


@pytest.mark.faults("lose-node")
def test_pods_of_a_node_that_comes_back_soon_start_again(
    cluster: DevCluster, namespace: str, run_pod: Maker, faults: Faults
) -> None:
    run_pod("sticky", "exec sleep 1000")
    wait_ready(cluster, namespace, "sticky")
    node = cluster.pod("sticky", namespace)["spec"]["nodeName"]
    faults.lose_node(node)
    faults.restore_node(node)
    status = cluster.wait_until(
        lambda: (
            (found := cluster.pod("sticky", namespace)["status"]["containerStatuses"][0])["restartCount"] == 1
            and found
        )
    )
    assert status["lastState"]["terminated"]["reason"] == "Unknown"


@pytest.mark.faults("lose-node")
def test_a_deleted_node_registers_again_when_it_is_restored(cluster: DevCluster, faults: Faults) -> None:
    faults.lose_node("node-4")
    try:
        cluster.kubectl("delete", "node", "node-4")
    finally:
        faults.restore_node("node-4")
    cluster.wait_until(lambda: not cluster.read("/api/v1/nodes/node-4")["spec"].get("taints"))
    conditions = cluster.read("/api/v1/nodes/node-4")["status"]["conditions"]
    assert {one["type"]: one["status"] for one in conditions}["Ready"] == "True"


@pytest.mark.faults("slow-api")
def test_a_slow_api_server_holds_only_the_writes_of_service_accounts(
    cluster: DevCluster, namespace: str, faults: Faults
) -> None:
    account = f"--as=system:serviceaccount:{namespace}:default"

    def times_out(*user: str) -> bool:
        words = ("create", "configmap", "c", "-n", namespace, "--dry-run=server", "--request-timeout=2s")
        return (
            cluster.try_kubectl(*words, *user, *(["--as-group=system:masters"] if user else [])).returncode
            != 0
        )

    faults.slow_api(25)
    try:
        cluster.wait_until(lambda: times_out(account), message="a held write")
        cluster.wait_until(lambda: not times_out(), message="a write of the administrator")
    finally:
        faults.heal_api()
    cluster.wait_until(lambda: not times_out(account), message="a write after the fault")


ECHO = """
import contextlib, os, socket
listener = socket.create_server((os.environ["IP"], 7000))
while True:
    connection, _ = listener.accept()
    print("accepted", flush=True)
    with connection, contextlib.suppress(ConnectionError):
        connection.sendall(os.environ["HOSTNAME"].encode())
"""
POD_IP = [{"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]


def test_a_service_forwards_to_its_ready_pods_in_turn(
    cluster: DevCluster, namespace: str, run_pod: Maker
) -> None:
    for name in ("one", "two"):
        run_pod(
            name,
            "",
            labels={"app": "echo"},
            command=["python3", "-c", ECHO],
            env=POD_IP,
            readinessProbe={
                "exec": {"command": ["test", "!", "-e", "/tmp/off"]},
                "periodSeconds": 1,
                "failureThreshold": 1,
            },
        )
    ports = [{"port": 7100, "targetPort": 7000}]
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "echo"}}
    cluster.apply(service | {"spec": {"selector": {"app": "echo"}, "ports": ports}}, namespace)
    address = cluster.get("service", "echo", namespace)["spec"]["clusterIP"]
    cluster.kubectl(
        "wait", "--for=condition=Ready", "pod", "-l", "app=echo", "-n", namespace, "--timeout=240s"
    )

    def ask() -> str:
        try:
            with socket.create_connection((address, 7100), timeout=2) as connection:
                return connection.recv(100).decode()
        except OSError:
            return ""

    cluster.wait_until(lambda: {ask() for _ in range(4)} == {"one", "two"})
    cluster.kubectl("exec", "one", "-n", namespace, "--", "touch", "/tmp/off")
    cluster.wait_until(lambda: {ask() for _ in range(4)} == {"two"})
    cluster.kubectl("delete", "pod", "two", "-n", namespace)
    assert ask() == ""  # No Pod is ready, so the connection is reset.


@pytest.mark.faults("freeze")
def test_a_frozen_pod_is_silent_until_thawed(
    cluster: DevCluster, namespace: str, run_pod: Maker, faults: Faults
) -> None:
    run_pod("still", "", command=["python3", "-c", ECHO], env=POD_IP)
    wait_ready(cluster, namespace, "still")
    address = cluster.pod("still", namespace)["status"]["podIP"]

    def ask() -> str:
        with socket.create_connection((address, 7000), timeout=1) as connection:
            return connection.recv(100).decode()

    cluster.wait_until(lambda: _answer(ask) == "still")
    faults.freeze("still", namespace)
    with pytest.raises(TimeoutError):
        ask()
    faults.thaw("still", namespace)
    cluster.wait_until(lambda: _answer(ask) == "still")


@pytest.mark.faults("lose-node", "silent-loss")
def test_a_lost_nodes_addresses_do_not_even_refuse(
    cluster: DevCluster, namespace: str, run_pod: Maker, faults: Faults
) -> None:
    run_pod("gone", "", command=["python3", "-c", ECHO], env=POD_IP)
    wait_ready(cluster, namespace, "gone")
    status = cluster.pod("gone", namespace)["status"]
    node = cluster.pod("gone", namespace)["spec"]["nodeName"]
    cluster.wait_until(lambda: _can_connect(status["podIP"]))
    faults.lose_node(node)
    try:
        with pytest.raises(TimeoutError):
            socket.create_connection((status["podIP"], 7000), timeout=1)
    finally:
        faults.restore_node(node)
    cluster.wait_until(lambda: _can_connect(cluster.pod("gone", namespace)["status"]["podIP"]))


def _can_connect(address: str) -> bool:
    try:
        socket.create_connection((address, 7000), timeout=1).close()
        return True
    except OSError:
        return False


@pytest.mark.faults("isolate")
def test_an_isolated_pod_is_cut_off_from_others_and_stays_ready(
    cluster: DevCluster, namespace: str, run_pod: Maker, faults: Faults
) -> None:
    probe = {"tcpSocket": {"port": 7000}, "periodSeconds": 1, "timeoutSeconds": 60}
    run_pod("island", "", command=["python3", "-c", ECHO], env=POD_IP, readinessProbe=probe)
    wait_ready(cluster, namespace, "island")
    address = cluster.pod("island", namespace)["status"]["podIP"]

    def accepted() -> int:
        return cluster.kubectl("logs", "island", "-n", namespace).count("accepted")

    faults.isolate("island", namespace)
    try:
        with pytest.raises(TimeoutError):
            socket.create_connection((address, 7000), timeout=1)
        before = accepted()
        cluster.wait_until(lambda: accepted() >= before + 2, message="probes reach the Pod", interval_s=1)
        conditions = cluster.pod("island", namespace)["status"]["conditions"]
        assert {each["type"]: each["status"] for each in conditions}["Ready"] == "True"
    finally:
        faults.heal_network()
    socket.create_connection((address, 7000), timeout=60).close()


def _answer(ask: Callable[[], str]) -> str:
    try:
        return ask()
    except OSError:
        return ""


@pytest.mark.faults("slow")
def test_a_slow_pod_cannot_send_more_than_its_limit_until_the_network_heals(
    cluster: DevCluster, namespace: str, run_pod: Maker, faults: Faults
) -> None:
    size = 1 << 20
    script = ECHO.replace('os.environ["HOSTNAME"].encode()', f"bytes({size})")
    run_pod("narrow", "", command=["python3", "-c", script], env=POD_IP)
    wait_ready(cluster, namespace, "narrow")
    address = cluster.pod("narrow", namespace)["status"]["podIP"]
    cluster.wait_until(lambda: _can_connect(address), message="the Pod listens")
    received = 0
    faults.slow("narrow", 1000, namespace)
    try:
        connection = socket.create_connection((address, 7000), timeout=60)
        connection.settimeout(1)
        with pytest.raises(TimeoutError):
            while chunk := connection.recv(size):
                received += len(chunk)
    finally:
        faults.heal_network()
    assert received < size // 4
    with connection:
        connection.settimeout(120)
        while chunk := connection.recv(size):
            received += len(chunk)
    assert received == size
