"""Client tracking, which sends invalidation messages for client-side caching.

In the default mode, the server records which clients have read a key name in any database. A change sends one
invalidation and removes the record. tracking-table-max-keys bounds the table, and an evicted key counts as
changed. In BCAST mode, clients subscribe to prefixes and get the changed keys once per event-loop iteration.

An invalidation is a RESP3 push to the client or to its REDIRECT target. A RESP2 target must be a subscriber.
Source: the Redis documentation of client-side caching.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.declare import READONLY, SKIP_MONITOR, WRITE, Row, keys_of
from redoubt.command_table.gates import GATE_TRACKING
from redoubt.data.keyspace.listener import KeyListener
from redoubt.hooks.memory import UNCHECKED_BYTES, MemoryHolder
from redoubt.resp.replies import Push, Reply, encoded
from redoubt.state.clients import TrackingMode
from redoubt.state.scheduler import Backlog
from redoubt.state.server import ServerState, Session, TrackedPrefix

CHANNEL: Final = b"__redis__:invalidate"
# Bounds the work of one tick on an oversized table. The next tick then follows after a millisecond.
INVALIDATIONS_PER_TICK: Final = 200


class TrackingListener(KeyListener):
    """Turns keyspace changes into invalidations."""

    def __init__(self, state: ServerState) -> None:
        self.state = state

    def key_changed(self, database: int, key: bytes) -> None:
        _invalidate(self.state, key)
        tracking = self.state.tracking
        for length in tracking.prefix_lengths:
            prefix = tracking.prefixes.get(key[:length]) if length <= len(key) else None
            if prefix is not None:
                if not prefix.changed:
                    tracking.changed_prefixes.append(prefix)
                prefix.changed[key] = self.state.current
                tracking.has_pending = True

    def database_changed(self, database: int) -> None:
        """Clear the table. `flush` then invalidates every client's whole cache."""
        tracking = self.state.tracking
        tracking.readers.clear(self.state.keyspaces[0].discarded)
        tracking.is_flushed = True
        tracking.has_pending = True


def enable(ctx: Session, mode: TrackingMode) -> None:
    """Enable tracking or change its options. Earlier prefixes remain."""
    tracking = ctx.state.tracking
    if ctx.tracking is not None:
        for prefix in ctx.tracking.prefixes:
            mode.prefixes.setdefault(prefix)
    if mode.is_broadcast and not mode.prefixes:
        mode.prefixes[b""] = None
    for prefix in mode.prefixes:
        if prefix not in tracking.prefixes:
            tracking.prefixes[prefix] = TrackedPrefix()
            tracking.prefix_lengths[len(prefix)] = tracking.prefix_lengths.get(len(prefix), 0) + 1
        tracking.prefixes[prefix].sessions[ctx.session_id] = ctx
    if not tracking.clients:
        for keyspace in ctx.state.keyspaces:
            keyspace.listen(tracking.listener)
    tracking.clients[ctx.session_id] = ctx
    ctx.tracking = mode
    ctx.set_own_gate(GATE_TRACKING, True)


def disable(ctx: Session) -> None:
    """Disable tracking. The client's entries leave the table later (see `redoubt.state.key_readers`)."""
    mode = ctx.tracking
    if mode is None:
        return
    tracking = ctx.state.tracking
    for name in mode.prefixes:
        prefix = tracking.prefixes[name]
        del prefix.sessions[ctx.session_id]
        if not prefix.sessions:
            del tracking.prefixes[name]
            tracking.prefix_lengths[len(name)] -= 1
            if not tracking.prefix_lengths[len(name)]:
                del tracking.prefix_lengths[len(name)]
    ctx.tracking = None
    ctx.set_own_gate(GATE_TRACKING, False)
    del tracking.clients[ctx.session_id]
    if not tracking.clients:
        tracking.readers.clear(ctx.state.keyspaces[0].discarded)
        for keyspace in ctx.state.keyspaces:
            keyspace.unlisten(tracking.listener)


def prefix_collision(mode: TrackingMode | None, prefixes: list[bytes]) -> bytes:
    """Return an error text if the prefixes overlap each other or the client's prefixes, else b""."""
    for index, prefix in enumerate(prefixes):
        for known in mode.prefixes if mode is not None else ():
            if _overlap(prefix, known):
                return b"Prefix '%b' overlaps with an existing prefix '%b'" % (prefix, known)
        for other in prefixes[index + 1 :]:
            if _overlap(prefix, other):
                return b"Prefix '%b' overlaps with another provided prefix '%b'" % (prefix, other)
    return b""


