"""One real node as seen from outside: its files, its power switch and its disk.

boot.py runs inside the node. The disk and the images survive a power cut.
"""

from __future__ import annotations

import secrets
import subprocess
import sys
from pathlib import Path
from typing import Final

from devcluster.commands import run
from devcluster.nodes import cgroups, network
from devcluster.nodes.daemons import Daemon
from devcluster.nodes.layout import NodeSettings, scoped
from devcluster.state import State

DISK_BYTES: Final = 20 << 30  # The file is sparse.
OWN_NAMESPACES: Final = ("unshare", "--mount", "--uts", "--pid", "--mount-proc", "--kill-child")


class Machine:
    """A node, powered on or off."""

    def __init__(self, state: State, index: int) -> None:
        self.state: Final = state
        self.settings: Final = NodeSettings.load(state)
        self.index: Final = index
        self.name: Final = self.settings.node_name(index)
        self.address: Final = self.settings.node_address(index)
        self.pod_range: Final = f"10.244.{index + 1}.0/24"
        self.addresses: Final = f"{{ {self.address}, {self.pod_range} }}"
        self.cgroup: Final = scoped(f"redoubt-{self.name}")
        self.directory: Final = state.root / self.name
        self.disk: Final = self.directory / "disk"
        self.volumes: Final = self.directory / "volumes"  # Only the node sees its disk mounted here.
        self.socket: Final = self.directory / "containerd.sock"
        self.ctr: Final = ["ctr", "-a", str(self.socket), "-n", "k8s.io"]
        self.init: Final = Daemon(state, self.name)

    @property
    def is_on(self) -> bool:
        return self.init.process_id is not None

    def create(self) -> None:
        self.volumes.mkdir(parents=True)
        with self.disk.open("wb") as disk:
            disk.truncate(DISK_BYTES)
        run("mkfs.ext4", "-q", self.disk)

    def power_on(self) -> None:
        """Boot the node unless it is running, and wait for containerd."""
        if self.is_on:
            return
        cgroups.create(self.cgroup)
        network.connect(self.name, self.address, self.pod_range)
        network.drop(self.name, [])
        boot = [sys.executable, "-m", "devcluster.nodes.boot", str(self.state.root), str(self.index)]
        self.init.start([*network.inside(self.name), *OWN_NAMESPACES, *boot])
        self.init.wait_until(lambda: run(*self.ctr, "--connect-timeout=1s", "version"))

    def power_off(self) -> None:
        """Kill all processes. The packets are dropped first, so that no peer sees a connection close."""
        if self.is_on:
            network.drop(self.name, [f"ip {side} {self.addresses}" for side in ("saddr", "daddr")])
            self.heal_disk()  # A process that waits for the disk cannot die.
            cgroups.thaw(self.cgroup)
            self.init.kill()

    def remove(self) -> None:
        self.power_off()
        network.remove(self.name)
        cgroups.remove(self.cgroup)

    def seen_from_outside(self, path: Path) -> Path:
        """Translate a path in the node's mount namespace."""
        if not self.is_on:
            raise RuntimeError(f"node {self.name} is powered off")
        return Path(f"/proc/{self.init.process_id}/root{path}")

    def add_volume(self) -> Path:
        """Create an empty directory on the disk, and return its path in the node."""
        name = f"{self.name}-{secrets.token_hex(4)}"
        (self._mounted_disk() / name).mkdir()
        return self.volumes / name

    def filter_packets(self, script: str) -> None:
        """Run an nftables script in the node's network."""
        run("nsenter", "--net", f"--target={self.init.process_id}", "nft", "-f", "-", input=script)

    def stall_disk(self) -> None:
        run("fsfreeze", "--freeze", self._mounted_disk())

    def limit_disk(self, bytes_per_s: int) -> None:
        cgroups.limit_writes(self.cgroup, self._mounted_disk().stat().st_dev, bytes_per_s)

    def heal_disk(self) -> None:
        if self._has_mounted_disk():
            self.limit_disk(0)
            # The command fails if the disk is not frozen.
            subprocess.run(["fsfreeze", "--unfreeze", self._mounted_disk()], capture_output=True)

    def _mounted_disk(self) -> Path:
        """Return the mount point. Without the check, a fault could hit the machine's own file system."""
        if not self._has_mounted_disk():
            raise RuntimeError(f"node {self.name} has not mounted its disk")
        return self.seen_from_outside(self.volumes)

    def _has_mounted_disk(self) -> bool:
        return self.seen_from_outside(self.volumes).stat().st_dev != self.volumes.stat().st_dev


def machines(state: State) -> dict[str, Machine]:
    """Return all nodes by name."""
    found = (Machine(state, index) for index in range(NodeSettings.load(state).nodes))
    return {one.name: one for one in found}
