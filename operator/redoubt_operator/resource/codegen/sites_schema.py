"""The schema of `status.sites`, and the CEL rules of `spec.sites`.

The rules reject the two mistakes that matter most: a misspelled primary, and a manifest that is applied at
the wrong site. `resource/sites.py` checks the rest.
"""

from copy import deepcopy
from typing import Any

from redoubt_operator.resource.sites import NOT_A_MEMBER, SELF_IS_FIXED

Schema = dict[str, Any]


def sites_rules() -> list[Schema]:
    """Return the rules of `spec.sites`."""
    return [
        {
            "rule": "[self.self, self.primary].all(n, self.members.exists(m, m.name == n))",
            "message": NOT_A_MEMBER,
        },
        {"rule": "self.self == oldSelf.self", "message": SELF_IS_FIXED},
    ]


def sites_status_schema() -> Schema:
    """Return the schema of `status.sites`."""
    link = {
        "link": _field("string", "Worst link: Up, Syncing or Down."),
        "lagSeconds": _field("integer", "Lag of the standby, rounded down."),
    }
    shard = {
        "shard": _field("integer", "Index of the shard."),
        **link,
        "completeUntil": _field("string", "Every earlier write was replicated."),
    }
    request = {
        "request": _field("string", "Value of the annotation."),
        "result": _field("string", "Accepted, Done, Refused or Failed."),
        "message": _field("string", "Details of the result."),
        "at": _field("string", "Time of the result."),
    }
    properties = {
        "role": _field("string", "Primary, Standby or Promoting."),
        "primary": _field("string", "Current primary site."),
        "epoch": _field("integer", "Number of the primary's term."),
        **deepcopy(link),
        "shards": _field("array", "Link of each shard.", items={"type": "object", "properties": shard}),
        "missingSlots": _field("integer", "Slots without a copy here."),
        "rejoined": _field("array", "Sites linked since a forced promotion.", items={"type": "string"}),
        "newerStandby": _field("string", "Reachable standby site that has more writes than this site."),
        "staleRequest": _field("string", "Value of `spec.sites.primary` that is ignored as outdated."),
        "lastPromotion": _field("object", "Last `redoubt.dev/force-promotion`.", properties=request),
        "lastResync": _field("object", "Last `redoubt.dev/resync`.", properties=deepcopy(request)),
    }
    return _field("object", "State of `spec.sites`.", properties=properties)


def _field(kind: str, description: str, **rest: Any) -> Schema:
    return {"type": kind, "description": description, **rest}
