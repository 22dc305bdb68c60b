"""`--stat`: print a line of INFO metrics every second (or -i).

The columns match redis-cli, and the header repeats every 20 lines. The mode reconnects after an outage.
"""

from __future__ import annotations

import sys
import time
from typing import Final

from redoubt.cli.options import Options
from redoubt.cli.output import raw
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.connection import Client, LinkError

HEADER: Final = """\
------- data ------ --------------------- load -------------------- - child -
keys       mem      clients blocked requests            connections          """
LINES_PER_HEADER: Final = 20


def run(options: Options) -> int:
    """Print lines until Ctrl-C."""
    client = Client(options)
    client.connect()
    requests_before = -1
    number = 0
    while True:
        fields = info(client)
        if number % LINES_PER_HEADER == 0:
            print(HEADER)
        requests = int(fields.get("total_commands_processed", 0))
        print(line(fields, requests - requests_before if requests_before >= 0 else 0), flush=True)
        requests_before = requests
        number += 1
        time.sleep(options.interval_s or 1.0)


def info(client: Client) -> dict[str, str]:
    """Return the fields of INFO, retrying while the server is down. An error reply raises LinkError."""
    attempts = 0
    while True:
        try:
            reply = client.exchange([b"INFO"])
            break
        except LinkError:
            attempts += 1
            print(f"\r\x1b[0KReconnecting... {attempts}", end="", file=sys.stderr, flush=True)
            time.sleep(1.0)
    if attempts:
        print("\r\x1b[0K", end="", file=sys.stderr, flush=True)
    if isinstance(reply, ErrorReply):
        raise LinkError(f"ERROR: {reply.text.decode(errors='replace')}")
    rows = (row.partition(":") for row in raw(reply).decode(errors="replace").splitlines())
    return {name: value for name, colon, value in rows if colon}


def line(fields: dict[str, str], requests_new: int) -> str:
    """Format one line of metrics."""
    keys = 0
    for name, value in fields.items():
        if name.startswith("db") and name[2:].isdigit():
            keys += int(value.partition("keys=")[2].partition(",")[0])
    children = [
        name
        for field, name in (
            ("rdb_bgsave_in_progress", "SAVE"),
            ("aof_rewrite_in_progress", "AOF"),
            ("loading", "LOAD"),
        )
        if fields.get(field, "0") != "0"
    ]
    requests = f"{fields.get('total_commands_processed', 0)} (+{requests_new})"
    return (
        f"{keys:<11}{human_size(int(fields.get('used_memory', 0))):<8}"
        f" {fields.get('connected_clients', 0):<8}{fields.get('blocked_clients', 0):<8}"
        f"{requests:<19} {fields.get('total_connections_received', 0):<12}{'+'.join(children)}"
    )


def human_size(size_bytes: int) -> str:
    """Format a size with a binary unit."""
    if size_bytes < 1024:
        return f"{size_bytes}B"
    size = float(size_bytes)
    for unit in "KMGT":
        size /= 1024
        if size < 1024:
            return f"{size:.2f}{unit}"
    return f"{size / 1024:.2f}P"
