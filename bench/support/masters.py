"""Run a master standalone or in the operator's configuration, and read the master's CPU time.

    with running_masters(programs("compiled"), OPERATOR) as masters:
        before_ns = masters[0].cpu_ns()

In the operator's configuration, the master serves all slots in cluster mode, writes an AOF and has one
replica of the same program. The directives come from the operator's own code, except for `POD_ONLY` and
`NO_SNAPSHOTS`. The servers listen on loopback and need no password.

The Pod modes use the whole Pod profile (`testbed.pods`), which adds the password, the hard memory limit, the
buffer sizes and managed mode. Only `NO_SNAPSHOTS` differs from a Pod.
"""

from __future__ import annotations

import os
import resource
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Final

from bench.support.servers import BUILDS, NEWEST_REDIS, Server, peers
from redoubt_operator.resource.directives import directives
from redoubt_operator.resource.spec import ClusterSpec
from testbed.pods.limits import find_cgroup_parent
from testbed.pods.member import Member
from testbed.pods.profile import REDOUBT_ONLY, PodProfile, sample_spec
from testbed.pods.shard import running_shard
from testbed.processes import WAIT_MS_MAX, Connection, ServerProcess, until

STANDALONE: Final = "standalone"
OPERATOR: Final = "operator"
MODES: Final = (STANDALONE, OPERATOR)
POD_CLUSTER: Final = "pod-cluster"
POD_REPLICATED: Final = "pod-replicated"
POD_TLS: Final = "pod-tls"
POD_SAMPLES: Final = {POD_CLUSTER: "cluster", POD_REPLICATED: "replicated", POD_TLS: "replicated"}
# The reference servers. A ratio compares Redoubt with the faster one.
REFERENCES: Final = (NEWEST_REDIS, "valkey-9")

LIMIT_BYTES: Final = 2 << 30
# These directives need the ports, volumes and Secret of a Pod, or an operator that assigns the role.
POD_ONLY: Final = (
    "port",
    "cluster-port",
    "metrics-port",
    "dir",
    "cluster-config-file",
    "await-role",
    "protected-mode",
    "requirepass-file",
    "masterauth-file",
)
# Redis writes snapshots in a child process and Redoubt in the master, so only Redoubt would be charged.
NO_SNAPSHOTS: Final = {"save": "", "auto-aof-rewrite-percentage": "0"}
# A runaway server fails instead of exhausting the machine's memory.
DATA_BYTES_MAX: Final = 4 << 30
# A server with background work, such as lazy freeing, may not sleep soon.
IDLE_WAIT_S_MAX: Final = 0.1
IDLE_POLL_S: Final = 0.0001


class Master:
    """A running master. `replica` is None in standalone mode."""

    def __init__(self, name: str, server: ServerProcess, replica: ServerProcess | None) -> None:
        self.name = name
        self.password = server.profile.password if isinstance(server, Member) else ""
        self.ca_file = server.directives.get("tls-ca-cert-file", "") if isinstance(server, Member) else ""
        self.port = server.port
        self.pid = server.process.pid
        self.replica = replica
        self._server = server

    def connect(self) -> Connection:
        """Open a new connection. The caller closes the connection."""
        return self._server.connect()

    def cpu_ns(self) -> int:
        """Return the CPU time of the master."""
        return process_cpu_ns(self.pid)

    def shard_cpu_ns(self) -> int:
        """Return the CPU time of the master and its replica."""
        return self.cpu_ns() + (0 if self.replica is None else process_cpu_ns(self.replica.process.pid))

    def check_replica(self, full_syncs: int = 1) -> None:
        """Exit unless the replica is online and INFO counts this many full syncs."""
        if self.replica is None:
            return
        with closing(self.connect()) as connection:
            connection.ask("SET", "bench:replicated", "1", "PX", "1")
            is_online = connection.ask("WAIT", 1, WAIT_MS_MAX) == 1
            if not is_online or b"sync_full:%d\r\n" % full_syncs not in connection.ask("INFO", "stats"):
                raise SystemExit(f"{self.name} lost its replica during the measurement. Run again.")


