"""Compare latency with redis-server at half of its peak throughput without pipelining.

    python -m bench.latency [--seconds 10] [--rounds 5] [--only compiled] [--write FILE]
    python -m bench.latency --unpipelined [--rate 5000] [--server PATH] [--seconds 2] [--rounds 5]

The client sends on a fixed schedule and measures from the scheduled time, which avoids coordinated omission.
The workload keeps background tasks busy: a quarter of the commands create keys, and a quarter set TTLs below
two seconds. /metrics, or INFO for redis-server, is fetched twice per second. The Python client's own send
delay is reported separately.

`--unpipelined` sends single GET and SET commands at a fixed rate instead, with and without TLS, and compares
p50 and p99 with Redis 8.8 and Valkey 9.1.
"""

from __future__ import annotations

import argparse
import os
import random
import select
import socket
import time
from collections import deque
from pathlib import Path
from statistics import median
from typing import Final

from bench.server import measure
from bench.support import fixed_rate
from bench.support.masters import REFERENCES
from bench.support.ratios import ratio_cell, ratio_of
from bench.support.report import BUILDS_HELP, WRITE_HELP, Report
from bench.support.servers import BUILDS, INSTALLED, Server, commands, peers
from bench.support.workloads import KEYS, KEYS_FORM, encoded
from testbed.ports import free_port

TITLE: Final = "Latency at half load"
UNPIPELINED_TITLE: Final = "Latency without pipelining"
CONNECTIONS: Final = 8
# Commands are sent in portions, round-robin over the connections.
PORTION: Final = 5
SCRAPE_S: Final = 0.5
SHARES: Final = (0.5, 0.99, 0.999, 1.0)


class Scraper:
    """Fetches /metrics or INFO at intervals over a persistent connection."""

    def __init__(self, port: int, request: bytes) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.request = request
        self.asked_s = 0.0

    def go_on(self, now_s: float) -> None:
        """If the interval has passed, read the last response and send the next request."""
        if now_s - self.asked_s >= SCRAPE_S:
            assert not self.asked_s or self.socket.recv(1 << 17), "the server has closed the connection"
            self.asked_s = now_s
            self.socket.sendall(self.request)


class Connection:
    """One client connection, with the scheduled times of its outstanding portions."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.setblocking(False)
        self.due = deque[float]()
        self.replies_left = 0

    def send(self, data: bytes, due_s: float) -> None:
        self.socket.send(data)
        self.due.append(due_s)

    def receive(self, latencies_s: list[float]) -> None:
        """Read the available replies. Every reply is one line."""
        now_s = time.perf_counter()
        self.replies_left += self.socket.recv(65536).count(b"\n")
        while self.replies_left >= PORTION:
            self.replies_left -= PORTION
            latencies_s.append(now_s - self.due.popleft())


class Figures:
    """The latencies and send delays of one run, sorted."""

    def __init__(self, latencies_s: list[float], late_s: list[float]) -> None:
        self.latencies_s = sorted(latencies_s)
        self.late_s = sorted(late_s)


def report_results(name: str, rounds: list[Figures], reference: list[Figures], report: Report) -> None:
    """Report a server's medians over the rounds, and the ratio of its p99.9 to the reference."""

    def medians_ms(each: list[list[float]], shares: tuple[float, ...]) -> str:
        found = (median(percentile(ordered, share) for ordered in each) for share in shares)
        return " / ".join(f"{seconds * 1000:.2f}" for seconds in found) + " ms"

    text = medians_ms([one.latencies_s for one in rounds], SHARES)
    if rounds is not reference:
        tails = [medians_ms([one.latencies_s for one in each], (0.999,)) for each in (rounds, reference)]
        text += f", p99.9 {ratio_cell(ratio_of(*tails))}"
    report.figure("Latency: p50 / p99 / p99.9 / max", text, column=name)
    late = medians_ms([one.late_s for one in rounds], SHARES[2:])
    report.figure("Send delay of the client: p99.9 / max", late, column=name)


def percentile(ordered: list[float], share: float) -> float:
    """Return a percentile of sorted values. `share` is between 0 and 1."""
    return ordered[min(len(ordered) - 1, int(share * len(ordered)))]


def portions() -> list[bytes]:
    """Encode portions of overwrites, reads, new keys and keys with short TTLs."""
    draw = random.Random(1)
    made = []
    for number in range(20_000):
        words: list[list[bytes]] = []
        for _ in range(PORTION):
            key = b"key:%012d" % draw.randrange(KEYS)
            kind = draw.randrange(4)
            if kind == 0:
                words.append([b"SET", b"new:%d:%d" % (number, draw.randrange(1 << 40)), b"value"])
            elif kind == 1:
                words.append([b"SET", b"short:" + key, b"value", b"PX", b"%d" % draw.randrange(200, 2000)])
            elif kind == 2:
                words.append([b"SET", key, b"value"])
            else:
                words.append([b"EXISTS", key])
        made.append(b"".join(encoded(one) for one in words))
    return made


