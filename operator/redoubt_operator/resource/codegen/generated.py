"""Write all generated files: `python -m redoubt_operator.generated`.

    manifests/crd.yaml, charts/redoubt-operator/files/crd.yaml                   the RedoubtCluster CRD
    manifests/backup-crds.yaml, charts/redoubt-operator/files/backup-crds.yaml   the backup CRDs
    manifests/user-crd.yaml, charts/redoubt-operator/files/user-crd.yaml         the RedoubtUser CRD
    charts/redoubt-operator/files/rules.yaml               RBAC rules, from manifests/rbac.yaml
    charts/redoubt-operator/files/dashboards/              Grafana dashboards, from dashboards/
    charts/redoubt-cluster/values.schema.json              the spec as a schema for chart values
    docs/reference/api*.md                                 the API reference
    docs/reference/blockers.md                             the blockers, from model/blockers.py
    NetworkPolicies in manifests/ and in the charts        from model/network_flows.py
    docs/getting-started/installation.md                   only the table of those flows

tests/charts checks that the files are current. The chart's schema omits CEL rules and Kubernetes extensions,
which the API server enforces. Unlike the CRD, the chart's schema forbids unknown fields, so a misspelled
value fails `helm install` instead of being silently pruned.
"""

import json
from pathlib import Path
from typing import Any, Final

import yaml

from redoubt_operator.dashboards.cluster import cluster
from redoubt_operator.dashboards.fleet import fleet
from redoubt_operator.dashboards.member import member
from redoubt_operator.model import names
from redoubt_operator.resource.codegen import network_policies
from redoubt_operator.resource.codegen.api_reference import backup_reference, reference, user_reference
from redoubt_operator.resource.codegen.backup_crds import print_backup_crds
from redoubt_operator.resource.codegen.blocker_reference import blocker_reference
from redoubt_operator.resource.codegen.crd import NAME_MAX, Schema, print_crd, spec_schema
from redoubt_operator.resource.codegen.resource_schema import OPEN
from redoubt_operator.resource.codegen.user_crd import print_user_crd
from redoubt_operator.resource.config_mistakes import DIRECTIVE_NAME

KEPT: Final = (
    "type",
    "description",
    "enum",
    "minimum",
    "maximum",
    "minLength",
    "maxLength",
    "maxItems",
    "maxProperties",
    "pattern",
    "required",
)


def generated(root: Path) -> dict[Path, str]:
    """Map the path of each generated file below `root` to its content."""
    operator_chart, cluster_chart = root / "charts/redoubt-operator", root / "charts/redoubt-cluster"
    dashboards = {
        operator_chart / f"files/dashboards/{one['uid']}.json": json.dumps(one, indent=2) + "\n"
        for one in (fleet(), cluster(), member())
    }
    return {
        root / "manifests/crd.yaml": print_crd(),
        operator_chart / "files/crd.yaml": print_crd(),
        root / "manifests/user-crd.yaml": print_user_crd(),
        operator_chart / "files/user-crd.yaml": print_user_crd(),
        root / "manifests/backup-crds.yaml": print_backup_crds(),
        operator_chart / "files/backup-crds.yaml": print_backup_crds(),
        operator_chart / "files/rules.yaml": _rules(root / "manifests/rbac.yaml"),
        cluster_chart / "values.schema.json": json.dumps(values_schema(), indent=2) + "\n",
        root / "docs/reference/api.md": reference(),
        root / "docs/reference/api-backups.md": backup_reference(),
        root / "docs/reference/api-users.md": user_reference(),
        root / "docs/reference/blockers.md": blocker_reference(),
        **dashboards,
        **_network_files(root),
    }


def _network_files(root: Path) -> dict[Path, str]:
    installation = root / "docs/getting-started/installation.md"
    return {
        root / "manifests/network-policy.yaml": network_policies.operator_policy(),
        root / "charts/redoubt-operator/files/network-policy.yaml": network_policies.operator_policy(),
        root / "manifests/bus-policy.yaml": network_policies.bus_policy(),
        root / "charts/redoubt-operator/files/bus-policy.yaml": network_policies.bus_policy(),
        root / "manifests/default-deny/clusters.yaml": network_policies.cluster_allowances(),
        root / "manifests/default-deny/operator.yaml": network_policies.operator_allowances(),
        root / "charts/redoubt-cluster/files/ports.yaml": network_policies.cluster_chart_ports(),
        installation: network_policies.with_flow_table(installation.read_text()),
    }


