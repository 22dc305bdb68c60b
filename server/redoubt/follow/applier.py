"""Apply the source's replication streams to the target's shards, in order.

Each step sends every shard one transaction. A command is replayed on the shard that has its keys. The keys
that the command writes are copied from the source instead when:

- the keys are on several shards, or in several slots of a Redis Cluster or Valkey Cluster (`calls.py`),
- the target refuses the command, or would store another result,
- the command may have failed before a restart (`target_shards.py`).

A copied key is ahead of the stream. Commands that its value already contains are skipped.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from redoubt.data.key_slot import key_slot
from redoubt.follow import calls, payloads
from redoubt.follow.calls import Call, KeyRef
from redoubt.follow.changes import Changes
from redoubt.follow.indexes import IndexCopier
from redoubt.follow.json_writes import depends_on_release
from redoubt.follow.libraries import copy_libraries, libraries_of
from redoubt.follow.streams import Stream
from redoubt.follow.target_shards import FollowTarget, TargetShard, advance, require_database, results
from redoubt.follow.transactions import Result, refusal
from redoubt.persist.replay.errors import is_index_change
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.follower_keys import CONTROL, is_own

# The spool keeps this much of the applied stream, because a target that fails over may lose recent writes.
KEPT_BYTES: Final = 64 * 1024 * 1024


class FullSyncNeeded(TransferError):
    """The replication stream cannot be followed any further, so a full sync must replace the data."""

    def __init__(self, why: str) -> None:
        super().__init__(Reason.SOURCE_UNAVAILABLE, f"{why}: copying all keys again")


class Refusals:
    """The commands that the target has refused, remembered across connections."""

    def __init__(self, log_line: Callable[[str], None]) -> None:
        self._log_line = log_line
        self.names: list[str] = []
        self.unsupported: set[bytes] = set()
        """Commands that make the target discard a whole transaction, and are not sent again."""

    def note(self, call: Call, error: str) -> None:
        """Log the first refusal of each command."""
        name = calls.name_of(call)
        if name not in self.names:
            self.names.append(name)
            cause = error.partition(", with args")[0]  # the arguments are user data
            self._log_line(f"the target refused {name} ({cause}): copying the affected keys instead")


class Applier:
    """Applies the streams of one source to one target."""

    def __init__(self, target: FollowTarget, streams: list[Stream], refusals: Refusals) -> None:
        self.target = target
        self.streams = streams
        self.changes = Changes()
        self.indexes = IndexCopier(streams[0].reader, target)
        self.has_source = True
        """Whether keys can be copied. Otherwise the keys keep their old values and are listed in `stale`."""
        self.stale: set[KeyRef] = set()
        self._refusals = refusals
        self._emptied: set[TargetShard] = set()
        """Shards whose open transaction deletes their progress key."""
        self._wanted: dict[KeyRef, None] = {}
        """Keys to copy at the end of this step."""
        self._wants_libraries = False
        self._migrating_slots: set[int] = set()
        """Slots that the source migrates key by key. A DEL there may not be a deletion, and is skipped."""
        self._has_migrated = False

    def step(self) -> bool:
        """Apply the received writes. Return whether there were any. Raises TransferError."""
        found = self._has_migrated = False
        for stream in self.streams:
            for unit in stream.take():
                found = True
                for database, call in unit.calls:
                    self._apply(stream, database, call, unit.end)
        if found:
            self.settle()
        if self._migrating_slots and not self._has_migrated:  # The last batch of MIGRATE is complete.
            raise FullSyncNeeded("the source is migrating slots")
        return found

    def repair(self, refs: Iterable[KeyRef]) -> None:
        """Copy these keys from the source. Raises TransferError."""
        self._schedule_copy(refs)
        self.settle()

    def settle(self, everywhere: bool = False) -> None:
        """Run the open transactions, and copy the keys of failed commands. Raises TransferError.

        `everywhere` also updates the progress keys of shards that have no commands.
        """
        if everywhere:
            for shard in self.target.shards:
                shard.forget_copied(
                    [ref for ref, at in shard.ahead.items() if at <= self._stream(ref).position.offset]
                )
        self._commit(everywhere)
        if self._wanted or self._wants_libraries:
            self._commit(False)
        for stream in self.streams:
            stream.link.applied_offset = stream.position.offset
            stream.link.writes.release(stream.position.offset - KEPT_BYTES)
            for shard in self.target.shards if self.has_source else ():
                advance(shard.confirmed, stream.name, stream.position)

    def _commit(self, everywhere: bool) -> None:
        self._fetch()
        for shard in self.target.shards:
            for stream in self.streams:
                advance(shard.positions, stream.name, stream.position)
        shards = [shard for shard in self.target.shards if shard.is_open or everywhere]
        for shard in shards:
            shard.commit(rewrites_progress=shard in self._emptied)
        self._emptied.clear()
        for shard, result in zip(shards, results(shards), strict=True):
            if result.failed:
                self._recover(shard, result)

    # One command.

    def _apply(self, stream: Stream, database: int, call: Call, end: int) -> None:
        name = call[0].upper()
        if name in calls.BY_KEY and stream.source_shard.slots:
            own = calls.without_foreign_keys(call, partial(self._may_delete, stream))
            if own is None:
                return
            call = own
        if name in calls.RESTORING:
            call = self._with_readable_payload(database, call)
            if not stream.source_shard.has_key(call[1]):
                self._keep_migrated(database, call)
                return
        if name == b"XADD" and calls.is_duplicate_entry(call):
            return
        if name == b"CLUSTER":
            if calls.moves_slots(call):
                raise FullSyncNeeded("the source is migrating slots")
            if calls.flushes_slot(call, stream.source_shard.slots):
                raise FullSyncNeeded("CLUSTER FLUSHSLOT emptied a slot of the source")
        elif name == b"TRIMSLOTS":
            raise FullSyncNeeded("the source is migrating slots")
        elif name in calls.EMPTYING:
            self._empty(stream, database, call, end)
        elif name in calls.EVERYWHERE:
            self._broadcast(stream, call, end)
        elif is_index_change(name):
            self.indexes.note(call)
        elif self._crosses(database, calls.other_database(call)):
            raise FullSyncNeeded("a key moved between a followed database and one that is left out")
        elif not self.target.includes_database(database) or (len(call) > 1 and is_own(database, call[1])):
            pass
        elif self._needs_no_keys(stream, call, end):
            self.target.shards[0].apply(database, call, is_replayed=True)
        else:
            require_database(self.target, max(database, calls.other_database(call) or 0))
            self._route(stream, database, call, end)

    def _with_readable_payload(self, database: int, call: Call) -> Call:
        if not self.target.includes_database(database):
            return call  # A value that the target cannot hold is no error here.
        serialize = partial(self.target.shard(call[1]).payload, call[1])
        return [*call[:3], payloads.for_replay(call[3], serialize), *call[4:]]

    def _keep_migrated(self, database: int, call: Call) -> None:
        """Keep a key that MIGRATE has moved. The DEL in the other shard's stream may come before or after."""
        self._migrating_slots.add(key_slot(call[1]))
        self._has_migrated = True
        if self.target.includes_database(database):
            options = [word for word in call[4:] if word.upper() != b"REPLACE"]
            restore = [b"RESTORE", *call[1:4], b"REPLACE", *options]
            self.target.shard(call[1]).apply(database, restore, is_replayed=True)

    def _may_delete(self, stream: Stream, key: bytes) -> bool:
        is_migrating = bool(self._migrating_slots) and key_slot(key) in self._migrating_slots
        return stream.source_shard.has_key(key) and not is_migrating

    def _needs_no_keys(self, stream: Stream, call: Call, end: int) -> bool:
        """Return whether a command can be replayed without finding its keys, which is faster."""
        shard = self.target.shards[0]
        if self.target.is_cluster or self.changes.is_tracking or self._wanted or shard.ahead:
            return False
        return end > shard.positions[stream.name].offset and self._can_replay(call)

    def _can_replay(self, call: Call) -> bool:
        """Return whether the command has the same effect on the target. Otherwise its keys are copied."""
        name = call[0].upper()
        if name in self._refusals.unsupported:
            return False
        if not self.has_source:
            return True  # A replay that is rarely wrong is better than a key that is certainly stale.
        if name == b"XSETID":
            return not calls.clears_deleted_id(call)
        return not (name.startswith(b"JSON.") and depends_on_release(call))

    def _crosses(self, one: int, other: int | None) -> bool:
        """Return whether only one of two databases is followed."""
        return other is not None and self.target.includes_database(one) is not self.target.includes_database(
            other
        )

    def _broadcast(self, stream: Stream, call: Call, end: int) -> None:
        name = call[0].upper()
        for shard in self.target.shards:
            if end <= shard.confirmed[stream.name].offset:
                continue
            may_have_run = end <= shard.positions[stream.name].offset
            if name == b"FUNCTION" and (may_have_run or name in self._refusals.unsupported):
                self._wants_libraries = True
            else:
                shard.apply(0, call, is_replayed=True)  # SCRIPT LOAD and SCRIPT FLUSH can run twice

    def _route(self, stream: Stream, database: int, call: Call, end: int) -> None:
        """Replay a command on the shard of its keys, or copy the keys that the command writes."""
        name = call[0].upper()
        used, written = self._keys(database, call)
        self.changes.add(written)
        if len(used) == 1 and name not in calls.READS_ANYWHERE:  # a shortcut for the most common case
            shard = self.target.shard(used[0][1])
            is_new = end > shard.positions[stream.name].offset and end > shard.ahead.get(used[0], 0)
            if is_new and used[0] not in self._wanted and self._can_replay(call):
                shard.apply(database, call, is_replayed=True)
                return
        shards = {self.target.shard(key) for _, key in used} or set(self.target.shards)
        if all(end <= shard.confirmed[stream.name].offset for shard in shards):
            return
        may_have_run = any(end <= shard.positions[stream.name].offset for shard in shards)
        is_ahead = any(self._is_ahead(ref, end) for ref in used)
        if not used:
            self._apply_keyless(database, call, may_have_run)
        elif may_have_run or not self._can_replay(call):
            self._schedule_copy(written)
        elif self.target.can_run_on_one_shard(used) and not is_ahead and name not in calls.READS_ANYWHERE:
            shards.pop().apply(database, call, is_replayed=True)
        elif len(used) == 1 and is_ahead:
            pass  # the copied value contains this write
        elif (parts := calls.parts(call)) is not None:
            for part in parts:
                self._route(stream, database, part, end)
        else:
            self._schedule_copy(written)

    def _apply_keyless(self, database: int, call: Call, may_have_run: bool) -> None:
        name = calls.name_of(call)
        if self.target.is_cluster or not self._can_replay(call):  # such as a renamed FLUSHDB
            raise FullSyncNeeded(f"the source used {name}, which names no keys and cannot run on the target")
        if may_have_run:
            raise FullSyncNeeded(f"the result of {name} on the target is unknown")
        self.changes.is_everything = True
        self.target.shards[0].apply(database, call, is_replayed=True)

    def _keys(self, database: int, call: Call) -> tuple[list[KeyRef], list[KeyRef]]:
        """Return all keys of a command, and its written keys."""
        keys = calls.keys_in(call)
        if keys is None:
            named = self.streams[0].reader.keys_of(call)
            keys = calls.Keys(named, named)
        return calls.located(database, call, keys)

    def _is_ahead(self, ref: KeyRef, end: int) -> bool:
        """Return whether a key contains the writes up to this offset, or will after this step."""
        return ref in self._wanted or end <= self.target.shard(ref[1]).ahead.get(ref, 0)

    # Copying keys.

    def _schedule_copy(self, refs: Iterable[KeyRef]) -> None:
        self._wanted.update(dict.fromkeys(refs))

    def _recover(self, shard: TargetShard, result: Result) -> None:
        """Copy the keys of failed commands, and any keys that later commands derived from these keys."""
        for position, (database, call, is_replayed) in enumerate(result.commands):
            error = result.failed.get(position)
            name = call[0].upper()
            if not is_replayed:
                if name == b"SWAPDB":
                    self._schedule_copy(calls.swapped(self._wanted, call))
                continue
            used, written = ([], []) if name in calls.EVERYWHERE else self._keys(database, call)
            if error is not None and name == b"FUNCTION":
                self._wants_libraries = True  # each master of a source cluster loads the same library
            elif error is not None and not used:
                raise refusal(shard.address, call, error)
            elif (
                error is not None or name in calls.READS_ANYWHERE or any(ref in self._wanted for ref in used)
            ):
                self._schedule_copy(written)
                if error:
                    self._refusals.note(call, error)

    def _fetch(self) -> None:
        """Queue the commands that give the wanted keys their current state on the source."""
        wanted, self._wanted = self._wanted, {}
        wants_libraries, self._wants_libraries = self._wants_libraries, False
        if not self.has_source:
            self.stale.update(wanted)
            return
        self.changes.add(wanted)
        groups: dict[tuple[Stream, int], list[bytes]] = {}
        for ref in wanted:
            groups.setdefault((self._stream(ref), ref[0]), []).append(ref[1])
        for (stream, database), keys in groups.items():
            for batch, offset in stream.reader.read_at_offset(
                database, keys, bool(stream.source_shard.slots)
            ):
                for key, dumped in batch.keys.items():
                    self.target.restore(database, key, dumped)
                    self.target.shard(key).record_copied((database, key), offset)
        if wants_libraries:
            libraries = libraries_of(stream.reader for stream in self.streams)
            if libraries is None:
                text = "the function libraries must be copied again, and the source refuses FUNCTION LIST"
                raise TransferError(Reason.SOURCE_FORBIDS, text)
            copy_libraries(libraries, self.target)

    def _stream(self, ref: KeyRef) -> Stream:
        return next((one for one in self.streams if one.source_shard.has_key(ref[1])), self.streams[0])

    # Emptying.

    def _empty(self, stream: Stream, database: int, call: Call, end: int) -> None:
        """Apply FLUSHALL, FLUSHDB or SWAPDB."""
        if stream.source_shard.slots:
            raise FullSyncNeeded("one master of the source cluster was flushed")
        name = call[0].upper()
        concerned = {int(word) for word in call[1:3]} if name == b"SWAPDB" else {database}
        if name != b"FLUSHALL":
            if self._crosses(min(concerned), max(concerned)):
                raise FullSyncNeeded("a followed database was swapped with one that is left out")
            if not self.target.includes_database(min(concerned)):
                return
        if self.target.is_cluster and name != b"FLUSHALL" and concerned != {0}:
            if name == b"SWAPDB":
                require_database(self.target, max(concerned))
                raise FullSyncNeeded("the source swapped two databases, which a cluster cannot do")
            if self.target.lacks_database(database):
                return
        self.changes.is_everything = True
        for shard in self.target.shards:
            if end <= shard.confirmed[stream.name].offset:
                continue
            if end <= shard.positions[stream.name].offset:
                raise FullSyncNeeded(f"the result of {calls.name_of(call)} on the target is unknown")
            # These keys hold a later state, which this command destroys.
            self._schedule_copy([ref for ref, at in shard.ahead.items() if at >= end])
            if name == b"SWAPDB":
                self._schedule_copy(calls.swapped(self._wanted, call))
            loses_progress = name == b"FLUSHALL" or 0 in concerned
            control = shard.control() if loses_progress else []
            shard.apply(database, call)
            if loses_progress:
                self._emptied.add(shard)
            if name == b"SWAPDB" and loses_progress:
                shard.apply(max(concerned), [b"DEL", shard.progress_key, CONTROL])
            if control:
                shard.apply(0, [b"HSET", CONTROL, *control])
