"""`--rdb FILE` and `--functions-rdb FILE`: download the dataset or the functions as an RDB file.

The server sends the snapshot as for a full sync. The file gets its final name only when it is complete and
synced, so a failed transfer leaves no partial backup. `-` writes to standard output. Messages match redis-cli
7.0 and go to standard error.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import BinaryIO

from redoubt.cli.options import Options
from redoubt.cli.progress import ProgressBar
from redoubt.cli.replica import configure
from redoubt.toolkit import sync
from redoubt.toolkit.connection import Client, LinkError


def run(options: Options) -> int:
    """Download a snapshot and return the exit code."""
    assert options.mode is not None
    client = Client(options)
    client.connect()
    configure(client, "capa", "eof")
    configure(client, "rdb-only", "1")
    wants_functions = options.mode.name == "--functions-rdb"
    if wants_functions and not configure(client, "rdb-filter-only", "functions"):
        raise LinkError("Failed requesting functions only RDB from server, aborting")
    snapshot = sync.begin(client)
    what = "bytes of bulk transfer until EOF marker" if snapshot.eof_mark else f"{snapshot.size_bytes} bytes"
    print(f"SYNC sent to master, writing {what} to '{options.mode_value}'", file=sys.stderr)
    try:
        received = write(client, snapshot, options.mode_value)
    except OSError as error:
        if isinstance(error, LinkError | BrokenPipeError):
            raise
        raise LinkError(f"Error opening '{options.mode_value}': {error.strerror}") from None
    after = f" after {received} bytes" if snapshot.eof_mark else ""
    print(f"Transfer finished with success{after}", file=sys.stderr)
    return 0


def write(client: Client, snapshot: sync.Snapshot, name: str) -> int:
    """Write the snapshot to a file and return its size. Raises OSError, which includes LinkError."""
    target = Path(name)
    if name == "-":
        return copy(client, snapshot, sys.stdout.buffer)
    if target.exists() and not target.is_file():  # A pipe or a device.
        with target.open("wb") as file:
            return copy(client, snapshot, file)
    draft = target.with_name(f"{target.name}.{os.getpid()}.part")
    try:
        with draft.open("wb") as file:
            received = copy(client, snapshot, file)
            file.flush()
            os.fsync(file.fileno())
        draft.replace(target)
    finally:
        draft.unlink(missing_ok=True)
    return received


def copy(client: Client, snapshot: sync.Snapshot, file: BinaryIO) -> int:
    """Copy the snapshot to an open file and return the number of bytes."""
    received = 0
    with ProgressBar("Receiving", snapshot.size_bytes, counts_bytes=True) as progress:
        for data in sync.payload(client, snapshot):
            file.write(data)
            received += len(data)
            progress.update(received)
    file.flush()
    return received
