"""Install the operator and manage one RedoubtCluster, as an administrator would.

`Deployment` works on any `Platform`: a devcluster or a real node. It applies manifests, waits for conditions,
finds masters and creates clients. It does not depend on how the platform runs processes.
"""

from __future__ import annotations

import base64
import json
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any, ClassVar, Final, Protocol

import redis
from redis.cluster import ClusterNode, RedisCluster

from devcluster.cluster import DevCluster
from devcluster.faults import Faults
from devcluster.ipv6 import bracketed
from devcluster.state import Mode
from devcluster.workloads.cluster_writer import ClusterWriter
from devcluster.workloads.dataset import reader
from devcluster.workloads.shard_writer import ShardWriter, Writer, tags_over_slots

REPOSITORY: Final = Path(__file__).resolve().parent.parent
MANIFESTS: Final = REPOSITORY / "manifests"
OPERATOR_NAMESPACE: Final = "redoubt-system"
CLIENT_PORT: Final = 6379
METRICS_PORT: Final = 9121
CONSOLE_PORT: Final = 8081
TIMEOUT_S: Final = 240  # Only a hang takes this long.
CRD: Final = "redoubtclusters.redoubt.dev"
KIND: Final = "redoubtclusters.v1alpha1.redoubt.dev"
"""Names the version that every CRD has served. kubectl caches the versions of an earlier CRD, and with
`--ignore-not-found` would then silently delete nothing.
"""
THREE_SHARDS: Final[dict[str, Any]] = {
    "shards": 3,
    "replicasPerShard": 1,
    "resources": {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
}
"""The spec of a small test cluster."""
RESHARDING_SPEC: Final[dict[str, Any]] = {
    "replicasPerShard": 1,
    "resources": {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"memory": "512Mi"}},
}
"""The spec of a cluster that reshards under load, without `shards`."""


class Platform(Protocol):
    """A Kubernetes cluster with kubectl and fault injection, such as `DevCluster` or `Realnode`."""

    @property
    def faults(self) -> Faults:
        """The platform's fault provider."""
        ...

    @property
    def environment(self) -> dict[str, str]:
        """The environment for user commands, with KUBECONFIG set and kubectl on PATH."""
        ...

    def kubectl(
        self, *arguments: str, input: str | None = None, check: bool = True, timeout_s: float = 120
    ) -> str:
        """Run kubectl as the administrator and return its output."""
        ...

    def read(self, path: str) -> dict[str, Any]:
        """Read an object or a list by its API path. Raise RuntimeError if the API server refuses."""
        ...


