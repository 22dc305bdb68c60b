"""Serve `kubectl exec`.

The first byte of a message is its channel: 0 stdin, 1 stdout, 2 stderr, 3 the final status, 4 the terminal
size. In protocol version 5, channel 255 closes the channel in the second byte. A WebSocket carries these
messages directly, and SPDY has one stream per channel. See "v5.channel.k8s.io" in KEP 4006.
"""

from __future__ import annotations

import asyncio
import fcntl
import json
import os
import signal
import struct
import subprocess
import termios
from collections import deque
from typing import Any, Final

from aiohttp import web

from devcluster.kubelet.process import ContainerProcess
from devcluster.kubelet.spdy import PING, SYN_REPLY, SYN_STREAM, Frame, Framing
from devcluster.kubelet.upgrades import Connection, accept_spdy, accept_websocket, is_websocket

STDIN, STDOUT, STDERR, ERROR, RESIZE, CLOSE = 0, 1, 2, 3, 4, 255
PROTOCOLS: Final = ("v5.channel.k8s.io", "v4.channel.k8s.io")
STREAM_TYPES: Final = {"stdin": STDIN, "stdout": STDOUT, "stderr": STDERR, "error": ERROR, "resize": RESIZE}
CHUNK: Final = 32 << 10


async def serve_exec(request: web.Request, process: ContainerProcess) -> web.StreamResponse:
    """Run the requested command in the container, connected to the client."""
    asked = request.query
    has_input, has_output, has_errors, is_terminal = (
        asked.get(name) in ("1", "true") for name in ("input", "output", "error", "tty")
    )
    if is_websocket(request):
        socket = await accept_websocket(request, PROTOCOLS)
    else:
        socket = _SpdyChannels(accept_spdy(request, PROTOCOLS[-1]))
        # The status always has a stream. A terminal has a resize stream instead of stderr.
        await socket.wait_for_streams(1 + has_input + has_output + (has_errors or is_terminal))
    command = process.entering(asked.getall("command", []))
    session = _Session(socket)
    status = await session.run(command, process.spec.environment, has_input, is_terminal)
    await socket.send(bytes([ERROR]) + json.dumps(_outcome(status)).encode())
    return await socket.close()


