"""The charts render what manifests/ says, and values that cannot be right are refused by the schema.

No cluster is needed, but helm is, which comes from the toolchain of devcluster: so the mark.
"""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from devcluster import toolchain
from redoubt_operator.model.names import ANNOTATION_METRICS_SCHEME, PORT_EXTERNAL
from redoubt_operator.telemetry.metrics import Metrics
from tests.charts.installation import CLUSTER_CHART, OPERATOR_CHART, ROOT, SYSTEM, Json, documents, parsed
from tests.test_pages import anchors

pytestmark = pytest.mark.cluster

Render = Callable[..., list[Json]]
REGISTRY = "registry.example.com/redoubt"
LEVEL = "pod-security.kubernetes.io/enforce"
DIGEST = "sha256:" + "0" * 64
OF_HELM = ("helm.sh/chart", "app.kubernetes.io/managed-by", "helm.sh/resource-policy")


def comparable(objects: list[Json]) -> dict[str, Json]:
    """Objects by kind and name, without what only Helm writes."""
    found = {}
    for one in objects:
        metadata = one["metadata"]
        for part in ("labels", "annotations"):
            kept = {key: value for key, value in (metadata.get(part) or {}).items() if key not in OF_HELM}
            metadata.pop(part, None)
            if kept:
                metadata[part] = kept
        if one["kind"] == "CustomResourceDefinition":
            metadata.pop("namespace", None)
        key = f"{one['kind']}/{metadata['name']}"
        assert key not in found, f"{key} is there twice"
        found[key] = one
    return found


def kustomized(folder: Path = ROOT / "manifests") -> list[Json]:
    """What `kubectl apply -k` applies."""
    kubectl = toolchain.binaries()["kubectl"]
    done = subprocess.run([kubectl, "kustomize", str(folder)], capture_output=True, text=True, check=True)
    return parsed(done.stdout)


def test_the_operator_chart_renders_the_same_objects_as_the_manifests(render: Render) -> None:
    manifests = comparable(kustomized())
    # helm makes the namespace itself (--create-namespace); it cannot be part of a release that lives in it.
    del manifests[f"Namespace/{SYSTEM}"]
    charted = comparable(render(OPERATOR_CHART, "redoubt-operator"))
    assert sorted(charted) == sorted(manifests)
    for key, manifest in manifests.items():
        assert charted[key] == manifest, key


def test_no_gitops_tool_may_prune_or_delete_a_crd(render: Render) -> None:
    objects = render(OPERATOR_CHART, "redoubt-operator")
    found = [one["metadata"]["annotations"] for one in objects if one["kind"] == "CustomResourceDefinition"]
    protection = {
        "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
        "kustomize.toolkit.fluxcd.io/prune": "disabled",
        "helm.sh/resource-policy": "keep",
    }
    assert found == [protection] * 4


def test_the_release_manifest_equals_the_documented_kustomize_overlay(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "manifests", tmp_path / "manifests")
    [kustomization] = documents("getting-started/installation.md")
    (tmp_path / "kustomization.yaml").write_text(yaml.safe_dump(kustomization))
    shown = comparable(kustomized(tmp_path))
    [container] = shown["Deployment/redoubt-operator"]["spec"]["template"]["spec"]["containers"]
    assert container["image"].startswith(f"{REGISTRY}/redoubt-operator:")
    assert f"{REGISTRY}/redoubt-server:" in container["env"][-1]["value"]

    subprocess.run([ROOT / "tools" / "charts", tmp_path / "dist", REGISTRY], check=True)
    text = (tmp_path / "dist" / "install.yaml").read_text()
    assert "Helm" not in text
    released = comparable(parsed(text))
    # Of the namespace only the security level matters; the other labels are kustomize's.
    levels = [found.pop(f"Namespace/{SYSTEM}")["metadata"]["labels"][LEVEL] for found in (released, shown)]
    assert levels == ["restricted"] * 2
    assert released == shown


