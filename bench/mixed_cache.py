"""Measure a full cache of mixed value sizes at a fixed rate, beside Redis 8.8 and Valkey 9.1.

    python -m bench.mixed_cache [--limit-mib 256] [--mb-per-s 20] [--rounds 3] [--seed 1] [--write FILE]

A master and its replica have the Pod profile. One client stores values whose sizes have a log-normal
distribution, and another touches 2,000 keys a second. Each phase has another typical size, as after a
deployment, and an eighth of the previous phase's keys stays in use. Waits count from the scheduled time.

A phase writes `maxmemory` several times. The last time is its steady state, in which the gaps and the
compacted bytes are measured. The reference servers get the same `maxmemory` and a higher limit, because the
kernel would kill them. The servers run one after another, so that none does its background work unobserved.
"""

from __future__ import annotations

import argparse
import socket
import sys
import time
from collections import deque
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from select import select
from statistics import mean, median
from typing import Final

from bench.support.masters import NO_SNAPSHOTS, REFERENCES, Master, pinned
from bench.support.pod_rows.row import mixed_value
from bench.support.ratios import cost_cell, ratio_cell, ratio_of
from bench.support.report import (
    MEASURED_WITH,
    WRITE_HELP,
    describe_run,
    display_name,
    machine,
    publish,
    row_of,
    table_of,
)
from bench.support.servers import BUILDS, peers
from testbed.pods.client import Violation, encode
from testbed.pods.member import Member
from testbed.pods.profile import NO_FAILURE_DETECTION, PodProfile, pod_profile
from testbed.pods.shard import Shard, running_shard
from testbed.processes import RECEIVE_BYTES, anonymous_bytes

LIMIT_MIB: Final = 256
SECTION: Final = "A cache of mixed sizes"
LARGER_SECTION: Final = "A larger cache of mixed sizes"
TYPICAL_BYTES: Final = (2_000, 30_000, 8_000, 100_000)
# How many times a phase writes `maxmemory` before its steady state.
SETTLING_TURNOVERS: Final = 1.5
READ_INTERVAL_S: Final = 0.0005
HOT_STRIDE: Final = 8
# The hot keys come from the newest values, up to this share of `maxmemory`, so that they still exist.
HOT_SHARE: Final = 0.6
GAP_SAMPLES: Final = 8
REFERENCE_LIMIT_FACTOR: Final = 2
# A sleep for less than this time would overshoot.
POLL_S: Final = 0.001


