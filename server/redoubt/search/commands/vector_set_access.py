"""Looks up and changes vector sets in the keyspace, and keeps their memory accounted.

This module imports no heavy library.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_MODULE
from redoubt.commands.lookup import WRONG_TYPE, read
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.types.value import Value
from redoubt.data.vector_sets.value import VectorSet
from redoubt.resp.replies import CommandError
from redoubt.state.server import Session


def read_set(ctx: Session, key: bytes) -> VectorSet | None:
    """Look up a set for reading. Raise CommandError for another type."""
    return _as_set(read(ctx, key))


def writable_set(ctx: Session, key: bytes) -> VectorSet | None:
    """Look up a set for writing. Raise CommandError for another type."""
    return _as_set(ctx.db.lookup(key, ctx.now_ms))


def find_member(vector_set: VectorSet | None, name: bytes) -> tuple[VectorSet, int] | None:
    """Return the set and the element's ID, or None if either does not exist."""
    if vector_set is None or (member_id := vector_set.members.id_of(name)) is None:
        return None
    return vector_set, member_id


@contextmanager
def changing(ctx: Session, key: bytes, vector_set: VectorSet, event: bytes) -> Iterator[None]:
    """Surround a change. Store a new set, and delete a set that became empty."""
    is_new = not vector_set.count()
    size_before = 0 if is_new else ctx.db.begin_change(key, vector_set)
    yield
    vector_set.measure()
    if is_new:
        ctx.db.set(key, vector_set)
    else:
        ctx.db.end_change(vector_set, size_before)
    ctx.state.graph_builder.watch(vector_set.members.store, partial(_measure_again, ctx.db, key))
    ctx.notify(EVENT_MODULE, event, key)
    if not vector_set.count():
        ctx.db.delete(key)
        ctx.notify(EVENT_GENERIC, b"del", key)


def wrong_arity(name: bytes) -> CommandError:
    """Return the error for a wrong number of optional arguments."""
    return CommandError(b"ERR wrong number of arguments for '%b' command" % name)


def _as_set(value: Value | None) -> VectorSet | None:
    if value is None or isinstance(value, VectorSet):
        return value
    raise CommandError(WRONG_TYPE)


def _measure_again(keyspace: Keyspace, key: bytes) -> None:
    """Account for the work of the graph builder. A renamed set is measured at its next write."""
    if isinstance(value := keyspace.get(key), VectorSet):
        size_before = keyspace.begin_change(key, value)
        value.measure()
        keyspace.end_quietly(value, size_before, False)
