"""A master and a replica with the directives of a Pod that affect speed, for `bench.training`.

The build has neither the operator's libraries nor a certificate, so it cannot use `testbed.pods` or TLS.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Final

from bench.support.command_rows.replies import RowFailure
from bench.support.command_rows.server_process import (
    POLL_S,
    TIMEOUT_S,
    UnpipelinedClients,
    free_port,
    server_process,
)
from bench.support.pod_rows.row import Pod
from bench.support.traffic.workload import Client

# A small cache keeps its filling from outweighing the rows.
CACHE_BYTES: Final = 32 << 20


@contextmanager
def training_master(pod: Pod) -> Iterator[UnpipelinedClients]:
    """Run a master that serves all slots, and yield its clients."""
    with server_process(_options(pod)) as server, closing(Client(server.port)) as master:
        master.call("CLUSTER ADDSLOTSRANGE 0 16383")
        _wait_for(master, "CLUSTER INFO", b"cluster_state:ok")
        yield server


@contextmanager
def training_replica(pod: Pod, master_port: int) -> Iterator[None]:
    """Run a replica, from the end of its full sync until it has applied all writes of the block."""
    with (
        server_process(_options(pod)) as server,
        closing(Client(server.port)) as replica,
        closing(Client(master_port)) as master,
    ):
        node_id, (_, bus_port) = master.ask("CLUSTER MYID"), master.ask("CONFIG GET cluster-port")
        replica.call(f"CLUSTER MEET 127.0.0.1 {master_port} {bus_port.decode()}")
        _wait_for(replica, "CLUSTER NODES", node_id)
        replica.call(f"CLUSTER REPLICATE {node_id.decode()}")
        _wait_for(replica, "INFO replication", b"master_link_status:up")
        yield
        master.call("SET last write")
        master.call("WAIT 1 0", b":1\r\n")


def _options(pod: Pod) -> list[str]:
    directives = {
        "cluster-enabled": "yes",
        "cluster-port": free_port(),
        "cluster-node-timeout": TIMEOUT_S * 1000,
        "repl-diskless-sync-delay": 0,
        "appendonly": "yes" if pod.has_aof else "no",
        "maxmemory": "1gb" if pod.policy == "noeviction" else CACHE_BYTES,
        "maxmemory-policy": pod.policy,
        "maxmemory-clients": "25%",
    }
    return [word for name, value in directives.items() for word in (f"--{name}", str(value))]


def _wait_for(client: Client, line: str, part: bytes) -> None:
    deadline_s = time.monotonic() + TIMEOUT_S
    while part not in client.ask(line):
        if time.monotonic() > deadline_s:
            raise RowFailure(f"{line} never showed {part.decode()}")
        time.sleep(POLL_S)
