"""Measure how long commands wait in a full cache whose value sizes change, beside Redis 8.8 and Valkey 9.1.

    python -m bench.cache_pauses [--limit-mib 512] [--server PATH] [--peers NAMES] [--write FILE]

A master and its replica have the Pod profile. Each phase writes as much as `maxmemory` in values of one size,
as fast as the master replies. Every eighth key of the previous phase stays in use, so eviction leaves gaps
in every page. A second client sends one GET after another while a write is outstanding.

Each wait is measured twice: in elapsed time, and in the CPU time that the master used meanwhile. The CPU time
excludes a wait for the replica, and is exact only to one tick of the kernel. Both need an idle machine,
because the master compacts while a client stalls.
"""

from __future__ import annotations

import argparse
import sys
import time
from array import array
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from select import select
from typing import Final

from bench.support.masters import NO_SNAPSHOTS, REFERENCES, Master, pinned, sampled_cpu_ns
from bench.support.pod_rows.row import NOISE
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
from bench.support.workloads import encoded
from testbed.pods.client import Violation, has_error
from testbed.pods.profile import NO_FAILURE_DETECTION, PodProfile, pod_profile
from testbed.pods.shard import Shard, running_shard

SECTION: Final = "Waits in a full cache"
# Large values behind short values are the hardest case: memory grows fast, and the walk has many keys.
VALUE_BYTES: Final = (100, 500_000, 1000, 20_000)
BATCH_BYTES: Final = 32 * 1024
HOT_STRIDE: Final = 8
# How often each hot key is used during a phase.
HOT_USES: Final = 4
HEAD: Final = ("Server", "Commands", "p99.9 ms", "max ms", "p99.9 CPU ms", "max CPU ms", "Outcome")


class Waits:
    """The waits of one client, in milliseconds."""

    def __init__(self, master_pid: int) -> None:
        self.master_pid = master_pid
        self.elapsed_ms, self.cpu_ms = array("d"), array("d")
        self.began_ns = self.began_cpu_ns = 0

    def begin(self) -> None:
        self.began_ns, self.began_cpu_ns = time.monotonic_ns(), sampled_cpu_ns(self.master_pid)

    def end(self) -> None:
        self.elapsed_ms.append((time.monotonic_ns() - self.began_ns) / 1e6)
        self.cpu_ms.append((sampled_cpu_ns(self.master_pid) - self.began_cpu_ns) / 1e6)

    def cells(self) -> Iterator[str]:
        for times_ms in (sorted(self.elapsed_ms), sorted(self.cpu_ms)):
            yield f"{times_ms[len(times_ms) * 999 // 1000]:.1f}"
            yield f"{times_ms[-1]:.1f}"


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure waits in a full cache whose value sizes change.")
    parser.add_argument("--limit-mib", type=int, default=512, help="Memory limit. Default: %(default)s.")
    parser.add_argument("--server", default=BUILDS["compiled"], help="Default: the compiled redoubt-server.")
    parser.add_argument("--peers", default=",".join(REFERENCES), help="Default: %(default)s.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    if not Path(options.server).is_file():
        parser.error(f"{options.server} does not exist. Run `make compiled`, or name another server.")
    names = tuple(filter(None, options.peers.split(",")))
    rows = []
    for name, command in {"Redoubt": [options.server], **peers(names)}.items():
        profile = pod_profile(
            "replicated",
            command,
            options.limit_mib << 20,
            NO_SNAPSHOTS | NO_FAILURE_DETECTION,
            memory={"evictionPolicy": "allkeys-lru"},
            persistence={"mode": "none"},
        )
        rows += measure(display_name(name), profile)
    table = "\n".join(table_of(row_of(HEAD), rows))
    publish(f"{table}\n\n{MEASURED_WITH} {describe_run(machine())}.", SECTION, options.write)


def measure(name: str, profile: PodProfile) -> list[str]:
    """Run the phases until a member dies or hangs, and return a row each for the reads and the writes."""
    with running_shard(profile) as shard, pinned([Master(name, *shard.members)]):
        reads, writes = Waits(shard.master.process.pid), Waits(shard.master.process.pid)
        outcome = "Completed"
        for phase, size_bytes in enumerate(VALUE_BYTES):
            print(f"{name}: values of {size_bytes} bytes", file=sys.stderr)
            if failure := failure_of(shard, batches_of(phase, profile.maxmemory_bytes), reads, writes):
                outcome = f"{failure} in phase {phase + 1} of {len(VALUE_BYTES)}"
                break
        else:
            shard.wait_for_replica()
    return [
        row_of([name, kind, *one.cells(), outcome]) for kind, one in (("Reads", reads), ("Writes", writes))
    ]


def batches_of(phase: int, total_bytes: int) -> Iterator[bytes]:
    """Yield the pipelines of a phase. Each uses some hot keys, and stores new keys."""
    size_bytes = VALUE_BYTES[phase]
    depth = max(BATCH_BYTES // size_bytes, 1)
    count = total_bytes // size_bytes // depth
    hot = total_bytes // VALUE_BYTES[phase - 1] // HOT_STRIDE if phase else 0
    head, tail = encoded([b"SET", b"%d:#########" % phase, NOISE[:size_bytes]]).split(b"#########", 1)
    for number in range(count):
        uses = range(hot * HOT_USES * number // count, hot * HOT_USES * (number + 1) // count)
        keys = [b"%d:%09d" % (phase - 1, (-use % hot) * HOT_STRIDE) for use in uses]
        stores = [b"%b%09d%b" % (head, number * depth + at, tail) for at in range(depth)]
        yield b"".join([*stores, encoded([b"TOUCH", *keys]) if keys else b""])


def failure_of(shard: Shard, batches: Iterator[bytes], reads: Waits, writes: Waits) -> str:
    """Run a phase, and return what ended it early, or ""."""
    failure = ""
    try:
        run_phase(shard, batches, reads, writes)
    except TimeoutError:  # Before it kills a process, the kernel can spend a long time on reclaiming pages.
        failure = "Stopped replying"
    except OSError:
        if not shard.master.limit.was_exceeded:
            raise
    return "OOM-killed" if any(member.limit.was_exceeded for member in shard.members) else failure


def run_phase(shard: Shard, batches: Iterator[bytes], reads: Waits, writes: Waits) -> None:
    with closing(shard.master.connect()) as reader, closing(shard.master.connect()) as writer:
        for batch in batches:
            writes.begin()
            writer.begin(batch)
            is_answered = False
            while not is_answered:
                reads.begin()
                reader.must("GET", "absent")
                reads.end()
                is_answered = bool(select([writer.socket], [], [], 0)[0])
            if has_error(replies := writer.finish()):
                raise Violation(f"a write failed: {replies[replies.index(b'-') :]!r:.200}")
            writes.end()


if __name__ == "__main__":
    main()
