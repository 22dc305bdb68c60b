"""Waits for sockets and for uvloop in one system call.

`redoubt.runtime.net.poller` is the only caller. This is the interpreted version, and the compiled server uses
`readiness.pyx`.

Sources: epoll(7), and libuv's embedding interface (`uv_backend_fd` and `uv_backend_timeout`).
"""

from __future__ import annotations

import ctypes
import select
from typing import Any, Final

import uvloop.loop

# An event is `descriptor << FLAG_BITS | flags`. An error or a hangup sets both flags.
READABLE: Final = 1
WRITABLE: Final = 2
FLAG_BITS: Final = 2
# The event that means that one of uvloop's own descriptors is ready.
LOOP_EVENT: Final = 0
# Further ready sockets come first in the next call.
EVENTS_MAX: Final = 1024


class Readiness:
    """A level-triggered epoll set that contains the epoll set of a uvloop event loop."""

    def __init__(self, loop: Any) -> None:
        module: Any = uvloop.loop
        signature = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.py_object, ctypes.c_char_p)
        unwrap = signature(("PyCapsule_GetPointer", ctypes.pythonapi))
        self._loop = loop  # owns the memory behind the pointer
        self._pointer = ctypes.c_void_p(unwrap(module.libuv_get_loop_t_ptr(loop), None))
        self._libuv = ctypes.PyDLL(module.__file__)
        self._loop_descriptor = self._libuv.uv_backend_fd(self._pointer)
        self._epoll = select.epoll()
        self._epoll.register(self._loop_descriptor, select.EPOLLIN)

    def change(self, descriptor: int, before: int, flags: int) -> None:
        """Watch a descriptor for `flags` instead of `before`. Raise OSError if the kernel refuses."""
        mask = (select.EPOLLIN if flags & READABLE else 0) | (select.EPOLLOUT if flags & WRITABLE else 0)
        if not flags:
            self._epoll.unregister(descriptor)
        elif before:
            self._epoll.modify(descriptor, mask)
        else:
            self._epoll.register(descriptor, mask)

    def is_loop_due(self) -> bool:
        """Return whether uvloop has a callback to run, apart from those of its descriptors."""
        return not self._libuv.uv_backend_timeout(self._pointer)

    def wait(self, may_sleep: bool) -> list[int]:
        """Return the events, and update `loop.time()`. A sleep ends when uvloop's next timer is due."""
        self._libuv.uv_update_time(self._pointer)
        timeout_ms = self._libuv.uv_backend_timeout(self._pointer) if may_sleep else 0
        ready = self._epoll.poll(timeout_ms / 1000 if timeout_ms >= 0 else None, EVENTS_MAX)
        self._libuv.uv_update_time(self._pointer)
        return [
            LOOP_EVENT if descriptor == self._loop_descriptor else descriptor << FLAG_BITS | _flags(mask)
            for descriptor, mask in ready
        ]


def _flags(mask: int) -> int:
    return (READABLE if mask & ~select.EPOLLOUT else 0) | (WRITABLE if mask & ~select.EPOLLIN else 0)
