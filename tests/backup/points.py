"""Restore points that are built in memory, with a hook for acting in the middle of a restore."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from redoubt.backup.restore.restore import Restored, restore
from redoubt.backup.restore.restore_point import ShardData
from redoubt.data.types.value import Value
from redoubt.persist.rdb.reader import RdbSink
from redoubt.toolkit.nodes import SlotRange
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer import targets
from redoubt.toolkit.transfer.progress import Progress
from testbed.process_cluster import address
from testbed.processes import ServerProcess

Entry = tuple[int, bytes, Value, int]  # Database, key, value and expiry time.


@dataclass
class MemoryPoint:
    """Has two shards. `midway` runs after the target has taken the first shard."""

    first: list[Entry]
    second: list[Entry] = field(default_factory=list)
    midway: Callable[[], object] = lambda: None
    libraries: list[bytes] = field(default_factory=list)
    slots: tuple[SlotRange, ...] | None = None
    id: str = "id"
    name: str = "nightly"
    time_ms: int = 1000
    passes: int = 0

    @property
    def candidates(self) -> frozenset[str]:
        return frozenset({self.name})

    def check(self) -> None:
        self.passes = 0

    def shards(self) -> Iterator[ShardData]:
        self.passes += 1
        yield ShardData(self.slots, lambda sink: self._read(self.first, sink))
        if self.passes == 2:
            self.midway()
        yield ShardData(self.slots, lambda sink: self._read(self.second, sink))

    def _read(self, entries: list[Entry], sink: RdbSink) -> None:
        for library in self.libraries:
            sink.function(library)
        for entry in entries:
            sink.entry(*entry)


def strings(*keys: bytes, database: int = 0, expires_ms: int = 0) -> list[Entry]:
    return [(database, key, b"restored", expires_ms) for key in keys]


def restore_into(server: ServerProcess, point: MemoryPoint, user: str = "") -> Restored:
    options = ConnectionOptions(protocol=2, user=user, password="secret" if user else "")
    target = targets.connect(options, address(server))
    try:
        return restore(point, target, Progress())
    finally:
        for master in target.masters:
            master.node.client.close()
