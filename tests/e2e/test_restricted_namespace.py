"""Clusters work in the devcluster's restrictive mode, and no policy refuses a request of the operator."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from redis.exceptions import AuthenticationError, NoPermissionError

from devcluster import toolchain
from devcluster.deployment import TIMEOUT_S, Deployment, Platform, is_restrictive
from devcluster.restrictive.rules import REFUSED, USER_ID
from redoubt_operator.model.names import API_VERSION, BACKUP_KIND, USER_KIND, password_record_name
from testbed.archive_store import ArchiveStore
from testbed.s3 import CREDENTIALS
from tests.charts.test_subcharts import parent_chart
from tests.e2e.application import Application, connect, read_all
from tests.e2e.conftest import RESOURCES, create, pod_uids
from tests.e2e.lifecycle import differing_keys, restore_archive, trust_ca, wait, wait_until_idle
from tests.e2e.test_archive import plugin
from tests.e2e.test_sidecars import SIDECAR
from tests.effort import effort

pytestmark = pytest.mark.cluster

ADMIN = "team"
USER_SECRET = "shop-redoubt-user"
POLICIES: dict[str, dict[str, Any]] = {
    "ResourceQuota": {"hard": {"requests.memory": "2Gi", "limits.memory": "4Gi"}},
    # The maximum is below the default limit of every job Pod.
    "LimitRange": {
        "limits": [{"type": "Container", "default": {"memory": "128Mi"}, "max": {"memory": "256Mi"}}]
    },
}


class NamespaceAdmin:
    """A user who has only the built-in role `admin`, in the cluster's namespace."""

    def __init__(self, cluster: Deployment, chart: Path) -> None:
        self.cluster = cluster
        self._chart = chart

    def install(self, **values: Any) -> None:
        """Install or upgrade the parent chart, with these changes to the sub-chart's values."""
        command = [toolchain.helm(), "upgrade", "--install", "shop", self._chart, "--reuse-values", "-f", "-"]
        command += [f"--namespace={self.cluster.namespace}", f"--kube-as-user={ADMIN}"]
        environment = self.cluster.platform.environment
        subprocess.run(
            command,
            input=json.dumps({"redis": values}),
            text=True,
            env=environment,
            timeout=TIMEOUT_S,
            check=True,
        )

    def create(self, kind: str, **spec: Any) -> None:
        """Create a resource for the cluster."""
        self.kubectl(
            "create", "-f", "-", input=manifest(API_VERSION, kind, clusterName=self.cluster.name, **spec)
        )

    def kubectl(self, *arguments: str, **options: Any) -> str:
        return self.cluster.platform.kubectl(
            *arguments, "-n", self.cluster.namespace, f"--as={ADMIN}", **options
        )

    def wait_for(self, kind: str, goal: str) -> None:
        self.kubectl(
            "wait", f"{kind}/shop", f"--for={goal}", f"--timeout={TIMEOUT_S}s", timeout_s=2 * TIMEOUT_S
        )


@pytest.fixture
def platform(restrictive: Platform) -> Iterator[Platform]:
    earlier = len(refusals(restrictive))
    yield restrictive
    assert refusals(restrictive)[earlier:] == []


def refusals(platform: Platform) -> list[str]:
    """Return what the webhook and the proxy have refused so far."""
    if not is_restrictive(platform):
        return []
    log = (platform.state.logs / "restrictions.log").read_text()
    return [line for line in log.splitlines() if line.startswith(REFUSED)]


@pytest.fixture
def admin(platform: Platform, policy: str, tmp_path: Path) -> Iterator[NamespaceAdmin]:
    namespace = policy.lower()
    platform.kubectl("create", "namespace", namespace)
    platform.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
    platform.kubectl("create", "-n", namespace, "-f", "-", input=manifest("v1", policy, **POLICIES[policy]))
    platform.kubectl(
        "create", "-n", namespace, "rolebinding", ADMIN, "--clusterrole=admin", f"--user={ADMIN}"
    )
    admin = NamespaceAdmin(Deployment(platform, "shop-redis", namespace), parent_chart(tmp_path / "shop"))
    admin.cluster.wait_until(
        lambda: "yes" in admin.kubectl("auth", "can-i", "create", "rdc", check=False),
        TIMEOUT_S,
        "the role is aggregated and bound",
    )
    yield admin
    admin.cluster.delete()
    platform.kubectl("delete", "namespace", namespace, "--wait=false")


