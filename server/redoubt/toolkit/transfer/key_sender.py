"""Send the keys of an RDB stream to a target, each key to the master of its slot.

Each key becomes one pipelined RESTORE, so the target may have any number of shards.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import dataclass

from redoubt.data.key_slot import SLOTS, key_slot
from redoubt.data.types.value import Value
from redoubt.persist.rdb.reader import RdbSink
from redoubt.toolkit.nodes import SlotRange
from redoubt.toolkit.transfer.progress import Progress
from redoubt.toolkit.transfer.targets import Master, TransferTarget


@dataclass(slots=True)
class Counts:
    """The keys of an RDB stream, counted by outcome."""

    restored: int = 0
    expired: int = 0
    moved: int = 0
    """Keys that were skipped because their slot had migrated to another shard."""
    empty: int = 0

    @property
    def read(self) -> int:
        return self.restored + self.expired + self.moved + self.empty


def sender_slots(slots: tuple[SlotRange, ...] | None) -> tuple[SlotRange, ...]:
    """Convert `ShardData.slots` for a KeySender, to which an empty tuple means all keys."""
    return () if slots is None else slots or ((SLOTS, SLOTS),)  # No key has the slot SLOTS.


class KeySender(RdbSink):
    """Sends the keys and functions of an RDB stream to the target."""

    def __init__(
        self,
        target: TransferTarget,
        slots: Iterable[SlotRange],
        counts: Counts,
        progress: Progress,
        keeps_expiry: bool = True,
        keeps_expired: bool = False,
        replaces: bool = False,
    ) -> None:
        """Send the keys in `slots`. Empty `slots` means all keys.

        `keeps_expiry` sends TTLs, `keeps_expired` also sends expired keys, and `replaces` overwrites keys.
        """
        self._target = target
        self._slots = frozenset(slot for first, last in slots for slot in range(first, last + 1))
        self._counts = counts
        self._progress = progress
        self._keeps_expiry = keeps_expiry
        self._keeps_expired = keeps_expired
        self._tail = [b"REPLACE"] if replaces else []
        self._access_options: list[bytes] = []

    def access_hint(self, idle_s: int, frequency: int) -> None:
        """Record the idle time or access frequency of the next key."""
        self._access_options = [b"IDLETIME", b"%d" % idle_s] if idle_s >= 0 else [b"FREQ", b"%d" % frequency]

    def empty_key(self, key: bytes) -> None:
        """Count a key without elements, which does not exist."""
        self._counts.empty += 1
        self._access_options = []

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        """Send one key."""
        use, self._access_options = self._access_options, []
        if not self._target.includes_database(database):
            return
        slot = key_slot(key)
        if self._slots and slot not in self._slots:
            self._counts.moved += 1
            return
        if not self._keeps_expiry:
            expires_ms = 0
        elif 0 < expires_ms <= time.time_ns() // 1_000_000 and not self._keeps_expired:
            self._counts.expired += 1
            return
        target = self._target
        if target.lacks_database(database):
            raise target.missing_database(database)
        self._write(target.owner(slot), database, key, value, expires_ms, use)
        self._counts.restored += 1
        if not self._counts.restored % 1000:
            self._progress.add(keys=1000)

    def function(self, library: bytes) -> None:
        """Load a function library into every master."""
        for master in self._target.masters:
            master.send(0, [b"FUNCTION", b"LOAD", b"REPLACE", library])

    def _write(
        self, master: Master, database: int, key: bytes, value: Value, expires_ms: int, use: list[bytes]
    ) -> None:
        """Write one key. `use` has the options for its idle time or access frequency."""
        payload = master.payload(key, value)
        master.send(database, [b"RESTORE", key, b"%d" % expires_ms, payload, b"ABSTTL", *self._tail, *use])
