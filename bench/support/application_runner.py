"""Install and run the programs in bench/support/applications/ for `bench.applications`.

The docstring of that package describes the input and output of a program.
"""

from __future__ import annotations

import os
import select
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NoReturn

from bench.support.applications.bursts import TIMEOUT_S
from bench.support.servers import ROOT
from testbed.client_libraries import node_path_with, python_with
from testbed.utilities import program

# Celery's Redis transport is in kombu.
PYTHON_PACKAGES: Final = ("celery[redis]==5.7.0", "kombu==5.7.0", "django==5.2.20", "redis==8.2.1")
NODE_PACKAGES: Final = ("bullmq@5.81.6", "ioredis@5.11.1")
# A program's own timeout expires first, because the program can name the missing job.
REPLY_TIMEOUT_S: Final = 2 * TIMEOUT_S
LOG_CHARACTERS_MAX: Final = 4000


@dataclass(frozen=True, slots=True)
class Application:
    """One workload. `count` is the default number of units per round, and `burst` the units per burst."""

    title: str
    unit: str
    file: str
    count: int
    burst: int


APPLICATIONS: Final = {
    "bullmq": Application("BullMQ", "job", "bullmq_queue.js", count=2000, burst=50),
    "celery": Application("Celery", "task", "celery_queue.py", count=1000, burst=50),
    "django": Application("Django cache and sessions", "visit", "django_site.py", count=300, burst=10),
    "stream": Application("Stream consumer group", "entry", "stream_group.py", count=10_000, burst=200),
}


class RunningApplication:
    """An application that is connected to one server."""

    def __init__(self, label: str, process: subprocess.Popen[bytes], log: Path) -> None:
        self._label = label
        self._process = process
        self._log = log

    def run_burst(self, count: int) -> None:
        """Complete `count` units of work, or exit with the application's log."""
        assert self._process.stdin is not None and self._process.stdout is not None
        with suppress(BrokenPipeError):  # The missing reply reports an application that has exited.
            self._process.stdin.write(b"%d\n" % count)
        if not select.select([self._process.stdout], [], [], REPLY_TIMEOUT_S)[0]:
            self._fail(f"did not finish a burst within {REPLY_TIMEOUT_S} s")
        if self._process.stdout.readline() != b"done\n":
            self._fail("failed")

    def verify(self) -> None:
        """Let the application check the final state and exit."""
        try:
            self._process.communicate(timeout=REPLY_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._fail(f"did not exit within {REPLY_TIMEOUT_S} s")
        if self._process.returncode:
            self._fail("failed its final check")

    def _fail(self, problem: str) -> NoReturn:
        log = self._log.read_text(errors="replace")[-LOG_CHARACTERS_MAX:]
        raise SystemExit(f"{self._label} {problem}. The application's log ends with:\n{log}")


def install(application: Application) -> tuple[list[str], dict[str, str]]:
    """Install the libraries unless the cache has them. Return the command and its environment variables."""
    if application.file.endswith(".js"):
        script = Path(__file__).with_name("applications") / application.file
        return [program("node"), str(script)], {"NODE_PATH": node_path_with(*NODE_PACKAGES)}
    module = f"bench.support.applications.{Path(application.file).stem}"
    return [python_with(*PYTHON_PACKAGES), "-m", module], {"PYTHONPATH": str(ROOT)}


@contextmanager
def running_application(
    application: Application, server: str, port: int, password: str, ca_file: str = ""
) -> Iterator[RunningApplication]:
    """Run an application against a port of 127.0.0.1. Kill the application and its workers on exit."""
    command, variables = install(application)
    if ca_file:
        variables["SSL_CERT_FILE"] = ca_file
    with tempfile.TemporaryDirectory(prefix="redoubt-bench-") as directory:
        log = Path(directory, "log")
        with log.open("wb") as errors:
            process = subprocess.Popen(
                [*command, str(port)],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                cwd=directory,
                # An inherited variable such as CELERY_BROKER_URL would select another server.
                env={"PATH": os.environ["PATH"], "REDIS_PASSWORD": password, **variables},
                process_group=0,
            )
        with process:
            try:
                yield RunningApplication(f"{application.title} on {server}", process, log)
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
