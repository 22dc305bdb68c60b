"""Generate the CRD of RedoubtCluster from the typed spec.

`python -m redoubt_operator.crd` prints the CRD, and a test compares the output with manifests/crd.yaml.

All versions share one structural schema. The schema has no spec defaults, so the API server never modifies an
applied resource. CEL rules reject values that can never be valid. Errors that only the operator can detect
set the Stalled condition.

`kubectl apply` stores the whole CRD in an annotation of at most 256 KiB, and each version repeats the schema.
Descriptions are two fifths of a schema, so only the preferred version has them. `kubectl explain` reads that
version. A test keeps the CRD below 85% of the limit.

Source: Kubernetes documentation, "Extend the Kubernetes API with CustomResourceDefinitions".
"""

import sys
from copy import deepcopy
from dataclasses import Field, is_dataclass
from enum import StrEnum
from typing import Any, Final, get_args, get_origin

import yaml

from redoubt_operator.model import names
from redoubt_operator.resource import durability, duration
from redoubt_operator.resource.auth import KEY_NEEDS_NAME, NOPASS_NEEDS_DEFAULT
from redoubt_operator.resource.backup import NAME_OR_TIME, ONE_SOURCE_OF_DATA
from redoubt_operator.resource.codegen.customization_rules import add_customization_rules
from redoubt_operator.resource.codegen.resource_schema import (
    INT_OR_STRING,
    MISSPELLINGS,
    mistake_rules,
    quantity_schema,
    resource_list_schema,
    scalar_schema,
)
from redoubt_operator.resource.codegen.sites_schema import sites_rules
from redoubt_operator.resource.codegen.status_schema import status_schema
from redoubt_operator.resource.expose import (
    GATEWAY_MISSING,
    GATEWAY_TLS,
    HOST_PORT_CLUSTER,
    HOST_PORT_MISSING,
)
from redoubt_operator.resource.parsing import (
    api_name,
    both_names_fault,
    camel,
    default_of,
    deprecated_name,
    spec_fields,
    without_none,
)
from redoubt_operator.resource.reserved_directives import RESERVED
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.stores import store_rules
from redoubt_operator.resource.tls import NEEDS_ISSUER, ONE_SOURCE, SET_BY_TLS
from redoubt_operator.resource.topology import ONE_SHARD
from redoubt_operator.resource.user_policy import ITEM_PATTERNS, URI_TEMPLATE

NAME_MAX: Final = 40  # <name>-<shard>-<serial> and <name>-members must fit 63 characters.
PAIRS_MAX: Final = 100
SINGLE_LINE: Final = r"^[^\r\n]*$"
MANAGED: Final = "is managed by the operator and cannot be set in config"
DEPRECATED: Final = "Deprecated: use "
# Objects with the same fields as another object. To save space, the CRD describes those fields only once.
REPEATED: Final = {
    "bootstrap.backup.store": "archive.store",
    "jobPodTemplate": "podTemplate",
    "podTemplate.resources": "resources",
}

Schema = dict[str, Any]


def crd() -> Schema:
    """Return the CustomResourceDefinition of RedoubtCluster."""
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": crd_metadata(names.PLURAL),
        "spec": {
            "group": names.GROUP,
            "scope": "Namespaced",
            "names": {
                "kind": names.KIND,
                "listKind": f"{names.KIND}List",
                "plural": names.PLURAL,
                "singular": names.KIND.lower(),
                "shortNames": ["rdc"],
                "categories": ["all"],
            },
            "conversion": {"strategy": "None"},
            "versions": [
                _version(names.VERSION, is_stored=True),
                _version(names.VERSION_NEWER, is_stored=False),
            ],
        },
    }


def crd_metadata(plural: str) -> Schema:
    """Return a CRD's metadata. Deleting a CRD deletes its resources, so no GitOps tool may prune one."""
    annotations = {
        "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
        "kustomize.toolkit.fluxcd.io/prune": "disabled",
    }
    return {"name": f"{plural}.{names.GROUP}", "annotations": annotations}


