"""FT.DROPINDEX DD: deletes the documents of an index on every shard, and then drops the index.

The index goes last. If the deletion is interrupted, the client gets an error and can repeat the command.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_GENERIC
from redoubt.resp.replies import OK, CommandError, Reply
from redoubt.search.operation import Operation, Partial, ShardView

if TYPE_CHECKING:
    from redoubt.data.work import Work
    from redoubt.search.service.service import SearchService
    from redoubt.state.server import Session

INTERRUPTED: Final = (
    b"TRYAGAIN A failover, a write pause or a slot migration interrupted the deletion of the documents. "
    b"The index still exists"
)


class Deletion(Operation):
    """The deletion of one index with its documents."""

    is_write = True
    timeout_ms = 0

    def __init__(self, service: SearchService, index_name: bytes) -> None:
        self.service = service
        self.index_name = index_name

    def on_shard(self, view: ShardView) -> Work[Partial]:
        for document_id in (view.index.ids if view.allowed is None else view.allowed).copy():
            key = view.index.key_of(document_id)
            if key is not None and view.document(key) is not None:
                self._delete(view.database, key)
            yield
        return []

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        yield from ()
        return OK

    def conclude(self, ctx: Session, reply: Reply) -> Reply:
        if not self.service.may_write():
            raise CommandError(INTERRUPTED)
        record = self.service.find(ctx.database, self.index_name).record
        return self.service.change(ctx, self.service.catalog.tombstones_of_index(record), reply)

    def _delete(self, database: int, key: bytes) -> None:
        state = self.service.state
        is_moving = key in state.blocking.held_keys.get(database, ()) or (
            state.cluster is not None and state.cluster.is_changing_owner(key)
        )
        if is_moving or not self.service.may_write():
            raise CommandError(INTERRUPTED)
        keyspace = state.keyspaces[database]
        changes = keyspace.changes
        keyspace.delete(key, is_lazy=True)
        keyspace.changes = changes  # replicas get DEL instead of the running command
        state.dispatcher.elements_changed += 1
        state.events.notify(database, EVENT_GENERIC, b"del", key)
        if state.replication.is_feeding:
            state.replication.feed(database, [b"DEL", key])
