"""The two interfaces through which a runner repeats a campaign.

A `Scenario` takes a new cluster through a fixed sequence of steps under load. `Rounds` repeats one experiment
on the same cluster. `runner.py` runs both.
"""

from __future__ import annotations

from typing import Any, NamedTuple, Protocol


class Step(NamedTuple):
    """The duration of one step, and the longest write pause of any client during the step."""

    title: str
    took_s: float
    gap_s: float
    note: str = ""

    def __str__(self) -> str:
        note = f" ({self.note})" if self.note else ""
        return f"{self.title}: {self.took_s:.1f} s, longest write pause {self.gap_s:.3f} s{note}"


class Scenario(Protocol):
    """A sequence of steps on one cluster. `lost` and `errors` are empty after a successful run."""

    steps: list[Step]
    lost: list[str]
    errors: list[str]

    @property
    def writes(self) -> int:
        """The number of acknowledged writes."""
        ...

    def run(self, **spec: Any) -> None:
        """Run all steps on a new cluster with this spec. Raise TimeoutError if a step does not finish."""
        ...


class Rounds(Protocol):
    """An experiment that repeats on one cluster. Call `begin` once, then `run` for each round."""

    def begin(self) -> None:
        """Create the cluster and write its data."""
        ...

    def run(self, number: int) -> str:
        """Run one round and return a summary. Raise TimeoutError if the cluster does not settle."""
        ...
