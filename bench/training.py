"""Run the workload that trains the profile-guided build.

    python -m bench.training

The workload is the rows of the command benchmark that are not held out, standalone and as a cluster master
with a replication stream. A server process then gets the same rows without pipelining, as applications send
them, and the workloads of `bench.unpipelined` that are not held out. Both train the event loop. Another
process loads an RDB file, and shards with a replica run the same rows and those of `bench.pod`. The build
runs `bench.hot_path` as well, for redis-benchmark's commands.

This module runs from a source distribution, so import only the server and the files that MANIFEST.in lists.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from bench import hot_path
from bench.support.command_rows.catalog import FAMILIES, MODULE_ROWS
from bench.support.command_rows.row import Row
from bench.support.command_rows.runner import InProcess, Requests, ask, prepared
from bench.support.command_rows.server_process import UnpipelinedClients, server_process
from bench.support.pod_rows.row import Pod, Traffic
from bench.support.pod_rows.training_shard import training_master, training_replica
from bench.support.pod_rows.tuned import DATASETS, TRAFFIC
from bench.support.traffic.tuned import BUSY
from bench.support.traffic.workload import bursts_of
from bench.support.workloads import batches, fill
from redoubt.replication.commands import replication_of

# The compiler treats code as hot by its share of all executions. More bursts outweigh the rows' setup.
BURSTS: Final = 6
# A burst of unpipelined traffic has few operations, so it needs more repetitions to count as hot.
TRAFFIC_BURSTS: Final = 40
# Each of these commands runs LOADED_KEYS times, which is enough for the loader to store keys in batches.
LOADED_DATA: Final = (
    "SET string:# value:#", "SET counter:# # EX 86400", f"SET text:# {'some-text-#-' * 20}",
    "HSET hash:# name user-# plan free", "RPUSH list:# first #", "SADD set:# first #", "SADD integers:# 1 #",
    "ZADD scores:# 1 first # second", "HSET hash field:# #", "SADD set member:#", "ZADD scores #.5 member:#",
)  # fmt: skip
LOADED_KEYS: Final = 10_000
SYNCED_PERCENT: Final = 20
NOW_MS: Final = hot_path.START_MS + 10_000


def main() -> None:
    for is_cluster in (False, True):
        train(start(is_cluster), training_rows(is_cluster))
    train_event_loop(row for row in training_rows(is_cluster=False) if not row.evicts)
    train_propagation(row for row in training_rows(is_cluster=True) if not row.evicts)
    train_loading(LOADED_KEYS)
    for pod in dict.fromkeys(row.pod for row in TRAFFIC):
        train_pod([row for row in TRAFFIC if row.pod == pod], TRAFFIC_BURSTS, SYNCED_PERCENT * (pod == Pod()))


def training_rows(is_cluster: bool) -> list[Row]:
    """Return the rows that may train the build."""
    rows = [row for family in (*FAMILIES.values(), MODULE_ROWS) for row in family if not row.is_held_out]
    return [row for row in rows if row.runs_in(is_cluster)]


def start(is_cluster: bool) -> InProcess:
    """Start a node. A cluster node serves all slots and feeds a replication backlog."""
    node = hot_path.start(argparse.Namespace(maxmemory="0", cluster=is_cluster), clock_us)
    clients = InProcess(node, NOW_MS)
    if is_cluster:
        hot_path.serve_all_slots(node, clients.links[0])
        replication_of(node.state).stream.ensure_backlog()
    return clients


def clock_us() -> int:
    """Return the monotonic time, so that the dispatcher measures durations as in a real server."""
    return time.monotonic_ns() // 1000


def train(clients: InProcess, rows: Iterable[Row]) -> None:
    """Run several bursts of each row."""
    for row in rows:
        with prepared(Requests(row), clients) as run:
            for _ in range(BURSTS):
                run.reset()
                run.burst()


def train_event_loop(rows: Iterable[Row]) -> None:
    """Send one burst of each row to a server process, one operation at a time. Then run the workloads."""
    with server_process() as clients:
        _send_unpipelined(rows, clients)
        for workload in BUSY:
            with bursts_of(workload, clients.port) as burst:
                for number in range(TRAFFIC_BURSTS):
                    burst(number)


def train_propagation(rows: Iterable[Row]) -> None:
    """Send the rows to a master with an AOF and a replica, as a job queue would."""
    pod = Pod(has_aof=True)
    with training_master(pod) as clients, training_replica(pod, clients.port):
        _send_unpipelined(rows, clients)


def _send_unpipelined(rows: Iterable[Row], clients: UnpipelinedClients) -> None:
    for row in rows:
        with prepared(Requests(row, depth=1), clients) as run:
            run.reset()
            run.burst()


def train_loading(count: int) -> None:
    """Save and load an RDB file with small and large values of the common types."""
    lines = (line.replace("#", str(number)) for number in range(count) for line in LOADED_DATA)
    with server_process() as clients:
        fill(clients.port, batches(line.encode().split() for line in lines))
        ask(clients, "DEBUG RELOAD")


def train_pod(rows: list[Traffic], bursts: int, synced_percent: float) -> None:
    """Copy a part of each dataset to a new replica, and then run rows that have the same Pod."""
    parts = [replace(one, keys=int(one.keys * synced_percent / 100)) for one in DATASETS]
    with training_master(rows[0].pod) as clients:
        port = clients.port
        fill(port, batches(words for part in parts for words in part.all_commands()))
        with training_replica(rows[0].pod, port):
            for row in rows:
                with bursts_of(row.workload, port) as burst:
                    for number in range(bursts):
                        burst(number)


if __name__ == "__main__":
    main()
