"""Follow a source master that does not allow PSYNC: copy all keys with SCAN and DUMP, then changed keys.

A key is copied after each of its notifications (`notifications.py`), so the target converges on the source's
state. A large value is copied whole for each change, which is why the replication stream is preferred.

Some changes send no notification (`silent_writes.py`). FLUSHDB, FLUSHALL and SWAPDB start another full scan,
which also deletes keys that the source lacks. Any other silent write queues a sweep, which copies all keys
that the command may have changed. A sweep never restarts, so it ends even if the writes continue.

A lost subscription also starts another full scan. A restart or a failover of the master ends the scanner,
because the new process may lack the data (`ownership.py`). Every method raises TransferError.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator

from redoubt.command_table.type_catalog import STREAM_INFO
from redoubt.follow.calls import KeyRef
from redoubt.follow.changes import Changes
from redoubt.follow.notifications import Listener, ListenerLost
from redoubt.follow.ownership import check_same_master
from redoubt.follow.reader import KEYS_AT_ONCE, Reader
from redoubt.follow.silent_writes import ANY_KEY, EMPTIED, SilentWrites
from redoubt.follow.target_shards import FollowTarget, require_database
from redoubt.follow.values import silent_type_of
from redoubt.persist.rdb.payload import BadPayload, UntrustedPayload, restore
from redoubt.toolkit.nodes import Node
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.follower_keys import CONTROL, is_own
from redoubt.toolkit.transfer.source import SourceShard


class KeyScanner:
    """Copies the keys of one source shard."""

    def __init__(
        self, source_shard: SourceShard, target: FollowTarget, changes: Changes, count: Callable[[int], None]
    ) -> None:
        self.source_shard = source_shard
        self.reader = Reader(self._connect)
        self._target = target
        self._changes = changes
        self._count = count
        self._listener = Listener(source_shard)
        self._changed: OrderedDict[KeyRef, int] = OrderedDict()
        """Keys to copy, oldest first, each with the sequence number of its first notification."""
        self._sequence = 0
        self._silent_writes = SilentWrites(self.reader)
        self._silent_types: dict[KeyRef, bytes] = {}
        """The type of each copied key that can change without a notification."""
        self._unswept: set[bytes] = set()
        """The scopes of the silent writes for which no sweep is queued yet."""
        self._sweeps: list[tuple[bytes, int, Iterator[bool]]] = []
        """The scope, the sequence number and the work of each queued sweep. Only the first has started."""
        self._scan: Iterator[bool] | None = self._full_scan()

    @property
    def is_scanning(self) -> bool:
        """Whether a full scan is unfinished."""
        return self._scan is not None

    @property
    def waiting(self) -> int:
        """The number of keys that have changed and are not copied yet."""
        return len(self._changed)

    def begin(self) -> None:
        """Subscribe, and check that the source's keys can be read, without writing to the target."""
        self._listener.begin()
        self._silent_writes.poll()
        for database in filter(self._target.includes_database, self.reader.databases() or [0]):
            sample = next(self.reader.scan(database), [])
            for key, dumped in self.reader.read(database, sample).keys.items():
                try:
                    if dumped is not None:
                        restore(dumped.payload)
                except (BadPayload, UntrustedPayload) as error:
                    text = f"key {str(key)[1:]} of the source has an unsupported type or DUMP version"
                    text += f": {error}" if str(error) else ""
                    raise TransferError(Reason.TARGET_REFUSES, text) from None

    def check(self, has_writers: bool) -> None:
        """Make sure that the source still sends the needed notifications, and reveals silent writes."""
        self._listener.check()
        if has_writers and not self._silent_writes.has_statistics:
            raise TransferError(
                Reason.SOURCE_FORBIDS,
                f"{self._listener.address} hides INFO commandstats, so writes without a "
                "notification cannot be detected. Stop all clients that write to the source, "
                "then run the cutover with --writers-stopped",
            )

    def step(self) -> bool:
        """Queue one batch of changed keys and one batch of a scan or sweep. Return whether there was work."""
        if self._listener.has_events():
            self._listen()
        batch: dict[int, list[bytes]] = {}
        for _ in range(min(len(self._changed), 5 * KEYS_AT_ONCE)):
            (database, key), _ = self._changed.popitem(last=False)
            batch.setdefault(database, []).append(key)
        for database, keys in batch.items():
            self._copy(database, keys)
        if self._scan is not None:
            if not next(self._scan, False):
                self._scan = None
            return True
        if not self._sweeps:
            return bool(batch)
        if not next(self._sweeps[0][2], False):
            del self._sweeps[0]
        return True

    def poll(self, includes_sweeps: bool) -> int:
        """Collect all changes up to now. Return a sequence number for `has_reached`."""
        if self.source_shard.find().address != self._listener.address:
            self._subscribe_again()
        self._listen()
        self._unswept |= self._silent_writes.poll()
        if EMPTIED in self._unswept:
            self._start_scan()
        if includes_sweeps:
            self._queue_sweeps()
        return self._sequence

    def has_reached(self, sequence: int) -> bool:
        """Return whether every change up to this sequence number was copied."""
        is_swept = all(queued > sequence for _, queued, _ in self._sweeps)
        return self._scan is None and is_swept and next(iter(self._changed.values()), sequence + 1) > sequence

    def add(self, refs: Iterable[KeyRef]) -> None:
        """Copy these keys in one of the next steps."""
        self._sequence += 1
        for ref in refs:
            if self._target.includes_database(ref[0]) and not is_own(*ref):
                self._changed.setdefault(ref, self._sequence)

    def end(self) -> None:
        """Restore the source's configuration. Never raises."""
        self._listener.end()
        self.reader.close()

    def _connect(self) -> Node:
        """Check the master on the connection that will read, so that no restart can come in between."""
        node = self.source_shard.find()
        check_same_master(Reader(lambda: node), self._target)
        return node

    def _listen(self) -> None:
        try:
            self.add(self._listener.receive())
        except ListenerLost:
            self._subscribe_again()

    def _subscribe_again(self) -> None:
        self.end()
        self._start_scan()
        self._listener = Listener(self.source_shard)
        self._listener.begin()

    def _start_scan(self) -> None:
        self._scan, self._unswept, self._sweeps = self._full_scan(), set(), []
        self._changes.is_everything = True

    def _queue_sweeps(self) -> None:
        self._sequence += 1
        for scope in sorted(self._unswept.difference(scope for scope, _, _ in self._sweeps[1:])):
            work = self._full_scan() if scope == ANY_KEY else self._sweep(scope)
            self._sweeps.append((scope, self._sequence, work))
        self._unswept = set()

    def _sweep(self, type_name: bytes) -> Iterator[bool]:
        """Copy the known keys of a type, which may be gone, and the keys that silent writes have created."""
        known: dict[int, set[bytes]] = {}
        for (database, key), found_type in self._silent_types.items():
            if found_type == type_name:
                known.setdefault(database, set()).add(key)
        for database, names in known.items():
            yield from self._copy_in_batches(database, sorted(names))
        if type_name == STREAM_INFO.name:
            return  # Every command that creates a stream sends a notification.
        for database in filter(self._target.includes_database, self.reader.databases()):
            for found in self.reader.scan(database, type_name):
                copied = known.get(database, ())
                yield from self._copy_in_batches(database, [key for key in found if key not in copied])
                yield True

    def _copy_in_batches(self, database: int, keys: list[bytes]) -> Iterator[bool]:
        for first in range(0, len(keys), KEYS_AT_ONCE):
            self._copy(database, keys[first : first + KEYS_AT_ONCE])
            yield True

    def _full_scan(self) -> Iterator[bool]:
        check_same_master(self.reader, self._target)  # A connection to a proxy can outlive the master.
        for database in filter(self._target.includes_database, self.reader.databases()):
            for keys in self.reader.scan(database):
                self._copy(database, [key for key in keys if not is_own(database, key)])
                yield True
        for shard in self._target.shards:
            for database in filter(self._target.includes_database, shard.reader.databases()):
                for found in shard.reader.scan(database):
                    keys = [
                        key for key in found if not is_own(database, key) and self.source_shard.has_key(key)
                    ]
                    self._copy(database, self.reader.absent(database, keys))
                    for key in found:  # Resharding the target leaves progress keys with outdated offsets.
                        if is_own(database, key) and key not in (CONTROL, shard.progress_key):
                            shard.apply(0, [b"DEL", key])
                    yield True

    def _copy(self, database: int, keys: list[bytes]) -> None:
        if not keys:
            return
        require_database(self._target, database)
        for key, dumped in self.reader.read(database, keys).keys.items():
            self._target.restore(database, key, dumped)
            if dumped is not None and (type_name := silent_type_of(dumped.payload)):
                self._silent_types[database, key] = type_name
            else:
                self._silent_types.pop((database, key), None)
        self._changes.add((database, key) for key in keys)
        self._count(len(keys))
