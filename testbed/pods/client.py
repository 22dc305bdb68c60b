"""A client that sends encoded pipelines and returns the replies undecoded.

The client shares a few cores with the servers, and decoding every reply would make the client the bottleneck.
Callers compare the raw replies with the expected bytes, and decode only after a difference.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from redoubt.resp.decoder import NEED_MORE, ReplyDecoder
from redoubt.resp.replies import ErrorReply, encode_command
from testbed.processes import Connection, as_bytes

Word = bytes | str | int

# The reply to this command marks the end of a pipeline. No value contains the text.
END_COMMAND: Final = encode_command([b"ECHO", b"end of pipeline"])
END_REPLY: Final = b"$15\r\nend of pipeline\r\n"
# Enough of a reply to hold any error message.
HEAD_BYTES: Final = 1024


class Violation(Exception):
    """A server broke a guarantee that a campaign or a test checks."""


def encode(*words: Word) -> bytes:
    """Encode one command."""
    return encode_command([as_bytes(word) for word in words])


def decode(raw: bytes) -> list[Any]:
    """Decode complete replies."""
    decoder = ReplyDecoder()
    decoder.feed(raw)
    return list(iter(decoder.next, NEED_MORE))


def has_error(raw: bytes) -> bool:
    """Return whether raw replies contain an error. The values must not contain line breaks."""
    return raw.startswith(b"-") or b"\r\n-" in raw


class Client(Connection):
    """A connection that adds raw pipelines and commands that must succeed."""

    def must(self, *words: Word) -> Any:
        """Run one command and return its reply. An error reply is a violation."""
        reply = self.ask(*words)
        if isinstance(reply, ErrorReply):
            command = b" ".join(as_bytes(word)[:40] for word in words[:4])
            raise Violation(f"{command.decode(errors='replace')} failed: {reply.text.decode()}")
        return reply

    def info(self, *sections: str) -> dict[str, str]:
        lines = self.must("INFO", *sections).decode().splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def exchange(self, commands: bytes) -> bytes:
        """Run a pipeline and return its raw replies."""
        self.begin(commands)
        return self.finish()

    def exchange_lines(self, commands: Sequence[bytes]) -> list[bytes]:
        """Run encoded commands with status or integer replies. An error reply is a violation."""
        self.send(b"".join(commands))
        raw = b""
        while raw.count(b"\n") < len(commands):
            raw += self.receive()
        if has_error(raw):
            error = next(line for line in raw.splitlines() if line.startswith(b"-"))
            raise Violation(f"a pipelined command failed: {error[1:].decode(errors='replace')}")
        return raw.splitlines()

    def begin(self, commands: bytes) -> None:
        """Send a pipeline. `finish` or `discard` reads the replies."""
        self.send(commands + END_COMMAND)

    def finish(self) -> bytes:
        raw = bytearray()
        while not raw.endswith(END_REPLY):
            raw += self.receive()
        return bytes(raw[: -len(END_REPLY)])

    def discard(self) -> bytes:
        """Read replies of any size, and return only their start. A closed connection ends the replies."""
        head = tail = b""
        try:
            while tail != END_REPLY:
                data = self.receive()
                head += data[: HEAD_BYTES - len(head)]
                tail = (tail + data[-len(END_REPLY) :])[-len(END_REPLY) :]
        except ConnectionError:
            return head if head.startswith(b"-") else b""
        return head
