"""Keep a shard 90% full under a steady workload, and sample the values that must not drift.

The workload replaces entries of every type with others of the same size, and short-lived clients use names
that never repeat. The dataset therefore keeps its size, and anything else that grows is a leak. `trend.py`
evaluates the samples.
"""

from __future__ import annotations

import os
import time
from contextlib import closing
from statistics import quantiles
from typing import Final

from campaigns.memory.checks import check_contents
from campaigns.memory.phases.clients import INDEX, SCHEMA
from campaigns.memory.round import Round
from campaigns.memory.trend import DESCRIPTORS, LATENCY_P50, LATENCY_P99, RSS, USED_MEMORY, Sample
from campaigns.memory.values import DOCUMENT_PREFIX, MIXTURE
from testbed.pods.client import Violation, encode, has_error
from testbed.pods.shard import wait_until
from testbed.processes import Connection, anonymous_bytes

LEVEL: Final = 0.9
STEP_S: Final = 0.25
PROBES_PER_STEP: Final = 10
SESSIONS_PER_STEP: Final = 50
SESSION_TTL_MS: Final = 2000
SAMPLES_PER_RECONNECT: Final = 5
MIB: Final = 1 << 20


class SteadyShard:
    """The workload of one run. `peer` is an idle server, whose latency reflects the machine's other load."""

    def __init__(self, round: Round, peer: Connection) -> None:
        self.round = round
        self.peer = peer
        self.visits = 0
        self.samples: list[Sample] = []

    def fill(self, level: float = LEVEL) -> None:
        """Create a search index, and fill this share of maxmemory with entries of every kind and size."""
        data, shard = self.round.data, self.round.shard
        shard.master.client.must("FT.CREATE", INDEX, "PREFIX", 1, DOCUMENT_PREFIX, "SCHEMA", *SCHEMA)
        data.fill(level, [data.new_series(kind, size) for kind, sizes in MIXTURE for size in sizes])
        shard.wait_for_replica()

    def run_for(self, duration_s: float) -> Sample:
        """Run the workload, and then add a sample."""
        master = self.round.shard.master.client
        if len(self.samples) % SAMPLES_PER_RECONNECT == 0:
            master.must("CLIENT", "KILL", "TYPE", "replica")
        own_s: list[float] = []
        peer_s: list[float] = []
        end = time.monotonic() + duration_s
        while not own_s or time.monotonic() < end:
            self.round.data.overwrite()
            self._visit()
            time.sleep(STEP_S)
            for _ in range(PROBES_PER_STEP):
                own_s.append(_round_trip_s(master))
                peer_s.append(_round_trip_s(self.peer))
        self.samples.append(self._sample(own_s, peer_s))
        return self.samples[-1]

    def check(self) -> None:
        """Check that both members have every acknowledged write, and that every session has expired."""
        master = self.round.shard.master.client
        sessions = self.visits * SESSIONS_PER_STEP
        wait_until(lambda: int(master.info("stats")["expired_keys"]) >= sessions, "the sessions have expired")
        check_contents(self.round.data)

    def _visit(self) -> None:
        """Act as a client that leaves without cleaning up."""
        self.visits += 1
        name = f"visit:{self.visits}"
        commands = [
            encode("HELLO", 3, "SETNAME", name),
            encode("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", f"{name}:cached"),
            *(encode("SET", f"{name}:{at}", name, "PX", SESSION_TTL_MS) for at in range(SESSIONS_PER_STEP)),
            encode("EVAL", "return redis.call('GET', KEYS[1])", 1, f"{name}:0"),
            encode("FT.SEARCH", INDEX, f"@group:{{{self.visits % 10}}}", "TIMEOUT", 0),
            encode("WATCH", name),
            encode("SUBSCRIBE", name),
        ]
        with closing(self.round.shard.master.connect()) as client:
            if has_error(replies := client.exchange(b"".join(commands))):
                raise Violation(f"a command of {name} failed: {replies!r}")
            client.send(encode("BLPOP", name, 0))

    def _sample(self, own_s: list[float], peer_s: list[float]) -> Sample:
        own, peer = quantiles(own_s, n=100), quantiles(peer_s, n=100)
        sample = {("master", LATENCY_P50): own[49] / peer[49], ("master", LATENCY_P99): own[98] / peer[98]}
        for role, member in zip(("master", "replica"), self.round.shard.members, strict=True):
            info = member.client.info("server", "memory")
            pid = int(info["process_id"])
            sample[role, USED_MEMORY] = int(info["used_memory"]) / MIB
            sample[role, RSS] = anonymous_bytes(pid) / MIB
            sample[role, DESCRIPTORS] = len(os.listdir(f"/proc/{pid}/fd"))
        return sample


def _round_trip_s(connection: Connection) -> float:
    began = time.perf_counter()
    connection.ask("GET", "string:1:0")
    return time.perf_counter() - began