@pytest.mark.parametrize(
    "sample", sorted((ROOT / "manifests" / "samples").glob("*.yaml")), ids=lambda p: p.stem
)
def test_the_cluster_chart_renders_each_sample(render: Render, sample: Any) -> None:
    [manifest] = yaml.safe_load_all(sample.read_text())
    rendered = render(CLUSTER_CHART, manifest["metadata"]["name"], "default", **manifest["spec"])
    del rendered[0]["metadata"]["namespace"]
    assert comparable(rendered) == comparable([manifest])


def test_names_that_look_like_other_yaml_types_stay_strings(render: Render) -> None:
    rendered = render(CLUSTER_CHART, "no", "2027", networkPolicy={"enabled": True})
    assert [(one["metadata"]["name"], one["metadata"]["namespace"]) for one in rendered] == [
        ("no", "2027")
    ] * 2


def test_the_policy_of_the_bus_is_the_same_from_chart_and_manifest(render: Render) -> None:
    values = {"networkPolicy": {"clusterNamespaces": ["shop"]}}
    charted = comparable(render(OPERATOR_CHART, "redoubt-operator", **values))
    [manifest] = yaml.safe_load_all((ROOT / "manifests" / "bus-policy.yaml").read_text())
    policy = charted["NetworkPolicy/redoubt-operator-bus"]
    assert policy["metadata"]["namespace"] == "shop"
    assert policy["spec"] == manifest["spec"]


def test_a_policy_closes_the_bus_of_one_cluster_to_all_but_its_members(render: Render) -> None:
    clients = [{"namespaceSelector": {"matchLabels": {"team": "shop"}}}]
    rendered = render(CLUSTER_CHART, "cache", "shop", networkPolicy={"enabled": True, "clients": clients})
    policy = comparable(rendered)["NetworkPolicy/cache"]["spec"]
    members = {"matchLabels": {"redoubt.dev/cluster": "cache"}}
    operators = {
        "namespaceSelector": {},
        "podSelector": {"matchLabels": {"app.kubernetes.io/name": "redoubt-operator"}},
    }
    ports = [{"port": port, "protocol": "TCP"} for port in (6379, 26379, 4143, 15008)]
    backups = {"podSelector": {"matchLabels": {"app.kubernetes.io/name": "redoubt-backup"}}}
    assert policy == {
        "podSelector": members,
        "policyTypes": ["Ingress"],
        "ingress": [
            {"from": [{"podSelector": members}]},
            {"ports": ports, "from": [*clients, operators, backups]},
            {"ports": [{"port": 9121, "protocol": "TCP"}]},
        ],
    }


def test_the_bus_policies_admit_external_clients(render: Render) -> None:
    [manifest] = yaml.safe_load_all((ROOT / "manifests" / "bus-policy.yaml").read_text())
    values = {"networkPolicy": {"enabled": True}, "expose": {"type": "NodePort"}}
    charted = comparable(render(CLUSTER_CHART, "cache", "shop", **values))["NetworkPolicy/cache"]
    for policy in (manifest, charted):
        open_rules = [rule for rule in policy["spec"]["ingress"] if "from" not in rule]
        assert PORT_EXTERNAL in {port["port"] for rule in open_rules for port in rule["ports"]}


@pytest.mark.parametrize(
    "replicas, available, is_there",
    [
        *[(2, 1, True), (1, 1, False), (3, 3, False)],
        *[(2, "50%", True), (1, "50%", False), (2, "51%", False), (3, "60%", True), (3, "100%", False)],
    ],
)
def test_the_operators_budget_lets_drains_end(
    render: Render, replicas: int, available: int | str, is_there: bool
) -> None:
    budget = {"minAvailable": available}
    rendered = render(OPERATOR_CHART, "redoubt-operator", replicas=replicas, podDisruptionBudget=budget)
    assert ("PodDisruptionBudget" in {one["kind"] for one in rendered}) is is_there


