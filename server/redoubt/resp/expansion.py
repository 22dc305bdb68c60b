"""Converts the compact reply forms to the types that a client decodes.

Code that examines the reply of an arbitrary command, such as `redis.call` in a script, then needs to handle
only the standard RESP types.
"""

from __future__ import annotations

from typing import Any

from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import Double, Encoded, FlatMap, MapReply, Pairs, Pieces, Reply, SetReply, encoded


def expanded(reply: Any, resp: int) -> Reply:
    """Return an equivalent reply without FlatMap, Pairs, Encoded, Pieces, floats and tuples."""
    if isinstance(reply, (list, tuple)):
        return [expanded(item, resp) for item in reply]
    if isinstance(reply, float):
        return Double(reply)
    if isinstance(reply, SetReply):
        return SetReply([expanded(item, resp) for item in reply.items])
    if isinstance(reply, MapReply):
        return MapReply([(expanded(key, resp), expanded(value, resp)) for key, value in reply.pairs])
    if isinstance(reply, (FlatMap, Pairs)):
        pairs = list(zip(reply.items[::2], reply.items[1::2], strict=True))
        if isinstance(reply, FlatMap):
            return expanded(MapReply(pairs), resp)
        return expanded(reply.items if resp == 2 else pairs, resp)
    if isinstance(reply, (Encoded, Pieces)):
        decoder = ReplyDecoder()
        decoder.feed(encoded(reply))
        decoded = decoder.next()
        assert not isinstance(decoded, NeedMore)
        return decoded
    unchanged: Reply = reply
    return unchanged
