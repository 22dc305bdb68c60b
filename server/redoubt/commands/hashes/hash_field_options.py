"""Parse the arguments of the commands for hash field TTLs.

HEXPIRE and its variants, HGETEX and HSETEX accept their options before or after `FIELDS numfields ...`. The
other commands end with their fields.

Reference: the replies of Redis 8.8. The NX and XX options of HSETEX are those of Valkey 9.1.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.declare import WRONG_ARITY
from redoubt.commands.arguments import SYNTAX_ERROR, integer, is_keyword, upper
from redoubt.commands.strings.string_options import INVALID_TIME
from redoubt.data.encodings.integers import parse_integer
from redoubt.resp.replies import CommandError

# Redis stores field expiry times in 46 bits, which lasts until the year 4199.
DUE_MS_MAX: Final = (1 << 46) - 1
_FIELDS_MAX: Final = (1 << 31) - 1
# Expiry option -> (unit in milliseconds, is relative to now).
_TIMES: Final[dict[bytes, tuple[int, bool]]] = {
    b"EX": (1000, True),
    b"PX": (1, True),
    b"EXAT": (1000, False),
    b"PXAT": (1, False),
}
_MISSING_FIELDS: Final = b"ERR missing FIELDS argument"
_REPEATED_FIELDS: Final = b"ERR FIELDS keyword specified multiple times"
_TOO_FEW: Final = b"ERR wrong number of arguments"
_UNKNOWN: Final = b"ERR unknown argument: %s"


class FieldOptions:
    """The fields and options of one call."""

    def __init__(self) -> None:
        # The fields. For HSETEX, each field is followed by its value.
        self.words: list[bytes] = []
        # The index of the first field among the arguments.
        self.words_at = 0
        # NX, XX, GT or LT for HEXPIRE. FNX or FXX for HSETEX.
        self.condition = b""
        # NX or XX for HSETEX.
        self.key_condition = b""
        # Whether the call has an expiry time, and that time in absolute milliseconds.
        self.has_time = False
        self.due_ms = 0
        # Whether the call has KEEPTTL (HSETEX) or PERSIST (HGETEX).
        self.has_ttl_keyword = False


def parse_fields(argv: list[bytes]) -> list[bytes]:
    """Parse `key FIELDS numfields field ...`, and return the fields."""
    if not is_keyword(argv[2], b"FIELDS"):
        raise CommandError(b"ERR Mandatory argument FIELDS is missing or not at the right position")
    count = parse_integer(argv[3])
    if count is None or count < 1:
        raise CommandError(b"ERR Number of fields must be a positive integer")
    if count != len(argv) - 4:
        raise CommandError(b"ERR The `numfields` parameter must match the number of arguments")
    return argv[4:]


def parse_expire_options(argv: list[bytes]) -> FieldOptions:
    """Parse the arguments of HEXPIRE or a variant that follow the time."""
    options = FieldOptions()
    at = 3
    while at < len(argv):
        name = upper(argv[at])
        if name == b"FIELDS":
            if not options.words and at + 2 >= len(argv):
                raise CommandError(b"ERR FIELDS requires at least numfields and one field argument")
            at = _take_fields(options, argv, at, 1, b"ERR Parameter `numFields` should be greater than 0")
            continue
        if name not in (b"NX", b"XX", b"GT", b"LT"):
            raise CommandError(_UNKNOWN % argv[at])
        if options.condition and options.condition != name:
            raise CommandError(b"ERR Multiple condition flags specified")
        options.condition = name
        at += 1
    if not options.words:
        raise CommandError(_MISSING_FIELDS)
    return options


def parse_value_options(argv: list[bytes], origin_ms: int, is_set: bool) -> FieldOptions:
    """Parse the arguments of HSETEX, or of HGETEX without `is_set`. Relative times count from `origin_ms`."""
    options = FieldOptions()
    ttl_keyword = b"KEEPTTL" if is_set else b"PERSIST"
    at = 2
    while at < len(argv):
        name = upper(argv[at])
        if name == b"FIELDS":
            at = _take_fields(options, argv, at, 2 if is_set else 1, b"ERR invalid number of fields")
            continue
        if name in _TIMES or name == ttl_keyword:
            if options.has_time or options.has_ttl_keyword:
                raise CommandError(
                    b"ERR Only one of EX, PX, EXAT, PXAT or %s arguments can be specified" % ttl_keyword
                )
            if name == ttl_keyword:
                options.has_ttl_keyword = True
            else:
                at += 1
                if at == len(argv):
                    raise CommandError(b"ERR missing expire time")
                unit_ms, is_relative = _TIMES[name]
                command_name = b"hsetex" if is_set else b"hgetex"
                options.due_ms = field_due_ms(
                    argv[at], unit_ms, origin_ms if is_relative else 0, command_name
                )
                options.has_time = True
        elif not is_set or not _take_set_condition(options, name):
            raise CommandError(_UNKNOWN % argv[at])
        at += 1
    if not options.words:
        raise CommandError(_MISSING_FIELDS)
    return options


def field_due_ms(word: bytes, unit_ms: int, origin_ms: int, name: bytes) -> int:
    """Convert `word` to an absolute time in milliseconds. An error reply names the command `name`."""
    time = integer(word)
    if time < 0:
        raise CommandError(b"ERR invalid expire time, must be >= 0")
    due_ms = time * unit_ms
    if due_ms > DUE_MS_MAX - origin_ms:
        raise CommandError(INVALID_TIME % name)
    return due_ms + origin_ms


def _take_fields(options: FieldOptions, argv: list[bytes], at: int, width: int, invalid_count: bytes) -> int:
    """Parse the FIELDS block at index `at`, with `width` words per field. Return the next index."""
    if options.words:
        raise CommandError(_REPEATED_FIELDS)
    if at + 1 == len(argv):
        raise CommandError(WRONG_ARITY % argv[0].lower())
    count = parse_integer(argv[at + 1])
    if count is None or not 1 <= count <= _FIELDS_MAX:
        raise CommandError(invalid_count)
    past = at + 2 + count * width
    if past > len(argv):
        raise CommandError(_TOO_FEW)
    options.words_at = at + 2
    options.words = argv[at + 2 : past]
    return past


def _take_set_condition(options: FieldOptions, name: bytes) -> bool:
    """Record a condition of HSETEX. Return False if `name` is not a condition."""
    if name in (b"FNX", b"FXX"):
        if options.condition:
            raise CommandError(b"ERR Only one of FXX or FNX arguments can be specified")
        options.condition = name
    elif name in (b"NX", b"XX"):
        if options.key_condition and options.key_condition != name:
            raise CommandError(SYNTAX_ERROR)
        options.key_condition = name
    else:
        return False
    return True
