"""The reply types and their encoding in RESP2 and RESP3.

A handler returns a `Reply`, which is encoded only just before it is written to the socket. EXEC, scripts and
tests therefore work with values. `redoubt.resp.reply_types` defines the types, and `redoubt.resp.encoder`
encodes any of them. This module exports both, and adds shortcuts for bulk strings and integers.

`encode` appends pieces to a list, which the runtime writes once per flush. `redoubt.resp.decoder` does the
reverse.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.resp.bulks import integer_line
from redoubt.resp.encoder import encode, encode_command, encoded
from redoubt.resp.reply_types import (
    CRLF,
    ERROR_BYTES_MAX,
    NO_REPLY,
    NULL_ARRAY,
    OK,
    PONG,
    QUEUED,
    BigNumber,
    Boolean,
    CommandError,
    Double,
    Encoded,
    ErrorReply,
    FlatMap,
    MapReply,
    NoReply,
    NullArray,
    Pairs,
    Pieces,
    ProtocolError,
    Push,
    Pushes,
    Reply,
    SetReply,
    SimpleString,
    Verbatim,
)

__all__ = [
    "BULK_HEADERS",
    "CRLF",
    "ERROR_BYTES_MAX",
    "HEADERS",
    "NEXT_BULK_HEADERS",
    "NO_REPLY",
    "NULL_ARRAY",
    "OK",
    "PONG",
    "QUEUED",
    "BigNumber",
    "Boolean",
    "CommandError",
    "Double",
    "Encoded",
    "ErrorReply",
    "FlatMap",
    "MapReply",
    "NoReply",
    "NullArray",
    "Pairs",
    "Pieces",
    "ProtocolError",
    "Push",
    "Pushes",
    "Reply",
    "SetReply",
    "SimpleString",
    "Verbatim",
    "encode",
    "encode_bulk",
    "encode_command",
    "encoded",
    "encoded_integer",
    "is_integer",
]

# Bulk headers and integers below this value are precomputed. Each table takes 0.3 MB.
HEADERS: Final = 4096
BULK_HEADERS: Final[list[bytes]] = [b"$%d\r\n" % length for length in range(HEADERS)]
# The end of one bulk string joined with the header of the next, which saves a piece per reply.
NEXT_BULK_HEADERS: Final[list[bytes]] = [b"\r\n$%d\r\n" % length for length in range(HEADERS)]
INTEGERS: Final[list[bytes]] = [b":%d\r\n" % number for number in range(HEADERS)]
_integer_line: Final = integer_line


def is_integer(reply: Reply) -> bool:
    """Return whether a reply is an integer. An inline `isinstance` would make mypyc unbox and rebox the
    value.
    """
    return isinstance(reply, int)


def encoded_integer(reply: Any) -> bytes:
    """Encode an integer reply. The parameter is untyped so that mypyc does not rebox the value."""
    number: int = reply
    return INTEGERS[number] if 0 <= number < HEADERS else _integer_line(reply)


def encode_bulk(data: bytes, out: list[bytes]) -> None:
    """Append a bulk string without copying it."""
    length = len(data)
    out.append(BULK_HEADERS[length] if length < HEADERS else b"$%d\r\n" % length)
    out.append(data)
    out.append(CRLF)