def test_watched_namespaces_get_roles_instead_of_a_cluster_role(render: Render) -> None:
    everywhere = comparable(render(OPERATOR_CHART, "redoubt-operator"))
    rules = everywhere["ClusterRole/redoubt-operator"]["rules"]
    rendered = render(OPERATOR_CHART, "redoubt-operator", watchNamespaces=["a", "b"], watchNodes=False)
    roles = [
        one for one in rendered if one["kind"] == "Role" and one["metadata"]["name"].endswith("-clusters")
    ]
    assert {one["metadata"]["namespace"]: one["rules"] for one in roles} == {"a": rules, "b": rules}
    assert not [one for one in rendered if one["kind"].startswith("ClusterRole")]
    [deployment] = [one for one in rendered if one["kind"] == "Deployment"]
    environment = deployment["spec"]["template"]["spec"]["containers"][0]["env"]
    assert {"name": "REDOUBT_WATCH_NAMESPACES", "value": "a,b"} in environment
    assert {"name": "REDOUBT_WATCH_NODES", "value": "no"} in environment


def test_the_operators_user_can_be_left_to_the_platform(render: Render) -> None:
    nobody = {"runAsUser": None, "runAsGroup": None}
    rendered = render(OPERATOR_CHART, "redoubt-operator", podSecurityContext=nobody)
    [deployment] = [one for one in rendered if one["kind"] == "Deployment"]
    assert deployment["spec"]["template"]["spec"]["securityContext"] == {
        "runAsNonRoot": True,
        "seccompProfile": {"type": "RuntimeDefault"},
    }


def test_every_value_reaches_the_operators_pods(render: Render) -> None:
    values: Json = {
        "image": {
            "registry": "r.example.com/x",
            "repository": "op",
            "digest": DIGEST,
            "pullPolicy": "Always",
        },
        "imagePullSecrets": [{"name": "pull"}, {"name": "other"}],
        "replicas": 3,
        "logLevel": "debug",
        "console": {"enabled": False},
        "resources": {"limits": {"memory": "1Gi"}},
        "extraLabels": {"team": "data"},
        "podLabels": {"tier": "system"},
        "podAnnotations": {"a": "b"},
        "affinity": {"nodeAffinity": {}},
        "tolerations": [{"operator": "Exists"}],
        "nodeSelector": {"kubernetes.io/os": "linux"},
        "priorityClassName": "system-cluster-critical",
        "extraEnv": [{"name": "HTTPS_PROXY", "value": "http://proxy"}],
        "serviceAccount": {"create": False, "name": "given"},
    }
    rendered = comparable(render(OPERATOR_CHART, "redoubt-operator", **values))
    assert not [key for key in rendered if key.startswith("ServiceAccount/")]
    assert all(one["metadata"]["labels"]["team"] == "data" for one in rendered.values())
    deployment = rendered["Deployment/redoubt-operator"]["spec"]
    template, pod = deployment["template"], deployment["template"]["spec"]
    [container] = pod["containers"]
    assert deployment["replicas"] == 3
    assert template["metadata"]["labels"].items() >= {"team": "data", "tier": "system"}.items()
    assert template["metadata"]["annotations"] == {
        "a": "b",
        "cluster-autoscaler.kubernetes.io/safe-to-evict": "true",
    }
    assert container["image"] == f"r.example.com/x/op@{DIGEST}"
    assert container["imagePullPolicy"] == "Always"
    assert container["resources"]["limits"] == {"memory": "1Gi"}
    assert {"name": "REDOUBT_LOG_LEVEL", "value": "debug"} in container["env"]
    assert {"name": "REDOUBT_CONSOLE_PORT", "value": "0"} in container["env"]
    assert {"name": "REDOUBT_IMAGE_PULL_SECRETS", "value": "pull,other"} in container["env"]
    assert container["env"][-1] == {"name": "HTTPS_PROXY", "value": "http://proxy"}
    assert pod["serviceAccountName"] == "given"
    for field in ("imagePullSecrets", "affinity", "tolerations", "nodeSelector", "priorityClassName"):
        assert pod[field] == values[field]


