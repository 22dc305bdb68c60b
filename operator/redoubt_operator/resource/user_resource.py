"""The spec of a RedoubtUser, which requests an ACL user from a cluster.

The spec names neither the ACL user nor its Secret. Both names derive from the resource's own name, so a
request cannot take over another user or another Secret.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from redoubt_operator.model.connection_keys import KEYS_MAX, TEMPLATE_LENGTH_MAX
from redoubt_operator.resource.field_metadata import about
from redoubt_operator.resource.user_limits import Limits


@dataclass(frozen=True, slots=True)
class UserSpec:
    """The cluster and the requested permissions."""

    cluster_name: str = field(
        default="",
        metadata=about("Name of the RedoubtCluster. Immutable.", required=True, max_length=63),
    )
    cluster_namespace: str | None = field(
        default=None,
        metadata=about(
            "Namespace of the RedoubtCluster. If unset, the namespace of the RedoubtUser is used. Immutable.",
            max_length=63,
        ),
    )
    acl: tuple[str, ...] = field(
        default=(),
        metadata=about(
            "ACL rules for keys, channels and commands, such as `~app:*`, `&events` and `+@read`. The rules "
            "must stay within the cluster's `spec.userPolicy`.",
            required=True,
            max_items=64,
            item_max_length=128,
        ),
    )
    limits: Limits = field(
        default=Limits(),
        metadata=about(
            "Limits of the user on each server. The cluster's `spec.userPolicy` supplies defaults and "
            "maximums. Above a rate, commands wait. Above `connections`, a login fails."
        ),
    )
    connection_keys: Mapping[str, str] = field(
        default_factory=dict,
        metadata=about(
            "Additional keys of the user's Secret. Each value refers to the standard keys, as in "
            "`$(password)` or `$(uri)/1`.",
            max_properties=KEYS_MAX,
            value_max_length=TEMPLATE_LENGTH_MAX,
        ),
    )
