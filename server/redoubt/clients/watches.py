"""WATCH: marks a client when a watched key changes, so that its next EXEC returns nil.

Only changes that a reader could see count. Deleting a key that had already expired at WATCH is no change. A
key that expires after WATCH has changed even if it is not deleted yet, and EXEC checks for that. A flush or
SWAPDB changes the keys that exist before or after it.

Source: the Redis documentation of transactions, and Redis's `src/multi.c` for expired keys.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.data.keyspace.listener import KeyListener
from redoubt.state.clients import Watched

if TYPE_CHECKING:
    from redoubt.data.keyspace.key_tables import KeyTables
    from redoubt.state.server import ServerState, Session


class WatchListener(KeyListener):
    """Marks the clients that watch a changed key."""

    def __init__(self, state: ServerState) -> None:
        self.state = state

    def key_changed(self, database: int, key: bytes) -> None:
        clients = self.state.watches.watching[database].get(key)
        if clients is None:
            return
        is_deleted = self.state.keyspaces[database].get(key) is None
        for ctx in list(clients.values()):
            _touch(ctx, (database, key), is_deleted)

    def database_changed(self, database: int) -> None:
        """Touch each watched key that exists. The key is about to be deleted or has just arrived."""
        keyspace = self.state.keyspaces[database]
        for key, clients in list(self.state.watches.watching[database].items()):
            if keyspace.get(key) is not None:
                for ctx in list(clients.values()):
                    _touch(ctx, (database, key), True)

    def database_swapped(self, keyspace: KeyTables, other: KeyTables) -> None:
        """Touch each watched key that exists in either database, unless it is expired before and after."""
        now_ms = self.state.unix_ms()
        for key, clients in list(self.state.watches.watching[keyspace.database].items()):
            is_here = keyspace.get(key) is not None
            is_there = other.get(key) is not None
            arrives_expired = is_there and _is_expired(other, key, now_ms)
            for ctx in list(clients.values()):
                place = (keyspace.database, key)
                assert ctx.watched is not None
                if ctx.watched.keys[place]:
                    if not arrives_expired:
                        _touch(ctx, place, not is_there)
                elif not is_here and arrives_expired:
                    ctx.watched.keys[place] = True
                elif is_here or is_there:
                    _touch(ctx, place, False)


def watch(ctx: Session, key: bytes) -> None:
    """Watch a key. Does nothing if a watched key has already changed."""
    watched = ctx.watched
    if watched is None:
        watched = ctx.watched = Watched()
    if watched.is_changed or (ctx.database, key) in watched.keys:
        return
    watches = ctx.state.watches
    if not watched.keys:
        watches.client_count += 1
    watched.keys[(ctx.database, key)] = _is_expired(ctx.db, key, ctx.state.unix_ms())
    by_key = watches.watching.get(ctx.database)
    if by_key is None:
        by_key = watches.watching[ctx.database] = {}
        ctx.db.listen(watches.listener)
    clients = by_key.get(key)
    if clients is None:
        clients = by_key[key] = {}
    clients[ctx.session_id] = ctx


def unwatch_all(ctx: Session) -> None:
    """Stop watching all keys and clear the client's mark."""
    if ctx.watched is not None:
        _release(ctx, ctx.watched)
        ctx.watched = None


def has_changed(ctx: Session) -> bool:
    """Return whether a watched key has changed or expired since WATCH."""
    watched = ctx.watched
    if watched is None:
        return False
    for (database, key), was_expired in watched.keys.items():
        if not was_expired and _is_expired(ctx.state.keyspaces[database], key, ctx.state.unix_ms()):
            return True
    return watched.is_changed


def key_count(state: ServerState) -> int:
    """Return the number of watched keys."""
    return sum([len(by_key) for by_key in state.watches.watching.values()])


def _touch(ctx: Session, place: tuple[int, bytes], is_deleted: bool) -> None:
    """Mark a client, unless the change only deletes a key that had already expired at WATCH."""
    watched = ctx.watched
    assert watched is not None
    if is_deleted and watched.keys[place]:
        watched.keys[place] = False
        return
    watched.is_changed = True
    _release(ctx, watched)


def _release(ctx: Session, watched: Watched) -> None:
    watches = ctx.state.watches
    if watched.keys:
        watches.client_count -= 1
    for database, key in watched.keys:
        by_key = watches.watching[database]
        clients = by_key[key]
        del clients[ctx.session_id]
        if not clients:
            del by_key[key]
        if not by_key:
            del watches.watching[database]
            ctx.state.keyspaces[database].unlisten(watches.listener)
    watched.keys = {}


def _is_expired(keyspace: KeyTables, key: bytes, now_ms: int) -> bool:
    return 0 < keyspace.expire_at(key) < now_ms
