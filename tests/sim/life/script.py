"""A run as plain data: a list of steps, and their text form.

Each line has the name of a step and its arguments, such as `power-off on=master for=8s`. The first step is
`cluster`. A step names its victim by role, so a list keeps its meaning when other steps are removed.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

Arguments = Mapping[str, str | int]

DURATIONS: Final = ("for", "takes")
DURATION: Final = re.compile(r"(\d+)(ms|s)")


class Violation(AssertionError):
    """A check has failed. Shrinking keeps the name of the check the same."""

    def __init__(self, check: str, message: str) -> None:
        super().__init__(f"{check}: {message}")
        self.check = check


@dataclass(frozen=True, slots=True)
class Step:
    """One row of `steps.KINDS` with its arguments. Durations are in milliseconds."""

    name: str
    arguments: Arguments = field(default_factory=dict)

    def word(self, name: str, default: str = "") -> str:
        return str(self.arguments.get(name, default))

    def number(self, name: str, default: int = 0) -> int:
        return int(self.arguments.get(name, default))

    def without(self, name: str) -> Step:
        return Step(self.name, {key: value for key, value in self.arguments.items() if key != name})

    def __str__(self) -> str:
        return " ".join([self.name, *(f"{name}={_text(name, one)}" for name, one in self.arguments.items())])


def parse_step(line: str) -> Step:
    name, *words = line.split()
    pairs = [word.partition("=") for word in words]
    return Step(name, {key: _value(text) for key, _, text in pairs})


def _value(text: str) -> str | int:
    if match := DURATION.fullmatch(text):
        return int(match[1]) * (1 if match[2] == "ms" else 1_000)
    return int(text) if text.removeprefix("-").isdigit() else text


def _text(name: str, value: str | int) -> str:
    if name in DURATIONS and isinstance(value, int):
        return f"{value}ms" if value % 1_000 else f"{value // 1_000}s"
    return str(value)
