"""Compare every key of the source and the target while writes continue.

A scan of the source finds missing and different keys. A scan of the target finds extra keys. The replicator
records each key that it writes (`changes.py`), and those keys are compared again in rounds. Only the keys
written since the last round remain for the write pause.

A mismatch may only mean that the target lags. A mismatch counts as a difference once the replicator has
applied all earlier writes of the source without writing that key.

Generators do the work, one batch per iteration. The caller runs the replicator between iterations. Every
method raises TransferError.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from redoubt.follow.calls import KeyRef
from redoubt.follow.libraries import copy_libraries, libraries_of, library_differences
from redoubt.follow.reader import KEYS_AT_ONCE, Reader
from redoubt.follow.replicators import Replicator
from redoubt.follow.target_shards import FollowTarget, TargetShard
from redoubt.follow.values import Dumped, difference, has_lost_digits
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.follower_keys import CONTROL, is_own

FEW_KEYS: Final = KEYS_AT_ONCE
"""With so few written keys left, another round would not shorten the write pause."""
SHRINKING: Final = 0.8
"""Another round is worthwhile if the last round reduced the written keys to this share."""
MISMATCHES_MAX: Final = 10_000
"""Bounds memory: the scan waits for the replicator to settle this many mismatches."""
NAMED_MAX: Final = 10
"""The number of differences that an error message lists."""

Work = Iterator[bool]
"""Yields True after a batch, and False while waiting for the replicator."""


class Comparison:
    """One comparison of all data."""

    def __init__(self, replicator: Replicator, target: FollowTarget, repairs: bool) -> None:
        """With `repairs`, each differing key is copied from the source and compared again."""
        self.compared = 0
        """The number of source keys that the scan has compared."""
        self.repaired: set[KeyRef] = set()
        self.rounded: set[KeyRef] = set()
        """The JSON keys that are equal only after their numbers are rounded to 64 bits."""
        self.has_libraries = False
        """Whether function libraries were compared, which needs FUNCTION LIST on the source."""
        self._replicator = replicator
        self._target = target
        self._repairs = repairs
        self._sources = {source_shard: Reader(source_shard.find) for source_shard in replicator.source_shards}
        self._mismatches: dict[KeyRef, str] = {}
        self._different: dict[KeyRef, str] = {}
        self._attempted: set[KeyRef] = set()
        self._own_keys: set[bytes] = set()
        """Keys that another redoubt-follow has left on the source."""
        replicator.changes.track(True)
        replicator.changes.is_everything = True

    def close(self) -> None:
        """Stop tracking writes, and close the connections to the source."""
        self._replicator.changes.track(False)
        for source in self._sources.values():
            source.close()

    @property
    def is_current(self) -> bool:
        """Whether every key was compared after its last write."""
        return not self._replicator.changes.keys and not self._replicator.changes.is_everything

    def in_background(self) -> Work:
        """Compare everything, until further rounds would not shorten the write pause."""
        changes = self._replicator.changes
        while True:
            before = len(changes.keys)
            was_scan = changes.is_everything
            yield from self.round()
            left = len(changes.keys)
            if not changes.is_everything and (
                left <= FEW_KEYS or (not was_scan and left > before * SHRINKING)
            ):
                return

    def round(self) -> Work:
        """Compare the keys written since the last round, or all keys if any key may have changed."""
        changes = self._replicator.changes
        if changes.is_everything:
            changes.track(True)
            self.compared, self._mismatches, self._different = 0, {}, {}
            self.rounded.clear()
            work = self._scan()
        else:
            work = self._compare_all(sorted(changes.keys))
        for is_busy in work:
            yield is_busy
            if changes.is_everything:
                return
            if len(self._mismatches) >= MISMATCHES_MAX:
                yield from self._settle()
        yield from self._settle()

    def prepare_pause(self) -> None:
        """Raise DataDiffer if the pause cannot succeed. Keys that diverged after a repair are repaired
        again.
        """
        if self._repairs:
            self._replicator.changes.add(self._different)
            self._attempted.clear()
        self.check_keys()

    def catch_up(self) -> Work:
        """Wait until the target has every write that the source has finished."""
        position = self._replicator.position()
        while not self._replicator.has_reached(position):
            yield False

    def check_keys(self) -> None:
        """Raise DataDiffer if a key differs and was not written since."""
        written = self._replicator.changes.keys
        different = {ref: text for ref, text in self._different.items() if ref not in written}
        if different and not self._replicator.changes.is_everything:
            named = islice(different.items(), NAMED_MAX)
            texts = [f"key {str(key)[1:]} of database {database} {text}" for (database, key), text in named]
            raise self._error(texts, len(different))

    def check_libraries(self) -> None:
        """Raise DataDiffer if a function library differs. The source must not be taking writes."""
        wanted = libraries_of(self._sources.values())
        self.has_libraries = wanted is not None
        if wanted is not None and self._repairs:
            copy_libraries(wanted, self._target)
            self._target.commit()
        if wanted is not None and (texts := library_differences(wanted, self._target)):
            raise self._error(texts[:NAMED_MAX], len(texts))

    def count(self) -> tuple[int, str]:
        """Return the number of keys on the target, and a description of any mismatch with the source.

        This finds keys that another client added to the target, or deleted there, after the scan. Only keys
        without a TTL must match, because the two sides delete expired keys at different moments.
        """
        sources = [
            (source, [key for key in self._own_keys if source_shard.has_key(key)])
            for source_shard, source in self._sources.items()
        ]
        shards = [(shard.reader, self._own_keys_of(shard)) for shard in self._target.shards]
        _, wanted = self._counts(sources)
        total, found = self._counts(shards)
        for database in sorted(wanted | found):
            if wanted[database] != found[database]:
                return total, (
                    f"database {database} has {wanted[database]} keys without a TTL on the source and "
                    f"{found[database]} on the target. Stop all clients that write to the target"
                )
        return total, ""

    def _own_keys_of(self, shard: TargetShard) -> list[bytes]:
        return [shard.progress_key, CONTROL] if self._target.shard(CONTROL) is shard else [shard.progress_key]

    def _counts(self, servers: list[tuple[Reader, list[bytes]]]) -> tuple[int, Counter[int]]:
        """Count all keys, and the keys without a TTL by database. Exclude redoubt-follow's own keys."""
        total = 0
        persistent: Counter[int] = Counter()
        for reader, own_keys in servers:
            for database, (keys, expiring) in reader.databases().items():
                if self._target.includes_database(database):
                    total += keys
                    persistent[database] += keys - expiring
            if own_keys and self._target.includes_database(0):
                present = [one for one in reader.read(0, own_keys).keys.values() if one is not None]
                total -= len(present)
                persistent[0] -= sum(not one.expires_ms for one in present)
        return total, persistent

    def _error(self, texts: list[str], count: int) -> TransferError:
        more = f", and {count - len(texts)} more differences" if count > len(texts) else ""
        advice = (
            "Copying again did not remove the difference. Stop all clients that write to the target"
            if self._repairs
            else "Run the cutover with --repair to overwrite the target's version with the source's"
        )
        return TransferError(Reason.DATA_DIFFER, f"{', '.join(texts)}{more}. {advice}")

    # Batches.

    def _scan(self) -> Work:
        includes_database = self._target.includes_database
        for source in self._sources.values():
            for database in filter(includes_database, source.databases()):
                for found in source.scan(database):
                    self._own_keys.update(key for key in found if is_own(database, key))
                    keys = [key for key in found if not is_own(database, key)]
                    self._compare(source, database, keys)
                    self.compared += len(keys)
                    yield True
        for shard in self._target.shards:
            for database in filter(includes_database, shard.reader.databases()):
                for found in shard.reader.scan(database):
                    refs = [(database, key) for key in found if not is_own(database, key)]
                    for (source, _), keys in self._grouped(refs).items():
                        self._compare(source, database, source.absent(database, keys))
                    yield True

    def _compare_all(self, refs: list[KeyRef]) -> Work:
        for first in range(0, len(refs), KEYS_AT_ONCE):
            for (source, database), keys in self._grouped(refs[first : first + KEYS_AT_ONCE]).items():
                self._compare(source, database, keys)
            yield True

    def _grouped(self, refs: Iterable[KeyRef]) -> dict[tuple[Reader, int], list[bytes]]:
        groups: dict[tuple[Reader, int], list[bytes]] = {}
        for database, key in refs:
            source = next(
                (one for source_shard, one in self._sources.items() if source_shard.has_key(key)), None
            )
            if source is None:
                raise TransferError(Reason.SLOTS_MOVE, f"no source master serves key {str(key)[1:]}")
            groups.setdefault((source, database), []).append(key)
        return groups

    def _compare(self, source: Reader, database: int, keys: list[bytes]) -> None:
        if not keys:
            return
        wanted, now_ms = source.read(database, keys)
        by_shard: dict[TargetShard, list[bytes]] = {}
        for key in keys:
            by_shard.setdefault(self._target.shard(key), []).append(key)
        found: dict[bytes, Dumped | None] = {}
        for shard, own in by_shard.items():
            batch = shard.reader.read(database, own)
            found |= batch.keys
            now_ms = max(now_ms, batch.now_ms)
        for key in keys:
            ref = (database, key)
            self._replicator.changes.keys.discard(ref)
            self._different.pop(ref, None)
            self._mismatches.pop(ref, None)
            self.rounded.discard(ref)
            if text := difference(wanted[key], found[key], now_ms):
                self._mismatches[ref] = text
            elif has_lost_digits(wanted[key], found[key]):
                self.rounded.add(ref)

    def _settle(self) -> Work:
        """Decide which mismatches are differences, and repair the differences on request."""
        if not self._mismatches:
            return
        yield from self.catch_up()
        changes = self._replicator.changes
        different = {ref: text for ref, text in self._mismatches.items() if ref not in changes.keys}
        self._mismatches = {}
        if changes.is_everything:
            return
        self._different |= different
        refs = [ref for ref in different if ref not in self._attempted] if self._repairs else []
        for first in range(0, len(refs), KEYS_AT_ONCE):
            batch = refs[first : first + KEYS_AT_ONCE]
            self._replicator.repair(batch)
            self.repaired.update(batch)
            self._attempted.update(batch)
            yield True
        if refs:
            yield from self.catch_up()
