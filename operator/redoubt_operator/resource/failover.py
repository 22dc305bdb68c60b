"""`spec.failover`: what the operator may do when the servers have no majority.

Decision 0055 explains the tie-breaker, and why it cannot produce two masters.
"""

from dataclasses import dataclass, field

from redoubt_operator.resource.field_metadata import about


@dataclass(frozen=True, slots=True)
class Failover:
    """Settings for plan/failover/tie_breaker.py."""

    tie_breaker: bool = field(
        default=True,
        metadata=about("Fences and replaces an unreachable master. If false, waits for proof of its death."),
    )
