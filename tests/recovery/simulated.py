"""Servers in one process, on the fake clock, network and disks of `testbed/simulator/world.py`.

A seed reproduces a run exactly. Files are read in small slices with time passing between them, so background
tasks run during a load as they do with a large dataset.
"""

from __future__ import annotations

from typing import Any

from redoubt.resp.decoder import NEED_MORE, ReplyDecoder
from testbed.simulator.hosts import End
from testbed.simulator.world import CLIENT_PORT, World
from tests.recovery.machine import NODES_FILE, TIMEOUT_MS, Files, Machine, Server
from tests.recovery.model import Violation

DIRECTORY = "/data"
# The world's own defaults describe a cluster node without save points.
DEFAULTS = {
    "cluster-enabled": "no",
    "dir": DIRECTORY,
    "cluster-config-file": f"{DIRECTORY}/{NODES_FILE}",
    "protected-mode": "no",
}


class SimulatedMachine(Machine):
    """A world with its servers."""

    bulk_keys = 40
    bulk_value_bytes = 60
    bulk_commands = 100
    node_timeout_ms = 1500

    def __init__(self, seed: int) -> None:
        self.world = World(seed)
        self.world.read_slice_bytes = self.world.random.choice([1500, 4000, 16_000])

    def now_ms(self) -> int:
        return self.world.now_ms

    def sleep(self, duration_ms: int) -> None:
        self.world.run(duration_ms)

    def place(self, directives: dict[str, str]) -> Server:
        return SimulatedServer(self, DEFAULTS | directives)


class SimulatedServer(Server):
    """A host of the world and one client connection to it."""

    def __init__(self, machine: SimulatedMachine, directives: dict[str, str]) -> None:
        self.machine = machine
        self.world = world = machine.world
        self.host, self.port = f"10.0.0.{len(world.hosts) + 1}", CLIENT_PORT
        self.process = world.place(self.host, directives, {})
        self.connection: End | None = None

    def launch(self) -> None:
        self.connection = None
        self.world.start(self.host)

    def stop(self) -> None:
        self.world.terminate(self.host)
        self.world.run_until(lambda: self.process.node is None, TIMEOUT_MS, f"{self.address} exits")
        if self.process.exit_code != 0:
            raise Violation(f"{self.address} exited with code {self.process.exit_code} after SIGTERM")

    def kill(self) -> None:
        if self.process.node is not None:
            self.world.kill(self.host)

    def require_running(self) -> None:
        if self.process.node is None:
            raise Violation(f"{self.address} exited with code {self.process.exit_code}")

    def exchange(self, request: bytes, count: int) -> list[Any]:
        if self.connection is None or self.connection.is_closed:
            self.connection = self.world.connect(self.host)
        end, decoder, replies = self.connection, ReplyDecoder(), []
        if end is None:
            raise ConnectionRefusedError(self.address)
        self.world.send(end, request)
        while len(replies) < count:
            self.world.run_until(lambda: bool(end.inbox) or end.is_closed, TIMEOUT_MS, "a reply")
            if not end.inbox:
                raise ConnectionResetError(self.address)
            decoder.feed(end.inbox)
            end.inbox = b""
            while (reply := decoder.next()) is not NEED_MORE:
                replies.append(reply)
        return replies

    def files(self) -> Files:
        return {path.removeprefix(f"{DIRECTORY}/"): data for path, data in self.process.disk.items()}

    def replace_files(self, files: Files) -> None:
        self.process.disk = {f"{DIRECTORY}/{path}": data for path, data in files.items()}
