"""The schema of `status.tieBreaker`.

model/tie_breaker.py reads and writes that field.
"""

from typing import Any

from redoubt_operator.model.tie_breaker import State
from redoubt_operator.resource.codegen.scalar_schemas import number, text


def tie_breaker_schema() -> dict[str, Any]:
    """Return the schema of the operator's record."""
    member = {
        "nodeId": text("Cluster node ID of the member."),
        "pod": text("Name of the Pod."),
        "podUid": text("UID of the Pod."),
        "domain": text("Node or zone that fails together with the member."),
        "state": text(f"State of the member's lease: {', '.join(State)}."),
        "masterEpoch": number("Config epoch under which an excluded member was a master."),
        "returning": {"type": "boolean", "description": "The next version readmits the member."},
    }
    return {
        "type": "object",
        "description": "Failure domain and lease state of each member.",
        "properties": {
            "version": number("Version of this record. Servers reject a lower version than they have."),
            "members": {
                "type": "array",
                "description": "One entry for each member.",
                "items": {"type": "object", "properties": member},
            },
        },
    }