def is_established(platform: Platform, crd: str) -> bool:
    """Return whether the API server serves the resources of a CRD."""
    status = platform.read(f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{crd}")["status"]
    return any(
        (one["type"], one["status"]) == ("Established", "True") for one in status.get("conditions") or ()
    )


def is_restrictive(platform: Platform) -> bool:
    """Return whether a platform is a devcluster in the restrictive mode, which assigns the user IDs."""
    return isinstance(platform, DevCluster) and platform.settings.mode == Mode.RESTRICTIVE


class Deployment:
    """One RedoubtCluster on a platform."""

    # The defaults give benchmarks their resolution. The end-to-end tests raise both to save CPU time.
    write_pause_s: ClassVar[float] = 0.001
    poll_interval_s: ClassVar[float] = 0.1

    def __init__(self, platform: Platform, name: str = "demo", namespace: str = "default") -> None:
        self.platform = platform
        self.name = name
        self.namespace = namespace
        self.username = "default"
        self._password = ""
        self.ca_file: Path | None = None  # The CA that signed the members' certificate. None disables TLS.

    def install_operator(self, wait: bool = True, manifests: Path = MANIFESTS) -> None:
        """Apply the manifests of this or another version, and wait until the operator runs."""
        self.platform.kubectl("apply", "-k", str(manifests))
        if is_restrictive(self.platform):  # As the manual describes for OpenShift.
            context = {"securityContext": {"runAsUser": None, "runAsGroup": None}}
            patch = json.dumps({"spec": {"template": {"spec": context}}})
            self.platform.kubectl(
                "patch", "deployment/redoubt-operator", "-n", OPERATOR_NAMESPACE, "-p", patch
            )
        self.wait_until(lambda: is_established(self.platform, CRD), TIMEOUT_S, "the CRD is established")
        # Refresh kubectl's discovery cache, because an older CRD serves fewer versions.
        self.platform.kubectl("api-resources", "--api-group=redoubt.dev")
        if wait:
            self.scale_operator(None)

    def scale_operator(self, replicas: int | None) -> None:
        """Scale the operator, unless `replicas` is None, and wait for the rollout."""
        target = ["deployment/redoubt-operator", "-n", OPERATOR_NAMESPACE]
        if replicas is not None:
            self.platform.kubectl("scale", *target, f"--replicas={replicas}")
        if replicas == 0:
            self.wait_until(lambda: not self.operator_pods(), TIMEOUT_S, "operator pods are gone")
        else:
            self.platform.kubectl(
                "rollout", "status", *target, f"--timeout={TIMEOUT_S}s", timeout_s=2 * TIMEOUT_S
            )

    def operator_pods(self) -> list[Any]:
        """Return the operator's Pods."""
        pods = self.platform.read(f"/api/v1/namespaces/{OPERATOR_NAMESPACE}/pods")["items"]
        return [pod for pod in pods if "operator" in pod["metadata"]["name"]]

    def operator_leader(self) -> str:
        """Return the name of the operator Pod that holds the Lease, or an empty string."""
        leases = self.platform.read(f"/apis/coordination.k8s.io/v1/namespaces/{OPERATOR_NAMESPACE}/leases")
        ours = (one for one in leases["items"] if one["metadata"]["name"] == "redoubt-operator")
        return next((str(one["spec"].get("holderIdentity", "")).split("_")[0] for one in ours), "")

    def console(self) -> str:
        """Return the URL of the console, which the leading operator serves on its localhost.

        On a devcluster, localhost is the Pod IP. Other platforms need `kubectl port-forward`.
        """
        leader = self.operator_leader()
        [pod] = [pod for pod in self.operator_pods() if pod["metadata"]["name"] == leader]
        return f"http://{bracketed(pod['status']['podIP'])}:{CONSOLE_PORT}"

    def apply(self, **spec: Any) -> float:
        """Apply the resource with this spec, and return the monotonic time of the request."""
        if is_restrictive(self.platform):
            spec["podTemplate"] = {"user": "Platform", **spec.get("podTemplate", {})}
        resource = {
            "apiVersion": "redoubt.dev/v1alpha1",
            "kind": "RedoubtCluster",
            "metadata": {"name": self.name, "namespace": self.namespace},
            "spec": spec,
        }
        began = time.monotonic()
        self.platform.kubectl("apply", "-f", "-", input=json.dumps(resource))
        return began

    def delete(self) -> None:
        """Delete the resource and its volumes, and wait until its Pods are gone."""
        self.platform.kubectl("delete", KIND, self.name, "-n", self.namespace, "--ignore-not-found")
        self.wait_until(lambda: not self.pods(), TIMEOUT_S, f"pods of {self.name} are gone")
        selector = f"redoubt.dev/cluster={self.name}"
        self.platform.kubectl("delete", "pvc", "-n", self.namespace, "-l", selector, "--wait=false")
        self._password = ""

    def wait_ready(self, timeout_s: float = TIMEOUT_S) -> None:
        """Wait for the Ready condition with `kubectl wait`."""
        self._wait_for("condition=Ready", timeout_s)

    def wait_shards(self, shards: int, timeout_s: float = 300) -> None:
        """Wait until the cluster is settled with this many shards and no Pods of other shards.

        kubectl uses watches, so waiting adds no load.
        """
        deadline = time.monotonic() + timeout_s
        while True:
            left_s = deadline - time.monotonic()
            for goal in (f"jsonpath={{.status.currentShards}}={shards}", "condition=Reconciling=False"):
                self._wait_for(goal, left_s)
            self._wait_for("condition=Ready", left_s)
            members = shards * (1 + int(self.resource()["spec"].get("replicasPerShard", 1)))
            status = self.resource()["status"]
            if int(status["currentShards"]) == shards and len(self.pods()) == members:
                return
            if left_s < 0:
                raise TimeoutError(
                    f"timed out after {timeout_s} s waiting for {shards} shards. Status: {status}"
                )
            time.sleep(2 * self.poll_interval_s)

    def _wait_for(self, goal: str, timeout_s: float) -> None:
        limit = f"--timeout={max(1, int(timeout_s))}s"
        words = ("wait", f"--for={goal}", f"{KIND}/{self.name}", "-n", self.namespace, limit)
        try:
            self.platform.kubectl(*words, timeout_s=max(1, timeout_s) + 60)
        except RuntimeError as error:
            raise TimeoutError(f"{error}\nlast seen: {self.resource().get('status')}") from error

    def resource(self) -> dict[str, Any]:
        """Read the current resource."""
        place = f"/apis/redoubt.dev/v1alpha1/namespaces/{self.namespace}"
        return self.platform.read(f"{place}/redoubtclusters/{self.name}")

    def status(self, name: str) -> Any:
        """Read one status field, or return {} if it is unset."""
        return self.resource()["status"].get(name) or {}

    def blockers(self, reason: str = "") -> list[dict[str, Any]]:
        """Read `status.blockers`, optionally only those with this reason."""
        found = self.resource().get("status", {}).get("blockers", [])
        return [one for one in found if reason in ("", one["reason"])]

    def condition(self, kind: str) -> str:
        """Read the status of a condition: True, False, Unknown, or empty."""
        return self.condition_and_message(kind)[0]

    def condition_and_message(self, kind: str) -> tuple[str, str]:
        """Read the status and the message of a condition. Both are empty if the condition is absent."""
        conditions = self.resource().get("status", {}).get("conditions", [])
        found = ((str(each["status"]), str(each["message"])) for each in conditions if each["type"] == kind)
        return next(found, ("", ""))

    def pods(self) -> list[dict[str, Any]]:
        """Return the cluster's Pods, sorted by name."""
        selector = f"labelSelector=redoubt.dev/cluster={self.name}"
        items: list[dict[str, Any]] = self.platform.read(
            f"/api/v1/namespaces/{self.namespace}/pods?{selector}"
        )["items"]
        return items

    def running_pods(self, role: str = "") -> list[str]:
        """Return the names of the running Pods that are not terminating, optionally for one role."""
        return [
            pod["metadata"]["name"]
            for pod in self.pods()
            if pod["status"].get("phase") == "Running"
            and "deletionTimestamp" not in pod["metadata"]
            and role in ("", pod["metadata"]["labels"].get("redoubt.dev/role"))
        ]

    def pods_of(self, shard: int) -> list[dict[str, Any]]:
        return [
            pod for pod in self.pods() if pod["metadata"]["labels"].get("redoubt.dev/shard") == str(shard)
        ]

    def addresses(self, shard: int | None = None) -> list[tuple[str, int]]:
        """Return the client addresses of the Pods that are not terminating."""
        pods = self.pods() if shard is None else self.pods_of(shard)
        return [
            (pod["status"]["podIP"], CLIENT_PORT)
            for pod in pods
            if pod["status"].get("podIP") and "deletionTimestamp" not in pod["metadata"]
        ]

    def service_ip(self) -> str:
        """Return the cluster IP of the Service for clients."""
        service = self.platform.read(f"/api/v1/namespaces/{self.namespace}/services/{self.name}")
        return str(service["spec"]["clusterIP"])

    def service_endpoint(self, service: str) -> str | None:
        """Return the IP of a ready, non-terminating Pod that a Service selects, or None."""
        place = f"/api/v1/namespaces/{self.namespace}"
        selector: dict[str, str] = self.platform.read(f"{place}/services/{service}")["spec"]["selector"]
        labels = ",".join(f"{name}={value}" for name, value in selector.items())
        for pod in self.platform.read(f"{place}/pods?labelSelector={labels}")["items"]:
            conditions = pod["status"].get("conditions") or ()
            is_ready = any((one["type"], one["status"]) == ("Ready", "True") for one in conditions)
            if is_ready and "deletionTimestamp" not in pod["metadata"]:
                return str(pod["status"]["podIP"])
        return None

    @property
    def password(self) -> str:
        """The password from the resource's Secret."""
        if not self._password:
            reference = self.resource()["spec"].get("auth", {}).get("secretName") or f"{self.name}-auth"
            self._password = self.read_secret(reference)["password"].decode()
        return self._password

    def log_in_as(self, username: str, password: str) -> None:
        """Make `client` and `cluster_client` authenticate as an ACL user."""
        self.username, self._password = username, password

    def forget_password(self) -> None:
        """Drop the cached password after a rotation."""
        self._password = ""

    def read_secret(self, name: str) -> dict[str, bytes]:
        """Read the data of a Secret. Raise RuntimeError if the Secret does not exist."""
        found = self.platform.read(f"/api/v1/namespaces/{self.namespace}/secrets/{name}")
        return {key: base64.b64decode(value) for key, value in found.get("data", {}).items()}

    def write_secret(self, name: str, **values: str) -> str:
        """Apply a Secret with these values, and return its resourceVersion."""
        manifest = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": name, "namespace": self.namespace},
            "data": {key: base64.b64encode(value.encode()).decode() for key, value in values.items()},
        }
        shown = ("-o", "jsonpath={.metadata.resourceVersion}")
        words = ("apply", "--server-side", "--force-conflicts", "-f", "-", *shown)
        return self.platform.kubectl(*words, input=json.dumps(manifest)).strip()

    def delete_secret(self, name: str) -> None:
        self.platform.kubectl("delete", "secret", name, "-n", self.namespace)

    @property
    def tls_options(self) -> dict[str, Any]:
        """The TLS options for redis-py. They verify the CA in `ca_file`, but not host names."""
        if self.ca_file is None:
            return {}
        return {"ssl": True, "ssl_ca_certs": str(self.ca_file), "ssl_check_hostname": False}

    def client(self, host: str, port: int = CLIENT_PORT, timeout_s: float = 30) -> redis.Redis:
        """Connect to one member."""
        options = {"password": self.password, "socket_timeout": timeout_s, "protocol": 2, **self.tls_options}
        return redis.Redis(host=host, port=port, username=self.username, **options)

    def cluster_client(self) -> RedisCluster:
        """Return a redis-py cluster client with default settings."""
        nodes = [ClusterNode(host, port) for host, port in self.addresses()]
        username = None if self.username == "default" else self.username
        return RedisCluster(
            startup_nodes=nodes, username=username, password=self.password, **self.tls_options
        )

    def member_status(self, host: str) -> dict[str, str]:
        """Ask one member for REDOUBT STATUS."""
        with self.client(host, timeout_s=5) as client:  # The member may be frozen.
            flat = client.execute_command("REDOUBT", "STATUS")
        texts = [item.decode() if isinstance(item, bytes) else str(item) for item in flat]
        return dict(zip(texts[::2], texts[1::2], strict=True))

    def scrape(self, host: str, port: int = METRICS_PORT) -> dict[str, float]:
        """Scrape a Prometheus endpoint, and return each metric summed over its labels."""
        with urllib.request.urlopen(f"http://{bracketed(host)}:{port}/metrics", timeout=30) as answer:
            lines = answer.read().decode().splitlines()
        metrics: dict[str, float] = {}
        for line in lines:
            if line and not line.startswith("#"):
                series, _, value = line.rpartition(" ")
                name = series.partition("{")[0]
                metrics[name] = metrics.get(name, 0.0) + float(value)
        return metrics

    def master_of(self, shard: int) -> dict[str, Any]:
        """Return the Pod of a shard's current master, according to the members themselves."""
        for pod in self.pods_of(shard):
            address = pod["status"].get("podIP")
            if not address:
                continue
            try:
                status = self.member_status(address)
            except redis.exceptions.RedisError, OSError:
                continue
            if status["role"] == "master" and status["phase"] == "assigned" and int(status["slots"]) > 0:
                return pod
        raise LookupError(f"no master of shard {shard} found")

    def kill_master(self, shard: int, timeout_s: float) -> str:
        """Wait until a shard has a master and kill it. Return the Pod's name."""
        found: list[str] = []

        def find() -> bool:
            try:
                found.append(self.master_of(shard)["metadata"]["name"])
            except LookupError:  # A switchover is in progress.
                return False
            return True

        self.wait_until(find, timeout_s, f"shard {shard} has a master")
        self.platform.faults.kill(found[0], self.namespace)
        return found[0]

    def are_replicas_synced(self) -> bool:
        """Return whether every member replies, each shard has a master, and all replicas are synced."""
        pods = [pod for pod in self.pods() if "deletionTimestamp" not in pod["metadata"]]
        try:
            states = [self.member_status(pod["status"]["podIP"]) for pod in pods]
        except redis.exceptions.RedisError, OSError, KeyError:
            return False
        replicas = [state for state in states if state["role"] == "replica"]
        masters = [state for state in states if state["role"] == "master" and state["phase"] == "assigned"]
        spec = self.resource()["spec"]
        wanted = int(spec.get("shards", 1 if spec.get("topology") == "Replicated" else 3))
        return (
            len(masters) == wanted
            and len(replicas) == wanted * int(spec.get("replicasPerShard", 1))
            and all(state["synced"] == "1" and state["link-up"] == "1" for state in replicas)
            and all(state["cluster-ok"] == "1" for state in states)
        )

    def wait_synced(self, timeout_s: float = TIMEOUT_S) -> None:
        self.wait_until(self.are_replicas_synced, timeout_s, "every replica is in sync")

    def is_settled(self) -> bool:
        """Return whether the operator has reconciled the current spec and all replicas are synced."""
        resource = self.resource()
        conditions = resource.get("status", {}).get("conditions", [])
        [reconciling] = [one for one in conditions if one["type"] == "Reconciling"] or [{}]
        is_seen = reconciling.get("observedGeneration") == resource["metadata"]["generation"]
        return is_seen and reconciling["status"] == "False" and self.are_replicas_synced()

    def wait_settled(self, timeout_s: float = TIMEOUT_S) -> None:
        """Wait until `is_settled` holds."""
        try:
            self.wait_until(self.is_settled, timeout_s, "nothing has to change")
        except TimeoutError as error:
            raise TimeoutError(f"{error}\nlast seen: {self.resource().get('status')}") from None

    def wait_armed(self, timeout_s: float = TIMEOUT_S) -> None:
        """Wait until the tie-breaker covers every member, which takes a moment after a change of members."""

        def is_armed() -> bool:
            states = [one["state"] for one in self.status("tieBreaker").get("members", ())]
            return states == ["Armed"] * len(self.pods())

        self.wait_until(is_armed, timeout_s, f"the tie-breaker of {self.name} is armed")

    def tls_applied(self) -> str:
        """Return the reason of TLSApplied, which is the `tls.mode` once all members have applied it."""
        conditions = self.resource()["status"].get("conditions", [])
        return next((str(one["reason"]) for one in conditions if one["type"] == "TLSApplied"), "")

    def slots_of(self, shard: int) -> list[int]:
        """List the slots of a shard's master."""
        host = self.master_of(shard)["status"]["podIP"]
        slots: list[int] = []
        node_id = self.member_status(host)["node-id"]
        for first, last, master, *_ in self.client(host).execute_command("CLUSTER", "SLOTS"):
            if master[2].decode() == node_id:
                slots += range(int(first), int(last) + 1)
        return sorted(slots)

    def writer(self, shard: int, **options: Any) -> ShardWriter:
        """Return a writer for one shard. It starts with the current addresses and follows MOVED."""
        known = self.addresses(shard)
        options.setdefault("pause_s", self.write_pause_s)
        return ShardWriter(lambda: known, self.password, tags_over_slots(self.slots_of(shard)), **options)

    def cluster_writer(self, **options: Any) -> ClusterWriter:
        """Return a writer for all slots that uses redis-py's cluster client."""
        options.setdefault("pause_s", self.write_pause_s)
        return ClusterWriter(self.cluster_client(), **options)

    def missing_keys(self, writer: Writer) -> list[str]:
        """List the acknowledged keys of a writer that the cluster no longer has."""
        client = self.cluster_client()
        try:
            return writer.missing(reader(client))
        finally:
            client.close()

    def wait_until(self, condition: Callable[[], Any], timeout_s: float, what: str) -> float:
        """Wait until a condition holds, and return the elapsed seconds."""
        began = time.monotonic()
        while not condition():
            if time.monotonic() - began > timeout_s:
                raise TimeoutError(f"timed out after {timeout_s} s waiting for: {what}")
            time.sleep(self.poll_interval_s)
        return time.monotonic() - began
