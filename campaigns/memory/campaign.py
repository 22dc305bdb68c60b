"""Run rounds of phases against a master and a replica, each under its own memory limit.

A round starts a new shard. Its seed chooses the eviction policy, the persistence mode, the topology, the
phases and their data. After each phase, the campaign checks these guarantees:

- No server was OOM-killed or exited.
- No write failed while the data fitted in maxmemory, and no read evicted a key.
- Both members have every acknowledged write. With an eviction policy, both members lack the same keys.
- The master accepts writes after some data is deleted.

Single phases also fail if an error of a read does not name the memory limit, or if a full sync needs a second
attempt. A minute after a change of value size, a cache must hold 85% of the entries of a fresh server.

Every round begins with the parity check (`parity/`), which compares Redoubt with Redis on shards of its own.
"""

from __future__ import annotations

import subprocess
import time
import traceback
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Final

from campaigns.memory.checks import check_contents, check_emptied, check_recovery
from campaigns.memory.parity.check import parity
from campaigns.memory.phases import churn, clients, connections, copies, growth
from campaigns.memory.round import Round
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import PersistenceMode
from redoubt_operator.resource.topology import Topology
from testbed.pods.client import Violation
from testbed.pods.member import Member
from testbed.pods.profile import PodProfile, sample_spec
from testbed.processes import ROOT

PHASES: Final[dict[str, Callable[[Round], None]]] = {
    phase.__name__.replace("_", "-"): phase
    for phase in (
        *(churn.value_sizes, churn.cache, churn.mass_deletion, churn.expiry),
        *(growth.scripts, growth.large_writes, growth.vectors),
        *(clients.large_replies, clients.slow_clients, clients.queries, clients.second_index),
        *(connections.tls_connections, connections.stalled_subscribers),
        *(copies.snapshot, copies.aof_rewrite, copies.new_replica, copies.stale_replica),
        *(copies.slow_replica, copies.restart, copies.slot_migration),
        parity,
    )
}
PHASES_PER_ROUND: Final = 6
POLICIES: Final = ("noeviction", "noeviction", "noeviction", "allkeys-lru", "allkeys-lru", "allkeys-lfu")
LOG_LINES: Final = 30
# The kernel needs a moment to end a process that it has chosen, after the connection has failed.
EXIT_S: Final = 0.5


@dataclass(frozen=True, slots=True)
class Options:
    """The options of a campaign. The seed of a round chooses whatever is empty."""

    command: tuple[str, ...]
    limit_bytes: int
    cgroup_parent: Path | None
    phases: tuple[str, ...] = ()
    policy: str = ""
    persistence: str = ""


def run_round(options: Options, seed: int, say: Callable[[str], None], deadline: float | None = None) -> str:
    """Run one round, and return its failure report or an empty string. No phase starts after `deadline`."""
    random = Random(seed)
    spec, phases = _choose(options, random)
    round = Round(PodProfile(options.command, spec, options.cgroup_parent), random)
    policy, mode = spec.memory.eviction_policy.value, spec.persistence_mode.value
    say(f"seed {seed}: {policy}, persistence {mode}, topology {spec.topology.value}")
    phase = "start"
    try:
        round.begin()
        if rejected := round.shard.master.rejected:
            say(f"  the server starts without directives that it rejects: {', '.join(rejected)}")
        for phase in phases:
            # The data of a phase does not depend on how many writes the earlier phases had time for.
            random.seed(f"{seed} {phase}")
            say(f"  {_run_phase(round, phase)}")
            if deadline is not None and time.monotonic() > deadline:
                break
        phase = "end"
        check_emptied(round.data)
    except (Violation, OSError, subprocess.TimeoutExpired) as error:
        return failure_report(round, f"seed {seed}, phase {phase}", error)
    finally:
        round.end()
    return ""


def _choose(options: Options, random: Random) -> tuple[ClusterSpec, list[str]]:
    policy = random.choice(POLICIES)
    mode = random.choice(list(PersistenceMode))
    topology = random.choice(list(Topology))
    others = [phase for phase in PHASES if phase != "parity"]
    phases = list(options.phases) or ["parity", *random.sample(others, PHASES_PER_ROUND)]
    if "cache" in options.phases:
        policy = "allkeys-lru"
    policy = options.policy or policy
    if policy != "allkeys-lru":
        phases = ["value-sizes" if phase == "cache" else phase for phase in phases]
    spec = sample_spec(
        "cluster" if "slot-migration" in phases or topology is Topology.CLUSTER else "replicated",
        options.limit_bytes,
        memory={"evictionPolicy": policy},
        persistence={"mode": options.persistence or mode.value},
    )
    return spec, phases


def _run_phase(round: Round, phase: str) -> str:
    """Run a phase and the checks, and return a summary."""
    began, acknowledged = time.monotonic(), round.data.acknowledged
    for member in round.members:
        member.limit.reset_peak()
    PHASES[phase](round)
    fullness = round.shard.master.fullness()
    check_contents(round.data)
    check_recovery(round.data)
    if fault := round.fault():
        raise Violation(fault)
    peaks = " and ".join(str(member.limit.peak_bytes >> 20) for member in round.shard.members)
    writes = f"{round.data.acknowledged - acknowledged:,} writes"
    return f"{phase}: {time.monotonic() - began:.0f} s, {writes}, {fullness:.0%} full, peaks {peaks} MiB"


def failure_report(round: Round, where: str, error: Exception) -> str:
    """Describe a failure, with the logs and the memory of all servers."""
    time.sleep(EXIT_S)
    lines = [f"FAILED: {where}: {round.fault() or error}"]
    lines += [f"error: {error}"] if round.fault() else []
    steps = [
        frame for frame in traceback.extract_tb(error.__traceback__) if frame.filename.startswith(str(ROOT))
    ]
    lines.append("during " + " > ".join(f"{frame.name}:{frame.lineno}" for frame in steps[2:]))
    for member in round.members:
        role = "master" if hasattr(round, "shard") and member is round.shard.master else "member"
        peak = f"peak unreclaimable memory {member.limit.peak_bytes >> 20} MiB"
        lines += [f"--- log of {member.name} ({role}, {peak})", *member.log().splitlines()[-LOG_LINES:]]
        lines.append(_memory_fields(member))
    return "\n".join(lines)


def _memory_fields(member: Member) -> str:
    """Return the fields of INFO memory that are not zero, on one line."""
    try:
        with closing(member.connect()) as client:
            fields = client.info("memory")
    except (Violation, OSError) as error:
        return f"INFO failed: {error}"
    return " ".join(
        f"{name}={value}" for name, value in fields.items() if value != "0" and "human" not in name
    )
