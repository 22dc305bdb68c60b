"""A hard memory limit and a slow link for nodes without processes."""

from __future__ import annotations

from redoubt.data.keyspace.memory import used_memory
from redoubt.hooks.process import ProcessHook
from redoubt.maintenance.memory.levels import Levels
from tests.redoubt.harness import Harness
from tests.redoubt.replication.network import Cable, replication_of

MIB = 1 << 20
LIMIT_BYTES = 64 * MIB


class ModelledMemory(ProcessHook):
    """A process whose memory is a constant, its datasets and its replication buffers."""

    def __init__(self, node: Harness, base_bytes: int) -> None:
        super().__init__()
        self.node = node
        self.base_bytes = base_bytes

    def startup_unreclaimable_bytes(self) -> int:
        return self.base_bytes

    def unreclaimable_bytes(self) -> int:
        link = replication_of(self.node).link
        arriving = link.receiver.keyspaces if link is not None and link.receiver is not None else []
        datasets = used_memory(self.node.node.state.keyspaces) + used_memory(arriving)
        return self.base_bytes + datasets + self.buffer_bytes()

    def buffer_bytes(self) -> int:
        replication = replication_of(self.node)
        backlog = replication.stream.backlog
        snapshots = sum(sync.snapshot.extra_bytes for sync in replication.master.syncs)
        return snapshots + (0 if backlog is None else backlog.size_bytes)


def limit_memory(node: Harness, spare_bytes: int) -> ModelledMemory:
    """Give a node a hard limit that leaves `spare_bytes` beside its current dataset."""
    state = node.node.state
    dataset_bytes = used_memory(state.keyspaces)
    memory = ModelledMemory(node, Levels(LIMIT_BYTES).work - dataset_bytes - spare_bytes)
    state.process = memory
    node.connect().ask("CONFIG", "SET", "memory-limit", LIMIT_BYTES, "maxmemory", dataset_bytes + 100_000)
    return memory


class SlowLink:
    """Carries a master's output to its replica at a limited rate."""

    def __init__(self, cable: Cable, bytes_per_ms: int) -> None:
        (self.replica, self.replica_end), (self.master, self.end) = cable.ends
        self.bytes_per_ms = bytes_per_ms
        # The replica neither reads nor sends.
        self.is_frozen = False

    def carry(self, duration_ms: int) -> None:
        if self.is_frozen or self.end.is_closed or self.replica_end.is_closed:
            self.end.link.unsent_bytes = len(self.end.received)
            return
        size_bytes = 0 if self.replica_end.link.is_paused else self.bytes_per_ms * duration_ms
        data = self.end.received[:size_bytes]
        if data:
            self.end.received = self.end.received[size_bytes:]
            self.replica.node.received(self.replica_end.link, data, self.replica.now_ms)
            self.replica.turn()
        self.end.link.unsent_bytes = len(self.end.received)
        answer, self.replica_end.received = self.replica_end.received, b""
        if answer:
            self.master.node.received(self.end.link, answer, self.master.now_ms)
            self.master.turn()
