"""The encoding of the link from a primary master to a standby master.

Each frame is a type byte, a 32-bit length and a payload:

    D   bytes of an ordinary replication link: the PSYNC reply, the snapshot and the stream
    Z   the same, as the next part of one zlib stream
    H   a heartbeat: the primary's time in milliseconds and its offset at that time

Heartbeats are outside the stream, so that an idle primary adds nothing to its AOF and its archive. The
opposite direction is plain RESP.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from struct import Struct
from typing import Final

from redoubt.hooks.sites import Framing
from redoubt.sites.messages import BadMessage

HEADER: Final = Struct(">cI")
HEARTBEAT: Final = Struct(">QQ")
# The primary compresses on its event loop, and the fastest level already removes most of RESP's overhead.
COMPRESSION_LEVEL: Final = 1


@dataclass(frozen=True, slots=True)
class Heartbeat:
    """A standby that has reached `offset` has every write from before `time_ms`."""

    time_ms: int
    offset: int

    def frame(self) -> bytes:
        return HEADER.pack(b"H", HEARTBEAT.size) + HEARTBEAT.pack(self.time_ms, self.offset)


class FrameWriter(Framing):
    """Encodes the data frames of one link."""

    def __init__(self, compresses: bool) -> None:
        self._compressor = zlib.compressobj(COMPRESSION_LEVEL) if compresses else None

    def wrap(self, data: bytes) -> bytes:
        if self._compressor is None:
            return HEADER.pack(b"D", len(data)) + data
        packed = self._compressor.compress(data) + self._compressor.flush(zlib.Z_SYNC_FLUSH)
        return HEADER.pack(b"Z", len(packed)) + packed


class FrameReader:
    """Decodes one link. Data is passed on as it arrives, so a large frame is never buffered."""

    def __init__(self) -> None:
        self._decompressor = zlib.decompressobj()
        self._rest = b""  # an incomplete header or heartbeat
        self._kind = b""
        self._left_bytes = 0

    def read(self, data: bytes) -> Iterator[bytes | Heartbeat]:
        """Yield the contents of the next input. Raise BadMessage if the input is invalid."""
        data, self._rest, at = self._rest + data, b"", 0
        while at < len(data):
            if self._left_bytes:
                piece = data[at : at + self._left_bytes]
                at += len(piece)
                self._left_bytes -= len(piece)
                yield piece if self._kind == b"D" else self._decompressed(piece)
                continue
            kind = data[at : at + 1]
            if kind not in (b"D", b"Z", b"H"):
                # An error reply, as to PSYNC, has no frame.
                raise BadMessage(data[at : at + 200].partition(b"\r")[0].decode("latin-1").lstrip("-"))
            end = at + HEADER.size + (HEARTBEAT.size if kind == b"H" else 0)
            if end > len(data):
                self._rest = data[at:]
                return
            if kind == b"H":
                yield Heartbeat(*HEARTBEAT.unpack_from(data, at + HEADER.size))
            else:
                self._kind, self._left_bytes = HEADER.unpack_from(data, at)
            at = end

    def _decompressed(self, piece: bytes) -> bytes:
        try:
            return self._decompressor.decompress(piece)
        except zlib.error as error:
            raise BadMessage(f"invalid compressed data: {error}") from error
