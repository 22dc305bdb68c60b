"""The messages that nodes exchange for search.

A request is `REPLCONF SEARCH <message>` on the client port. The message and the reply are MessagePack arrays:

    request  [VERSION, ID of the addressed node, kind, argument ...]
    reply    [DONE, result] or [UNAVAILABLE, reason] or [FAILED, error text]

A RESP error instead of a reply means that the peer rejected the sender or does not know the protocol.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import msgpack

from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.slots import format_ranges, ranges_of
from redoubt.config.config import Config
from redoubt.hooks.memory import UNCHECKED_BYTES, MemoryBudget
from redoubt.resp.replies import ErrorReply, encode_command
from redoubt.search.pipeline.values import OBJECT_BYTES

# Raise the version when a message or the partial result of any operation changes its meaning.
VERSION: Final = 1

QUERY: Final = "query"
CATALOG: Final = "catalog"
LOOKUP: Final = "lookup"
FLUSHED: Final = "flushed"

DONE: Final = 0
UNAVAILABLE: Final = 1
FAILED: Final = 2

# The coordinator's settings that apply on all shards: all that an operation reads from `ShardView.config`.
QUERY_SETTINGS: Final = (
    "search_default_dialect",
    "search_timeout",
    "search_max_search_results",
    "search_min_prefix",
    "search_max_prefix_expansions",
)
SHARD_RESULT: Final = "the result of another shard"
# Enough to identify a shard, and short enough for an error message.
RANGES_SHOWN_MAX: Final = 3


@dataclass(frozen=True, slots=True)
class Done:
    """A node's result, and its size on the wire."""

    result: Any
    size_bytes: int = 0


@dataclass(frozen=True, slots=True)
class Unavailable:
    """A failure that may pass. `reason` completes a sentence that begins with the name of the shard."""

    reason: str


type Outcome = Done | Unavailable | ErrorReply
OTHER_DEFINITION: Final = Unavailable("has another definition of the index")


class Query(NamedTuple):
    """The first argument of QUERY. The second argument is the share."""

    database: int
    index_name: bytes
    version: int  # of the index definition
    argv: list[bytes]
    settings: list[int]
    bytes_max: int  # of the reply

    @staticmethod
    def from_wire(fields: list[Any]) -> Query:
        match fields:
            case [int(), bytes(), int(), [_, _, *_] as argv, list(), int()]:
                if all(isinstance(word, bytes) for word in argv):
                    return Query(*fields)
        raise ValueError("malformed query")


def query_settings(config: Config) -> list[int]:
    """Return the values of the directives that affect the result of a query."""
    return [getattr(config, name) for name in QUERY_SETTINGS]


def encode_request(node: ClusterNode, message: list[Any], user: bytes) -> bytes:
    """Return the command that carries a message to a node. Older nodes ignore the user that pays."""
    words = [b"REPLCONF", b"SEARCH", msgpack.packb([VERSION, node.node_id, *message])]
    return encode_command([*words, b"USER", user] if user else words)


def decode_request(data: bytes) -> tuple[str, str, list[Any]]:
    """Return the addressed node's ID, the kind and the arguments. Raise ValueError if malformed."""
    match msgpack.unpackb(data):
        case [version, str(node_id), str(kind), *arguments] if version == VERSION:
            return node_id, kind, arguments
    raise ValueError(f"expected a message of version {VERSION}")


def encode_outcome(outcome: Outcome) -> bytes:
    """Serialize the answer to a request."""
    if isinstance(outcome, Done):
        return bytes(msgpack.packb([DONE, outcome.result]))
    if isinstance(outcome, Unavailable):
        return bytes(msgpack.packb([UNAVAILABLE, outcome.reason]))
    return bytes(msgpack.packb([FAILED, outcome.text]))


def decode_outcome(data: bytes, memory: MemoryBudget) -> Outcome:
    """Decode a reply. Raise ValueError if malformed, or CommandError if the result exceeds the budget."""
    is_checked = memory.limit_bytes and len(data) > UNCHECKED_BYTES // OBJECT_BYTES
    match msgpack.unpackb(data, list_hook=_Decoding(memory, len(data)).count if is_checked else None):
        case [status, result] if status == DONE:
            return Done(result, len(data))
        case [status, str(reason)] if status == UNAVAILABLE:
            return Unavailable(reason)
        case [status, bytes(text)] if status == FAILED:
            return ErrorReply(text)
    raise ValueError("expected a status and a result")


class _Decoding:
    """Checks the budget as a result is decoded. One byte of a message can become a whole object."""

    def __init__(self, memory: MemoryBudget, size_bytes: int) -> None:
        memory.require(size_bytes, SHARD_RESULT)
        self._memory = memory
        self._size_bytes = size_bytes
        self._unchecked_bytes = 0

    def count(self, items: list[Any]) -> list[Any]:
        self._unchecked_bytes += OBJECT_BYTES * (1 + len(items))
        if self._unchecked_bytes > UNCHECKED_BYTES:
            self._memory.require(self._unchecked_bytes + self._size_bytes, SHARD_RESULT)
            self._unchecked_bytes = 0
        return items


def cluster_down(obstacle: str) -> ErrorReply:
    """Return the error for a failure that may pass. Cluster clients retry such a command."""
    return ErrorReply(f"CLUSTERDOWN Search needs every shard, but {obstacle}".encode())


def shard_error(node: ClusterNode, reason: str) -> ErrorReply:
    """Return the error for a shard that cannot take part in a query."""
    return ErrorReply(f"ERR Search needs every shard, but {shard_name(node)} {reason}".encode())


def too_large(bytes_max: int) -> ErrorReply:
    """Return the error for partial results beyond the coordinator's limit."""
    return ErrorReply(
        b"ERR The results from other shards exceed %d bytes. Request fewer documents or fields" % bytes_max
    )


def shard_name(node: ClusterNode) -> str:
    """Name a shard for an error message, by its master and its slots."""
    address = f"{node.ip}:{node.client_port(False)}"
    master = f"{node.human_name} at {address}" if node.human_name else address
    return f"the shard of {master} ({slots_name(node.slots)})"


def slots_name(slots: int) -> str:
    """Describe a mask of slots for a message."""
    ranges = ranges_of(slots)
    more = " ..." if len(ranges) > RANGES_SHOWN_MAX else ""
    return f"slots {format_ranges(ranges[:RANGES_SHOWN_MAX])}{more}" if ranges else "no slots"
