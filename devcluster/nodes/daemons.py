"""Start and stop the processes that outlive the command line: the control plane, and process 1 of each node.

A record has the process ID and the start time, so a stale record never names another program's process.
"""

from __future__ import annotations

import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from devcluster.prebuilt import REPOSITORY
from devcluster.state import State
from devcluster.supervisor import raise_priority

WAIT_TIMEOUT_S: Final = 300
START_TIME_FIELD: Final = 19  # In /proc/PID/stat, counted from the field after the command name.


class Daemon:
    """One detached process, running or not."""

    def __init__(self, state: State, name: str) -> None:
        self._record = state.root / f"{name}.pid"
        self.log: Final = state.logs / f"{name}.log"

    @property
    def process_id(self) -> int | None:
        """The ID of the process, or None if it is not running."""
        with suppress(FileNotFoundError):
            process_id, _, started = self._record.read_text().partition(" ")
            if started and _start_time(int(process_id)) == started:
                return int(process_id)
        return None

    def start(self, command: Sequence[str]) -> None:
        with self.log.open("ab") as log:
            process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=REPOSITORY,
                start_new_session=True,
            )
        raise_priority(process.pid)
        self._record.write_text(f"{process.pid} {_start_time(process.pid)}")
        threading.Thread(target=process.wait, daemon=True).start()  # Reaps the process.

    def wait_until(self, condition: Callable[[], object]) -> None:
        """Wait until a condition holds without a RuntimeError. Fail at once if the process exits."""
        deadline = time.monotonic() + WAIT_TIMEOUT_S
        while self.process_id and time.monotonic() < deadline:
            with suppress(RuntimeError):
                if condition():
                    return
            time.sleep(0.5)
        tail = "\n".join(self.log.read_text(errors="replace").splitlines()[-5:])
        raise RuntimeError(f"{self.log.stem} did not start. The last lines of its log:\n{tail}")

    def kill(self) -> None:
        """Kill the process and its children, and wait until they are gone."""
        if process_id := self.process_id:
            children = Path(f"/proc/{process_id}/task/{process_id}/children").read_text().split()
            os.killpg(process_id, signal.SIGKILL)
            deadline = time.monotonic() + WAIT_TIMEOUT_S
            while any(_start_time(int(one)) for one in (str(process_id), *children)):
                if time.monotonic() > deadline:
                    raise RuntimeError(f"{self.log.stem}, process {process_id}, survived SIGKILL")
                time.sleep(0.05)
        self._record.unlink(missing_ok=True)


def _start_time(process_id: int) -> str:
    """Return the start time of a process in clock ticks, or "" if the process has exited."""
    try:
        fields = Path(f"/proc/{process_id}/stat").read_text().rpartition(")")[2].split()
    except FileNotFoundError, ProcessLookupError:
        return ""
    return "" if fields[0] == "Z" else fields[START_TIME_FIELD]
