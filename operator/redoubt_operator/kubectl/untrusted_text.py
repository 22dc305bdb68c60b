"""Removes control characters from the text of resources, which could move the cursor or change colours.

The console uses this module too, so it must not import `rich`, which the operator's image lacks.
"""

from __future__ import annotations

import unicodedata
from typing import Any, Final

# Control characters, format characters such as bidirectional overrides, and surrogates.
UNREADABLE: Final = frozenset({"Cc", "Cf", "Cs"})
BREAKS: Final = frozenset("\t\n\v\f\r\x85\u2028\u2029")


def readable(value: Any) -> Any:
    """Return JSON or a string without control characters. Line breaks and tabs become spaces."""
    match value:
        case str():
            return _readable_text(value)
        case dict():
            return {_readable_text(str(key)): readable(one) for key, one in value.items()}
        case list():
            return [readable(one) for one in value]
    return value


def _readable_text(text: str) -> str:
    if text.isascii() and text.isprintable():
        return text
    spaced = "".join(" " if one in BREAKS else one for one in text)
    return "".join(one for one in spaced if unicodedata.category(one) not in UNREADABLE)
