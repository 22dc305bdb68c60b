"""Choose the directives that a member derives from the limits of its own container.

These directives never reach redis.conf. An older image would not start with `memory-limit`, and each Pod has
its own limit during a resize or under a LimitRange. A server that lacks `memory-limit` cannot shrink its
replication buffers when memory runs out, so that server keeps its defaults.
`live_config.py` sends the values.
"""

from redoubt_operator.model.observation import Unknown
from redoubt_operator.plan.config.directive_values import is_applied
from redoubt_operator.plan.core.view import Server
from redoubt_operator.resource import quantity
from redoubt_operator.resource.directives import (
    DIVERGED_SIZE,
    DIVERGED_SIZE_ALIAS,
    MEMORY_LIMIT,
    OUTPUT_LIMIT,
    sized_directives,
)
from redoubt_operator.resource.spec import ClusterSpec


def sized_for(spec: ClusterSpec, server: Server) -> dict[str, str]:
    """Return the member's sized directives, except for those that `spec.config` overrides."""
    return _memory_sizes(spec, server) | _disk_sizes(spec, server)


def with_sizes(values: dict[str, str], sized: dict[str, str]) -> dict[str, str]:
    """Return `values` with the sized directives. The output limits of other client classes are kept."""
    merged = values | sized
    if OUTPUT_LIMIT in values and OUTPUT_LIMIT in sized:  # The last entry of a class wins.
        merged[OUTPUT_LIMIT] = values[OUTPUT_LIMIT].strip('"') + " " + sized[OUTPUT_LIMIT]
    return merged


def _disk_sizes(spec: ClusterSpec, server: Server) -> dict[str, str]:
    """Keep the diverged files in an emptyDir within three quarters of the ephemeral storage limit.

    The server sees only the free space of the node's disk, but the kubelet evicts a Pod above its limit. GKE
    Autopilot gives every Pod such a limit. The files may take 1/2, 1/8, 1/16 and so on.
    """
    limits = {name: value for kind, name, value in server.pod.resources if kind == "limits"}
    limit_bytes = quantity.bytes_of(limits.get("ephemeral-storage", "0"))
    is_overridden = DIVERGED_SIZE in spec.config or DIVERGED_SIZE_ALIAS in spec.config
    if not limit_bytes or server.pod.claim or server.status is None or is_overridden:
        return {}
    kept = len(server.status.kept_files)
    return {DIVERGED_SIZE: str(limit_bytes >> (kept + 2 if kept else 1))}


def _memory_sizes(spec: ClusterSpec, server: Server) -> dict[str, str]:
    limit = server.pod.memory_limit_bytes
    if limit is None or isinstance(server.config, Unknown) or MEMORY_LIMIT not in server.config:
        return {}
    sized = sized_directives(spec, limit)
    wanted = {name: value for name, value in sized.items() if name not in spec.config}
    # A spec that limits only other client classes still gets the replica class, after its own value applies.
    own = spec.config.get(OUTPUT_LIMIT, "")
    names_replicas = not {"replica", "slave"}.isdisjoint(own.lower().strip('"').split())
    if not names_replicas and is_applied(OUTPUT_LIMIT, own, server.config.get(OUTPUT_LIMIT, "")):
        wanted[OUTPUT_LIMIT] = sized[OUTPUT_LIMIT]
    return wanted