def before_command(ctx: Session, row: Row, argv: list[bytes]) -> None:
    """Expire a used CLIENT CACHING exception, then record the command's reads."""
    mode = ctx.tracking
    if mode is None:
        return
    if mode.is_exception and not ctx.is_atomic and not row.name.startswith("client|"):
        if mode.is_exception_new:
            mode.is_exception_new = False
        elif ctx.transaction is None:
            mode.is_exception = False
    record_reads(ctx, row, argv)


def record_reads(ctx: Session, row: Row, argv: list[bytes]) -> None:
    """Record the keys that a command reads on behalf of a tracking client."""
    mode = ctx.tracking
    is_read = row.flags & (READONLY | SKIP_MONITOR) == READONLY  # A script's commands record their own reads.
    if mode is not None and is_read and mode.tracks_reads():
        for key in keys_of(row, argv) or []:
            ctx.state.tracking.readers.add(key, ctx.session_id)


def flush(state: ServerState) -> None:
    """Send this iteration's database flushes and BCAST invalidations."""
    tracking = state.tracking
    tracking.has_pending = False
    if tracking.is_flushed:
        tracking.is_flushed = False
        for ctx in tracking.clients.values():
            _send_invalidation(ctx, None)
    changed_prefixes, tracking.changed_prefixes = tracking.changed_prefixes, []
    for prefix in changed_prefixes:
        changed = prefix.changed
        prefix.changed = {}
        all_keys: list[Reply] = list(changed)
        for ctx in prefix.sessions.values():
            mode = ctx.tracking
            keys = all_keys
            if mode is not None and mode.ignores_own:
                keys = [key for key, writer in changed.items() if writer is not ctx]
            if keys:
                _send_invalidation(ctx, keys)


def trim(state: ServerState) -> Backlog:
    """Evict some old keys if the table exceeds tracking-table-max-keys."""
    readers = state.tracking.readers
    target = readers.reader_count - INVALIDATIONS_PER_TICK
    while _is_oversized(state) and readers.reader_count > target:
        _invalidate(state, readers.old_key())
    return Backlog.GROWING if _is_oversized(state) else Backlog.NONE


def next_tick_ms(state: ServerState) -> int:
    """Return the time of the next early tick, or 0 if none is needed."""
    return state.now_ms + 1 if state.tracking.clients and _is_oversized(state) else 0


class TrackingTable(MemoryHolder):
    """Gives up the invalidation table under memory pressure. Its clients then empty their caches."""

    def __init__(self, state: ServerState) -> None:
        self.state = state

    def held_bytes(self) -> int:
        size_bytes = self.state.tracking.readers.size_bytes()
        return size_bytes if size_bytes > UNCHECKED_BYTES else 0

    def shed(self, wanted_bytes: int) -> None:
        self.state.tracking.readers.clear(self.state.keyspaces[0].discarded)
        self.state.tracking.is_flushed = True
        flush(self.state)


def _is_oversized(state: ServerState) -> bool:
    return 0 < state.config.tracking_table_max_keys < len(state.tracking.readers)


def _overlap(one: bytes, other: bytes) -> bool:
    return one.startswith(other) or other.startswith(one)


def _invalidate(state: ServerState, key: bytes) -> None:
    for reader in state.tracking.readers.take(key):
        ctx = state.tracking.clients.get(reader)
        if ctx is None or (mode := ctx.tracking) is None or mode.is_broadcast:
            continue
        if not (mode.ignores_own and ctx is state.current):
            _send_invalidation(ctx, [key])
        elif ctx.row is not None and not ctx.row.flags & WRITE:
            # The client's own read found the key or a field expired. The client caches that reply.
            state.tracking.readers.add(key, reader)


def _send_invalidation(ctx: Session, keys: Reply) -> None:
    mode = ctx.tracking
    assert mode is not None
    target = ctx
    if mode.redirect_id:
        found = ctx.state.sessions.get(mode.redirect_id)
        if found is None:
            mode.is_redirect_broken = True
            if ctx.resp == 3:
                ctx.push(encoded(Push([b"tracking-redir-broken", mode.redirect_id]), 3))
            return
        target = found
    if target.resp == 3:
        target.push(encoded(Push([b"invalidate", keys]), 3))
    elif target is not ctx and target.subscriptions is not None:
        target.push(encoded([b"message", CHANNEL, keys]))
