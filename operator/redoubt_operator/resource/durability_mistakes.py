"""Find settings under which `spec.durability` does less than its names suggest, for `status.warnings`.

Each combination works as documented and can be intended, so none makes the spec invalid.
"""

from typing import Final

from redoubt_operator.resource.durability import WhenUnavailable
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import PersistenceMode
from redoubt_operator.resource.topology import Topology

VOTERS_MIN: Final = 3


def durability_warnings(spec: ClusterSpec) -> list[str]:
    """Return one message with the fix for each limitation."""
    if not spec.durability.is_synchronous:
        return []
    warnings = []
    is_replicated = spec.topology is Topology.REPLICATED
    voters = 1 + spec.replicas_per_shard if is_replicated else spec.shards
    if spec.durability.when_unavailable is WhenUnavailable.DEGRADE and voters < VOTERS_MIN:
        fix = "two replicas" if is_replicated else "three shards"
        warnings.append(
            "spec.durability.whenUnavailable is Degrade, but without a quorum an unreachable replica still "
            f"blocks writes. Use at least {fix}."
        )
    if spec.persistence_mode is PersistenceMode.RDB:
        warnings.append(
            "spec.durability.mode is Synchronous, but if all members of a shard crash, they lose the writes "
            "since their last RDB snapshot. Set spec.persistence.mode to aof."
        )
    return warnings
