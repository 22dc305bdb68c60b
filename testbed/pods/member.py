"""One server process with the configuration and the memory limit of a Pod.

Only the ports and the paths differ from the profile.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from redoubt.resp.replies import ErrorReply
from redoubt_operator.resource.directives import MEMORY_LIMIT
from testbed.pods.certificates import client_context, write_certificates
from testbed.pods.client import Client, Violation
from testbed.pods.limits import Limit
from testbed.pods.profile import PASSWORD_FILES, PodProfile
from testbed.ports import BUS_OFFSET, free_port
from testbed.processes import ServerProcess, StartFailure

# A full server with a vector index loads or saves within this time, even on a busy machine.
START_TIMEOUT_S: Final = 600.0
HOST: Final = "127.0.0.1"
LOG_CHARACTERS: Final = 1000
REJECTED_DIRECTIVE: Final = re.compile(r"^>>> '(\S+)", re.M)


class Member(ServerProcess):
    """A server that keeps its ports, its directory and its limit across restarts. Call `start` to run it."""

    start_timeout_s = START_TIMEOUT_S

    def __init__(self, name: str, profile: PodProfile, port: int = 0, host: str = HOST) -> None:
        super().__init__(profile.command, port=port, starts=False)
        self.name = name
        self.host = host
        self.profile = profile
        self.data = Path(self.directory, "data")
        self.limit = Limit(profile.limit_bytes, profile.cgroup_parent)
        self.directives = self._local_directives()
        # A released server starts without the directives that it rejects, as under the operator.
        self.rejected: list[str] = []
        self._config = Path(self.directory, "redis.conf")
        self.command = self.limit.command([*profile.command, str(self._config)])
        self._should_run = False
        self._client: Client | None = None

    @property
    def client(self) -> Client:
        """Return the connection that the main thread uses."""
        if self._client is None:
            self._client = self.connect()
        return self._client

    def connect(self) -> Client:
        """Open an authenticated connection that can also read from a replica."""
        client = Client(self.port, self.host)
        try:
            if self.profile.has_tls:
                client.socket = client_context().wrap_socket(client.socket, server_hostname="localhost")
            if self.profile.password:
                client.must("AUTH", self.profile.password)
            if self.profile.has_cluster_bus:
                client.ask("READONLY")
        except BaseException:
            client.close()
            raise
        return client

    def start(self) -> None:
        """Start the process, and wait until it has loaded its data."""
        while not self._try_start():
            found = REJECTED_DIRECTIVE.findall(self.log())
            if self.profile.is_reference or not found or found[-1] not in self.directives:
                fault = self.fault() or f"{self.name} did not start within {START_TIMEOUT_S:.0f} s"
                raise Violation(f"{fault}\n{self.log()[-LOG_CHARACTERS:]}")
            del self.directives[found[-1]]
            self.rejected.append(found[-1])
        # The operator sends these directives to each running server that knows its hard limit.
        if self.client.must("CONFIG", "GET", MEMORY_LIMIT):
            sized = self.profile.sized_directives()
            self.client.must("CONFIG", "SET", *[word for pair in sized.items() for word in pair])

    def spawn(self) -> None:
        self.data.mkdir(exist_ok=True)
        empty = '""'
        self._config.write_text(
            "".join(f"{name} {value or empty}\n" for name, value in self.directives.items())
        )
        super().spawn()
        self._should_run = True
        self.limit.watch(self.process)

    def answers(self) -> bool:
        try:
            reply = self.client.ask("INFO", "persistence")
        except OSError:
            self._disconnect()
            return False
        return not isinstance(reply, ErrorReply) and b"\nloading:0" in reply

    def stop(self) -> None:
        """Shut the server down as the kubelet does. The shutdown must succeed."""
        self.process.terminate()
        if self.process.wait(START_TIMEOUT_S):
            raise Violation(self.fault())
        self.kill()

    def kill(self) -> None:
        self._disconnect()
        self._should_run = False
        super().kill()
        self.limit.kill_children()

    @contextmanager
    def frozen_for(self, duration_s: float) -> Iterator[None]:
        """Freeze the process. A timer continues the process, because the block may be waiting for it."""
        self.pause()
        timer = threading.Timer(duration_s, self.resume)
        timer.start()
        try:
            yield
        finally:
            timer.join()

    def fault(self) -> str:
        """Describe how the process died, or return an empty string if the process did not die."""
        if self.limit.was_exceeded:
            return f"{self.name} was OOM-killed"
        if self._should_run and self.process.poll() is not None:
            return f"{self.name} exited with code {self.process.returncode}"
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

    def clean(self) -> None:
        super().clean()
        self.limit.remove()

    def _local_directives(self) -> dict[str, str]:
        found = self.profile.directives()
        password = Path(self.directory, "password")
        password.write_text(self.profile.password)
        local = {
            "port": str(self.port),
            "tls-port": str(self.port),
            "cluster-port": str(self.port + BUS_OFFSET),
            "dir": str(self.data),
            "cluster-config-file": str(self.data / "nodes.conf"),
            **dict.fromkeys(PASSWORD_FILES, str(password)),
        }
        # Port 0 stays closed.
        found |= {name: value for name, value in local.items() if found.get(name, "0") != "0"}
        found |= {name: str(free_port()) for name in ("metrics-port", "sentinel-port") if name in found}
        if self.profile.has_tls:
            found |= write_certificates(Path(self.directory))
        if not self.profile.is_reference:
            found |= self.limit.directives()
        return {**found, "bind": self.host, "cluster-announce-ip": self.host, **self.profile.overrides}

    def _try_start(self) -> bool:
        try:
            super().start()
        except StartFailure:
            return False
        return True

    def _disconnect(self) -> None:
        if self._client is not None:
            self._client.close()
        self._client = None
