"""CEL rules that reject a Pod template, object metadata or network setting that would break the operator.

No change takes effect while a spec is invalid, so the API server must reject these values first.
"""

from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.resource.network import CLUSTER_DOMAIN, DOMAIN_PROBLEM, IP_FAMILIES
from redoubt_operator.resource.object_metadata import KEY_PROBLEM
from redoubt_operator.resource.parsing import camel
from redoubt_operator.resource.pod_extensions import (
    CONTAINER_LISTS,
    PORT_PROBLEM,
    RESERVATIONS,
    RESERVED_PORTS,
)

# CEL needs these bounds to estimate the cost of a rule.
VALUE_LENGTH_MAX: Final = 253
PORTS_MAX: Final = 20


def add_customization_rules(spec: dict[str, Any]) -> None:
    """Add the rules to the properties of the spec's schema."""
    for template in ("podTemplate", "jobPodTemplate"):
        _add_template_rules(spec[template]["properties"])
    own = [names.LABEL_APP, names.LABEL_INSTANCE, names.LABEL_MANAGED_BY]
    unreserved = f"self.all(key, !key.startsWith('{names.GROUP}/') && !(key in {own}))"
    for owner in (spec["jobPodTemplate"], *spec["objectMetadata"]["properties"].values()):
        for part in ("labels", "annotations"):
            owner["properties"][part] |= _rule(unreserved, message=KEY_PROBLEM)
    network = spec["network"]["properties"]
    network["ipFamilies"]["items"]["enum"] = list(IP_FAMILIES)
    network["clusterDomain"] |= _rule(f"self.matches('{CLUSTER_DOMAIN}')", message=DOMAIN_PROBLEM)


def _add_template_rules(template: dict[str, Any]) -> None:
    """Declare only the keys that the rules read. The items stay open for all other Kubernetes fields."""
    for reserved in RESERVATIONS:
        value = {
            "type": "string",
            "maxLength": VALUE_LENGTH_MAX,
            "description": "Must differ from the operator's values.",
            **_rule(
                f"!self.matches('{reserved.pattern}')",
                message=f"the {reserved.key} {reserved.problem}",
                messageExpression=f"self + ' {reserved.problem}'",
            ),
        }
        items = template[camel(reserved.attribute)]["items"]
        items |= {"required": [reserved.key], "properties": {reserved.key: value}}
    for attribute in CONTAINER_LISTS:
        template[camel(attribute)]["items"]["properties"]["ports"] = _ports_schema()


def _ports_schema() -> dict[str, Any]:
    number = {"type": "integer", "description": "Port number."}
    rule = _rule(f"!(self in {list(RESERVED_PORTS)})", message=PORT_PROBLEM)
    port = {
        "type": "object",
        "x-kubernetes-preserve-unknown-fields": True,
        "properties": {"containerPort": number | rule},
    }
    return {"type": "array", "maxItems": PORTS_MAX, "description": "Ports of the container.", "items": port}


def _rule(rule: str, **messages: str) -> dict[str, Any]:
    return {"x-kubernetes-validations": [{"rule": rule, **messages}]}
