"""`spec.failover`: what the operator may do when the servers have no majority.

Decision 0055 explains the tie-breaker, and why it cannot produce two masters.
"""

from dataclasses import dataclass, field

from redoubt_operator.resource.field_metadata import about


@dataclass(frozen=True, slots=True)
class Failover:
    """Settings for plan/failover/tie_breaker.py and plan/copies/retention.py."""

    tie_breaker: bool = field(
        default=True,
        metadata=about("Fences and replaces an unreachable master. If false, waits for proof of its death."),
    )
    keep_copies_for: str | None = field(
        default=None,
        metadata=about(
            "Time after which the operator deletes a file or volume in `status.keptCopies`, with any writes "
            "that exist only there. If unset, only `InFlight` files expire, after 24 hours.",
            duration=True,
        ),
    )
