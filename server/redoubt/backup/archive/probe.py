"""Sample a master's replication offset and slots.

A sample proves that every write acknowledged so far lies before an offset. An idle stream carries no
timestamps, and neither do the streams of Redis, Valkey and older Redoubt releases, so only these samples
extend the recoverable range. Those servers lack `REPLCONF MARK`: the probe reads INFO and uses its own clock.
"""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import Any, Final

from redoubt.backup.archive.cut_points import ALL_SLOTS
from redoubt.cluster.slots import mask_of_ranges, parse_ranges
from redoubt.resp.replies import ErrorReply, encode_command
from redoubt.toolkit.connection import LinkError
from redoubt.toolkit.nodes import ClusterError, Node
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import info_fields, node_at, text_of, transfer_error
from redoubt.toolkit.transfer.errors import Reason, TransferError

# A frozen master must not hide the promoted replica for long.
TIMEOUT_S: Final = 3.0
_NODES: Final = encode_command([b"CLUSTER", b"NODES"])
_MARK: Final = encode_command([b"REPLCONF", b"MARK", b"now"])


@dataclass(frozen=True, slots=True)
class Sample:
    """One reply of a master. The times mean the same as in a `Mark`."""

    replid: str
    offset: int
    last_write_ms: int
    until_ms: int
    slots: int
    """The slots that the master owns and is not migrating key by key."""
    config_epoch: int = 0


class Probe:
    """A connection to the current master of one shard."""

    def __init__(self, options: ConnectionOptions, is_cluster: bool) -> None:
        self._options = options
        self._is_cluster = is_cluster
        self._address = ""
        self._node: Node | None = None
        self.has_timestamps = True

    def sample(self, address: str) -> Sample:
        """Ask the master at HOST:PORT. Raises TransferError, also if that server is not a master."""
        if not address:
            raise TransferError(Reason.SOURCE_UNAVAILABLE, "the master of a shard has not been found")
        if self._node is None or address != self._address:
            self.close()
            self._node = node_at(self._options, address, Reason.SOURCE_UNAVAILABLE, TIMEOUT_S)
            self._address, self.has_timestamps = address, True
        try:
            return self._query(self._node)
        except (ClusterError, LinkError) as error:
            self.close()
            raise transfer_error(error, Reason.SOURCE_UNAVAILABLE) from None

    def close(self) -> None:
        """Close the connection. The next sample reconnects."""
        node, self._node = self._node, None
        if node is not None:
            node.client.close()

    def _query(self, node: Node) -> Sample:
        # One write, so that the server usually answers both commands in the same state.
        node.client.send_bytes(_NODES * self._is_cluster + _MARK * self.has_timestamps)
        slots, epoch = _own_slots(node, node.client.read_reply()) if self._is_cluster else (ALL_SLOTS, 0)
        if self.has_timestamps:
            reply = node.client.read_reply()
            if isinstance(reply, list):
                replid, offset, last_write_ms, now_ms = reply
                return Sample(replid.decode(), offset, last_write_ms, now_ms - 1, slots, epoch)
            if not text_of(reply).startswith(("ERR", "NOPERM")):
                raise ClusterError(f"{node.address}: {text_of(reply)}")
            self.has_timestamps = False
        sent_ms = now()
        fields = info_fields(node, "replication")
        if fields.get("role") != "master":
            raise ClusterError(f"{node.address} is not a master")
        offset = int(fields["master_repl_offset"])
        return Sample(fields["master_replid"], offset, now() + 1, sent_ms - 1, slots, epoch)


def now() -> int:
    """Return the wall clock in milliseconds."""
    return time.time_ns() // 1_000_000


def owned_slots(words: list[str]) -> int:
    """Return the slots of a line of CLUSTER NODES as a mask."""
    return mask_of_ranges(parse_ranges(" ".join(word for word in words[8:] if not word.startswith("["))))


def _own_slots(node: Node, reply: Any) -> tuple[int, int]:
    if isinstance(reply, ErrorReply):
        raise ClusterError(f"{node.address}: {text_of(reply)}")
    words = next(line for line in text_of(reply).splitlines() if " myself" in line).split()
    slots = owned_slots(words)
    for word in words[8:]:
        if "->-" in word:
            slots &= ~(1 << int(word[1:].partition("-")[0]))
    return slots, int(words[6])
