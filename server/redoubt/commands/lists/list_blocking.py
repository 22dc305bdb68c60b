"""Blocking list commands: BLPOP, BRPOP, BLMPOP, BLMOVE and BRPOPLPUSH.

If a key holds a list, each command acts like its non-blocking form. Otherwise the client blocks until a key
is ready (`redoubt.clients.key_waits`). Transactions, scripts and the replication stream cannot block and get
the timeout reply. The commands propagate as LPOP, RPOP, LMOVE or RPOPLPUSH.

Reference: the "list" commands in the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.clients import key_waits
from redoubt.clients.key_waits import LIST_QUEUE, KeyWaiter
from redoubt.command_table.declare import (
    ACCESS,
    BLOCKING,
    CONSUMES,
    DELETE,
    DENYOOM,
    DRAINS,
    INSERT,
    LIST,
    RW,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.commands.lists.list import move_from, mpop_from, pop, writable_list
from redoubt.commands.timeouts import deadline_of
from redoubt.data.types.list import TextList
from redoubt.resp.replies import NO_REPLY, NULL_ARRAY, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session


class PopWaiter(KeyWaiter):
    """A blocked BLPOP or BRPOP."""

    def __init__(self, deadline_ms: int, is_first: bool) -> None:
        super().__init__(deadline_ms)
        self.is_first = is_first

    def serve(self, ctx: Session, key: bytes) -> Reply:
        found = ctx.db.lookup(key, ctx.now_ms)
        return pop_one(ctx, key, found, self.is_first) if isinstance(found, TextList) else NO_REPLY


class MultiPopWaiter(KeyWaiter):
    """A blocked BLMPOP."""

    def __init__(self, deadline_ms: int, is_first: bool, count: int) -> None:
        super().__init__(deadline_ms)
        self.is_first = is_first
        self.count = count

    def serve(self, ctx: Session, key: bytes) -> Reply:
        found = ctx.db.lookup(key, ctx.now_ms)
        if not isinstance(found, TextList):
            return NO_REPLY
        return mpop_from(ctx, key, found, self.count, self.is_first)


class Move:
    """The keys and list ends of a BLMOVE or BRPOPLPUSH."""

    def __init__(self, argv: list[bytes], from_first: bool, to_first: bool) -> None:
        self.source = argv[1]
        self.target = argv[2]
        self.from_first = from_first
        self.to_first = to_first
        # The command to propagate.
        if len(argv) == 6:
            self.words = [b"LMOVE", argv[1], argv[2], _end_name(from_first), _end_name(to_first)]
        else:
            self.words = [b"RPOPLPUSH", argv[1], argv[2]]

    def execute(self, ctx: Session, source: TextList) -> Reply:
        """Move an element from an existing source. Raise CommandError if the target is not a list."""
        reply = move_from(ctx, self.source, source, self.target, self.from_first, self.to_first)
        ctx.rewrite(self.words)
        return reply


def _end_name(is_first: bool) -> bytes:
    return b"LEFT" if is_first else b"RIGHT"


class MoveWaiter(KeyWaiter):
    """A blocked BLMOVE or BRPOPLPUSH."""

    def __init__(self, deadline_ms: int, request: Move) -> None:
        super().__init__(deadline_ms)
        self.request = request

    def serve(self, ctx: Session, key: bytes) -> Reply:
        found = ctx.db.lookup(key, ctx.now_ms)
        return self.request.execute(ctx, found) if isinstance(found, TextList) else NO_REPLY


@command(
    "BLPOP",
    "key [key ...] timeout:double",
    group=LIST,
    flags=WRITE | BLOCKING | CONSUMES,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="2.0.0",
    complexity="O(N) for N keys",
    summary="Pop the head of the first non-empty list. Block while all lists are empty.",
)
def blpop(ctx: Session, argv: list[bytes]) -> Reply:
    return _blocking_pop(ctx, argv, True)


@command(
    "BRPOP",
    "key [key ...] timeout:double",
    group=LIST,
    flags=WRITE | BLOCKING | CONSUMES,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="2.0.0",
    complexity="O(N) for N keys",
    summary="Pop the tail of the first non-empty list. Block while all lists are empty.",
)
def brpop(ctx: Session, argv: list[bytes]) -> Reply:
    return _blocking_pop(ctx, argv, False)


def _blocking_pop(ctx: Session, argv: list[bytes], is_first: bool) -> Reply:
    deadline_ms = deadline_of(ctx, argv[-1])
    keys = argv[1:-1]
    for key in keys:
        found = writable_list(ctx, key)
        if found is not None:
            return pop_one(ctx, key, found, is_first)
    if ctx.is_atomic:
        return NULL_ARRAY
    key_waits.wait_for_keys(ctx, argv, keys, PopWaiter(deadline_ms, is_first), LIST_QUEUE)
    return NO_REPLY


def pop_one(ctx: Session, key: bytes, found: TextList, is_first: bool) -> Reply:
    """Pop one element for BLPOP or BRPOP, and return the key and the element."""
    text = pop(ctx, key, found, is_first)
    ctx.rewrite([b"LPOP" if is_first else b"RPOP", key])
    return [key, text]


@command(
    "BLMPOP",
    "timeout:double numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
    group=LIST,
    flags=WRITE | BLOCKING | CONSUMES,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N+M) for N keys and M elements returned",
    summary="Pop elements from the first non-empty list. Block while all lists are empty.",
)
def blmpop(ctx: Session, argv: list[bytes]) -> Reply:
    keys, is_first, count = Arguments(argv, 2).mpop_arguments(b"LEFT", b"RIGHT")
    deadline_ms = deadline_of(ctx, argv[1])
    for key in keys:
        found = writable_list(ctx, key)
        if found is not None:
            return mpop_from(ctx, key, found, count, is_first)
    if ctx.is_atomic:
        return NULL_ARRAY
    key_waits.wait_for_keys(ctx, argv, keys, MultiPopWaiter(deadline_ms, is_first, count), LIST_QUEUE)
    return NO_REPLY


@command(
    "BLMOVE",
    "source:key destination:key <LEFT | RIGHT> <LEFT | RIGHT> timeout:double",
    group=LIST,
    flags=WRITE | DENYOOM | DRAINS | BLOCKING | CONSUMES,
    key_flags=(RW | ACCESS | DELETE, RW | INSERT),
    memory=Memory.STORES,
    since="6.2.0",
    complexity="O(1)",
    summary="Move an element between lists like LMOVE. Block while the source is empty.",
)
def blmove(ctx: Session, argv: list[bytes]) -> Reply:
    arguments = Arguments(argv, 3)
    from_first = arguments.one_of_two(b"LEFT", b"RIGHT")
    to_first = arguments.one_of_two(b"LEFT", b"RIGHT")
    return _blocking_move(ctx, argv, from_first, to_first)


@command(
    "BRPOPLPUSH",
    "source:key destination:key timeout:double",
    group=LIST,
    flags=WRITE | DENYOOM | DRAINS | BLOCKING | CONSUMES,
    key_flags=(RW | ACCESS | DELETE, RW | INSERT),
    memory=Memory.STORES,
    since="2.2.0",
    complexity="O(1)",
    summary="Move an element between lists like RPOPLPUSH. Block while the source is empty.",
)
def brpoplpush(ctx: Session, argv: list[bytes]) -> Reply:
    return _blocking_move(ctx, argv, False, True)


def _blocking_move(ctx: Session, argv: list[bytes], from_first: bool, to_first: bool) -> Reply:
    deadline_ms = deadline_of(ctx, argv[-1])
    request = Move(argv, from_first, to_first)
    source = writable_list(ctx, request.source)
    if source is not None:
        return request.execute(ctx, source)
    if ctx.is_atomic:
        return None
    key_waits.wait_for_keys(ctx, argv, [request.source], MoveWaiter(deadline_ms, request), LIST_QUEUE)
    return NO_REPLY
