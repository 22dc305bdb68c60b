"""The system calls that accept connections and read their input.

This is the interpreted version. The compiled server uses `receiving.pyx`, which creates no socket objects and
keeps the GIL, because the sockets never block.
"""

from __future__ import annotations

import os
import socket
from typing import Final

from redoubt.runtime.net.sockets import format_address

READ_BYTES: Final = 256_000

_buffer: Final = memoryview(bytearray(READ_BYTES))


def receive(descriptor: int) -> bytes | None:
    """Return up to `READ_BYTES` of input, b"" at its end, or None if nothing has arrived."""
    try:
        return bytes(_buffer[: os.readv(descriptor, [_buffer])])
    except BlockingIOError:
        return None


def accept(listener: int) -> tuple[int, str, str] | None:
    """Return a new non-blocking descriptor with its peer and local address, or None if nobody waits."""
    borrowed = socket.socket(fileno=listener)
    try:
        client, peer = borrowed.accept()
    except BlockingIOError:
        return None
    finally:
        borrowed.detach()
    with client:
        client.setblocking(False)
        local = format_address(client.getsockname())
        return client.detach(), format_address(peer), local
