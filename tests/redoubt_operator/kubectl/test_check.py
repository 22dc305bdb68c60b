"""`kubectl redoubt check -f` without a cluster. tests/e2e/test_predictions.py has a cluster."""

import json
import re

import pytest

from redoubt_operator.kubectl.check.admission import claim_usage, exceeded_quota
from redoubt_operator.kubectl.check.remote_observer import _member
from redoubt_operator.kubectl.check.risks import RISKS
from redoubt_operator.model.observation import KnownNode, Pod
from redoubt_operator.plan.rollout.quota_usage import pod_usage
from tests.charts.installation import ROOT, resource
from tests.redoubt_operator.kubectl_command import called

SAMPLES = ROOT / "manifests/samples"
NO_DEFAULT = {"auth": {"defaultUser": "Disabled"}}


@pytest.fixture
def check(tmp_path, capsys, monkeypatch):
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "none"))

    def run(given, *flags):
        text = given if isinstance(given, str) else json.dumps(resource("demo", "shop", given))
        (tmp_path / "demo.yaml").write_text(text)
        return called(("check", "-f", str(tmp_path / "demo.yaml"), *flags), capsys)

    return run


def risks(ended):
    return set(re.findall(r"Risk \((.*?)\)", ended.output))


def sized(size):
    return {"storage": {"size": size}, "resources": {"limits": {"memory": "1Gi"}}}


def test_every_sample_is_valid(check):
    ended = check({}, "-f", str(SAMPLES))
    assert (ended.status, ended.errors) == (0, ""), ended.output


def test_the_production_sample_lacks_only_what_its_comments_ask_for(check):
    sample = (SAMPLES / "production.yaml").read_text()
    ended = check(sample, "--strict")
    assert (ended.status, risks(ended)) == (1, {"image", "backups"})
    schedule = "---\nkind: RedoubtBackupSchedule\nspec: {backup: {clusterName: production}, suspend: %s}"
    assert check(sample + schedule % "false", "--strict", "--ignore", "image").status == 0
    assert risks(check(f"{sample}  image: server:1\n{schedule % 'true'}")) == {"backups"}


def test_every_risk_can_occur_and_is_documented(check):
    careless = {
        "replicasPerShard": 0,
        "storage": {"size": "1Gi", "reclaim": "Delete"},
        "auth": {"enabled": False},
    }
    found = risks(check({"update": {"surge": False}})) | risks(check(careless))
    assert found | risks(check(sized("10Mi") | NO_DEFAULT)) == {one.name for one in RISKS}
    assert "surge" not in risks(check({}))
    page = (ROOT / "docs/reference/kubectl.md").read_text()
    assert all(f"`{one.name}`" in page and "spec." in one.remedy for one in RISKS)


@pytest.mark.parametrize(
    ("spec", "is_advised"),
    [
        ({"topology": "Replicated"}, True),
        ({"topology": "Replicated", "standalone": True}, False),
        ({}, False),
    ],
)
def test_standalone_is_advised_for_a_new_replicated_cluster(check, spec, is_advised):
    assert ("set spec.standalone to true" in check(spec).output) is is_advised


def test_a_volume_is_compared_with_the_memory_limit(check):
    assert risks(check(sized("10Mi"))) - risks(check(sized("10Gi"))) == {"volume-size"}
    assert "volume-size" not in risks(check(sized("10Mi") | {"persistence": {"mode": "none"}}))


@pytest.mark.parametrize(("mode", "enough_mib"), [("rdb", 256), ("aof", 384)])
def test_a_volume_needs_room_for_every_file_of_a_full_server(check, mode, enough_mib):
    def is_small(size_mib):
        spec = {"resources": {"limits": {"memory": "128Mi"}}, "persistence": {"mode": mode}}
        return "volume-size" in risks(check(spec | {"storage": {"size": f"{size_mib}Mi"}}))

    assert (is_small(enough_mib - 1), is_small(enough_mib)) == (True, False)


