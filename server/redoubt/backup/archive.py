"""A backup that goes on: a snapshot of every shard, then every write, so that any second can be had back.

A chain is an ordinary backup with the histories of its shards beside it (`segments.py`). What has arrived is
written to the store every few seconds, so that is how much a lost cluster can cost. Each shard is read as by
a replica, from a replica where there is one.

A chain ends when slots have moved, since then its histories no longer fit together, and when a source has
forgotten where it was; the next one begins at once. One begins each day in any case, or a restore would have
to repeat years: while its snapshot is copied the old chain goes on.

`redoubt-backup archive` runs it until it is told to end. `replay.py` is the way back.
"""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final
from uuid import uuid4

from redoubt.backup import catalogue
from redoubt.backup.create import Head
from redoubt.backup.errors import PASSING, Reason, TransferError
from redoubt.backup.history import History
from redoubt.backup.links import fields_of, node_at, replica_addresses
from redoubt.backup.manifest import MANIFEST, Manifest, ShardCopy, written
from redoubt.backup.origins import Origin, Sources
from redoubt.backup.packing import PartWriter, pack, part_bytes
from redoubt.backup.progress import Progress
from redoubt.backup.segments import Frame, segment_name, write_segment
from redoubt.backup.stores import Store
from redoubt.backup.tables import time_text
from redoubt.cli.cluster_nodes import ClusterError, Node
from redoubt.version import REDOUBT_VERSION

UNTIL: Final = "until.json"
"""Says from when on, and up to when, the histories in the store are whole."""
LOOK_S: Final = 0.2
SETTLED_MS: Final = 500  # what came before that has its mark: a history gets one five times a second
SEGMENT_BYTES: Final = 8 * 1024 * 1024
READ_BYTES: Final = 1024 * 1024
RETRY_S: Final = 5.0


@dataclass(frozen=True, slots=True)
class Settings:
    """How an archive is kept."""

    every_s: float = 5.0
    """How old the newest write in the store may be."""
    anew_s: float = 86_400.0
    """After how long a new chain begins."""
    keep: int = 7
    """How many chains stay."""
    recipient: Any = None


class Shard:
    """One history on its way into the store."""

    def __init__(self, index: int, origin: Origin, directory: str | None) -> None:
        self.index = index
        self.origin = origin
        self.source = ""
        self.role = "master"
        self.history = History(self._find, directory, knows_moves=True)
        self.place = 0
        self.segments = 0
        self.taken_at_ms = 0
        self.reached_ms = 0
        """Everything that had arrived by then was taken."""
        self._frames: list[Frame] = []
        self._size = 0

    def _find(self) -> Node:
        """Choose who is read: a replica that is in use, else the master."""
        node = self.origin.find()
        replicas = replica_addresses(fields_of(node, "replication"))
        self.role = "replica" if replicas else "master"
        if replicas:
            node = node_at(node.client.options, replicas[0], Reason.SOURCE_UNAVAILABLE)
        self.source = node.address
        return node

    def begin(self) -> None:
        """Ask for a snapshot. Raises TransferError."""
        self.history.begin(None)
        self.place = self.history.used_offset
        self.taken_at_ms = time.time_ns() // 1_000_000

    def copy(
        self, store: Store, name: str, size: int, recipient: Any, progress: Progress, stop: threading.Event
    ) -> ShardCopy:
        """Write the snapshot. Raises TransferError, also when it is told to stop."""
        suffix = ".age" if recipient is not None else ""
        writer = PartWriter(store, f"{name}/shard-{self.index}.rdb.zst{suffix}", size)
        head, rdb_bytes = Head(self.source), 0

        def pieces() -> Iterator[bytes]:
            nonlocal rdb_bytes
            snapshot = self.history.snapshot
            assert snapshot is not None
            while not snapshot.is_spent(rdb_bytes):
                data = snapshot.read(rdb_bytes, READ_BYTES, LOOK_S)
                rdb_bytes += len(data)
                head.take(data)
                progress.add(len(data))
                snapshot.release(rdb_bytes)
                if stop.is_set():
                    raise TransferError(Reason.SOURCE_UNAVAILABLE, "it was ended before all data were copied")
                if data:
                    yield data
            if self.history.needs_copy:
                trouble = f"the copy broke off: {self.history.trouble}"
                raise TransferError(Reason.SOURCE_UNAVAILABLE, trouble)

        pack(pieces(), writer, recipient)
        writer.end()
        return ShardCopy(
            self.index, self.origin.slots, self.source, self.role, self.history.replid, self.place, 0,
            self.taken_at_ms, head.keys, head.expiring_keys, rdb_bytes, tuple(writer.parts),
        )  # fmt: skip

    def look(self, now_ms: int) -> bool:
        """Take what has arrived, with the time at which it did; say whether it is time to write it."""
        marks = self.history.marks
        while marks and self._size < SEGMENT_BYTES:
            end, time_ms = marks[0]
            data = self.history.writes.read(self.place, min(READ_BYTES, end - self.place))
            self.place += len(data)
            self._size += len(data)
            self._frames.append(Frame(time_ms, self.place, data))
            if self.place >= end:
                marks.popleft()
                self.reached_ms = time_ms
        if not marks:
            self.reached_ms = now_ms - SETTLED_MS
        return self._size >= SEGMENT_BYTES

    def write(self, store: Store, name: str, recipient: Any) -> None:
        """Write what was taken. Raises TransferError, and then it can be tried again."""
        if not self._frames:
            return
        write_segment(store, segment_name(name, self.index, self.segments), self._frames, recipient)
        self.segments += 1
        self._frames, self._size = [], 0
        self.history.used_offset = self.place
        self.history.writes.release(self.place)


