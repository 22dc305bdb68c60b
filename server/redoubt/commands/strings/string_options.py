"""Parse the options and expiry times of SET, GETEX and related commands.

A relative time is converted once to an absolute time in milliseconds. The server stores and propagates the
absolute time, so replicas and AOF replay get the same expiry.

Error texts and option conflicts follow `parseExtendedStringArgumentsOrReply` and
`getExpireMillisecondsOrReply` in Redis.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.commands.arguments import SYNTAX_ERROR, integer
from redoubt.data.encodings.integers import INTEGER_MAX
from redoubt.resp.replies import CommandError

INVALID_TIME: Final = b"ERR invalid expire time in '%s' command"
# Up to this number of seconds or milliseconds, no time overflows. Compiled code compares such numbers
# directly, but needs objects for a comparison with a 64-bit limit.
SAFE_TIME_MAX: Final = 1 << 50

# The options, one bit each.
NX: Final = 1 << 0
XX: Final = 1 << 1
GET: Final = 1 << 2
KEEPTTL: Final = 1 << 3
PERSIST: Final = 1 << 4
EX: Final = 1 << 5
PX: Final = 1 << 6
EXAT: Final = 1 << 7
PXAT: Final = 1 << 8
IFEQ: Final = 1 << 9
IFNE: Final = 1 << 10
IFDEQ: Final = 1 << 11
IFDNE: Final = 1 << 12
# These belong to INCREX.
BYINT: Final = 1 << 13
BYFLOAT: Final = 1 << 14
LBOUND: Final = 1 << 15
UBOUND: Final = 1 << 16
SATURATE: Final = 1 << 17
ENX: Final = 1 << 18
TIMES: Final = EX | PX | EXAT | PXAT
# A call can have only one option of each of these groups.
CONDITIONS: Final = NX | XX
COMPARISONS: Final = IFEQ | IFNE | IFDEQ | IFDNE
EXPIRATIONS: Final = TIMES | KEEPTTL | PERSIST

TIMES_USAGE: Final = "EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds"
COMPARISONS_USAGE: Final = (
    "IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest:integer | IFDNE ifdne-digest:integer"
)

_UPPER_CASE: Final = {
    b"NX": NX, b"XX": XX, b"GET": GET, b"KEEPTTL": KEEPTTL, b"PERSIST": PERSIST,
    b"EX": EX, b"PX": PX, b"EXAT": EXAT, b"PXAT": PXAT,
    b"IFEQ": IFEQ, b"IFNE": IFNE, b"IFDEQ": IFDEQ, b"IFDNE": IFDNE,
    b"BYINT": BYINT, b"BYFLOAT": BYFLOAT, b"LBOUND": LBOUND, b"UBOUND": UBOUND, b"SATURATE": SATURATE,
    b"ENX": ENX,
}  # fmt: skip
_OPTIONS: Final = {**_UPPER_CASE, **{word.lower(): option for word, option in _UPPER_CASE.items()}}


def option_of(word: bytes) -> int:
    """Return the bit of an option in any case, or 0."""
    return _OPTIONS.get(word) or _OPTIONS.get(word.upper(), 0)


@mypyc_attr(acyclic=True)
class StringOptions:
    """The options in argv[first:]. Any option outside `allowed` is a syntax error."""

    def __init__(self, argv: list[bytes], first: int, allowed: int) -> None:
        self.given = 0
        # The time is parsed later, because Redis reports any syntax error before an invalid number.
        self.time_word = b""
        self.compared_word = b""
        at = first
        while at < len(argv):
            option = option_of(argv[at]) & allowed
            at += 2 if option & (TIMES | COMPARISONS) else 1
            # Redis accepts the same option twice.
            if not option or self.given & _group_of(option) & ~option or at > len(argv):
                raise CommandError(SYNTAX_ERROR)
            self.given |= option
            if option & TIMES:
                self.time_word = argv[at - 1]
            elif option & COMPARISONS:
                self.compared_word = argv[at - 1]

    def due_ms(self, now_ms: int, command: bytes) -> int:
        """Return the absolute expiry time, or 0 if no option gives a time."""
        return due_time(self.time_word, self.given, now_ms, command) if self.given & TIMES else 0


def _group_of(option: int) -> int:
    """Return the options that must not precede this option. Redis accepts NX or XX after a comparison."""
    if option & EXPIRATIONS:
        return EXPIRATIONS
    if option & COMPARISONS:
        return COMPARISONS | CONDITIONS
    return CONDITIONS if option & CONDITIONS else 0


def due_time(word: bytes, unit: int, now_ms: int, command: bytes) -> int:
    """Convert `word` to an absolute time in milliseconds. An error reply names `command`."""
    number = integer(word)
    due_ms = number * 1000 if unit & (EX | EXAT) else number
    if unit & (EX | PX):
        due_ms += now_ms
    if number <= 0 or (number > SAFE_TIME_MAX and due_ms > INTEGER_MAX):
        raise CommandError(INVALID_TIME % command)
    return due_ms
