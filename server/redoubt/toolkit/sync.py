"""Receive a snapshot from a master, as a replica does in a full sync.

`begin` sends SYNC, as redis-cli does, and returns how the snapshot is delimited. After `psync` or
`request_snapshot`, call `read_announcement` for the same result. `payload` yields the snapshot's bytes and
leaves the start of the replication stream in the decoder.

Source: the Redis documentation on replication.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from redoubt.toolkit.connection import Client, LinkError

EOF_MARK_BYTES: Final = 40  # A diskless snapshot ends with the mark that the master announced.


class Snapshot:
    """The framing of a snapshot: a size in bytes, or an EOF mark."""

    def __init__(self, size_bytes: int, eof_mark: bytes) -> None:
        self.size_bytes = size_bytes
        self.eof_mark = eof_mark


@dataclass(frozen=True, slots=True)
class PsyncReply:
    """A parsed +CONTINUE or +FULLRESYNC reply."""

    continues: bool
    replid: str
    offset: int


class PsyncRefused(LinkError):
    """The server answered PSYNC with `line` instead of a sync. The connection is closed."""

    def __init__(self, line: str) -> None:
        super().__init__(f"PSYNC with master failed: {line}")
        self.line = line


def request_snapshot(client: Client, *capabilities: bytes) -> PsyncReply:
    """Request a snapshot without the replication stream. Raises PsyncRefused or another LinkError."""
    announce(client, b"eof", *capabilities)
    client.exchange([b"REPLCONF", b"rdb-only", b"1"])
    return psync(client)


def announce(client: Client, *capabilities: bytes) -> None:
    """Send each capability with REPLCONF, and ignore the error reply of an old server. Raises LinkError."""
    for capability in capabilities:
        client.exchange([b"REPLCONF", b"capa", capability])


def psync(client: Client, position: tuple[str, int] | None = None) -> PsyncReply:
    """Request the stream after a replication ID and offset, or a full sync without a position.

    Raises PsyncRefused or another LinkError.
    """
    words = [b"?", b"-1"] if position is None else [position[0].encode(), b"%d" % (position[1] + 1)]
    client.send([b"PSYNC", *words])
    line = read_line(client)
    answer = line.split()
    if answer and answer[0] == "+CONTINUE" and position is not None:
        replid, offset = position
        return PsyncReply(True, answer[1] if len(answer) > 1 else replid, offset)
    if len(answer) > 2 and answer[0] == "+FULLRESYNC":
        return PsyncReply(False, answer[1], int(answer[2]))
    client.close()
    raise PsyncRefused(line)


def begin(client: Client) -> Snapshot:
    """Send SYNC and wait for the snapshot's announcement. Raises LinkError."""
    client.send_bytes(b"SYNC\r\n")
    return read_announcement(client)


def read_announcement(client: Client) -> Snapshot:
    """Read the line that announces a snapshot. Raises LinkError for any other line."""
    line = read_line(client)
    if line.startswith("$EOF:"):
        return Snapshot(0, line[5:].encode())
    if not line.startswith("$") or not line[1:].isdigit():
        raise LinkError(f"SYNC with master failed: {line}")
    return Snapshot(int(line[1:]), b"")


def read_line(client: Client) -> str:
    """Read one line, skipping the master's keepalive newlines. Raises LinkError."""
    data = client.decoder.take_rest().lstrip(b"\r\n")
    while b"\n" not in data:
        data = (data + client.receive()).lstrip(b"\r\n")
    line, _, rest = data.partition(b"\n")
    client.decoder.feed(rest)
    return line.strip().decode(errors="replace")


def payload(client: Client, snapshot: Snapshot) -> Iterator[bytes]:
    """Yield the snapshot in chunks. Raises LinkError if the connection ends early."""
    data = client.decoder.take_rest()
    missing = snapshot.size_bytes
    while not snapshot.eof_mark and missing:
        data = data or client.receive()
        yield data[:missing]
        data, missing = data[missing:], max(0, missing - len(data))
    while snapshot.eof_mark:
        index = data.find(snapshot.eof_mark)
        if index >= 0:
            yield data[:index]
            data = data[index + EOF_MARK_BYTES :]
            break
        # Hold back the tail, which may be the start of the mark.
        yield data[: -EOF_MARK_BYTES + 1] if len(data) >= EOF_MARK_BYTES else b""
        data = data[-EOF_MARK_BYTES + 1 :] + client.receive()
    client.decoder.feed(data)
