"""Commands that examine the values in a range of an array: ARGREP and AROP.

Reference: the "array" commands of Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import (
    ACCESS,
    READONLY,
    RO,
    WRONG_ARITY,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import (
    Arguments,
    upper,
)
from redoubt.commands.arrays.array import ARRAY, index_reply, parse_index
from redoubt.commands.arrays.array_reading import UNLIMITED, parse_limit, readable_array
from redoubt.commands.reply_size import CheckedReply
from redoubt.data.algorithms.posix_regex import InvalidRegex, compile_regex, required_text
from redoubt.data.native.arrays.sparse_slots import CALLS, CONTAINS, EQUALS
from redoubt.data.native.text.glob_match import Matcher
from redoubt.resp.long_reply import PORTION_ITEMS
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# Both limits are those of Redis.
PREDICATES_MAX: Final = 250
REGEX_BYTES_MAX: Final = 2048
# The numbers are those of `redoubt.data.native.arrays.aggregation`.
_OPERATIONS: Final = {b"SUM": 0, b"MIN": 1, b"MAX": 2, b"AND": 3, b"OR": 4, b"XOR": 5}


class Query:
    """The predicates and options of ARGREP, which can appear in any order."""

    def __init__(self, arguments: Arguments) -> None:
        self.needs_all = self.has_values = self.ignores_case = False
        self.limit = UNLIMITED
        patterns: list[tuple[bytes, bytes]] = []
        while arguments.has_more():
            keyword = arguments.keyword()
            if keyword in (b"EXACT", b"MATCH", b"GLOB", b"RE"):
                patterns.append((keyword, arguments.word()))
                if len(patterns) > PREDICATES_MAX:
                    raise CommandError(b"ERR too many predicates, maximum is %d" % PREDICATES_MAX)
            elif keyword in (b"AND", b"OR"):
                self.needs_all = keyword == b"AND"
            elif keyword == b"LIMIT":
                self.limit = parse_limit(arguments.word())
            elif keyword == b"WITHVALUES":
                self.has_values = True
            elif keyword == b"NOCASE":
                self.ignores_case = True
            else:
                raise arguments.syntax_error()
        if not patterns:
            raise arguments.syntax_error()
        self.predicates = [_predicate(kind, pattern, self.ignores_case) for kind, pattern in patterns]
        if self.needs_all or len(patterns) == 1:
            # A substring search rejects most elements in a fraction of the time of a regular expression.
            self.needs_all = True
            for kind, pattern in patterns:
                if kind == b"RE" and (text := required_text(pattern)):
                    self.predicates.insert(0, _predicate(b"MATCH", text, self.ignores_case))


@command(
    "ARGREP",
    "key start:string end:string <EXACT string | MATCH string | GLOB pattern | RE pattern>... "
    "[AND | OR] [LIMIT limit:integer] [WITHVALUES] [NOCASE]",
    group=ARRAY,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.8.0",
    complexity="O(N * M) for N elements in the range and M predicates",
    summary="Find the elements of an array that match strings, globs or regular expressions.",
)
def argrep(ctx: Session, argv: list[bytes]) -> Reply:
    start, end = _bound(argv[2]), _bound(argv[3])
    query = Query(Arguments(argv, 4))
    slots = readable_array(ctx, argv[1]).slots
    last = max(slots.length() - 1, 0)
    start, end = last if start < 0 else start, last if end < 0 else end
    reply = CheckedReply(ctx)
    while True:
        count = min(query.limit - reply.count(), PORTION_ITEMS)
        indexes = slots.search(start, end, count, query.predicates, query.needs_all, query.ignores_case)
        for index in indexes:
            reply.add([index_reply(index), slots.get(index)] if query.has_values else index_reply(index))
        if len(indexes) < PORTION_ITEMS or reply.count() == query.limit or indexes[-1] == end:
            return reply.as_array()
        start = indexes[-1] + (1 if start < end else -1)


@command(
    "AROP",
    "key start end <SUM | MIN | MAX | AND | OR | XOR | MATCH value | USED>",
    group=ARRAY,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.8.0",
    complexity="O(N) for N elements in the range",
    summary="Aggregate or count the elements in a range of an array.",
)
def arop(ctx: Session, argv: list[bytes]) -> Reply:
    start, end, name = parse_index(argv[2]), parse_index(argv[3]), upper(argv[4])
    if name == b"MATCH":
        if len(argv) != 6:
            raise CommandError(b"ERR MATCH requires a value argument")
        return readable_array(ctx, argv[1]).slots.count_equal(start, end, argv[5])
    operation = _OPERATIONS.get(name)
    if operation is None and name != b"USED":
        raise CommandError(b"ERR unknown operation")
    if len(argv) != 5:
        raise CommandError(WRONG_ARITY % b"arop")
    slots = readable_array(ctx, argv[1]).slots
    return (
        slots.count_equal(start, end, None) if operation is None else slots.aggregate(start, end, operation)
    )


def _bound(word: bytes) -> int:
    """Parse an end of a range. Return -1 for the last element."""
    if word == b"+":
        return -1
    return 0 if word == b"-" else parse_index(word)


def _predicate(kind: bytes, pattern: bytes, ignores_case: bool) -> tuple[int, object]:
    if kind == b"GLOB":
        # Unlike in KEYS, a single star does not match an empty string. Two stars have that meaning.
        return CALLS, Matcher(b"**" if pattern == b"*" else pattern, ignores_case).matches
    if kind != b"RE":
        return EQUALS if kind == b"EXACT" else CONTAINS, pattern.lower() if ignores_case else pattern
    if len(pattern) > REGEX_BYTES_MAX:
        raise CommandError(b"ERR regular expression is too long, maximum is %d bytes" % REGEX_BYTES_MAX)
    try:
        return CALLS, compile_regex(pattern, ignores_case)
    except InvalidRegex as error:
        raise CommandError(f"ERR {error}".encode()) from None
