"""The types with which blockers.py declares the blockers.

A declared blocker is a string, so it compares equal to the reason in a stored status.
"""

from dataclasses import dataclass
from enum import IntEnum, StrEnum, auto
from typing import Self


class Priority(IntEnum):
    """The order of blockers in the status. After outages, a likely cause precedes its effects."""

    OUTAGE = auto()
    SPEC = auto()
    SETUP = auto()
    MEMBER = auto()
    OPERATION = auto()
    SITE = auto()
    ACCESS = auto()


class Stalls(StrEnum):
    """Whether a blocker needs manual action, and therefore sets the Stalled condition."""

    YES = "Yes"
    NO = "No"
    SOMETIMES = "Sometimes"  # The rule decides with `Blocker.needs_action`.


@dataclass(frozen=True, slots=True)
class BlockerType:
    """How the status treats a blocker."""

    reason: str
    priority: Priority
    stalls: Stalls
    grace_s: int = 0  # How long the status hides a cause that normally clears by itself.


class DeclaredBlocker(StrEnum):
    """A reason with its type and its text for the reference."""

    type: BlockerType
    meaning: str
    remedy: str

    def __new__(cls, type_: BlockerType, meaning: str, remedy: str) -> Self:
        """Create a member from its row in the table."""
        member = str.__new__(cls, type_.reason)
        member._value_ = type_.reason
        member.type, member.meaning, member.remedy = type_, meaning, remedy
        return member