@dataclass(slots=True)
class Result:
    """One run of one server. `gap_shares` has the mean of each steady state."""

    cpu_s: float = 0.0
    read_waits_ms: list[float] = field(default_factory=list)
    gap_shares: list[float] = field(default_factory=list)
    compacted_bytes: int = 0

    def figures(self) -> dict[str, float]:
        waits_ms = sorted(self.read_waits_ms)
        return {
            "CPU time of the master, s": self.cpu_s,
            "Reads, p99 ms": waits_ms[len(waits_ms) * 99 // 100],
            "Reads, p99.9 ms": waits_ms[len(waits_ms) * 999 // 1000],
            "Gaps in the worst steady state, % of the data": 100 * max(self.gap_shares),
        }


class ScheduledClient:
    """Sends commands without waiting for the replies, each of which must be one line."""

    def __init__(self, connection: socket.socket, waits_ms: list[float]) -> None:
        connection.setblocking(False)
        self.socket = connection
        self.waits_ms = waits_ms
        self.due_times_s: deque[float] = deque()
        self._unsent = bytearray()

    def add(self, due_s: float, command: bytes) -> None:
        self.due_times_s.append(due_s)
        self._unsent += command

    def exchange(self) -> None:
        """Send and receive as much as is possible without blocking."""
        try:
            if self._unsent:
                del self._unsent[: self.socket.send(self._unsent)]
        except BlockingIOError:
            pass
        try:
            replies = self.socket.recv(RECEIVE_BYTES)
        except BlockingIOError:
            return
        if not replies or b"-" in replies:
            raise Violation(f"a command failed, or the server closed the connection: {replies!r:.200}")
        now_s = time.monotonic()
        self.waits_ms += [(now_s - self.due_times_s.popleft()) * 1000 for _ in range(replies.count(b"\n"))]


class Application:
    """The two clients, and the keys that they use."""

    def __init__(
        self, reader: ScheduledClient, writer: ScheduledClient, rate_bytes: float, seed: int
    ) -> None:
        self.reader, self.writer = reader, writer
        self.rate_bytes = rate_bytes
        self.hot_keys = [b"absent"]
        self.value_sizes: list[int] = []  # by the number of the key
        self._sizes, self._reads = Random(seed), Random(seed)

    def run(self, typical_bytes: int, total_bytes: float) -> None:
        """Store this much at the fixed rate, and wait for all replies."""
        reader, writer = self.reader, self.writer
        read_s = write_s = time.monotonic()
        end_s = write_s + total_bytes / self.rate_bytes
        while min(read_s, write_s) < end_s or reader.due_times_s or writer.due_times_s:
            now_s = min(time.monotonic(), end_s)
            while write_s < now_s:
                value = mixed_value(self._sizes, typical_bytes)
                writer.add(write_s, encode("SET", b"page:%d" % len(self.value_sizes), value, "EX", 3600))
                self.value_sizes.append(len(value))
                write_s += len(value) / self.rate_bytes
            while read_s < now_s:
                reader.add(read_s, encode("TOUCH", self._reads.choice(self.hot_keys)))
                read_s += READ_INTERVAL_S
            writer.exchange()
            reader.exchange()
            pause_s = max(read_s - time.monotonic(), 0) if read_s < end_s else POLL_S
            select([reader.socket, writer.socket], [], [], pause_s)

    def keep_in_use(self, newest_bytes: float) -> None:
        """Choose the hot keys among the newest values."""
        first = len(self.value_sizes)
        while first and newest_bytes > 0:
            first -= 1
            newest_bytes -= self.value_sizes[first]
        self.hot_keys = [b"page:%d" % number for number in range(first, len(self.value_sizes), HOT_STRIDE)]


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure a full cache of mixed value sizes.")
    parser.add_argument(
        "--limit-mib", type=int, default=LIMIT_MIB, help="Memory limit. Default: %(default)s."
    )
    parser.add_argument("--mb-per-s", type=float, default=20, help="Write rate. Default: %(default)s.")
    parser.add_argument("--rounds", type=int, default=3, help="Runs of each server. Default: %(default)s.")
    parser.add_argument("--seed", type=int, default=1, help="Seed of the first round. Default: %(default)s.")
    parser.add_argument("--server", default=BUILDS["compiled"], help="Default: the compiled redoubt-server.")
    parser.add_argument("--peers", default=",".join(REFERENCES), help="Default: %(default)s.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    if not Path(options.server).is_file():
        parser.error(f"{options.server} does not exist. Run `make compiled`, or name another server.")
    commands = {"Redoubt": [options.server], **peers(tuple(filter(None, options.peers.split(","))))}
    results: dict[str, list[Result]] = {name: [] for name in commands}
    for seed in range(options.seed, options.seed + options.rounds):
        for name, command in commands.items():
            profile = cache_profile(command, options.limit_mib << 20)
            with running_shard(profile) as shard:
                results[name].append(measure(name, shard, options.mb_per_s * 1e6, seed))
    section = LARGER_SECTION if options.limit_mib > LIMIT_MIB else SECTION
    publish(summary(results, options.limit_mib), section, options.write)


def cache_profile(command: list[str], limit_bytes: int) -> PodProfile:
    def profile_of(limit_bytes: int, overrides: dict[str, str]) -> PodProfile:
        overrides = NO_SNAPSHOTS | NO_FAILURE_DETECTION | overrides
        memory, persistence = {"evictionPolicy": "allkeys-lru"}, {"mode": "none"}
        return pod_profile("cluster", command, limit_bytes, overrides, memory=memory, persistence=persistence)

    profile = profile_of(limit_bytes, {})
    if not profile.is_reference:
        return profile
    sizes = profile.directives()
    names = ("maxmemory", "repl-backlog-size")
    return profile_of(REFERENCE_LIMIT_FACTOR * limit_bytes, {name: sizes[name] for name in names})


def measure(name: str, shard: Shard, rate_bytes: float, seed: int) -> Result:
    """Run all phases on a new shard."""
    member, master, result = shard.master, Master(name, *shard.members), Result()
    maxmemory_bytes = int(member.client.info("memory")["maxmemory"])
    empty_bytes = unexplained_bytes(member)
    with pinned([master]), closing(member.connect()) as reader, closing(member.connect()) as writer:
        clients = ScheduledClient(reader.socket, result.read_waits_ms), ScheduledClient(writer.socket, [])
        application = Application(*clients, rate_bytes, seed)
        for typical_bytes in TYPICAL_BYTES:
            began_ns = master.cpu_ns()
            application.run(typical_bytes, SETTLING_TURNOVERS * maxmemory_bytes)
            before_bytes, gaps = compacted_bytes(member), []
            for _ in range(GAP_SAMPLES):
                application.run(typical_bytes, maxmemory_bytes / GAP_SAMPLES)
                gaps.append(unexplained_bytes(member) - empty_bytes)
            application.keep_in_use(HOT_SHARE * maxmemory_bytes)
            cpu_s, moved_bytes = (master.cpu_ns() - began_ns) / 1e9, compacted_bytes(member) - before_bytes
            result.cpu_s += cpu_s
            result.compacted_bytes += moved_bytes
            result.gap_shares.append(mean(gaps) / maxmemory_bytes)
            print(
                f"{name}, values around {typical_bytes} bytes: {cpu_s:.2f} s of CPU time. In the steady "
                f"state, {mean(gaps) / 1e6:.1f} MB of gaps and {moved_bytes / 1e6:.1f} MB compacted.",
                file=sys.stderr,
            )
    shard.wait_for_replica()
    return result


def unexplained_bytes(member: Member) -> int:
    """Return the anonymous memory that is neither data nor a buffer that the server reports."""
    memory = member.client.info("memory")
    backlog_bytes = 0 if member.profile.is_reference else int(memory["mem_replication_backlog"])
    return anonymous_bytes(member.process.pid) - int(memory["used_memory"]) - backlog_bytes


def compacted_bytes(member: Member) -> int:
    return int(member.client.info("memory", "stats").get("memory_compacted_bytes", 0))


def summary(results: dict[str, list[Result]], limit_mib: int) -> str:
    figures = [[result.figures() for result in rounds] for rounds in results.values()]
    rows = []
    for title in figures[0][0]:
        cells = [cost_cell(median(one[title] for one in rounds)) for rounds in figures]
        rows.append(row_of([title, *cells, ratio_cell(ratio_of(*cells)) if len(cells) > 1 else ""]))
    table = table_of(row_of([f"{limit_mib}Mi", *map(display_name, results), "Ratio"]), rows)
    moved_mb = max(result.compacted_bytes for result in results["Redoubt"]) / 1e6
    compaction = f"In the steady states of one round, Redoubt compacted at most {moved_mb:.1f} MB."
    return "\n".join([*table, "", f"{MEASURED_WITH} {describe_run(machine())}. {compaction}"])


if __name__ == "__main__":
    main()
