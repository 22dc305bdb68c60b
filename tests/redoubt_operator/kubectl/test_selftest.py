"""The self-test uses the user's settings, but nothing that leads to existing data, traffic or objects."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from redoubt_operator.kubectl.check.manifests import spec_errors
from redoubt_operator.kubectl.operations import Refused
from redoubt_operator.kubectl.selftest.command import selftest
from redoubt_operator.kubectl.selftest.temporary_spec import temporary_spec
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.kubectl_command import command

Capture = pytest.CaptureFixture[str]
SAMPLES = sorted((Path(__file__).parents[3] / "manifests" / "samples").glob("*.yaml"))
SERVICES = "/api/v1/namespaces/shop/services"


@pytest.mark.parametrize("sample", SAMPLES, ids=lambda path: path.stem)
def test_each_sample_yields_a_valid_spec_without_a_way_to_other_data(sample: Path) -> None:
    own = yaml.safe_load(sample.read_text())["spec"]
    spec = temporary_spec(own, None)
    assert spec_errors(spec.raw) == []
    assert spec.raw["replicasPerShard"] >= 1
    assert spec.raw.get("storage", {"reclaim": "Delete"})["reclaim"] == "Delete"
    for field in own.keys() & {"archive", "bootstrap", "sites", "expose", "hibernate", "maintenanceWindow"}:
        assert field not in spec.raw
        assert f"spec.{field}" in spec.untested


def test_shared_volumes_priorities_and_published_names_are_left_out() -> None:
    settings = {"name": "settings", "configMap": {"name": "settings"}}
    own = {
        "shards": 40,
        "podTemplate": {
            "priorityClassName": "critical",
            "nodeSelector": {"pool": "data"},
            "volumes": [settings, {"name": "logs", "persistentVolumeClaim": {"claimName": "logs"}}],
        },
        "objectMetadata": {
            "services": {"labels": {"team": "a"}, "annotations": {"dns": "redis.example.com"}}
        },
    }
    spec = temporary_spec(own, "fast")
    assert spec.raw == {
        "shards": 3,
        "replicasPerShard": 1,
        "podTemplate": {
            "nodeSelector": {"pool": "data"},
            "volumes": [settings, {"name": "logs", "emptyDir": {}}],
        },
        "objectMetadata": {"services": {"labels": {"team": "a"}}},
        "storage": {"size": "1Gi", "className": "fast", "reclaim": "Delete"},
    }
    assert spec.untested == (
        "spec.podTemplate.priorityClassName",
        "spec.objectMetadata.services.annotations",
        "spec.podTemplate.volumes[logs]",
    )


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("kind: ConfigMap", "expected one RedoubtCluster"),
        (
            "{apiVersion: redoubt.dev/v1alpha1, kind: RedoubtCluster, metadata: {name: a}, spec: {shard: 1}}",
            "spec.shard: unknown field",
        ),
    ],
)
def test_a_wrong_file_creates_nothing(tmp_path: Path, capsys: Capture, text: str, said: str) -> None:
    (tmp_path / "mine.yaml").write_text(text)
    api = FakeApi()
    ended = command(api, tmp_path, capsys, "selftest", "-f", str(tmp_path / "mine.yaml"))
    assert (ended.status, api.writes) == (1, [])
    assert said in ended.errors


def first_step(api: FakeApi, capsys: Capture, own: dict[str, Any]) -> dict[str, Any]:
    """Run the test against an API server without an operator."""

    async def scenario() -> None:
        async with serve(api) as kube:
            await selftest(kube, "shop", temporary_spec(own, None), 1, is_json=True)

    with pytest.raises(Refused, match="failed in step create"):
        run(scenario())
    steps = json.loads(capsys.readouterr().out)["steps"]
    assert {one["result"] for one in steps[1:-1]} == {"Skipped"}
    return dict(steps[0])


def has_created(api: FakeApi) -> bool:
    return any(verb == "POST" for verb, _ in api.writes)


@pytest.mark.parametrize(("selected", "is_refused"), [("cache", True), ("web", False)])
def test_pods_that_an_existing_service_would_select_are_not_created(
    capsys: Capture, selected: str, is_refused: bool
) -> None:
    api = FakeApi()
    api.put(f"{SERVICES}/legacy", {"metadata": {}, "spec": {"selector": {"app": selected}}})
    step = first_step(api, capsys, {"podTemplate": {"labels": {"app": "cache"}}})
    assert ("Service legacy" in step["message"], has_created(api)) == (is_refused, not is_refused)
    assert list(api.objects) == [f"{SERVICES}/legacy"]


def test_a_user_who_cannot_delete_the_cluster_creates_none(capsys: Capture) -> None:
    api = FakeApi()
    api.answers, api.words = [(403, {})], 'User "ada" cannot delete resource "redoubtclusters"'
    assert first_step(api, capsys, {})["causes"] == [api.words]
    assert not has_created(api)
