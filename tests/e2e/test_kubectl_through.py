"""`kubectl redoubt` against a real API server: a port-forward, an exec, and lists that RBAC limits."""

from __future__ import annotations

import json
import subprocess
import urllib.request
from pathlib import Path

import pytest
import yaml

from devcluster.deployment import OPERATOR_NAMESPACE, TIMEOUT_S, Deployment
from redoubt_operator.model.names import API_VERSION, USER_KIND
from tests.e2e.console_access import PLUGIN, console

pytestmark = pytest.mark.cluster
SHARED_SPEC = {"shards": 2, "replicasPerShard": 0}


def clusters(address: str) -> list[str]:
    """List the console's clusters. The list is empty while the console is unreachable."""
    try:
        with urllib.request.urlopen(f"{address}/api/clusters", timeout=30) as answer:
            return [one["name"] for one in json.load(answer)["clusters"]]
    except OSError:
        return []


def test_console_stays_at_its_address_when_its_operator_dies(shared: Deployment) -> None:
    with console(shared.platform, shared.name) as line:
        address, _, place = line.partition("/#")
        assert place == f"default/{shared.name}"
        shared.wait_until(lambda: shared.name in clusters(address), TIMEOUT_S, "the console answers")
        leader = shared.operator_leader()
        shared.platform.kubectl("delete", "pod", leader, "-n", OPERATOR_NAMESPACE, "--wait=false")
        shared.wait_until(
            lambda: shared.operator_leader() != leader and shared.name in clusters(address),
            TIMEOUT_S,
            "the console of the new leader answers",
        )


def test_client_reaches_every_slot(shared: Deployment) -> None:
    def call(*words: str) -> str:
        command = [*PLUGIN, "connect", shared.name, *words]
        done = subprocess.run(command, env=shared.platform.environment, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    # Slots 3300 and 15495: one in each shard.
    assert [call("SET", key, "a value") for key in ("b", "a")] == ["OK"] * 2


def test_the_memory_report_covers_every_shard(shared: Deployment) -> None:
    with shared.cluster_client() as client:
        client.set("{b}:large", "x" * 90_000)
        client.set("{a}:large", "x" * 80_000)
    command = [*PLUGIN, "memory", shared.name, "--top", "2", "-o", "json"]
    report = json.loads(subprocess.check_output(command, env=shared.platform.environment))
    assert [(one["key"], one["shard"]) for one in report["largestKeys"]] == [
        ("{b}:large", 0),
        ("{a}:large", 1),
    ]


def test_status_shows_as_many_users_and_backups_as_rbac_allows(shared: Deployment, tmp_path: Path) -> None:
    kubectl = shared.platform.kubectl

    def status(*options: str) -> str:
        command = [*PLUGIN, "status", shared.name, *options]
        return subprocess.check_output(command, env=shared.platform.environment, text=True)

    spec = {"clusterName": shared.name, "acl": ["~app:*", "+@read"]}
    user = {"apiVersion": API_VERSION, "kind": USER_KIND, "metadata": {"name": "reader"}, "spec": spec}
    kubectl("apply", "-f", "-", input=yaml.safe_dump(user))
    kubectl("create", "serviceaccount", "on-call")
    kubectl("create", "role", "on-call", "--verb=get,list", "--resource=redoubtclusters,redoubtusers")
    kubectl("create", "rolebinding", "on-call", "--role=on-call", "--serviceaccount=default:on-call")
    try:
        kubectl("wait", "redoubtuser/reader", "--for=condition=Ready", "--timeout=240s", timeout_s=300)
        users = "RedoubtUsers: 1 of 1 ready (default/reader)."
        assert f"Backups: None.\n{users}" in status()
        config = yaml.safe_load(kubectl("config", "view", "--raw", "--minify", "--flatten"))
        config["users"][0]["user"] = {"token": kubectl("create", "token", "on-call").strip()}
        (tmp_path / "kubeconfig").write_text(yaml.safe_dump(config))
        limited = status("--kubeconfig", str(tmp_path / "kubeconfig"))
        assert "Backups: No permission to list RedoubtBackups in namespace default." in limited
        assert users in limited
    finally:
        kubectl(
            "delete", "redoubtuser/reader", "serviceaccount/on-call", "role/on-call", "rolebinding/on-call"
        )
