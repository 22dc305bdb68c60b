"""The system calls that send replies.

This is the interpreted version. The compiled server uses `sending.pyx`, which calls send(2) instead of
write(2) to bypass the kernel's file layer. It keeps the GIL, because the socket never blocks.
"""

from __future__ import annotations

import errno
import os
import struct
from fcntl import ioctl
from typing import Final

# Linux's IOV_MAX.
PIECES_MAX: Final = 1024
# Pieces below this average size cost the kernel more than joining them costs the server.
PIECE_BYTES_MIN: Final = 2048
# The compiled version gathers this much output on its stack, which saves creating an object.
GATHERED_BYTES_MAX: Final = 16 * 1024


def send(descriptor: int, data: bytes) -> int:
    """Send bytes and return how many the socket accepted. Raise BlockingIOError if the socket is full."""
    return os.write(descriptor, data)


def send_pieces(descriptor: int, pieces: list[bytes]) -> int:
    """Send short output or several large pieces, and return how many bytes the socket accepted.

    The list is emptied if the socket accepted everything, and is otherwise unchanged. Return 0 for other
    output and after any error.
    """
    first = pieces[:PIECES_MAX]
    size = sum(map(len, first))
    is_short = size <= GATHERED_BYTES_MAX and len(first) == len(pieces)
    if not is_short and (len(first) == 1 or size < PIECE_BYTES_MIN * len(first)):
        return 0
    try:
        taken = os.writev(descriptor, first)
    except OSError:
        return 0
    if taken == size and len(first) == len(pieces):
        pieces.clear()
    return taken


def queued_bytes(descriptor: int, queue: int) -> int:
    """Return the size of one of a socket's kernel queues. `queue` is the ioctl request.

    Return 0 if the kernel does not report that queue. For example, gVisor reports no send queue.
    """
    try:
        size: int = struct.unpack("i", ioctl(descriptor, queue, b"\0\0\0\0"))[0]
    except OSError as error:
        if error.errno == errno.EBADF:
            raise
        return 0
    return size
