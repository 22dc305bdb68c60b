"""The API server and the cluster chart accept YAML as people write it, and explain common mistakes."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator

import pytest

from devcluster.deployment import is_established
from devcluster.pytest_plugin import new_namespace
from redoubt_operator.model.names import GROUP
from redoubt_operator.resource.codegen.crd import crd
from redoubt_operator.resource.reserved_directives import RESERVED
from redoubt_operator.resource.spec import ClusterSpec, read_spec
from tests.charts.installation import CLUSTER_CHART, Installed, Json

pytestmark = pytest.mark.cluster

# No operator acts on a copy of the CRD in another API group.
COPY = "copy.example.com"
Apply = Callable[..., Json]


def crd_copy() -> Json:
    """Return the CRD with one more version, which validates nothing and stands for an earlier release."""
    copy = crd()
    copy["metadata"]["name"] = f"copies.{COPY}"
    copy["spec"] |= {"group": COPY, "names": {"kind": "Copy", "plural": "copies"}}
    anything = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    copy["spec"]["versions"].append({"name": "v0", "served": True, "storage": False, "schema": anything})
    return copy


@pytest.fixture(scope="module")
def apply(bare: Installed) -> Iterator[Apply]:
    """Apply YAML text, and return the stored spec."""
    kubectl = bare.cluster.kubectl
    bare.apply(crd_copy(), "--server-side")
    bare.cluster.wait_until(lambda: is_established(bare.cluster, f"copies.{COPY}"), message="the CRD")
    for namespace in new_namespace(bare.cluster):

        def applied(text: str, *options: str, namespace: str = namespace) -> Json:
            stored = kubectl("apply", "-n", namespace, "-o", "json", "-f", "-", *options, input=text)
            return dict(json.loads(stored)["spec"])

        yield applied
    kubectl("delete", f"crd/copies.{COPY}")


def manifest(name: str, spec: str, version: str = "v1alpha1") -> str:
    return f"apiVersion: {COPY}/{version}\nkind: Copy\nmetadata: {{name: {name}}}\nspec: {{{spec}}}"


@pytest.mark.parametrize("side", ["false", "true"])
def test_unquoted_values_mean_the_same_as_quoted_values(apply: Apply, side: str) -> None:
    text = (
        "resources: {limits: {cpu: 0.5, memory: 1288490188800m, example.com/device: 1}}, "
        "config: {maxclients: 5000, lazyfree-lazy-expire: yes, rdbcompression: no}"
    )
    spec = read_spec(apply(manifest(f"plain-{side}", text), f"--server-side={side}"))
    assert isinstance(spec, ClusterSpec)
    assert spec.resources.limits == {"cpu": "0.5", "memory": "1288490188800m", "example.com/device": "1"}
    assert spec.config == {"maxclients": "5000", "lazyfree-lazy-expire": "yes", "rdbcompression": "no"}


def test_the_chart_passes_unquoted_values_on(bare: Installed, apply: Apply) -> None:
    values = {
        "resources": {"limits": {"cpu": 0.5, "memory": 2**30, "example.com/device": 1}},
        "config": {"rdbcompression": True, "repl-backlog-size": 100_000_000},
    }
    text = bare.helm("template", "chart", str(CLUSTER_CHART), "--set=config.maxclients=5000", values=values)
    text = text.replace(GROUP, COPY).replace("RedoubtCluster", "Copy")
    spec = read_spec(apply(text, "--dry-run=server", namespace="default"))
    assert isinstance(spec, ClusterSpec)
    assert spec.resources.limits == {"cpu": "0.5", "memory": "1073741824", "example.com/device": "1"}
    assert spec.config == {"maxclients": "5000", "rdbcompression": "yes", "repl-backlog-size": "100000000"}


@pytest.mark.parametrize(
    ("spec", "error"),
    [
        ("resources: {limits: {memroy: 1Gi}}", "spec.resources.limits.*Write memory"),
        ("podTemplate: {resources: {requests: {cpus: 2}}}", "podTemplate.resources.requests.*or cpu"),
        ("resources: {requests: {memory: 512m}}", "spec.resources.requests.*512Mi"),
        ("resources: {limits: {memory: 1GB}}", "limits.memory.*1Gi or 1G instead of 1GB"),
        ("resources: {limits: {memory: -1Gi}}", "limits.memory.*must be a number"),
        ("storage: {size: 1GB}", "storage.size.*1Gi or 1G instead of 1GB"),
        ("config: {cluster-node-timeout: 1}", "cluster-node-timeout is managed by the operator"),
        ("config: {tls-auth-clients: no}, tls: {mode: Required}", "while TLS is enabled"),
        ('config: {save: "1 1\\nport 1"}', "spec.config.save"),
        ("config: {save: [1, 1]}", "spec.config.save"),
        ("config: {save: {after: 1}}", "spec.config.save"),
    ],
)
def test_a_mistake_is_refused_in_a_new_resource(apply: Apply, spec: str, error: str) -> None:
    with pytest.raises(RuntimeError, match=error):
        apply(manifest("new", spec))


@pytest.mark.parametrize("version", ["v1alpha1", "v1beta1"])
def test_every_reserved_directive_is_refused_by_name(apply: Apply, version: str) -> None:
    texts = [
        manifest(name, f"config: {{{name}: x, hz: 10, {RESERVED[-1]}: x}}", version) for name in RESERVED[:-1]
    ]
    texts.append(manifest("last", f"config: {{{RESERVED[-1]}: x}}", version))
    with pytest.raises(RuntimeError) as refusal:
        apply("\n---\n".join(texts))
    assert [name for name in RESERVED if f": {name} is managed" not in str(refusal.value)] == []


@pytest.mark.parametrize(
    ("name", "stored", "changed", "error"),
    [
        ("unit", "memory: 512m", "memory: 256m", "512Mi"),
        ("name", "memroy: 1Gi", "memroy: 2Gi", "Write memory"),
    ],
)
def test_a_stored_mistake_blocks_no_other_change(
    apply: Apply, name: str, stored: str, changed: str, error: str
) -> None:
    apply(manifest(name, f"resources: {{requests: {{{stored}}}}}", "v0"))
    assert apply(manifest(name, f"shards: 4, resources: {{requests: {{{stored}, cpu: 1}}}}"))["shards"] == 4
    with pytest.raises(RuntimeError, match=error):
        apply(manifest(name, f"resources: {{requests: {{{changed}}}}}"))
    assert apply(manifest(name, "shards: 4")) == {"shards": 4}
    with pytest.raises(RuntimeError, match=error):
        apply(manifest(name, f"resources: {{requests: {{{stored}}}}}"))