def test_a_disabled_default_user_needs_another_user(check):
    assert "users" in risks(check(NO_DEFAULT))
    assert "users" not in risks(check(NO_DEFAULT | {"users": [{"name": "app", "passwordSecretName": "app"}]}))
    files = (
        json.dumps(resource("demo", "shop", NO_DEFAULT)) + "\n---\nkind: RedoubtUser\nspec: {clusterName: %s}"
    )
    assert ["users" in risks(check(files % name)) for name in ("demo", "other")] == [False, True]


@pytest.mark.parametrize(
    ("name", "used", "hard", "fitting"),
    [
        ("pods", "2", "5", 3),
        ("limits.memory", "512Mi", "1Gi", 1),
        ("cpu", "200m", "0.5", 2),
        ("fast.storageclass.storage.k8s.io/requests.storage", "2Gi", "6Gi", 4),
    ],
)
def test_a_quota_must_have_room_for_all_added_members(name, used, hard, fitting):
    resources = {"requests": {"cpu": "75m"}, "limits": {"memory": "150Mi"}}
    usage = pod_usage({"spec": {"containers": [{"resources": resources}] * 2}})
    usage |= claim_usage(
        {"spec": {"storageClassName": "fast", "resources": {"requests": {"storage": "1Gi"}}}}
    )
    quota = {"metadata": {"name": "all"}, "spec": {}, "status": {"hard": {name: hard}, "used": {name: used}}}
    assert not exceeded_quota([quota], usage, fitting, {})
    assert f"{name} is at {used} of {hard}" in exceeded_quota([quota], usage, fitting + 1, {})
    assert not exceeded_quota([quota | {"spec": {"scopes": ["BestEffort"]}}], usage, fitting + 1, {})


def test_a_cache_needs_neither_volumes_nor_backups(check):
    assert risks(check({})) - risks(check({"memory": {"evictionPolicy": "allkeys-lru"}})) == {
        "storage",
        "backups",
    }


@pytest.mark.parametrize(
    ("given", "cause"),
    [
        ({"shard": 3}, "spec.shard: unknown field. Did you mean shards?"),
        ({"shards": 0}, "spec.shards: expected a whole number"),
        ({"tls": {"mode": False}}, "spec.tls.mode: expected the type string"),
        ({"storage": {}}, "spec.storage.size: required"),
        ({"users": [None]}, "spec.users[0]"),
        ({"topology": "Replicated", "shards": 2}, "spec.shards"),
        ({"resources": {"limits": {"memory": "512m"}}}, "Write 512Mi"),
        ({"resources": {"limits": {"memory": "16Mi"}}}, "at least 64Mi"),
        ({"config": {"port": 1}}, "Remove spec.config.port"),
        ("kind: RedoubtCluster", "apiVersion: expected"),
        ("{kind: RedoubtCluster, apiVersion: redoubt.dev/v1alpha1, metadata: 1}", "spec: required"),
        ("kind: Pod", "no RedoubtCluster found"),
        ("a: [", "cannot read"),
    ],
)
def test_a_mistake_fails_with_its_cause(check, given, cause):
    ended = check(given)
    assert ended.status == 1 and cause in ended.output + ended.errors


@pytest.mark.parametrize("words", ["", "demo -f a.yaml", "demo --offline", "demo --ignore typo"])
def test_wrong_arguments_are_a_usage_error(capsys, words):
    assert called(("check", *words.split()), capsys).status == 2


def test_a_member_reports_its_dataset_without_buffers_and_its_highest_database():
    metrics = (
        "redis_memory_used_bytes 900\nredis_mem_not_counted_for_eviction_bytes 200\n"
        'redis_db_keys{db="db3"} 5\nredis_db_keys{db="db7"} 0\n'
    )
    node = KnownNode("id", "127.0.0.1", 6379, 16379, ("master",), "", 1, True)
    status = _member(Pod("demo-0-0", "uid", "1", 0, 0), node, (node,), metrics, 16).status
    assert (status.dataset_bytes, status.keys, status.highest_database) == (700, 5, 3)
