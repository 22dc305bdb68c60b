"""The safety-critical modules that are mutated, and the tests for each group.

Update these patterns when you move a module or a test.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True)
class MutationTarget:
    """Patterns for source files to mutate, and for their tests, fastest first."""

    files: tuple[str, ...]
    tests: tuple[str, ...]


# In addition to the tests in plan/.
PLAN_TESTS: Final = "container_failures backoff outages scrapes ipv6 backup_controller"
CLUSTER: Final = (
    "failover/* commands/admin bus/failure_detector bus/gossip bus/membership bus/peer_query model/nodes "
    "model/slot_grants model/topology managed/confirmation managed/role managed/switchover managed/yielding"
)
CLUSTER_TESTS: Final = (
    "elections voting failure_detector yielding role membership network links nodes_conf routing "
    "migration_target migration_source sentinel_port"
)
SIMULATIONS: Final = "managed_mode failover moves switchover with_operator transcripts"
TARGETS: Final = (
    MutationTarget(
        ("operator/redoubt_operator/plan/*.py", "operator/redoubt_operator/plan/*/*.py"),
        (
            "tests/redoubt_operator/plan/**/test_*.py",
            "tests/redoubt_operator/resource/test_internal_users.py",
            *(f"tests/redoubt_operator/**/test_{name}.py" for name in PLAN_TESTS.split()),
        ),
    ),
    MutationTarget(
        (
            "server/redoubt/replication/*.py",
            *(f"server/redoubt/cluster/{name}.py" for name in CLUSTER.split()),
        ),
        (
            *(f"tests/redoubt/cluster/test_{name}.py" for name in CLUSTER_TESTS.split()),
            "tests/redoubt/replication/test_*.py",
            "tests/redoubt/persist/test_append_log.py",  # WAITAOF
            *(f"tests/sim/test_{name}.py" for name in SIMULATIONS.split()),
        ),
    ),
)
