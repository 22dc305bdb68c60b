"""`--pipe`: stream standard input to the server and count the replies.

The input is RESP or inline commands. Sending and receiving overlap, and a final ECHO of a random token
identifies the last reply. Errors are printed as they arrive. The exit code is 1 after any error, or if the
server sends nothing for --pipe-timeout seconds after the end of the input.

Source: the Redis documentation on bulk loading. The messages match redis-cli 7.0.
"""

from __future__ import annotations

import os
import secrets
import select
import stat
import sys
import time
from typing import Final

from redoubt.cli.options import Options
from redoubt.cli.progress import ProgressBar
from redoubt.resp.decoder import NEED_MORE
from redoubt.resp.replies import ErrorReply, ProtocolError, encode_command
from redoubt.toolkit.connection import WOULD_BLOCK, Client, LinkError

# At most this much input is buffered.
CHUNK_BYTES: Final = 1 << 18


class Transfer:
    """The unsent input and the reply counts of one run."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.outgoing = memoryview(b"")
        self.echo_token = secrets.token_bytes(20)
        self.is_read = False  # The input has ended, and the ECHO is queued.
        self.sent_bytes = 0
        self.errors = 0
        self.replies = 0
        self.is_complete = False

    def read_input(self) -> None:
        """Buffer the next chunk of input, or the final ECHO at end of input."""
        data = os.read(sys.stdin.fileno(), CHUNK_BYTES)
        if not data:
            self.is_read = True
            # CRLF terminates an unterminated last command. The server ignores an empty line.
            data = b"\r\n" + encode_command([b"ECHO", self.echo_token])
        self.outgoing = memoryview(data)

    def send(self) -> None:
        """Send as much as the socket accepts without blocking."""
        assert self.client.socket is not None
        self.client.socket.setblocking(False)
        try:
            sent = self.client.socket.send(self.outgoing)
        except OSError as error:
            if error.errno not in WOULD_BLOCK:
                raise self.client.disconnect(error.strerror or str(error)) from None
            sent = 0
        self.outgoing = self.outgoing[sent:]
        self.sent_bytes += sent

    def receive(self) -> None:
        """Count the replies that have arrived. Raises LinkError."""
        decoder = self.client.decoder
        while (data := self.client.receive_nowait()) is not None:
            decoder.feed(data)
        while not self.is_complete:
            try:
                reply = decoder.next()
            except ProtocolError as error:
                raise LinkError(f"Error reading replies from server: {error.text.decode()}") from None
            if reply is NEED_MORE:
                break
            if isinstance(reply, ErrorReply):
                print(reply.text.decode(errors="replace"), file=sys.stderr)
                self.errors += 1
            if reply == self.echo_token:
                self.is_complete = True
            else:
                self.replies += 1


def run(options: Options) -> int:
    """Send all input and return the exit code."""
    client = Client(options)
    client.connect()
    transfer = Transfer(client)
    with ProgressBar("Sending", input_bytes(), counts_bytes=True) as progress:
        is_complete = run_transfer(transfer, options.pipe_timeout_s, progress)
    if is_complete:
        print("Last reply received from server.")
    print(f"errors: {transfer.errors}, replies: {transfer.replies}")
    return 1 if transfer.errors else 0


def run_transfer(transfer: Transfer, timeout_s: float, progress: ProgressBar) -> bool:
    """Send and receive until the last reply. Return False on timeout."""
    sock = transfer.client.socket
    assert sock is not None
    is_sent = False
    active_at = time.monotonic()
    while not transfer.is_complete:
        if not transfer.outgoing and not transfer.is_read:
            transfer.read_input()
        readable, writable, _ = select.select([sock], [sock] if transfer.outgoing else [], [], 1.0)
        if readable:
            transfer.receive()
            active_at = time.monotonic()
        if writable:
            transfer.send()
            active_at = time.monotonic()
            progress.update(transfer.sent_bytes)
        if transfer.is_read and not transfer.outgoing and not is_sent:
            is_sent = True
            progress.print_line("All data transferred. Waiting for the last reply...")
        if is_sent and timeout_s and time.monotonic() - active_at > timeout_s:
            print(f"No replies for {timeout_s:g} seconds: exiting.", file=sys.stderr)
            transfer.errors += 1
            return False
    return True


def input_bytes() -> int:
    """Return the size of standard input if it is a file, else 0."""
    about = os.fstat(sys.stdin.fileno())
    return about.st_size if stat.S_ISREG(about.st_mode) else 0
