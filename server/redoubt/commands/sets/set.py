"""Commands on a single set: SADD, SREM, SPOP, SMEMBERS, SSCAN and their variants.

Removing the last member deletes the key. SPOP propagates as SREM, or as DEL if a count empties the set.
Commands that combine sets are in `set_algebra`.

Reference: the "set" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_SET
from redoubt.command_table.declare import (
    ACCESS,
    CONSUMES,
    DELETE,
    DENYOOM,
    FAST,
    INSERT,
    POPS,
    READONLY,
    RO,
    RW,
    SET,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import ANY_ORDER, NONDETERMINISTIC
from redoubt.commands.arguments import SYNTAX_ERROR, Arguments
from redoubt.commands.keys.iteration import parse_cursor, parse_scan_options
from redoubt.commands.lookup import WRONG_TYPE, read
from redoubt.commands.portions import portions_of, run_in_portions
from redoubt.commands.reply_size import (
    OBJECT_BYTES,
    CheckedReply,
    check_random_count,
    require_delivery,
    require_reply,
)
from redoubt.data.keyspace import fast_paths
from redoubt.data.keyspace.fast_paths import NOT_HANDLED
from redoubt.data.storage.sizes import SHORT_MAX
from redoubt.data.types.element_table import names_in
from redoubt.data.types.sampling import Selection, is_large_sample
from redoubt.data.types.set import MemberSet
from redoubt.dispatch.request_memory import MANY_ARGUMENTS, allows_portions
from redoubt.resp.doubles import integer_text
from redoubt.resp.replies import CommandError, Reply, SetReply

if TYPE_CHECKING:
    from redoubt.state.server import Session


def readable_set(ctx: Session, key: bytes) -> MemberSet | None:
    """Look up a set for reading. Raise CommandError for another type."""
    value = read(ctx, key)
    if value is None or isinstance(value, MemberSet):
        return value
    raise CommandError(WRONG_TYPE)


def writable_set(ctx: Session, key: bytes) -> MemberSet | None:
    """Look up a set for writing. Raise CommandError for another type."""
    value = ctx.db.lookup(key, ctx.now_ms)
    if value is None or isinstance(value, MemberSet):
        return value
    raise CommandError(WRONG_TYPE)


def _add_members(ctx: Session, key: bytes, found: MemberSet | None, members: list[bytes]) -> int:
    """Add members to the set that a lookup found, or to a new set. Return the number of new members."""
    limits = ctx.state.limits
    if found is None:
        created = MemberSet()
        created.expect(members[0], len(members), limits)
        added = created.add_all(members, limits)
        ctx.db.set(key, created)
        ctx.elements = added
        ctx.notify(EVENT_SET, b"sadd", key)
        return added
    size_before = ctx.db.begin_change(key, found)
    if len(members) > 1:
        found.expect(members[0], len(members), limits)
    added = found.add_all(members, limits)
    if added == 0:
        ctx.db.end_quietly(found, size_before, False)  # `expect` may have changed the encoding
        return 0
    ctx.db.end_change(found, size_before)
    ctx.elements = added
    ctx.notify(EVENT_SET, b"sadd", key)
    return added


def remove_members(
    ctx: Session, key: bytes, found: MemberSet, members: list[bytes], event: bytes = b"srem"
) -> int:
    """Remove members, and delete the key if the set becomes empty. Return the number removed."""
    size_before = ctx.db.begin_change(key, found)
    if len(members) < MANY_ARGUMENTS:
        removed = found.remove_all(members)
    else:
        removed = sum([found.remove_all(portion) for portion in portions_of(ctx, members)])
    if not removed:
        ctx.db.end_quietly(found, size_before, False)
        return 0
    ctx.db.end_change(found, size_before)
    ctx.elements = removed
    ctx.notify(EVENT_SET, event, key)
    if found.count() == 0:
        ctx.db.delete(key)
        ctx.notify(EVENT_GENERIC, b"del", key)
    return removed


@command(
    "SADD",
    "key member [member ...]",
    group=SET,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="1.0.0",
    complexity="O(N) for N members",
    summary="Add members to a set. A missing key is created.",
)
def sadd(ctx: Session, argv: list[bytes]) -> Reply:
    key = argv[1]
    limits = ctx.state.limits
    if len(argv) == 3 and limits.allows_inline and len(argv[2]) <= limits.set_bytes:
        is_new = fast_paths.add_member(ctx.db, key, argv[2], ctx.now_ms)
        if is_new != NOT_HANDLED:
            if is_new:
                ctx.notify(EVENT_SET, b"sadd", key)
            return is_new
    if len(argv) >= MANY_ARGUMENTS and allows_portions(ctx):
        return run_in_portions(ctx, sadd, argv, 2, len(argv))
    return _add_members(ctx, key, writable_set(ctx, key), argv[2:])


@command(
    "SREM",
    "key member [member ...]",
    group=SET,
    flags=WRITE | FAST,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(N) for N members",
    summary="Remove members of a set.",
)
def srem(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) >= MANY_ARGUMENTS and allows_portions(ctx):
        return run_in_portions(ctx, srem, argv, 2, len(argv))
    found = writable_set(ctx, argv[1])
    return 0 if found is None else remove_members(ctx, argv[1], found, argv[2:])


@command(
    "SMOVE",
    "source:key destination:key member",
    group=SET,
    flags=WRITE | FAST,
    key_flags=(RW | ACCESS | DELETE, RW | INSERT),
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Move a member from one set to another.",
)
def smove(ctx: Session, argv: list[bytes]) -> Reply:
    source, target = writable_set(ctx, argv[1]), ctx.db.lookup(argv[2], ctx.now_ms)
    if source is None:
        return 0
    if target is not None and not isinstance(target, MemberSet):
        raise CommandError(WRONG_TYPE)
    member = argv[3]
    if argv[1] == argv[2]:
        return 1 if source.has(member) else 0
    if remove_members(ctx, argv[1], source, [member]) == 0:
        return 0
    ctx.elements = 1 + _add_members(ctx, argv[2], target, [member])
    return 1


@command(
    "SPOP",
    "key [count]",
    group=SET,
    flags=WRITE | FAST | POPS | CONSUMES,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(N) for N members returned",
    summary="Pop random members from a set.",
    tips=NONDETERMINISTIC,
)
def spop(ctx: Session, argv: list[bytes]) -> Reply:
    key = argv[1]
    if len(argv) == 2:
        found = writable_set(ctx, key)
        if found is None:
            return None
        size_before = ctx.db.begin_change(key, found)
        member = found.pop_random(ctx.db.random)
        ctx.db.end_change(found, size_before)
        ctx.notify(EVENT_SET, b"spop", key)
        if found.count() == 0:
            ctx.db.delete(key)
            ctx.notify(EVENT_GENERIC, b"del", key)
        ctx.rewrite([b"SREM", key, member])
        return member
    if len(argv) > 3:
        raise CommandError(SYNTAX_ERROR)
    count = Arguments(argv, 2).natural()
    found = writable_set(ctx, key)
    if found is None or count == 0:
        return SetReply([])
    if count < found.count():
        return _pop_some(ctx, key, found, count)
    reply = _members(ctx, found).as_set()
    require_delivery(ctx, found.count())
    ctx.elements = found.count()
    ctx.db.delete(key)
    ctx.notify(EVENT_SET, b"spop", key)
    ctx.notify(EVENT_GENERIC, b"del", key)
    ctx.rewrite([b"DEL", key])
    return reply


def _pop_some(ctx: Session, key: bytes, found: MemberSet, count: int) -> Reply:
    """Pop fewer members than the set has. They also remain objects, for the SREM that replicas receive."""
    require_reply(ctx, count * (OBJECT_BYTES + min(found.size_bytes() // found.count(), SHORT_MAX)))
    members = found.random_members(ctx.db.random, count)
    popped = CheckedReply(ctx)
    for member in members:
        popped.add_text(member)
    reply = popped.as_set()
    if ctx.state.replication.is_feeding:
        require_reply(ctx, popped.encoded_bytes)
    remove_members(ctx, key, found, members, b"spop")
    ctx.rewrite([b"SREM", key, *members])
    return reply


def _members(ctx: Session, found: MemberSet, selection: Selection | None = None) -> CheckedReply:
    """Return all members, or a selection from a table."""
    reply = CheckedReply(ctx)
    if found.table is None:
        reply.extend(found.members())
        return reply
    for bucket in found.table.buckets:
        names = names_in(bucket)
        reply.extend(names if selection is None else [name for name in names if selection.takes_next()])
    return reply


@command(
    "SRANDMEMBER",
    "key [count]",
    group=SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(N) for N members returned",
    summary="Return random members of a set.",
    tips=NONDETERMINISTIC,
)
def srandmember(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) == 2:
        found = readable_set(ctx, argv[1])
        return None if found is None else found.random_member(ctx.db.random)
    count, _ = Arguments(argv, 2).random_count()
    found = readable_set(ctx, argv[1])
    if found is None or count == 0:
        return []
    if count >= found.count():
        return _members(ctx, found).as_array()
    if found.table is not None and is_large_sample(found.count(), count):
        return _members(ctx, found, Selection(ctx.db.random, found.count(), count)).as_array()
    if count > 0:
        return found.random_members(ctx.db.random, count)
    return _sample_with_repetition(ctx, found, -count)


def _sample_with_repetition(ctx: Session, found: MemberSet, count: int) -> Reply:
    """Sample `count` members. Raise CommandError if the reply grows too large."""
    check_random_count(count, found.count())
    random = ctx.db.random
    members = found.members() if found.table is None else []
    drawn = CheckedReply(ctx, True)
    for _ in range(count):
        drawn.add_text(
            members[int(random.random() * len(members))] if members else found.random_member(random)
        )
    return drawn.as_array()


@command(
    "SISMEMBER",
    "key member",
    group=SET,
    flags=READONLY | FAST,
    key_flags=RO,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Check whether a value is a member of a set.",
)
def sismember(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_set(ctx, argv[1])
    return 1 if found is not None and found.has(argv[2]) else 0


@command(
    "SMISMEMBER",
    "key member [member ...]",
    group=SET,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="6.2.0",
    complexity="O(N) for N members",
    summary="Check each of several values for membership in a set.",
)
def smismember(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_set(ctx, argv[1])
    return [1 if found is not None and found.has(member) else 0 for member in argv[2:]]


@command(
    "SMEMBERS",
    "key",
    group=SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(N) for N members",
    summary="Return all members of a set.",
    tips=ANY_ORDER,
)
def smembers(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_set(ctx, argv[1])
    if found is not None and found.table is not None:
        return _members(ctx, found).as_set()
    return SetReply([] if found is None else found.members())


@command(
    "SCARD",
    "key",
    group=SET,
    flags=READONLY | FAST,
    key_flags=RO,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(1)",
    summary="Return the number of members of a set.",
)
def scard(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_set(ctx, argv[1])
    return 0 if found is None else found.count()


@command(
    "SSCAN",
    "key cursor [MATCH pattern] [COUNT count]",
    group=SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.8.0",
    complexity="O(1) per call, O(N) for a whole iteration over N members",
    summary="Iterate over the members of a set.",
    tips=NONDETERMINISTIC,
)
def sscan(ctx: Session, argv: list[bytes]) -> Reply:
    cursor = parse_cursor(argv[2])
    found = readable_set(ctx, argv[1])
    if found is None:  # Redis ignores the options for a missing key
        return [b"0", []]
    options = parse_scan_options(Arguments(argv, 3))
    reply = CheckedReply(ctx)
    while count := options.take_portion():
        cursor, members = found.scan(cursor, count)
        reply.extend(members if options.glob is None else options.glob.select(members))
        if not cursor:
            break
    return [integer_text(cursor), reply.as_array()]
