"""The values that each key may have, now and at any earlier time. The model shares no code with the product.

An acknowledged write replaces the possible values of its key. While a shard may lack a second copy, the model
is *exposed*: a key may then also return to any value since its last save point.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterable, Mapping
from typing import Final

from tests.sim.life.script import Violation

Value = bytes | None  # None stands for a missing key.
Values = Mapping[bytes, frozenset[Value]]

MISSING: Final[frozenset[Value]] = frozenset({None})


class Model:
    """The writer's thread and the steps both use the model."""

    def __init__(self, keys: Iterable[bytes]) -> None:
        self.is_exposed = False
        self._history = {key: [(0.0, MISSING)] for key in keys}
        self._unsaved = {key: set(MISSING) for key in self._history}
        # A write without a reply may still run at any later time.
        self._unanswered: dict[bytes, set[Value]] = {key: set() for key in self._history}
        self._lock = threading.Lock()

    def send(self, key: bytes, value: Value) -> None:
        with self._lock:
            self._unsaved[key].add(value)
            self._unanswered[key].add(value)
            self._allow(key, self._current(key) | {value})

    def answer(self, key: bytes, value: Value, is_acknowledged: bool) -> None:
        with self._lock:
            self._unanswered[key].discard(value)
            if is_acknowledged and not self.is_exposed:
                self._allow(key, {value, *self._unanswered[key]})

    def expose(self) -> None:
        with self._lock:
            self.is_exposed = True
            for key, values in self._unsaved.items():
                self._allow(key, values)

    def save(self, keys: Iterable[bytes]) -> None:
        """Note that every member has these keys, also in its files."""
        with self._lock:
            self._unsaved |= {key: set(self._current(key)) for key in keys}

    def replace(self, values: Values) -> None:
        """Start again from what a comparison has found, or from the contents of a backup."""
        with self._lock:
            for key, possible in values.items():
                self._unsaved[key] |= possible
                self._unanswered[key].clear()
                self._allow(key, possible)

    def now(self) -> Values:
        return self.between(time.time(), time.time())

    def between(self, first_s: float, last_s: float) -> Values:
        """Return the values that were possible at some moment between two Unix times."""
        values = {}
        with self._lock:
            for key, history in self._history.items():
                before = next(one for at_s, one in reversed(history) if at_s <= first_s)
                values[key] = before.union(*(one for at_s, one in history if first_s < at_s <= last_s))
        return values

    def _current(self, key: bytes) -> frozenset[Value]:
        return self._history[key][-1][1]

    def _allow(self, key: bytes, values: Iterable[Value]) -> None:
        self._history[key].append((time.time(), frozenset(values)))


def or_missing(values: Values) -> Values:
    """Also allow the loss of any key."""
    return {key: possible | MISSING for key, possible in values.items()}


def difference(found: Mapping[bytes, Value], values: Values) -> str:
    """Describe the keys whose value is not possible, or return an empty string."""
    wrong = [key for key in sorted({*found, *values}) if found.get(key) not in values.get(key, MISSING)]
    if not wrong:
        return ""
    first, lost = wrong[0], sum(found.get(key) is None for key in wrong)
    example = f"{first!r} has {found.get(first)!r} instead of {sorted(values.get(first, MISSING), key=str)}"
    return f"{lost} keys are lost, and {len(wrong) - lost} deleted or replaced keys have returned: {example}"


def compare(check: str, subject: str, found: Mapping[bytes, Value], values: Values) -> None:
    if text := difference(found, values):
        raise Violation(check, f"{subject}: {text}")
