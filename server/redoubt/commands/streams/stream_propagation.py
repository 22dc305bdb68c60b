"""Propagate the effects of a stream command with commands that Redis 7.0 and older Redoubt replicas know.

- A delivery or a claim is an XCLAIM with the consumer, the master's delivery time and the delivery count.
- A removal from a pending entries list is an XACK, and a deleted entry is an XDEL.
- A new consumer or a new read position is an XGROUP command.

Building these commands costs about as much as a delivery, so it happens only while a replica or an AOF needs
them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.commands.streams.stream_arguments import id_text
from redoubt.data.types.pending_entries import Pending
from redoubt.data.types.stream import Stream
from redoubt.data.types.stream_group import Group
from redoubt.resp.doubles import integer_text
from redoubt.resp.long_reply import PORTION_ITEMS

if TYPE_CHECKING:
    from redoubt.state.server import Session

# The words of a propagated XCLAIM before and after its IDs.
CLAIM_HEAD_WORDS: Final = 5
CLAIM_OPTION_WORDS: Final = 8


@mypyc_attr(acyclic=True)
class StreamEffects:
    """The changes of one command, and the commands that repeat those changes."""

    def __init__(self, ctx: Session) -> None:
        self.is_feeding = ctx.state.replication.is_feeding
        self.count = 0
        self.commands: list[list[bytes]] = []

    def propagate(self, ctx: Session) -> None:
        """Propagate the changes, if there are any, instead of the running command."""
        if self.count:
            ctx.rewritten = self.commands
            ctx.elements = self.count

    def add(self, argv: list[bytes]) -> None:
        """Record a change that this command repeats."""
        self.count += 1
        self.commands.append(argv)

    def add_consumer(self, key: bytes, group_name: bytes, consumer_name: bytes) -> None:
        """Record a new consumer."""
        self.add([b"XGROUP", b"CREATECONSUMER", key, group_name, consumer_name])

    def add_claim(
        self, key: bytes, group_name: bytes, entry_id: bytes, pending: Pending, last_id: int
    ) -> None:
        """Record the new state of a pending entry. `last_id` is the group's read position."""
        self.count += 1
        if not self.is_feeding:
            return
        time, count = integer_text(pending.delivered_ms), integer_text(pending.deliveries)
        claim = [
            b"XCLAIM", key, group_name, pending.owner, b"0", entry_id, b"TIME", time,
            b"RETRYCOUNT", count, b"FORCE", b"JUSTID", b"LASTID", id_text(last_id),
        ]  # fmt: skip
        if self.count > PORTION_ITEMS and self.commands and _can_join(self.commands[-1], claim):
            self.commands[-1].insert(-CLAIM_OPTION_WORDS, entry_id)
            self.commands[-1][-1] = claim[-1]
        else:
            self.commands.append(claim)

    def add_position(self, key: bytes, group_name: bytes, group: Group) -> None:
        """Record a group's new read position."""
        self.count += 1
        if self.is_feeding:
            last_id, entries_read = id_text(group.last_id), integer_text(group.entries_read)
            self.commands.append(
                [b"XGROUP", b"SETID", key, group_name, last_id, b"ENTRIESREAD", entries_read]
            )

    def add_acknowledgements(self, key: bytes, group_name: bytes, ids: list[int]) -> None:
        """Record IDs that have left a group's pending entries list."""
        self._add_ids([b"XACK", key, group_name], ids)

    def add_deletions(self, key: bytes, ids: list[int]) -> None:
        """Record deleted entries."""
        self._add_ids([b"XDEL", key], ids)

    def _add_ids(self, argv: list[bytes], ids: list[int]) -> None:
        self.count += len(ids)
        if ids and self.is_feeding:
            for entry_id in ids:
                argv.append(id_text(entry_id))
            self.commands.append(argv)


def _can_join(previous: list[bytes], claim: list[bytes]) -> bool:
    """Return whether one XCLAIM can stand for two, which saves 500 bytes for each entry of a long read."""
    return (
        len(previous) < PORTION_ITEMS
        and previous[:CLAIM_HEAD_WORDS] == claim[:CLAIM_HEAD_WORDS]
        and previous[-CLAIM_OPTION_WORDS:-1] == claim[-CLAIM_OPTION_WORDS:-1]
    )


def delete_references(key: bytes, stream: Stream, ids: list[int], effects: StreamEffects) -> None:
    """Remove IDs from the pending entries lists of all groups, as DELREF requires."""
    for name, group in stream.groups.items():
        if group.pending.total:
            effects.add_acknowledgements(key, name, [one for one in ids if group.acknowledge(one)])
