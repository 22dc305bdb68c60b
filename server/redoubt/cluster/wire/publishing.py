"""Encodes the PUBLISH and PUBLISHSHARD messages of the cluster bus.

Consecutive messages usually differ only in their body, so the encoder reuses the previous header. The result
equals that of `messages.encode`.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.wire import messages
from redoubt.cluster.wire.messages import Message
from redoubt.resp.large_arguments import LARGE_ARGUMENT_BYTES

# A packet begins with a signature and its total length. The channel and the payload also have such a length.
SIGNATURE_BYTES: Final = 4
LENGTH_BYTES: Final = 4


class PublishEncoder:
    """Remembers the header of the last message."""

    def __init__(self) -> None:
        self._last = Message(messages.PING, "")
        self._is_encrypted = False
        self._ranges: bytes | None = None
        self._signature = b""
        self._fields = b""  # the header after the total length

    def encode(
        self, header: Message, is_encrypted: bool, ranges: bytes | None, channel: bytes, payload: bytes
    ) -> bytes:
        """Encode a packet. `header` has no body or extensions, and must not change afterwards.

        The result lacks a payload of LARGE_ARGUMENT_BYTES or more. The caller sends that payload itself.
        """
        is_same_format = is_encrypted == self._is_encrypted and ranges is self._ranges
        if not is_same_format or not _has_same_header(header, self._last):
            packet = messages.encode(header, is_encrypted, ranges)
            self._last = header
            self._is_encrypted = is_encrypted
            self._ranges = ranges
            self._signature = packet[:SIGNATURE_BYTES]
            self._fields = packet[SIGNATURE_BYTES + LENGTH_BYTES : -2 * LENGTH_BYTES]
        size = SIGNATURE_BYTES + len(self._fields) + 3 * LENGTH_BYTES + len(channel) + len(payload)
        return b"%b%b%b%b%b%b%b" % (
            self._signature,
            size.to_bytes(LENGTH_BYTES, "big"),
            self._fields,
            len(channel).to_bytes(LENGTH_BYTES, "big"),
            len(payload).to_bytes(LENGTH_BYTES, "big"),
            channel,
            payload if len(payload) < LARGE_ARGUMENT_BYTES else b"",
        )


def _has_same_header(one: Message, other: Message) -> bool:
    return (
        one.offset == other.offset
        and one.kind == other.kind
        and one.sender == other.sender
        and one.port == other.port
        and one.current_epoch == other.current_epoch
        and one.config_epoch == other.config_epoch
        and one.slots == other.slots
        and one.master_id == other.master_id
        and one.ip == other.ip
        and one.tls_port == other.tls_port
        and one.bus_port == other.bus_port
        and one.flags == other.flags
        and one.state_is_ok == other.state_is_ok
        and one.mflags == other.mflags
        and one.is_redoubt == other.is_redoubt
        and one.mark_flags == other.mark_flags
        and one.data_epoch == other.data_epoch
        and one.sentinel_port == other.sentinel_port
        and one.voters_version == other.voters_version
        and one.known_nodes == other.known_nodes
        and one.roster_number == other.roster_number
    )
