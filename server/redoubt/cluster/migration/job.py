"""The visible state of one slot migration, as CLUSTER GETSLOTMIGRATIONS reports it.

A migration has an EXPORT job on the source. The target and each of its replicas have an IMPORT job. Field and
state names match Valkey, so Valkey tools can read the reply. `cluster-slot-migration-log-max-len` bounds the
log of finished jobs.

Source: CLUSTER GETSLOTMIGRATIONS in the Valkey 9 documentation.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from redoubt.cluster.slots import SlotRange, mask_of_ranges, ranges_of
from redoubt.resp.replies import MapReply, Reply

EXPORT: Final = "EXPORT"
IMPORT: Final = "IMPORT"

# The states of an export, in order.
CONNECTING: Final = "connecting"
ESTABLISHING: Final = "reading-establish-response"
SNAPSHOTTING: Final = "snapshotting"
REPLICATING: Final = "replicating"
PAUSED: Final = "failover-paused"
# The states of an import.
RECEIVING: Final = "receiving-snapshot"
CATCHING_UP: Final = "waiting-for-paused"
REQUESTED: Final = "failover-requested"
FOLLOWING: Final = "occurring-on-primary"
# Both sides: past the point of no return.
GRANTED: Final = "failover-granted"
# Both sides: final states.
SUCCESS: Final = "success"
FAILED: Final = "failed"
CANCELLED: Final = "cancelled"

log = logging.getLogger("redoubt")


class MigrationJob:
    """One migration's slots, peers and state on this node."""

    def __init__(
        self, name: str, operation: str, mask: int, source_id: str, target_id: str, now_ms: int
    ) -> None:
        self.name = name
        self.operation = operation
        self.mask = mask
        self.source_id = source_id
        self.target_id = target_id
        self.created_ms = now_ms
        self.updated_ms = now_ms
        self.acked_ms = now_ms
        self.state = CONNECTING if operation == EXPORT else RECEIVING
        self.message = ""
        # For an export: the bytes that the target has not acknowledged yet.
        self.remaining_bytes = 0
        # For a successful export: the duration of the last write pause.
        self.pause_ms = 0

    @property
    def is_finished(self) -> bool:
        return self.state in (SUCCESS, FAILED, CANCELLED)

    def enter(self, state: str, now_ms: int) -> None:
        if state != self.state:
            self.state = state
            self.updated_ms = now_ms

    def finish(self, state: str, message: str, now_ms: int) -> None:
        """Enter a final state and log the result."""
        self.enter(state, now_ms)
        self.message = message
        self.remaining_bytes = 0
        level = logging.WARNING if state == FAILED else logging.INFO
        log.log(
            level,
            "Slot migration %s (%s of %s): %s. %s",
            self.name,
            self.operation.lower(),
            self.slot_ranges(),
            state,
            message,
        )

    def slot_ranges(self) -> str:
        """Format the slots as Valkey does: `0-99 200-200`."""
        return " ".join([f"{first}-{last}" for first, last in ranges_of(self.mask)])

    def description(self, unix_of: Callable[[int], int]) -> Reply:
        """Return the row of CLUSTER GETSLOTMIGRATIONS, with times in seconds."""
        rows: list[tuple[Reply, Reply]] = [
            (b"name", self.name.encode()),
            (b"operation", self.operation.encode()),
            (b"slot_ranges", self.slot_ranges().encode()),
            (b"target_node", self.target_id.encode()),
            (b"source_node", self.source_id.encode()),
            (b"create_time", unix_of(self.created_ms) // 1000),
            (b"last_update_time", unix_of(self.updated_ms) // 1000),
            (b"last_ack_time", unix_of(self.acked_ms) // 1000),
            (b"state", self.state.encode()),
            (b"message", self.message.encode()),
            (b"cow_size", 0),
            (b"remaining_repl_size", self.remaining_bytes),
        ]
        return MapReply(rows)


def range_words(mask: int) -> list[bytes]:
    """Format a slot mask as command arguments: first, last, first, last."""
    words: list[bytes] = []
    for first, last in ranges_of(mask):
        words += [b"%d" % first, b"%d" % last]
    return words


def mask_of_words(words: list[bytes]) -> int:
    """Parse the output of `range_words`."""
    ranges: list[SlotRange] = [(int(words[at]), int(words[at + 1])) for at in range(0, len(words) - 1, 2)]
    return mask_of_ranges(ranges)
