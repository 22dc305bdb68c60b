"""Encodes replies of any shape, and commands.

The compiled server uses `encoder.pyx`, which writes most replies as one piece. Both versions append a large
string itself, so that a value is not copied for each client that reads it.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from typing import Any, Final

from redoubt.resp.bulks import shortest
from redoubt.resp.reply_types import (
    CRLF,
    Double,
    Encoded,
    FlatMap,
    MapReply,
    Pairs,
    Pieces,
    Push,
    Pushes,
    Reply,
    SetReply,
    SimpleString,
    encoded_rare_type,
)

# A string of this size costs less as a piece of its own than as a copy.
SHARED_BYTES_MIN: Final = 1024


def encode(reply: Reply, resp: int, out: list[bytes]) -> int:
    """Append the bytes of `reply` for protocol version `resp` (2 or 3) to `out`, and return their number."""
    start = len(out)
    _append(reply, resp, out)
    return sum(map(len, out[start:]))


def encode_items(items: list[Any], resp: int, out: list[bytes]) -> int:
    """Like `encode` for each item, in as little memory as possible. The caller then frees the items."""
    parts: list[bytes] = []
    for item in items:
        _append(item, resp, parts)
    for is_shared, run in groupby(parts, lambda part: len(part) >= SHARED_BYTES_MIN):
        pieces = list(run)
        out += pieces if is_shared else [b"".join(pieces)]
    return sum(map(len, parts))


def encoded(reply: Reply, resp: int = 2) -> bytes:
    """Return the encoding of a reply as one byte string."""
    out: list[bytes] = []
    _append(reply, resp, out)
    return b"".join(out)


def encode_command(argv: list[bytes]) -> bytes:
    """Encode a command as an array of bulk strings."""
    out = [b"*%d\r\n" % len(argv)]
    for word in argv:
        out += (b"$%d\r\n" % len(word), word, CRLF)
    return b"".join(out)


def _append(reply: object, resp: int, out: list[bytes]) -> None:
    if isinstance(reply, bytes):
        out += (b"$%d\r\n" % len(reply), reply, CRLF)
    elif isinstance(reply, int):
        out.append(b":%d\r\n" % reply)
    elif reply is None:
        out.append(b"$-1\r\n" if resp == 2 else b"_\r\n")
    elif isinstance(reply, (list, tuple)):
        _append_items(b"*", len(reply), reply, resp, out)
    elif isinstance(reply, (SimpleString, Encoded)):
        out.append(reply.wire)
    elif isinstance(reply, (float, Double)):
        text = shortest(reply) if isinstance(reply, float) else reply.text or shortest(reply.value)
        out.append(b"$%d\r\n%b\r\n" % (len(text), text) if resp == 2 else b",%b\r\n" % text)
    elif isinstance(reply, (MapReply, FlatMap, Pairs, SetReply, Push)):
        _append_aggregate(reply, resp, out)
    elif isinstance(reply, Pieces):
        out += reply.pieces
    elif isinstance(reply, Pushes):
        for push in reply.pushes:
            _append(push, resp, out)
    elif wire := encoded_rare_type(reply, resp):
        out.append(wire)


def _append_aggregate(
    reply: MapReply | FlatMap | Pairs | SetReply | Push, resp: int, out: list[bytes]
) -> None:
    items = [item for pair in reply.pairs for item in pair] if isinstance(reply, MapReply) else reply.items
    if resp == 2:
        _append_items(b"*", len(items), items, resp, out)
    elif isinstance(reply, (SetReply, Push)):
        _append_items(b"~" if isinstance(reply, SetReply) else b">", len(items), items, resp, out)
    else:
        assert len(items) % 2 == 0
        if isinstance(reply, Pairs):
            _append(list(zip(items[::2], items[1::2], strict=True)), resp, out)
        else:
            _append_items(b"%", len(items) // 2, items, resp, out)


def _append_items(mark: bytes, count: int, items: Sequence[Any], resp: int, out: list[bytes]) -> None:
    out.append(b"%b%d\r\n" % (mark, count))
    for item in items:
        _append(item, resp, out)
