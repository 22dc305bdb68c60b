"""The operator against a real API server with real servers in its pods: lives cut short, Leases, silence.

`life` is one operator without its watches, which looks again whenever a plan says so. Cutting it short at
the first boundary of an action is the hardest schedule there is: each life gets one action done, or none.
All of them have the rights of manifests/rbac.yaml, in the test's namespace only.
"""

from __future__ import annotations

import asyncio
import base64
import json
import math
import os
import signal
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Self

import pytest
import redis
import yaml

from devcluster.cluster import DevCluster
from devcluster.deployment import CRD, MANIFESTS, OPERATOR_NAMESPACE, is_established
from devcluster.faults import DevclusterFaults
from devcluster.toolchain import can_resize_pods
from redoubt_operator.act.events import Recorder
from redoubt_operator.act.execute import Executor
from redoubt_operator.kube.client import Kube, connect
from redoubt_operator.kube.resources import CLUSTERS, PODS
from redoubt_operator.model.actions import Action, RaiseLease
from redoubt_operator.model.names import Key
from redoubt_operator.observe.observer import Observer
from redoubt_operator.observe.scrapes import Monitor
from redoubt_operator.runtime.reconciler import Reconciler
from redoubt_operator.servers.connections import ConnectionPool
from redoubt_operator.telemetry.metrics import Metrics
from tests.effort import effort
from tests.redoubt_operator.strained_api import RETRY_AFTER_S, StrainedApi

pytestmark = pytest.mark.cluster

REPOSITORY = Path(__file__).resolve().parents[2]
SHARDS = effort(test=2, proof=3)
SPEC = {
    "shards": SHARDS,
    "replicasPerShard": 1,
    "placement": {"spread": {"masters": "Off"}},  # what evens them out a minute later is no idle minute
    "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}, "limits": {"memory": "160Mi"}},
}
CONVERGED_WITHIN_S = 300
LIVES_MAX = 500
QUIET_RECONCILES = 10
RESIDENT_BYTES_MAX = 120 << 20


class Killed(BaseException):
    """The operator's process has ended here."""


