"""Glob matching with `*`, `?`, classes and backslash escapes. The compiled server uses `glob_match.pyx`.

A naive matcher takes exponential time on patterns such as `a*a*a*b`. This matcher splits the pattern at its
stars into fixed-length pieces, each a regular expression without repetition. The first and last pieces are
anchored. Each other piece takes its leftmost match, which leaves the most room for the rest, so no
backtracking is needed. Matching is O(text length * pattern length).

Edge cases follow Redis. An unclosed class ends with the pattern, and a trailing backslash is literal. Only
the empty pattern and a lone `*` match the empty string.
"""

from __future__ import annotations

import re
from typing import Final

_STAR: Final = ord("*")
_QUESTION: Final = ord("?")
_OPEN: Final = ord("[")
_CLOSE: Final = ord("]")
_DASH: Final = ord("-")
_BACKSLASH: Final = ord("\\")
_ANY: Final = rb"[\x00-\xff]"
_NONE: Final = rb"(?!)"


class Matcher:
    """One compiled pattern."""

    def __init__(self, pattern: bytes, ignores_case: bool) -> None:
        self._is_everything = pattern == b"*"
        self._is_empty = not pattern
        pieces = _pieces(pattern)
        flags = re.IGNORECASE if ignores_case else 0
        self._first = re.compile(pieces[0][0], flags)
        self._between = [re.compile(source, flags) for source, _ in pieces[1:-1]]
        self._last: re.Pattern[bytes] | None = None
        self._last_length = 0
        if len(pieces) > 1:
            self._last = re.compile(pieces[-1][0], flags)
            self._last_length = pieces[-1][1]

    def matches(self, text: bytes) -> bool:
        """Return whether all of `text` matches the pattern."""
        if self._is_everything:
            return True
        if not text:
            return self._is_empty
        if self._last is None:
            return self._first.fullmatch(text) is not None
        found = self._first.match(text)
        if found is None:
            return False
        position = found.end()
        for piece in self._between:
            found = piece.search(text, position)
            if found is None:
                return False
            position = found.end()
        last_position = len(text) - self._last_length
        return last_position >= position and self._last.match(text, last_position) is not None

    def select(self, texts: list[bytes]) -> list[bytes]:
        """Return the texts that match the pattern."""
        return [text for text in texts if self.matches(text)]


def _pieces(pattern: bytes) -> list[tuple[bytes, int]]:
    """Split the pattern at its stars. Return the regular expression and the match length of each piece."""
    pieces: list[tuple[bytes, int]] = []
    source: list[bytes] = []
    index = 0
    while index < len(pattern):
        byte = pattern[index]
        index += 1
        if byte == _STAR:
            pieces.append((b"".join(source), len(source)))
            source = []
        elif byte == _QUESTION:
            source.append(_ANY)
        elif byte == _OPEN:
            index = _append_class(pattern, index, source)
        else:
            if byte == _BACKSLASH and index < len(pattern):
                byte = pattern[index]
                index += 1
            source.append(re.escape(bytes((byte,))))
    pieces.append((b"".join(source), len(source)))
    return pieces


def _append_class(pattern: bytes, index: int, source: list[bytes]) -> int:
    """Append the regular expression for the class at `index`. Return the index after the class."""
    is_negated = pattern[index : index + 1] == b"^"
    if is_negated:
        index += 1
    members: list[bytes] = []
    while index < len(pattern) and pattern[index] != _CLOSE:
        left = len(pattern) - index
        low = high = pattern[index]
        if left >= 2 and low == _BACKSLASH:
            index += 1
            low = high = pattern[index]
        elif left >= 3 and pattern[index + 1] == _DASH:
            high = pattern[index + 2]
            index += 2
        low, high = min(low, high), max(low, high)
        members.append(b"\\x%02x-\\x%02x" % (low, high))
        index += 1
    if members:
        source.append(b"[%b%b]" % (b"^" if is_negated else b"", b"".join(members)))
    else:
        source.append(_ANY if is_negated else _NONE)
    return index + 1