def spec_schema() -> Schema:
    """Return the schema of the spec, including its CEL rules."""
    schema = object_schema(ClusterSpec)
    schema["description"] = "Desired state of the cluster."
    schema["x-kubernetes-validations"] = [*_rules(), *_config_rules(), *_durability_rules()]
    template = schema["properties"]["podTemplate"]["properties"]
    for name in ("labels", "annotations"):
        template[name]["x-kubernetes-validations"] = [
            {
                "rule": f"self.all(name, !name.startsWith('{names.GROUP}/'))",
                "message": f"the prefix {names.GROUP}/ is reserved",
            }
        ]
    for part in schema["properties"]["jobPodTemplate"]["properties"]["resources"]["properties"].values():
        for name in MISSPELLINGS:  # No rule reads these names here.
            del part["properties"][name]
    add_customization_rules(schema["properties"])
    schema["properties"]["tls"]["x-kubernetes-validations"] = _tls_rules()
    schema["properties"]["sites"]["x-kubernetes-validations"] = sites_rules()
    bootstrap = schema["properties"]["bootstrap"]
    bootstrap["x-kubernetes-validations"] = [
        {"rule": "!has(self.backup) || !has(self.replicaOf)", "message": f"bootstrap: {ONE_SOURCE_OF_DATA}"}
    ]
    backup = bootstrap["properties"]["backup"]
    backup["x-kubernetes-validations"] = [
        {"rule": "has(self.name) || has(self.time)", "message": f"bootstrap.backup: {NAME_OR_TIME}"}
    ]
    for owner in (backup, schema["properties"]["archive"]):
        store = owner["properties"]["store"]
        store["x-kubernetes-validations"] = store_rules(store)
    schema["properties"]["auth"].setdefault("x-kubernetes-validations", []).extend(_auth_rules())
    for name, pattern in ITEM_PATTERNS.items():
        schema["properties"]["userPolicy"]["properties"][name]["items"]["pattern"] = pattern
    user = schema["properties"]["users"]["items"]["properties"]
    for name, rules in _user_rules().items():
        user[name]["x-kubernetes-validations"] = rules
    schema["properties"]["users"]["items"]["x-kubernetes-validations"] = [
        {
            "rule": "has(self.passwordSecretName) || "
            "has(self.acl) && self.acl.exists(rule, rule.startsWith('cert='))",
            "message": "passwordSecretName is required unless acl has a cert= rule",
        }
    ]
    schema["properties"]["userPolicy"]["properties"]["certificateUri"]["pattern"] = URI_TEMPLATE
    return schema


def print_crd() -> str:
    """Return the content of manifests/crd.yaml."""
    head = "# Generated by `python -m redoubt_operator.crd` from spec.py and crd.py.\n"
    return head + yaml.safe_dump(crd(), sort_keys=False, width=100, allow_unicode=True)


def _version(name: str, *, is_stored: bool) -> Schema:
    schema = _root_schema()
    return {
        "name": name,
        "served": True,
        "storage": is_stored,
        "additionalPrinterColumns": _columns(),
        "subresources": {
            "status": {},
            "scale": {
                "specReplicasPath": ".spec.shards",
                "statusReplicasPath": ".status.currentShards",
                "labelSelectorPath": ".status.selector",
            },
        },
        "schema": {"openAPIV3Schema": _without_descriptions(schema) if is_stored else schema},
    }


def _root_schema() -> Schema:
    spec = spec_schema()
    for copy, original in REPEATED.items():
        _refer_to(original, _field(spec, original), _field(spec, copy))
    return {
        "type": "object",
        "description": "RedoubtCluster is a Redis-compatible cluster that the operator manages.",
        "required": ["spec"],
        "x-kubernetes-validations": [*mistake_rules(), *storage_rules()],
        "properties": {
            "apiVersion": {"type": "string"},
            "kind": {"type": "string"},
            "metadata": {"type": "object", "properties": {"name": _name()}},
            "spec": spec,
            "status": status_schema(),
        },
    }


def _without_descriptions(root: Schema) -> Schema:
    """Return the same validation, and refer `kubectl explain` to the version that describes the fields."""

    def stripped(schema: Schema) -> Schema:
        kept = {keyword: value for keyword, value in schema.items() if keyword != "description"}
        if "properties" in kept:
            kept["properties"] = {name: stripped(field) for name, field in kept["properties"].items()}
        nested = (one for one in ("items", "additionalProperties") if isinstance(kept.get(one), dict))
        return kept | {keyword: stripped(kept[keyword]) for keyword in nested}

    reference = f"Version {names.VERSION_NEWER} has the same fields and describes them."
    return {"description": f"{root['description']} {reference}", **stripped(root)}


def _field(schema: Schema, path: str) -> Schema:
    for name in path.split("."):
        schema = schema["properties"][name]
    return schema


