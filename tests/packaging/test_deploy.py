"""`make deploy` and `make undeploy`, with scripts in place of the container tools and the cluster."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from devcluster import toolchain
from testbed.processes import ROOT

pytestmark = pytest.mark.process

REGISTRY = "127.0.0.1:5000/team"
FAKE = """#!/bin/bash
call="${0##*/} $*"
echo "$call" >>"$WORK/calls"
case $call in
  *"${FAILING:-no call}"*) exit 1 ;;
  curl*) exit "${CURL_CODE:-0}" ;;
  uname*) echo x86_64 ;;
  *current-context) echo "${CURRENT:-staging}" ;;
  *release-name*) echo "$HELM_RELEASE" ;;
  *labels.minikube*) echo "$PROFILES" ;;
  *containerRuntimeVersion*) echo "vm ${RUNTIME:-docker}://28.0" ;;
  "docker info --format {{.Name}}") echo "${ENGINE:-vm}" ;;
  *nodeInfo.architecture*) echo "${NODES:-amd64 amd64}" ;;
  *"apply -k"*) "$KUBECTL" kustomize "${@: -1}" >"$WORK/applied" ;;
  *"apply -f"*) echo redoubtcluster.redoubt.dev/demo ;;
esac
"""


def make(work: Path, *words: str) -> tuple[subprocess.CompletedProcess[str], str]:
    """Return the result of make, and the calls of the tools."""
    for name in ("kubectl", "docker", "buildah", "kind", "minikube", "k3d", "uname", "curl"):
        (work / name).write_text(FAKE)
        (work / name).chmod(0o755)
    kubectl = toolchain.binaries()["kubectl"]
    variables = {"PATH": f"{work}:{os.environ['PATH']}", "WORK": str(work), "KUBECTL": kubectl}
    done = subprocess.run(["make", *words], cwd=ROOT, env=variables, capture_output=True, text=True)
    return done, (work / "calls").read_text()


def applied_images(work: Path) -> list[str]:
    [text] = [one for one in (work / "applied").read_text().split("\n---\n") if "\nkind: Deployment" in one]
    [container] = yaml.safe_load(text)["spec"]["template"]["spec"]["containers"]
    [server] = [one["value"] for one in container["env"] if one["name"] == "REDOUBT_SERVER_IMAGE"]
    return [server, container["image"]]


@pytest.mark.parametrize(("words", "build"), [([], "quick"), (["BUILD=release"], "release")])
def test_deploy_installs_the_images_that_it_pushed(tmp_path: Path, words: list[str], build: str) -> None:
    done, calls = make(tmp_path, "deploy", f"REGISTRY={REGISTRY}/", "SAMPLE=cluster", *words)
    assert (done.returncode, done.stdout.splitlines()[0]) == (0, "Using the kubectl context staging")
    pushed = re.findall(r"docker push (\S+)", calls)
    assert applied_images(tmp_path) == pushed
    assert re.fullmatch(rf"{REGISTRY}/redoubt-server:[\d.]+-{build}-\w{{8}}", pushed[0])
    assert calls.count(f"--build-arg BUILD={build}") == 2
    assert re.search(r"push.*apply -k.*rollout status.*apply -f.*condition=Ready \S+/demo", calls, re.DOTALL)
    assert re.findall(r"^kubectl (?!--context staging )(.*)", calls, re.M) == [
        "config view",
        "config current-context",
    ]


@pytest.mark.parametrize(
    ("words", "loader"),
    [
        (["CURRENT=kind-trial"], "kind load image-archive --name trial /"),
        (["CONTEXT=k3d-trial", "FAILING=docker "], "k3d image import --cluster trial /"),
        (["PROFILES=trial trial"], "minikube image load --profile trial /"),
    ],
)
def test_deploy_loads_the_images_into_a_local_cluster(tmp_path: Path, words: list[str], loader: str) -> None:
    done, calls = make(tmp_path, "deploy", *words)
    assert (done.returncode, calls.count(loader)) == (0, 2)
    assert applied_images(tmp_path) == re.findall(r"--tag (\S+)", calls)
    assert applied_images(tmp_path) == re.findall(r"(?:docker save|buildah push).*/library/(\S+)", calls)


@pytest.mark.parametrize("context", ["docker-desktop", "orbstack", "colima"])
def test_deploy_needs_no_registry_if_the_node_shares_the_engine(tmp_path: Path, context: str) -> None:
    for other in ("RUNTIME=containerd", "ENGINE=elsewhere"):
        done, calls = make(tmp_path, "deploy", f"CURRENT={context}", other)
        assert "does not use the current Docker engine" in done.stderr and "--tag" not in calls
    done, calls = make(tmp_path, "deploy", f"CURRENT={context}")
    assert done.returncode == 0
    assert applied_images(tmp_path) == re.findall(r"--tag (\S+)", calls)


@pytest.mark.parametrize(
    ("word", "message"),
    [
        ("REGISTRY=", "Name a registry"),
        ("REGISTRY=https://127.0.0.1", "Expected the host and path"),
        ("BUILD=fast", "BUILD must be release or quick"),
        ("SAMPLE=absent", "absent.yaml does not exist"),
        ("SAMPLE=absent.yaml", "absent.yaml does not exist"),
        ("TIMEOUT=300", "TIMEOUT must be a duration"),
        ("TIMEOUT=5min", "TIMEOUT must be a duration"),
        ("FAILING=config view", "kubectl cannot read its configuration"),
        ("NODES=arm64", "but the nodes are arm64"),
        ("HELM_RELEASE=cache", "The Helm release cache"),
        ("FAILING=current-context", "Select a kubectl context"),
        ("FAILING=get deployment", "Cannot use the context staging"),
    ],
)
def test_a_mistake_stops_deploy_before_the_build(tmp_path: Path, word: str, message: str) -> None:
    done, calls = make(tmp_path, "deploy", f"REGISTRY={REGISTRY}", word)
    assert done.returncode != 0 and message in done.stderr
    assert "docker build" not in calls


def test_an_unreachable_registry_stops_deploy_before_the_build(tmp_path: Path) -> None:
    done, calls = make(tmp_path, "deploy", f"REGISTRY={REGISTRY}", "CURL_CODE=7", "FAILING=docker ")
    assert done.returncode != 0 and "Cannot connect to the registry 127.0.0.1:5000" in done.stderr
    assert " build " not in calls


def test_a_docker_engine_may_push_to_a_registry_that_the_shell_cannot_reach(tmp_path: Path) -> None:
    done, calls = make(tmp_path, "deploy", f"REGISTRY={REGISTRY}", "CURL_CODE=6")
    assert (done.returncode, calls.count("docker push")) == (0, 2)
    assert "Warning: cannot connect to the registry" in done.stderr


@pytest.mark.parametrize("failing", ["docker build", "docker push", "rollout status"])
def test_a_failed_step_ends_deploy(tmp_path: Path, failing: str) -> None:
    done, calls = make(tmp_path, "deploy", f"REGISTRY={REGISTRY}", "SAMPLE=cluster", f"FAILING={failing}")
    assert done.returncode != 0
    assert failing in calls and " apply " not in calls.partition(failing)[2]


def test_undeploy_keeps_the_crds_and_the_namespace(tmp_path: Path) -> None:
    done, calls = make(tmp_path, "undeploy")
    deleted = "".join((ROOT / path).read_text() for path in re.findall(r" -[fk] (\S+)", calls))
    kinds = set(re.findall(r"^kind: (\w+)", deleted, re.MULTILINE))
    assert done.returncode == 0 and {"Deployment", "ClusterRoleBinding"} <= kinds
    assert kinds.isdisjoint({"CustomResourceDefinition", "Namespace"})
