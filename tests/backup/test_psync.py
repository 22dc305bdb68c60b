"""The PSYNC handshake that backups, archives and migrations share."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import closing

import pytest

from redoubt.resp.replies import encode_command
from redoubt.toolkit import sync
from redoubt.toolkit.connection import Client
from redoubt.toolkit.options import ConnectionOptions

Link = tuple[Client, socket.socket]


@pytest.fixture
def link() -> Iterator[Link]:
    """Return a client and the master's end of its connection."""
    client = Client(ConnectionOptions())
    client.socket, master = socket.socketpair()
    with closing(client), master:
        yield client, master


def encoded(*lines: bytes) -> bytes:
    return b"".join(encode_command(line.split()) for line in lines)


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (b"+CONTINUE\r\n", sync.PsyncReply(True, "old", 41)),
        (b"+CONTINUE new\r\n", sync.PsyncReply(True, "new", 41)),
        (b"\n\n+FULLRESYNC new 7\r\n", sync.PsyncReply(False, "new", 7)),
    ],
)
def test_psync_requests_the_byte_after_the_position(
    link: Link, answer: bytes, expected: sync.PsyncReply
) -> None:
    client, master = link
    master.sendall(answer)
    assert sync.psync(client, ("old", 41)) == expected
    assert master.recv(1024) == encoded(b"PSYNC old 42")


def test_a_snapshot_request_ignores_the_errors_of_an_old_server(link: Link) -> None:
    client, master = link
    master.sendall(b"+OK\r\n-ERR Unrecognized\r\n-ERR Unrecognized\r\n+FULLRESYNC new 7\r\n$3\r\nRDB")
    assert sync.request_snapshot(client, b"extra") == sync.PsyncReply(False, "new", 7)
    assert b"".join(sync.payload(client, sync.read_announcement(client))) == b"RDB"
    assert master.recv(1024) == encoded(
        b"REPLCONF capa eof", b"REPLCONF capa extra", b"REPLCONF rdb-only 1", b"PSYNC ? -1"
    )


@pytest.mark.parametrize("line", ["-NOPERM no psync", "+CONTINUE", "+FULLRESYNC new"])
def test_any_other_answer_to_a_full_sync_closes_the_connection(link: Link, line: str) -> None:
    client, master = link
    master.sendall(f"{line}\r\n".encode())
    with pytest.raises(sync.PsyncRefused) as refused:
        sync.psync(client)
    assert (refused.value.line, client.socket) == (line, None)
