"""Split the byte stream of a bus link into packets of bounded size.

A packet declares its own length, so a malicious peer could make the reader wait for four gigabytes. The limit
therefore depends on the sender. An unknown sender may send only what a PING needs, and a known node may also
send large Pub/Sub messages. Such a packet arrives in its final object, and the bus can skip it.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

from redoubt.cluster.wire.messages import (
    GOSSIP_BYTES,
    HEADER_BYTES,
    LIGHT_HEADER_BYTES,
    LIGHT_SIGNATURE,
    MODULE,
    PUBLISH,
    PUBLISH_SHARD,
    SIGNATURE,
    BadPacket,
)
from redoubt.data.native.strings.text_buffer import read_range
from redoubt.resp.large_arguments import ArgumentBuffer

# A PING with 4,096 gossip entries and 64 KiB of extensions: four times the largest supported Redis cluster.
PACKET_BYTES_MAX: Final = HEADER_BYTES + 4096 * GOSSIP_BYTES + 65_536
# The largest Pub/Sub message on the bus. A receiver closes the link on a larger message.
PUBLICATION_BYTES_MAX: Final = 64 << 20
# Signature, length, type.
_PREFIX: Final = Struct(">4sI4xH2x")
_PREFIX_BYTES: Final = 16


class PacketReader:
    """Splits one link's byte stream into packets."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        # Set by the bus once the sender is a known node.
        self.may_publish = False
        # The large packet that is arriving, unless it is skipped, with its length and its outstanding bytes.
        self._large: ArgumentBuffer | None = None
        self.large_bytes = 0
        self.missing_bytes = 0

    def feed(self, data: bytes) -> list[bytes]:
        """Add bytes and return the complete packets. Raise BadPacket on an invalid signature or length."""
        if self.missing_bytes:
            return self._collect(data)
        buffer = self._buffer
        if not buffer and len(data) >= _PREFIX_BYTES and self._length(data[:_PREFIX_BYTES]) == len(data):
            return [data]
        buffer += data
        packets: list[bytes] = []
        start = 0
        while len(buffer) - start >= _PREFIX_BYTES:
            length = self._length(bytes(buffer[start : start + _PREFIX_BYTES]))
            if len(buffer) - start < length:
                if length > PACKET_BYTES_MAX:
                    self._large = ArgumentBuffer(length)
                    self.large_bytes = self.missing_bytes = length
                    self._collect(read_range(buffer, start, len(buffer)))
                    start = len(buffer)
                break
            packets.append(read_range(buffer, start, start + length))
            start += length
        if start:
            del buffer[:start]
        return packets

    def is_collecting(self) -> bool:
        """Return whether a large packet is arriving and has not been skipped."""
        return self._large is not None

    def skip_packet(self) -> None:
        """Discard the large packet that is arriving."""
        self._large = None

    def _collect(self, data: bytes) -> list[bytes]:
        large, taken = self._large, min(len(data), self.missing_bytes)
        if large is not None:
            large.add(data[:taken])
        self.missing_bytes -= taken
        if self.missing_bytes:
            return []
        self._large = None
        following = self.feed(data[taken:])
        return following if large is None else [large.finish(), *following]

    def _length(self, prefix: bytes) -> int:
        signature, length, kind = _PREFIX.unpack(prefix)
        if signature not in (SIGNATURE, LIGHT_SIGNATURE):
            raise BadPacket("the connection does not start with the cluster bus signature")
        length_min = HEADER_BYTES if signature == SIGNATURE else LIGHT_HEADER_BYTES
        is_large = self.may_publish and kind in (PUBLISH, PUBLISH_SHARD, MODULE)
        length_max = PUBLICATION_BYTES_MAX if is_large else PACKET_BYTES_MAX
        if not length_min <= length <= length_max:
            raise BadPacket(f"a packet of type {kind} has {length_min} to {length_max} bytes, not {length}")
        return int(length)
