"""FT.GET and FT.MGET: the fields of indexed documents, by key.

Redis has deprecated both commands, but redis-py still sends FT.MGET. The keys can be on any shard.
"""

from __future__ import annotations

from itertools import chain
from typing import TYPE_CHECKING

from redoubt.commands.reply_size import check_reply_size
from redoubt.data.work import Work
from redoubt.resp.replies import Reply
from redoubt.search.operation import Operation, Partial, ShardView

if TYPE_CHECKING:
    from redoubt.state.server import Session


class Contents(Operation):
    """One call of FT.GET or FT.MGET."""

    def __init__(self, argv: list[bytes]) -> None:
        _, self.index_name, *self._keys = argv
        self._is_single = argv[0].upper() == b"FT.GET"

    def on_shard(self, view: ShardView) -> Work[Partial]:
        found = []
        for key in dict.fromkeys(self._keys):
            document_id = view.index.id_of(key)
            is_visible = document_id is not None and (view.allowed is None or document_id in view.allowed)
            if is_visible and (document := view.document(key)):
                found.append([key, list(chain.from_iterable(document.all_fields().items()))])
            yield
        return found

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        found: dict[bytes, list[bytes]] = dict(chain.from_iterable(partials))
        size_bytes = 0
        for key in self._keys:
            size_bytes += sum(map(len, found.get(key, ())))
            yield
        check_reply_size(ctx, size_bytes)
        return found.get(self._keys[0]) if self._is_single else list(map(found.get, self._keys))
