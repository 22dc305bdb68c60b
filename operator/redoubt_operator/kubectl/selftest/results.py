"""The results of the self-test, as lines for a person and as JSON for a pipeline.

The names in the JSON are a public interface.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from redoubt_operator.kubectl.untrusted_text import readable

ROW: Final = "{:<16} {:<8} {:>7} {:>12} {:>5}  {}"
HEADER: Final = ROW.format("STEP", "RESULT", "TIME", "WRITE PAUSE", "LOST", "DETAILS")


class Verdict(StrEnum):
    """How a step or a run has ended."""

    PASSED = "Passed"
    FAILED = "Failed"
    SKIPPED = "Skipped"  # The step did not run, or did not run to its end.


@dataclass(frozen=True, slots=True)
class StepResult:
    """The result of one step. None means that a value was not measured."""

    name: str
    verdict: Verdict
    message: str
    duration_s: float | None = None
    pause_s: float | None = None
    lost_writes: int | None = None
    causes: Sequence[str] = ()


def lines_of(result: StepResult) -> list[str]:
    """Return a step's row, followed by its causes."""
    row = ROW.format(
        result.name,
        result.verdict,
        "-" if result.duration_s is None else f"{result.duration_s:.1f} s",
        "-" if result.pause_s is None else f"{result.pause_s:.2f} s",
        "-" if result.lost_writes is None else result.lost_writes,
        result.message,
    )
    return [readable(line) for line in (row, *(f"  Cause: {one}" for one in result.causes))]


def document_of(
    namespace: str, cluster: str, verdict: Verdict, results: Sequence[StepResult], untested: Sequence[str]
) -> str:
    """Return the JSON of a run. Every field is always present."""
    steps = [
        {
            "name": one.name,
            "result": one.verdict,
            "message": one.message,
            "seconds": _rounded(one.duration_s),
            "writePauseSeconds": _rounded(one.pause_s),
            "lostWrites": one.lost_writes,
            "causes": one.causes,
        }
        for one in results
    ]
    run = {"namespace": namespace, "name": cluster, "result": verdict, "steps": steps, "untested": untested}
    return json.dumps(run, indent=2)


def _rounded(seconds: float | None) -> float | None:
    return None if seconds is None else round(seconds, 3)
