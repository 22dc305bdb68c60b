"""Derive the redis.conf directives of a cluster from its spec.

Managed mode depends on some directives, which the operator sets and a spec must not name
(reserved_directives.py). Other directives are only better defaults for a Pod, and `spec.config` can override
them. maxmemory (maxmemory.py) and the replication buffers derive from the memory limit.

CONFIG SET applies most directives. The rest need a restart and are therefore part of the Pod's revision.
"""

from typing import Final

from redoubt_operator.model import user_limits
from redoubt_operator.model.names import PORT_BUS, PORT_CLIENT, PORT_METRICS
from redoubt_operator.model.timers import NODE_TIMEOUT_MS
from redoubt_operator.resource import sites
from redoubt_operator.resource.maxmemory import (
    MIB,
    PROCESS_BYTES,
    maxmemory_bytes,
    maxmemory_for,
)
from redoubt_operator.resource.restart_values import RESTART_VALUES
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import PersistenceMode
from redoubt_operator.resource.tls import PARTIAL_CHAIN, TlsMode
from redoubt_operator.resource.topology import HIDDEN, PROTOCOL, sentinel_directives

MEMORY_LIMIT: Final = "memory-limit"
LUA_LIMIT: Final = "lua-memory-limit"
BACKLOG_SIZE: Final = "repl-backlog-size"
OUTPUT_LIMIT: Final = "client-output-buffer-limit"
# The backlog gets this fraction (1/N) of the memory that neither the process nor the dataset needs.
BACKLOG_SHARE: Final = 5
# The server's defaults, which the operator never lowers.
BACKLOG_BYTES_MIN: Final = MIB
REPLICA_OUTPUT_BYTES_MIN: Final = 256 * MIB

_MANAGED: Final[tuple[tuple[str, str], ...]] = (
    ("port", str(PORT_CLIENT)),
    ("cluster-port", str(PORT_BUS)),
    ("metrics-port", str(PORT_METRICS)),
    ("dir", "/data"),
    ("cluster-enabled", "yes"),
    ("cluster-config-file", "/data/nodes.conf"),
    ("await-role", "yes"),
    ("cluster-node-timeout", str(NODE_TIMEOUT_MS)),
    ("cluster-allow-replica-migration", "no"),
    ("cluster-replica-validity-factor", "0"),
    ("repl-diskless-sync-delay", "0"),
    ("repl-backlog-ttl", "0"),
    ("protected-mode", "no"),
    ("requirepass-file", "/etc/redoubt-auth/password"),
    ("masterauth-file", "/etc/redoubt-auth/password"),
)

_DEFAULTS: Final[tuple[tuple[str, str], ...]] = (
    ("cluster-require-full-coverage", "no"),
    ("maxmemory-clients", "25%"),  # A client that never reads must not cause an OOM kill.
    ("snapshot-mode", "forkless"),  # A forked child could need up to twice the container's memory.
)

ENDPOINT_TYPE: Final = "cluster-preferred-endpoint-type"
HOST_NAME: Final = "cluster-announce-hostname"
ZONE: Final = "availability-zone"

EXTERNAL_PORT: Final = "external-port"
EXTERNAL_ADDRESSES: Final = "external-addresses"
REDIRECT_PORT: Final = "redirect-port"
STABLE_ADDRESSES: Final = "stable-addresses"
SERVICE_DELAY: Final = "service-propagation-delay"
DIVERGED_SIZE: Final = "diverged-file-max-size"
DIVERGED_SIZE_ALIAS: Final = "diverged-size-max"

APPENDONLY: Final = "appendonly"
SAVE_POINTS: Final = "3600 1 300 100 60 10000"  # The Redis default: pairs of seconds and changes.

NEEDS_RESTART: Final = frozenset(RESTART_VALUES)
"""User directives that CONFIG SET rejects. All other directives are applied live."""


def directives(spec: ClusterSpec) -> dict[str, str]:
    """Return every directive of redis.conf for a spec, in file order."""
    written = dict(_MANAGED)
    written.update(_DEFAULTS)
    written.update(live_directives(spec))
    written.update(restart_directives(spec))
    return written


