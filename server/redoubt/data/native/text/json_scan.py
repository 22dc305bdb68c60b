"""Validate and search JSON text without creating a Python object for each value.

The compiled server uses `json_scan.pyx`. A container is the canonical text of an array or an object. Its
items are the elements of an array, or the alternating names and values of an object.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import islice, pairwise
from typing import Final

from redoubt.data.encodings.json_text import DEPTH_MAX, STRING_PATTERN, TOO_DEEP, JsonError, reformatted

# A string, whose closing quote may be missing, or an opening bracket, a closing bracket or a separator.
_TOKEN: Final = re.compile(STRING_PATTERN + rb"?|([\[{])|([]}])|([,:])", re.DOTALL)
_OPENING: Final = 1
_CLOSING: Final = 2


def canonical(text: bytes) -> bytes:
    """Return the canonical form of a JSON text, or raise JsonError."""
    if text.count(b"[") + text.count(b"{") > DEPTH_MAX and depth(text) > DEPTH_MAX:
        raise JsonError(TOO_DEEP)
    return reformatted(text)


def depth(text: bytes) -> int:
    """Return the greatest number of open brackets in any text."""
    level = deepest = 0
    for token in _TOKEN.finditer(text):
        level += (token.lastindex == _OPENING) - (token.lastindex == _CLOSING)
        deepest = max(deepest, level)
    return deepest


def item_end(text: bytes, at: int, past: int) -> int:
    """Return the offset of the comma, colon or bracket that ends the item at `at` in any text, or `past`."""
    return next(_item_ends(text, at, past), past)


def item_start(container: bytes, index: int) -> int:
    """Return the offset of an item, or the length of the container if the item is beyond the last."""
    ends = _item_ends(container, 1, len(container))
    return next(islice(ends, index - 1, None), len(container) - 1) + 1 if index else 1


def items(container: bytes) -> list[bytes]:
    """Return the text of each item."""
    ends = [0, *_item_ends(container, 1, len(container))] if len(container) > 2 else []
    return [container[before + 1 : end] for before, end in pairwise(ends)]


def item_count(container: bytes) -> int:
    """Return the number of items."""
    return len(items(container))


def find_name(container: bytes, name: bytes) -> int:
    """Return the position of a quoted name among the members of an object, or -1."""
    names = items(container)[::2] if name in container else []
    return names.index(name) if name in names else -1


def _item_ends(text: bytes, at: int, past: int) -> Iterator[int]:
    level = 0
    for token in _TOKEN.finditer(text, at, past):
        kind = token.lastindex
        if kind == _OPENING:
            level += 1
        elif level:
            level -= kind == _CLOSING
        elif kind:
            yield token.start()
