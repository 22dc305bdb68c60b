"""Follow a source master that does not allow PSYNC: copy all keys with SCAN and DUMP, then changed keys.

A key is copied after each of its notifications (`notifications.py`), so the target converges on the source's
state. A large value is copied whole for each change, which is why the replication stream is preferred.

Some changes send no notification. `INFO commandstats` reveals them:

- FLUSHDB, FLUSHALL and SWAPDB start another full scan, which also deletes keys that the source lacks.
- XREADGROUP, XACK and the claim commands cause all streams to be copied again.

A lost subscription also starts another full scan. A restart or a failover of the master ends the scanner,
because the new process may lack the data (`ownership.py`). Every method raises TransferError.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from redoubt.follow.calls import KeyRef
from redoubt.follow.changes import Changes
from redoubt.follow.notifications import Listener, ListenerLost
from redoubt.follow.ownership import check_same_master
from redoubt.follow.reader import KEYS_AT_ONCE, Reader
from redoubt.follow.target_shards import FollowTarget, require_database
from redoubt.persist.rdb.payload import BadPayload, UntrustedPayload, restore
from redoubt.toolkit.nodes import Node
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.follower_keys import CONTROL, is_own
from redoubt.toolkit.transfer.source import SourceShard

EMPTYING: Final = ("flushdb", "flushall", "swapdb")
CHANGING_GROUPS: Final = (
    "xreadgroup",
    "xack",
    "xclaim",
    "xautoclaim",
    "xackdel",
    "xdelex",
    "xnack",
    "xcfgset",
)
STREAM_TYPES: Final = frozenset((15, 19, 21, 26, 27))
"""The first byte of a stream's DUMP payload."""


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
        self._streams: set[KeyRef] = set()
        self._calls: dict[tuple[str, ...], list[str]] = {}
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
        self._were_called(EMPTYING)
        self._were_called(CHANGING_GROUPS)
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

    def check(self) -> None:
        """Make sure that the source still sends the needed notifications."""
        self._listener.check()

    def step(self) -> bool:
        """Queue one batch of changed keys and one batch of a full scan. Return whether there was work."""
        if self._listener.has_events():
            self._listen()
        batch: dict[int, list[bytes]] = {}
        for _ in range(min(len(self._changed), 5 * KEYS_AT_ONCE)):
            (database, key), _ = self._changed.popitem(last=False)
            batch.setdefault(database, []).append(key)
        for database, keys in batch.items():
            self._copy(database, keys)
        if self._scan is None:
            return bool(batch)
        if not next(self._scan, False):
            self._scan = None
        return True

    def poll(self, includes_streams: bool) -> int:
        """Collect all changes up to now. Return a sequence number for `has_reached`."""
        if self.source_shard.find().address != self._listener.address:
            self._subscribe_again()
        self._listen()
        if self._were_called(EMPTYING):
            self._start_scan()
        if includes_streams and self._were_called(CHANGING_GROUPS):
            self.add(self._streams)
        return self._sequence

    def has_reached(self, sequence: int) -> bool:
        """Return whether every change up to this sequence number was copied."""
        return self._scan is None and next(iter(self._changed.values()), sequence + 1) > sequence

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
        self._scan = self._full_scan()
        self._changes.is_everything = True

    def _were_called(self, names: tuple[str, ...]) -> bool:
        """Return whether the statistics of these commands changed since the last call."""
        statistics = self.reader.info("commandstats")
        before = self._calls.get(names)
        self._calls[names] = [statistics.get(f"cmdstat_{name}", "") for name in names]
        return before != self._calls[names]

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
            if dumped is not None and dumped.payload[0] in STREAM_TYPES:
                self._streams.add((database, key))
            else:
                self._streams.discard((database, key))
        self._changes.add((database, key) for key in keys)
        self._count(len(keys))
