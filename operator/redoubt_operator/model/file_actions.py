"""The actions on the files in a member's data directory.

The rules for all actions, in `actions.py`, apply to these too.
"""

from dataclasses import dataclass

from redoubt_operator.model.action_target import ActionTarget


@dataclass(frozen=True, slots=True)
class DiscardFile:
    """REDOUBT DISCARD of a diverged file whose retention period has ended."""

    target: ActionTarget
    file: str
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class SaveSnapshot:
    """REDOUBT SAVE: start a background save, whose result appears in REDOUBT STATUS."""

    target: ActionTarget
    because: str
    shard: int | None = None
