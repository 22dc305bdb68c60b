"""What tools that wait for a resource make of it, in every situation, as a real API server returns it.

The judge (`judge/main.go`) links kstatus, by which Flux and Helm wait, and runs the rule of
docs/how-to/gitops.md in the interpreter of Argo CD.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from devcluster import golang
from tests.charts.installation import LONE, Installed, Json, documents, resource

pytestmark = pytest.mark.cluster

Judge = Callable[..., tuple[str, str]]
RULE = "resource.customizations.health.redoubt.dev_RedoubtCluster"


@pytest.fixture(scope="module")
def judge(tmp_path_factory: pytest.TempPathFactory) -> Judge:
    """Say what kstatus and Argo CD make of an object."""
    program = golang.build_module(Path(__file__).parent / "judge")
    [settings] = [one for one in documents("how-to/gitops.md") if one["kind"] == "ConfigMap"]
    rule = tmp_path_factory.mktemp("argo") / "health.lua"
    rule.write_text(settings["data"][RULE])

    def judged(found: Json) -> tuple[str, str]:
        done = subprocess.run([program, rule], input=json.dumps(found), capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        verdict = json.loads(done.stdout)
        return verdict["kstatus"], verdict["argo"]["status"]

    return judged


def apply_and_reach(
    installed: Installed, judge: Judge, manifest: Json, wanted: tuple[str, str]
) -> list[tuple[str, str]]:
    """Apply a resource and wait for a verdict. Return the different verdicts since the apply."""
    versions = [json.loads(installed.apply(manifest, "-o", "json"))]
    verdicts = [judge(versions[0])]

    def is_reached() -> bool:
        found = installed.resource(manifest["metadata"]["name"], manifest["metadata"]["namespace"])
        if found != versions[-1]:
            versions.append(found)
            if (verdict := judge(found)) != verdicts[-1]:
                verdicts.append(verdict)
        return verdicts[-1] == wanted

    installed.cluster.wait_until(is_reached, 240, f"the verdict {wanted}")
    return verdicts


def test_from_the_apply_to_ready_and_through_a_change(
    installed: Installed, namespace: str, judge: Judge
) -> None:
    progressing, current = ("InProgress", "Progressing"), ("Current", "Healthy")
    for spec in (LONE, LONE | {"replicasPerShard": 1}):
        manifest = resource("cache", namespace, spec)
        assert apply_and_reach(installed, judge, manifest, current) == [progressing, current]
    paused = resource("cache", namespace, spec, annotations={"redoubt.dev/paused": "true"})
    apply_and_reach(installed, judge, paused, ("Current", "Suspended"))


def test_a_spec_that_the_operator_has_not_seen_is_not_current(
    installed: Installed, namespace: str, judge: Judge
) -> None:
    installed.apply(resource("old", namespace, LONE))
    installed.wait_ready("old", namespace)
    for name in ("new", "old"):
        # The reply to a dry run is the object as stored, before any operator has seen it.
        manifest = resource(name, namespace, LONE | {"replicasPerShard": 1})
        stored = json.loads(installed.apply(manifest, "--dry-run=server", "-o", "json"))
        assert judge(stored) == ("InProgress", "Progressing")


@pytest.mark.parametrize(
    "fault",
    [{"auth": {"secretName": "nowhere"}}, {"image": "redoubt-server:missing"}],
    ids=["secret", "image"],
)
def test_a_stalled_cluster_is_degraded_until_its_spec_is_corrected(
    installed: Installed, namespace: str, judge: Judge, fault: Json
) -> None:
    apply_and_reach(installed, judge, resource("cache", namespace, LONE | fault), ("Failed", "Degraded"))
    apply_and_reach(installed, judge, resource("cache", namespace, LONE), ("Current", "Healthy"))


def test_lost_data_are_degraded_until_they_are_acknowledged(judge: Judge) -> None:
    def conditions(**statuses: str) -> Json:
        listed = [
            {"type": name, "status": status, "reason": "Any", "message": name}
            for name, status in statuses.items()
        ]
        found = resource("cache", "shop", LONE, generation=2)
        return found | {"status": {"observedGeneration": 2, "conditions": listed}}

    assert judge(conditions(Ready="True", DataLost="True")) == ("Current", "Degraded")
    assert judge(conditions(Ready="True", DataLost="False")) == ("Current", "Healthy")
    assert judge(conditions(Ready="False", Stalled="True", Reconciling="True")) == ("Failed", "Degraded")


def test_a_resource_that_is_being_deleted_is_terminating(
    installed: Installed, namespace: str, judge: Judge
) -> None:
    installed.apply(resource("cache", namespace, LONE))
    installed.wait_ready("cache", namespace)
    # An object of somebody else that depends on it, as an application may have: it goes first, and slowly.
    owner = installed.resource("cache", namespace)["metadata"]
    reference = {
        "apiVersion": "redoubt.dev/v1alpha1",
        "kind": "RedoubtCluster",
        "name": "cache",
        "uid": owner["uid"],
        "blockOwnerDeletion": True,
    }
    metadata = {"name": "slow", "namespace": namespace, "finalizers": ["example.com/slow"]}
    metadata["ownerReferences"] = [reference]
    installed.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    delete = ["delete", "rdc", "cache", "-n", namespace, "--cascade=foreground", "--wait=false"]
    installed.cluster.kubectl(*delete)
    assert judge(installed.resource("cache", namespace)) == ("Terminating", "Progressing")
    patch = ["patch", "configmap", "slow", "-n", namespace, "--type=merge", "-p"]
    installed.cluster.kubectl(*patch, '{"metadata": {"finalizers": null}}')
    installed.cluster.kubectl("wait", "--for=delete", "rdc/cache", "-n", namespace, "--timeout=240s")