def process_cpu_ns(pid: int) -> int:
    """Return the CPU time of all threads of a server in nanoseconds, including threads that ended.

    The kernel updates the counter of a running thread only at each tick, so this function first waits for
    the main thread to sleep.
    """
    deadline = time.monotonic() + IDLE_WAIT_S_MAX
    # The state in /proc/PID/stat changes before the thread leaves the CPU. This file changes afterwards.
    system_call = Path(f"/proc/{pid}/syscall")
    while system_call.read_bytes().startswith(b"running") and time.monotonic() < deadline:
        time.sleep(IDLE_POLL_S)
    return sampled_cpu_ns(pid)


def sampled_cpu_ns(pid: int) -> int:
    """Like `process_cpu_ns`, without waiting. The result can lack the time since the kernel's last tick."""
    # clock_getcpuclockid(3) computes the same ID. Python has no binding for that function.
    return time.clock_gettime_ns(~pid << 3 | 2)


def programs(build: str, server: str = "") -> dict[str, list[str]]:
    """Return the commands that start a Redoubt build and the reference servers, with Redoubt first."""
    server = server or BUILDS[build]
    if not Path(server).exists():
        raise SystemExit(f"The {build} build is not installed at {server}. See CONTRIBUTING.md.")
    return {build: [server], **peers(REFERENCES)}


@contextmanager
def running_masters(commands_by_name: Mapping[str, list[str]], mode: str) -> Iterator[list[Master]]:
    """Run one master for each program, in the given order."""
    with ExitStack() as stack:
        yield [stack.enter_context(running_master(*program, mode)) for program in commands_by_name.items()]


@contextmanager
def running_master(
    name: str, command: list[str], mode: str, settings: Mapping[str, str] | None = None
) -> Iterator[Master]:
    """Run one master, and its replica if the mode has one. Remove the processes and their files on exit."""
    with ExitStack() as stack:

        def start(has_slots: bool, overrides: Mapping[str, str]) -> Server:
            server = Server(name, command, has_slots, overrides={**overrides, **(settings or {})})
            stack.callback(server.clean)
            resource.prlimit(server.process.pid, resource.RLIMIT_DATA, (DATA_BYTES_MAX, DATA_BYTES_MAX))
            return server

        if mode == STANDALONE:
            yield Master(name, start(False, {}), None)
            return
        if mode in POD_SAMPLES:
            spec, overrides = _spec(POD_SAMPLES[mode], mode == POD_TLS), {**NO_SNAPSHOTS, **(settings or {})}
            shard = stack.enter_context(
                running_shard(PodProfile(tuple(command), spec, find_cgroup_parent(), overrides))
            )
            until(
                lambda: shard.replica.client.info("persistence")["aof_rewrite_in_progress"] == "0",
                "the replica's AOF",
            )
            yield Master(name, *shard.members)
            return
        overrides = operator_directives(is_redoubt=name not in REFERENCES)
        server, replica = start(True, overrides), start(False, overrides)
        attach(replica, server)
        yield Master(name, server, replica)


@contextmanager
def pinned(masters: list[Master]) -> Iterator[None]:
    """Run the main threads of the masters on one core, and this process and the replicas on another."""
    cores = sorted(os.sched_getaffinity(0))
    for master in masters:
        os.sched_setaffinity(master.pid, cores[:1])
        if master.replica is not None:
            os.sched_setaffinity(master.replica.process.pid, cores[-1:])
    os.sched_setaffinity(0, cores[-1:])
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)


def operator_directives(is_redoubt: bool) -> dict[str, str]:
    """Return the directives that the operator writes, adapted to a process on loopback."""
    spec = _spec("cluster")
    omitted = POD_ONLY if is_redoubt else POD_ONLY + REDOUBT_ONLY
    return {name: value for name, value in directives(spec).items() if name not in omitted} | NO_SNAPSHOTS


def attach(replica: Server, master: Server) -> None:
    """Join a node to the master's cluster as its replica, and wait for the full sync."""
    replica.ask("CLUSTER", "MEET", "127.0.0.1", str(master.port))
    replica.wait_for("OK", "CLUSTER", "REPLICATE", master.ask("CLUSTER", "MYID").strip())
    replica.wait_for("master_link_status:up", "INFO", "replication")
    replica.wait_for("aof_rewrite_in_progress:0", "INFO", "persistence")
    master.wait_for("state=online", "INFO", "replication")


def _spec(sample: str, has_tls: bool = False) -> ClusterSpec:
    return sample_spec(
        sample, LIMIT_BYTES, persistence={"mode": "aof"}, tls={"mode": "Required"} if has_tls else {}
    )
