"""Carries the access stamps of a master's keys to its replicas, which see no reads.

Without them, a promoted replica would evict the keys that were written first, which are the most popular.
While clients read, the master walks its buckets at a bounded rate. It sends the keys that were used since the
previous walk began, as `REPLCONF ACCESSED database records`.

The message travels between two commands of the stream, but is no part of the stream. It has no offset, so it
reaches no backlog, AOF or archive, and no write waits for it. Only a replica that has announced the
capability and has no output waiting receives the message.
"""

from __future__ import annotations

from struct import Struct
from typing import TYPE_CHECKING, Final

from redoubt.data.keyspace.access_hints import merge_access
from redoubt.data.native.buckets.entries import used_since
from redoubt.resp.replies import encode_command

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

POPULARITY_CAPABILITY: Final = b"redoubt-accessed"
OPTION: Final = b"ACCESSED"
# One step takes up to 0.3 ms. A bucket counts as one key.
STEP_MS: Final = 50
KEYS_PER_STEP: Final = 2048
RECORDS_PER_STEP: Final = 1024
BYTES_PER_STEP: Final = 32 * 1024
# A small cache is not walked more often than this.
WALK_MS_MIN: Final = 1000
# The resolution of an LFU stamp.
STAMP_MS: Final = 500
# A record has the idle time in ms, the LFU counter and the length of the key, which follows.
_HEAD: Final = Struct("<IBH")
HEAD_BYTES: Final = 7
IDLE_MS_MAX: Final = 0xFFFFFFFF
KEY_BYTES_MAX: Final = 4096


class PopularityWalk:
    """The master's progress for one replica. The first walk sends every key."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self._database = len(state.keyspaces)
        self._position = 0
        self._since_ms = 0
        self._stepped_ms = 0
        # The time and the number of hits at the start of the latest walk.
        self._started_ms = 0
        self._hits = 0

    def step(self) -> bytes:
        """Continue the walk if a step is due, and return the messages to send."""
        keyspaces = self.state.keyspaces
        tracking = keyspaces[0].tracking
        now_ms = tracking.now_ms
        if not tracking.has_stamps or tracking.ignores_reads or now_ms - self._stepped_ms < STEP_MS:
            return b""
        self._stepped_ms = now_ms
        if self._database == len(keyspaces):
            hits = self.state.statistics.keyspace_hits
            if hits == self._hits or now_ms - self._started_ms < WALK_MS_MIN:
                return b""
            self._since_ms = self._started_ms // STAMP_MS * STAMP_MS
            self._started_ms, self._hits, self._database = now_ms, hits, 0
        messages = [
            [b"REPLCONF", OPTION, b"%d" % number, b"".join(records)]
            for number, records in self._collect().items()
        ]
        return b"".join([encode_command(message) for message in messages])

    def _collect(self) -> dict[int, list[bytes]]:
        keyspaces = self.state.keyspaces
        records: dict[int, list[bytes]] = {}
        keys = count = size = 0
        while keys < KEYS_PER_STEP and count < RECORDS_PER_STEP and size < BYTES_PER_STEP:
            keyspace = keyspaces[self._database]
            if self._position >= keyspace.buckets.count:
                self._database += 1
                self._position = 0
                if self._database == len(keyspaces):
                    break
                continue
            values = keyspace.buckets[self._position].values
            self._position += 1
            keys += 1 + len(values)
            for key, idle_ms, counter in used_since(values, keyspace.tracking.policy, self._since_ms):
                if len(key) <= KEY_BYTES_MAX and idle_ms <= IDLE_MS_MAX:
                    records.setdefault(self._database, []).append(
                        _HEAD.pack(idle_ms, counter, len(key)) + key
                    )
                    count += 1
                    size += HEAD_BYTES + len(key)
        return records


def is_popularity(argv: list[bytes]) -> bool:
    """Return whether a command from the master is such a message."""
    return len(argv) == 4 and argv[0] == b"REPLCONF" and argv[1] == OPTION


def apply_popularity(state: ServerState, argv: list[bytes]) -> None:
    """Update the stamps on a replica. The message is only a hint, so whatever does not fit is ignored."""
    if not argv[2].isdigit() or len(argv[2]) > 9 or int(argv[2]) >= len(state.keyspaces):
        return
    keyspace, records = state.keyspaces[int(argv[2])], argv[3]
    if not keyspace.tracking.has_stamps or keyspace.tracking.ignores_reads:
        return
    at = 0
    while at + HEAD_BYTES <= len(records):
        idle_ms, counter, length = _HEAD.unpack_from(records, at)
        at += HEAD_BYTES + length
        merge_access(keyspace, records[at - length : at], idle_ms, counter)
