"""Convert between JSON text and Python values with orjson, which is imported at first use.

Documents are stored in canonical form, which is the form that Redis prints: no whitespace, unique member
names, only the necessary escapes, and the shortest digits of each float. An integer beyond 64 bits is a
float. Equal scalars therefore have equal text.
"""

from __future__ import annotations

import re
from functools import cache
from importlib import import_module
from typing import Any, Final

# The nesting limit of Redis and Valkey. It also bounds the recursion of all code that walks a document.
DEPTH_MAX: Final = 128
TOO_DEEP: Final = f"recursion limit exceeded: a JSON document can have at most {DEPTH_MAX} levels"
STRING_PATTERN: Final = rb'"(?:[^"\\]++|\\.)*+"'

_NEGATIVE_ZERO: Final = rb"-0(?![\d.eE])(?<![eE]-0)"
# A 64-bit float holds every number with fewer than 16 digits, unless its exponent has three digits.
_LONG_NUMBER_HINT: Final = rb"[\d.]{16}|[eE]-\d{3}"
_NUMBER: Final = rb"-?\d[\d.eE+-]*+"
_OUT_OF_RANGE: Final = "number out of range"
# Redis's reason for each of orjson's messages that contains the key.
_REASONS: Final = {
    "a JSON value": "expected value",
    "invalid literal": "expected ident",
    "empty": "EOF while parsing a value",
    "end of data": "EOF while parsing a value",
    "infinity": _OUT_OF_RANGE,
    "string key": "key must be a string",
    "after document": "trailing characters",
    "trailing comma": "trailing comma",
    "':'": "expected `:`",
    "']'": "expected `,` or `]`",
    "'}'": "expected `,` or `}`",
    "BOM": "unexpected byte order mark (BOM)",
}


class JsonError(Exception):
    """A document, a path or an operation is invalid. `offset` locates a syntax error, and is otherwise -1."""

    def __init__(self, reason: str, offset: int = -1) -> None:
        super().__init__(reason)
        self.reason = reason
        self.offset = offset

    def located(self, text: bytes) -> str:
        """Return the reason, with the line and the column of a syntax error in this text."""
        if self.offset < 0:
            return self.reason
        line = text.count(b"\n", 0, self.offset) + 1
        column = min(self.offset, len(text) - 1) - text.rfind(b"\n", 0, self.offset)
        return f"{self.reason} at line {line} column {column}"


def reformatted(text: bytes) -> bytes:
    """Return the canonical form of any JSON text, or raise JsonError."""
    value = decoded(text)
    if b"-0" in text and re.search(_NEGATIVE_ZERO, text):
        value = decoded(_replaced_outside_strings(text, _NEGATIVE_ZERO, b"-0.0"))
    return encoded(value)


def decoded(text: bytes) -> Any:
    """Return the Python value of a JSON text, or raise JsonError."""
    try:
        return _orjson().loads(text)
    except ValueError as error:
        raise _syntax_error(text, error) from None


def encoded(value: object) -> bytes:
    """Return the canonical text of a Python value."""
    # The copy drops the spare capacity of orjson's buffer, which a stored document would keep.
    text = bytes(memoryview(_orjson().dumps(value)))
    return _replaced_outside_strings(text, rb"e\+", b"e") if b"e+" in text else text


def with_sorted_names(text: bytes) -> bytes:
    """Return a text that is equal for values that differ only in the order of their members."""
    ordered: bytes = _orjson().dumps(decoded(text), option=_orjson().OPT_SORT_KEYS)
    return ordered


def has_rounded_number(text: bytes) -> bool:
    """Return whether the canonical form of a valid text has another value for any number.

    valkey-json keeps the digits of a number, whereas Redoubt and Redis keep 64 bits.
    """
    if not re.search(_LONG_NUMBER_HINT, text):
        return False
    numbers = re.findall(b"%b|(%b)" % (STRING_PATTERN, _NUMBER), text)
    return any(_exact(number) != _exact(encoded(decoded(number))) for number in numbers if number)


def _exact(number: bytes) -> tuple[bytes, int]:
    """Return the significant digits of a number, and the power of ten of the last digit."""
    mantissa, _, exponent = number.lower().lstrip(b"-").partition(b"e")
    whole, _, fraction = mantissa.partition(b".")
    digits = (whole + fraction).rstrip(b"0")
    # Only the digits matter for a number whose exponent is too long for `int`, because it rounds to 0.
    power = int(exponent) if 0 < len(exponent) < 100 else 0
    return digits.lstrip(b"0"), power + len(whole) - len(digits) if digits else 0


@cache
def _orjson() -> Any:
    return import_module("orjson")


def _replaced_outside_strings(text: bytes, pattern: bytes, replacement: bytes) -> bytes:
    return re.sub(b"(%b)|%b" % (STRING_PATTERN, pattern), lambda found: found[1] or replacement, text)


def _syntax_error(text: bytes, error: Any) -> JsonError:
    try:
        text.decode()
    except UnicodeDecodeError as invalid:  # orjson does not locate this error.
        return JsonError("invalid UTF-8", invalid.start)
    reason: str = next((ours for theirs, ours in _REASONS.items() if theirs in error.msg), error.msg)
    offset = len(error.doc[: error.pos].encode())
    if reason == _OUT_OF_RANGE:  # Redis points at the last digit.
        offset = len(text) - len(text[offset:].lstrip(b"+-.0123456789eE")) - 1
    return JsonError(reason, offset)
