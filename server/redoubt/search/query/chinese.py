"""Divide a Chinese prefix, suffix or infix into the words that a document can have.

The dictionary divides a complete term as it divides a document. An affix is different, because its open end
can lie inside a word, and the dictionary cannot tell where that word begins. The planner therefore searches
one phrase for each possible length of the incomplete words.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from redoubt.search.index.tokenizer import CHINESE_CHARACTER
from redoubt.search.query.syntax import Form

AFFIXES: Final = (Form.PREFIX, Form.SUFFIX, Form.INFIX)
# The longest incomplete word that is tried. Nearly all words of the dictionary are shorter.
INCOMPLETE_CHARACTERS_MAX: Final = 6
_UNIT: Final = re.compile(rb"(?s)%b|(?:(?!%b).)+" % (CHINESE_CHARACTER, CHINESE_CHARACTER))


class Division(NamedTuple):
    """The end of a word, complete words, and the start of a word. Each part can be empty."""

    word_end: bytes
    middle: bytes
    word_start: bytes


def divisions(text: bytes, form: Form) -> Iterator[Division]:
    """Yield the ways in which an affix can span several words."""
    units: list[bytes] = _UNIT.findall(text)
    lengths = range(1, min(INCOMPLETE_CHARACTERS_MAX + 1, len(units)))
    for first in [0] if form is Form.PREFIX else lengths:
        for past in [len(units)] if form is Form.SUFFIX else [len(units) - length for length in lengths]:
            if first <= past:
                yield Division(*map(b"".join, (units[:first], units[first:past], units[past:])))
