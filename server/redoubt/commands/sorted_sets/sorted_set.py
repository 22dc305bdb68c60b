"""Commands on a single sorted set: ZADD, ZREM, ZSCORE, ZRANK and their variants.

Removing the last member deletes the key. The commands propagate unchanged. Pops are in `sorted_set_pop`,
ranges are in `sorted_set_range`, and commands that combine sorted sets are in `sorted_set_algebra`.

Reference: the "sorted-set" commands of Redis 7.2.
"""

from __future__ import annotations

from math import isnan
from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_SORTED_SET
from redoubt.command_table.declare import (
    ACCESS,
    CONSUMES,
    DELETE,
    DENYOOM,
    FAST,
    READONLY,
    RO,
    RW,
    SORTED_SET,
    UPDATE,
    WRITE,
    WRONG_ARITY,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.commands.arguments import SYNTAX_ERROR, Arguments, is_keyword, number, upper
from redoubt.commands.keys.iteration import parse_cursor, parse_scan_options
from redoubt.commands.lookup import WRONG_TYPE, read
from redoubt.commands.portions import reclaim_gaps, run_in_portions
from redoubt.commands.reply_size import (
    CheckedReply,
    check_random_count,
)
from redoubt.commands.sorted_sets.sorted_set_reply import (
    WITHOUT_SCORES,
    add_member,
    long_reply,
    range_reply,
)
from redoubt.data.keyspace import fast_paths
from redoubt.data.keyspace.fast_paths import NOT_HANDLED
from redoubt.data.native.sorted_sets import packed_scores
from redoubt.data.native.sorted_sets.zadd_outcome import ADDED, SAME, UPDATED
from redoubt.data.types.sampling import Selection, distinct_indexes, is_large_sample
from redoubt.data.types.sorted_set import SortedSet
from redoubt.dispatch.request_memory import MANY_ARGUMENTS, allows_portions
from redoubt.resp.doubles import double_text, integer_text
from redoubt.resp.replies import NULL_ARRAY, CommandError, Double, Encoded, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

_NOT_A_NUMBER: Final = b"ERR resulting score is not a number (NaN)"

# ASCII "9". All letters have higher codes.
_NINE: Final = 0x39
# Each draw from a listpack walks the listpack, so decoding the whole listpack is cheaper for more draws.
_PACKED_DRAWS_MAX: Final = 16
_reply_of_pairs: Final = packed_scores.reply_of_pairs

Pairs = list[tuple[bytes, float]]


def readable_sorted_set(ctx: Session, key: bytes) -> SortedSet | None:
    """Look up a sorted set for reading. Raise CommandError for another type."""
    value = read(ctx, key)
    if value is None or isinstance(value, SortedSet):
        return value
    raise CommandError(WRONG_TYPE)


def writable_sorted_set(ctx: Session, key: bytes) -> SortedSet | None:
    """Look up a sorted set for writing. Raise CommandError for another type."""
    value = ctx.db.lookup(key, ctx.now_ms)
    if value is None or isinstance(value, SortedSet):
        return value
    raise CommandError(WRONG_TYPE)


def members_reply(ctx: Session, pairs: Pairs, has_scores: bool) -> Reply:
    """Build a reply of members and optional scores: a flat array in RESP2, pairs in RESP3."""
    return Encoded(_reply_of_pairs(pairs, False, ctx.resp if has_scores else 0))


def remove_ranks(ctx: Session, key: bytes, found: SortedSet, first: int, past: int, event: bytes) -> None:
    """Remove the ranks [first, past). Delete the key if the sorted set becomes empty."""
    if first >= past:
        return
    ctx.elements = past - first
    if past - first == found.count():
        ctx.db.delete(key)
        ctx.notify(EVENT_SORTED_SET, event, key)
        ctx.notify(EVENT_GENERIC, b"del", key)
        return
    size_before = ctx.db.begin_change(key, found)
    while past - first > MANY_ARGUMENTS:
        found.remove_ranks(past - MANY_ARGUMENTS, past)
        past -= MANY_ARGUMENTS
        reclaim_gaps(ctx)
    found.remove_ranks(first, past)
    ctx.db.end_change(found, size_before)
    ctx.notify(EVENT_SORTED_SET, event, key)


@mypyc_attr(acyclic=True)
class AddOperation:
    """The options and results of one ZADD or ZINCRBY."""

    def __init__(self) -> None:
        self.only_new = False
        self.only_existing = False
        self.only_greater = False
        self.only_less = False
        self.is_increment = False
        # No option is set, so every score is written unconditionally.
        self.is_plain = False
        self.added = 0
        self.updated = 0
        # The score after an increment, or None if a condition prevented the increment.
        self.result: float | None = None

    def apply(self, ctx: Session, target: SortedSet, score: float, member: bytes) -> None:
        """Add or update one member if the conditions allow. Raise CommandError if the score becomes NaN."""
        if self.is_plain:
            outcome = target.put(member, score, ctx.state.limits)
            self.added += outcome == ADDED
            self.updated += outcome == UPDATED
            return
        self.result = None
        old = target.find_score(member)
        if old is None:
            if not self.only_existing:
                target.put(member, score, ctx.state.limits)
                self.added += 1
                self.result = score
            return
        if self.only_new:
            return
        if self.is_increment:
            score += old
            if isnan(score):
                raise CommandError(_NOT_A_NUMBER)
        if (self.only_less and score >= old) or (self.only_greater and score <= old):
            return
        self.result = score
        if score != old:
            target.put(member, score, ctx.state.limits)
            self.updated += 1

    def notify(self, ctx: Session, key: bytes) -> None:
        """Send the keyspace event."""
        ctx.notify(EVENT_SORTED_SET, b"zincr" if self.is_increment else b"zadd", key)


def _add(ctx: Session, operation: AddOperation, argv: list[bytes], at: int) -> None:
    """Apply the scores and members that start at index `at`."""
    key = argv[1]
    # An invalid score must fail the command before anything changes.
    score = number(argv[at])
    others = None if len(argv) == at + 2 else [number(argv[index]) for index in range(at + 2, len(argv), 2)]
    found = writable_sorted_set(ctx, key)
    if found is None and operation.only_existing:
        return
    target = SortedSet() if found is None else found
    size_before = 0 if found is None else ctx.db.begin_change(key, found)
    try:
        operation.apply(ctx, target, score, argv[at + 1])
        if others is not None:
            for score in others:
                at += 2
                operation.apply(ctx, target, score, argv[at + 1])
    finally:
        changed = operation.added + operation.updated
        if found is None:
            if changed:
                ctx.db.set(key, target)
        elif changed:
            ctx.db.end_change(found, size_before)
        else:
            ctx.db.end_quietly(found, size_before, False)
        if changed:
            ctx.elements = operation.added if found is None else changed
            operation.notify(ctx, key)


@command(
    "ZADD",
    "key [NX | XX] [GT | LT] [CH] [INCR] (score:double member)...",
    group=SORTED_SET,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="1.2.0",
    complexity="O(log N) per member",
    summary="Add members to a sorted set, or change their scores.",
)
def zadd(ctx: Session, argv: list[bytes]) -> Reply:
    # Detect a single pair without options. Every option starts with a letter.
    is_single = len(argv) == 4 and len(argv[2]) > 0 and argv[2][0] <= _NINE
    limits = ctx.state.limits
    if is_single and limits.allows_inline and len(argv[3]) <= limits.zset_bytes:
        outcome = fast_paths.put_score(ctx.db, argv[1], argv[2], argv[3], ctx.now_ms)
        if outcome != NOT_HANDLED:
            if outcome != SAME:
                ctx.notify(EVENT_SORTED_SET, b"zadd", argv[1])
            return 1 if outcome == ADDED else 0
    operation = AddOperation()
    counts_changed = False
    at = 2
    while at < len(argv) and len(argv[at]) > 0 and argv[at][0] > _NINE:
        word = upper(argv[at])
        if word == b"NX":
            operation.only_new = True
        elif word == b"XX":
            operation.only_existing = True
        elif word == b"GT":
            operation.only_greater = True
        elif word == b"LT":
            operation.only_less = True
        elif word == b"CH":
            counts_changed = True
        elif word == b"INCR":
            operation.is_increment = True
        else:
            break
        at += 1
    operation.is_plain = at == 2
    if at == len(argv) or (len(argv) - at) % 2:
        raise CommandError(SYNTAX_ERROR)
    _check_option_conflicts(operation, (len(argv) - at) // 2)
    if len(argv) - at >= MANY_ARGUMENTS and allows_portions(ctx):
        for index in range(at, len(argv), 2):  # An invalid score must prevent all changes.
            number(argv[index])
        return run_in_portions(ctx, zadd, argv, at, len(argv))
    _add(ctx, operation, argv, at)
    if operation.is_increment:
        return None if operation.result is None else Double(operation.result)
    return operation.added + operation.updated if counts_changed else operation.added


def _check_option_conflicts(operation: AddOperation, pairs: int) -> None:
    if operation.only_new and operation.only_existing:
        raise CommandError(b"ERR XX and NX options at the same time are not compatible")
    if operation.only_greater + operation.only_less + operation.only_new > 1:
        raise CommandError(b"ERR GT, LT, and/or NX options at the same time are not compatible")
    if operation.is_increment and pairs > 1:
        raise CommandError(b"ERR INCR option supports a single increment-element pair")


@command(
    "ZINCRBY",
    "key increment member",
    group=SORTED_SET,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.STORES,
    since="1.2.0",
    complexity="O(log N)",
    summary="Increment the score of a member. A missing member starts at 0.",
)
def zincrby(ctx: Session, argv: list[bytes]) -> Reply:
    operation = AddOperation()
    operation.is_increment = True
    _add(ctx, operation, argv, 2)
    assert operation.result is not None
    return Double(operation.result)


@command(
    "ZREM",
    "key member [member ...]",
    group=SORTED_SET,
    flags=WRITE | FAST | CONSUMES,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="1.2.0",
    complexity="O(M*log N) for M members",
    summary="Remove members of a sorted set.",
)
def zrem(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) >= MANY_ARGUMENTS and allows_portions(ctx):
        return run_in_portions(ctx, zrem, argv, 2, len(argv))
    key = argv[1]
    found = writable_sorted_set(ctx, key)
    if found is None:
        return 0
    size_before = ctx.db.begin_change(key, found)
    removed = 0
    for index in range(2, len(argv)):
        if found.remove(argv[index]):
            removed += 1
            if removed % MANY_ARGUMENTS == 0:
                reclaim_gaps(ctx)
    if not removed:
        ctx.db.end_quietly(found, size_before, False)
        return 0
    ctx.db.end_change(found, size_before)
    ctx.elements = removed
    ctx.notify(EVENT_SORTED_SET, b"zrem", key)
    if found.count() == 0:
        ctx.db.delete(key)
        ctx.notify(EVENT_GENERIC, b"del", key)
    return removed


@command(
    "ZCARD",
    "key",
    group=SORTED_SET,
    flags=READONLY | FAST,
    key_flags=RO,
    memory=Memory.READS,
    since="1.2.0",
    complexity="O(1)",
    summary="Return the number of members of a sorted set.",
)
def zcard(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_sorted_set(ctx, argv[1])
    return 0 if found is None else found.count()


@command(
    "ZSCORE",
    "key member",
    group=SORTED_SET,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.BOUNDED,
    since="1.2.0",
    complexity="O(1)",
    summary="Return the score of a member.",
)
def zscore(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_sorted_set(ctx, argv[1])
    score = None if found is None else found.find_score(argv[2])
    return None if score is None else Double(score)


@command(
    "ZMSCORE",
    "key member [member ...]",
    group=SORTED_SET,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="6.2.0",
    complexity="O(N) for N members",
    summary="Return the scores of members.",
)
def zmscore(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_sorted_set(ctx, argv[1])
    return [None if found is None else found.find_score(argv[index]) for index in range(2, len(argv))]


@command(
    "ZRANK",
    "key member [WITHSCORE]",
    group=SORTED_SET,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.0.0",
    complexity="O(log N)",
    summary="Return the rank of a member, counted from the lowest score.",
)
def zrank(ctx: Session, argv: list[bytes]) -> Reply:
    return _rank(ctx, argv, False)


@command(
    "ZREVRANK",
    "key member [WITHSCORE]",
    group=SORTED_SET,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.0.0",
    complexity="O(log N)",
    summary="Return the rank of a member, counted from the highest score.",
)
def zrevrank(ctx: Session, argv: list[bytes]) -> Reply:
    return _rank(ctx, argv, True)


def _rank(ctx: Session, argv: list[bytes], is_reversed: bool) -> Reply:
    if len(argv) > 4:
        name = b"zrevrank" if is_reversed else b"zrank"
        raise CommandError(WRONG_ARITY % name)
    has_score = len(argv) == 4
    if has_score and not is_keyword(argv[3], b"WITHSCORE"):
        raise CommandError(SYNTAX_ERROR)
    found = readable_sorted_set(ctx, argv[1])
    rank = -1 if found is None else found.rank_of(argv[2])
    if found is None or rank < 0:
        return NULL_ARRAY if has_score else None
    if is_reversed:
        rank = found.count() - 1 - rank
    return [rank, found.score_of(argv[2])] if has_score else rank


@command(
    "ZRANDMEMBER",
    "key [count [WITHSCORES]]",
    group=SORTED_SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="6.2.0",
    complexity="O(N) for N members returned",
    summary="Return random members of a sorted set.",
    tips=NONDETERMINISTIC,
)
def zrandmember(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) == 2:
        found = readable_sorted_set(ctx, argv[1])
        return None if found is None else found.random_pair(ctx.db.random)[0]
    count, has_scores = Arguments(argv, 2).random_count(b"WITHSCORES")
    found = readable_sorted_set(ctx, argv[1])
    if found is None:
        return []
    total, form = found.count(), ctx.resp if has_scores else WITHOUT_SCORES
    if count < 0:
        return _sample_with_repetition(ctx, found, -count, form)
    if count >= total:
        return range_reply(ctx, found, 0, total, False, form)
    if is_large_sample(total, count):
        return long_reply(ctx, found, 0, total, False, form, Selection(ctx.db.random, total, count))
    reply = CheckedReply(ctx)
    for member, score in _random_pairs(ctx, found, count):
        add_member(reply, form, member, score)
    return reply.as_array()


def _random_pairs(ctx: Session, found: SortedSet, count: int) -> Pairs:
    """Return distinct random pairs, fewer than the set has."""
    random, total = ctx.db.random, found.count()
    ranks = distinct_indexes(random, total, count)
    if found.score_index is not None or count <= _PACKED_DRAWS_MAX:
        return [found.at(rank) for rank in ranks]
    pairs = found.slice(0, total)
    return [pairs[rank] for rank in ranks]


def _sample_with_repetition(ctx: Session, found: SortedSet, count: int, form: int) -> Reply:
    """Sample `count` pairs. Raise CommandError if the reply grows too large."""
    check_random_count(count, found.count())
    random = ctx.db.random
    pairs = found.slice(0, found.count()) if found.score_index is None else []
    drawn = CheckedReply(ctx, True)
    for _ in range(count):
        pair = pairs[int(random.random() * len(pairs))] if pairs else found.random_pair(random)
        add_member(drawn, form, pair[0], pair[1])
    return drawn.as_array()


@command(
    "ZSCAN",
    "key cursor [MATCH pattern] [COUNT count] [NOSCORES]",
    group=SORTED_SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.8.0",
    complexity="O(1) per call, O(N) for a whole iteration over N members",
    summary="Iterate over the members of a sorted set.",
    tips=NONDETERMINISTIC,
)
def zscan(ctx: Session, argv: list[bytes]) -> Reply:
    cursor = parse_cursor(argv[2])
    found = readable_sorted_set(ctx, argv[1])
    if found is None:  # Redis ignores the options for a missing key
        return [b"0", []]
    options = parse_scan_options(Arguments(argv, 3), b"NOSCORES")
    reply = CheckedReply(ctx)
    while count := options.take_portion():
        cursor, pairs = found.scan(cursor, count)
        for member, score in pairs:
            if options.matches(member):
                reply.add(member)
                if not options.omits_values:
                    reply.add(double_text(score))
        if not cursor:
            break
    return [integer_text(cursor), reply.as_array()]
