"""Steps and checks for the tests that take a cluster through its whole lifecycle."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from pathlib import Path

from devcluster.deployment import TIMEOUT_S, Deployment
from redoubt_operator.model import names
from testbed.archive_store import ArchiveStore
from tests.e2e.application import Application, read_all
from tests.e2e.conftest import RESOURCES, create, pod_uids
from tests.e2e.test_archive import plugin


def fail_over_update_and_restore(deployment: Deployment, archive_store: ArchiveStore) -> None:
    """Create a pair, kill its master, update its Pods, and restore a backup with every acknowledged write."""
    platform = deployment.platform
    spec = {
        "topology": "Replicated",
        "network": {"stableAddresses": True},
        "archive": {"store": archive_store.spec},
    }
    create(deployment, **spec)
    with Application(deployment) as application:
        application.wait_for_writes()
        deployment.kill_master(0, TIMEOUT_S)
        application.wait_for_writes()
        deployment.wait_settled()

        before = pod_uids(deployment)
        deployment.apply(**spec, resources=RESOURCES, podTemplate={"annotations": {"updated": "1"}})
        wait(deployment, lambda: before.isdisjoint(pod_uids(deployment)), "the Pods are replaced")
        wait_until_idle(deployment)
        application.wait_for_writes()
    wait(deployment, lambda: deployment.condition("Archived") == "True", "the archive is current")

    backup = {"clusterName": deployment.name, "store": archive_store.spec}
    manifest = {"apiVersion": names.API_VERSION, "kind": names.BACKUP_KIND, "metadata": {"name": "denied"}}
    platform.kubectl("create", "-f", "-", input=json.dumps({**manifest, "spec": backup}))
    goal = ("--for=jsonpath={.status.phase}=Complete", f"--timeout={TIMEOUT_S}s")
    platform.kubectl("wait", f"{names.BACKUP_KIND}/denied", *goal, timeout_s=2 * TIMEOUT_S)
    restored = Deployment(platform, "restored")
    plugin(platform, "restore", deployment.name, restored.name)
    assert differing_keys(restored, application.data()) == []
    restored.delete()
    platform.kubectl("delete", names.BACKUP_KIND, "denied")


def restore_archive(source: Deployment, target: Deployment, store: ArchiveStore) -> None:
    """Restore the source's current data from its archive."""
    wait(source, lambda: source.condition("Archived") == "True", "the archive is current")
    store.wait_past(source, time.time() + 1, TIMEOUT_S)
    plugin(source.platform, "restore", source.name, target.name, "--time", "latest", "-n", source.namespace)
    wait_until_idle(target)


def differing_keys(deployment: Deployment, expected: dict[str, bytes]) -> list[str]:
    found = read_all(deployment)
    return sorted(key for key in found | expected if found.get(key) != expected.get(key))


def trust_ca(deployment: Deployment, directory: Path) -> None:
    if "tls" in deployment.resource()["spec"]:
        deployment.ca_file = directory / f"{deployment.name}-ca.crt"
        deployment.ca_file.write_bytes(deployment.read_secret(f"{deployment.name}-tls")["ca.crt"])


def wait_until_idle(deployment: Deployment) -> None:
    def is_idle() -> bool:
        resource = deployment.resource()
        current = {
            (one["type"], one["status"])
            for one in resource["status"].get("conditions", ())
            if one["observedGeneration"] == resource["metadata"]["generation"]
        }
        return {("Ready", "True"), ("Reconciling", "False")} <= current

    wait(deployment, is_idle, "the cluster is Ready and not Reconciling")


def wait(deployment: Deployment, condition: Callable[[], bool], what: str) -> None:
    try:
        deployment.wait_until(condition, TIMEOUT_S, what)
    except TimeoutError as error:
        raise TimeoutError(f"{error}\nlast seen: {deployment.resource()['status']}") from None
