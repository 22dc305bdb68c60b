"""The syntax of the directive `key-prefixes`.

Each prefix becomes a label of several time series, so the list is short.
"""

from __future__ import annotations

import re
from typing import Any, Final

from redoubt.config.kinds import Kind

PREFIXES_MAX: Final = 32
_PREFIX: Final = re.compile(r"[A-Za-z0-9_.:/{}@#=|+~-]{1,64}")


class KeyPrefixes(Kind):
    """Literal prefixes, separated by spaces."""

    form = "list"

    def parse(self, words: list[str]) -> tuple[str, ...]:
        prefixes = tuple(" ".join(words).split())
        if len(prefixes) > PREFIXES_MAX:
            raise ValueError(f"At most {PREFIXES_MAX} key prefixes are allowed")
        if not all(_PREFIX.fullmatch(prefix) for prefix in prefixes):
            raise ValueError("A key prefix has up to 64 letters, digits or _.:/{}@#=|+~- and no wildcard")
        return prefixes

    def render(self, value: Any) -> str:
        return " ".join(value)
