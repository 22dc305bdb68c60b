"""Asks another server for a reserved connection (see `redoubt.clients.reserve`).

Slot migration, search, standby sites and queries between nodes begin each connection with this request. Redis
and older releases answer with an error, which changes nothing.
"""

from __future__ import annotations

from typing import Final

from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import ErrorReply, Reply, encode_command

RESERVE_REQUEST: Final = encode_command([b"REDOUBT", b"RESERVE"])
# The beginning of the error with which Redis, Valkey and Redoubt refuse a connection.
FULL: Final = b"ERR max number of clients"


class ReservedReplies:
    """Decodes the replies on a connection that began with RESERVE_REQUEST, except the reply to that."""

    def __init__(self) -> None:
        self.decoder = ReplyDecoder()
        self._is_first = True

    def feed(self, data: bytes) -> None:
        self.decoder.feed(data)

    def next(self) -> Reply | NeedMore:
        """Return the next reply. A refusal of the connection counts as the reply to the next request."""
        reply = self.decoder.next()
        if not self._is_first or isinstance(reply, NeedMore):
            return reply
        self._is_first = False
        is_refused = isinstance(reply, ErrorReply) and reply.text.startswith(FULL)
        return reply if is_refused else self.decoder.next()
