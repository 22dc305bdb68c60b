"""Run a full sync: send a source shard's snapshot from the spool to the target, key by key.

Because of the spool, the source never waits for the target. Before a target with keys is emptied,
`check_snapshot` decodes the snapshot as a dry run, and checks that the target can hold each value.
Reading the spool needs no connection to the source.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Final

from redoubt.data.types.value import Structure, Value, type_name
from redoubt.follow.target_shards import FollowTarget, TargetShard
from redoubt.follow.transactions import refusal
from redoubt.follow.values import is_binary_json
from redoubt.persist.codec.constants import TYPE_MODULE, CorruptFile, UnsupportedValue
from redoubt.persist.rdb.reader import RdbReader, RdbSink
from redoubt.persist.value_types.registry import type_of
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.transfer.connections import text_of
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.follower_keys import is_own
from redoubt.toolkit.transfer.key_sender import Counts, KeySender
from redoubt.toolkit.transfer.progress import Progress
from redoubt.toolkit.transfer.replication_link import ReplicationLink, StreamPosition
from redoubt.toolkit.transfer.source import SourceShard
from redoubt.toolkit.transfer.targets import key_text

CHUNK_BYTES: Final = 256 * 1024
WAIT_S: Final = 0.5
UNREADABLE: Final = ("ERR Bad data format", "ERR DUMP payload version")


class Interrupted(Exception):
    """A signal asked the process to stop."""


class BinaryJson(TransferError):
    """The snapshot has JSON in an encoding that Redoubt cannot read, so the keys must be scanned."""


class _Sender(KeySender):
    """Also learns which database is selected where the replication stream starts."""

    stream_database = 0
    skipped_data: frozenset[str] = frozenset()
    rounded_count = 0
    first_rounded = b""
    check: TargetCheck

    def field(self, name: bytes, text: bytes) -> None:
        """Read `repl-stream-db`. A replica's stream does not start with SELECT."""
        super().field(name, text)
        if name == b"repl-stream-db":
            self.stream_database = max(0, int(text))

    def skipped(self, description: str) -> None:
        """Remember module data that does not reach the target."""
        self.skipped_data |= {description}

    def rounded(self, key: bytes) -> None:
        """Count a JSON key whose numbers change on the way."""
        self.rounded_count += 1
        self.first_rounded = self.first_rounded or key

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        """Send a key, except for the keys of another redoubt-follow."""
        if is_own(database, key):
            self.empty_key(key)
        else:
            self.check.entry(database, key, value, expires_ms)  # RESTORE's own error would name no key.
            super().entry(database, key, value, expires_ms)


class TargetCheck(RdbSink):
    """Raises TransferError for a key or a library that the target cannot hold. The target stays unchanged."""

    def __init__(self, target: FollowTarget) -> None:
        self._target = target
        self._tried: set[tuple[str, bytes]] = set()
        """The module types that each master has accepted."""

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        """Check one key."""
        if not isinstance(value, Structure) or not self._target.includes_database(database):
            return
        shard = self._target.shard(key)
        shard.check_value(key, value)
        kind = (shard.address, type_name(value))
        if kind not in self._tried and type_of(value).type_byte(value) == TYPE_MODULE:
            self._tried.add(kind)
            _try_module_type(shard, key, value)

    def function(self, library: bytes) -> None:
        """Check that the target has functions."""
        call = [b"FUNCTION", b"LOAD", b"REPLACE", b""]
        for shard in self._target.shards:
            if (error := shard.would_refuse(call)) and not error.startswith("OOM"):
                raise refusal(shard.address, call, error)


def _try_module_type(shard: TargetShard, key: bytes, value: Value) -> None:
    """Restore a value with an expiry time in the past. The server decodes the value and stores nothing."""
    probe = shard.progress_key + b":probe:type"
    call = [b"RESTORE", probe, b"1", shard.payload(key, value), b"ABSTTL"]
    shard.reader.select(0)
    reply = shard.reader.execute([call, [b"DEL", probe]])[0]
    if isinstance(reply, ErrorReply) and text_of(reply).startswith(UNREADABLE):
        raise TransferError(
            Reason.TARGET_REFUSES,
            f"{shard.address} cannot read the value of key {key_text(key)}, which has the type "
            f"{type_name(value).decode()}. Load the module of that type on the target, choose Redoubt as the "
            "target, or delete such keys on the source",
        )


def check_snapshot(link: ReplicationLink, target: FollowTarget, stopped: threading.Event) -> None:
    """Wait for and check the whole snapshot, without changing the target. Raises TransferError."""
    read_snapshot(link, TargetCheck(target), stopped, None)


def copy(
    source_shard: SourceShard,
    link: ReplicationLink,
    target: FollowTarget,
    progress: Progress,
    stopped: threading.Event,
    log_line: Callable[[str], None],
    replaces: bool = False,
) -> StreamPosition:
    """Copy the snapshot. Return the position where the replication stream starts. Raises TransferError.

    `replaces` overwrites existing keys, and leaves the snapshot in the spool for another attempt.
    """
    assert link.snapshot is not None
    replid, offset = link.replid, link.applied_offset
    # Copy expired keys too. The stream will either delete such a key or extend its TTL.
    counts, keys_before = Counts(), progress.counts()["keys"]
    sender = _Sender(target, source_shard.slots, counts, progress, keeps_expired=True, replaces=replaces)
    sender.check = TargetCheck(target)
    read_snapshot(link, sender, stopped, progress, is_last=not replaces)
    for description in sorted(sender.skipped_data):
        log_line(f"skipped {description}, which cannot be copied")
    if sender.rounded_count:
        first = key_text(sender.first_rounded)
        log_line(f"rounded numbers to 64 bits in {sender.rounded_count} JSON keys, including {first}")
    for shard in target.shards:
        shard.send(0, [b"PING"])  # transactions start in database 0
    target.finish()
    if not replaces:
        link.snapshot.discard()
    progress.add(keys=keys_before + counts.restored - progress.counts()["keys"])
    return StreamPosition(replid, offset, sender.stream_database)


def read_snapshot(
    link: ReplicationLink,
    sink: RdbSink,
    stopped: threading.Event,
    progress: Progress | None,
    is_last: bool = False,
) -> None:
    """Feed the snapshot to a sink. The last read frees the spool as it goes. Raises TransferError."""
    snapshot = link.snapshot
    assert snapshot is not None
    reader = RdbReader(f"the snapshot of {link.address}", sink)
    at = 0
    while not reader.is_done:
        if stopped.is_set():
            raise Interrupted
        data = snapshot.read(at, CHUNK_BYTES, WAIT_S)
        if not data and snapshot.is_exhausted(at):
            raise_failure(link)
            raise TransferError(Reason.SOURCE_UNAVAILABLE, f"the snapshot is incomplete: {link.problem}")
        at += len(data)
        try:
            reader.take(data)
        except CorruptFile as error:
            if isinstance(error, UnsupportedValue) and is_binary_json(error.module_id):
                raise BinaryJson(
                    Reason.TARGET_REFUSES, "the source stores JSON in a binary encoding"
                ) from None
            raise TransferError(Reason.TARGET_REFUSES, str(error)) from None
        if progress is not None:
            progress.add(len(data))
        if is_last:
            snapshot.release(at)


def raise_failure(link: ReplicationLink) -> None:
    """Raise the local error that ended a replication link, such as a full spool disk."""
    failure = link.failure  # Another thread may reset the attribute.
    if failure is not None:
        raise failure
