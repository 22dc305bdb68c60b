"""The regular expressions of `=~`, with limits on their memory and their work. `filters.py` is the caller.

RE2 is imported at first use. Python's `re` backtracks, so one pattern could block the server for hours.

RE2 expands each repetition, and a Unicode class such as `\\p{L}` has over 1,000 instructions. An ordinary
pattern with such a class is therefore large: it takes megabytes, and up to 0.3 s to compile. A search follows
only a few instructions of each class, and costs little more than with ASCII classes.
"""

from __future__ import annotations

import re
from importlib import import_module
from typing import Any, Final

from redoubt.data.encodings.json_text import JsonError, decoded
from redoubt.data.json.query import Query

PATTERN_BYTES_MAX: Final = 4096
# The memory of a compiled pattern with its search state, and the number of cached patterns.
SMALL_MEMORY_BYTES: Final = 256 << 10
SMALL_CACHED: Final = 16
LARGE_MEMORY_BYTES: Final = 8 << 20
# A query can use no more large patterns than the cache holds, so it compiles each only once.
LARGE_CACHED: Final = 4
# At worst, RE2 runs each instruction of a pattern on each byte. Most searches are far faster.
INSTRUCTIONS_PER_COST: Final = 16
# Beyond this many instructions, that worst case takes seconds for a megabyte, and is charged in full.
CHEAP_INSTRUCTIONS: Final = 64
# A Unicode class costs this many times as much as `\w`.
UNICODE_CLASS_FACTOR: Final = 2

_ESCAPE: Final = re.compile(rb"(\\[pP](?:\{[^}]*}|.))|\\.", re.DOTALL)


class _Pattern:
    def __init__(self, program: Any, source: bytes) -> None:
        self.program = program
        # The number of instructions that a search can run for one byte.
        self.width: int = program.programsize
        in_ascii = _ESCAPE.sub(lambda found: rb"\w" if found[1] else found[0], source)
        if in_ascii != source:
            self.width = min(self.width, UNICODE_CLASS_FACTOR * _compiled(in_ascii, True).programsize)


# Patterns by their JSON text, oldest first.
_small: Final[dict[bytes, _Pattern]] = {}
_large: Final[dict[bytes, _Pattern]] = {}


def is_found(query: Query, subject: bytes, text: bytes) -> bool:
    """Return whether a JSON string contains a match of the pattern in another, or raise JsonError."""
    pattern = _small.get(text) or _large.get(text) or _added(query, text)
    if text in _large:
        if text not in query.large_patterns:
            _admit_large(query, text)
    elif text not in query.patterns:
        query.patterns = [text, *query.patterns[: SMALL_CACHED - 1]]
        query.charge(0, pattern.program.programsize)
    # A repetition has at most one partial match for each byte of the subject.
    costly = max(min(pattern.width, len(subject)) - CHEAP_INSTRUCTIONS, 0)
    query.charge(len(subject) * pattern.width // INSTRUCTIONS_PER_COST + len(subject) * costly)
    return pattern.program.search(decoded(subject).encode()) is not None


def _admit_large(query: Query, text: bytes) -> None:
    if query.is_limited and len(query.large_patterns) == LARGE_CACHED:
        raise JsonError(f"a path can use at most {LARGE_CACHED} large regular expressions")
    query.large_patterns.append(text)
    _large[text] = _large.pop(text)


def _added(query: Query, text: bytes) -> _Pattern:
    if len(text) > PATTERN_BYTES_MAX:
        raise JsonError(f"a regular expression can have at most {PATTERN_BYTES_MAX} bytes")
    source: bytes = decoded(text).encode()
    try:
        program, cache, count_max = _compiled(source, False), _small, SMALL_CACHED
    except JsonError:
        query.expect(2 * LARGE_MEMORY_BYTES)  # The compiler needs as much again.
        program, cache, count_max = _compiled(source, True), _large, LARGE_CACHED
    pattern = _Pattern(program, source)
    if len(cache) == count_max:
        del cache[next(iter(cache))]
    cache[text] = pattern
    return pattern


def _compiled(source: bytes, is_large: bool) -> Any:
    re2 = import_module("re2")
    options = re2.Options()
    options.max_mem = LARGE_MEMORY_BYTES if is_large else SMALL_MEMORY_BYTES
    options.log_errors, options.never_capture = False, True
    try:
        return re2.compile(source, options)
    except re2.error as error:
        raise JsonError(f"invalid regular expression: {error.args[0].decode(errors='replace')}") from None
    finally:
        re2.purge()  # The library's own cache would keep 128 patterns.