@pytest.mark.timeout(3 * TIMEOUT_S)
@pytest.mark.parametrize("policy", ["ResourceQuota", pytest.param("LimitRange", marks=pytest.mark.proof)])
def test_a_subchart_is_scaled_backed_up_restored_and_hibernated_without_loss(
    endpoint: str, admin: NamespaceAdmin, policy: str, tmp_path: Path
) -> None:
    cluster, store = admin.cluster, ArchiveStore(endpoint, CREDENTIALS)
    store.install(cluster)
    admin.install(**chart_values(policy, store, assigns_user=is_restrictive(cluster.platform)))
    admin.create(USER_KIND, acl=["~app:*", "+@all"])
    wait_until_archived(cluster)
    admin.wait_for(USER_KIND, "condition=Ready")
    trust_ca(cluster, tmp_path)
    with Application(cluster, USER_SECRET) as application:
        application.wait_for_writes()
        admin.install(shards=2)
        cluster.wait_shards(2)
        application.wait_for_writes()

        before_backup = application.data()
        restored = back_up_and_restore(admin, store, tmp_path)
        application.wait_for_writes()
        assert before_backup.items() <= restored.items() <= application.data().items()

        admin.install(hibernate=True)
        wait(cluster, lambda: not admin.kubectl("get", "pods", "-o", "name"), "all Pods are gone")
        wait(cluster, lambda: cluster.condition("Hibernated") == "True", "the cluster hibernates")
        admin.install(hibernate=False)
        wait_until_archived(cluster)
        application.wait_for_writes()

    assert differing_keys(cluster, application.data()) == []
    assert [
        one for one in application.errors if isinstance(one, AuthenticationError | NoPermissionError)
    ] == []
    with connect(cluster, USER_SECRET) as client, pytest.raises(NoPermissionError):
        client.get("other")
    sidecars = [one for pod in cluster.pods() for one in pod["status"]["initContainerStatuses"]]
    assert [(one["name"], one["ready"]) for one in sidecars] == [("proxy", True)] * 4
    if effort(test=False, proof=True):
        recovered = Deployment(cluster.platform, "recovered", cluster.namespace)
        restore_archive(cluster, recovered, store)
        trust_ca(recovered, tmp_path)
        assert differing_keys(recovered, application.data()) == []


def test_orphaned_and_restored_objects_are_adopted(deployment: Deployment) -> None:
    create(deployment, topology="Replicated", storage={"size": "1Gi"}, tls={"mode": "Allowed"})
    deployment.wait_settled()
    with deployment.client(deployment.master_of(0)["status"]["podIP"]) as client:
        assert client.set("key", "kept")
    spec, kubectl = deployment.resource()["spec"], deployment.platform.kubectl
    place = ("-n", deployment.namespace)
    objects = ("pod,svc,cm,pdb,secret", "-l", f"redoubt.dev/cluster={deployment.name}", *place)

    def listed() -> list[dict]:
        return json.loads(kubectl("get", *objects, "-o", "json"))["items"]

    def owned() -> set[tuple[str, str]]:
        return {
            (one["kind"], one["metadata"]["name"]) for one in listed() if "ownerReferences" in one["metadata"]
        }

    before = owned()
    for is_restored in (False, True):
        kubectl("delete", "rdc", deployment.name, "--cascade=orphan", *place)
        if is_restored:  # Velero creates each object again, without its status and its generated metadata.
            items = [{**one, "status": None} for one in listed()]
            kubectl("delete", *objects)
            for one in items:
                del one["status"], one["metadata"]["uid"], one["metadata"]["resourceVersion"]
            kubectl(
                "create", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
            )
        uids = pod_uids(deployment)
        deployment.apply(**spec)
        deployment.wait_ready()
        deployment.wait_settled()
        assert (owned(), pod_uids(deployment), deployment.blockers()) == (before, uids, [])
        with deployment.client(deployment.master_of(0)["status"]["podIP"]) as client:
            assert client.exists("key")


