"""The steps that the tests of wrong commits share: quotas, data, the status and the plugin."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from uuid import uuid4

from devcluster.deployment import TIMEOUT_S, Deployment, Platform

REPLICATED = {
    "topology": "Replicated",
    "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}, "limits": {"memory": "256Mi"}},
}
SURGE = {"update": {"surge": True}}
PROBLEMS = (("Stalled", "True"), ("Archived", "False"))


def with_limit(memory: str) -> dict[str, Any]:
    return {"resources": REPLICATED["resources"] | {"limits": {"memory": memory}}}


@contextmanager
def under_quota(platform: Platform, hard: dict[str, str]) -> Iterator[Deployment]:
    """Yield a cluster that does not exist yet, in a new namespace with a ResourceQuota."""
    deployment = Deployment(platform, "demo", f"revert-{uuid4().hex[:8]}")
    platform.kubectl("create", "namespace", deployment.namespace)
    limits = ",".join(f"{name}={value}" for name, value in hard.items())
    platform.kubectl("create", "quota", "all", "-n", deployment.namespace, f"--hard={limits}")
    path = f"/api/v1/namespaces/{deployment.namespace}/resourcequotas/all"
    deployment.wait_until(lambda: platform.read(path)["status"], TIMEOUT_S, "the quota is in effect")
    try:
        yield deployment
    finally:
        deployment.delete()
        platform.kubectl("delete", "namespace", deployment.namespace, "--wait=false")


def master(deployment: Deployment) -> Any:
    return deployment.client(deployment.master_of(0)["status"]["podIP"])


def fill(deployment: Deployment, mebibytes: int) -> int:
    """Write values of 64 KiB to a single shard, and return their number."""
    with master(deployment) as client:
        for number in range(16 * mebibytes):
            client.set(f"key:{number}", b"x" * 65536)
    return 16 * mebibytes


def problems(deployment: Deployment) -> str:
    """Return the blockers, the warnings and the messages of PROBLEMS, if they describe the current spec."""
    resource = deployment.resource()
    status = resource["status"]
    if status["observedGeneration"] != resource["metadata"]["generation"]:
        return ""
    conditions = [one for one in status["conditions"] if (one["type"], one["status"]) in PROBLEMS]
    found = [*status.get("blockers", ()), *status.get("warnings", ()), *conditions]
    return json.dumps(found) if found else ""


def wait_for_problem(deployment: Deployment, text: str) -> None:
    try:
        deployment.wait_until(lambda: text in problems(deployment), TIMEOUT_S, f"the status names {text}")
    except TimeoutError as error:
        raise TimeoutError(f"{error}, but has: {problems(deployment)}") from None


def settle(deployment: Deployment, spec: dict[str, Any]) -> None:
    """Apply a spec, and wait until the cluster is Ready with nothing left to do or to report."""
    deployment.apply(**spec)
    deployment.forget_password()
    deployment.wait_settled()
    deployment.wait_until(lambda: not problems(deployment), TIMEOUT_S, "the status has no problem")


def claims(deployment: Deployment) -> list[dict[str, Any]]:
    path = f"/api/v1/namespaces/{deployment.namespace}/persistentvolumeclaims"
    return deployment.platform.read(f"{path}?labelSelector=redoubt.dev/cluster={deployment.name}")["items"]


def plugin(deployment: Deployment, *words: str, manifest: Any = None) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "redoubt_operator.kubectl.plugin", *words, "-n", deployment.namespace]
    environment = deployment.platform.environment
    return subprocess.run(
        command, input=json.dumps(manifest), env=environment, capture_output=True, text=True
    )
