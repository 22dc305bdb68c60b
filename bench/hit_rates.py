"""Compare the hit rate of each eviction policy with redis-server on the same traces.

    python -m bench.hit_rates [--scale 1.0] [--only compiled] [--policies allkeys-lru,...] [--write FILE]

A trace sends GET for each key, and SET after a miss. Keys have different sizes in Redoubt and Redis, so equal
maxmemory values would compare memory layouts instead of policies. Each server is therefore filled to the same
number of keys, and its usage becomes its maxmemory. The limit is corrected during the warm-up, because hash
tables resize. The final number of keys is printed with each hit rate.

The first fifth of each trace is the warm-up. For the volatile policies, all keys have random TTLs that are
too long to expire. All seeds are fixed.
"""

from __future__ import annotations

import argparse
import socket
import sys
import time
from itertools import accumulate
from random import Random
from typing import BinaryIO, Final

from bench.support.report import BUILDS_HELP, MEASURED_WITH, add_renamed, describe_run, machine, run, table_of
from bench.support.servers import Server, commands
from bench.support.workloads import encoded

TITLE: Final = "Eviction hit rates"
KEYS: Final = 50_000
CAPACITY: Final = 10_000
ACCESSES: Final = 150_000
VALUE: Final = b"x" * 100
# Reads per pipeline. The misses are stored after each pipeline.
PIPELINE: Final = 50
POLICIES: Final = (
    "allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-lru", "volatile-lfu", "volatile-random",
    "volatile-ttl",
)  # fmt: skip
TRACES: Final = ("Zipf 0.8", "Zipf 1.0", "Zipf 1.2", "Zipf 1.0 with scans", "Zipf 1.0, drifting")
GOAL_POINTS: Final = 1.0


def zipf(exponent: float, count: int, random: Random) -> list[int]:
    """Draw ranks from 0 with a probability of 1 / (rank + 1) ** exponent."""
    sums = list(accumulate(1 / (rank + 1) ** exponent for rank in range(KEYS)))
    return random.choices(range(KEYS), cum_weights=sums, k=count)


