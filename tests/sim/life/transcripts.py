"""Runs as text files, in which each step is followed by what it must print.

    # A comment.
    cluster topology=Replicated
    power-off on=master
    wait for=9s
    observe
    > shard 0: a new master acknowledges writes
    end
    > acknowledged writes: all are kept
    > DataLost: False (NoLoss)

The output must be the same for every seed, unless `cluster` names one. All checks of a drawn run also apply.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from tests.sim.life.runs import Outcome, play
from tests.sim.life.script import Step, parse_step

FOLDER: Final = Path(__file__).parent.parent / "transcripts"
OUTPUT: Final = "> "
END: Final = "end"


def steps_of(text: str, seed: int = 0) -> list[Step]:
    """Return the steps of a transcript. A seed in its text takes precedence."""
    first, *others = [parse_step(line) for line in _without_output(text) if _is_step(line)]
    return [Step(first.name, {"seed": seed, **first.arguments}), *others]


def replay(text: str, seed: int = 0) -> str:
    """Play a transcript, and return it with the actual output."""
    return _with_output(_without_output(text), play(steps_of(text, seed)))


def transcript_of(steps: list[Step], outcome: Outcome) -> str:
    return _with_output([str(one) for one in steps], outcome)


def _without_output(text: str) -> list[str]:
    return [line for line in text.splitlines() if not line.startswith(OUTPUT) and line != END]


def _is_step(line: str) -> bool:
    return bool(line.strip()) and not line.startswith("#")


def _with_output(lines: list[str], outcome: Outcome) -> str:
    outputs = [list(one) for one in outcome.outputs]
    if outcome.violation is not None:
        outputs[-1].append(f"FAILED {outcome.violation}")
    result = []
    for line in [*lines, END]:
        result.append(line)
        if _is_step(line) and outputs:
            result += [OUTPUT + one for one in outputs.pop(0)]
    return "\n".join(result) + "\n"
