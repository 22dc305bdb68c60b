"""Run user commands on one connection, track the connection's state and print the replies.

The prompt, piped input, single commands and --eval all use a Session. Its ConnectionState ensures that no
command runs without the state that earlier commands set up. A reconnect restores the login, the database and
the settings. MULTI and WATCH cannot be restored, so the rest of the affected transaction is not sent.

A Session listens after SUBSCRIBE and MONITOR until Ctrl-C, and expects no reply while CLIENT REPLY suppresses
replies.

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
from redoubt.resp.replies import OK, ErrorReply, Push
from redoubt.toolkit.connection import Client, LinkError

SUBSCRIBING: Final = (b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE")
UNSUBSCRIBING: Final = (b"UNSUBSCRIBE", b"PUNSUBSCRIBE", b"SUNSUBSCRIBE")
# How long to wait for an error after CLIENT REPLY OFF. Success has no reply.
REFUSAL_S_MAX: Final = 0.1
# A MONITOR line holds a whole command, and escaping turns one byte into as many as four.
MONITOR_LINE_BYTES_MAX: Final = 1 << 30
# These commands change the connection. A new connection repeats the last command of each name.
SETTINGS: Final = (
    "READONLY",
    "CLIENT SETNAME",
    "CLIENT SETINFO LIB-NAME",
    "CLIENT SETINFO LIB-VER",
    "CLIENT CAPA",
    "CLIENT NO-EVICT",
    "CLIENT NO-TOUCH",
    "CLIENT IMPORT-SOURCE",
    "CLIENT TRACKING",
    "REDOUBT NOWAIT",
    "REDOUBT RESERVE",
)
# These settings apply only to the next command.
SINGLE_USE_SETTINGS: Final = ("ASKING", "CLIENT CACHING")
STATE_COMMANDS: Final = ("AUTH", "SELECT", "HELLO", "RESET", "READWRITE", *SETTINGS, *SINGLE_USE_SETTINGS)
STATE_WORDS_MAX: Final = 3  # The longest name in STATE_COMMANDS has this many words.
# Stands in for a reply that was lost or suppressed. Later commands rely on the success of the command.
ASSUMED_OK: Final = object()
TRANSACTION_LOST: Final = (
    "Error: Command not sent, because the transaction lost its connection or its WATCH. "
    "After EXEC or DISCARD, start the transaction again."
)


class Session:
    """A client, the state of its connection, and the server's command docs."""

    def __init__(self, options: Options, is_interactive: bool = False) -> None:
        self.options = options
        self.client = Client(options)
        self.client.is_interactive = is_interactive
        self.client.on_push = self.show_push
        self.state = ConnectionState(self.client)
        self.docs = CommandDocs()
        self.has_docs = False
        self.shows_hints = True  # `:set hints` and `:set nohints` change this.

    @property
    def prompt(self) -> str:
        """The prompt text: `host:port[db](TX)> `."""
        if self.client.socket is None:
            return "not connected> "
        database = f"[{self.state.database}]" if self.state.database else ""
        return f"{self.client.address}{database}{'(TX)' if self.state.in_transaction else ''}> "

    def load_docs(self) -> None:
        """Load COMMAND DOCS once, as soon as the connection can reply. Raises LinkError."""
        if not (self.has_docs or self.state.in_transaction or self.state.is_reply_off or self.state.skips):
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
            try:
                self.prepare(words)
                is_ok = self.run_once(words) and is_ok
            except LinkError, KeyboardInterrupt:
                self.state.abandon(words)
                raise
            if self.options.interval_s:
                time.sleep(self.options.interval_s)
        return is_ok

    def prepare(self, words: list[bytes]) -> None:
        """Reconnect if necessary. Raises LinkError if the command would run without its connection state."""
        client, state, name = self.client, self.state, words[0].upper()
        was_intact = state.in_transaction and not state.is_transaction_lost
        is_closed = client.is_closed_by_server()
        if is_closed and was_intact:
            raise LinkError("Error: Server closed the connection")
        if state.is_transaction_lost:
            if name == b"DISCARD" and len(words) == 1:
                return
            if name not in (b"RESET", b"HELP", b"?"):
                raise LinkError(TRANSACTION_LOST)
        if state.is_watch_lost and name == b"MULTI":
            raise LinkError(TRANSACTION_LOST)
        if is_closed or client.unrestored:
            client.connect()
        if not state_name(words):  # A state command may correct the refused state.
            client.check_restored()

    def run_once(self, words: list[bytes]) -> bool:
        """Run a command once. Return False after an error reply."""
        name = words[0].upper()
        if name in (b"HELP", b"?"):
            self.load_docs()
            topic = [decode(word) for word in words[1:]]
            print(help_text(self.docs, topic, sys.stdout.isatty()), flush=True)
            return True
        state = self.state
        if state.is_transaction_lost and name == b"DISCARD":  # The server has nothing left to discard.
            state.track(words, OK)
            return self.show(OK, words)
        if not state.in_transaction:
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
        elif state.skips or (state.is_reply_off and name != b"RESET"):  # RESET turns replies on.
            state.skips = max(0, state.skips - 1)
            self.client.send(words)
            state.track(words, ASSUMED_OK)
        else:
            return self.run_with_reply(words)
        return True

    def run_with_reply(self, words: list[bytes]) -> bool:
        """Run a command that has exactly one reply."""
        try:
            reply = self.execute(words)
        except LinkError:
            if words[0].upper() in (b"QUIT", b"SHUTDOWN"):
                return True
            raise
        self.state.track(words, reply)
        return self.show(reply, words)

    def execute(self, words: list[bytes]) -> Any:
        """Return the reply to a command. Follow a redirection unless that would split a transaction."""
        state = self.state
        if not state.in_transaction:
            return self.client.execute(words)
        if state.is_watching or not state.is_transaction_empty or words[0].upper() in (b"EXEC", b"RESET"):
            return self.client.exchange(words)  # After MOVED or ASK, the server aborts EXEC.
        reply = self.client.execute(words, starts_transaction=True)
        state.is_transaction_lost = False  # A redirection has repeated MULTI on the new connection.
        return reply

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
            self.client.connect()
            return True

    def run_client_reply(self, words: list[bytes]) -> None:
        """Run CLIENT REPLY. Only ON has a reply."""
        mode, state = words[2].upper(), self.state
        self.client.send(words)
        if mode not in (b"OFF", b"SKIP") or state.in_transaction:
            state.is_reply_off = False if mode == b"ON" else state.is_reply_off
            if not state.is_reply_off:
                reply = self.client.read_reply()
                state.track(words, reply)
                self.show(reply, words)
        elif self.client.is_readable(REFUSAL_S_MAX):
            self.show(self.client.read_reply(), words)
        elif mode == b"OFF":
            state.is_reply_off = True
        else:
            state.skips = 1


