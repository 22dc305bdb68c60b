"""Real server processes on loopback, and a minimal blocking client.

`server_process` starts Redoubt and `redis_process` starts a reference server, each on a free port with a
temporary directory. `Connection` uses no client library, so a test sees exactly what the server sends.
`testbed.pods` runs a `ServerProcess` with the configuration of a Pod.

Use `Connection` for a real server. Each other RESP client has its own reason:

- `testbed/pods/client.py` adds undecoded pipelines, so that the client is not the bottleneck.
- `campaigns/workloads/operations.py` tells a refused command from an unknown outcome.
- `tests/e2e/life/clients.py` starts each command at another member.
- `tests/redoubt/harness.py` and `tests/sim/` run the server in the test process, without sockets.
- `campaigns/soak.py` and `campaigns/node_failures/probe.py` need asyncio for many overlapping connections.
- `bench/support/traffic/workload.py` and `bench/support/command_rows/server_process.py` run during the
  profile-guided build, from the source distribution, which lacks `testbed/`.
- The load generators in `bench/` count bytes or lines, because decoding would distort the measurement.
- `devcluster/workloads/` uses redis-py, which behaves as an application and shares no code with the server.
"""

from __future__ import annotations

import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any, Self

from redoubt.resp.decoder import NEED_MORE, ReplyDecoder
from redoubt.resp.replies import encode_command
from testbed import native_loader
from testbed.ports import free_port

ROOT = Path(__file__).resolve().parent.parent
# These timeouts only catch a hang. They must never expire on a heavily loaded machine.
PROCESS_TIMEOUT_S = 90.0  # For a process to start, reply or exit.
WAIT_S_MAX = 120.0  # For a condition that involves several processes.
WAIT_MS_MAX = 60_000  # The timeout argument of a command such as WAIT or MIGRATE.
# Polling starts fast and slows down, so that a long wait costs little CPU.
POLL_S_MIN = 0.005
POLL_S_MAX = 0.2
RECEIVE_BYTES = 1 << 18


def as_bytes(word: bytes | str | int) -> bytes:
    """Encode a command argument."""
    return word if isinstance(word, bytes) else str(word).encode()


class Connection:
    """A blocking client of a real server."""

    def __init__(self, port: int, host: str = "127.0.0.1", timeout_s: float = PROCESS_TIMEOUT_S) -> None:
        self.socket = socket.create_connection((host, port), timeout_s)
        self.decoder = ReplyDecoder()

    def send(self, data: bytes) -> None:
        self.socket.sendall(data)

    def receive(self) -> bytes:
        """Return the next bytes, bypassing the decoder. Raise ConnectionError if the server closes first."""
        data = self.socket.recv(RECEIVE_BYTES)
        if not data:
            raise ConnectionError("closed by the server")
        return data

    def read(self) -> Any:
        """Return the next reply. Raise ConnectionError if the server closes first."""
        while (reply := self.decoder.next()) is NEED_MORE:
            self.decoder.feed(self.receive())
        return reply

    def ask(self, *words: bytes | str | int) -> Any:
        """Run one command and return its reply."""
        self.send(encode_command([as_bytes(word) for word in words]))
        return self.read()

    def read_to_end(self) -> bytes:
        """Return everything until the server closes."""
        rest = self.decoder.take_rest()
        try:
            while data := self.socket.recv(RECEIVE_BYTES):
                rest += data
        except ConnectionResetError:
            pass
        return rest

    def close(self) -> None:
        self.socket.close()


class StartFailure(AssertionError):
    """A server exited or timed out before it had loaded its data. The message is the server's log."""


