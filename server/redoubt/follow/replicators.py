"""Replicate a source's writes in one of two ways, behind one interface.

`StreamReplicator` uses the replication stream. `ScanReplicator` is for sources that do not allow PSYNC.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, Protocol

from redoubt.follow.applier import Applier, FullSyncNeeded
from redoubt.follow.calls import KeyRef
from redoubt.follow.changes import Changes
from redoubt.follow.full_sync import raise_failure
from redoubt.follow.indexes import IndexCopier
from redoubt.follow.key_scanner import KeyScanner
from redoubt.follow.libraries import Libraries, copy_libraries, libraries_of
from redoubt.follow.ownership import check_same_master
from redoubt.follow.reader import Reader
from redoubt.follow.target_shards import FollowTarget
from redoubt.toolkit.nodes import Node
from redoubt.toolkit.transfer.errors import TransferError
from redoubt.toolkit.transfer.source import SourceShard

SWEEPS_S: Final = 10.0
"""How often `ScanReplicator` sweeps for writes that send no notification, outside a cutover."""
SIGHTINGS_MAX: Final = 10_000
"""Bounds memory. A target that lags by more status updates than this reports a large lag anyway."""


class Replicator(Protocol):
    """Applies the writes of all source shards. Every method except `lag` raises TransferError."""

    changes: Changes
    indexes: IndexCopier
    source_shards: list[SourceShard]

    def step(self) -> bool:
        """Apply a bounded amount of writes. Return whether there were any."""
        ...

    def save_progress(self) -> None:
        """Update the progress keys, and do other periodic work."""
        ...

    def check(self, has_writers: bool) -> None:
        """Make sure that the source still reports every write, if clients may write."""
        ...

    def join(self, number: int, master: Node) -> bool:
        """Return whether the writes of a source shard come from this master. If not, start to move there."""
        ...

    def position(self) -> list[int]:
        """Return a position for each source shard that covers all of its completed writes."""
        ...

    def has_reached(self, position: list[int]) -> bool:
        """Return whether the target has every write up to this position."""
        ...

    def repair(self, refs: list[KeyRef]) -> None:
        """Copy these keys from the source, now or in the next steps."""
        ...

    def drain(self) -> int:
        """Apply the writes received from a lost source. Return how many keys are known to be stale."""
        ...

    def lag(self) -> dict[str, Any]:
        """Return the status fields that describe the lag."""
        ...


class StreamReplicator:
    """A `Replicator` that applies the replication stream."""

    def __init__(self, applier: Applier) -> None:
        self._applier = applier
        self.changes = applier.changes
        self.indexes = applier.indexes
        self.source_shards = [stream.source_shard for stream in applier.streams]
        self._sources = [Reader(source_shard.find) for source_shard in self.source_shards]
        self._sightings: list[deque[tuple[int, float]]] = [deque() for _ in self._sources]
        """For each source shard, the offsets that the target lacks, and when the source had them."""
        self._master_ids = [stream.link.replid for stream in applier.streams]

    def step(self) -> bool:
        for stream in self._applier.streams:
            raise_failure(stream.link)
            if stream.link.needs_full_sync:
                raise FullSyncNeeded("the source's replication backlog no longer covers the target's offset")
        return self._applier.step()

    def save_progress(self) -> None:
        self._applier.settle(everywhere=True)

    def check(self, has_writers: bool) -> None:
        """The replication stream has every write."""

    def join(self, number: int, master: Node) -> bool:
        stream, source = self._applier.streams[number], Reader(lambda: master)
        # Before Redis 4, the run ID names the replication stream.
        replid = source.info("replication").get("master_replid") or source.info("server").get("run_id")
        if replid and replid != self._master_ids[number]:
            self._master_ids[number] = replid
            self._sources[number].close()
            stream.reader.close()
        is_joined = replid == stream.link.replid if replid else master.address == stream.link.address
        if not is_joined and not stream.link.problem:  # A link with a problem is already reconnecting.
            stream.link.reconnect()
        return is_joined

    def position(self) -> list[int]:
        return [_offset(source) for source in self._sources]

    def has_reached(self, position: list[int]) -> bool:
        streams = self._applier.streams
        return all(stream.position.offset >= offset for stream, offset in zip(streams, position, strict=True))

    def repair(self, refs: list[KeyRef]) -> None:
        self._applier.repair(refs)

    def drain(self) -> int:
        self._applier.has_source = False
        with suppress(FullSyncNeeded):  # The writes up to that command are all that can be applied.
            while self._applier.step():
                pass
        return len(self._applier.stale)

    def lag(self) -> dict[str, Any]:
        streams = self._applier.streams
        missing, lag_s, problems = 0, 0.0, []
        for source, stream, sightings in zip(self._sources, streams, self._sightings, strict=True):
            problem = stream.link.problem
            try:
                offset = _offset(source)
            except TransferError as error:
                offset, problem = stream.position.offset, problem or str(error)
            missing += max(0, offset - stream.position.offset)
            # The link knows only the age of writes that have arrived. A stalled link delivers none.
            if len(sightings) < SIGHTINGS_MAX:
                sightings.append((offset, time.monotonic()))
            while sightings and sightings[0][0] <= stream.position.offset:
                sightings.popleft()
            lag_s = max(lag_s, stream.link.lag_s(), time.monotonic() - sightings[0][1] if sightings else 0.0)
            problems += [problem] if problem else []
        return {"behindBytes": missing, "behindMs": round(1000 * lag_s), "trouble": "; ".join(problems)}


def _offset(source: Reader) -> int:
    fields = source.info("replication")
    if fields.get("role") != "master":  # After a failover, this replica's offset may lag.
        source.close()
        fields = source.info("replication")
    return int(fields.get("master_repl_offset", "0"))


class ScanReplicator:
    """A `Replicator` that copies keys after SCAN and after keyspace notifications."""

    def __init__(
        self, source_shards: list[SourceShard], target: FollowTarget, count: Callable[[int], None]
    ) -> None:
        self.changes = Changes()
        self.source_shards = source_shards
        self._target = target
        self._scanners = [
            KeyScanner(source_shard, target, self.changes, count) for source_shard in source_shards
        ]
        self.indexes = IndexCopier(self._scanners[0].reader, target)
        self._libraries: Libraries = {}
        self._sweeps_due_s = 0.0

    @property
    def is_scanning(self) -> bool:
        """Whether a full scan is unfinished, so that the target may lack keys."""
        return any(one.is_scanning for one in self._scanners)

    def begin(self) -> None:
        """Subscribe and check every source shard, without writing to the target. Always call `end`."""
        for one in self._scanners:
            one.begin()

    def end(self) -> None:
        """Restore the source's configuration."""
        for one in self._scanners:
            one.end()

    def step(self, is_complete: bool = True) -> bool:
        found = [one.step() for one in self._scanners]
        self._target.commit(is_complete=is_complete)
        return any(found)

    def save_progress(self) -> None:
        includes_sweeps = time.monotonic() >= self._sweeps_due_s
        if includes_sweeps:
            self._sweeps_due_s = time.monotonic() + SWEEPS_S
        self._poll(includes_sweeps)
        self._target.commit(everywhere=True)

    def check(self, has_writers: bool) -> None:
        for one in self._scanners:
            one.check(has_writers)

    def join(self, number: int, master: Node) -> bool:
        check_same_master(Reader(lambda: master), self._target)  # The next attempt scans the new master.
        return True

    def position(self) -> list[int]:
        position = self._poll(includes_sweeps=True)
        self._target.commit()
        return position

    def has_reached(self, position: list[int]) -> bool:
        return all(one.has_reached(sequence) for one, sequence in zip(self._scanners, position, strict=True))

    def repair(self, refs: list[KeyRef]) -> None:
        for one in self._scanners:
            one.add(ref for ref in refs if one.source_shard.has_key(ref[1]))

    def drain(self) -> int:
        return sum(one.waiting for one in self._scanners)

    def lag(self) -> dict[str, Any]:
        return {"behindBytes": None, "behindMs": None, "trouble": ""}

    def _poll(self, includes_sweeps: bool) -> list[int]:
        libraries = libraries_of(one.reader for one in self._scanners)
        if libraries is not None and libraries != self._libraries:
            copy_libraries(libraries, self._target, deletable=self._libraries)
            self._libraries = libraries
        return [one.poll(includes_sweeps) for one in self._scanners]