def install_crd(cluster: DevCluster) -> None:
    if not cluster.find(f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{CRD}"):
        cluster.kubectl("create", "-f", str(MANIFESTS / "crd.yaml"))
    cluster.wait_until(lambda: is_established(cluster, CRD), message="the CRD is established")


@pytest.fixture
def key(cluster: DevCluster, namespace: str) -> Key:
    """A new RedoubtCluster in a namespace of its own, with nobody who runs it."""
    install_crd(cluster)
    manifest = {
        "apiVersion": "redoubt.dev/v1alpha1",
        "kind": "RedoubtCluster",
        "metadata": {"name": "cache", "namespace": namespace},
        "spec": SPEC,
    }
    cluster.kubectl("apply", "-f", "-", input=json.dumps(manifest))
    return Key(namespace, "cache")


def conditions(manifest: dict[str, Any]) -> dict[str, str]:
    listed = (manifest.get("status") or {}).get("conditions") or []
    return {condition["type"]: condition["status"] for condition in listed}


async def is_converged(kube: Kube, key: Key) -> bool:
    manifest = await kube.get(CLUSTERS, key.namespace, key.name)
    assert manifest is not None
    held = conditions(manifest)
    return held.get("Ready") == "True" and held.get("ReplicationHealthy") == "True"


@pytest.fixture
def account(cluster: DevCluster, namespace: str, tmp_path: Path) -> Iterator[Path]:
    """A kubeconfig of the operator's account; its Lease and its clusters are in the test's namespace."""
    rules = (MANIFESTS / "rbac.yaml").read_text().replace(OPERATOR_NAMESPACE, namespace)
    items = list(yaml.safe_load_all(rules))
    of_nodes = f"{namespace}-nodes"
    for one in items:
        if one["kind"] == "ClusterRoleBinding" and one["roleRef"]["name"].endswith("-nodes"):
            one["metadata"]["name"] = of_nodes
        elif one["kind"] == "ClusterRoleBinding":
            one["kind"] = "RoleBinding"  # as the manifest says for single namespaces
            one["metadata"] = {"name": "redoubt-operator-clusters", "namespace": namespace}
    cluster.kubectl("apply", "-f", "-", input=yaml.safe_dump_all(items))
    token = cluster.kubectl("create", "token", "redoubt-operator", "-n", namespace).strip()
    kubeconfig = yaml.safe_load(cluster.kubeconfig.read_text())
    kubeconfig["users"][0]["user"] = {"token": token}
    path = tmp_path / "kubeconfig"
    path.write_text(yaml.safe_dump(kubeconfig))
    yield path
    cluster.kubectl("delete", "clusterrolebinding", of_nodes)


class Boundary:
    """Ends a life at the first boundary of an action, alternately after and before its effect.

    Every life begins with raising the Lease's number on all servers; only some end there, or no life would
    ever get further. Actions of different shards and objects run side by side: a death cuts off all of them.
    """

    def __init__(self, life: int) -> None:
        self._where = "after" if life % 2 else "before"
        self._spares_leases = life % 5 != 0
        # Where the life ended: the action that ended it, and those that were under way beside it.
        self.cut: list[Action] = []

    def __call__(self, action: Action, where: str) -> None:
        if where == "before":
            self.cut.append(action)
        if where == self._where and not (self._spares_leases and isinstance(action, RaiseLease)):
            raise Killed
        if where == "after":
            self.cut = [one for one in self.cut if one is not action]


Goal = Callable[[Kube, Key], Awaitable[bool]]


async def life(
    kubeconfig: Path,
    key: Key,
    transitions: int,
    boundary: Boundary | None,
    until_s: float,
    is_reached: Goal = is_converged,
) -> None:
    """One operator's life: reconcile until its goal is reached, or until the boundary ends it."""
    kube = await connect(str(kubeconfig))
    metrics = Metrics()
    links = ConnectionPool(lambda _: None)
    monitor = Monitor(metrics, lambda _: None)
    observer = Observer(kube, links, monitor, watch_nodes=True)
    executor = Executor(kube, links, Recorder(kube, "test"), metrics, lambda: True, boundary)
    reconciler = Reconciler(
        kube, links, monitor, observer, executor, metrics, lambda: transitions, time.monotonic
    )
    try:
        while time.monotonic() < until_s and not await is_reached(kube, key):
            requeue_after_s = await reconciler.reconcile(key)
            await asyncio.sleep(min(requeue_after_s or 1.0, 0.5))
    finally:
        links.close()
        await kube.close()


def is_cut_short(lived: Coroutine[Any, Any, None]) -> bool:
    """Whether a life ended at its boundary instead of by itself."""
    try:
        asyncio.run(lived)
    except BaseExceptionGroup as ends:
        _, others = ends.split(Killed)
        if others is not None:
            raise others from None
        return True
    return False


def cut_lives(account: Path, key: Key, first: int, is_reached: Goal) -> list[str]:
    """Live one short life after the other until one reaches the goal; returns at which actions they ended."""
    until_s = time.monotonic() + CONVERGED_WITHIN_S
    boundaries: list[str] = []
    for number in range(first, first + LIVES_MAX):
        boundary = Boundary(number)
        if not is_cut_short(life(account, key, number, boundary, until_s, is_reached)):
            break
        boundaries += [type(action).__name__ for action in boundary.cut]
    return boundaries


def test_creation_converges_though_the_operator_dies_at_every_boundary(
    cluster: DevCluster, account: Path, key: Key
) -> None:
    boundaries = cut_lives(account, key, 1, is_converged)
    assert {"CreatePod", "AssignMaster", "Meet", "AssignReplica"} <= set(boundaries), boundaries
    manifest = json.loads(cluster.kubectl("get", "rdc", key.name, "-n", key.namespace, "-o", "json"))
    assert conditions(manifest)["Ready"] == "True", manifest["status"]["message"]
    assert conditions(manifest)["DataLost"] == "False"
    pods = json.loads(cluster.kubectl("get", "pods", "-n", key.namespace, "-o", "json"))["items"]
    assert len(pods) == 2 * SHARDS, "no life created what another had created before"


def listed(cluster: DevCluster, key: Key, kinds: str) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(
        cluster.kubectl("get", kinds, "-n", key.namespace, "-l", "redoubt.dev/cluster", "-o", "json")
    )["items"]
    return found


def pod_of(cluster: DevCluster, key: Key, role: str) -> str:
    """The name of the only pod with this role."""
    [name] = [
        pod["metadata"]["name"]
        for pod in listed(cluster, key, "pods")
        if pod["metadata"]["labels"]["redoubt.dev/role"] == role
    ]
    return str(name)


def client(cluster: DevCluster, key: Key, pod: str) -> redis.Redis:
    """A client of the server in a pod."""
    ip = cluster.kubectl("get", "pod", pod, "-n", key.namespace, "-o", "jsonpath={.status.podIP}")
    secret = cluster.kubectl(
        "get", "secret", f"{key.name}-auth", "-n", key.namespace, "-o", "jsonpath={.data.password}"
    )
    return redis.Redis(host=ip, password=base64.b64decode(secret).decode(), socket_timeout=60)


def created_with_one_shard(cluster: DevCluster, account: Path, key: Key) -> None:
    patch = json.dumps({"spec": {"shards": 1}})
    cluster.kubectl("patch", "rdc", key.name, "-n", key.namespace, "--type=merge", "-p", patch)
    until_s = time.monotonic() + CONVERGED_WITHIN_S
    asyncio.run(life(account, key, 1, None, until_s))


def members_are(wanted: Callable[[list[dict[str, Any]]], bool]) -> Goal:
    """Whether the pods are as wanted, two of them, with the status in order and up to date."""

    async def is_reached(kube: Kube, key: Key) -> bool:
        manifest = await kube.get(CLUSTERS, key.namespace, key.name)
        assert manifest is not None
        pods = await kube.list_objects(PODS, key.namespace, {"redoubt.dev/cluster": key.name})
        roles = sorted(pod["metadata"]["labels"].get("redoubt.dev/role", "none yet") for pod in pods)
        is_current = manifest["status"].get("observedGeneration") == manifest["metadata"]["generation"]
        is_whole = is_current and roles == ["master", "replica"] and wanted(pods)
        return is_whole and await is_converged(kube, key)

    return is_reached


def revision_of(pod: dict[str, Any]) -> str:
    return str(pod["metadata"]["annotations"]["redoubt.dev/revision"])


def test_healing_and_a_roll_converge_though_the_operator_dies_at_every_boundary(
    cluster: DevCluster, account: Path, key: Key
) -> None:
    created_with_one_shard(cluster, account, key)
    master, replica = pod_of(cluster, key, "master"), pod_of(cluster, key, "replica")
    with client(cluster, key, master).pipeline(transaction=False) as pipeline:
        assert pipeline.set("canary", "alive").wait(1, 0).execute() == [True, 1]
    DevclusterFaults(cluster).kill(master, key.namespace)

    def is_replaced(pods: list[dict[str, Any]]) -> bool:
        roles = {pod["metadata"]["name"]: pod["metadata"]["labels"]["redoubt.dev/role"] for pod in pods}
        return roles == {replica: "master", master: "replica"}

    healing = cut_lives(account, key, 100, members_are(is_replaced))
    assert "LabelPod" in healing, healing
    before = {pod["metadata"]["uid"] for pod in listed(cluster, key, "pods")}
    words = ("patch", "rdc", key.name, "-n", key.namespace, "--type=merge", "-p")
    revisions = {revision_of(pod) for pod in listed(cluster, key, "pods")}
    cluster.kubectl(*words, json.dumps({"spec": {"resources": {"requests": {"cpu": "11m"}}}}))
    resizing = cut_lives(
        account, key, 100, members_are(lambda pods: not revisions & {revision_of(pod) for pod in pods})
    )
    resized = {pod["metadata"]["uid"] for pod in listed(cluster, key, "pods")}
    if can_resize_pods():
        assert {"AnnotatePod", "ResizePod"} <= set(resizing), resizing
        assert resized == before
    else:
        assert not resized & before
    before = resized
    cluster.kubectl(*words, json.dumps({"spec": {"podTemplate": {"annotations": {"roll": "1"}}}}))
    rolling = cut_lives(
        account, key, 1000, members_are(lambda pods: not before & {pod["metadata"]["uid"] for pod in pods})
    )
    assert {"CreatePod", "DeletePod", "Handover", "Meet", "AssignReplica"} <= set(rolling), rolling
    assert not before & {pod["metadata"]["uid"] for pod in listed(cluster, key, "pods")}
    assert client(cluster, key, pod_of(cluster, key, "master")).get("canary") == b"alive"
    manifest = json.loads(cluster.kubectl("get", "rdc", key.name, "-n", key.namespace, "-o", "json"))
    assert conditions(manifest)["DataLost"] == "False"


def test_lesson_26_a_resource_deleted_without_an_operator_takes_everything_with_it(
    cluster: DevCluster, account: Path, key: Key
) -> None:
    created_with_one_shard(cluster, account, key)
    kinds = "pods,services,configmaps,secrets,pdb"
    assert {one["kind"] for one in listed(cluster, key, kinds)} >= {"Pod", "Service", "PodDisruptionBudget"}
    cluster.kubectl("delete", "rdc", key.name, "-n", key.namespace, "--timeout=240s")
    until_s = time.monotonic() + CONVERGED_WITHIN_S
    while (left := listed(cluster, key, kinds)) and time.monotonic() < until_s:
        time.sleep(1)
    assert [f"{one['kind']}/{one['metadata']['name']}" for one in left] == []


class Process:
    """`redoubt-operator` as a process on this machine, leading by a Lease in the test's namespace."""

    def __init__(self, account: Path, namespace: str, identity: str) -> None:
        self.identity = identity
        self._process = subprocess.Popen(
            [
                sys.executable,
                "-m",
                "redoubt_operator.main",
                "--dev",
                f"--namespace={namespace}",
                f"--watch-namespaces={namespace}",
                f"--identity={identity}",
                "--http-address=127.0.0.1",
                "--http-port=0",
            ],
            env=os.environ | {"KUBECONFIG": str(account), "PYTHONPATH": "operator:server"},
            cwd=REPOSITORY,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.end(signal.SIGKILL)

    def end(self, signum: signal.Signals) -> int:
        self._process.send_signal(signum)
        return self._process.wait(120)

    @property
    def resident_bytes(self) -> int:
        status = Path(f"/proc/{self._process.pid}/status").read_text()
        [line] = [line for line in status.splitlines() if line.startswith("VmRSS:")]
        return int(line.split()[1]) * 1024


def lease(cluster: DevCluster, namespace: str) -> dict[str, Any]:
    found = cluster.find(f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/redoubt-operator")
    return dict(found["spec"]) if found else {}


def wait_for_leader(cluster: DevCluster, namespace: str, identity: str) -> None:
    cluster.wait_until(
        lambda: lease(cluster, namespace).get("holderIdentity") == identity, message=f"{identity} leads"
    )


def test_the_lease_is_released_after_sigterm_and_expires_after_a_kill(
    cluster: DevCluster, account: Path, namespace: str
) -> None:
    install_crd(cluster)
    with ExitStack() as processes:
        first = processes.enter_context(Process(account, namespace, "first"))
        wait_for_leader(cluster, namespace, "first")
        second = processes.enter_context(Process(account, namespace, "second"))
        assert first.end(signal.SIGTERM) == 0
        assert lease(cluster, namespace)["holderIdentity"] in ("", "second"), "no standby waits for expiry"
        wait_for_leader(cluster, namespace, "second")
        second.end(signal.SIGKILL)
        held = lease(cluster, namespace)
        assert (held["holderIdentity"], held["leaseDurationSeconds"]) == ("second", 15)
        third = processes.enter_context(Process(account, namespace, "third"))
        wait_for_leader(cluster, namespace, "third")
        assert lease(cluster, namespace)["leaseTransitions"] == 3
        third.end(signal.SIGTERM)
        assert lease(cluster, namespace)["holderIdentity"] == ""


def versions(cluster: DevCluster, key: Key) -> dict[str, str]:
    """The resourceVersions of everything in the namespace but the Lease."""
    kinds = "rdc,pods,services,configmaps,secrets,pdb,pvc,events"
    listed = json.loads(cluster.kubectl("get", kinds, "-n", key.namespace, "-o", "json"))["items"]
    return {
        f"{one['kind']}/{one['metadata']['name']}": one["metadata"]["resourceVersion"]
        for one in listed
        # The kubelet counts its own Events.
        if one["kind"] != "Event" or one.get("reportingComponent") == "redoubt-operator"
    }


def test_reconciles_of_an_idle_cluster_write_nothing(cluster: DevCluster, account: Path, key: Key) -> None:
    created_with_one_shard(cluster, account, key)

    def is_quiet() -> bool:
        """Run a new operator for some reconciles. The first ones can still have work to finish."""
        before, reconciles = versions(cluster, key), iter(range(QUIET_RECONCILES))

        async def is_over(_kube: Kube, _key: Key) -> bool:
            return next(reconciles, None) is None

        asyncio.run(life(account, key, 1, None, math.inf, is_over))
        return versions(cluster, key) == before

    assert cluster.wait_until(is_quiet, message="reconciles without a write")


@pytest.mark.proof
def test_quiet_operator_writes_nothing_but_its_lease_and_stays_small(
    cluster: DevCluster, account: Path, key: Key
) -> None:
    operator = Process(account, key.namespace, "only")
    try:
        cluster.kubectl(
            "wait", "--for=condition=Ready", f"rdc/{key.name}", "-n", key.namespace, "--timeout=240s"
        )
        time.sleep(35)  # the figures of the first scrapes may be written once, at most every 30 s
        before, renewed = versions(cluster, key), lease(cluster, key.namespace)["renewTime"]
        time.sleep(65)  # longer than the full resync
        assert versions(cluster, key) == before
        assert lease(cluster, key.namespace)["renewTime"] > renewed
        assert operator.resident_bytes < RESIDENT_BYTES_MAX
        assert operator.end(signal.SIGTERM) == 0
        operator = Process(account, key.namespace, "next")
        wait_for_leader(cluster, key.namespace, "next")
        time.sleep(6)  # its first look, and the one after its first scrapes
        assert versions(cluster, key) == before, "a new operator has nothing to write either"
    finally:
        assert operator.end(signal.SIGTERM) == 0


def test_an_api_server_that_is_slow_refuses_and_forgets_watches_costs_no_change(
    cluster: DevCluster, account: Path, key: Key, tmp_path: Path
) -> None:
    def kubectl(*words: str) -> str:
        return cluster.kubectl(*words, "-n", key.namespace)

    with StrainedApi(account, tmp_path / "strained") as api:
        operator = Process(api.kubeconfig, key.namespace, "only")
        try:
            kubectl("wait", "--for=condition=Ready", f"rdc/{key.name}", "--timeout=240s")
            api.drops_events = True
            patch = {"spec": {"config": {"maxclients": "777"}}}
            kubectl("patch", "rdc", key.name, "--type=merge", "-p", json.dumps(patch))
            kubectl(
                "wait", "--for=jsonpath={.status.observedGeneration}=2", f"rdc/{key.name}", "--timeout=240s"
            )
            kubectl("wait", "--for=condition=ConfigApplied", f"rdc/{key.name}", "--timeout=240s")
            pods = [pod["metadata"]["name"] for pod in listed(cluster, key, "pods")]
            limits = [client(cluster, key, pod).info("clients")["maxclients"] for pod in pods]
            assert limits == [777] * 2 * SHARDS
            assert lease(cluster, key.namespace)["leaseTransitions"] == 1
            assert operator.resident_bytes < RESIDENT_BYTES_MAX
            cluster.wait_until(lambda: api.forgotten_watches >= 3, message="three expired watches")
        finally:
            assert operator.end(signal.SIGTERM) == 0
    assert api.waits_after_refusal_s and min(api.waits_after_refusal_s) > RETRY_AFTER_S * 0.9
