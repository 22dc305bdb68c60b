"""`--replica`: simulate a replica and print the replication stream as CSV.

The mode requests an empty snapshot where the master supports that, and discards the snapshot. Typing SYNC or
PSYNC at the prompt also prints the stream. Source: redis-cli 7.0.
"""

from __future__ import annotations

import sys
from typing import Final

from redoubt.cli.options import Options
from redoubt.cli.output import csv, encode
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit import sync
from redoubt.toolkit.connection import Client

ACK_INTERVAL_S: Final = 0.2


def run(options: Options) -> int:
    """Print the stream until Ctrl-C. Raises LinkError when the connection ends."""
    client = Client(options)
    client.connect()
    configure(client, "capa", "eof")
    configure(client, "rdb-filter-only", "")
    print_stream(client)
    return 0


def configure(client: Client, name: str, value: str) -> bool:
    """Send REPLCONF and return whether the server accepted it. Print the refusal of an older server."""
    print(f"sending REPLCONF {name} {value}", file=sys.stderr)
    reply = client.exchange([b"REPLCONF", name.encode(), value.encode()])
    if isinstance(reply, ErrorReply):
        print(f"REPLCONF {name} error: {reply.text.decode(errors='replace')}", file=sys.stderr)
        return False
    return True


def print_stream(client: Client) -> None:
    """Discard the snapshot, then print commands. Raises LinkError when the connection ends."""
    snapshot = sync.begin(client)
    what = "bytes of bulk transfer until EOF marker" if snapshot.eof_mark else f"{snapshot.size_bytes} bytes"
    print(f"SYNC with master, discarding {what}...", file=sys.stderr)
    received = sum(len(data) for data in sync.payload(client, snapshot))
    after = f" after {received + sync.EOF_MARK_BYTES} bytes" if snapshot.eof_mark else ""
    print(f"SYNC done{after}. Logging commands from master.", file=sys.stderr)
    if snapshot.eof_mark:
        # After a diskless sync, the master waits for an ACK before it streams. It misses an ACK that arrives
        # before it has reaped its child, and it never replies, so repeat the ACK.
        print("sending REPLCONF ACK 0", file=sys.stderr)
        client.send([b"REPLCONF", b"ACK", b"0"])
        while not client.is_readable(ACK_INTERVAL_S):
            client.send([b"REPLCONF", b"ACK", b"0"])
    while True:
        sys.stdout.buffer.write(encode(csv(client.read())) + b"\n")
        sys.stdout.buffer.flush()
