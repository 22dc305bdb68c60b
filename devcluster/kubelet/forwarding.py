"""Forward TCP connections to Pods, in place of kube-proxy and host ports.

`services.py` chooses a Pod for each connection to a Service. A `hostPort` always leads to one Pod.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import struct
from collections.abc import Callable
from typing import Final

from devcluster.kubelet.api import Object

LOG: Final = logging.getLogger("devcluster.forwarding")
RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)
BUFFER_HIGH_BYTES: Final = 1 << 20
Backend = tuple[str, int]


async def forward_host_ports(pod: Object, host_ip: str, pod_ip: str) -> None:
    """Forward a Pod's host ports until cancelled."""
    loop = asyncio.get_running_loop()
    servers = []
    try:
        for port in [one for each in pod["spec"]["containers"] for one in each.get("ports") or []]:
            if port.get("hostPort"):
                backend = (pod_ip, int(port["containerPort"]))
                address = port.get("hostIP") or host_ip
                made = loop.create_server(_front_of(backend), address, port["hostPort"])
                servers.append(await made)
        await loop.create_future()
    except OSError as refused:
        LOG.warning("a port of the node for pod %s: %s", pod["metadata"]["name"], refused)
    finally:
        for server in servers:
            server.close()


def _front_of(backend: Backend) -> Callable[[], asyncio.Protocol]:
    return lambda: Front(lambda: backend)


class Front(asyncio.Protocol):
    """The client's side of one forwarded connection."""

    def __init__(self, choose: Callable[[], Backend | None]) -> None:
        self._choose = choose
        self._waiting = bytearray()
        self._is_half_closed = False
        self.transport: asyncio.Transport
        self._back: _Back | None = None
        self._dial: asyncio.Task[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        transport.set_write_buffer_limits(high=BUFFER_HIGH_BYTES)
        if backend := self._choose():
            self._dial = asyncio.get_running_loop().create_task(self._connect(backend))
        else:
            self.reset()

    async def _connect(self, backend: Backend) -> None:
        try:
            _, back = await asyncio.get_running_loop().create_connection(lambda: _Back(self), *backend)
        except OSError:
            self.reset()
            return
        self._back = back
        if self._waiting:
            back.transport.write(bytes(self._waiting))
            self._waiting.clear()
        if self._is_half_closed:
            back.transport.write_eof()

    def reset(self) -> None:
        """Reset the connection, so that the client sees a refusal instead of a normal close."""
        if (raw := self.transport.get_extra_info("socket")) is not None:
            raw.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE)
        self.transport.abort()

    def data_received(self, data: bytes) -> None:
        if self._back:
            self._back.transport.write(data)
        else:
            self._waiting += data
            if len(self._waiting) > BUFFER_HIGH_BYTES:
                self.transport.pause_reading()

    def eof_received(self) -> bool:
        self._is_half_closed = True
        if self._back and self._back.transport.can_write_eof():
            self._back.transport.write_eof()
        return True

    def connection_lost(self, _: Exception | None) -> None:
        if self._back:
            self._back.transport.close()
        elif self._dial:
            self._dial.cancel()

    def pause_writing(self) -> None:
        if self._back:
            self._back.transport.pause_reading()

    def resume_writing(self) -> None:
        if self._back:
            self._back.transport.resume_reading()


class _Back(asyncio.Protocol):
    """The pod's side of one forwarded connection."""

    def __init__(self, front: Front) -> None:
        self._front = front
        self.transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        transport.set_write_buffer_limits(high=BUFFER_HIGH_BYTES)
        if self._front.transport.is_closing():
            transport.abort()
        else:
            self._front.transport.resume_reading()

    def data_received(self, data: bytes) -> None:
        self._front.transport.write(data)

    def eof_received(self) -> bool:
        if self._front.transport.can_write_eof():
            self._front.transport.write_eof()
        return True

    def connection_lost(self, failure: Exception | None) -> None:
        # A broken pipe means that the Pod ended the connection in order before a write reached it.
        if isinstance(failure, BrokenPipeError):
            self._front.transport.write_eof()
            self._front.transport.close()
        elif failure:
            self._front.reset()
        else:
            self._front.transport.close()

    def pause_writing(self) -> None:
        self._front.transport.pause_reading()

    def resume_writing(self) -> None:
        self._front.transport.resume_reading()
