"""Find and start the servers that the benchmarks compare.

The reference servers are those of the tests, downloaded at first use.
`redis-server` is the program on PATH, or Redis 7.0 if PATH has none.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from bench.support.self_signed import self_signed
from testbed.ports import free_port
from testbed.processes import ServerProcess
from testbed.reference_servers import DEFAULT, reference_program

ROOT: Final = Path(__file__).resolve().parents[2]
RELEASED: Final = ROOT.parent / "redoubt-8f977e9"
BUILDS: Final = {
    "interpreted": str(ROOT / ".venv/bin/redoubt-server"),
    "compiled": str(ROOT / ".venv-compiled/bin/redoubt-server"),
    "released": str(RELEASED / ".venv-compiled/bin/redoubt-server"),
}
# A start takes a second, but up to 100 times as long on a busy machine.
START_S_MAX: Final = 100.0
INSTALLED: Final = "redis-server"
NEWEST_REDIS: Final = "redis-8.8"
PEERS: Final = (INSTALLED, "redis-8.0", NEWEST_REDIS, "valkey-8.1", "valkey-9")


class Server(ServerProcess):
    """A server under test on a free port. Call `clean` to remove the server."""

    start_timeout_s = START_S_MAX
    start_poll_s = 0.05  # Frequent probes would add to the CPU time of a start.

    def __init__(
        self,
        name: str,
        command: list[str],
        is_cluster: bool,
        has_tls: bool = False,
        overrides: Mapping[str, str] | None = None,
    ) -> None:
        """is_cluster: serve all slots in cluster mode. overrides: directives that replace the defaults."""
        super().__init__(command, starts=False)
        self.name = name
        self.reached_by = ["-p", str(self.port)]
        arguments = ["--appendonly", "no", "--bind", "127.0.0.1"]
        if is_cluster:
            arguments += ["--cluster-enabled", "yes"]
        if has_tls:
            self.reached_by = ["--tls", "--insecure", "-p", str(free_port())]
            directives = {"tls-port": self.reached_by[-1], **self_signed(self.directory)}
            arguments += [word for name, value in directives.items() for word in (f"--{name}", value)]
        arguments += [word for key, value in (overrides or {}).items() for word in (f"--{key}", value)]
        self.command += arguments
        self.start_or_clean()
        if is_cluster:
            self.ask("CLUSTER", "ADDSLOTSRANGE", "0", "16383")
            self.wait_for("cluster_state:ok", "CLUSTER", "INFO")

    def ask(self, *words: str) -> str:
        """Run one command through redis-cli."""
        command = [_cli(), "-p", str(self.port), *words]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    def wait_for(self, text: str, *words: str) -> None:
        """Repeat a command until its reply contains `text`."""
        deadline = time.monotonic() + START_S_MAX
        while text not in self.ask(*words):
            if time.monotonic() > deadline or self.process.poll() is not None:
                self.process.kill()
                raise SystemExit(f"{self.name} did not start. See {self.directory}/log")
            time.sleep(0.05)

    def cpu_us(self) -> float:
        """Return the server's CPU time in microseconds."""
        return cpu_time_us(self.process.pid)


def cpu_time_us(pid: int) -> float:
    """Return the CPU time of a process's main thread in microseconds."""
    with open(f"/proc/{pid}/schedstat", encoding="ascii") as file:
        return int(file.read().split()[0]) / 1000


def commands(only: list[str]) -> dict[str, list[str]]:
    """Return the commands that start redis-server and these Redoubt builds. Report and skip missing
    programs.
    """
    found: dict[str, list[str]] = {}
    candidates = {"redis-server": shutil.which("redis-server"), **BUILDS}
    for name, path in candidates.items():
        if only and name != "redis-server" and name not in only:
            continue
        if path and os.access(path, os.X_OK):
            found[name] = [path]
        else:
            print(f"Skipping {name}, which is not installed.", file=sys.stderr)
    return found


def peers(names: tuple[str, ...] = PEERS) -> dict[str, list[str]]:
    """Return the command that starts each of these servers."""
    return {name: [_program(name)] for name in names}


def _program(name: str) -> str:
    if name == INSTALLED:
        return shutil.which(name) or reference_program(DEFAULT)
    return reference_program(name)


def _cli() -> str:
    return shutil.which("redis-cli") or str(Path(reference_program(DEFAULT)).with_name("redis-cli"))
