"""A modelled server's part of the tie-breaker: its witnesses, its unanswered PINGs and the revoked leases.

The rules are those of docs/decisions/0055. `model.py` lets the time pass, and `replies.py` reports the state.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field, replace
from typing import Final

from redoubt_operator.model.observation import MemberStatus

# A witness reports a lease as revoked this long after its last confirmation.
REVOKED_MS: Final = 5_000


@dataclass(frozen=True)
class Witnesses:
    """The arguments of the last REDOUBT WITNESSES, which nodes.conf stores."""

    version: int = 0
    node_ids: tuple[str, ...] = ()
    excluded_ids: tuple[str, ...] = ()


@dataclass
class Leases:
    """The witnesses of one process. The durations are by node ID."""

    witnesses: Witnesses
    unanswered_ms: dict[str, int] = field(default_factory=dict)
    unconfirmed_ms: dict[str, int] = field(default_factory=dict)

    def pass_time(self, duration_ms: int, stopped_ids: Collection[str]) -> None:
        """Age the PINGs to stopped nodes, and the leases that this server no longer renews."""
        unconfirmed = (*stopped_ids, *self.witnesses.excluded_ids)
        self.unanswered_ms = {one: self.unanswered_ms.get(one, 0) + duration_ms for one in stopped_ids}
        self.unconfirmed_ms = {one: self.unconfirmed_ms.get(one, 0) + duration_ms for one in unconfirmed}

    def reported(self, status: MemberStatus, known_ids: Collection[str]) -> MemberStatus:
        """Add the fields of the tie-breaker to a status. A server reports only the nodes that it knows."""
        excluded = [one for one in self.witnesses.excluded_ids if one in known_ids]
        revoked = ",".join(one for one in excluded if self.unconfirmed_ms.get(one, 0) > REVOKED_MS)
        return replace(
            status,
            witnesses_version=self.witnesses.version,
            witnesses=",".join(one for one in self.witnesses.node_ids if one in known_ids),
            revoked=revoked,
            attested=revoked,
            unanswered=",".join(f"{node_id}:{age_ms}" for node_id, age_ms in self.unanswered_ms.items()),
        )
