"""Measure a large shard beside a shard of a tenth of its size, and beside Valkey 9.1.

    python -m bench.large_shard [--limit 8Gi] [--data short,mixed] [--server PATH] [--write FILE]

A master and a replica with the Pod profile are filled to 90% of maxmemory. During each operation except for
the restart, a client sends 5,000 writes per second. The CPU time covers both members, including those writes.
The machine must be idle, and needs twice the limit in memory and on disk.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from bench.pod import cpu_with_children_us
from bench.support.masters import NO_SNAPSHOTS
from bench.support.pod_rows.row import text
from bench.support.report import MEASURED_WITH, WRITE_HELP, describe_run, machine, publish, row_of, table_of
from bench.support.servers import BUILDS
from bench.support.steady_writer import steady_writes
from redoubt_operator.plan.manifests.pods import grace_period_s
from redoubt_operator.resource.quantity import bytes_of
from testbed.pods.client import Violation, encode, has_error
from testbed.pods.profile import PodProfile, pod_profile
from testbed.pods.shard import Shard, running_shard, wait_until

SECTION: Final = "A large shard"
FULLNESS: Final = 0.9
# A pipeline creates this many keys, and the fullness is read after this many pipelines.
BATCH_KEYS: Final = 100
BATCHES_PER_READING: Final = 50
# A pipeline's number replaces this part of its keys.
MARK: Final = b"#########"
KEYS: Final = [b"key:%b%02d" % (MARK, at) for at in range(BATCH_KEYS)]


def _mixed_write(key: bytes, at: int) -> bytes:
    items = [b"item:%d" % number for number in range(200 if at < 5 else 10)]
    pairs = [word for number, item in enumerate(items) for word in (b"%d" % number, item)]
    commands = (
        ("SET", [text(at, 2000)]),
        ("HSET", pairs),
        ("ZADD", pairs),
        ("SADD", items),
        ("RPUSH", items),
    )
    name, words = commands[at % len(commands)]
    return encode(name, key, *words)


DATA: Final = {
    "short": b"".join(encode("SET", key, b"value:%b:12345" % MARK) for key in KEYS),
    "mixed": b"".join(_mixed_write(key, at) for at, key in enumerate(KEYS)),
}


@dataclass(frozen=True, slots=True)
class Result:
    """One operation. `cpu_us` is per affected key, and `latencies_ms` is sorted."""

    operation: str
    keys: int
    duration_s: float
    cpu_us: float
    latencies_ms: list[float]

    def latency_cell(self) -> str:
        last = len(self.latencies_ms) - 1
        return " / ".join(
            f"{self.latencies_ms[int(last * share)]:,.1f}" for share in (0.99, 0.999, 1) if last >= 0
        )


class Run:
    """The operations on one shard. Each operation returns the number of keys that it affected."""

    def __init__(self, shard: Shard, batch: bytes) -> None:
        self.shard = shard
        self.batch = batch
        self.batches = 0
        self.profile = shard.master.profile

    def results(self) -> Iterator[Result]:
        yield (growth := self._measure("Growth", self._grow))
        yield self._measure("Save", self._save)
        self._empty_replica()
        yield self._measure("Full sync", self._sync)
        yield self._measure("Switchover", self._switch_over)
        yield self._restart()
        self._set_expiry(after_s=growth.duration_s / 5)
        yield self._measure("Expiry of a tenth", self._expire)
        for member in self.shard.members:
            member.client.must("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        while not self.shard.master.counter("evicted_keys"):
            self._add(BATCHES_PER_READING)
        yield self._measure("Eviction", lambda: self._add(self.batches // 10))

    def _measure(self, operation: str, perform: Callable[[], int]) -> Result:
        with steady_writes(self.shard) as latencies_ms:
            began_s, before_us = time.monotonic(), self._cpu_us()
            keys = perform()
            cpu_us, duration_s = self._cpu_us() - before_us, time.monotonic() - began_s
        return Result(operation, keys, duration_s, cpu_us / keys, latencies_ms)

    def _cpu_us(self) -> float:
        return sum(map(cpu_with_children_us, self.shard.members))

    def _send(self, batch: bytes, numbers: range) -> None:
        for number in numbers:
            if has_error(replies := self.shard.master.client.exchange(batch.replace(MARK, b"%09d" % number))):
                raise Violation(f"a write failed: {replies[replies.find(b'-') :]!r:.200}")

    def _add(self, batches: int) -> int:
        self._send(self.batch, range(self.batches, self.batches + batches))
        self.batches += batches
        return batches * BATCH_KEYS

    def _same_keys(self) -> int:
        """Check that both members have all keys."""
        self.shard.wait_for_replica()
        if min(member.client.must("DBSIZE") for member in self.shard.members) < self.batches * BATCH_KEYS:
            raise Violation("a member has lost keys")
        return self.batches * BATCH_KEYS

    def _grow(self) -> int:
        while self.shard.master.fullness() < FULLNESS:
            self._add(BATCHES_PER_READING)
        return self._same_keys()

    def _save(self) -> int:
        self.shard.master.client.must("BGSAVE")
        cpu_with_children_us(self.shard.master)
        if self.shard.master.client.info("persistence")["rdb_last_bgsave_status"] != "ok":
            raise Violation("the save failed")
        return self._same_keys()

    def _empty_replica(self) -> None:
        master, replica = self.shard.members
        node_id = replica.client.must("CLUSTER", "MYID")
        replica.kill()
        shutil.rmtree(replica.data)
        master.client.must("CLUSTER", "FORGET", node_id)
        replica.start()

    def _sync(self) -> int:
        self.shard.attach_replica()
        return self._same_keys()

    def _switch_over(self) -> int:
        shard = self.shard
        if self.profile.is_reference:
            shard.replica.client.must("CLUSTER", "FAILOVER")
            shard.master, shard.replica = shard.replica, shard.master
            wait_until(shard.is_replica_linked, "the former master replicates")
        else:
            shard.switch_over()
        return self._same_keys()

    def _restart(self) -> Result:
        """Restart the replica from its final snapshot. The CPU time is that of the start."""
        replica, began_s = self.shard.replica, time.monotonic()
        replica.client.must("CONFIG", "SET", "save", "86400 1")
        replica.stop()
        stop_s, allowed_s = time.monotonic() - began_s, grace_period_s(self.profile.spec)
        print(f"The shutdown took {stop_s:.0f} s of a grace period of {allowed_s} s.", file=sys.stderr)
        replica.start()
        keys = self._same_keys()
        return Result("Restart", keys, time.monotonic() - began_s, cpu_with_children_us(replica) / keys, [])

    def _set_expiry(self, after_s: float) -> None:
        due_s = time.time() + after_s
        self._send(
            b"".join(encode("PEXPIREAT", key, int(due_s * 1000)) for key in KEYS), range(self.batches // 10)
        )
        time.sleep(max(due_s - time.time() - 0.1, 0))

    def _expire(self) -> int:
        client = self.shard.master.client
        wait_until(
            lambda: ",expires=0," in client.info("keyspace")["db0"], "all keys with a TTL have expired"
        )
        return self.batches // 10 * BATCH_KEYS


def measure(profile: PodProfile, data: str) -> Iterator[Result]:
    with running_shard(profile) as shard:
        for one in Run(shard, DATA[data]).results():
            print(
                f"{one.operation}: {one.duration_s:.1f} s, {one.cpu_us:.2f} µs, {one.latency_cell()} ms",
                file=sys.stderr,
            )
            yield one


def rows_of(data: str, server: str, limit_bytes: int) -> Iterator[str]:
    small, large = (
        pod_profile("cluster", [server], size_bytes, NO_SNAPSHOTS, persistence={"mode": "rdb"})
        for size_bytes in (limit_bytes // 10, limit_bytes)
    )
    runs = [list(measure(profile, data)) for profile in (small, large, large.for_reference("valkey-9"))]
    for tenth, ours, peer in zip(*runs, strict=True):
        cells = [data, ours.operation, f"{ours.keys / 1e6:.1f} ({peer.keys / 1e6:.1f})"]
        cells += [f"{ours.duration_s:.1f} ({peer.duration_s:.1f})", f"{ours.cpu_us:.2f} ({peer.cpu_us:.2f})"]
        yield row_of([*cells, f"{tenth.cpu_us:.2f}", ours.latency_cell(), peer.latency_cell()])


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure a large shard beside Valkey.")
    parser.add_argument(
        "--limit", type=bytes_of, default="8Gi", help="Memory limit of a member. Default: 8Gi."
    )
    parser.add_argument(
        "--data", default=",".join(DATA), help="Comma-separated datasets. Default: %(default)s."
    )
    parser.add_argument("--server", default=BUILDS["compiled"], help="Default: the compiled redoubt-server.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    if (options.limit or 0) < 2 << 30 or not set(options.data.split(",")) <= set(DATA):
        parser.error(f"--limit must be at least 2Gi, and --data must name {' or '.join(DATA)}")
    head = ["Data", "Operation", "Million keys (Valkey)", "Seconds (Valkey)", "CPU µs per key (Valkey)"]
    head += ["CPU µs at a tenth", "p99 / p99.9 / max ms", "Valkey p99 / p99.9 / max ms"]
    rows = [row for data in options.data.split(",") for row in rows_of(data, options.server, options.limit)]
    lines = [*table_of(row_of(head), rows), "", f"{MEASURED_WITH} {describe_run(machine())}."]
    publish("\n".join(lines), SECTION, options.write)


if __name__ == "__main__":
    main()
