"""Drop the indexes when a client has flushed every shard.

In Redis, FLUSHALL drops the indexes, and cluster clients send FLUSHALL to each master. But one flushed node
must not take the indexes from the other shards. A flush therefore counts as a vote of the node's slots for
the records that exist at that time. The node then polls the other shards, and drops the records for which all
slots have voted. Each node votes before it polls, so the last of several concurrent flushes sees all votes.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from redoubt.cluster.slots import ALL_SLOTS, bitmap_to_mask, mask_to_bitmap
from redoubt.resp.replies import ErrorReply
from redoubt.search.service.catalog import Record, decode_records, encode_records
from redoubt.search.sharding import wire
from redoubt.search.sharding.broadcast import Broadcast
from redoubt.search.sharding.member import Member

# A client flushes the masters one after another. Flushes further apart than this are unrelated.
VOTE_MS: Final = 60_000


class Flushes:
    """The votes of this node."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._slots = 0
        self._voted_ms: dict[Record, int] = {}  # by tombstone

    def vote(self, tombstones: list[Record], on_done: Callable[[], None]) -> None:
        """Vote and poll. `on_done` runs in a later event, after any indexes are dropped on all shards."""
        member = self._member
        self._slots = member.topology.myself.slots
        self._voted_ms = self._recent() | dict.fromkeys(tombstones, member.state.now_ms)
        Broadcast(member, [wire.FLUSHED], partial(self._count, tombstones, on_done)).start()

    def answer(self) -> list[bytes]:
        """Return the slots that this node had at its last flush, and the tombstones that it votes for."""
        return [mask_to_bitmap(self._slots), encode_records(self._recent())]

    def _recent(self) -> dict[Record, int]:
        since_ms = self._member.state.now_ms - VOTE_MS
        return {record: voted_ms for record, voted_ms in self._voted_ms.items() if voted_ms > since_ms}

    def _count(
        self, tombstones: list[Record], on_done: Callable[[], None], votes: list[Any], _: ErrorReply | None
    ) -> None:
        slots = self._slots
        for bitmap, encoded in votes:
            slots |= bitmap_to_mask(bitmap)
            voted = set(decode_records(encoded))
            tombstones = [record for record in tombstones if record in voted]
        if slots != ALL_SLOTS or not tombstones:
            on_done()
            return
        if self._member.service.may_write():
            self._member.service.commit(tombstones)
        message = [wire.CATALOG, encode_records(tombstones), None]
        Broadcast(self._member, message, lambda *_: on_done()).start()
