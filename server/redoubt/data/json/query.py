"""Evaluate a parsed path against a document, within a budget of work.

Chained descents, unions and filters can multiply the work without bound. The budget counts visited values and
their text. The count does not depend on how a document is stored, so every server reaches the same verdict.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.data.encodings.json_text import JsonError
from redoubt.data.json import nodes
from redoubt.data.json.tree import ARRAY, TEXT_BYTES_MAX, Node, length_of

# The budget grows with the document, so that a path can pass over all of it several times. The maximum bounds
# the memory of the matches, and the time: a step takes about 0.4 us in the compiled server.
COST_BASE: Final = 100_000
COST_PER_BYTE: Final = 8
COST_MAX: Final = 4_000_000
# Reading this much text costs as much as visiting a value.
BYTES_PER_COST: Final = 64
# Finding an element of a slice, beyond visiting it.
SLICE_COST: Final = 1
# A match without the text of its value.
MATCH_BYTES: Final = 192
# `Query.require` is called after this much memory.
UNCHECKED_BYTES_MAX: Final = 512 << 10


class Match:
    """A value, and where the value is in its document."""

    def __init__(self, value: Node, parent: Match | None, position: int) -> None:
        self.value = value
        self.parent = parent
        self.position = position

    def location(self) -> list[int]:
        """Return the positions that lead from the root to the value."""
        if self.parent is None:
            return []
        positions = self.parent.location()
        positions.append(self.position)
        return positions


class Step:
    """One segment of a path, which selects members of a container."""

    def __init__(self, selectors: list[Selector], is_recursive: bool) -> None:
        self.selectors = selectors
        self.is_recursive = is_recursive


class Path:
    """A parsed path. `text` is its JSONPath form, which error messages quote."""

    def __init__(self, text: bytes, steps: list[Step], is_legacy: bool) -> None:
        self.text = text
        self.steps = steps
        self.is_legacy = is_legacy

    def is_static(self) -> bool:
        """Return whether the path consists only of single names and indexes."""
        return all(
            not step.is_recursive and len(step.selectors) == 1 and isinstance(step.selectors[0], (bytes, int))
            for step in self.steps
        )


class Query:
    """The evaluation of one command's paths on one document."""

    def __init__(self, root: Node, is_limited: bool) -> None:
        self.root = root
        # The latest regular expressions, whose compilation is already charged.
        self.patterns: list[bytes] = []
        self.large_patterns: list[bytes] = []
        # The values of each operand that starts at `$`, which are the same for all candidates of its filter.
        self.root_operands: dict[object, list[Node]] = {}
        # False for the old rule, by which an operand with several values has none.
        self.compares_any_value = True
        # Whether all releases of Redoubt and Redis would have selected the same values so far.
        self.is_portable = True
        self.is_limited = is_limited
        self.cost = 0
        self._unchecked_bytes = 0
        self._cost_max = min(COST_BASE + COST_PER_BYTE * length_of(root), COST_MAX)

    def continue_from(self, cost: int) -> None:
        """Count the work that the same command has done on other documents."""
        self.cost = cost
        self._cost_max = min(self._cost_max + cost, COST_MAX)

    def select(self, steps: list[Step], start: Node) -> list[Match]:
        """Return the values that the steps lead to, or raise JsonError."""
        matches = [Match(start, None, 0)]
        for step in steps:
            found: list[Match] = []
            for match in matches:
                self._apply(step, match, found)
            matches = found
            if not matches:
                break
        return matches

    def charge(self, text_bytes: int, values: int = 1) -> None:
        """Account for work, and raise JsonError if the budget is spent."""
        self.cost += values + text_bytes // BYTES_PER_COST
        if self.cost > self._cost_max and self.is_limited:
            raise JsonError(f"the path takes more than {self._cost_max} steps. Use a more specific path")

    def expect(self, size_bytes: int) -> None:
        """Account for memory that the caller is about to allocate."""
        self._unchecked_bytes += size_bytes
        if self._unchecked_bytes > UNCHECKED_BYTES_MAX:
            self.require(self._unchecked_bytes)
            self._unchecked_bytes = 0

    def require(self, size_bytes: int) -> None:
        """Let a subclass end the query, by an exception, if this much more memory does not fit."""

    def _apply(self, step: Step, match: Match, found: list[Match]) -> None:
        container = match.value
        if not nodes.is_container(container):
            return
        for selector in step.selectors:
            self.charge(min(length_of(container), TEXT_BYTES_MAX))
            if isinstance(selector, (bytes, int, slice)):
                positions = _positions(container, selector)
                if isinstance(selector, slice):
                    self.charge(0, SLICE_COST * len(positions))
                for position in positions:
                    found.append(self._child(match, position, nodes.member_at(container, position)[1]))
                continue
            done, count = 0, self._member_count(container)
            while done < count:
                children = self._children(match, done)
                done += len(children)
                found += [child for child in children if selector is None or selector(self, child.value)]
        if step.is_recursive:
            done, count = 0, self._member_count(container)
            while done < count:
                for child in self._children(match, done):
                    done += 1
                    self._apply(step, child, found)

    def _member_count(self, container: Node) -> int:
        count = nodes.member_count(container)
        self.charge(0, count)
        return count

    def _children(self, match: Match, first: int) -> list[Match]:
        """Return the members of one leaf, so that a large container never exists as objects."""
        members = nodes.members_from(match.value, first)
        return [self._child(match, first + offset, member[1]) for offset, member in enumerate(members)]

    def _child(self, parent: Match, position: int, value: Node) -> Match:
        text_bytes = min(length_of(value), TEXT_BYTES_MAX)
        self.charge(text_bytes)
        self.expect(MATCH_BYTES + text_bytes)
        return Match(value, parent, position)


Filter = Callable[[Query, Node], bool]
# A quoted name, an index, a slice, a filter, or None for the wildcard.
Selector = bytes | int | slice | Filter | None


def _positions(container: Node, selector: bytes | int | slice) -> range:
    if isinstance(selector, bytes):
        position = nodes.position_of(container, selector)
        return range(max(position, 0), position + 1)
    count = nodes.member_count(container) if nodes.first_byte(container) == ARRAY else 0
    if isinstance(selector, int):
        selector = slice(selector, selector + 1 or None)
    return range(count)[selector]


class CheckedQuery(Query):
    """A limited query that asks a function for memory. Interpreted modules cannot subclass `Query`."""

    def __init__(self, root: Node, require: Callable[[int], None]) -> None:
        super().__init__(root, True)
        self._require = require

    def require(self, size_bytes: int) -> None:
        self._require(size_bytes)