class Chain:
    """One snapshot with what follows it."""

    def __init__(
        self, store: Store, sources: Sources, settings: Settings, say: Callable[[str], None],
        directory: str | None,
    ) -> None:  # fmt: skip
        self._say = say
        self.name = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
        self.from_ms = self.until_ms = 0
        """Of this time everything can be had back."""
        self.trouble: TransferError | None = None
        """Why it has ended."""
        self.waits_for: TransferError | None = None
        """Why nothing goes into the store at the moment."""
        self.progress = Progress()
        self._store = store
        self._sources = sources
        self._settings = settings
        self._directory = directory
        self._stop = threading.Event()
        self.is_whole = threading.Event()
        """The snapshot is in the store: from here on there is a way back."""
        self._thread = threading.Thread(target=self._run, daemon=True, name=f"chain {self.name}")
        self._thread.start()

    @property
    def is_over(self) -> bool:
        return not self._thread.is_alive()

    def end(self) -> None:
        """Write what has arrived, and end."""
        self._stop.set()
        self._thread.join()

    def _run(self) -> None:
        shards: list[Shard] = []
        try:
            layout = self._sources.layout()
            origins = self._sources.origins()
            shards += [Shard(index, origin, self._directory) for index, origin in enumerate(origins)]
            with ThreadPoolExecutor(len(shards)) as pool:
                list(pool.map(Shard.begin, shards))
            if self._sources.layout().keys() != layout.keys():
                raise TransferError(Reason.SLOTS_MOVE, "slots moved while the copies began")
            self._copy(shards)
            self._follow(shards, set(layout))
        except TransferError as error:
            self.trouble = error
        finally:
            for shard in shards:
                shard.history.stop()
            if not self.is_whole.is_set():
                _forget(self._store, self.name, self._say)

    def _copy(self, shards: list[Shard]) -> None:
        self.progress.enter("Copying")
        catalogue.claim(self._store, self.name, self._say)
        size, recipient = part_bytes(len(shards)), self._settings.recipient
        copies = [
            one.copy(self._store, self.name, size, recipient, self.progress, self._stop) for one in shards
        ]
        times = [one.taken_at_ms for one in copies]
        named = "" if recipient is None else str(recipient)
        manifest = Manifest(
            self.name,
            str(uuid4()),
            min(times),
            max(times) - min(times),
            REDOUBT_VERSION,
            named,
            tuple(copies),
        )
        self._store.put(f"{self.name}/{MANIFEST}", written(manifest))
        self.is_whole.set()
        self.progress.enter("Following")

    def _follow(self, shards: list[Shard], layout: set[Any]) -> None:
        written_s = time.monotonic()
        # What was written while the snapshot was on its way came after it, and has a later time.
        self.from_ms = time.time_ns() // 1_000_000
        while True:
            is_last = self._stop.wait(LOOK_S)
            now_ms, now_s = time.time_ns() // 1_000_000, time.monotonic()
            is_full = False
            for one in shards:
                is_full = one.look(now_ms) or is_full
            if is_last or is_full or now_s - written_s >= self._settings.every_s:
                self._write(shards, layout)
                written_s = now_s
            if is_last:
                return
            if any(one.history.needs_copy for one in shards):
                raise TransferError(Reason.SOURCE_UNAVAILABLE, "a source has forgotten where the archive was")

    def _write(self, shards: list[Shard], layout: set[Any]) -> None:
        """Write what was taken; while the store fails, it is kept, and what comes later waits on our disk."""
        try:
            for one in shards:
                one.write(self._store, self.name, self._settings.recipient)
            # What was written since slots moved is in two histories; the next chain has it.
            until_ms = min(one.reached_ms for one in shards)
            if self._is_whole(shards, layout) and until_ms >= self.from_ms:
                reach = {"fromMs": self.from_ms, "untilMs": until_ms}
                self._store.delete([f"{self.name}/{UNTIL}"])
                self._store.put(f"{self.name}/{UNTIL}", json.dumps(reach).encode())
                self.until_ms = until_ms
            self.waits_for = None
        except TransferError as error:
            if error.reason not in PASSING - {Reason.SLOTS_MOVE} or self._stop.is_set():
                raise
            self.waits_for = error
            self._say(f"{self.name} waits: {error}")

    def _is_whole(self, shards: list[Shard], layout: set[Any]) -> bool:
        """Say whether the histories have all that was written; raises TransferError if slots have moved."""
        if any(one.history.trouble for one in shards):
            return False
        try:
            found = set(self._sources.layout())
        except TransferError:
            return False  # a master is away; the histories say when it is back
        if found != layout:
            raise TransferError(Reason.SLOTS_MOVE, "slots have moved")
        return True


