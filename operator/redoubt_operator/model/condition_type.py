"""The types with which conditions.py declares the conditions of a RedoubtCluster.

A reason belongs to one type and has one status, so a rule cannot combine them wrongly.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import ClassVar, Final, Literal

Status = Literal["True", "False", "Unknown"]
EventName = tuple[Literal["Normal", "Warning"], str]
"""The type and the reason of an Event."""

TRUE: Final = "True"
FALSE: Final = "False"
UNKNOWN: Final = "Unknown"


@dataclass(frozen=True, slots=True)
class Condition:
    """A status condition without its generation and transition time."""

    type: str
    status: str
    reason: str
    message: str


class Reason:
    """One reason of a condition type. Calling the reason with a message builds the condition.

    `event` replaces the Event of the type, and is also recorded when only the reason changes.
    """

    def __init__(self, name: str, status: Status, event: EventName | None = None) -> None:
        self.name = name
        self.status = status
        self.event = event
        self._type = ""

    def __set_name__(self, owner: type, attribute: str) -> None:
        self._type = owner.__name__

    def __call__(self, message: str) -> Condition:
        return Condition(self._type, self.status, self.name, message)


class ConditionType:
    """The base of each declaration. The name of the subclass is the condition's `type`."""

    name: ClassVar[str]
    reasons: ClassVar[Mapping[str, Reason]]

    healthy: ClassVar[Status | None] = TRUE
    """The status in a healthy cluster. The kubectl plugin shows any other status. None: any status."""
    on_true: ClassVar[EventName | None] = None
    on_false: ClassVar[EventName | None] = None
    has_initial_event: ClassVar[bool] = False
    """Whether `on_true` is also recorded when the condition first appears."""
    is_exported: ClassVar[bool] = False
    """Whether the metric redoubt_operator_condition has the condition, as an alert requires."""
    is_in_summary: ClassVar[bool] = False
    """Whether the STATUS column of a ready cluster shows the message while the condition is false."""
    tracks_spec: ClassVar[bool] = False
    """Whether a false status means that a part of the spec is not in force, so that a pipeline must wait."""
    needs_pods: ClassVar[bool] = True
    """Whether the condition has no meaning while the cluster hibernates."""

    def __init_subclass__(cls) -> None:
        cls.name = cls.__name__
        cls.reasons = {one.name: one for one in vars(cls).values() if isinstance(one, Reason)}

    @classmethod
    def relay(cls, status: str, reason: str, message: str) -> Condition:
        """Build the condition with the reason of a blocker, a job, another condition or an earlier status."""
        return Condition(cls.name, status, reason, message)
