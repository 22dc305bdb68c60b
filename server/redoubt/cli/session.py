"""Run user commands on one connection, track the connection's state and print the replies.

The prompt, piped input, single commands and --eval all use a Session. It tracks SELECT, MULTI, AUTH, HELLO
and RESET, so that the prompt is accurate and a reconnect restores the state. It listens after SUBSCRIBE and
MONITOR until Ctrl-C, and expects no reply while CLIENT REPLY suppresses replies.

Source: redis-cli 7.0, and the Redis documentation on CLIENT REPLY and Pub/Sub.
"""

from __future__ import annotations

import sys
import time
from typing import Any, Final

from redoubt.cli.command_docs import CommandDocs
from redoubt.cli.command_help import help_text
from redoubt.cli.options import Options, OutputFormat
from redoubt.cli.output import decode, encode, format_reply, render
from redoubt.resp.inline import split_words
from redoubt.resp.replies import ErrorReply, NullArray, Push
from redoubt.toolkit.connection import Client, LinkError

SUBSCRIBING: Final = (b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE")
UNSUBSCRIBING: Final = (b"UNSUBSCRIBE", b"PUNSUBSCRIBE", b"SUNSUBSCRIBE")
# How long to wait for an error after CLIENT REPLY OFF. Success has no reply.
REFUSAL_S_MAX: Final = 0.1
# A MONITOR line holds a whole command, and escaping turns one byte into as many as four.
MONITOR_LINE_BYTES_MAX: Final = 1 << 30


class Session:
    """A client, the state of its connection, and the server's command docs."""

    def __init__(self, options: Options, is_interactive: bool = False) -> None:
        self.options = options
        self.client = Client(options)
        self.client.is_interactive = is_interactive
        self.client.on_push = self.show_push
        self.in_transaction = False
        self.database_before = 0  # The database to restore if the transaction does not run.
        self.is_reply_off = False  # CLIENT REPLY OFF
        self.skips = 0  # The number of replies that CLIENT REPLY SKIP suppresses.
        self.docs = CommandDocs()
        self.has_docs = False
        self.shows_hints = True  # `:set hints` and `:set nohints` change this.

    @property
    def prompt(self) -> str:
        """The prompt text: `host:port[db](TX)> `."""
        if self.client.socket is None:
            return "not connected> "
        database = f"[{self.client.database}]" if self.client.database else ""
        return f"{self.client.address}{database}{'(TX)' if self.in_transaction else ''}> "

    def connect(self) -> None:
        """Reconnect and reset the connection state. Raises LinkError."""
        self.in_transaction = self.is_reply_off = False
        self.skips = 0
        self.client.connect()

    def load_docs(self) -> None:
        """Load COMMAND DOCS once, as soon as the connection can reply. Raises LinkError."""
        if not (self.has_docs or self.in_transaction or self.is_reply_off or self.skips):
            self.has_docs = True  # Do not retry: servers before 7.0 have no docs.
            self.docs = CommandDocs(self.client.exchange([b"COMMAND", b"DOCS"]))

    def run(self, words: list[bytes], repeat: int = 1) -> bool:
        """Run a command `repeat` times (-1: forever) and print the replies. Return False after an error.

        A connection that the server has closed is replaced before sending. A sent command is never resent,
        because it may have run. Raises LinkError.
        """
        is_ok = True
        while repeat:
            repeat -= repeat > 0
            if self.client.is_closed_by_server():
                if self.in_transaction:  # The queued commands are lost, so the rest must not run alone.
                    self.in_transaction = False
                    raise LinkError("Error: Server closed the connection")
                self.connect()
            is_ok = self.run_once(words) and is_ok
            if self.options.interval_s:
                time.sleep(self.options.interval_s)
        return is_ok

    def run_once(self, words: list[bytes]) -> bool:
        """Run a command once. Return False after an error reply."""
        name = words[0].upper()
        if name in (b"HELP", b"?"):
            self.load_docs()
            topic = [decode(word) for word in words[1:]]
            print(help_text(self.docs, topic, sys.stdout.isatty()), flush=True)
            return True
        if not self.in_transaction:
            if name == b"MONITOR" or name in SUBSCRIBING:
                return self.listen(words)
            if name in (b"SYNC", b"PSYNC"):
                from redoubt.cli.replica import print_stream

                print("Entering replica output mode...  (press Ctrl-C to quit)")
                print_stream(self.client)
                return True
            if name in UNSUBSCRIBING:
                self.client.send(words)
                for _ in words[1:] or words:  # Each channel gets one reply.
                    self.show(self.client.read(), words)
                return True
        if name == b"CLIENT" and len(words) == 3 and words[1].upper() == b"REPLY":
            self.run_client_reply(words)
        elif self.is_reply_off or self.skips:
            self.skips = max(0, self.skips - 1)
            self.client.send(words)
        else:
            return self.run_with_reply(words)
        return True

    def run_with_reply(self, words: list[bytes]) -> bool:
        """Run a command that has exactly one reply."""
        try:
            reply = self.client.execute(words)
        except LinkError:
            self.in_transaction = False
            if words[0].upper() in (b"QUIT", b"SHUTDOWN"):
                return True
            raise
        is_ok = self.show(reply, words)
        self.track_state(words, reply)
        return is_ok

    def show(self, reply: Any, words: list[bytes]) -> bool:
        """Print a reply and return False for an error. With -e, a non-interactive error goes to stderr."""
        is_error = isinstance(reply, ErrorReply)
        if is_error and self.options.fails_on_error and not self.client.is_interactive:
            sys.stderr.write(decode(reply.text) + "\n")
        else:
            self.write(format_reply(reply, self.options, words))
        return not is_error

    def write(self, text: bytes) -> None:
        """Write to standard output and flush."""
        sys.stdout.flush()
        sys.stdout.buffer.write(text)
        sys.stdout.buffer.flush()

    def show_push(self, push: Push) -> None:
        """Print an out-of-band push, unless --show-pushes is off."""
        if not self.options.shows_pushes:
            return
        name, *rest = push.items
        if name == b"invalidate" and len(rest) == 1:
            keys = [decode(key) for key in rest[0]] if isinstance(rest[0], list) else []
            shown = ", ".join(f"'{key}'" for key in keys)
            self.write(encode(f"-> invalidate: {shown}\n"))
        else:
            self.write(encode(render(push) + "\n"))

    def listen(self, words: list[bytes]) -> bool:
        """Print SUBSCRIBE or MONITOR messages until Ctrl-C, which also closes the connection."""
        if words[0].upper() != b"MONITOR" and self.options.output_format is not OutputFormat.RAW:
            print("Reading messages... (press Ctrl-C to quit)", flush=True)
        self.client.send(words)
        self.client.decoder.line_bytes_max = MONITOR_LINE_BYTES_MAX
        try:
            while self.show(self.client.read(), words):
                pass
            return False
        except KeyboardInterrupt:
            if not self.client.is_interactive:
                raise
            print()
            self.connect()
            return True

    def run_client_reply(self, words: list[bytes]) -> None:
        """Run CLIENT REPLY. Only ON has a reply."""
        mode = words[2].upper()
        self.client.send(words)
        if mode not in (b"OFF", b"SKIP") or self.in_transaction:
            self.is_reply_off = False if mode == b"ON" else self.is_reply_off
            if not self.is_reply_off:
                self.show(self.client.read_reply(), words)
        elif self.client.is_readable(REFUSAL_S_MAX):
            self.show(self.client.read_reply(), words)
        elif mode == b"OFF":
            self.is_reply_off = True
        else:
            self.skips = 1

    def track_state(self, words: list[bytes], reply: Any) -> None:
        """Record how a command changed the connection state."""
        name = words[0].upper()
        client = self.client
        is_error = isinstance(reply, ErrorReply)
        if name in (b"EXEC", b"DISCARD") and self.in_transaction:
            self.in_transaction = False
            if name == b"DISCARD" or is_error or reply is None or isinstance(reply, NullArray):
                client.database = self.database_before
        if is_error:
            return
        if name == b"SELECT" and words[1].isdigit():
            client.database = int(words[1])
        elif name == b"MULTI":
            self.in_transaction = True
            self.database_before = client.database
        elif name == b"AUTH":
            client.credentials = words
        elif name == b"HELLO" and len(words) > 1:
            client.protocol = int(words[1])
            if b"AUTH" in (upper := [word.upper() for word in words]):
                index = upper.index(b"AUTH")
                client.credentials = [b"AUTH", *words[index + 1 : index + 3]]
        elif name == b"RESET":
            self.in_transaction = False
            client.database = client.protocol = 0


def read_line(line: bytes) -> tuple[list[bytes] | None, int]:
    """Split a line into arguments (None for unbalanced quotes) and a repeat count (`5 INCR x`)."""
    words = split_words(line)
    if words and len(words) > 1 and words[0].isdigit():
        return words[1:], int(words[0])
    return words, 1
