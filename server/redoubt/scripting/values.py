"""The values that cross the boundary to Lua, in both builds.

A function of the `redis` table receives bytes, int, float, bool and None. redis.register_function also
receives a function as a `Callback` and a table as a dict. Any other value arrives as an opaque object.

Such a function returns None, a bool, bytes, a `SimpleString` or an `ErrorReply`. The last two become tables.
A CommandError becomes a Lua error.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.resp.doubles import double_text

NO_ARGUMENTS: Final = b"ERR Please specify at least one argument for this redis lib call"
BAD_ARGUMENTS: Final = b"ERR Lua redis lib command arguments must be strings or integers"


class Callback:
    """A Lua function. Only the interpreter that created `function` can call it."""

    def __init__(self, function: Any) -> None:
        self.function = function


class Failure:
    """The error that ended a script. `source` and `line` are empty if the location is unknown."""

    def __init__(self, text: bytes, source: bytes, line: bytes, is_counted: bool) -> None:
        self.text = text
        self.source = source
        self.line = line
        self.is_counted = is_counted  # INFO errorstats has already counted the error.
        self.is_aborted = False  # Lua ended the script without an error value, and `text` has no error code.


def aborted(text: bytes) -> Failure:
    """Return the failure for an error that bypassed the error handler."""
    failure = Failure(text, b"", b"", False)
    failure.is_aborted = True
    return failure


NO_MEMORY: Final = aborted(b"not enough memory")


def command_of(args: tuple[Any, ...]) -> list[bytes] | None:
    """Convert a script's arguments to a command. Return None if an argument is not a string or a number."""
    argv: list[bytes] = []
    for arg in args:
        if isinstance(arg, bytes):
            argv.append(arg)
        elif isinstance(arg, (int, float)) and not isinstance(arg, bool):
            argv.append(number_text(arg))
        else:
            return None
    return argv


def number_text(number: int | float) -> bytes:
    """Format a number as a command argument, with the shortest text that round-trips."""
    return double_text(float(number)) if number else b"0"


def number_of(text: bytes) -> float | None:
    """Parse a decimal or hexadecimal string as Lua does. Return None if the string is not a number."""
    stripped = text.strip()
    if b"_" in stripped:
        return None
    try:
        if b"x" in stripped or b"X" in stripped:
            return float(int(stripped, 16))
        return float(stripped)
    except ValueError, OverflowError:
        return None
