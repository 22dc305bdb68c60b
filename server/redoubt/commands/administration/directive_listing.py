"""Finds and renders directives for CONFIG GET.

An exporter requests all directives in every scrape, so a value is rendered only after a change.
"""

from __future__ import annotations

import sys
from typing import Final

from redoubt.config.config import DIRECTIVES, Config
from redoubt.data.algorithms.glob import Glob


class Listed:
    """A directive's name, with the text of the value that was shown last."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.encoded_name = name.encode()
        self._attribute = sys.intern(DIRECTIVES[name].attribute)
        self._value: object = None
        self._text = b""

    def text(self, config: Config) -> bytes:
        """Return the current value. A list or a dict can change in place, so it is always rendered."""
        value: object = getattr(config, self._attribute)
        if self._value is None or value != self._value:
            self._text = config.show(self.name).encode("utf-8", "surrogateescape")
            self._value = value if isinstance(value, (int, str, tuple)) else None
        return self._text


_LISTED: Final[list[Listed]] = []


def matching_directives(patterns: list[bytes]) -> list[Listed]:
    """Return each directive that matches a glob pattern once, in table order. Do not change the list."""
    if not _LISTED:
        _LISTED.extend([Listed(name) for name in DIRECTIVES])
    if b"*" in patterns:
        return _LISTED
    globs = [Glob(pattern, ignores_case=True) for pattern in patterns]
    return [one for one in _LISTED if any(glob.matches(one.encoded_name) for glob in globs)]
