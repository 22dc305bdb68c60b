"""Run a temporary server that loads a backup for `verify` or replays an archive for `restore`.

The server is a child process that listens only on a Unix socket in a private directory. Without maxmemory or
size limits, the server keeps every key. In a container, the server shares the hard memory limit with the
tool. `scratch_process.py` ensures that the server never outlives the tool.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from redoubt.backup.scratch_process import DAMAGE_FILE
from redoubt.toolkit import sync
from redoubt.toolkit.connection import LinkError
from redoubt.toolkit.nodes import ClusterError, Node
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import TransferClient, info_fields
from redoubt.toolkit.transfer.disconnections import describe_change, server_state
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.temporary_files import temporary_file_error

DATABASES: Final = 10000
"""The largest value that the `databases` directive accepts."""
VALUE_BYTES_MAX: Final = 1 << 40
"""Larger than any value that fits in memory."""
STALL_S_MAX: Final = 120.0
"""A starting server that uses no CPU time for this long is stuck."""
POLL_S: Final = 0.05
LOG_CHARACTERS: Final = 600
"""The end of the log must fit in a Pod's termination message."""
NEEDS_MEMORY: Final = "It needs enough memory for the largest shard"
NEEDS_FILES: Final = "write the files of the temporary server"
_DIRECTIVES: Final = (
    *("--port", "0", "--save", "", "--appendonly", "no", "--databases", str(DATABASES)),
    *("--maxmemory", "0", "--maxmemory-container-percent", "0", "--maxmemory-policy", "noeviction"),
    *("--import-mode", "yes"),  # No key or hash field expires.
    *("--search-indexing", "no"),
    *("--proto-max-bulk-len", str(VALUE_BYTES_MAX), "--client-query-buffer-limit", str(VALUE_BYTES_MAX)),
    # A slow target slows down the reader of the snapshot, and the server must wait for that reader.
    *("--client-output-buffer-limit", "replica 0 0 0", "--repl-timeout", "86400"),
)


@contextmanager
def scratch_server(*directives: str, load_hint: str = "") -> Iterator[Node]:
    """Start a server and wait until any files that `directives` name are loaded.

    Raises TransferError: BackupDamaged if no server could load the files, SpoolFull if the temporary
    directory takes no data, otherwise TargetUnavailable. `load_hint` ends the message of BackupDamaged.
    """
    with ExitStack() as stack:
        try:
            directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="redoubt-verify-"))
            path, log = f"{directory}/socket", Path(directory, "log")
            output = stack.enter_context(log.open("wb"))
        except OSError as cause:
            raise temporary_file_error(NEEDS_FILES, cause) from None
        command = [sys.executable, "-u", "-m", "redoubt.backup.scratch_process", directory, *_DIRECTIVES]
        command += ["--unixsocket", path, "--dir", directory, *directives]
        try:
            # In its own session the server does not receive the terminal's signals before the tool does.
            process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=output, stderr=output, start_new_session=True
            )
        except OSError as cause:
            text = f"cannot start the temporary server: {cause}"
            raise TransferError(Reason.TARGET_UNAVAILABLE, text) from None
        stack.enter_context(process)
        stack.callback(process.wait)
        stack.callback(process.kill)
        node = Node(TransferClient(ConnectionOptions(socket_path=path)))
        stack.callback(node.client.close)
        try:
            _wait_until_loaded(node, process)
            yield node
        except (ClusterError, LinkError) as error:
            raise _failure(process, log, node, error, load_hint) from None
        except TransferError as failed:
            if failed.reason is Reason.TARGET_UNAVAILABLE and path in str(failed):
                raise _failure(process, log, node, failed, load_hint) from None
            raise


def stream_dataset(node: Node) -> Iterator[bytes]:
    """Yield a scratch server's dataset as an RDB stream. Valid only inside the `scratch_server` block."""
    client = TransferClient(node.client.options)
    try:
        client.connect()
        sync.request_snapshot(client)
        yield from sync.payload(client, sync.read_announcement(client))
    finally:
        client.close()


def _wait_until_loaded(node: Node, process: subprocess.Popen[bytes]) -> None:
    cpu_time, progressed_s = "", time.monotonic()
    while process.poll() is None:
        try:
            if info_fields(node, "persistence").get("loading") == "0":
                return
        except ClusterError:
            node.client.close()
        if (now := _cpu_time(process.pid)) != cpu_time or not now:
            cpu_time, progressed_s = now, time.monotonic()
        elif time.monotonic() - progressed_s > STALL_S_MAX:
            raise ClusterError(f"no progress for {STALL_S_MAX:.0f} s")
        time.sleep(POLL_S)
    raise ClusterError("it did not start")


def _cpu_time(pid: int) -> str:
    """Return the user and system time of a process, or an empty string on a system without /proc."""
    try:
        return " ".join(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13])
    except OSError:
        return ""


def _failure(
    process: subprocess.Popen[bytes], log: Path, node: Node, error: Exception, load_hint: str
) -> TransferError:
    # The socket of a dying process closes before its exit status is available, by seconds on a busy machine.
    with suppress(subprocess.TimeoutExpired):
        process.wait(5.0)
    if (damage := log.with_name(DAMAGE_FILE)).exists():
        cause = " ".join(damage.read_text(encoding="utf-8").split())[:LOG_CHARACTERS]
        cause = f"{cause.rstrip('. ')}. {load_hint}" if load_hint else cause
        return TransferError(Reason.BACKUP_DAMAGED, f"the temporary server cannot load the data: {cause}")
    if process.returncode is not None and process.returncode > 0:
        try:  # On a full disk, the server cannot log why it exits.
            log.with_name("probe").write_bytes(b"probe")
        except OSError as refusal:
            return temporary_file_error(NEEDS_FILES, refusal)
    state = server_state(node.client) if process.returncode is None else {}
    if int(state.get("evicted_clients", "0")):
        what = f"closed the connection at its memory limit. {NEEDS_MEMORY}"
    elif process.returncode is None:
        what = f"failed: {' '.join(str(error).split())}. {describe_change({}, state)}"
    elif process.returncode < 0:
        what = f"was killed by signal {-process.returncode}. {NEEDS_MEMORY}"
    else:
        what = f"exited with code {process.returncode}"
    logged = " ".join(log.read_text(errors="replace").split())
    text = f"the temporary server {what}. Its log ends with: {logged[-LOG_CHARACTERS:]}"
    return TransferError(Reason.TARGET_UNAVAILABLE, text)
