"""Scan and query all keys, for --bigkeys, --memkeys and --hotkeys.

The commands for each SCAN batch go out in one pipeline. The introduction and the percentages match redis-cli,
because scripts parse them.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any, Final

from redoubt.cli.modes.scan import scan_batches
from redoubt.cli.options import Options
from redoubt.resp.replies import ErrorReply, encode_command
from redoubt.toolkit.connection import Client, LinkError

INTRODUCTION: Final = """
# Scanning the entire keyspace to find {what} keys as well as
# average sizes per key type.  You can use -i 0.1 to sleep 0.1 sec
# per 100 SCAN commands (not usually needed).
"""
SCANS_PER_SLEEP: Final = 100


def begin(client: Client, what: str) -> int:
    """Connect, print the introduction and return the number of keys. Raises LinkError."""
    client.connect()
    reply = client.exchange([b"DBSIZE"])
    if isinstance(reply, ErrorReply):
        raise LinkError(f"Couldn't determine DBSIZE: {reply.text.decode(errors='replace')}")
    print(INTRODUCTION.format(what=what), flush=True)
    return int(reply)


def scan_keys(client: Client, options: Options) -> Iterator[list[bytes]]:
    """Yield batches of keys, sleeping as -i requests."""
    for number, keys in enumerate(scan_batches(client, options), 1):
        yield keys
        if options.interval_s and number % SCANS_PER_SLEEP == 0:
            time.sleep(options.interval_s)


def pipeline(client: Client, commands: list[list[bytes]]) -> list[Any]:
    """Send commands in one pipeline and return the replies. Raises LinkError."""
    client.send_bytes(b"".join(map(encode_command, commands)))
    return [client.read_reply() for _ in commands]


def share(part: int, total: int) -> str:
    """Format a percentage like C's %05.2f. A total of 0 gives 0%."""
    return f"{100 * part / total if total else 0:05.2f}%"
