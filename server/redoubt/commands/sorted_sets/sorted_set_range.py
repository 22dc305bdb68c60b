"""Sorted set ranges by rank, score or member: ZRANGE and its variants, ZCOUNT and ZREMRANGEBY*.

The legacy commands, such as ZREVRANGEBYSCORE, are ZRANGE with fixed options. Each handler parses a
`RangeQuery`, resolves the query to ranks, and then reads or removes those ranks.

Reference: the "sorted-set" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_SORTED_SET
from redoubt.command_table.declare import (
    ACCESS,
    DELETE,
    DENYOOM,
    FAST,
    OW,
    READONLY,
    RO,
    RW,
    SORTED_SET,
    UPDATE,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import SYNTAX_ERROR, integer, is_keyword, loose_number
from redoubt.commands.lookup import require_loadable
from redoubt.commands.sorted_sets.sorted_set import (
    readable_sorted_set,
    remove_ranks,
    writable_sorted_set,
)
from redoubt.commands.sorted_sets.sorted_set_reply import (
    WITHOUT_SCORES,
    range_reply,
)
from redoubt.data.types.element_table import ELEMENTS_AT_ONCE
from redoubt.data.types.scored_result import ScoredResult
from redoubt.data.types.sorted_set import Bound, SortedSet
from redoubt.persist.value_types.sorted_set import zadd_commands
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

BY_RANK: Final = 0
BY_SCORE: Final = 1
BY_MEMBER: Final = 2

# The prefixes of a bound.
_EXCLUDED: Final = 0x28  # (
_INCLUDED: Final = 0x5B  # [

_NOT_FLOATS: Final = b"ERR min or max is not a float"
_NOT_ITEMS: Final = b"ERR min or max not valid string range item"
_LIMIT_ALONE: Final = b"ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
_SCORES_WITH_LEX: Final = b"ERR syntax error, WITHSCORES not supported in combination with BYLEX"


@mypyc_attr(acyclic=True)
class RangeQuery:
    """The bounds and the options of a range command."""

    def __init__(self, kind: int, is_reversed: bool) -> None:
        self.kind = kind
        self.is_reversed = is_reversed
        self.offset = 0
        self.limit = -1
        self.has_scores = False
        # The bounds of a range by rank.
        self.start = 0
        self.stop = 0
        # The bounds of any other range. A lexicographic bound of None is unlimited.
        self.low: Bound | None = None
        self.high: Bound | None = None
        # Whether a lexicographic range starts at `+` or ends at `-`.
        self.is_empty = False

    def parse_options(self, argv: list[bytes], at: int, allows_withscores: bool, is_zrange: bool) -> None:
        """Parse the options from index `at`. `is_zrange` allows REV, BYSCORE and BYLEX."""
        while at < len(argv):
            word = argv[at]
            if allows_withscores and is_keyword(word, b"WITHSCORES"):
                self.has_scores = True
            elif at + 2 < len(argv) and is_keyword(word, b"LIMIT"):
                self.offset, self.limit = integer(argv[at + 1]), integer(argv[at + 2])
                at += 2
            elif is_zrange and not self.is_reversed and is_keyword(word, b"REV"):
                self.is_reversed = True
            elif is_zrange and self.kind == BY_RANK and is_keyword(word, b"BYSCORE"):
                self.kind = BY_SCORE
            elif is_zrange and self.kind == BY_RANK and is_keyword(word, b"BYLEX"):
                self.kind = BY_MEMBER
            else:
                raise CommandError(SYNTAX_ERROR)
            at += 1
        if self.limit != -1 and self.kind == BY_RANK:  # Redis accepts a LIMIT count of -1
            raise CommandError(_LIMIT_ALONE)
        if self.has_scores and self.kind == BY_MEMBER:
            raise CommandError(_SCORES_WITH_LEX)

    def parse_bounds(self, low: bytes, high: bytes) -> None:
        """Parse the two bounds according to the kind of range. Call this after `parse_options`."""
        if self.kind == BY_RANK:
            self.start, self.stop = integer(low), integer(high)
            return
        if self.is_reversed:
            low, high = high, low
        if self.kind == BY_SCORE:
            self.low, self.high = _score_bound(low), _score_bound(high)
        else:
            self.low, self.high = _member_bound(low), _member_bound(high)
            self.is_empty = low == b"+" or high == b"-"

    def ranks(self, found: SortedSet) -> tuple[int, int]:
        """Return the half-open range of ascending ranks, after LIMIT."""
        if self.kind == BY_RANK:
            total = found.count()
            start = max(0, self.start + total if self.start < 0 else self.start)
            past = min(self.stop + total if self.stop < 0 else self.stop, total - 1) + 1
            if start >= past:
                return 0, 0
            return (total - past, total - start) if self.is_reversed else (start, past)
        if self.kind == BY_MEMBER:
            first, past = (0, 0) if self.is_empty else found.ranks_by_member(self.low, self.high)
        else:
            assert self.low is not None and self.high is not None
            first, past = found.ranks_by_score(self.low, self.high)
        if self.offset < 0 or self.offset >= past - first:
            return 0, 0
        left = past - first - self.offset
        wanted = left if self.limit < 0 else min(self.limit, left)
        first = past - self.offset - wanted if self.is_reversed else first + self.offset
        return first, first + wanted


def _score_bound(word: bytes) -> Bound:
    """Parse a score bound such as `5`, `(5`, `-inf` or `+inf`."""
    is_included = len(word) == 0 or word[0] != _EXCLUDED
    return Bound(loose_number(word if is_included else word[1:], _NOT_FLOATS), b"", is_included)


def _member_bound(word: bytes) -> Bound | None:
    """Parse a bound of the form `-`, `+`, `[member` or `(member`."""
    if len(word) > 0 and word[0] in (_INCLUDED, _EXCLUDED):
        return Bound(0.0, word[1:], word[0] == _INCLUDED)
    if word not in (b"-", b"+"):
        raise CommandError(_NOT_ITEMS)
    return None


def _read(ctx: Session, argv: list[bytes], kind: int, is_reversed: bool, is_zrange: bool = False) -> Reply:
    query = RangeQuery(kind, is_reversed)
    query.parse_options(argv, 4, True, is_zrange)
    query.parse_bounds(argv[2], argv[3])
    found = readable_sorted_set(ctx, argv[1])
    if found is None:
        return []
    first, past = query.ranks(found)
    return range_reply(
        ctx, found, first, past, query.is_reversed, ctx.resp if query.has_scores else WITHOUT_SCORES
    )


@command(
    "ZRANGE",
    "key start:string stop:string [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
    group=SORTED_SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="1.2.0",
    complexity="O(log N + M) for M members returned",
    summary="Return members by rank range, score range or lexicographical range.",
)
def zrange(ctx: Session, argv: list[bytes]) -> Reply:
    return _read(ctx, argv, BY_RANK, False, True)


@command(
    "ZREVRANGE",
    "key start stop [WITHSCORES]",
    group=SORTED_SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="1.2.0",
    complexity="O(log N + M) for M members returned",
    summary="Return members by rank range, from the highest score to the lowest.",
)
def zrevrange(ctx: Session, argv: list[bytes]) -> Reply:
    return _read(ctx, argv, BY_RANK, True)


@command(
    "ZRANGEBYSCORE",
    "key min:double max:double [WITHSCORES] [LIMIT offset count]",
    group=SORTED_SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="1.0.5",
    complexity="O(log N + M) for M members returned",
    summary="Return members by score range.",
)
def zrangebyscore(ctx: Session, argv: list[bytes]) -> Reply:
    return _read(ctx, argv, BY_SCORE, False)


@command(
    "ZREVRANGEBYSCORE",
    "key max:double min:double [WITHSCORES] [LIMIT offset count]",
    group=SORTED_SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.2.0",
    complexity="O(log N + M) for M members returned",
    summary="Return members by score range, from the highest score to the lowest.",
)
def zrevrangebyscore(ctx: Session, argv: list[bytes]) -> Reply:
    return _read(ctx, argv, BY_SCORE, True)


@command(
    "ZRANGEBYLEX",
    "key min max [LIMIT offset count]",
    group=SORTED_SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.8.9",
    complexity="O(log N + M) for M members returned",
    summary="Return members by lexicographical range. All scores must be equal.",
)
def zrangebylex(ctx: Session, argv: list[bytes]) -> Reply:
    return _read(ctx, argv, BY_MEMBER, False)


@command(
    "ZREVRANGEBYLEX",
    "key max min [LIMIT offset count]",
    group=SORTED_SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.8.9",
    complexity="O(log N + M) for M members returned",
    summary="Return members by lexicographical range in reverse. All scores must be equal.",
)
def zrevrangebylex(ctx: Session, argv: list[bytes]) -> Reply:
    return _read(ctx, argv, BY_MEMBER, True)


@command(
    "ZRANGESTORE",
    "dst:key src:key min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]",
    group=SORTED_SET,
    flags=WRITE | DENYOOM,
    key_flags=(OW | UPDATE, RO | ACCESS),
    memory=Memory.BUILDS,
    since="6.2.0",
    complexity="O(log N + M) for M members stored",
    summary="Store the result of ZRANGE at a destination key.",
)
def zrangestore(ctx: Session, argv: list[bytes]) -> Reply:
    query = RangeQuery(BY_RANK, False)
    query.parse_options(argv, 5, False, True)
    query.parse_bounds(argv[3], argv[4])
    found = readable_sorted_set(ctx, argv[2])
    result = ScoredResult()
    if found is not None:
        first, past = query.ranks(found)
        for start in range(first, past, ELEMENTS_AT_ONCE):
            result.extend(found.slice(start, min(start + ELEMENTS_AT_ONCE, past)))
    return store(ctx, argv[1], result.as_sorted_set(ctx.state.limits), b"zrangestore")


def store(ctx: Session, key: bytes, created: SortedSet, event: bytes, propagates_result: bool = False) -> int:
    """Replace `key` with the result, and return the size of the result.

    `propagates_result` replaces the command with DEL and ZADD, for an option that older replicas lack.
    """
    require_loadable(ctx, key, created)
    size = created.count()
    commands: list[list[bytes]] = []
    if propagates_result:
        for first in range(0, size, ELEMENTS_AT_ONCE):
            commands.extend(zadd_commands(key, created.slice(first, min(first + ELEMENTS_AT_ONCE, size))))
        ctx.require_growth(created.size_bytes())  # for the replication stream
    ctx.begin_writing()
    if size:
        ctx.overwrite(key, created)
        ctx.notify(EVENT_SORTED_SET, event, key)
    elif ctx.db.delete(key):
        ctx.notify(EVENT_GENERIC, b"del", key)
    else:
        return 0
    if propagates_result:
        ctx.rewrite([b"DEL", key], *commands)
    return size


@command(
    "ZCOUNT",
    "key min:double max:double",
    group=SORTED_SET,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.0.0",
    complexity="O(log N)",
    summary="Count the members in a score range.",
)
def zcount(ctx: Session, argv: list[bytes]) -> Reply:
    return _count(ctx, argv, BY_SCORE)


@command(
    "ZLEXCOUNT",
    "key min max",
    group=SORTED_SET,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.8.9",
    complexity="O(log N)",
    summary="Count the members in a lexicographical range.",
)
def zlexcount(ctx: Session, argv: list[bytes]) -> Reply:
    return _count(ctx, argv, BY_MEMBER)


def _count(ctx: Session, argv: list[bytes], kind: int) -> Reply:
    query = RangeQuery(kind, False)
    query.parse_bounds(argv[2], argv[3])
    found = readable_sorted_set(ctx, argv[1])
    if found is None:
        return 0
    first, past = query.ranks(found)
    return past - first


@command(
    "ZREMRANGEBYRANK",
    "key start stop",
    group=SORTED_SET,
    flags=WRITE,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="2.0.0",
    complexity="O(log N + M) for M members removed",
    summary="Remove members by rank range.",
)
def zremrangebyrank(ctx: Session, argv: list[bytes]) -> Reply:
    return _remove(ctx, argv, BY_RANK, b"zremrangebyrank")


@command(
    "ZREMRANGEBYSCORE",
    "key min:double max:double",
    group=SORTED_SET,
    flags=WRITE,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="1.2.0",
    complexity="O(log N + M) for M members removed",
    summary="Remove members by score range.",
)
def zremrangebyscore(ctx: Session, argv: list[bytes]) -> Reply:
    return _remove(ctx, argv, BY_SCORE, b"zremrangebyscore")


@command(
    "ZREMRANGEBYLEX",
    "key min max",
    group=SORTED_SET,
    flags=WRITE,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="2.8.9",
    complexity="O(log N + M) for M members removed",
    summary="Remove members by lexicographical range.",
)
def zremrangebylex(ctx: Session, argv: list[bytes]) -> Reply:
    return _remove(ctx, argv, BY_MEMBER, b"zremrangebylex")


def _remove(ctx: Session, argv: list[bytes], kind: int, event: bytes) -> Reply:
    query = RangeQuery(kind, False)
    query.parse_bounds(argv[2], argv[3])
    found = writable_sorted_set(ctx, argv[1])
    if found is None:
        return 0
    first, past = query.ranks(found)
    remove_ranks(ctx, argv[1], found, first, past, event)
    return past - first
