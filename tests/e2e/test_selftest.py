"""`kubectl redoubt selftest` passes on a healthy platform, names each fault, and leaves nothing behind."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
import yaml

from devcluster.cluster import DevCluster
from devcluster.deployment import MANIFESTS, TIMEOUT_S, Deployment, Platform
from devcluster.faults import Fault
from redoubt_operator.model import names
from tests.e2e.conftest import RESOURCES
from tests.redoubt_operator.kubectl_command import interruptible

pytestmark = pytest.mark.cluster

Json = dict[str, Any]
DISRUPTIONS = ["switchover", "killed-master", "deleted-pod", "rolling-update", "volume-reattach"]
STEPS = ["create", *DISRUPTIONS, "backup", "cleanup"]
KINDS = "rdc,rdb,pods,pvc,services,secrets,configmaps,pdb"
SMALL = {"topology": "Replicated", "resources": RESOURCES}
MISSING_IMAGE = "registry.invalid/redoubt-server:missing"
SHORT_TIMEOUT = ("--timeout", "30")  # For the faults that only a timeout reveals.


class Editor:
    """A user who has only the built-in role `edit`, in a namespace with restricted Pod Security."""

    def __init__(self, platform: Platform, folder: Path) -> None:
        self.platform = platform
        self.namespace = f"trial-{uuid4().hex[:8]}"
        self._folder = folder
        platform.kubectl("create", "namespace", self.namespace)
        platform.kubectl(
            "label", "namespace", self.namespace, "pod-security.kubernetes.io/enforce=restricted"
        )
        self.kubectl("create", "serviceaccount", "editor")
        account = f"{self.namespace}:editor"
        self.kubectl("create", "rolebinding", "editor", "--clusterrole=edit", f"--serviceaccount={account}")
        question = ("auth", "can-i", "create", "rdc", f"--as=system:serviceaccount:{account}")
        self.wait_until(lambda: "yes" in self.kubectl(*question, check=False), "the role is bound")
        config = yaml.safe_load(platform.kubectl("config", "view", "--minify", "--flatten"))
        config["users"][0]["user"] = {"token": self.kubectl("create", "token", "editor").strip()}
        (folder / "kubeconfig").write_text(json.dumps(config))

    def kubectl(self, *words: str, **options: Any) -> str:
        return self.platform.kubectl(*words, "-n", self.namespace, **options)

    def wait_until(self, condition: Callable[[], Any], what: str) -> None:
        Deployment(self.platform).wait_until(condition, TIMEOUT_S, what)

    def start(self, *options: str, spec: Json | None = None) -> subprocess.Popen[str]:
        command = [
            sys.executable,
            "-m",
            "redoubt_operator.kubectl.plugin",
            "selftest",
            "-o",
            "json",
            *options,
        ]
        command += ["-n", self.namespace, f"--kubeconfig={self._folder / 'kubeconfig'}"]
        if spec is not None:
            manifest = {"apiVersion": names.API_VERSION, "kind": names.KIND, "metadata": {"name": "mine"}}
            (self._folder / "mine.json").write_text(json.dumps(manifest | {"spec": spec}))
            command += ["-f", str(self._folder / "mine.json")]
        with interruptible():
            return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)

    def finish(self, process: subprocess.Popen[str]) -> dict[str, Json]:
        """Return the steps by name, after checking the exit status and that no object remains."""
        report = json.loads(process.communicate()[0])
        steps = {one["name"]: one for one in report["steps"]}
        assert list(steps) == STEPS
        assert (report["result"], process.returncode) in (("Passed", 0), ("Failed", 1))
        assert steps["cleanup"]["result"] == "Passed", report
        self.wait_until(lambda: report["name"] not in self.kubectl("get", KINDS, "-o", "name"), "all is gone")
        return steps | {"run": report}

    def run(self, *options: str, spec: Json | None = None) -> dict[str, Json]:
        return self.finish(self.start(*options, spec=spec))


@pytest.fixture
def editor(platform: Platform, tmp_path: Path) -> Iterator[Editor]:
    editor = Editor(platform, tmp_path)
    yield editor
    platform.kubectl("delete", "namespace", editor.namespace, "--wait=false")


def causes_of_failure(steps: dict[str, Json], failed: str) -> str:
    """Check that the steps before this one passed and that no later step claims to, and return the causes."""
    at = STEPS.index(failed)
    expected = ["Passed"] * at + ["Failed"] + ["Skipped"] * (len(STEPS) - at - 2) + ["Passed"]
    assert [steps[name]["result"] for name in STEPS] == expected, steps["run"]
    assert steps["run"]["result"] == "Failed"
    return "\n".join(steps[failed]["causes"])


def processes(cluster: Deployment) -> set[str]:
    return {cluster.client(host).info()["run_id"] for host, _ in cluster.addresses()}


def check_passed(steps: dict[str, Json], skipped: str = "") -> None:
    expected = {name: "Skipped" if name == skipped else "Passed" for name in STEPS}
    assert {name: steps[name]["result"] for name in STEPS} == expected, steps["run"]
    assert steps["run"]["result"] == "Passed"
    for name in set(STEPS) - {"cleanup", skipped}:
        assert steps[name]["lostWrites"] == 0
        assert steps[name]["writePauseSeconds"] > 0


@pytest.mark.timeout(2 * TIMEOUT_S)
def test_every_step_passes_with_the_defaults_and_namespace_rights(editor: Editor) -> None:
    check_passed(editor.run())


@pytest.mark.proof
@pytest.mark.timeout(2 * TIMEOUT_S)
def test_the_defaults_pass_where_the_platform_assigns_the_user(restrictive: Platform, tmp_path: Path) -> None:
    check_passed(Editor(restrictive, tmp_path).run())


@pytest.mark.proof
@pytest.mark.timeout(3 * TIMEOUT_S)
def test_the_production_sample_passes_beside_a_cluster_of_its_name_which_stays_untouched(
    editor: Editor,
) -> None:
    existing = Deployment(editor.platform, "mine", editor.namespace)
    existing.apply(**SMALL)
    existing.wait_ready()
    before = processes(existing)
    spec = yaml.safe_load((MANIFESTS / "samples" / "production.yaml").read_text())["spec"]
    spec |= {"resources": RESOURCES, "replicasPerShard": 1}
    spec["tls"]["clientAuthentication"] = "Required"
    steps = editor.run(spec=spec)
    check_passed(steps)
    assert steps["run"]["untested"] == ["spec.auth", "spec.users"]
    assert processes(existing) == before
    assert existing.resource()["metadata"]["generation"] == 1


@pytest.mark.proof
@pytest.mark.timeout(2 * TIMEOUT_S)
def test_a_manifest_without_storage_skips_the_volume_step(editor: Editor) -> None:
    check_passed(editor.run(spec=SMALL), skipped="volume-reattach")


def test_ctrl_c_removes_everything_and_passes_no_unfinished_step(editor: Editor) -> None:
    process = editor.start()
    editor.wait_until(lambda: editor.kubectl("get", "pods", "-o", "name"), "a Pod exists")
    process.send_signal(signal.SIGINT)
    steps = editor.finish(process)
    assert steps["run"]["result"] == "Failed"
    assert {steps[name]["result"] for name in STEPS[1:-1]} == {"Skipped"}


def test_a_missing_pull_secret_is_named(editor: Editor) -> None:
    private = {"image": MISSING_IMAGE, "podTemplate": {"imagePullSecrets": [{"name": "registry"}]}}
    causes = causes_of_failure(editor.run(spec=SMALL | private), "create")
    assert 'secrets "registry" not found' in causes
    assert MISSING_IMAGE in causes


@pytest.mark.proof
def test_a_volume_that_is_never_bound_is_named(editor: Editor) -> None:
    causes = causes_of_failure(editor.run(*SHORT_TIMEOUT, "--storage-class", "gold"), "create")
    assert 'storageclass.storage.k8s.io "gold" not found' in causes


@pytest.mark.proof
def test_a_refused_service_update_is_named(editor: Editor) -> None:
    name, message = editor.namespace, "Selectors are frozen here"
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["services"]}
    namespaces = {"matchLabels": {"kubernetes.io/metadata.name": editor.namespace}}
    specs = {
        "ValidatingAdmissionPolicy": {
            "matchConstraints": {"resourceRules": [rule], "namespaceSelector": namespaces},
            "validations": [
                {"expression": "object.spec.selector == oldObject.spec.selector", "message": message}
            ],
        },
        "ValidatingAdmissionPolicyBinding": {"policyName": name, "validationActions": ["Deny"]},
    }
    if "validatingadmissionpolicies" not in editor.platform.kubectl("api-resources", "-o", "name"):
        pytest.skip("ValidatingAdmissionPolicy needs Kubernetes 1.30")
    head = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": name}}
    policy = "\n".join(json.dumps(head | {"kind": kind, "spec": spec}) for kind, spec in specs.items())
    editor.platform.kubectl("create", "-f", "-", input=policy)
    try:
        steps = editor.run()
        # On a busy machine, the operator can already change a selector while the Pods start.
        failed = "switchover" if steps["create"]["result"] == "Passed" else "create"
        assert message in causes_of_failure(steps, failed)
    finally:
        editor.platform.kubectl("delete", "-f", "-", input=policy)


@pytest.mark.proof
def test_a_blocked_bus_port_is_named(editor: Editor, needs: Callable[..., None]) -> None:
    needs(Fault.ISOLATE)
    cluster = editor.platform
    if not isinstance(cluster, DevCluster):
        pytest.skip("only simulated nodes can block one port")
    cluster.faults.block_port(names.PORT_BUS)
    try:
        causes = causes_of_failure(editor.run("--timeout", "45"), "create")
    finally:
        cluster.faults.heal_network()
    assert str(names.PORT_BUS) in causes


@pytest.mark.proof
def test_a_stopped_operator_is_named(editor: Editor) -> None:
    operator = Deployment(editor.platform)
    operator.scale_operator(0)
    try:
        causes = causes_of_failure(editor.run(*SHORT_TIMEOUT), "create")
    finally:
        operator.scale_operator(2)
    assert "No operator has reconciled" in causes


@pytest.mark.proof
def test_lost_writes_fail_the_step(editor: Editor) -> None:
    process = editor.start()
    editor.wait_until(
        lambda: "redoubt.dev/switchover" in editor.kubectl("get", "rdc", "-o", "json"), "step 2"
    )
    name = editor.kubectl("get", "rdc", "-o", "jsonpath={.items[0].metadata.name}")
    cluster = Deployment(editor.platform, name, editor.namespace)
    cluster.wait_until(
        lambda: cluster.status("lastSwitchover").get("result") == "Done", TIMEOUT_S, "a switchover"
    )
    cluster.client(cluster.master_of(0)["status"]["podIP"]).flushall()
    [failed] = [one for one in editor.finish(process)["run"]["steps"] if one["result"] == "Failed"]
    assert failed["lostWrites"] > 0
