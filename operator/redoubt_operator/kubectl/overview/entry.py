"""One topic of a cluster's overview: a summary line, and a bounded number of details.

The attribute names are the JSON keys of the console's page. A tone never carries information alone, so each
text also says what is wrong.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

DETAILS_MAX: Final = 3  # Of one kind. More lines would push the members off the screen.


class Tone(StrEnum):
    """How much attention a line needs, in ascending order. The values are the console's CSS classes."""

    NEUTRAL = "neutral"
    GOOD = "good"
    WAITING = "coming"
    BAD = "bad"

    @property
    def urgency(self) -> int:
        return list(Tone).index(self)


@dataclass(frozen=True, slots=True)
class Detail:
    """A line below a summary."""

    tone: Tone
    text: str


@dataclass(frozen=True, slots=True)
class Entry:
    """A topic with its summary. The tone is at least as urgent as that of every detail."""

    title: str
    tone: Tone
    summary: str
    details: tuple[Detail, ...] = ()


def entry(title: str, tone: Tone, summary: str, details: Iterable[Detail] = ()) -> Entry:
    """Build an entry whose tone is the most urgent of `tone` and the tones of the details."""
    lines = tuple(details)
    worst = max((tone, *(one.tone for one in lines)), key=lambda one: one.urgency)
    return Entry(title, worst, summary, lines)


def most_urgent(details: Sequence[Detail], plural: str) -> list[Detail]:
    """Return the most urgent details, and a line that counts the rest. Equal tones keep their order."""
    ordered = sorted(details, key=lambda one: -one.tone.urgency)
    if len(ordered) <= DETAILS_MAX + 1:  # Counting a single line would save no space.
        return ordered
    rest = ordered[DETAILS_MAX:]
    return [*ordered[:DETAILS_MAX], Detail(rest[0].tone, f"{len(rest)} more {plural} are not shown.")]
