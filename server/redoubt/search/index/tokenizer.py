"""Split text into words.

Whitespace and ASCII punctuation other than the underscore separate words, unless a backslash escapes them.
Chinese has no spaces, so ICU's dictionary divides each run of Chinese characters into words. ICU maps its
dictionary from a file, and takes about 1 MiB of private memory.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from typing import Any, Final
from unicodedata import unidata_version

from redoubt.search.index.field_index import batches
from redoubt.search.index.optional_libraries import WORD_BREAKER, library
from redoubt.search.languages import CHINESE, lowered

# Raise this number if any text gets other words, so that a server does not keep the words from a snapshot.
RULES_VERSION: Final = 1
_PART_BYTES: Final = 8192
_TOKENS_PER_STEP: Final = 400
# A word never contains a zero byte, which ends the word in the keys of the lexicon.
_WORD: Final = re.compile(rb"(?:[\w\x80-\xff]+|\\[^\0])++")
CHINESE_CHARACTER: Final = rb"(?:(?!\xe3\x80)[\xe3-\xe9][\x80-\xbf]{2})"
# Dividing a run cannot pause. Punctuation ends the runs of real text long before this limit.
_RUN_CHARACTERS_MAX: Final = 400
_CHINESE_RUN_OR_WORD: Final = re.compile(
    rb"(%b{1,%d})|(?:\w+|\\[^\0]|[\xc2-\xe1\xea-\xed\xf0-\xf4][\x80-\xbf]+)++"
    % (CHINESE_CHARACTER, _RUN_CHARACTERS_MAX)
)
_SPACE: Final = re.compile(rb"(?<!\\)\s")
_LOWER_CASE_OR_SPACE: Final = re.sub(rb"\W", b" ", bytes(range(256))).lower()
_ESCAPE: Final = re.compile(rb"\\(.)", re.DOTALL)


def tokens(text: bytes, language: bytes) -> Iterator[re.Match[bytes]]:
    """Find the words of a text as they are written."""
    return _chinese_tokens(text) if language == CHINESE else _WORD.finditer(text)


def normalized(token: bytes) -> bytes:
    """Return the word that a token stands for."""
    return lowered(_ESCAPE.sub(rb"\1", token) if b"\\" in token else token)


def word_batches(text: bytes, language: bytes) -> Iterator[list[bytes]]:
    """Yield the normalized words in parts that each take one step to find."""
    first = 0
    while first < len(text):
        space = _SPACE.search(text, first + _PART_BYTES, first + 2 * _PART_BYTES)
        part = text[first : space.end() if space else len(text)]
        first += len(part)
        if len(part) <= 2 * _PART_BYTES and part.isascii() and b"\\" not in part:
            yield part.translate(_LOWER_CASE_OR_SPACE).split()
        else:
            for batch in batches(tokens(part, language), _TOKENS_PER_STEP):
                yield [normalized(token[0]) for token in batch]


@cache
def rules_of(language: bytes) -> bytes:
    """Return a text that differs whenever `word_batches` may find other words."""
    dictionary = library("icu4py").icu_version if language == CHINESE else ""
    return language + f" {RULES_VERSION} {unidata_version} {dictionary}\n".encode()


def _chinese_tokens(text: bytes) -> Iterator[re.Match[bytes]]:
    for found in _CHINESE_RUN_OR_WORD.finditer(text):
        if found[1] is None:
            yield found
            continue
        first = found.start()
        for word in _word_breaker()(found[1].decode(), "zh"):
            past = first + len(word.encode())
            yield from _WORD.finditer(text, first, past)
            first = past


@cache
def _word_breaker() -> Any:
    return library(WORD_BREAKER).WordBreaker
