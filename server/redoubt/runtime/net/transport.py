"""One connected socket: reads for a receiver, and buffers the output that the kernel has not accepted.

The methods have the names and the meaning of asyncio's transports and protocols. `redoubt.runtime.net.poller`
explains why the server does not use those.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Callable
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.runtime.net.lingering import linger
from redoubt.runtime.net.output_queue import OutputQueue
from redoubt.runtime.net.poller import Poller, Watched
from redoubt.runtime.net.readiness import READABLE, WRITABLE
from redoubt.runtime.net.receiving import READ_BYTES, receive

# The limit on full reads, and on full writes, of one socket in one iteration. A replica that read less often
# than its master's clients together would fall behind.
CALLS_MAX: Final = 32
_receive: Final[Callable[[int], bytes | None]] = receive


@mypyc_attr(allow_interpreted_subclasses=True)
class Receiver:
    """Handles the events of a transport."""

    def connection_made(self, transport: Transport) -> None:
        """Handle the new connection, before any input."""

    def data_received(self, data: bytes) -> None:
        """Handle input."""

    def eof_received(self) -> bool:
        """Handle the end of the input. Return whether the connection stays open for output."""
        return False

    def outlives_reset(self) -> bool:
        """Handle a failed read or write. Return True to receive the rest of the input and its end."""
        return False

    def resume_writing(self) -> None:
        """Handle the kernel having accepted all buffered output."""

    def connection_lost(self, error: Exception | None) -> None:
        """Handle the end of the connection. This happens once, and never during `close` or `abort`."""


NOBODY: Final = Receiver()


class Transport(Watched):
    """Owns the non-blocking descriptor of a connection. `is_local` is set for a Unix socket."""

    def __init__(self, poller: Poller, descriptor: int, peer: str, local: str, is_local: bool) -> None:
        super().__init__(descriptor)
        self.poller = poller
        self.peer = peer
        self.local = local
        self.is_local = is_local
        self.receiver = NOBODY
        self.is_reading = True
        self.closes_when_sent = False
        self.is_ended = False
        self.has_peer_ended = False
        self.lingers = False  # Set by the receiver. After `close`, the socket waits for the peer's close.
        self.has_output_ended = False
        self.error: OSError | None = None
        self.unsent: OutputQueue | None = None  # An empty queue would take 700 bytes.

    def start(self, make: Callable[[], Receiver]) -> None:
        """Create the receiver, and start reading."""
        try:
            self.receiver = make()
            self.receiver.connection_made(self)
        except Exception:
            self.poller.reactor.fault(f"setting up the connection with {self.peer}")
            self.abort()
        self._follow()

    # Called by the receiver.

    def write(self, data: bytes) -> None:
        self.writelines([data])

    def writelines(self, pieces: list[bytes], sent_bytes: int = 0) -> None:
        """Send the pieces after all earlier output, without copying them.

        If there is no earlier output, the caller may have written the first `sent_bytes` itself.
        """
        if self.is_closing():
            return
        if self.unsent is None:
            unsent = OutputQueue()
            unsent.extend(pieces)
            unsent.discard(sent_bytes)
            self.unsent = unsent
            self._send(unsent)
        else:
            self.unsent.extend(pieces)

    def resume_writing_later(self) -> None:
        """Call the receiver's `resume_writing` in a later iteration, even if no output is buffered."""
        if self.unsent is None and not self.is_closing():
            self.unsent = OutputQueue()
            self._follow()

    def get_write_buffer_size(self) -> int:
        return 0 if self.unsent is None else self.unsent.size_bytes

    def pause_reading(self) -> None:
        self.is_reading = False
        self._follow()

    def pause_reading_briefly(self) -> None:
        """Like `pause_reading`, but without a system call unless more input arrives during the pause."""
        self.is_reading = False

    def resume_reading(self) -> None:
        self.is_reading = not self.is_closing()
        self._follow()

    def is_closing(self) -> bool:
        return self.closes_when_sent or self.is_ended

    def close(self) -> None:
        """Close after the kernel has accepted all output. Discard input, because the peer may send first."""
        self.closes_when_sent = True
        if self.unsent is None:
            if not self.is_ended:
                self.write_eof()
            self.abort()
        else:
            self.is_reading = True
            self._follow()

    def abort(self) -> None:
        """Close, and drop the buffered output."""
        if not self.is_ended:
            self.is_ended = True
            self.unsent = None
            self.poller.ended.append(self)
            self.pause_reading()

    def write_eof(self) -> None:
        """End the output now, ahead of the close, unless output is buffered.

        Closing a socket with unread input sends only a reset. Lettuce fails its commands after a reset, but
        sends them again after an orderly end.
        """
        if self.unsent is not None or self.has_peer_ended or self.is_local or self.descriptor < 0:
            return
        tcp = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 0, self.descriptor)
        try:
            tcp.shutdown(socket.SHUT_WR)
            self.has_output_ended = True
        except OSError:
            pass  # The peer has already reset the connection.
        finally:
            tcp.detach()

    # Called by the poller.

    def on_ready(self, flags: int) -> None:
        # Reading comes first, because a failed write ends the connection.
        if flags & READABLE:
            self._read()
        if flags & WRITABLE and self.unsent is not None:
            self._send(self.unsent)
            if not self.get_write_buffer_size() and not self.is_ended:
                self.receiver.resume_writing()
                if self.closes_when_sent:
                    self.close()

    def on_fault(self) -> None:
        self.abort()

    def release(self) -> None:
        # The server does not collect old reference cycles, such as this one and that of a traceback.
        receiver, self.receiver = self.receiver, NOBODY
        error, self.error = self.error, None
        descriptor, self.descriptor = self.descriptor, -1
        try:
            receiver.connection_lost(error)
        finally:
            if self.lingers and self.has_output_ended:
                linger(self.poller, descriptor)
            else:
                os.close(descriptor)

    def _read(self) -> None:
        for _ in range(CALLS_MAX):
            if not self.is_reading:
                self._follow()
                return
            try:
                data = _receive(self.descriptor)
            except OSError as error:
                if not self._survives(error):
                    return
                data = b""
            if data is None:
                return
            if len(data) == 0:
                self.has_peer_ended = True
                self.pause_reading()
                if not self.closes_when_sent and not self.receiver.eof_received():
                    self.close()
                return
            if not self.closes_when_sent:
                self.receiver.data_received(data)
            if len(data) < READ_BYTES:
                return

    def _send(self, unsent: OutputQueue) -> None:
        for _ in range(CALLS_MAX):
            try:
                taken = os.writev(self.descriptor, unsent.first_pieces())
            except BlockingIOError:
                break
            except OSError as error:
                self._survives(error)
                return
            unsent.discard(taken)
            if not unsent.size_bytes:
                self.unsent = None
                break
            if not isinstance(unsent.pieces[0], bytes):
                break  # The socket accepted only part of a piece, so it is full.
        self._follow()

    def _follow(self) -> None:
        """Watch for the events that the transport can handle now."""
        flags = (READABLE if self.is_reading else 0) | (0 if self.unsent is None else WRITABLE)
        try:
            self.poller.watch(self, flags)
        except OSError as error:
            self._fail(error)

    def _survives(self, error: OSError) -> bool:
        self.unsent = None
        if self.closes_when_sent or not self.receiver.outlives_reset():
            self._fail(error)
            return False
        self._follow()
        return True

    def _fail(self, error: OSError) -> None:
        self.error = error
        self.abort()