def trace(name: str, count: int) -> list[int]:
    """Return the sequence of key numbers to read."""
    random = Random(42)
    ranks = zipf(float(name[5:8]), count, random)
    if name.endswith("with scans"):
        # A tenth of the reads are scans over keys that are never read again.
        next_key = KEYS
        for first in range(0, count - 1000, 10_000):
            for place in range(first, first + 1000):
                ranks[place] = next_key
                next_key += 1
    if name.endswith("drifting"):
        # The popular keys drift across half of the keyspace.
        return [(rank + place * (KEYS // 2) // count) % KEYS for place, rank in enumerate(ranks)]
    order = list(range(2 * KEYS + count))
    random.shuffle(order)
    return [order[rank] for rank in ranks]


class Cache:
    """A connection to a server that is used as a cache."""

    def __init__(self, server: Server, is_volatile: bool) -> None:
        self.connection = socket.create_connection(("127.0.0.1", server.port))
        self.replies: BinaryIO = self.connection.makefile("rb")
        self.is_volatile = is_volatile
        self.random = Random(5)
        self.limit = 0
        self.empty_bytes = 0  # The server's usage without any keys.

    def ask(self, words: list[list[bytes]]) -> list[bytes | None]:
        """Run a pipeline."""
        self.connection.sendall(b"".join(map(encoded, words)))
        return [self.reply() for _ in words]

    def reply(self) -> bytes | None:
        """Read one reply, and exit on an error reply."""
        line = self.replies.readline()
        if line[:1] != b"$":
            if line[:1] == b"-" or not line:
                raise SystemExit(f"the server answered {line!r}")
            return line[1:-2]
        length = int(line[1:])
        return None if length < 0 else self.replies.read(length + 2)[:-2]

    def storing(self, key: bytes) -> list[bytes]:
        """Return the command that stores a key."""
        words = [b"SET", key, VALUE]
        if self.is_volatile:
            words += [b"PX", b"%d" % (10_000_000 + int(self.random.random() * 90_000_000))]
        return words

    def counted_bytes(self) -> int:
        """Return the usage that the server compares with maxmemory."""
        fields = dict(
            line.split(b":", 1)
            for line in (self.ask([[b"INFO", b"memory"]])[0] or b"").split(b"\r\n")
            if b":" in line
        )
        return int(fields[b"used_memory"]) - int(fields[b"mem_not_counted_for_evict"])

    def hits(self, keys: list[int]) -> int:
        """Replay a trace, and return the number of hits."""
        hits = 0
        for first in range(0, len(keys), PIPELINE):
            names = [b"key:%08d" % number for number in keys[first : first + PIPELINE]]
            found = self.ask([[b"GET", name] for name in names])
            missed = dict.fromkeys(name for name, value in zip(names, found, strict=True) if value is None)
            hits += sum(value is not None for value in found)
            if missed:
                self.ask([self.storing(name) for name in missed])
        return hits

    def fit(self, capacity: int) -> None:
        """Correct maxmemory so that a full cache holds `capacity` keys."""
        time.sleep(0.3)
        fields = self.ask([[b"INFO", b"stats"]])[0] or b""
        held = int(self.ask([[b"DBSIZE"]])[0] or b"0")
        if b"evicted_keys:0\r\n" in fields:
            return
        # Scale only the part that grows with the keys.
        self.limit += (self.limit - self.empty_bytes) * (capacity - held) // held
        self.ask([[b"CONFIG", b"SET", b"maxmemory", b"%d" % self.limit]])

    def set_up(self, policy: str, capacity: int) -> None:
        """Fill the server with `capacity` unused keys, and set maxmemory to the resulting usage."""
        self.ask(
            [[b"CONFIG", b"SET", b"maxmemory", b"0", b"maxmemory-policy", policy.encode()], [b"FLUSHALL"]]
        )
        self.ask([[b"CONFIG", b"RESETSTAT"]])
        time.sleep(0.3)
        self.empty_bytes = self.counted_bytes()
        for first in range(0, capacity, PIPELINE):
            self.ask([self.storing(b"old:%08d" % number) for number in range(first, first + PIPELINE)])
        time.sleep(0.3)  # The server updates its usage on each tick.
        self.limit = self.counted_bytes()
        self.ask([[b"CONFIG", b"SET", b"maxmemory", b"%d" % self.limit]])


def measure(server: Server, policy: str, keys: list[int], capacity: int) -> tuple[float, int]:
    """Replay a trace. Return the hit rate in percent and the final number of keys."""
    cache = Cache(server, policy.startswith("volatile"))
    try:
        cache.set_up(policy, capacity)
        warming = len(keys) // 5
        for part in range(3):
            cache.hits(keys[part * warming // 3 : (part + 1) * warming // 3])
            cache.fit(capacity)
        hits = cache.hits(keys[warming:])
        return 100 * hits / (len(keys) - warming), int(cache.ask([[b"DBSIZE"]])[0] or b"0")
    finally:
        cache.connection.close()


def table(options: argparse.Namespace) -> str:
    """Replay all traces, and return the results as Markdown."""
    servers = {name: Server(name, line, False) for name, line in commands(options.only.split(",")).items()}
    count = int(ACCESSES * options.share)
    rows = {
        (policy, name): f"| {policy}" + ("" if name == "compiled" else f", {name}")
        for policy in options.policies.split(",")
        for name in servers
    }
    reference, *ours = servers
    try:
        for policy in options.policies.split(","):
            for name in TRACES:
                keys = trace(name, count)
                found = {each: measure(server, policy, keys, CAPACITY) for each, server in servers.items()}
                held = ", ".join(
                    f"{each} {rate:.1f} % ({keys:,} keys)" for each, (rate, keys) in found.items()
                )
                print(f"{policy}, {name}: {held}", file=sys.stderr, flush=True)
                for each in ours:
                    rows[policy, each] += " | " + cell(found[each][0], found[reference][0])
    finally:
        for server in servers.values():
            server.clean()
    head = "| Policy | " + " | ".join(TRACES) + " |"
    lines = table_of(head, [f"{row} |" for (_, each), row in rows.items() if each in ours])
    return "\n".join([*lines, "", f"{MEASURED_WITH} {describe_run(machine())}."])


def cell(rate: float, reference: float) -> str:
    """Format a hit rate and its difference from redis-server, in bold if it misses the target."""
    text = f"{rate:.1f} ({rate - reference:+.1f})"
    return text if rate - reference >= -GOAL_POINTS else f"**{text}**"


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare the hit rates of the eviction policies with Redis.")
    renamed = parser.add_argument(
        "--scale",
        dest="share",
        metavar="N",
        type=float,
        default=1.0,
        help="Factor for the length of the traces.",
    )
    add_renamed(parser, "--share", renamed)
    parser.add_argument("--only", default="compiled", help=BUILDS_HELP)
    parser.add_argument("--policies", default=",".join(POLICIES), help="Comma-separated eviction policies.")
    run(parser, TITLE, table)


if __name__ == "__main__":
    main()
