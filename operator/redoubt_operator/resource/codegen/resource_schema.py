"""The CRD schemas of quantities and of requests and limits, with the rules against common mistakes.

Only a field without a type accepts both `0.5` and `500m`, but CEL cannot read a map of such fields. Requests
and limits are therefore open objects that declare each name that a rule reads, including misspelled names.
"""

from typing import Any, Final

from redoubt_operator.resource import quantity
from redoubt_operator.resource.resource_mistakes import MILLIBYTES
from redoubt_operator.resource.user_limits import BANDWIDTH_PATTERN, CPU_PATTERN

Schema = dict[str, Any]

QUANTITY: Final = r"^(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]+))?$"
MISSPELLINGS: Final = ("memroy", "memeory", "memoy", "mem", "Memory", "cpus", "CPU")
MISSPELLED: Final = "Misspelled name."
RESOURCES_MAX: Final = 10
OPEN: Final = "x-kubernetes-preserve-unknown-fields"
INT_OR_STRING: Final = "x-kubernetes-int-or-string"

_IS_QUANTITY: Final = "isQuantity(self) && self.matches('^[0-9.]')"


def scalar_schema(pattern: str) -> Schema:
    """Return the schema of a string, number or boolean. `pattern` applies to strings only."""
    # No list or object meets these limits. A structural schema cannot list several types.
    return {
        OPEN: True,
        "pattern": pattern,
        "minItems": 1,
        "maxItems": 0,
        "minProperties": 1,
        "maxProperties": 0,
    }


def quantity_schema() -> Schema:
    """Return the schema of a quantity string. Unlike a pattern, a rule can explain an error in words."""
    return {
        "type": "string",
        "x-kubernetes-validations": [{"rule": _IS_QUANTITY, "message": quantity.SYNTAX}],
    }


def is_quantity(schema: Schema) -> bool:
    """Return whether a schema describes a quantity."""
    messages = (rule["message"] for rule in schema.get("x-kubernetes-validations", ()))
    return schema.get("pattern") in (QUANTITY, CPU_PATTERN, BANDWIDTH_PATTERN) or quantity.SYNTAX in messages


def resource_list_schema() -> Schema:
    """Return the schema of requests or limits. Other names, such as extended resources, are preserved."""
    return {
        "type": "object",
        "maxProperties": RESOURCES_MAX,
        OPEN: True,
        "properties": {
            "cpu": {**scalar_schema(QUANTITY), "description": "CPU cores, such as `0.5` or `500m`."},
            "memory": _bytes_schema("Memory, such as `512Mi`."),
            "ephemeral-storage": _bytes_schema("Local ephemeral storage, such as `1Gi`."),
            **{name: {INT_OR_STRING: True, "description": MISSPELLED} for name in MISSPELLINGS},
        },
    }


def mistake_rules() -> list[Schema]:
    """Return the rules for the root of a RedoubtCluster that reject new or changed mistakes.

    The rules compare with `in`, because the estimated cost of `==` is unbounded for an optional value.
    """
    rules = []
    for owner in ("resources", "podTemplate.resources"):
        for path in (f"{owner}.requests", f"{owner}.limits"):
            now, old = (f"dyn({root}.spec).?{path.replace('.', '.?')}" for root in ("self", "oldSelf"))
            each = f"{list(MISSPELLINGS)}.all(n,"
            rules += _ratcheted(
                path,
                f"{each} !{now}[?n].hasValue())",
                f"{each} {now}[?n] in [optional.none(), {old}[?n]])",
                "a resource name is misspelled. Write memory or cpu",
            )
            is_clean = f"type({now}.?memory.orValue(0)) != string || "
            is_clean += f"!self.spec.{path}.memory.matches('{MILLIBYTES}')"
            rules += _ratcheted(
                path,
                is_clean,
                f"{is_clean} || {now}.?memory in [{old}.?memory]",
                "the memory unit m means thousandths of a byte. Write 512Mi instead of 512m",
            )
    return rules


def _bytes_schema(description: str) -> Schema:
    rule = {"rule": f"type(self) != string || {_IS_QUANTITY}", "message": quantity.SYNTAX}
    return {INT_OR_STRING: True, "description": description, "x-kubernetes-validations": [rule]}


def _ratcheted(path: str, is_clean: str, has_no_new_mistake: str, message: str) -> list[Schema]:
    """Return one rule for creation and one for updates.

    Kubernetes 1.29 has no validation ratcheting and skips a rule with `oldSelf` at creation. The status has
    a default, so only a resource that is being created has no status.
    """
    return [
        {"rule": rule, "message": message, "fieldPath": f".spec.{path}"}
        for rule in (f"has(self.status) || {is_clean}", has_no_new_mistake)
    ]