def _refer_to(path: str, original: Schema, copy: Schema) -> None:
    """Replace each description in `copy` that repeats the description in `original` with a reference."""
    for name, field in copy.get("items", copy).get("properties", {}).items():
        twin = original.get("items", original)["properties"][name]
        if field["description"] == twin["description"] and not twin["description"].startswith(DEPRECATED):
            field["description"] = min(field["description"], f"See `{path}`.", key=len)
        _refer_to(path, twin, field)


def _name() -> Schema:
    """Return the schema of the name, a short DNS label from which Pod and Service names derive."""
    return {"type": "string", "maxLength": NAME_MAX, "pattern": "^[a-z]([-a-z0-9]*[a-z0-9])?$"}


def _columns() -> list[Schema]:
    def condition(type_: str) -> str:
        return f'.status.conditions[?(@.type=="{type_}")].status'

    columns: list[tuple[str, str, str, int, str]] = [
        (
            "Ready",
            "string",
            condition("Ready"),
            0,
            "Whether all slots are served and all replicas are in sync",
        ),
        ("Shards", "integer", ".status.currentShards", 0, "Current number of shards"),
        ("Masters/Replicas", "string", ".status.members", 0, "Serving masters and replicas in sync"),
        ("Slots", "integer", ".status.slots", 0, "Number of served slots, out of 16384"),
        ("Memory", "string", ".status.memory", 0, "Highest maxmemory usage of any member"),
        ("Evicting", "string", condition("Evicting"), 0, "Whether keys are being evicted"),
        ("Status", "string", ".status.message", 0, "Summary of the current state"),
        ("Phase", "string", ".status.phase", 1, "Lifecycle phase"),
        ("Image", "string", ".spec.image", 1, "Server image"),
        ("Age", "date", ".metadata.creationTimestamp", 0, ""),
    ]
    rendered = []
    for name, kind, path, priority, description in columns:
        column: Schema = {"name": name, "type": kind, "jsonPath": path}
        if priority:
            column["priority"] = priority
        if description:
            column["description"] = description
        rendered.append(column)
    return rendered


def object_schema(cls: type) -> Schema:
    """Return the schema of a spec dataclass, including the deprecated names of its fields."""
    properties: Schema = {}
    required, rules = [], []
    for one, hint in spec_fields(cls):
        keywords = one.metadata["schema"]
        schema = _value_schema(without_none(hint), keywords)
        schema["description"] = one.metadata["description"] + _default_sentence(one)
        name, deprecated = api_name(one), deprecated_name(one)
        properties[name] = schema
        if keywords.get("required"):
            required.append(name)
        if deprecated is not None:
            properties[deprecated] = {**deepcopy(schema), "description": f"{DEPRECATED}`{name}`."}
            rule = f"!has(self.{name}) || !has(self.{deprecated})"
            rules.append({"rule": rule, "message": both_names_fault(name, deprecated)})
    schema = {"type": "object", "properties": properties}
    if required:
        schema["required"] = required
    if rules:
        schema["x-kubernetes-validations"] = rules
    return schema


def _default_sentence(one: Field[Any]) -> str:
    """Return the sentence that tells `kubectl explain` a field's default, which the schema itself lacks."""
    default = default_of(one)
    if one.metadata["schema"].get("required") or not isinstance(default, str | int) or default == "":
        return ""
    return f" Defaults to `{str(default).lower() if isinstance(default, bool) else default}`."


def _value_schema(hint: Any, keywords: dict[str, Any]) -> Schema:
    if is_dataclass(hint):
        assert isinstance(hint, type)
        return object_schema(hint)
    if get_origin(hint) is tuple:
        return _list_schema(get_args(hint)[0], keywords)
    if get_origin(hint) is not None:
        return _map_schema(get_args(hint)[1], keywords)
    if issubclass(hint, StrEnum):
        return {"type": "string", "enum": [str(one) for one in hint]}
    if hint is bool:
        return {"type": "boolean"}
    if hint is int:
        return {"type": "integer", "format": "int32", **_only(keywords, "minimum", "maximum")}
    if "pattern" in keywords:  # A positive quantity. CEL rules would take twice the space.
        return {INT_OR_STRING: True, "minimum": 1, "pattern": keywords["pattern"]}
    if keywords.get("quantity"):
        return {**quantity_schema(), **_only(keywords, "maxLength")}
    if keywords.get("duration"):
        return _number_or_text(duration.PATTERN)
    if "refers_to" in keywords:
        return {"type": "string", "pattern": keywords["refers_to"].pattern, **_only(keywords, "maxLength")}
    return {"type": "string", **_only(keywords, "enum", "minLength", "maxLength")}