def drive(port: int, rate: float, seconds: float, data: list[bytes], scraper: Scraper) -> Figures:
    """Send portions on schedule for `seconds`."""
    connections = [Connection(port) for _ in range(CONNECTIONS)]
    poll = select.epoll()
    by_descriptor = {connection.socket.fileno(): connection for connection in connections}
    for descriptor in by_descriptor:
        poll.register(descriptor, select.EPOLLIN)
    latencies_s: list[float] = []
    late_s: list[float] = []
    pause_s = PORTION / rate
    began_s = time.perf_counter()
    sent = 0
    while (due_s := began_s + sent * pause_s) < began_s + seconds:
        now_s = time.perf_counter()
        if now_s >= due_s:
            late_s.append(now_s - due_s)
            connections[sent % CONNECTIONS].send(data[sent % len(data)], due_s)
            sent += 1
            scraper.go_on(now_s)
            timeout_s = 0.0
        else:
            timeout_s = due_s - now_s if due_s - now_s > 0.001 else 0.0
        for descriptor, _ in poll.poll(timeout_s):
            by_descriptor[descriptor].receive(latencies_s)
    deadline_s = time.perf_counter() + 10
    while any(connection.due for connection in connections) and time.perf_counter() < deadline_s:
        for descriptor, _ in poll.poll(0.1):
            by_descriptor[descriptor].receive(latencies_s)
    for connection in connections:
        connection.socket.close()
    return Figures(latencies_s, late_s)


def run(name: str, command: list[str], rate: float, seconds: float, data: list[bytes]) -> Figures:
    """Measure one server. The client never sleeps, so it gets its own core."""
    metrics_port = free_port()
    if name != INSTALLED:
        command = [*command, "--metrics-port", str(metrics_port)]
    server = Server(name, command, is_cluster=False)
    cores = sorted(os.sched_getaffinity(0))
    try:
        os.sched_setaffinity(server.process.pid, cores[:1])
        os.sched_setaffinity(0, cores[-1:])
        if name == INSTALLED:
            scraper = Scraper(server.port, encoded([b"INFO", b"ALL"]))
        else:
            scraper = Scraper(metrics_port, b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")
        with scraper.socket:
            return drive(server.port, rate, seconds, data, scraper)
    finally:
        os.sched_setaffinity(0, cores)
        server.clean()


def reference_rate(command: list[str]) -> float:
    """Return a server's SET throughput without pipelining."""
    server = Server("redis-server", command, is_cluster=False)
    try:
        return max(measure(server, KEYS_FORM["set"], 1, 100_000).rate for _ in range(2))
    finally:
        server.clean()


def compare_unpipelined(options: argparse.Namespace) -> None:
    """Report the medians of p50 and p99 over the rounds."""
    report = Report(UNPIPELINED_TITLE, options.write)
    programs = {name: [options.server or BUILDS[name]] for name in options.only.split(",")}
    programs |= peers(REFERENCES)
    for transport in ("TCP", "TLS"):
        rounds = [
            fixed_rate.measure(programs, transport == "TLS", options.rate, options.seconds or 2)
            for _ in range(options.rounds)
        ]
        for name in programs:
            found = (median(percentile(one[name], share) for one in rounds) for share in SHARES[:2])
            text = " / ".join(f"{seconds * 1e6:,.1f}" for seconds in found)
            report.figure(f"{transport}, {options.rate:,} commands/s: p50 / p99", f"{text} µs", column=name)
    report.close()


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Compare latency with Redis at half of Redis's peak throughput."
    )
    parser.add_argument(
        "--seconds", type=float, help="Duration of each round. Default: 10, or 2 with --unpipelined."
    )
    parser.add_argument("--rounds", type=int, default=5, help="Number of rounds.")
    parser.add_argument("--only", default="compiled", help=BUILDS_HELP)
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    parser.add_argument("--unpipelined", action="store_true", help="Send single commands at a fixed rate.")
    parser.add_argument("--rate", type=int, default=5000, help="Commands per second for --unpipelined.")
    parser.add_argument("--server", help="Path of another redoubt-server for --unpipelined.")
    options = parser.parse_args()
    if options.unpipelined:
        compare_unpipelined(options)
        return
    report = Report(TITLE, options.write)
    servers = commands(options.only.split(","))
    rate = reference_rate(servers["redis-server"]) / 2
    report.say(f"{rate:,.0f} commands/s, half of Redis's peak without pipelining")
    data = portions()
    rounds: dict[str, list[Figures]] = {name: [] for name in servers}
    for _ in range(options.rounds):
        for name, command in servers.items():
            rounds[name].append(run(name, command, rate, options.seconds or 10, data))
    for name in servers:
        report_results(name, rounds[name], rounds[INSTALLED], report)
    report.close()


if __name__ == "__main__":
    main()
