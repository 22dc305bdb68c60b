"""POSIX extended regular expressions over bytes, for ARGREP.

Python's `re` backtracks, so one pattern could block the server for hours. This module translates a pattern
for RE2, which matches in linear time. The error texts are those of TRE, the library that Redis uses.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache
from typing import Final

# Bounds the memory of one compiled pattern, and the time to compile the pattern.
PROGRAM_BYTES_MAX: Final = 512 * 1024
CACHED_PATTERNS: Final = 16
# POSIX: RE_DUP_MAX.
REPETITIONS_MAX: Final = 255

_TOKEN: Final = (
    rb"(?s)\\Q.*?(?:\\E|\Z)|\\x\{\w*\}|\\.?"  # escapes
    rb"|\[\^?+\]?+(?:\[:\w*:\]|[^\]])*+\]"  # a bracket expression
    rb"|\{[^}]*\}?|."
)
_CLASSES: Final = b"alnum alpha blank cntrl digit graph lower print punct space upper xdigit".split()
_ESCAPES: Final = {
    rb"\<": rb"\b",
    rb"\>": rb"\b",
    rb"\e": rb"\x1b",
    rb"\s": rb"[[:space:]]",
    rb"\S": rb"[^[:space:]]",
}
# These escapes have the same meaning in RE2. After a backslash, any other letter stands for itself.
_SHARED_ESCAPES: Final = b"abBdDfnQrtwWx"


class InvalidRegex(Exception):
    """A pattern cannot be compiled. The message is the reply without its error code."""


@lru_cache(CACHED_PATTERNS)
def compile_regex(pattern: bytes, ignores_case: bool) -> Callable[[bytes], object]:
    """Return a function whose result is true if a text contains a match. May raise InvalidRegex."""
    import re2  # Most servers never need the library.

    if not pattern:
        raise InvalidRegex("regular expression is empty")
    options = re2.Options()
    options.encoding = re2.Options.Encoding.LATIN1
    options.case_sensitive = not ignores_case
    options.dot_nl = options.never_capture = True
    options.log_errors = False
    options.max_mem = PROGRAM_BYTES_MAX
    # A set does not locate its matches, so a set of one pattern is faster than `re2.search`.
    patterns = re2.Set.SearchSet(options)
    try:
        patterns.Add(_translate(pattern))
        patterns.Compile()
    except re2.error:
        raise _invalid("Invalid syntax, or too many repetitions") from None
    matches: Callable[[bytes], object] = patterns.Match
    return matches


@lru_cache(CACHED_PATTERNS)
def required_text(pattern: bytes) -> bytes:
    """Return an ASCII text that every match of a valid pattern contains, or nothing if none is evident."""
    if re.search(rb"\(\?|\\[Qx]", pattern):  # Flags and these escapes change the meaning of later tokens.
        return b""
    runs = [b""]
    depth = 0
    for token in re.findall(_TOKEN, pattern):
        if token == b"|" and not depth:
            return b""
        if token[:1] in b"*?{+":
            runs[-1] = runs[-1][:-1]
        depth = max(0, depth + (token == b"(") - (token == b")"))
        if not depth and len(token) == 1 and token.isascii() and token not in b".^$*+?)":
            runs[-1] += token
        else:
            runs.append(b"")
    return max(runs, key=len)


def _translate(pattern: bytes) -> bytes:
    translators = {b"\\": _escape, b"[": _bracket_expression, b"{": _bound}
    pieces: list[bytes] = []
    depth = 0
    for token in re.findall(_TOKEN, pattern):
        if token[:1] in b"*+?{" and (not pieces or pieces[-1] == b"|"):
            pieces.append(b"()")  # TRE repeats the empty string.
        if token == b")" and not depth:
            pieces.append(rb"\)")
        else:
            depth += (token == b"(") - (token == b")")
            pieces.append(translators[token[:1]](token) if token[:1] in translators else token)
    if depth:
        raise _invalid("Missing ')'")
    return b"".join(pieces)


def _escape(token: bytes) -> bytes:
    if len(token) == 1:
        raise _invalid("Trailing backslash")
    if token[1:].isdigit():
        raise InvalidRegex("regular expression backreferences are not supported")
    return token if token[1] in _SHARED_ESCAPES else _ESCAPES.get(token, rb"\x%02x" % token[1])


def _bracket_expression(token: bytes) -> bytes:
    if len(token) == 1:
        raise _invalid("Missing ']'")
    members = token[1:-1].removeprefix(b"^")
    for name, collation, low, high in re.findall(rb"(?s)\[:(\w*):\]|(\[[.=])|(.)-(.)", members):
        if collation:
            raise _invalid("Unknown collating element")
        if low > high:
            raise _invalid("Invalid character range")
        if name and name not in _CLASSES:
            raise _invalid("Unknown character class name")
    return token.replace(b"\\", b"\\\\")


def _bound(token: bytes) -> bytes:
    match = re.fullmatch(rb"\{(?!\})(\d*)(,?)(\d*)\}", token)
    if match is None or (match[3] and int(match[1] or 0) > int(match[3])):
        raise _invalid("Missing '}'" if token == b"{" else "Invalid contents of {}")
    if int(match[3] or match[1] or 0) > REPETITIONS_MAX:
        raise _invalid(f"Maximum repetition in {{}} larger than {REPETITIONS_MAX}")
    return b"{%d%b%b}" % (int(match[1] or 0), match[2], match[3] and b"%d" % int(match[3]))


def _invalid(reason: str) -> InvalidRegex:
    return InvalidRegex(f"invalid regular expression: {reason}")