def values_schema() -> Schema:
    """Return the values schema of charts/redoubt-cluster: the spec's fields and the chart's own values."""
    strings: Schema = {"type": "object", "additionalProperties": {"type": "string"}}
    properties: Schema = {
        "global": {"type": "object", "description": "Set by Helm for subcharts."},
        "enabled": {"type": "boolean", "description": "For the `condition` of a parent chart."},
        "name": {
            "type": "string",
            "maxLength": NAME_MAX,
            "pattern": "^([a-z]([-a-z0-9]*[a-z0-9])?)?$",
            "description": "Name of the RedoubtCluster. If empty, the release name is used.",
        },
        "labels": {**strings, "description": "Labels of the RedoubtCluster."},
        "annotations": {**strings, "description": "Annotations of the RedoubtCluster."},
        "networkPolicy": _network_policy(),
    }
    fields = _closed(spec_schema())["properties"]
    fields["config"]["propertyNames"] = {"pattern": DIRECTIVE_NAME}  # A CRD cannot express this.
    assert not properties.keys() & fields.keys(), "a field of the spec has the name of a value of the chart"
    return {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": f"Values of redoubt-cluster: one {names.KIND}",
        "type": "object",
        "additionalProperties": False,
        "properties": properties | fields,
    }


def _network_policy() -> Schema:
    peers: Schema = {"type": "array", "items": {"type": "object"}}
    return {
        "type": "object",
        "description": "NetworkPolicy for the members. Only members can reach the cluster bus.",
        "additionalProperties": False,
        "properties": {
            "enabled": {"type": "boolean"},
            "clients": {**peers, "description": "Peers allowed on the client port. Empty allows all."},
            "metrics": {**peers, "description": "Peers allowed on the metrics port. Empty allows all."},
        },
    }


def _closed(schema: Schema) -> Schema:
    """Convert an OpenAPI schema to a JSON Schema that forbids unknown properties."""
    if schema.get(OPEN) and "type" not in schema:
        return {"type": ["string", "number", "boolean"], "pattern": schema["pattern"]}
    if schema.get("x-kubernetes-int-or-string"):
        return {"anyOf": [{"type": "integer"}, {"type": "string", "pattern": schema["pattern"]}]}
    kept: Schema = {name: schema[name] for name in KEPT if name in schema}
    if "items" in schema:
        kept["items"] = _closed(schema["items"])
    if "memory" in schema.get("properties", {}) and schema.get(OPEN):
        # The API server explains mistakes in resources.
        kept["additionalProperties"] = {"type": ["string", "number"]}
    elif "properties" in schema:
        kept["properties"] = {name: _closed(field) for name, field in schema["properties"].items()}
        kept["additionalProperties"] = schema.get(OPEN, False)
    elif isinstance(more := schema.get("additionalProperties"), dict):
        kept["additionalProperties"] = _closed(more)
    return kept


def _rules(manifest: Path) -> str:
    """Return the rules of the ClusterRole `redoubt-operator`. The chart also uses them for Roles."""
    documents: list[Any] = list(yaml.safe_load_all(manifest.read_text()))
    [role] = [
        one
        for one in documents
        if one["kind"] == "ClusterRole" and one["metadata"]["name"] == "redoubt-operator"
    ]
    return "# Generated by `python -m redoubt_operator.generated` from manifests/rbac.yaml.\n" + str(
        yaml.safe_dump(role["rules"], sort_keys=False)
    )


def main() -> None:
    """Write every generated file that is missing or outdated."""
    for path, text in generated(Path.cwd()).items():
        if not path.exists() or path.read_text() != text:
            path.write_text(text)


if __name__ == "__main__":
    main()
