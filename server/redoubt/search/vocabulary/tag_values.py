"""FT.TAGVALS: the distinct values of a TAG field on all shards.

Each shard returns its tags in order, so the merge needs no set.
"""

from __future__ import annotations

import heapq
from itertools import groupby
from typing import TYPE_CHECKING

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError, Reply, SetReply
from redoubt.search.index.field_index import batches
from redoubt.search.index.postings import as_bitmap
from redoubt.search.index.tag_index import TagIndex
from redoubt.search.languages import shown
from redoubt.search.operation import Operation, Partial, ShardView

if TYPE_CHECKING:
    from redoubt.state.server import Session


class TagValues(Operation):
    """One call of FT.TAGVALS."""

    def __init__(self, argv: list[bytes]) -> None:
        _, self.index_name, self._field_name = argv

    def on_shard(self, view: ShardView) -> Work[Partial]:
        field = view.index.fields.get(self._field_name)
        if not isinstance(field, TagIndex):
            reason = b"No such field" if field is None else b"Not a tag field"
            raise CommandError(b"%b `%b`" % (reason, shown(self._field_name)))
        yield from view.index.settle()
        tags: list[bytes] = []
        for block in field.tags.with_prefix(b""):
            tags += [
                tag for tag, ids in block if view.allowed is None or view.allowed.intersect(as_bitmap(ids))
            ]
            yield
        return tags

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        tags: list[bytes] = []
        for batch in batches(tag for tag, _ in groupby(heapq.merge(*partials))):
            tags += batch
            yield
        return SetReply(tags)
