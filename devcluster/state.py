"""The state directory and the block of loopback addresses that each devcluster owns.

Several devclusters can run side by side. Each claims block k of 64: 127.(10+k).0.0/16 for Pods and the
control plane, and 127.(96+k).0.0/16 for Services. The claim is a listening socket in the supervisor. The
kernel releases it when the process ends, so there is no stale lock file and different users cannot collide.
"""

from __future__ import annotations

import errno
import fcntl
import json
import os
import secrets
import shutil
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from enum import StrEnum
from ipaddress import ip_network
from pathlib import Path
from typing import Final

from devcluster import ipv6

BLOCKS: Final = 64
CLAIM_PORT: Final = 10249  # Outside the ephemeral range. The socket serves only as a lock.
ENVIRONMENT_MARK: Final = (
    "REDOUBT_DEVCLUSTER_STATE"  # Set in every process of a devcluster, so `down` finds them all.
)
MACHINES: Final = 255  # The subnet of the control plane and the nodes. Lower subnets have a node's Pods.
SERVICES: Final = 0x100  # The IPv6 subnet of the cluster IPs.
MODE_VARIABLE: Final = "REDOUBT_DEVCLUSTER_MODE"


class Mode(StrEnum):
    """The kind of Kubernetes cluster that a devcluster imitates."""

    PERMISSIVE = "permissive"
    RESTRICTIVE = "restrictive"  # See restrictive/.
    IPV6 = "ipv6"  # The control plane, nodes, Pods and Services have only IPv6 addresses. See ipv6.py.

    @classmethod
    def selected(cls) -> Mode:
        """Return the mode that the environment selects for a new devcluster."""
        name = os.environ.get(MODE_VARIABLE) or cls.PERMISSIVE
        if name not in list(cls):
            raise RuntimeError(f"{MODE_VARIABLE} is {name!r}. Use one of {', '.join(cls)}.")
        return cls(name)


def cache_directory() -> Path:
    """Return the cache directory for downloaded programs and the default state."""
    if chosen := os.environ.get("REDOUBT_CACHE"):
        return Path(chosen).resolve()
    base = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    return Path(base).resolve() / "redoubt"


