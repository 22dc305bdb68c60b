"""Frames of SPDY as the other side of `kubectl port-forward` writes and reads them."""

from __future__ import annotations

import struct
import zlib

import pytest

from devcluster.kubelet.spdy import DICTIONARY, PING, RST_STREAM, SYN_REPLY, SYN_STREAM, Frame, Framing


def opening(stream: int, packer: zlib._Compress, **headers: str) -> bytes:
    """Write a SYN_STREAM as a client does."""
    words = [word.encode() for pair in headers.items() for word in pair]
    block = struct.pack(">I", len(headers)) + b"".join(struct.pack(">I", len(one)) + one for one in words)
    body = struct.pack(">IIH", stream, 0, 0) + packer.compress(block) + packer.flush(zlib.Z_SYNC_FLUSH)
    return struct.pack(">II", 1 << 31 | 3 << 16 | SYN_STREAM, len(body)) + body


def test_streams_open_with_headers_that_share_one_compression() -> None:
    packer = zlib.compressobj(zdict=DICTIONARY)
    framing = Framing()
    sent = opening(1, packer, streamtype="error", port="80") + opening(
        3, packer, streamtype="data", port="80"
    )
    frames = [frame for at in range(0, len(sent), 5) for frame in framing.feed(sent[at : at + 5])]
    assert frames == [
        Frame(1, SYN_STREAM, headers={"streamtype": "error", "port": "80"}),
        Frame(3, SYN_STREAM, headers={"streamtype": "data", "port": "80"}),
    ]


@pytest.mark.parametrize(
    "frame",
    [
        Frame(3, data=b"abc"),
        Frame(3, is_last=True),
        Frame(7, PING),
        Frame(5, RST_STREAM),
        Frame(5, SYN_REPLY),
    ],
)
def test_a_frame_survives_a_round_trip(frame: Frame) -> None:
    assert list(Framing().feed(Framing().pack(frame))) == [frame]


def test_another_version_is_refused_by_its_number() -> None:
    with pytest.raises(ValueError, match="SPDY version 2, expected 3"):
        list(Framing().feed(struct.pack(">II", 1 << 31 | 2 << 16 | PING, 4) + bytes(4)))
