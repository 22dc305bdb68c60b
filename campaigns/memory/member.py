"""One server process with the configuration and the memory limit of a Pod.

The directives come from the operator's code, so the campaign follows every change of the defaults. Only
addresses, paths and the password differ from a Pod.
"""

from __future__ import annotations

import re
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from campaigns.memory.client import Client, Violation
from campaigns.memory.limits import Limit
from redoubt.resp.replies import ErrorReply
from redoubt_operator.resource.directives import MEMORY_LIMIT, directives, sized_directives
from redoubt_operator.resource.maxmemory import maxmemory_for
from redoubt_operator.resource.spec import ClusterSpec, EvictionPolicy
from redoubt_operator.resource.topology import topology_directives
from testbed.ports import BUS_OFFSET, free_port

# A full server with a vector index loads or saves within this time, even on a busy machine.
START_TIMEOUT_S: Final = 600.0
POLL_S: Final = 0.05
POD_ONLY: Final = ("metrics-port", "sentinel-port", "requirepass-file", "masterauth-file")
REJECTED_DIRECTIVE: Final = re.compile(r"^>>> '(\S+)", re.M)


@dataclass(frozen=True, slots=True)
class Settings:
    """What all members of a round have in common."""

    command: tuple[str, ...]
    spec: ClusterSpec
    limit_bytes: int
    cgroup_parent: Path | None

    @property
    def maxmemory_bytes(self) -> int:
        return maxmemory_for(self.spec, self.limit_bytes)

    @property
    def evicts(self) -> bool:
        return self.spec.memory.eviction_policy is not EvictionPolicy.NOEVICTION


class Member:
    """A server that keeps its port, its directory and its limit across restarts."""

    def __init__(self, name: str, settings: Settings) -> None:
        self.name = name
        self.settings = settings
        self.port = free_port()
        self.directory = Path(tempfile.mkdtemp(prefix="redoubt-memory-"))
        self.data = self.directory / "data"
        self.limit = Limit(settings.limit_bytes, settings.cgroup_parent)
        self.directives = self._directives()
        # A released server starts without the directives that it rejects, as under the operator.
        self.rejected: list[str] = []
        self._process: subprocess.Popen[bytes] | None = None
        self._client: Client | None = None

    @property
    def client(self) -> Client:
        """Return the connection that the campaign's main thread uses."""
        if self._client is None:
            self._client = self.connect()
        return self._client

    def connect(self) -> Client:
        """Open a connection that can also read from a replica."""
        client = Client(self.port)
        client.ask("READONLY")
        return client

    def start(self) -> None:
        """Start the process, and wait until it has loaded its data."""
        self.data.mkdir(exist_ok=True)
        while not self._try_start():
            found = REJECTED_DIRECTIVE.findall(self.log())
            if not found or found[-1] not in self.directives:
                raise Violation(self.fault())
            del self.directives[found[-1]]
            self.rejected.append(found[-1])
        # The operator sends these directives to each running server that knows its hard limit.
        if self.client.must("CONFIG", "GET", MEMORY_LIMIT):
            sized = sized_directives(self.settings.spec, self.settings.limit_bytes)
            self.client.must("CONFIG", "SET", *[word for pair in sized.items() for word in pair])

    def stop(self) -> None:
        """Shut the server down as the kubelet does. The shutdown must succeed."""
        assert self._process is not None
        self._process.terminate()
        if self._process.wait(START_TIMEOUT_S):
            raise Violation(self.fault())
        self.kill()

    def kill(self) -> None:
        if self._client is not None:
            self._client.close()
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        self._process = self._client = None

    def freeze(self, is_frozen: bool) -> None:
        """Stop or continue the process, which looks like a network partition to its peers."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP if is_frozen else signal.SIGCONT)

    @contextmanager
    def frozen_for(self, duration_s: float) -> Iterator[None]:
        """Freeze the process. A timer continues the process, because the block may be waiting for it."""
        self.freeze(True)
        timer = threading.Timer(duration_s, self.freeze, (False,))
        timer.start()
        try:
            yield
        finally:
            timer.join()

    def fault(self) -> str:
        """Describe how the process died, or return an empty string if the process did not die."""
        if self.limit.was_exceeded:
            return f"{self.name} was OOM-killed"
        if self._process is not None and self._process.poll() is not None:
            return f"{self.name} exited with code {self._process.returncode}"
        return ""

    def status(self) -> dict[str, str]:
        """Return the fields of REDOUBT STATUS."""
        words = [
            word.decode() if isinstance(word, bytes) else str(word)
            for word in self.client.must("REDOUBT", "STATUS")
        ]
        return dict(zip(words[::2], words[1::2], strict=True))

    def counter(self, name: str) -> int:
        """Return a counter of INFO stats."""
        return int(self.client.info("stats")[name])

    def fullness(self) -> float:
        """Return the share of maxmemory that is in use."""
        memory = self.client.info("memory")
        return (int(memory["used_memory"]) - int(memory["mem_not_counted_for_evict"])) / int(
            memory["maxmemory"]
        )

    def log(self) -> str:
        return (self.directory / "log").read_text(errors="replace")

    def remove(self) -> None:
        self.kill()
        self.limit.remove()
        shutil.rmtree(self.directory)

    def _directives(self) -> dict[str, str]:
        spec = self.settings.spec
        in_pod = directives(spec) | topology_directives("campaign", spec.topology)
        local = {
            "bind": "127.0.0.1",
            "port": str(self.port),
            "cluster-port": str(self.port + BUS_OFFSET),
            "dir": str(self.data),
            "cluster-config-file": str(self.data / "nodes.conf"),
        }
        kept = {name: value for name, value in in_pod.items() if name not in POD_ONLY}
        return kept | local | self.limit.directives()

    def _try_start(self) -> bool:
        """Return False if the process exits before it has loaded its data."""
        config = self.directory / "redis.conf"
        empty = '""'
        config.write_text("".join(f"{name} {value or empty}\n" for name, value in self.directives.items()))
        with open(self.directory / "log", "ab") as log:
            command = self.limit.command([*self.settings.command, str(config)])
            self._process = subprocess.Popen(command, stdout=log, stderr=log)
        self.limit.watch(self._process)
        deadline = time.monotonic() + START_TIMEOUT_S
        while not self._has_loaded():
            if self._process.poll() is not None:
                return False
            if time.monotonic() > deadline:
                raise Violation(f"{self.name} did not start within {START_TIMEOUT_S:.0f} s")
            time.sleep(POLL_S)
        return True

    def _has_loaded(self) -> bool:
        try:
            reply = self.client.ask("INFO", "persistence")
        except OSError:
            self._client = None
            return False
        return not isinstance(reply, ErrorReply) and b"\nloading:0" in reply