class _SpdyChannels:
    """Translates between the streams of SPDY and the messages of the WebSocket protocol."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._framing = Framing()
        self._channels: dict[int, int] = {}  # By stream ID.
        self._messages: deque[bytes] = deque()

    async def wait_for_streams(self, count: int) -> None:
        while len(self._channels) < count and await self._read():
            pass

    async def receive(self) -> bytes:
        while not self._messages and await self._read():
            pass
        return self._messages.popleft() if self._messages else b""

    async def send(self, data: bytes) -> None:
        for stream in [stream for stream, channel in self._channels.items() if channel == data[0]]:
            await self._send(Frame(stream, data=data[1:]))

    async def close(self) -> web.StreamResponse:
        for stream in self._channels:
            await self._send(Frame(stream, is_last=True))
        return await self._connection.close()

    async def _read(self) -> bool:
        data = await self._connection.receive()
        for frame in self._framing.feed(data):
            if frame.kind == SYN_STREAM:
                headers = {name.lower(): value for name, value in frame.headers.items()}
                self._channels[frame.stream] = STREAM_TYPES[headers["streamtype"]]
                await self._send(Frame(frame.stream, SYN_REPLY))
            elif frame.kind == PING:
                await self._send(frame)
            elif not frame.kind and (channel := self._channels.get(frame.stream)) is not None:
                if frame.data:
                    self._messages.append(bytes([channel]) + frame.data)
                if frame.is_last:
                    self._messages.append(bytes([CLOSE, channel]))
        return bool(data)

    async def _send(self, frame: Frame) -> None:
        await self._connection.send(self._framing.pack(frame))


class _Session:
    def __init__(self, socket: Connection) -> None:
        self._socket = socket
        self._terminal: int | None = None

    async def run(
        self, command: list[str], environment: dict[str, str], has_input: bool, is_terminal: bool
    ) -> int:
        """Return the exit status of the command."""
        if is_terminal:
            return await self._run_on_terminal(command, environment)
        process = await asyncio.create_subprocess_exec(
            *command,
            stdin=subprocess.PIPE if has_input else subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=environment,
            start_new_session=True,
        )
        assert process.stdout and process.stderr
        outputs = [
            asyncio.create_task(self._copy_out(process.stdout, STDOUT)),
            asyncio.create_task(self._copy_out(process.stderr, STDERR)),
        ]
        receiver = asyncio.create_task(self._receive(process.stdin))
        try:
            await self._until_ended(process, receiver)
            await asyncio.gather(*outputs, return_exceptions=True)
        finally:
            for task in (*outputs, receiver):
                task.cancel()
        return process.returncode or 0

    async def _run_on_terminal(self, command: list[str], environment: dict[str, str]) -> int:
        controlling, controlled = os.openpty()
        self._terminal = controlling
        process = await asyncio.create_subprocess_exec(
            *["setsid", "--ctty", "--wait", *command],
            stdin=controlled,
            stdout=controlled,
            stderr=controlled,
            env={"TERM": "xterm"} | environment,
        )
        os.close(controlled)
        output = asyncio.create_task(self._copy_terminal(controlling))
        receiver = asyncio.create_task(self._receive(None))
        try:
            await self._until_ended(process, receiver)
            await asyncio.wait({output}, timeout=1)
        finally:
            output.cancel()
            receiver.cancel()
            os.close(controlling)
        return process.returncode or 0

    async def _until_ended(self, process: asyncio.subprocess.Process, receiver: asyncio.Task[None]) -> None:
        """Wait for the process, and kill it if the client disconnects first."""
        ended = asyncio.create_task(process.wait())
        await asyncio.wait({ended, receiver}, return_when=asyncio.FIRST_COMPLETED)
        if not ended.done():
            try:
                os.killpg(process.pid, signal.SIGKILL)
            except ProcessLookupError:
                process.kill()
        await ended

    async def _copy_out(self, stream: asyncio.StreamReader, channel: int) -> None:
        while chunk := await stream.read(CHUNK):
            await self._socket.send(bytes([channel]) + chunk)

    async def _copy_terminal(self, descriptor: int) -> None:
        loop = asyncio.get_running_loop()
        readable = asyncio.Event()
        loop.add_reader(descriptor, readable.set)
        try:
            while True:
                await readable.wait()
                readable.clear()
                try:
                    chunk = os.read(descriptor, CHUNK)
                except OSError:  # The last process has closed the terminal.
                    return
                await self._socket.send(bytes([STDOUT]) + chunk)
        finally:
            loop.remove_reader(descriptor)

    async def _receive(self, into: asyncio.StreamWriter | None) -> None:
        """Handle messages until the client disconnects."""
        while message := await self._socket.receive():
            channel, data = message[0], message[1:]
            if channel == STDIN and self._terminal is not None:
                os.write(self._terminal, data)
            elif channel == STDIN and into:
                into.write(data)
                try:
                    await into.drain()
                except ConnectionError:
                    pass  # The command does not read its input.
            elif channel == CLOSE and data[:1] == bytes([STDIN]) and into:
                into.close()
            elif channel == RESIZE and self._terminal is not None:
                size = json.loads(data)
                packed = struct.pack("HHHH", size.get("Height", 24), size.get("Width", 80), 0, 0)
                fcntl.ioctl(self._terminal, termios.TIOCSWINSZ, packed)


def _outcome(status: int) -> dict[str, Any]:
    if status == 0:
        return {"metadata": {}, "status": "Success"}
    if status < 0:  # A container runtime reports a signal as a shell does.
        status = 128 - status
    return {
        "metadata": {},
        "status": "Failure",
        "reason": "NonZeroExitCode",
        "message": f"command terminated with non-zero exit code: exit status {status}",
        "details": {"causes": [{"reason": "ExitCode", "message": str(status)}]},
    }
