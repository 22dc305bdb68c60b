"""What the guide for an application's chart promises, on the cluster that the guide creates."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from devcluster.deployment import TIMEOUT_S, Deployment, Platform
from tests.charts.installation import ROOT, parsed, resource
from tests.charts.test_manual_yaml import yaml_blocks
from tests.e2e.airflow import running_airflow
from tests.e2e.conftest import created, wait_for_reconciles
from tests.e2e.reverting import master, plugin

pytestmark = pytest.mark.cluster

GUIDE = (ROOT / "docs/how-to/replace-chart-redis.md").read_text()
[MANIFEST] = [one for _, block in yaml_blocks(GUIDE) for one in parsed(block)]
SPEC: dict[str, Any] = MANIFEST["spec"]
EVENTS = "notify-keyspace-events"


@pytest.fixture(scope="module")
def cluster(platform: Platform) -> Iterator[Deployment]:
    with created(platform, MANIFEST["metadata"]["name"], **SPEC) as one:
        yield one


def checked(cluster: Deployment, spec: dict[str, Any]) -> str:
    return plugin(
        cluster, "check", "-f", "-", manifest=resource(cluster.name, cluster.namespace, spec)
    ).stdout


def test_check_warns_only_before_standalone_changes(cluster: Deployment) -> None:
    assert "spec.standalone" not in checked(cluster, SPEC)
    assert "spec.standalone no longer hides" in checked(cluster, SPEC | {"standalone": False})


def test_a_config_set_is_reported_until_the_spec_keeps_it(cluster: Deployment) -> None:
    def warnings() -> list[str]:
        return list(cluster.status("warnings"))

    master(cluster).config_set(EVENTS, "Egx")
    wait_for_reconciles(cluster, 1)
    cluster.wait_until(warnings, TIMEOUT_S, "the status has a warning")
    [warning] = warnings()
    assert f"spec.config.{EVENTS}" in warning and f"Warning: {warning}" in GUIDE
    assert warning in plugin(cluster, "check", cluster.name).stdout

    cluster.apply(**SPEC, config={EVENTS: "Egx"})
    cluster.wait_settled()
    assert warnings() == []
    assert {cluster.client(host).config_get(EVENTS)[EVENTS] for host, _ in cluster.addresses()} == {"gxE"}


def test_the_api_server_checks_the_additional_keys_of_a_user(platform: Platform) -> None:
    def submit(keys: dict[str, str]) -> str:
        spec = {"clusterName": "shop", "acl": ["+get"], "connectionKeys": keys}
        user = resource("shop", "default", spec) | {"kind": "RedoubtUser"}
        return platform.kubectl("create", "--dry-run=server", "-f", "-", input=json.dumps(user))

    assert "created" in submit({"REDIS_URL": "$(uri)/1", "ca.pem": "$(ca.crt)"})
    for keys in ({"password": "$(uri)"}, {"a/b": "$(uri)"}, {"REDIS_PASSWORD": "password"}):
        with pytest.raises(RuntimeError, match="connectionKeys"):
            submit(keys)


@pytest.mark.proof
@pytest.mark.timeout(1800)
def test_airflow_runs_every_task_through_a_killed_master_and_a_switchover(
    cluster: Deployment, tmp_path: Path
) -> None:
    # The chart passes the key `connection` of this Secret as AIRFLOW__CELERY__BROKER_URL.
    secret = GUIDE.partition("`data.brokerUrlSecretName=")[2].partition("`")[0]
    data = {key: value.decode() for key, value in cluster.read_secret(secret).items()}
    # The test runs outside the cluster's DNS.
    broker_url = data["connection"].replace(data["host"], cluster.service_ip())

    def queued() -> int:
        return int(cluster.client(cluster.service_ip()).llen("default"))

    def kill() -> None:
        cluster.kill_master(0, TIMEOUT_S)

    def switch_over() -> None:
        assert plugin(cluster, "switchover", cluster.name, "0").returncode == 0

    with running_airflow(tmp_path, broker_url) as airflow:
        for run, disrupt in (("kill", kill), ("switchover", switch_over)):
            airflow.trigger(run)
            cluster.wait_until(
                lambda run=run: airflow.started(run) and queued() > 0, TIMEOUT_S, "tasks run and tasks wait"
            )
            before = cluster.master_of(0)["metadata"]["name"]
            disrupt()
            cluster.wait_settled()
            assert cluster.master_of(0)["metadata"]["name"] != before
            assert queued() > 0, "the new master has the waiting tasks"
            airflow.release(run)
            cluster.wait_until(
                lambda run=run: airflow.state(run) in ("success", "failed"), 600, "the run ends"
            )
            assert (airflow.state(run), sorted(airflow.started(run))) == ("success", airflow.tasks)
