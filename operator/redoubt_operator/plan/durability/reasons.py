"""Read why a member of a synchronous shard is blocked. `redoubt.hooks.synchronous` defines the codes.

An unknown code or text never counts as a proof.
"""

from enum import StrEnum
from typing import Final

from redoubt_operator.model.observation import MemberStatus


class Reason(StrEnum):
    """The values of `synchronous-reason` in REDOUBT STATUS."""

    NONE = "none"
    REPLICAS = "replicas"  # The master has its proof, and waits for replicas.
    PROVING = "proving"  # The member has no proof yet, and has not been refused one.
    SUCCESSOR = "successor"  # Another member has a proof.
    UNPROVEN = "unproven"  # Only missing members or the override can help.


# Servers up to commit 9e8ae098 report only a sentence. Their sentences can no longer change.
_OLDER_TEXTS: Final = (
    ("ACCEPT-DATA-LOSS", Reason.UNPROVEN),
    ("required replicas are available", Reason.REPLICAS),
    ("does not support synchronous-replicas", Reason.REPLICAS),
    ("If it cannot return, run CLUSTER FORGET", Reason.REPLICAS),
    ("is starting its term", Reason.REPLICAS),
    ("exceed synchronous-buffer-limit", Reason.REPLICAS),
)


def reason_of(status: MemberStatus | None) -> Reason:
    """Return the member's reason, or PROVING if the reason is unknown."""
    if status is None:
        return Reason.PROVING
    if status.synchronous_reason:
        return next((one for one in Reason if one == status.synchronous_reason), Reason.PROVING)
    if status.synchronous_successor:
        return Reason.SUCCESSOR
    if not status.synchronous_blocker:
        return Reason.NONE
    return next((one for text, one in _OLDER_TEXTS if text in status.synchronous_blocker), Reason.PROVING)