def _list_schema(item: Any, keywords: dict[str, Any]) -> Schema:
    schema: Schema = {"type": "array", "maxItems": keywords["max_items"]}
    if is_dataclass(item):
        assert isinstance(item, type)
        schema["items"] = object_schema(item)
    elif item is int:
        schema["items"] = {"type": "integer", "format": "int32", "minimum": 0}
    elif item is str:
        schema["items"] = {"type": "string", "maxLength": keywords["item_max_length"]}
    else:
        schema["items"] = _any_object()
    if "key" in keywords:  # The key must be unique among the items.
        schema |= {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": [keywords["key"]]}
    return schema


def _map_schema(value: Any, keywords: dict[str, Any]) -> Schema:
    most = keywords.get("max_properties", PAIRS_MAX)
    if keywords.get("quantities"):
        return resource_list_schema()
    if value is str:
        longest = keywords.get("value_max_length", 1000)
        kind = scalar_schema(SINGLE_LINE) if keywords.get("directives") else {"type": "string"}
        item = {**kind, "maxLength": longest}
        return {"type": "object", "maxProperties": most, "additionalProperties": item}
    return _any_object()


def _any_object() -> Schema:
    """Return an open schema for parts of a Pod spec, which Kubernetes validates at Pod creation."""
    return {"type": "object", "x-kubernetes-preserve-unknown-fields": True}


def _number_or_text(pattern: str) -> Schema:
    return {
        "anyOf": [{"type": "integer"}, {"type": "string"}],
        "pattern": pattern,
        "x-kubernetes-int-or-string": True,
    }


def _only(keywords: dict[str, Any], *wanted: str) -> Schema:
    chosen = {camel(name): value for name, value in keywords.items()}
    return {name: list(chosen[name]) if name == "enum" else chosen[name] for name in wanted if name in chosen}


def _rules() -> list[Schema]:
    return [
        {
            "rule": "has(self.bootstrap) == has(oldSelf.bootstrap) && "
            "(!has(self.bootstrap) || self.bootstrap == oldSelf.bootstrap)",
            "message": "bootstrap is immutable, so create a new cluster to use other initial data",
        },
        {
            "rule": "!has(self.memory) || !has(self.memory.percentOfLimit) || "
            "(has(self.resources) && has(self.resources.limits) && has(self.resources.limits.memory)) || "
            "(has(self.podTemplate) && has(self.podTemplate.resources) && "
            "has(self.podTemplate.resources.limits) && has(self.podTemplate.resources.limits.memory))",
            "message": "memory.percentOfLimit requires resources.limits.memory",
        },
        {
            "rule": "!has(self.tls) || !has(self.tls.mode) || self.tls.mode == 'Off' || "
            f"!{list(SET_BY_TLS)}.exists(name, {_sets_directive('name')})",
            "message": f"while TLS is enabled, config must not set {', '.join(SET_BY_TLS)}",
        },
        {
            "rule": "!has(self.topology) || self.topology != 'Replicated' || !has(self.shards) || "
            "self.shards == 1",
            "message": ONE_SHARD,
        },
        {
            "rule": "!has(self.expose) || (self.expose.type == 'HostPort') == has(self.expose.hostPort)",
            "message": HOST_PORT_MISSING,
        },
        {
            "rule": "!has(self.expose) || (self.expose.type == 'Gateway') == has(self.expose.gateway)",
            "message": GATEWAY_MISSING,
        },
        {
            "rule": "!has(self.expose) || self.expose.type != 'Gateway' || (has(self.tls) && "
            "has(self.tls.mode) && self.tls.mode != 'Off')",
            "message": GATEWAY_TLS,
        },
        {
            "rule": "!has(self.expose) || self.expose.type != 'HostPort' || !has(self.topology) || "
            "self.topology != 'Replicated'",
            "message": HOST_PORT_CLUSTER,
        },
    ]


def _tls_rules() -> list[Schema]:
    return [
        {
            "rule": "has(self.mode) || (!has(self.certificateSecretName) && !has(self.issuerRef) && "
            "!has(self.clientAuthentication))",
            "message": "tls.mode is required when any other tls field is set",
        },
        {
            "rule": "!has(self.certificateSecretName) || !has(self.issuerRef)",
            "message": f"tls: {ONE_SOURCE}",
        },
        {
            "rule": "has(self.issuerRef) || (!has(self.commonName) && !has(self.keyType))",
            "message": f"tls: {NEEDS_ISSUER}",
        },
    ]


def storage_rules() -> list[Schema]:
    """Return the root's rules that protect the volumes. A request that has had no effect can be reverted."""
    is_below = "quantity(self.spec.storage.size).isLessThan"
    is_known = "has(oldSelf.status) && has(oldSelf.status.volumeSize)"
    return [
        {
            "rule": "has(self.spec.storage) || !has(oldSelf.spec.storage) || "
            f"{is_known} && oldSelf.status.volumeSize == '0'",
            "message": "storage cannot be removed from an existing cluster that uses its volumes",
            "fieldPath": ".spec",
        },
        {
            "rule": "!has(self.spec.storage) || !has(oldSelf.spec.storage) || "
            f"!isQuantity(self.spec.storage.size) || !{is_below}(quantity(oldSelf.spec.storage.size)) || "
            f"{is_known} && !{is_below}(quantity(oldSelf.status.volumeSize))",
            "message": "storage.size cannot be decreased below status.volumeSize",
            "fieldPath": ".spec.storage.size",
        },
    ]


def _auth_rules() -> list[Schema]:
    return [
        {
            "rule": f"!has(self.secretKey) || self.secretKey == '{names.SECRET_KEY}' || has(self.secretName)",
            "message": KEY_NEEDS_NAME,
        },
        {
            "rule": "!has(self.enabled) || self.enabled || !has(self.defaultUser) || "
            "self.defaultUser == 'Enabled'",
            "message": NOPASS_NEEDS_DEFAULT,
        },
    ]


def _user_rules() -> dict[str, list[Schema]]:
    """Return a user's CEL rules by field. The messages repeat no value, because a value may be a password."""
    return {
        "name": [
            {
                "rule": "self != 'default'",
                "message": "the name default is reserved, so use spec.auth to configure the default user",
            },
            {
                "rule": f"!self.startsWith('{names.REQUESTED_USER_PREFIX}')",
                "message": f"the prefix {names.REQUESTED_USER_PREFIX} is reserved for RedoubtUsers",
            },
            {"rule": r"self.matches('^\\S+$')", "message": "a user name must not contain whitespace"},
        ],
        "acl": [
            {
                "rule": r"!self.exists(rule, rule.matches('^([<>#!]|(?i:nopass|resetpass)$)'))",
                "message": "password rules are not allowed, so use passwordSecretName",
            },
            {
                "rule": "!self.exists(rule, rule.matches('^(?i:on|off|reset)$'))",
                "message": "on, off and reset are not allowed, so remove a user from the list to disable it",
            },
        ],
    }


def _config_rules() -> list[Schema]:
    found = f"{list(RESERVED)}.filter(name, {_sets_directive('name')})"
    rule = {"rule": f"{found}.size() == 0", "message": f"a directive {MANAGED}", "fieldPath": ".config"}
    return [{**rule, "messageExpression": f"{found}[0] + ' {MANAGED}'"}]


def _durability_rules() -> list[Schema]:
    is_off = "self.?durability.?mode.orValue('') != 'Synchronous'"
    rules = {
        durability.NEEDS_MODE: "!has(self.durability) || has(self.durability.mode) || "
        "!(has(self.durability.replicas) || has(self.durability.whenUnavailable) || "
        "has(self.durability.fsync))",
        durability.NEEDS_REPLICAS: f"{is_off} || "
        "self.durability.?replicas.orValue(1) <= self.?replicasPerShard.orValue(1)",
        durability.NEEDS_AOF: f"{is_off} || !self.durability.?fsync.orValue(false) || (has(self.storage) && "
        "self.?persistence.?mode.orValue('') == 'aof' && self.?persistence.?fsync.orValue('') == 'always')",
        durability.NEEDS_READ_ONLY: f"{is_off} || "
        f"!{list(durability.READ_ONLY_DIRECTIVES)}.exists(name, {_sets_directive('name')})",
    }
    return [{"rule": rule, "message": message} for message, rule in rules.items()]


def _sets_directive(name: str) -> str:
    """Return CEL for a rule of the spec. `config` has values of several types, so only `dyn` reaches it."""
    return f"dyn(self).?config[?{name}].hasValue()"


if __name__ == "__main__":
    sys.stdout.write(print_crd())
