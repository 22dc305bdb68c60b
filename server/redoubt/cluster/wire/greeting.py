"""The listener's side of the handshake that precedes the packets of an authenticated bus link.

A link that begins with a packet has no handshake. `Bus` decides whether to accept such a link.
`redoubt.access.member_handshake` describes the messages.
"""

from __future__ import annotations

from redoubt.access.member_handshake import BUS_GREETING, HANDSHAKE_BYTES_MAX, NONCE_LENGTH, Handshake
from redoubt.cluster.wire.messages import BadPacket


class Greeting:
    """Reads the first bytes of an inbound link."""

    def __init__(self, handshake: Handshake) -> None:
        self._handshake = handshake
        self._has_answered = False
        self.unread = b""
        self.is_over = False
        self.is_proved = False

    def feed(self, data: bytes) -> bytes:
        """Add bytes and return the reply, if any. Raise BadPacket if the dialer fails the handshake."""
        self.unread += data
        if not self._has_answered and not BUS_GREETING.startswith(self.unread[: len(BUS_GREETING)]):
            self.is_over = True
            return b""
        line, end, rest = self.unread.partition(b"\r\n")
        if len(line) > HANDSHAKE_BYTES_MAX:
            raise BadPacket("a line of the handshake is too long")
        if not end:
            return b""
        self.unread = rest
        if self._has_answered:
            if not self._handshake.accepts(line):
                raise BadPacket("the peer does not have a member key")
            self.is_over = self.is_proved = True
            return b""
        if rest or len(line) != len(BUS_GREETING) + NONCE_LENGTH:
            raise BadPacket("the greeting is malformed")
        self._has_answered = True
        return self._handshake.answer(line[len(BUS_GREETING) :]) + b"\r\n"
