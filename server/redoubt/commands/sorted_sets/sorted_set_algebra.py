"""Commands that combine sorted sets: ZUNION, ZINTER, ZDIFF, their STORE variants and ZINTERCARD.

A source may be a plain set, whose members have score 1, or a missing key, which is empty. The types of all
keys are checked before any computation. Scores are multiplied by the source's weight and then aggregated.
Opposite infinities sum to 0, as in Redis. Sources are processed by size, because the order of additions
affects the last digit. AGGREGATE COUNT sums the weights and ignores the scores. A STORE variant with that
option propagates its result, because older replicas lack the option.

Reference: the "sorted-set" commands of Redis 8.8.
"""

from __future__ import annotations

from math import isnan
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from mypy_extensions import mypyc_attr

from redoubt.command_table.declare import (
    ACCESS,
    DENYOOM,
    OW,
    READONLY,
    RO,
    SORTED_SET,
    UPDATE,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import NEGATIVE_LIMIT, Arguments
from redoubt.commands.lookup import WRONG_TYPE, read
from redoubt.commands.reply_size import CheckedReply
from redoubt.commands.sorted_sets.sorted_set import Pairs, members_reply
from redoubt.commands.sorted_sets.sorted_set_range import store
from redoubt.data.types.element_table import ELEMENTS_AT_ONCE, PRESENT, ElementTable
from redoubt.data.types.scored_result import ScoredResult
from redoubt.data.types.set import MemberSet
from redoubt.data.types.sorted_set import SortedSet
from redoubt.hooks.memory import UNCHECKED_BYTES
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

UNION: Final = 0
INTERSECTION: Final = 1
DIFFERENCE: Final = 2

SUM: Final = 0
MINIMUM: Final = 1
MAXIMUM: Final = 2
COUNT: Final = 3

_BAD_WEIGHT: Final = b"ERR weight value is not a float"
# ZINTERCARD with LIMIT reads this many members at a time, so that it can stop early.
_BATCH_MEMBERS: Final = 64
_COUNT_OF: Final = attrgetter("count")


@mypyc_attr(acyclic=True)
class Source:
    """One weighted input: a sorted set, a set or a missing key."""

    def __init__(self, scored: SortedSet | None, plain: MemberSet | None) -> None:
        self.scored = scored
        self.plain = plain
        self.weight = 1.0
        self.count = scored.count() if scored is not None else 0 if plain is None else plain.count()

    def find_score(self, member: bytes) -> float | None:
        """Return the unweighted score of a member, or None."""
        if self.scored is not None:
            return self.scored.find_score(member)
        return 1.0 if self.plain is not None and self.plain.has(member) else None

    def portion(self, cursor: int, count: int = ELEMENTS_AT_ONCE) -> tuple[int, Pairs]:
        """Return the next cursor (0 at the end) and about `count` members with their unweighted scores."""
        if self.plain is not None:
            cursor, members = self.plain.portion(cursor, count)
            return cursor, [(member, 1.0) for member in members]
        past = min(cursor + count, self.count)
        pairs = [] if self.scored is None else self.scored.slice(cursor, past)
        return past if past < self.count else 0, pairs


@mypyc_attr(acyclic=True)
class Combination:
    """The sources and options of one union, intersection or difference."""

    def __init__(self, sources: list[Source]) -> None:
        self.sources = sources
        self.aggregate = SUM
        self.has_scores = False

    def weigh(self, score: float, source: Source) -> float:
        """Return a weighted score. Infinity times 0 is NaN, which SUM turns into 0 and MIN and MAX ignore."""
        return source.weight if self.aggregate == COUNT else score * source.weight

    def join(self, one: float, other: float) -> float:
        """Aggregate two scores of one member."""
        if self.aggregate == MINIMUM:
            return min(one, other)
        if self.aggregate == MAXIMUM:
            return max(one, other)
        return _zero_if_nan(one + other)

    def union(self, result: ScoredResult) -> None:
        if sum(source.count for source in self.sources) < ELEMENTS_AT_ONCE:
            result.extend(self._short_union())
            return
        # The scores of the largest source are final, so only the other sources need a table.
        ordered = self._by_size()
        partial = ElementTable()
        for source in ordered:
            cursor = 0
            while True:
                cursor, pairs = source.portion(cursor)
                final: Pairs = []
                for member, score in pairs:
                    weighted, known = _zero_if_nan(self.weigh(score, source)), partial.score(member)
                    total = weighted if known is None else self.join(known, weighted)
                    if source is not ordered[-1]:
                        partial.put(member, total)
                        continue
                    final.append((member, total))
                    if known is not None:
                        partial.remove(member)
                result.extend(final)
                if cursor == 0:
                    break
        buckets = partial.buckets
        while buckets:  # Each bucket is freed as its members move.
            result.extend(list(buckets.pop().values.items()))

    def _short_union(self) -> Pairs:
        # Most pairs reach the result unchanged. With the type Any, compiled code does not rebuild them.
        joined: dict[bytes, Any] = {}
        for source in self._by_size():
            pairs: list[Any] = source.portion(0)[1]
            if source.weight != 1.0 or self.aggregate == COUNT:
                pairs = [(pair[0], _zero_if_nan(self.weigh(pair[1], source))) for pair in pairs]
            for pair in pairs:
                known = joined.setdefault(pair[0], pair)
                if known is not pair:
                    joined[pair[0]] = (pair[0], self.join(known[1], pair[1]))
        return list(joined.values())

    def intersection(self, result: ScoredResult | None, limit: int = 0) -> int:
        """Count the members common to all sources. Either add them to `result`, or stop at `limit`."""
        ordered = self._by_size()
        cursor = count = 0
        while True:
            cursor, pairs = ordered[0].portion(cursor, _BATCH_MEMBERS if limit else ELEMENTS_AT_ONCE)
            found: Pairs = []
            for member, score in pairs:
                total = self._score_in_all(ordered, member, score)
                if total is not None:
                    found.append((member, total))
                    count += 1
                    if count == limit:
                        return count
            if result is not None:
                result.extend(found)
            if cursor == 0:
                return count

    def _score_in_all(self, ordered: list[Source], member: bytes, first_score: float) -> float | None:
        total = _zero_if_nan(self.weigh(first_score, ordered[0]))
        for index in range(1, len(ordered)):
            score = ordered[index].find_score(member)
            if score is None:
                return None
            total = self.join(total, self.weigh(score, ordered[index]))
        return total

    def difference(self, result: ScoredResult) -> None:
        """Add the members of the first source that are in no other source."""
        first, others = self.sources[0], self.sources[1:]
        if first.count > ELEMENTS_AT_ONCE and len(others) > 2:
            # Otherwise each portion would visit each of many small sources.
            shared = _shared_members(first, [source for source in others if source.count < first.count])
            others = [shared, *[source for source in others if source.count >= first.count]]
        cursor = 0
        while True:
            cursor, pairs = first.portion(cursor)
            result.extend(_without(pairs, others))
            if cursor == 0:
                return

    def _by_size(self) -> list[Source]:
        return sorted(self.sources, key=_COUNT_OF)


def _shared_members(first: Source, others: list[Source]) -> Source:
    """Return the members of `first` that are in any other source."""
    shared = MemberSet()
    table = shared.unpack()
    for source in others:
        cursor = 0
        while True:
            cursor, pairs = source.portion(cursor)
            for member, _ in pairs:
                if first.find_score(member) is not None:
                    table.put(member, PRESENT)
            if cursor == 0:
                break
    return Source(None, shared)


def _without(pairs: Pairs, sources: list[Source]) -> Pairs:
    left = dict(pairs)
    for source in sources:
        # Iterate over the smaller side, so that many sources or a large source do not multiply the work.
        if source.count <= len(left):
            gone = [member for member, _ in source.portion(0, source.count)[1] if member in left]
        else:
            gone = [member for member in left if source.find_score(member) is not None]
        for member in gone:
            left.pop(member, None)
    return list(left.items())


def _zero_if_nan(score: float) -> float:
    return 0.0 if isnan(score) else score


def _parse_sources(ctx: Session, arguments: Arguments) -> list[Source]:
    """Parse `numkeys key ...` and look up the keys. Redis reports a wrong type before an invalid option."""
    numkeys = arguments.integer()
    if numkeys < 1:
        raise CommandError(b"ERR at least 1 input key is needed for '%s' command" % arguments.argv[0].lower())
    if numkeys > arguments.left():
        raise arguments.syntax_error()
    return [_source(ctx, arguments.word()) for _ in range(numkeys)]


def _source(ctx: Session, key: bytes) -> Source:
    value = read(ctx, key)
    if isinstance(value, SortedSet):
        return Source(value, None)
    if value is None or isinstance(value, MemberSet):
        return Source(None, value)
    raise CommandError(WRONG_TYPE)


def _parse(ctx: Session, argv: list[bytes], at: int, kind: int, allows_withscores: bool) -> Combination:
    """Parse `numkeys key ...` and the options, starting at index `at`."""
    arguments = Arguments(argv, at)
    combination = Combination(_parse_sources(ctx, arguments))
    numkeys = len(combination.sources)
    while arguments.has_more():
        if kind != DIFFERENCE and arguments.left() > numkeys and arguments.skip(b"WEIGHTS"):
            for source in combination.sources:
                source.weight = arguments.number(_BAD_WEIGHT)
        elif kind != DIFFERENCE and arguments.skip_with_value(b"AGGREGATE"):
            combination.aggregate = _aggregate(arguments)
        elif allows_withscores and arguments.skip(b"WITHSCORES"):
            combination.has_scores = True
        else:
            raise arguments.syntax_error()
    return combination


def _aggregate(arguments: Arguments) -> int:
    word = arguments.keyword()
    if word == b"SUM":
        return SUM
    if word == b"MIN":
        return MINIMUM
    if word == b"MAX":
        return MAXIMUM
    if word == b"COUNT":
        return COUNT
    raise arguments.syntax_error()


def _combine(ctx: Session, argv: list[bytes], kind: int) -> Reply:
    combination = _parse(ctx, argv, 1, kind, True)
    result = _result(combination, kind)
    pairs = result.take()
    if not result.count and sum(len(member) for member, _ in pairs) <= UNCHECKED_BYTES:
        return members_reply(ctx, pairs, combination.has_scores)
    reply = CheckedReply(ctx)
    while pairs:
        for member, score in pairs:
            if combination.has_scores:
                reply.add_pair(member, score, len(member))
            else:
                reply.add_text(member)
        pairs = result.take()
    return reply.as_array()


def _combine_and_store(ctx: Session, argv: list[bytes], kind: int, event: bytes) -> Reply:
    combination = _parse(ctx, argv, 2, kind, False)
    created = _result(combination, kind).as_sorted_set(ctx.state.limits)
    return store(ctx, argv[1], created, event, combination.aggregate == COUNT)


def _result(combination: Combination, kind: int) -> ScoredResult:
    result = ScoredResult()
    if kind == UNION:
        combination.union(result)
    elif kind == INTERSECTION:
        combination.intersection(result)
    else:
        combination.difference(result)
    return result


@command(
    "ZUNION",
    "numkeys key [key ...] [WEIGHTS weight:integer [weight ...]]"
    " [AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]",
    group=SORTED_SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="6.2.0",
    complexity="O(N + M*log M) for N members of all sets and M of the result",
    summary="Return the union of sorted sets with aggregated scores.",
)
def zunion(ctx: Session, argv: list[bytes]) -> Reply:
    return _combine(ctx, argv, UNION)


@command(
    "ZINTER",
    "numkeys key [key ...] [WEIGHTS weight:integer [weight ...]]"
    " [AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]",
    group=SORTED_SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="6.2.0",
    complexity="O(N*K + M*log M) for N members of the smallest of K sets, M returned",
    summary="Return the intersection of sorted sets with aggregated scores.",
)
def zinter(ctx: Session, argv: list[bytes]) -> Reply:
    return _combine(ctx, argv, INTERSECTION)


@command(
    "ZDIFF",
    "numkeys key [key ...] [WITHSCORES]",
    group=SORTED_SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="6.2.0",
    complexity="O(N + M*log M) for N members of all sets and M of the result",
    summary="Return the members of the first sorted set that are in none of the others.",
)
def zdiff(ctx: Session, argv: list[bytes]) -> Reply:
    return _combine(ctx, argv, DIFFERENCE)


@command(
    "ZUNIONSTORE",
    "destination:key numkeys key [key ...] [WEIGHTS weight:integer [weight ...]]"
    " [AGGREGATE <SUM | MIN | MAX | COUNT>]",
    group=SORTED_SET,
    flags=WRITE | DENYOOM,
    key_flags=(OW | UPDATE, RO | ACCESS),
    memory=Memory.BUILDS,
    since="2.0.0",
    complexity="O(N + M*log M) for N members of all sets and M of the result",
    summary="Store the result of ZUNION at a destination key.",
)
def zunionstore(ctx: Session, argv: list[bytes]) -> Reply:
    return _combine_and_store(ctx, argv, UNION, b"zunionstore")


@command(
    "ZINTERSTORE",
    "destination:key numkeys key [key ...] [WEIGHTS weight:integer [weight ...]]"
    " [AGGREGATE <SUM | MIN | MAX | COUNT>]",
    group=SORTED_SET,
    flags=WRITE | DENYOOM,
    key_flags=(OW | UPDATE, RO | ACCESS),
    memory=Memory.BUILDS,
    since="2.0.0",
    complexity="O(N*K + M*log M) for N members of the smallest of K sets, M returned",
    summary="Store the result of ZINTER at a destination key.",
)
def zinterstore(ctx: Session, argv: list[bytes]) -> Reply:
    return _combine_and_store(ctx, argv, INTERSECTION, b"zinterstore")


@command(
    "ZDIFFSTORE",
    "destination:key numkeys key [key ...]",
    group=SORTED_SET,
    flags=WRITE | DENYOOM,
    key_flags=(OW | UPDATE, RO | ACCESS),
    memory=Memory.BUILDS,
    since="6.2.0",
    complexity="O(N + M*log M) for N members of all sets and M of the result",
    summary="Store the result of ZDIFF at a destination key.",
)
def zdiffstore(ctx: Session, argv: list[bytes]) -> Reply:
    return _combine_and_store(ctx, argv, DIFFERENCE, b"zdiffstore")


@command(
    "ZINTERCARD",
    "numkeys key [key ...] [LIMIT limit:integer]",
    group=SORTED_SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="7.0.0",
    complexity="O(N*K) for N members of the smallest of K sets",
    summary="Count the members in the intersection of sorted sets, up to an optional limit.",
)
def zintercard(ctx: Session, argv: list[bytes]) -> Reply:
    arguments = Arguments(argv, 1)
    combination = Combination(_parse_sources(ctx, arguments))
    limit = 0
    while arguments.has_more():
        if not arguments.skip_with_value(b"LIMIT"):
            raise arguments.syntax_error()
        limit = arguments.natural(NEGATIVE_LIMIT)
    return combination.intersection(None, limit)
