"""List push and pop commands: LPUSH, RPOP, LMOVE, LMPOP and their variants.

Removing the last element deletes the key. LMPOP propagates as LPOP or RPOP on the chosen key. Access by index
or value is in `list_index`, and the blocking commands are in `list_blocking`.

Reference: the "list" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_LIST
from redoubt.command_table.declare import (
    ACCESS,
    CONSUMES,
    DELETE,
    DENYOOM,
    DRAINS,
    ENQUEUES,
    FAST,
    INSERT,
    LIST,
    POPS,
    RW,
    WRITE,
    WRONG_ARITY,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import NOT_POSITIVE, Arguments, integer_between
from redoubt.commands.lists.list_reply import popped_reply
from redoubt.commands.lookup import WRONG_TYPE
from redoubt.commands.reply_size import require_delivery, require_reply
from redoubt.data.encodings.integers import INTEGER_MAX
from redoubt.data.keyspace import fast_paths
from redoubt.data.keyspace.fast_paths import NOT_HANDLED
from redoubt.data.types.list import TextList, list_of
from redoubt.resp.doubles import integer_text
from redoubt.resp.replies import NULL_ARRAY, CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session


def writable_list(ctx: Session, key: bytes) -> TextList | None:
    """Look up a list for writing. Raise CommandError for another type."""
    value = ctx.db.lookup(key, ctx.now_ms)
    if value is None or isinstance(value, TextList):
        return value
    raise CommandError(WRONG_TYPE)


def _push(ctx: Session, argv: list[bytes], is_first: bool, may_create: bool) -> int:
    """Push the elements of a command in order. Return the new length."""
    key = argv[1]
    limits = ctx.state.limits
    if len(argv) == 3 and limits.allows_inline:
        total = fast_paths.push(ctx.db, key, argv[2], is_first, limits, ctx.now_ms)
        if total != NOT_HANDLED:
            ctx.notify(EVENT_LIST, b"lpush" if is_first else b"rpush", key)
            return total
    found = writable_list(ctx, key)
    if found is None and not may_create:
        return 0
    if len(argv) == 3:
        return _push_one(ctx, key, found, argv[2], is_first)
    ctx.elements = len(argv) - 2
    if found is None:
        found = TextList()
        found.push_many(argv[2:], is_first, limits)
        ctx.db.set(key, found)
    else:
        size_before = ctx.db.begin_change(key, found)
        found.push_many(argv[2:], is_first, limits)
        ctx.db.end_change(found, size_before)
    ctx.notify(EVENT_LIST, b"lpush" if is_first else b"rpush", key)
    return found.total


def _push_one(ctx: Session, key: bytes, found: TextList | None, text: bytes, is_first: bool) -> int:
    """Push one element to the list that a lookup found, or to a new list. Return the new length."""
    if found is None:
        found = list_of(text)
        ctx.db.set(key, found)
    else:
        size_before = ctx.db.begin_change(key, found)
        found.push(text, is_first, ctx.state.limits)
        ctx.db.end_change(found, size_before)
    ctx.notify(EVENT_LIST, b"lpush" if is_first else b"rpush", key)
    return found.total


def pop(ctx: Session, key: bytes, found: TextList, is_first: bool) -> bytes:
    """Pop one element, and delete the key if the list becomes empty."""
    require_reply(ctx, found.end_bytes(is_first))
    is_last = found.total == 1
    text = _pop_without_notify(ctx, key, found, is_first)
    notify_popped(ctx, key, is_last, is_first)
    return text


def _pop_without_notify(ctx: Session, key: bytes, found: TextList, is_first: bool) -> bytes:
    """Like `pop`, but the caller sends the keyspace events."""
    if found.total == 1:
        text = found.slice(0, 1)[0]
        ctx.db.delete(key)
        return text
    size_before = ctx.db.begin_change(key, found)
    text = found.pop(is_first)
    ctx.db.end_change(found, size_before)
    return text


def notify_popped(ctx: Session, key: bytes, is_deleted: bool, is_first: bool) -> None:
    """Send the keyspace event for a pop, followed by `del` if the key was deleted."""
    ctx.notify(EVENT_LIST, b"lpop" if is_first else b"rpop", key)
    if is_deleted:
        ctx.notify(EVENT_GENERIC, b"del", key)


def pop_many(ctx: Session, key: bytes, found: TextList, count: int, is_first: bool) -> Reply:
    """Pop up to `count` elements, and delete the key if the list becomes empty."""
    count = min(count, found.total)
    reply = popped_reply(ctx, found, count, is_first)
    require_delivery(ctx, count)
    ctx.elements = count
    is_emptied = count == found.total
    if is_emptied:
        ctx.db.delete(key)
    else:
        size_before = ctx.db.begin_change(key, found)
        found.drop(count, is_first)
        ctx.db.end_change(found, size_before)
    notify_popped(ctx, key, is_emptied, is_first)
    return reply


@command(
    "LPUSH",
    "key element [element ...]",
    group=LIST,
    flags=WRITE | DENYOOM | ENQUEUES | FAST,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="1.0.0",
    complexity="O(N) for N elements",
    summary="Insert elements at the head of a list. A missing key is created.",
)
def lpush(ctx: Session, argv: list[bytes]) -> Reply:
    return _push(ctx, argv, True, may_create=True)


@command(
    "RPUSH",
    "key element [element ...]",
    group=LIST,
    flags=WRITE | DENYOOM | ENQUEUES | FAST,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="1.0.0",
    complexity="O(N) for N elements",
    summary="Insert elements at the tail of a list. A missing key is created.",
)
def rpush(ctx: Session, argv: list[bytes]) -> Reply:
    return _push(ctx, argv, False, may_create=True)


@command(
    "LPUSHX",
    "key element [element ...]",
    group=LIST,
    flags=WRITE | DENYOOM | ENQUEUES | FAST,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="2.2.0",
    complexity="O(N) for N elements",
    summary="Insert elements at the head of a list, only if the list exists.",
)
def lpushx(ctx: Session, argv: list[bytes]) -> Reply:
    return _push(ctx, argv, True, may_create=False)


@command(
    "RPUSHX",
    "key element [element ...]",
    group=LIST,
    flags=WRITE | DENYOOM | ENQUEUES | FAST,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="2.2.0",
    complexity="O(N) for N elements",
    summary="Insert elements at the tail of a list, only if the list exists.",
)
def rpushx(ctx: Session, argv: list[bytes]) -> Reply:
    return _push(ctx, argv, False, may_create=False)


@command(
    "LPOP",
    "key [count]",
    group=LIST,
    flags=WRITE | FAST | POPS | CONSUMES,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(N) for N elements returned",
    summary="Pop elements from the head of a list.",
)
def lpop(ctx: Session, argv: list[bytes]) -> Reply:
    return _pop(ctx, argv, True)


@command(
    "RPOP",
    "key [count]",
    group=LIST,
    flags=WRITE | FAST | POPS | CONSUMES,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(N) for N elements returned",
    summary="Pop elements from the tail of a list.",
)
def rpop(ctx: Session, argv: list[bytes]) -> Reply:
    return _pop(ctx, argv, False)


def _pop(ctx: Session, argv: list[bytes], is_first: bool) -> Reply:
    key = argv[1]
    if len(argv) == 2:
        text = fast_paths.pop(ctx.db, key, is_first, ctx.now_ms)
        if text is not None:
            notify_popped(ctx, key, False, is_first)
            return text
        found = writable_list(ctx, key)
        return None if found is None else pop(ctx, key, found, is_first)
    if len(argv) > 3:
        name = b"lpop" if is_first else b"rpop"
        raise CommandError(WRONG_ARITY % name)
    count = integer_between(argv[2], 0, INTEGER_MAX, NOT_POSITIVE)
    found = writable_list(ctx, key)
    if found is None:
        return NULL_ARRAY
    return pop_many(ctx, key, found, count, is_first) if count else []


@command(
    "LMOVE",
    "source:key destination:key <LEFT | RIGHT> <LEFT | RIGHT>",
    group=LIST,
    flags=WRITE | DENYOOM | DRAINS | POPS | CONSUMES,
    key_flags=(RW | ACCESS | DELETE, RW | INSERT),
    memory=Memory.STORES,
    since="6.2.0",
    complexity="O(1)",
    summary="Move an element from either end of a list to either end of another list.",
)
def lmove(ctx: Session, argv: list[bytes]) -> Reply:
    arguments = Arguments(argv, 3)
    from_first = arguments.one_of_two(b"LEFT", b"RIGHT")
    to_first = arguments.one_of_two(b"LEFT", b"RIGHT")
    return _move(ctx, argv[1], argv[2], from_first, to_first)


@command(
    "RPOPLPUSH",
    "source:key destination:key",
    group=LIST,
    flags=WRITE | DENYOOM | DRAINS | POPS | CONSUMES,
    key_flags=(RW | ACCESS | DELETE, RW | INSERT),
    memory=Memory.STORES,
    since="1.2.0",
    complexity="O(1)",
    summary="Move the tail element of a list to the head of another list.",
)
def rpoplpush(ctx: Session, argv: list[bytes]) -> Reply:
    return _move(ctx, argv[1], argv[2], False, True)


def _move(ctx: Session, source_key: bytes, target_key: bytes, from_first: bool, to_first: bool) -> Reply:
    """Move one element between two lists, which may be the same. Return None if the source is missing."""
    db, now_ms = ctx.db, ctx.now_ms
    # The time 0 leaves an expired target alone until the source is known to exist.
    if source_key != target_key and fast_paths.list_length(db, target_key, 0, False) > 0:
        text = fast_paths.pop(db, source_key, from_first, now_ms)
        if text is not None:
            limits = ctx.state.limits
            if limits.allows_inline and fast_paths.push(db, target_key, text, to_first, limits, now_ms) > 0:
                ctx.notify(EVENT_LIST, b"lpush" if to_first else b"rpush", target_key)
            else:
                _push_one(ctx, target_key, writable_list(ctx, target_key), text, to_first)
            notify_popped(ctx, source_key, False, from_first)
            return text
    source = writable_list(ctx, source_key)
    return None if source is None else move_from(ctx, source_key, source, target_key, from_first, to_first)


def move_from(
    ctx: Session, source_key: bytes, source: TextList, target_key: bytes, from_first: bool, to_first: bool
) -> bytes:
    """Move one element from an existing list. Raise CommandError if the target has another type."""
    require_reply(ctx, source.end_bytes(from_first))
    if source_key == target_key:
        size_before = ctx.db.begin_change(source_key, source)
        text = source.pop(from_first)
        source.push(text, to_first, ctx.state.limits)
        ctx.db.end_change(source, size_before)
        ctx.notify(EVENT_LIST, b"lpush" if to_first else b"rpush", target_key)
        notify_popped(ctx, source_key, False, from_first)
        return text
    target = writable_list(ctx, target_key)  # Check the type before popping.
    is_last = source.total == 1
    text = _pop_without_notify(ctx, source_key, source, from_first)
    _push_one(ctx, target_key, target, text, to_first)
    notify_popped(ctx, source_key, is_last, from_first)
    return text


@command(
    "LMPOP",
    "numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
    group=LIST,
    flags=WRITE | POPS | CONSUMES,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N+M) for N keys and M elements returned",
    summary="Pop elements from the first non-empty list.",
)
def lmpop(ctx: Session, argv: list[bytes]) -> Reply:
    keys, is_first, count = Arguments(argv, 1).mpop_arguments(b"LEFT", b"RIGHT")
    for key in keys:
        found = writable_list(ctx, key)
        if found is not None:
            return mpop_from(ctx, key, found, count, is_first)
    return NULL_ARRAY


def mpop_from(ctx: Session, key: bytes, found: TextList, count: int, is_first: bool) -> Reply:
    """Pop elements for LMPOP or BLMPOP, and return the key and the elements."""
    count = min(count, found.total)
    texts = pop_many(ctx, key, found, count, is_first)
    ctx.rewrite([b"LPOP" if is_first else b"RPOP", key, integer_text(count)])
    return [key, texts]