class ConnectionState:
    """The state that the user has set up. The client holds the part that a reconnect restores."""

    def __init__(self, client: Client) -> None:
        self.client = client
        client.on_close = self.lose_connection
        self.in_transaction = False  # From MULTI to EXEC or DISCARD, even if the connection is lost.
        self.is_transaction_empty = True
        self.is_transaction_lost = False
        self.queued_count = 0
        self.queued_changes: dict[int, list[bytes]] = {}  # State commands, by position in the transaction.
        self.is_watching = False
        self.is_watch_lost = False
        self.is_reply_off = False  # CLIENT REPLY OFF
        self.skips = 0  # The number of replies that CLIENT REPLY SKIP suppresses.

    @property
    def database(self) -> int:
        """The database of the next command, which a queued SELECT changes too."""
        for words in reversed(self.queued_changes.values()):
            if state_name(words) == "SELECT" and len(words) == 2 and words[1].isdigit():
                return int(words[1])
        return self.client.database

    def lose_connection(self) -> None:
        """Record the state that ends with a connection. The client calls this whenever a socket closes."""
        self.is_transaction_lost = self.in_transaction
        self.is_watch_lost = self.is_watching
        self.is_reply_off = False
        self.skips = 0

    def abandon(self, words: list[bytes]) -> None:
        """Close the connection after an unanswered command, and keep the state that the command asked for."""
        self.client.close()
        self.track(words, ASSUMED_OK)
        self.lose_connection()

    def track(self, words: list[bytes], reply: Any) -> None:
        """Record how a command changed the connection state."""
        name = words[0].upper()
        self.is_transaction_empty = not self.in_transaction
        for setting in SINGLE_USE_SETTINGS:
            self.client.settings.pop(setting, None)
        if name == b"EXEC" and self.in_transaction:
            self.apply_queued(reply)
            self.end_transaction()
        elif isinstance(reply, ErrorReply):
            return
        elif name == b"RESET" and len(words) == 1:
            self.reset()
        elif not self.in_transaction:
            self.apply(words)
        elif name == b"DISCARD" and len(words) == 1:
            self.end_transaction()
        else:
            if state_name(words):
                self.queued_changes[self.queued_count] = words
            self.queued_count += 1

    def apply_queued(self, reply: Any) -> None:
        """Record the queued state commands that succeeded, given the reply to EXEC."""
        for position, words in self.queued_changes.items():
            has_reply = isinstance(reply, list) and position < len(reply)
            if reply is ASSUMED_OK or (has_reply and not isinstance(reply[position], ErrorReply)):
                self.apply(words)

    def end_transaction(self) -> None:
        self.in_transaction = self.is_transaction_lost = self.is_watching = self.is_watch_lost = False
        self.queued_count = 0
        self.queued_changes = {}

    def reset(self) -> None:
        """Forget all state, as the server does for RESET."""
        self.end_transaction()
        self.is_reply_off = False
        client = self.client
        client.database = client.protocol = 0
        client.credentials, client.settings, client.required, client.unrestored = [], {}, set(), []

    def apply(self, words: list[bytes]) -> None:
        """Record a successful command. The arguments can be invalid if the success is only assumed."""
        command, name, client = words[0].upper(), state_name(words), self.client
        if command == b"MULTI":
            self.in_transaction = True
        elif command == b"WATCH":
            self.is_watching = True
        elif command == b"UNWATCH":
            self.is_watching = self.is_watch_lost = False
        elif name == "SELECT" and len(words) == 2 and words[1].isdigit():
            client.database = int(words[1])
        elif name == "AUTH":
            client.credentials = words
        elif name == "HELLO" and len(words) > 1 and words[1].isdigit():
            self.apply_hello(words)
        elif name == "READWRITE":
            client.settings.pop("READONLY", None)
        elif name in SETTINGS or name in SINGLE_USE_SETTINGS:
            client.settings[name] = words
        else:
            return
        if name:
            client.required.add(name)

    def apply_hello(self, words: list[bytes]) -> None:
        """Record the protocol, and the options AUTH and SETNAME."""
        self.client.protocol = int(words[1])
        position = 2
        while position < len(words):
            if words[position].upper() == b"AUTH":
                self.apply(words[position : position + 3])
                position += 3
            else:
                self.apply([b"CLIENT", *words[position : position + 2]])
                position += 2


def state_name(words: list[bytes]) -> str:
    """Return the command's name in STATE_COMMANDS, or an empty string for any other command."""
    name = ""
    for word in words[:STATE_WORDS_MAX]:
        name += word.upper().decode(errors="replace")
        if name in STATE_COMMANDS:
            return name
        if name not in ("CLIENT", "CLIENT SETINFO", "REDOUBT"):
            break
        name += " "
    return ""


def read_line(line: bytes) -> tuple[list[bytes] | None, int]:
    """Split a line into arguments (None for unbalanced quotes) and a repeat count (`5 INCR x`)."""
    words = split_words(line)
    if words and len(words) > 1 and words[0].isdigit():
        return words[1:], int(words[0])
    return words, 1
