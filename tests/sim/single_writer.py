"""Clients on both sides of every partition, and the two invariants that they check.

- `one acknowledging master`: once a master has acknowledged a write, no earlier master of its shard does.
  A synchronous master may still release the held reply to a write that its successor has.
- `writes return`: every given shard acknowledges writes again, on a member that the fault has spared.

Each member has its own client, which no cut affects and which waits for its reply forever.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from typing import Final

from redoubt.resp.replies import encode_command
from testbed.simulator.hosts import End
from testbed.simulator.network import LATENCY_MS_MAX
from tests.sim.shards import Stage

WRITE_EVERY_MS: Final = 250


@dataclass(frozen=True)
class Acknowledgment:
    at_ms: int
    address: str
    epoch: int
    key: str


class Writers:
    """Writes new keys to all members, whatever their roles."""

    def __init__(self, stage: Stage) -> None:
        self.stage = stage
        self.world = stage.world
        self.log: list[list[Acknowledgment]] = [[] for _ in range(stage.shards)]
        self._ends: dict[str, End] = {}
        self._pending: dict[End, str] = {}
        self._write()

    def wait_for_writes(self, shards: Iterable[int], lost: Collection[str], limit_ms: int) -> None:
        """Check `writes return`, from now on."""
        since_ms, logs = self.world.now_ms, [self.log[shard] for shard in shards]
        self.world.run_until(
            lambda: all(log and log[-1].at_ms > since_ms and log[-1].address not in lost for log in logs),
            limit_ms,
            "writes return",
        )

    def longest_pause_ms(self, shard: int, since_ms: int, lost: Collection[str] = ()) -> int:
        """Return the longest simulated time without an acknowledgment from a member that is not lost."""
        times = [one.at_ms for one in self.log[shard] if one.at_ms > since_ms and one.address not in lost]
        return max(end - start for start, end in pairwise([since_ms, *times, self.world.now_ms]))

    def missing(self, since_ms: int) -> list[Acknowledgment]:
        """Return the writes since that time that the current masters lack."""
        keyspaces = [
            self.stage.cluster(self.stage.master_of(one)).state.keyspaces[0] for one in range(len(self.log))
        ]
        return [
            one
            for log, keyspace in zip(self.log, keyspaces, strict=True)
            for one in log
            if one.at_ms >= since_ms and keyspace.lookup(one.key.encode(), 0) is None
        ]

    def _write(self) -> None:
        self.world.after(WRITE_EVERY_MS, self._write)
        for shard, members in enumerate(self.stage.members):
            for address in members:
                end = self._connect(shard, address)
                if end is not None and end not in self._pending:
                    self._pending[end], value = self.stage.key_of(shard)
                    self.world.send(end, encode_command([b"SET", self._pending[end].encode(), value]))

    def _connect(self, shard: int, address: str) -> End | None:
        end = self._ends.get(address)
        if (end is None or end.is_closed) and (end := self.world.connect(address)) is not None:
            end.on_arrival = partial(self._read, shard, address, end)
            self._ends[address] = end
        return end

    def _read(self, shard: int, address: str, end: End) -> None:
        reply, end.inbox = end.inbox, b""
        key = self._pending.pop(end, "")
        if reply != b"+OK\r\n" or not end.other.is_alive():
            return
        epoch = self.stage.cluster(address).topology.myself.config_epoch
        new = Acknowledgment(self.world.now_ms, address, epoch, key)
        # Two replies can overtake each other on the way to their clients.
        earlier = (one for one in reversed(self.log[shard]) if one.at_ms < new.at_ms - LATENCY_MS_MAX)
        last = next(earlier, new)
        if last.epoch > epoch and self._was_handed_over(new, last.address):
            return
        assert last.address == address or last.epoch < epoch, f"shard {shard}: {new} follows {last}"
        self.log[shard].append(new)

    def _was_handed_over(self, write: Acknowledgment, successor: str) -> bool:
        """The network can delay the confirmations of a write beyond the failover."""
        is_held = self.stage.cluster(write.address).synchronous.is_used()
        keyspace = self.stage.cluster(successor).state.keyspaces[0]
        return is_held and keyspace.lookup(write.key.encode(), 0) is not None