@pytest.mark.parametrize(
    "chart, values, said",
    [
        (OPERATOR_CHART, {"watchNamespace": ["a"]}, "watchNamespace"),
        (OPERATOR_CHART, {"image": {"tags": "1"}}, "tags"),
        (OPERATOR_CHART, {"replicas": "2"}, "replicas"),
        (OPERATOR_CHART, {"logLevel": "loud"}, "logLevel"),
        (OPERATOR_CHART, {"prometheusRule": {"runbookUrl": "docs/troubleshooting/alerts.md"}}, "runbookUrl"),
        (OPERATOR_CHART, {"dashboards": {"labels": {"grafana_dashboard": 1}}}, "grafana_dashboard"),
        (CLUSTER_CHART, {"replicas": 1}, "replicas"),
        (CLUSTER_CHART, {"shards": 0}, "shards"),
        (CLUSTER_CHART, {"memory": {"evictionPolicy": "lru"}}, "evictionPolicy"),
        (CLUSTER_CHART, {"config": {"maxclients": [100]}}, "maxclients"),
        (CLUSTER_CHART, {"config": {"max_clients": 100}}, "max_clients"),
        (CLUSTER_CHART, {"storage": {"reclaim": "Keep", "size": "1Gi"}}, "reclaim"),
        (CLUSTER_CHART, {"storage": {"className": "fast"}}, "size"),
        (CLUSTER_CHART, {"name": "Cache"}, "name"),
    ],
)
def test_values_that_cannot_be_right_are_refused(render: Render, chart: Any, values: Json, said: str) -> None:
    with pytest.raises(ValueError, match=said):
        render(chart, "release", **values)


def expressions(rendered: list[Json]) -> Iterator[Json]:
    [rule] = [one for one in rendered if one["kind"] == "PrometheusRule"]
    for group in rule["spec"]["groups"]:
        yield from group["rules"]


def test_alerts_speak_of_metrics_that_the_operator_has(render: Render) -> None:
    metrics = Metrics()
    metrics.watch_queue(lambda: 0, lambda: 0)
    metrics.watch_pods(lambda: ())
    known = {
        f"{family.name}_total" if family.type == "counter" else family.name
        for family in metrics.registry.collect()
    }
    values = {"enabled": True, "labels": {"release": "prometheus"}, "alertLabels": {"team": "data"}}
    alerts = list(expressions(render(OPERATOR_CHART, "redoubt-operator", prometheusRule=values)))
    assert len({alert["alert"] for alert in alerts}) == len(alerts) >= 8
    for alert in alerts:
        used = set(re.findall(r"\b(?:redoubt|redis)_\w+", alert["expr"]))
        assert used and used <= known, alert["alert"]
        assert alert["labels"]["team"] == "data" and alert["labels"]["severity"] in {
            "info",
            "warning",
            "critical",
        }
        assert {"summary", "description"} == set(alert["annotations"])


def test_alerts_link_their_sections_where_the_address_of_the_page_is_known(render: Render) -> None:
    address = "https://git.example.com/redoubt/blob/main/docs/troubleshooting/alerts.md"
    values = {"enabled": True, "runbookUrl": address}
    alerts = list(expressions(render(OPERATOR_CHART, "redoubt-operator", prometheusRule=values)))
    assert {frozenset(alert["annotations"]) for alert in alerts} == {
        frozenset({"summary", "description", "runbook_url"})
    }
    links = [alert["annotations"]["runbook_url"].split("#") for alert in alerts]
    assert {page for page, _ in links} == {address}
    assert {anchor for _, anchor in links} == anchors(ROOT / "docs" / "troubleshooting/alerts.md") - {
        "alert-runbooks"
    }


def test_dashboards_have_the_grafana_sidecar_label(render: Render) -> None:
    name = "ConfigMap/redoubt-operator-dashboards"
    assert name not in comparable(render(OPERATOR_CHART, "redoubt-operator"))
    rendered = comparable(render(OPERATOR_CHART, "redoubt-operator", dashboards={"enabled": True}))[name]
    files = sorted((OPERATOR_CHART / "files" / "dashboards").iterdir())
    assert rendered["data"] == {path.name: path.read_text() for path in files}
    assert rendered["metadata"]["labels"]["grafana_dashboard"] == "1"
    assert "annotations" not in rendered["metadata"]