class Archive:
    """Chains, one after the other, until it is told to end."""

    def __init__(
        self, store: Store, sources: Sources, settings: Settings, say: Callable[[str], None],
        directory: str | None = None,
    ) -> None:  # fmt: skip
        self.stopped = threading.Event()
        self._store = store
        self._sources = sources
        self._settings = settings
        self._say = say
        self._directory = directory
        self._trouble: TransferError | None = None
        """With which the last chain ended."""
        self._until_ms = 0
        """How far the chains before this one reach."""
        self._chain = self._begin()
        self._successor: Chain | None = None

    def run(self) -> Chain:
        """Go on until `stopped` is set; return the last chain. Raises TransferError if none can begin."""
        began_s = time.monotonic()
        while not self.stopped.wait(LOOK_S):
            chain, successor = self._chain, self._successor
            if successor is None and (chain.is_over or time.monotonic() - began_s > self._settings.anew_s):
                if chain.is_over and not self._bears(chain):
                    break
                self._successor = self._begin()
            elif successor is not None and (successor.until_ms or successor.is_over):
                chain.end()
                self._until_ms = max(self._until_ms, chain.until_ms)
                self._chain, self._successor, began_s = successor, None, time.monotonic()
                if successor.is_whole.is_set():
                    self._say(f"{successor.name} begins")
                    self._drop_old()
        return self._end()

    def status(self) -> dict[str, Any]:
        """Say up to when everything can be had back, and what keeps it from going on."""
        chain = self._chain
        until_ms = max(self._until_ms, chain.until_ms)
        waits = chain.waits_for or (None if chain.until_ms else self._trouble)
        return {
            **chain.progress.counts(),
            "archivedUntil": time_text(until_ms) if until_ms else "",
            "reason": "" if waits is None else str(waits.reason),
            "trouble": "" if waits is None else str(waits),
        }

    def _begin(self) -> Chain:
        return Chain(self._store, self._sources, self._settings, self._say, self._directory)

    def _bears(self, chain: Chain) -> bool:
        """Say why a chain has ended; False if we were told to end meanwhile. Raises what will not pass."""
        if chain.trouble is None:
            return True
        if not chain.is_whole.is_set() and chain.trouble.reason not in PASSING:
            raise chain.trouble
        self._trouble = chain.trouble
        self._say(f"{chain.name} ends: {chain.trouble}")
        return chain.is_whole.is_set() or not self.stopped.wait(RETRY_S)

    def _end(self) -> Chain:
        chain, successor = self._chain, self._successor
        chain.end()
        if successor is not None:
            successor.end()
            if successor.until_ms:
                self._chain = chain = successor
                self._drop_old()
            else:
                _forget(self._store, successor.name, self._say)  # the old one reaches as far
        if chain.trouble is not None and not chain.is_whole.is_set():
            raise chain.trouble
        self._say(f"{chain.name} has everything until {time_text(chain.until_ms)}")
        return chain

    def _drop_old(self) -> None:
        """Delete the oldest chains; other backups of the store stay."""
        store, newest = self._store, self._chain.name
        try:
            chains = [one.name for one in catalogue.backups(store).backups if archived_until(store, one.name)]
            others = [name for name in chains if name != newest]
            for name in others[: max(0, len(others) + 1 - self._settings.keep)]:
                catalogue.delete(store, name, self._say)
        except TransferError as error:
            self._say(f"old chains are not deleted: {error}")


def reach_of(store: Store, name: str) -> tuple[int, int]:
    """Return from when on and up to when (ms) every moment can be had back; zeros: the backup has none."""
    data = store.get(f"{name}/{UNTIL}")
    found = json.loads(data) if data else {}
    return int(found.get("fromMs", 0)), int(found.get("untilMs", 0))


def archived_until(store: Store, name: str) -> int:
    """Return up to when (ms) the histories of a backup are in the store; 0: it has none."""
    return reach_of(store, name)[1]


def _forget(store: Store, name: str, say: Callable[[str], None]) -> None:
    try:
        catalogue.delete(store, name, say)
    except (TransferError, ClusterError):
        pass  # the next backup into the same store takes it away