class ServerProcess:
    """A real server process with its own directory. Tests, benchmarks and campaigns share this class."""

    start_timeout_s = PROCESS_TIMEOUT_S
    start_poll_s = 0.02

    def __init__(
        self, command: Sequence[str], words: Sequence[str] = (), port: int = 0, starts: bool = True
    ) -> None:
        """`words` are directives, which override the defaults. Without `starts`, the caller calls `start`."""
        self.port = port or free_port()
        self.directory = tempfile.mkdtemp(prefix="redoubt-test-")
        self.command = [*command, "--port", str(self.port), "--save", "", "--dir", self.directory, *words]
        self.log_path = os.path.join(self.directory, "log")
        if starts:
            self.start_or_clean()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.clean()

    def start(self) -> None:
        """Start or restart the process, and wait until it has loaded its data."""
        self.spawn()
        deadline = time.monotonic() + self.start_timeout_s
        while not self.answers():
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise StartFailure(self.log())
            time.sleep(self.start_poll_s)

    def start_or_clean(self) -> None:
        """Start the process from a constructor, whose caller gets no object to clean up after a failure."""
        try:
            self.start()
        except BaseException:
            self.clean()
            raise

    def spawn(self) -> None:
        """Start the process without waiting."""
        # The source tree would hide the modules of any other build.
        variables = environment(has_sources=sys.executable in self.command)
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log, env=variables)

    def answers(self) -> bool:
        """Return whether the server replies to PING with anything but LOADING."""
        try:
            with socket.create_connection(("127.0.0.1", self.port), timeout=1) as probe:
                probe.sendall(b"PING\r\n")
                return not (probe.recv(64) or b"-LOADING").startswith(b"-LOADING")
        except OSError:
            return False

    def connect(self) -> Connection:
        return Connection(self.port)

    def log(self) -> str:
        return Path(self.log_path).read_text(encoding="utf-8", errors="replace")

    def kill(self) -> None:
        """Kill the process with SIGKILL."""
        self.process.kill()
        self.process.wait()

    def pause(self) -> None:
        """Stop the process with SIGSTOP, and wait until it has stopped."""
        self.process.send_signal(signal.SIGSTOP)
        status = Path(f"/proc/{self.process.pid}/status")
        until(lambda: "State:\tT" in status.read_text(encoding="ascii"), "the process has stopped")

    def resume(self) -> None:
        """Continue the process after `pause`."""
        self.process.send_signal(signal.SIGCONT)

    def terminate(self) -> int:
        """Stop the process with SIGTERM, and return its exit code."""
        self.process.send_signal(signal.SIGTERM)
        return self.process.wait(PROCESS_TIMEOUT_S)

    def resident_kib(self) -> int:
        """Return the resident memory of the process in KiB."""
        with open(f"/proc/{self.process.pid}/status", encoding="ascii") as status:
            return next(int(line.split()[1]) for line in status if line.startswith("VmRSS"))

    def clean(self) -> None:
        """Kill the process, and remove its directory."""
        if hasattr(self, "process"):
            self.kill()
        shutil.rmtree(self.directory)


def anonymous_bytes(pid: int) -> int:
    """Return the RSS of a process without file-backed pages, which the kernel can reclaim at any time."""
    return int(Path(f"/proc/{pid}/status").read_text().partition("RssAnon:")[2].split()[0]) * 1024


@contextmanager
def server_process(*words: str, port: int = 0, config: str = "") -> Iterator[ServerProcess]:
    """Run Redoubt with these directives. `config` is the path of a configuration file."""
    command = [*server_command(), *([config] if config else [])]
    with ServerProcess(command, words, port) as server:
        yield server


@contextmanager
def redis_process(
    *words: str, port: int = 0, config: str = "", program: str = "redis-server"
) -> Iterator[ServerProcess]:
    """Run a reference server with these directives. `config` is the path of a configuration file."""
    with ServerProcess([program, *([config] if config else [])], words, port) as server:
        yield server


SERVERS: dict[str, Callable[..., AbstractContextManager[ServerProcess]]] = {
    "redoubt": server_process,
    "redis": redis_process,
}


def until(condition: Callable[[], object], what: str = "what the test waits for") -> None:
    """Poll until a condition holds. `what` names the condition in the failure message.

    Do not wait for a state that lasts only briefly: polling can miss it.
    """
    deadline = time.monotonic() + WAIT_S_MAX
    pause_s = POLL_S_MIN
    while not condition():
        assert time.monotonic() < deadline, f"not within {WAIT_S_MAX} s: {what}"
        time.sleep(pause_s)
        pause_s = min(pause_s * 1.3, POLL_S_MAX)


def server_command() -> list[str]:
    """Return the command that starts Redoubt. REDOUBT_SERVER selects another build."""
    if build := os.environ.get("REDOUBT_SERVER"):
        return [build]
    return native_loader.command() if native_loader.active() else [sys.executable, "-m", "redoubt.main"]


def environment(has_sources: bool = True) -> dict[str, str]:
    """Return the environment of a server process."""
    variables = {**os.environ, "PYTHONUNBUFFERED": "1"}
    # Without cached bytecode, every start compiles the same sources again and takes three times the CPU.
    variables.pop("PYTHONDONTWRITEBYTECODE", None)
    if has_sources and not os.environ.get("REDOUBT_SERVER"):
        paths = [ROOT / "server", ROOT] if native_loader.active() else [ROOT / "server"]
        variables["PYTHONPATH"] = os.pathsep.join(map(str, paths))
    return variables