def test_label_and_folder_of_the_dashboards_can_be_others(render: Render) -> None:
    folder = {"grafana_folder": "Redoubt"}
    values = {"enabled": True, "labels": {"grafana_dashboard": None, "shown": "yes"}, "annotations": folder}
    rendered = comparable(render(OPERATOR_CHART, "redoubt-operator", dashboards=values))
    metadata = rendered["ConfigMap/redoubt-operator-dashboards"]["metadata"]
    assert metadata["annotations"] == folder
    assert metadata["labels"]["shown"] == "yes" and "grafana_dashboard" not in metadata["labels"]


def test_prometheus_asks_pods_with_a_certificate_with_tls(render: Render) -> None:
    rendered = render(OPERATOR_CHART, "redoubt-operator", podMonitor={"enabled": True})
    [monitor] = [one for one in rendered if one["kind"] == "PodMonitor"]
    [endpoint] = monitor["spec"]["podMetricsEndpoints"]
    # How Prometheus writes the name of an annotation.
    annotation = re.sub(r"\W", "_", ANNOTATION_METRICS_SCHEME)
    assert endpoint["relabelings"] == [
        {
            "sourceLabels": [f"__meta_kubernetes_pod_annotation_{annotation}"],
            "regex": "https",
            "targetLabel": "__scheme__",
            "replacement": "https",
        }
    ]
    assert endpoint["tlsConfig"] == {"insecureSkipVerify": True}


def test_the_schema_of_values_is_closed_everywhere() -> None:
    def described(schema: Json, path: str) -> Iterator[tuple[str, Json]]:
        yield path, schema
        for name, field in schema.get("properties", {}).items():
            yield from described(field, f"{path}.{name}")

    for chart in (OPERATOR_CHART, CLUSTER_CHART):
        for path, schema in described(json.loads((chart / "values.schema.json").read_text()), chart.name):
            if "properties" in schema:
                assert schema["additionalProperties"] is False, path


def test_the_default_values_and_the_schema_have_the_same_keys() -> None:
    values = yaml.safe_load((OPERATOR_CHART / "values.yaml").read_text())
    schema = json.loads((OPERATOR_CHART / "values.schema.json").read_text())
    assert set(values) | {"global"} == set(schema["properties"])


PAGES_WITH_HELM = ("getting-started/installation.md", "how-to/monitoring.md", "how-to/upgrade.md")


def printed_installations() -> set[str]:
    """Return the documented Helm commands that use a chart from the checkout, each on one line."""
    found = set()
    for page in (*(ROOT / "docs" / name for name in PAGES_WITH_HELM), *(ROOT / "charts").glob("*/README.md")):
        lines = page.read_text().replace("\\\n", " ")
        commands = re.findall(r"^helm (?:install|upgrade|template) (?!.*oci://)[^|\n]*", lines, re.MULTILINE)
        assert commands, page
        found |= set(commands)
    return found


@pytest.mark.parametrize("command", sorted(printed_installations()))
def test_every_printed_installation_renders(command: str, helm: str) -> None:
    command = re.sub(r"^helm \w+", f"{helm} template", command)
    command = re.sub(r" --(?:reset-then-)?reuse-values", "", command)  # only `helm upgrade` has these
    variables = {"R": REGISTRY, "VERSION": "0.1.0"}
    done = subprocess.run(["bash", "-ec", command], cwd=ROOT, env=variables, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
    assert "kind:" in done.stdout


def test_every_printed_upgrade_keeps_the_values_of_the_release() -> None:
    upgrades = [command for command in printed_installations() if command.startswith("helm upgrade")]
    assert upgrades
    assert [command for command in upgrades if "reuse-values" not in command] == []
