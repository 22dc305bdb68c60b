"""`kubectl redoubt console` and `connect`: what kubectl is called with, and what becomes of its answers.

A program of that name in a folder of the test's own stands for kubectl; the real one is met on a cluster, in
tests/e2e/test_kubectl_through.py.
"""

from __future__ import annotations

import base64
import os
import subprocess
from pathlib import Path

import pytest

from redoubt_operator.kubectl.operations import Refused
from redoubt_operator.kubectl.passthrough import client_command
from tests.redoubt_operator.fake_api import FakeApi
from tests.redoubt_operator.kubectl_command import CLUSTERS, command

LEASE = "/apis/coordination.k8s.io/v1/namespaces/redoubt-system/leases/redoubt-operator"


def stand_in(folder: Path, monkeypatch: pytest.MonkeyPatch, script: str) -> None:
    """Put a program named kubectl before all others."""
    program = folder / "kubectl"
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")


def serving(api: FakeApi, state: str = "Serving", **spec: object) -> None:
    members = [{"pod": "cache-0-0", "state": state}, {"pod": "cache-0-1", "state": "InSync"}]
    status = {"shards": [{"shard": 0, "members": members}]}
    api.put(f"{CLUSTERS}/cache", {"spec": spec, "status": status})


def test_client_runs_beside_a_serving_member_with_the_same_login(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    stand_in(tmp_path, monkeypatch, "")
    called: list[list[str]] = []
    monkeypatch.setattr(os, "execv", lambda _, words: called.append(words))
    api = FakeApi()
    serving(api)
    assert command(api, tmp_path, capsys, "connect", "cache", "GET", "a key").status == 0
    [words] = called
    assert words[0] == str(tmp_path / "kubectl")
    assert words[1:3] == ["--kubeconfig", str(tmp_path / "kubeconfig")]
    assert words[3:11] == ["exec", "-i", "-n", "shop", "cache-0-0", "-c", "server", "--"]
    assert words[-3:] == ["redoubt-cli", "GET", "a key"]


def test_cutover_is_ordered_beside_a_member_of_a_cluster_that_follows(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    stand_in(tmp_path, monkeypatch, "")
    called: list[list[str]] = []
    monkeypatch.setattr(os, "execv", lambda _, words: called.append(words))
    api = FakeApi()
    serving(api)
    ended = command(api, tmp_path, capsys, "cutover", "cache")
    assert (ended.status, ended.errors) == (
        1,
        "kubectl redoubt: cache has no migration source (spec.bootstrap.replicaOf)",
    )
    serving(api, bootstrap={"replicaOf": {"addresses": ["old:6379"]}})
    ended = command(api, tmp_path, capsys, "cutover", "cache", "--pause-timeout", "2", "--repair")
    assert (ended.status, ended.output) == (0, "")
    assert "without a result, do not delete the cluster" in ended.errors
    [words] = called
    assert words[-4:] == ["redoubt-follow", "--hold", "2.0", "--repair"]
    assert command(api, tmp_path, capsys, "cutover", "cache", "--skip-verify").status == 0
    assert called[-1][-2:] == ["redoubt-follow", "--unchecked"]
    assert command(api, tmp_path, capsys, "cutover", "cache", "--ignore-master", "old:6380").status == 0
    assert called[-1][-2:] == ["redoubt-follow", "--ignore-master=old:6380"]


def test_connect_needs_a_serving_master(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    stand_in(tmp_path, monkeypatch, "")
    api = FakeApi()
    serving(api, state="Silent")
    ended = command(api, tmp_path, capsys, "connect", "cache")
    assert (ended.status, ended.errors) == (
        1,
        "kubectl redoubt: cache has no serving master. Run `kubectl redoubt why cache`",
    )


def test_connect_reaches_a_master_that_a_script_blocks() -> None:
    api = FakeApi()
    serving(api, state="Busy")
    manifest = api.objects[f"{CLUSTERS}/cache"]
    manifest["status"]["shards"][0]["members"][0]["role"] = "master"
    assert "cache-0-0" in client_command(manifest, ["SCRIPT", "KILL"])


def test_connect_asks_for_a_user_if_the_default_user_is_disabled() -> None:
    api = FakeApi()
    serving(api, auth={"defaultUser": "Disabled"})
    manifest = api.objects[f"{CLUSTERS}/cache"]
    with pytest.raises(Refused, match="kubectl redoubt connect cache -- --user USER --askpass"):
        client_command(manifest, ["PING"])
    assert client_command(manifest, ["--user", "app", "--askpass"])[-3:] == ["--user", "app", "--askpass"]


def test_a_missing_kubectl_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    api = FakeApi()
    serving(api)
    ended = command(api, tmp_path, capsys, "connect", "cache")
    assert (ended.status, ended.errors) == (1, "kubectl redoubt: kubectl not found in PATH")


def test_console_needs_an_operator_that_leads_and_a_port_that_kubectl_forwards(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    stand_in(tmp_path, monkeypatch, "echo 'error: pods is forbidden' >&2; exit 1")
    api = FakeApi()
    ended = command(api, tmp_path, capsys, "console")
    assert "no operator leader found in namespace redoubt-system. Check --operator-namespace" in ended.errors
    api.put(LEASE, {"spec": {"holderIdentity": "operator-1"}})
    ended = command(api, tmp_path, capsys, "console")
    assert (ended.status, ended.output) == (1, "")
    assert "port-forward to Pod operator-1 failed. See the kubectl error above" in ended.errors


def test_the_console_keeps_its_local_port_when_the_leader_changes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    calls = tmp_path / "calls"
    # The first port-forward ends with its pod; the second finds no operator any more.
    script = f'echo "$@" >> {calls}; echo "Forwarding from 127.0.0.1:4711 -> 8081"'
    stand_in(tmp_path, monkeypatch, script)
    monkeypatch.setattr("redoubt_operator.kubectl.passthrough.POLL_INTERVAL_S", 0.01)
    api = FakeApi()
    api.put(LEASE, {"spec": {"holderIdentity": "operator-1"}})

    async def hand_over() -> None:
        written = calls.read_text().splitlines() if calls.exists() else []
        if len(written) == 1:
            api.put(LEASE, {"spec": {"holderIdentity": "operator-2"}})
        elif len(written) > 1:
            api.objects.pop(LEASE, None)

    api.gate = hand_over
    ended = command(api, tmp_path, capsys, "console", "cache")
    assert ended.output == "http://localhost:4711/#shop/cache\n"
    first, *others = [line.split()[-2:] for line in calls.read_text().splitlines()]
    assert first == ["pod/operator-1", ":8081"]
    assert ["pod/operator-2", "4711:8081"] in others


@pytest.mark.parametrize(("words", "user"), [((), "admin"), (("--user", "app"), "app")])
def test_connect_logs_in_with_the_secret_of_a_listed_user(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    words: tuple[str, ...],
    user: str,
) -> None:
    stand_in(tmp_path, monkeypatch, 'echo "$@" >> "$0.log"; until [ "$1" = sh ]; do shift; done; exec "$@"')
    (tmp_path / "redoubt-cli").write_text('#!/bin/sh\necho "$REDISCLI_AUTH" "$@"\n')
    (tmp_path / "redoubt-cli").chmod(0o755)
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))  # The flag comes after `--`.
    shown: list[str] = []
    monkeypatch.setattr(os, "execv", lambda _, line: shown.append(subprocess.check_output(line, text=True)))
    api = FakeApi()
    users = [
        {"name": "app", "passwordSecretName": "app", "acl": ["~app:*", "+@all"]},
        {"name": "spiffe", "acl": ["cert=a:b", "~*", "+@all"]},
        {"name": "admin", "passwordSecretName": "admin", "acl": ["allkeys", "+@all"]},
    ]
    serving(api, auth={"defaultUser": "Disabled"}, users=users)
    data = {"previous-until-20200101T000000Z": b"old", "value": f"$sesame of {user}\n".encode()}
    encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
    api.put(f"/api/v1/namespaces/shop/secrets/{user}", {"data": encoded})
    assert command(api, tmp_path, capsys, "connect", "cache", "--", *words, "PING").status == 0
    assert shown[0].startswith(f"$sesame of {user} ") and f" --user {user} PING" in shown[0]
    calls = (tmp_path / "kubectl.log").read_text()
    assert "sesame" not in calls and not Path(calls.splitlines()[0].split()[-1]).exists()