def live_directives(spec: ClusterSpec) -> dict[str, str]:
    """Return the directives that CONFIG SET can apply."""
    live = {"maxmemory-policy": spec.memory.eviction_policy.value}
    maximum = maxmemory_bytes(spec)
    if maximum is not None:
        live["maxmemory"] = str(maximum)
    live.update(persistence_directives(spec))
    live.update(_DEFAULTS)
    live.update({name: value for name, value in spec.config.items() if name not in NEEDS_RESTART})
    return live


def has_save_points(spec: ClusterSpec) -> bool:
    """Return whether the members write RDB files by themselves."""
    return bool(live_directives(spec)["save"].strip('"').split())


def restart_directives(spec: ClusterSpec) -> dict[str, str]:
    """Return the directives that need a restart. They are part of the Pod's revision."""
    return {name: value for name, value in spec.config.items() if name in NEEDS_RESTART}


def watched_directives(spec: ClusterSpec) -> tuple[str, ...]:
    """Return the directive names to read from each member with CONFIG GET.

    The directives that follow the memory limit are always included, because a LimitRange may set a limit that
    the spec lacks.
    """
    named = {HOST_NAME: ""} if advertises_hostnames(spec) else {}
    named |= {EXTERNAL_PORT: "", EXTERNAL_ADDRESSES: "", REDIRECT_PORT: "", STABLE_ADDRESSES: ""}
    named |= dict.fromkeys((MEMORY_LIMIT, LUA_LIMIT, BACKLOG_SIZE, OUTPUT_LIMIT, DIVERGED_SIZE), "")
    named |= dict.fromkeys((user_limits.DIRECTIVE, HIDDEN, ZONE, SERVICE_DELAY), "")
    if spec.tls.mode is not TlsMode.OFF:
        named |= dict.fromkeys((PARTIAL_CHAIN, ENDPOINT_TYPE, HOST_NAME), "")
    if spec.durability.is_synchronous:
        named |= spec.durability.directives()
    if spec.sites is not None:
        named |= dict.fromkeys(sites.DIRECTIVES, "")
    return tuple({**live_directives(spec), "maxmemory": "", PROTOCOL: "", **named, **sentinel_directives("")})


def advertises_hostnames(spec: ClusterSpec) -> bool:
    """Return whether redirects use the members' hostnames instead of their IP addresses."""
    return spec.config.get(ENDPOINT_TYPE, "").lower() == "hostname"


def sized_directives(spec: ClusterSpec, limit: int) -> dict[str, str]:
    """Return the hard limit and the sizes of the replication buffers for a container with this memory limit.

    The buffer sizes are upper bounds, because the server keeps both buffers within its memory budget. A soft
    limit would only disconnect a replica that is catching up.
    """
    headroom = limit - PROCESS_BYTES - maxmemory_for(spec, limit)
    return {
        MEMORY_LIMIT: str(limit),
        LUA_LIMIT: str(limit),  # The default would stop a script halfway that fits in a large Pod.
        BACKLOG_SIZE: str(max(headroom // BACKLOG_SHARE // MIB * MIB, BACKLOG_BYTES_MIN)),
        OUTPUT_LIMIT: f"replica {max(headroom // MIB * MIB, REPLICA_OUTPUT_BYTES_MIN)} 0 0",
    }


def persistence_directives(spec: ClusterSpec) -> dict[str, str]:
    """Return the directives for `spec.persistence`. `config.save` can override the save points.

    Mode aof keeps the save points. A restart during a mode change loads the snapshot, and users copy that
    file.
    """
    mode = spec.persistence_mode
    if mode is PersistenceMode.NONE:
        return {APPENDONLY: "no", "save": ""}
    if mode is PersistenceMode.RDB:
        return {APPENDONLY: "no", "save": SAVE_POINTS}
    return {APPENDONLY: "yes", "appendfsync": spec.persistence.fsync.value, "save": SAVE_POINTS}