def test_a_pair_fails_over_and_keeps_its_password_when_its_volumes_are_retained(
    deployment: Deployment,
) -> None:
    spec = {"topology": "Replicated", "network": {"stableAddresses": True}}
    create(deployment, **spec, storage={"size": "1Gi", "reclaim": "Delete"})
    with Application(deployment) as application:
        application.wait_for_writes()
        deployment.platform.faults.delete(deployment.master_of(0)["metadata"]["name"], deployment.namespace)
        deployment.apply(**spec, resources=RESOURCES, storage={"size": "1Gi", "reclaim": "Retain"})
        wait_until_idle(deployment)
        application.wait_for_writes()
    assert (differing_keys(deployment, application.data()), deployment.blockers()) == ([], [])
    record = f"/api/v1/namespaces/{deployment.namespace}/secrets/{password_record_name(deployment.name)}"
    assert "ownerReferences" not in deployment.platform.read(record)["metadata"]


def test_the_policies_refuse_what_they_should(restrictive: Platform) -> None:
    if not is_restrictive(restrictive):
        pytest.skip("needs a devcluster in the restrictive mode")
    [operator, *_] = Deployment(restrictive).operator_pods()
    assert operator["spec"]["securityContext"]["runAsUser"] == USER_ID
    assert {"HTTPS_PROXY", "NO_PROXY"} <= {one["name"] for one in operator["spec"]["containers"][0]["env"]}
    with pytest.raises(RuntimeError, match="has no readinessProbe"):
        restrictive.kubectl("run", "unprobed", "--image=devcluster-tools")
    service = json.loads(manifest("v1", "Service", selector={"app": "shop"}, ports=[{"port": 8000}]))
    restrictive.kubectl("create", "-f", "-", input=json.dumps(service))
    with pytest.raises(RuntimeError, match="Service shop has the same selector"):
        restrictive.kubectl("create", "-f", "-", input=json.dumps(service | {"metadata": {"name": "twin"}}))
    restrictive.kubectl("delete", "service", "shop")


def chart_values(policy: str, store: ArchiveStore, *, assigns_user: bool) -> dict[str, Any]:
    """Return the sub-chart's values. A quota requires limits, and a LimitRange supplies the limits."""
    has_quota = policy == "ResourceQuota"
    template = {"sidecars": [SIDECAR if has_quota else SIDECAR | {"resources": {}}]}
    template |= {"user": "Platform"} if assigns_user else {}
    return {
        "topology": "Cluster",
        "shards": 1,
        "resources": RESOURCES if has_quota else {},
        "storage": {"size": "1Gi"},
        "tls": {"mode": "Required"},
        "archive": {"store": store.spec},
        "podTemplate": template,
        "jobPodTemplate": template,
    }


def back_up_and_restore(admin: NamespaceAdmin, store: ArchiveStore, directory: Path) -> dict[str, object]:
    """Restore a new backup into a temporary cluster, and return the restored data."""
    source = admin.cluster
    admin.create(BACKUP_KIND, store=store.spec)
    admin.wait_for(BACKUP_KIND, "jsonpath={.status.phase}=Complete")
    target = Deployment(source.platform, "restored", source.namespace)
    plugin(source.platform, "restore", source.name, target.name, "--shards=1", "-n", source.namespace)
    trust_ca(target, directory)
    data = read_all(target)
    target.delete()
    return data


def wait_until_archived(cluster: Deployment) -> None:
    wait_until_idle(cluster)
    wait(cluster, lambda: cluster.condition("Archived") == "True", "the archive is current")


def manifest(api_version: str, kind: str, **spec: Any) -> str:
    return json.dumps({"apiVersion": api_version, "kind": kind, "metadata": {"name": "shop"}, "spec": spec})
