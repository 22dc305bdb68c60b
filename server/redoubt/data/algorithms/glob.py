"""Glob patterns for KEYS, SCAN, CONFIG GET, PSUBSCRIBE and ACL rules.

`redoubt.data.native.text.glob_match` defines the syntax and does the matching.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.data.native.text.glob_match import Matcher

# Bound once, because compiled code would otherwise look up the method on every call.
_matches: Final[Callable[[Matcher, bytes], bool]] = Matcher.matches


class Glob:
    """One compiled pattern."""

    def __init__(self, pattern: bytes, ignores_case: bool = False) -> None:
        self.pattern = pattern
        self.is_everything = pattern == b"*"
        self.matcher = Matcher(pattern, ignores_case)

    def matches(self, text: bytes) -> bool:
        """Return whether all of `text` matches the pattern."""
        return self.is_everything or _matches(self.matcher, text)

    def select(self, texts: list[bytes]) -> list[bytes]:
        """Return the texts that match the pattern, in the same order."""
        return texts if self.is_everything else self.matcher.select(texts)
