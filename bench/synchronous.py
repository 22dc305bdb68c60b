"""Compare the write throughput of synchronous replication: python -m bench.synchronous.

Each server is the master of a one-shard cluster. The modes alternate in short rounds, so that other load
slows all alike. redis-benchmark cannot follow each write with WAIT, so all modes use this module's client.
`bench.paired` measures the cost of the feature while it is off.
"""

from __future__ import annotations

import argparse
import select
import socket
import statistics
import time
from contextlib import ExitStack
from typing import Final

from bench.support import report
from bench.support.ratios import ratio_cell, ratio_of
from bench.support.servers import BUILDS, NEWEST_REDIS, Server, peers
from redoubt.resp.replies import encode_command

CLIENTS: Final = 50
DEPTHS: Final = (1, 16)
REPLY_S_MAX: Final = 30
WAIT: Final = encode_command([b"WAIT", b"1", b"0"])
HEAD: Final = (
    "| Pipeline depth | Asynchronous, SET/s | Synchronous, SET/s | Redis 8.8 with WAIT, SET/s "
    "| Ratio |\n|---|---|---|---|---|"
)


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare the write throughput of synchronous replication.")
    parser.add_argument(
        "--build", choices=["compiled", "interpreted"], default="compiled", help="Build to run."
    )
    parser.add_argument("--replicas", type=int, choices=[1, 2], default=1, help="Replicas of each master.")
    parser.add_argument("--rounds", type=int, default=9, help="Number of rounds. The median counts.")
    parser.add_argument("--seconds", type=float, default=1.0, help="Duration of one mode in one round.")
    report.run(parser, "Throughput with synchronous replication", measure)


def measure(options: argparse.Namespace) -> str:
    lines = [HEAD]
    with ExitStack() as stack:
        redoubt = [BUILDS[options.build]]
        plain = start_shard(stack, redoubt, options.replicas, {})
        synchronous = start_shard(stack, redoubt, options.replicas, {"synchronous-replicas": "1"})
        synchronous.wait_for("synchronous_state:active", "INFO", "replication")
        redis = start_shard(stack, peers((NEWEST_REDIS,))[NEWEST_REDIS], options.replicas, {})
        for depth in DEPTHS:
            rounds = [
                [write_rate(one, depth, one is redis, options.seconds) for one in (plain, synchronous, redis)]
                for _ in range(options.rounds)
            ]
            rates = [f"{statistics.median(column):,.0f}" for column in zip(*rounds, strict=True)]
            ratio = ratio_of(rates[1], rates[2], is_rate=True)
            lines.append(report.row_of([str(depth), *rates, ratio_cell(ratio)]))
    source = f"{report.MEASURED_WITH} {report.describe_run(options.build, report.machine())}."
    return "\n".join([*lines, "", source])


def start_shard(stack: ExitStack, command: list[str], replicas: int, directives: dict[str, str]) -> Server:
    """Start a master with synced replicas, and return the master."""
    directives = {"cluster-enabled": "yes", "repl-diskless-sync-delay": "0", **directives}
    master = Server("master", command, True, overrides=directives)
    stack.callback(master.clean)
    for _ in range(replicas):
        replica = Server("replica", command, False, overrides=directives)
        stack.callback(replica.clean)
        replica.ask("CLUSTER", "MEET", "127.0.0.1", str(master.port))
        replica.wait_for("OK", "CLUSTER", "REPLICATE", master.ask("CLUSTER", "MYID").strip())
        replica.wait_for("master_link_status:up", "INFO", "replication")
    return master


def write_rate(server: Server, depth: int, calls_wait: bool, seconds: float) -> float:
    """Return the acknowledged writes per second. Each client keeps one pipeline in flight."""
    reply_bytes = depth * len(b"+OK\r\n:1\r\n" if calls_wait else b"+OK\r\n")
    with ExitStack() as stack:
        poll = stack.enter_context(select.epoll())
        clients: dict[int, tuple[socket.socket, bytes]] = {}
        for number in range(CLIENTS):
            client = stack.enter_context(socket.create_connection(("127.0.0.1", server.port)))
            writes = [encode_command([b"SET", b"key:%d:%d" % (number, at), b"xxx"]) for at in range(depth)]
            clients[client.fileno()] = client, b"".join(one + WAIT if calls_wait else one for one in writes)
            poll.register(client, select.EPOLLIN)
        received = dict.fromkeys(clients, 0)
        began = time.monotonic()
        for client, pipeline in clients.values():
            client.sendall(pipeline)
        running = CLIENTS
        while running:
            events = poll.poll(REPLY_S_MAX)
            if not events:
                raise SystemExit(f"The server on port {server.port} stopped answering.")
            is_over = time.monotonic() - began >= seconds
            for descriptor, _ in events:
                client, pipeline = clients[descriptor]
                data = client.recv(reply_bytes)
                if not data or b"-" in data:
                    raise SystemExit(f"A write on port {server.port} failed: {data!r}")
                received[descriptor] += len(data)
                if received[descriptor] % reply_bytes:
                    continue
                if is_over:
                    running -= 1
                else:
                    client.sendall(pipeline)
        return sum(received.values()) / reply_bytes * depth / (time.monotonic() - began)


if __name__ == "__main__":
    main()
