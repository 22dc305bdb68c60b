"""Keep the number of databases at a value that the members can run with.

`cluster-databases` applies to the Cluster topology, and `databases` to the Replicated topology. Both need a
restart. A server refuses a file or a replication stream with a database that the server lacks, so a value
that is too low loses no data, but stops the member. `topology_change.py` calls these functions.
"""

from dataclasses import replace
from typing import Final

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import Member, Unknown
from redoubt_operator.plan.core.draft import Blocker
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.topology import Topology

CLUSTER_DATABASES: Final = "cluster-databases"
# The directive of each topology, and its default.
_DIRECTIVES: Final = {Topology.CLUSTER: (CLUSTER_DATABASES, 1), Topology.REPLICATED: ("databases", 16)}


def database_count(spec: ClusterSpec) -> int:
    """Return the number of databases that a member gets from this spec."""
    name, default = _DIRECTIVES[spec.topology]
    value = spec.config.get(name, "")
    return int(value) if value.isdecimal() else default


def highest_database(members: tuple[Member, ...]) -> int:
    """Return the highest database with keys that any member reports."""
    statuses = [one.status for one in members if not isinstance(one.status, Unknown)]
    return max((one.highest_database for one in statuses), default=0)


def without_unsupported_databases(
    spec: ClusterSpec, members: tuple[Member, ...]
) -> tuple[ClusterSpec, Blocker | None]:
    """Withhold `cluster-databases` while an older member runs, which could not restart with the directive."""
    is_old = any(not isinstance(one.status, Unknown) and not one.status.databases for one in members)
    if CLUSTER_DATABASES not in spec.config or not is_old:
        return spec, None
    blocker = Blocker(
        BlockerReason.DATABASES_UNSUPPORTED,
        "spec.config sets cluster-databases, but the image of some members does not support the directive.",
        "Upgrade the image, or remove the directive. Until then, the operator does not apply the directive.",
    )
    return _with_directive(spec, CLUSTER_DATABASES, None), None if spec.config[
        CLUSTER_DATABASES
    ] == "1" else blocker


def with_databases_in_use(
    spec: ClusterSpec, members: tuple[Member, ...]
) -> tuple[ClusterSpec, Blocker | None]:
    """Keep the running number of databases while the spec leaves out a database that has keys."""
    highest, count = highest_database(members), database_count(spec)
    if not highest or highest < count:
        return spec, None
    name, default = _DIRECTIVES[spec.topology]
    running = max(one.status.databases for one in members if not isinstance(one.status, Unknown))
    blocker = Blocker(
        BlockerReason.DATABASES_IN_USE,
        f"The directive {name} would be {count}, but database {highest} has keys.",
        f"Raise {name} in spec.config, move the keys with MOVE, or delete the keys. Until then, the members "
        f"keep {running} databases.",
    )
    return _with_directive(spec, name, None if running == default else str(running)), blocker


def _with_directive(spec: ClusterSpec, name: str, value: str | None) -> ClusterSpec:
    config = {other: text for other, text in spec.config.items() if other != name}
    return replace(spec, config=config if value is None else {**config, name: value})
