"""Validate the objects of docs/how-to/gitops.md and the charts' monitors against their projects' CRDs.

The CRDs come out of the projects' Go modules, fetched by Go itself, and are not kept in this repository.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from devcluster import golang
from devcluster.deployment import is_established
from tests.charts.installation import OPERATOR_CHART, Installed, Json, documents
from tests.programs import modules

pytestmark = pytest.mark.cluster

# The Go module of each API group, and the path of its CRDs.
MODULES = {
    "argoproj.io": (modules.ARGO_CD, "manifests/crds/application-crd.yaml"),
    "kustomize.toolkit.fluxcd.io": (modules.FLUX_KUSTOMIZE, "config/crd/bases"),
    "source.toolkit.fluxcd.io": (modules.FLUX_SOURCE, "config/crd/bases"),
    "helm.toolkit.fluxcd.io": (modules.FLUX_HELM, "config/crd/bases"),
}
OURS = [one for one in documents("how-to/gitops.md") if "/" in one["apiVersion"]]


def group(manifest: Json) -> str:
    return str(manifest["apiVersion"]).partition("/")[0]


def define(bare: Installed, module: str, *places: str) -> None:
    """Install the CRDs from these paths of a Go module."""
    root = golang.download_module(module)
    # Server-side, since the last-applied annotation of the larger ones would not fit.
    files = [option for place in places for option in ("-f", str(root / place))]
    for name in bare.cluster.kubectl("apply", "--server-side", "-o", "name", *files).split():
        bare.cluster.wait_until(
            lambda name=name: is_established(bare.cluster, name.partition("/")[2]),
            message=f"{name} is served",
        )


@pytest.mark.parametrize("api", sorted(MODULES))
def test_the_objects_of_the_page_are_accepted(bare: Installed, api: str) -> None:
    define(bare, *MODULES[api])
    objects = [one for one in OURS if group(one) == api]
    assert objects, api
    for manifest in objects:
        space = manifest["metadata"]["namespace"]
        bare.cluster.try_kubectl("create", "namespace", space)
        bare.apply(manifest, "--validate=strict")
        assert bare.cluster.get(f"{manifest['kind']}.{api}", manifest["metadata"]["name"], space)
        wrong = manifest | {"spec": manifest["spec"] | {"noSuchField": 1}}
        with pytest.raises(RuntimeError, match="noSuchField"):
            bare.apply(wrong, "--validate=strict")


def test_monitors_and_alerts_are_accepted_by_the_kinds_of_prometheus_operator(
    bare: Installed, render: Callable[..., list[Json]]
) -> None:
    place = "example/prometheus-operator-crd/monitoring.coreos.com_{}.yaml"
    kinds = ("servicemonitors", "podmonitors", "prometheusrules")
    define(bare, modules.PROMETHEUS_OPERATOR, *(place.format(kind) for kind in kinds))
    enabled = {"enabled": True, "labels": {"release": "prometheus"}}
    values = {"serviceMonitor": enabled, "podMonitor": enabled, "prometheusRule": enabled}
    rendered = render(OPERATOR_CHART, "redoubt-operator", "default", watchNamespaces=["shop"], **values)
    ours = [one for one in rendered if group(one) == "monitoring.coreos.com"]
    assert {one["kind"] for one in ours} == {"ServiceMonitor", "PodMonitor", "PrometheusRule"}
    for manifest in ours:
        assert manifest["metadata"]["labels"]["release"] == "prometheus"
        bare.apply(manifest, "--validate=strict")


def test_every_gitops_example_has_a_schema_of_the_documented_version() -> None:
    assert {group(one) for one in OURS} == set(MODULES)
    page = (Path(__file__).resolve().parents[2] / "docs" / "how-to/gitops.md").read_text()
    for module, _ in MODULES.values():
        assert module.partition("@v")[2] in page, f"docs/how-to/gitops.md names the version of {module}"