@dataclass(frozen=True, slots=True)
class State:
    """The paths in a devcluster's state directory."""

    root: Path

    @classmethod
    def at(cls, root: str | Path | None) -> State:
        """Return the state at `root`, else at $REDOUBT_DEVCLUSTER, else the default in the cache."""
        chosen = root or os.environ.get("REDOUBT_DEVCLUSTER") or cache_directory() / "devcluster"
        return cls(Path(chosen).resolve())

    @property
    def settings(self) -> Path:
        return self.root / "cluster.json"

    @property
    def kubeconfig(self) -> Path:
        return self.root / "kubeconfig"

    @property
    def pki(self) -> Path:
        return self.root / "pki"

    @property
    def logs(self) -> Path:
        return self.root / "logs"

    @property
    def etcd(self) -> Path:
        return self.root / "etcd"

    @property
    def pods(self) -> Path:
        return self.root / "pods"

    @property
    def volumes(self) -> Path:
        return self.root / "volumes"

    @property
    def lock(self) -> Path:
        return self.root / "supervisor.lock"

    def make(self) -> None:
        """Create the directories that processes write into."""
        for directory in (self.root, self.pki, self.logs, self.pods, self.volumes):
            directory.mkdir(parents=True, exist_ok=True)
        # Pods run as other users. They must reach their volumes, but not the keys.
        for private in (self.pki, self.logs):
            private.chmod(0o700)

    @contextmanager
    def start_lock(self) -> Iterator[None]:
        """Lock the state while one process checks for a supervisor and starts it."""
        self.root.mkdir(parents=True, exist_ok=True)
        with open(self.root / "up.lock", "w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def remove(self) -> None:
        """Remove the devcluster's files, and the directory if it is then empty."""
        for directory in (self.pki, self.logs, self.etcd, self.pods, self.volumes, self.root / "staging"):
            shutil.rmtree(directory, ignore_errors=True)
        for file in (self.settings, self.kubeconfig, self.lock, self.root / "up.lock"):
            file.unlink(missing_ok=True)
        if self.root.exists() and not any(self.root.iterdir()):
            self.root.rmdir()


@dataclass(frozen=True, slots=True)
class Settings:
    """The addresses, ports and token chosen at startup. Only the owner can read `cluster.json`."""

    block: int
    nodes: int
    api_port: int
    etcd_port: int
    etcd_peer_port: int
    kubelet_port: int
    control_port: int
    admin_token: str
    binaries: dict[str, str]
    mode: str = Mode.PERMISSIVE

    @property
    def pod_prefix(self) -> str:
        return f"127.{10 + self.block}"

    @property
    def service_range(self) -> str:
        if self.mode == Mode.IPV6:
            return f"{ipv6.address(self.block, SERVICES, 0)}/112"
        return f"127.{96 + self.block}.0.0/16"

    @property
    def kubernetes_address(self) -> str:
        """The cluster IP of the Service `kubernetes`, which is the first in the range."""
        return str(ip_network(self.service_range)[1])

    @property
    def control_plane_address(self) -> str:
        return self.address(MACHINES, 1)

    @property
    def control_plane_host(self) -> str:
        """The control plane's address as a URL needs it."""
        return ipv6.bracketed(self.control_plane_address)

    @property
    def api_url(self) -> str:
        return f"https://{self.control_plane_host}:{self.api_port}"

    def node_name(self, index: int) -> str:
        return f"node-{index + 1}"

    def node_address(self, index: int) -> str:
        return self.address(MACHINES, 11 + index)

    def address(self, subnet: int, host: int) -> str:
        """Return an address of this cluster's block."""
        if self.mode == Mode.IPV6:
            return ipv6.address(self.block, subnet, host)
        return f"{self.pod_prefix}.{subnet}.{host}"

    def save(self, state: State) -> None:
        """Write the settings atomically."""
        draft = state.root / ".cluster.json"
        draft.touch(mode=0o600)
        draft.write_text(json.dumps(asdict(self), indent=1))
        draft.rename(state.settings)

    @classmethod
    def load(cls, state: State) -> Settings:
        """Read the settings. Raise FileNotFoundError if no devcluster was started here."""
        return cls(**json.loads(state.settings.read_text()))


def claim_block(preferred: int | None = None) -> tuple[int, socket.socket]:
    """Claim a free address block. The claim lasts until the returned socket is closed."""
    order = list(range(BLOCKS)) if preferred is None else [preferred, *range(BLOCKS)]
    for block in order:
        claim = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        try:
            claim.bind((f"127.{10 + block}.255.254", CLAIM_PORT))
            claim.listen(1)
            return block, claim
        except OSError as refused:
            claim.close()
            if refused.errno not in (errno.EADDRINUSE, errno.EADDRNOTAVAIL):
                raise
    raise RuntimeError(f"running devclusters use all {BLOCKS} address blocks. Stop one with `down`.")


def free_port(address: str, preferred: int) -> int:
    """Return `preferred` if it is free, or else any free port. Another program may listen on 0.0.0.0."""
    for port in (preferred, 0):
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((address, port))
                return int(probe.getsockname()[1])
            except OSError:
                continue
    raise RuntimeError(f"no free port on {address}")


def new_settings(block: int, nodes: int, binaries: dict[str, str], earlier: Settings | None) -> Settings:
    """Prepare the addresses, and choose ports and a token. An `earlier` token keeps a kubeconfig valid."""
    draft = Settings(
        block=block,
        nodes=nodes,
        api_port=6443,
        etcd_port=2379,
        etcd_peer_port=2380,
        kubelet_port=10250,
        control_port=10255,
        admin_token=earlier.admin_token if earlier else secrets.token_urlsafe(32),
        binaries=binaries,
        mode=earlier.mode if earlier else Mode.selected(),  # The data in etcd fits only one mode.
    )
    control_plane = draft.control_plane_address
    if draft.mode == Mode.IPV6:
        ipv6.add_route(block)
        for address in (control_plane, *map(draft.node_address, range(nodes))):
            ipv6.make_bindable(address)
    return replace(
        draft,
        api_port=free_port(control_plane, draft.api_port),
        etcd_port=free_port(control_plane, draft.etcd_port),
        etcd_peer_port=free_port(control_plane, draft.etcd_peer_port),
        kubelet_port=free_port(draft.node_address(0), draft.kubelet_port),
        control_port=free_port(control_plane, draft.control_port),
    )


class StateLock:
    """The supervisor's lock on the state directory. The kernel releases it when the process ends."""

    def __init__(self, state: State) -> None:
        self._file = open(state.lock, "a+")  # noqa: SIM115  held for the life of the process

    def acquire(self) -> bool:
        """Take the lock and record this process ID. Return False if another supervisor holds the lock."""
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        self._file.seek(0)
        self._file.truncate()
        self._file.write(str(os.getpid()))
        self._file.flush()
        return True


def supervisor_pid(state: State) -> int | None:
    """Return the process id of the running supervisor, or None."""
    try:
        with open(state.lock) as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return int(file.read() or 0) or None
            return None
    except FileNotFoundError:
        return None
