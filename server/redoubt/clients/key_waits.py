"""Clients that are blocked on keys, as in BLPOP.

A change to such a key marks the key as ready. After the command, EXEC or script that made the change, the
dispatcher calls `serve`. Keys are served in the order in which they became ready, and clients in the order in
which they blocked. Serving a client can make more keys ready (BLMOVE), and those keys come last.

A waiter runs as if its command ran now. Its changes are propagated in deterministic form, and an error such
as WRONGTYPE becomes its reply. A waiter that cannot be served keeps its place in the queue.

A key has one queue for each kind of data that clients compete for: list elements, sorted set members, or the
new entries of one consumer group. Serving a queue stops at the first client that finds nothing, so a push
costs the same for any number of blocked clients.

Source: the Redis documentation of BLPOP.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.clients import blocking, holds
from redoubt.data.keyspace.listener import KeyListener
from redoubt.resp.replies import NO_REPLY, QUEUED, Reply
from redoubt.state import wait_reasons
from redoubt.state.server import ServerState, Session, Waiter
from redoubt.state.waits import KeyWaits, Place, WaitQueue

LIST_QUEUE: Final = b"list"
SORTED_SET_QUEUE: Final = b"zset"
# For clients that each wait for something different, as in XREAD. A change retries all of them.
MIXED_QUEUE: Final = b""


@mypyc_attr(allow_interpreted_subclasses=True)
class KeyWaiter(Waiter):
    """A command that is blocked on keys. Subclasses implement `serve`."""

    def __init__(self, deadline_ms: int) -> None:
        super().__init__(deadline_ms)
        self.places: list[Place] = []

    def forget(self, ctx: Session) -> None:
        blocked = ctx.state.blocking
        by_key = blocked.key_waiters[self.database]
        for place in self.places:
            queue = place.queue
            waits = queue.waits
            queue.remove(place)
            if self.wakes_on_deletion:
                waits.deletion_count -= 1
                if not waits.deletion_count:
                    blocked.deletion_key_count -= 1
            if queue.first is None:
                del waits.queues[queue.name]
                if not waits.queues:
                    del by_key[waits.key]
        if not by_key:
            del blocked.key_waiters[self.database]
            ctx.state.keyspaces[self.database].unlisten(blocked.listener)


class KeyWaitListener(KeyListener):
    """Marks changed keys as ready if clients are blocked on them."""

    def __init__(self, state: ServerState) -> None:
        self.state = state

    def key_changed(self, database: int, key: bytes) -> None:
        state = self.state
        waits = state.blocking.key_waiters[database].get(key)
        if waits is None or waits.is_ready:
            return
        if waits.deletion_count or state.keyspaces[database].get(key) is not None:
            _mark_ready(state, database, waits)

    def database_changed(self, database: int) -> None:
        for waits in self.state.blocking.key_waiters[database].values():
            _mark_ready(self.state, database, waits)


def group_queue(group_name: bytes) -> bytes:
    """Return the name of the queue for the new entries of a consumer group."""
    return b"group " + group_name


def wait_for_keys(
    ctx: Session, argv: list[bytes], keys: list[bytes], waiter: KeyWaiter, queue_name: bytes
) -> None:
    """Block the command `argv` until one of these keys in the session's database can serve the waiter.

    The caller checks the keys first and returns NO_REPLY afterwards. The session must not be atomic. Unless
    the queue is MIXED_QUEUE, a key that cannot serve one waiter must be unable to serve any in the queue.
    """
    waiter.argv = argv
    waiter.database = ctx.database
    waiter.keys = keys
    holds.block(ctx, waiter, wait_reasons.KEYS)
    blocked = ctx.state.blocking
    by_key = blocked.key_waiters.get(ctx.database)
    if by_key is None:
        by_key = blocked.key_waiters[ctx.database] = {}
        ctx.db.listen(blocked.listener)
    for key in keys:
        waits = by_key.get(key)
        if waits is None:
            waits = by_key[key] = KeyWaits(key)
        queue = waits.queues.get(queue_name)
        if queue is None:
            queue = waits.queues[queue_name] = WaitQueue(waits, queue_name)
        elif queue.last is not None and queue.last.session_id == ctx.session_id:
            continue  # the command repeats a key
        waiter.places.append(queue.append(ctx.session_id))
        if waiter.wakes_on_deletion:
            if not waits.deletion_count:
                blocked.deletion_key_count += 1
            waits.deletion_count += 1


def wake(state: ServerState, database: int, key: bytes) -> None:
    """Retry the waiters of a key without a change notification, as after XGROUP DESTROY."""
    waits = _waits_of(state, database, key)
    if waits is not None:
        _mark_ready(state, database, waits)


def wake_deferred(state: ServerState) -> None:
    """Retry the waiters that a pause or a migration has held back."""
    deferred = state.blocking.deferred_keys
    for database, key in deferred:
        wake(state, database, key)
    deferred.clear()


def serve(state: ServerState, ready: list[tuple[int, bytes]]) -> None:
    """Serve the waiters of the ready keys, including the keys that become ready meanwhile."""
    served_count = 0
    try:
        while served_count < len(ready):
            database, key = ready[served_count]
            served_count += 1
            waits = _waits_of(state, database, key)
            if waits is not None:
                waits.is_ready = False
                for queue in list(waits.queues.values()):
                    _serve_queue(state, database, queue)
    finally:
        del ready[:served_count]


def unblock_all_after_demotion(state: ServerState) -> None:
    """Disconnect every client that is blocked on keys, because this server becomes a replica."""
    for ctx in sessions(state):
        blocking.unblock_after_demotion(ctx)


def sessions(state: ServerState) -> list[Session]:
    """Return the clients that are blocked on keys."""
    return [ctx for ctx in state.blocking.waiting.values() if isinstance(ctx.wait.waiter, KeyWaiter)]


def key_count(state: ServerState) -> int:
    """Return the number of keys that clients are blocked on."""
    return sum([len(by_key) for by_key in state.blocking.key_waiters.values()])


def _waits_of(state: ServerState, database: int, key: bytes) -> KeyWaits | None:
    by_key = state.blocking.key_waiters.get(database)
    return None if by_key is None else by_key.get(key)


def _mark_ready(state: ServerState, database: int, waits: KeyWaits) -> None:
    if not waits.is_ready:
        waits.is_ready = True
        state.dispatcher.ready_keys.append((database, waits.key))


def _serve_queue(state: ServerState, database: int, queue: WaitQueue) -> None:
    keyspace = state.keyspaces[database]
    waits = queue.waits
    key = waits.key
    place = queue.first
    while place is not None:
        is_missing = keyspace.get(key) is None
        if is_missing and not waits.deletion_count:
            return
        ctx = state.blocking.waiting[place.session_id]
        place = place.behind
        waiter = ctx.wait.waiter
        assert waiter is not None
        # A client that is disconnecting would lose the element.
        if ctx.is_closed or ctx.closes_after_flush or (is_missing and not waiter.wakes_on_deletion):
            continue
        out_count = len(ctx.out)
        reply = state.dispatcher.serve_waiter(ctx, waiter, key)
        if reply is QUEUED:
            state.blocking.deferred_keys[(database, key)] = None
        elif reply is not NO_REPLY:
            _reply_before_pushes(ctx, reply, out_count)
        elif queue.name:
            return


def _reply_before_pushes(ctx: Session, reply: Reply, out_count: int) -> None:
    """Unblock a client. The messages that its command caused, from `out_count` on, follow the reply."""
    if len(ctx.out) > out_count:
        ctx.pushes.extend(ctx.out[out_count:])
        del ctx.out[out_count:]
    blocking.unblock(ctx, reply)
    if ctx.pushes:
        ctx.release_pushes()
