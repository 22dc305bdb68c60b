"""The items of the production checklist that a spec decides.

Each risk has a stable name for `--ignore`, and names the field that removes the risk.
docs/getting-started/production-checklist.md explains the items.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from redoubt_operator.plan.core.conditions import CACHE_POLICIES
from redoubt_operator.resource import quantity
from redoubt_operator.resource.auth import DefaultUser
from redoubt_operator.resource.maxmemory import memory_limit_bytes
from redoubt_operator.resource.placement import SpreadRule
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import PersistenceMode, Reclaim
from redoubt_operator.resource.tls import TlsMode
from redoubt_operator.resource.topology import Topology

ADVISE_STANDALONE: Final = (
    "If this cluster is new, set spec.standalone to true, unless it serves cluster clients. "
    "Some applications choose other key names when they detect a cluster."
)
KEY_NAMES_CHANGE: Final = (
    "An application that chooses its key names by those commands, such as JuiceFS, no longer finds its data."
)


@dataclass(frozen=True, slots=True)
class Risk:
    """What can go wrong, and the change that prevents it."""

    name: str
    applies: Callable[[ClusterSpec], bool]
    consequence: str
    remedy: str


def risks_of(spec: ClusterSpec, *, has_backups: bool, has_users: bool) -> list[Risk]:
    """Return the risks of a spec. An active backup schedule and a RedoubtUser each remove one risk."""
    is_removed = {"backups": has_backups, "users": has_users}
    return [one for one in RISKS if one.applies(spec) and not is_removed.get(one.name)]


def standalone_notes(spec: ClusterSpec, running: ClusterSpec | None) -> list[str]:
    """Advise `standalone` for a new cluster, and warn before it changes on a running cluster.

    A missing field is no risk, because the remedy could harm the applications of a running cluster.
    """
    if running is None:
        return [ADVISE_STANDALONE] if spec.topology is Topology.REPLICATED and not spec.standalone else []
    if _hides_cluster(spec) == _hides_cluster(running):
        return []
    verb = "hides" if _hides_cluster(spec) else "no longer hides"
    return [f"With this change, spec.standalone {verb} the cluster commands. {KEY_NAMES_CHANGE}"]


def _hides_cluster(spec: ClusterSpec) -> bool:
    return spec.standalone and spec.topology is Topology.REPLICATED


def lacks_users(spec: ClusterSpec) -> bool:
    """Return whether the spec alone lets no client log in."""
    return spec.auth.default_user is DefaultUser.DISABLED and not spec.users


def _has_small_volumes(spec: ClusterSpec) -> bool:
    if spec.storage is None or spec.persistence_mode is PersistenceMode.NONE:
        return False
    # The data takes up to three quarters of the limit. A volume holds a snapshot and its successor, and with
    # an AOF also the base and the increment, which grows to the size of the base.
    limits = 3 if spec.persistence_mode is PersistenceMode.AOF else 2
    return (quantity.bytes_of(spec.storage.size) or 0) < limits * (memory_limit_bytes(spec) or 0)


def _keeps_data(spec: ClusterSpec) -> bool:
    """Return whether the data must last. A cache may lose any key."""
    return spec.memory.eviction_policy not in CACHE_POLICIES


def _has_volumes(spec: ClusterSpec) -> bool:
    return _keeps_data(spec) and spec.storage is not None


def _is_pinned(image: str) -> bool:
    return ":" in image.rpartition("/")[2] and not image.endswith(":latest")


RISKS: Final = (
    Risk(
        "memory-limit",
        lambda spec: memory_limit_bytes(spec) is None,
        "A server can grow until its node runs out of memory.",
        "Set spec.resources.limits.memory.",
    ),
    Risk(
        "replicas",
        lambda spec: spec.replicas_per_shard == 0,
        "A shard cannot fail over.",
        "Set spec.replicasPerShard to 1 or more.",
    ),
    Risk(
        "surge",
        lambda spec: spec.replicas_per_shard == 1 and not spec.uses_surge,
        "A master has no replica during a rolling update.",
        "Set spec.update.surge to true.",
    ),
    Risk(
        "node-spread",
        lambda spec: (
            spec.replicas_per_shard > 0
            and spec.placement.nodes_rule is not SpreadRule.REQUIRED
            and "podAntiAffinity" not in spec.pod_template.affinity
        ),
        "All members of a shard can run on one node.",
        "Set spec.placement.spread.nodes to Required.",
    ),
    Risk(
        "zone-spread",
        lambda spec: spec.replicas_per_shard > 0 and spec.placement.zones_rule is SpreadRule.OFF,
        "All members of a shard can run in one zone.",
        "Set spec.placement.spread.zones to Preferred.",
    ),
    Risk(
        "storage",
        lambda spec: _keeps_data(spec) and spec.storage is None,
        "A shard loses its data if all its Pods stop.",
        "Set spec.storage.size.",
    ),
    Risk(
        "volume-size",
        _has_small_volumes,
        "A volume may be too small for a full server. A server that cannot save its data rejects all writes.",
        "Set spec.storage.size to twice the memory limit or more, or three times with an AOF.",
    ),
    Risk(
        "persistence",
        lambda spec: _has_volumes(spec) and spec.persistence_mode is not PersistenceMode.AOF,
        "A shard whose members all crash loses every write that no snapshot has.",
        "Set spec.persistence.mode to aof.",
    ),
    Risk(
        "reclaim",
        lambda spec: (
            _keeps_data(spec) and spec.storage is not None and spec.storage.reclaim is Reclaim.DELETE
        ),
        "Deleting or pruning the resource deletes the data.",
        "Set spec.storage.reclaim to Retain.",
    ),
    Risk(
        "backups",
        lambda spec: _keeps_data(spec) and spec.archive is None,
        "No backup can undo a wrong write or the loss of the volumes.",
        "Set spec.archive, or create a RedoubtBackupSchedule.",
    ),
    Risk(
        "tls",
        lambda spec: spec.tls.mode is not TlsMode.REQUIRED,
        "Passwords and data can cross the network in plaintext.",
        "Set spec.tls.mode to Required.",
    ),
    Risk(
        "password",
        lambda spec: not spec.auth.enabled,
        "Any client can connect without a password.",
        "Set spec.auth.enabled to true.",
    ),
    Risk(
        "default-user",
        lambda spec: spec.auth.default_user is not DefaultUser.DISABLED,
        "Applications share one user that may run every command.",
        "If the clients can send a user name, add spec.users, and set spec.auth.defaultUser to Disabled.",
    ),
    Risk(
        "users",
        lacks_users,
        "No client can log in, because the default user is disabled and no other user exists.",
        "Add spec.users, or create a RedoubtUser.",
    ),
    Risk(
        "stable-addresses",
        lambda spec: spec.topology is Topology.CLUSTER and not spec.network.stable_addresses,
        "Cluster clients can stall when a Pod is replaced.",
        "Set spec.network.stableAddresses to true.",
    ),
    Risk(
        "image",
        lambda spec: not _is_pinned(spec.image),
        "A replacement Pod can get another server version.",
        "Set spec.image to an image with a version tag.",
    ),
)
