"""Run cases on Redis and on Redoubt, each with a replica and under the same memory limit.

The memory campaign calls `parity`, and `command.py` calls `run_cases`.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final

from campaigns.memory.parity.cases import FIXED_CASES, Case, Choices, draw
from campaigns.memory.parity.requests import request_of
from campaigns.memory.parity.side import AboveMaxmemory, Side
from campaigns.memory.parity.sources import FIRST, Source
from campaigns.memory.parity.verdict import DISCONNECTED, Contents, Data, Outcome, failure_of
from campaigns.memory.parity.workloads import WORKLOADS
from campaigns.memory.round import Round
from testbed.pods.client import Violation
from testbed.pods.profile import PodProfile

REFERENCE: Final = "redis-8.8"
# Redis keeps large readers, as by default, and does not fork. Otherwise fewer cases would be required.
REFERENCE_OVERRIDES: Final = {"maxmemory-clients": "0", "save": "", "auto-aof-rewrite-percentage": "0"}
FIXED_PER_ROUND: Final = 3
DRAWN_PER_ROUND: Final = 18
# The kernel needs a moment to end a process that it has chosen, after the connection has failed.
EXIT_S: Final = 0.5


@dataclass(frozen=True, slots=True)
class Result:
    """An outcome is None if the shard did not get through the case."""

    case: Case
    redis: Outcome | None
    redoubt: Outcome | None
    failure: str = ""

    def __str__(self) -> str:
        line = f"{self.case}: Redis {_describe(self.redis)}, Redoubt {_describe(self.redoubt)}"
        return f"{line}: {self.failure}" if self.failure else line


def parity(round: Round) -> None:
    """Run some fixed and some drawn cases on new shards, as a phase of the memory campaign."""
    drawn = draw(WORKLOADS, Choices(), round.profile.maxmemory_bytes, round.random)
    cases = [
        *round.random.sample(list(FIXED_CASES.values()), FIXED_PER_ROUND),
        *islice(drawn, DRAWN_PER_ROUND),
    ]
    results = list(run_cases(round.profile, cases))
    summary = summarize(results, round.profile.limit_bytes)
    if any(result.failure for result in results):
        raise Violation(summary)
    print(f"  {summary}")


def run_cases(profile: PodProfile, cases: Iterable[Case]) -> Iterator[Result]:
    """Yield the result of each case. A shard that fails is replaced."""
    reference = replace(profile.for_reference(REFERENCE), overrides=REFERENCE_OVERRIDES)
    built: dict[tuple[Source, bytes], int] = {}
    with closing(Side(reference, built)) as redis, closing(Side(profile, built)) as redoubt:
        for case in cases:
            yield _run_case(redis, redoubt, case)


def summarize(results: list[Result], limit_bytes: int) -> str:
    """Count the results, and list the failures."""
    required = sum(one.redis is not None and one.redis.is_required(limit_bytes) for one in results)
    completed = sum(one.redoubt is not None and not one.redoubt.error for one in results)
    failures = [f"FAILED {one}" for one in results if one.failure]
    counts = f"{len(results)} cases, {required} required, {completed} completed, {len(failures)} failed"
    return "\n".join([counts, *failures])


def _run_case(redis: Side, redoubt: Side, case: Case) -> Result:
    request, expected, expected_data = _run_on_redis(redis, case)
    if not request:
        return Result(case, None, None)
    outcome = None
    try:
        before = redoubt.prepare(case)
        outcome = redoubt.run(case, request)
        master, replica = (redoubt.read(member, case) for member in redoubt.shard.members)
    except (Violation, OSError) as error:
        time.sleep(EXIT_S)
        is_too_large = expected is None and isinstance(error, AboveMaxmemory)
        failure = redoubt.fault() or ("" if is_too_large else str(error))
        redoubt.close()
        return Result(case, expected, outcome, failure)
    contents = Contents(before, expected_data, master, replica)
    judged = expected or Outcome(0, DISCONNECTED, ())
    failure = failure_of(judged, outcome, contents, redoubt.profile.limit_bytes)
    if not failure and outcome.error and case in FIXED_CASES.values():
        failure = f"refused a fixed case: {outcome.error}"
    return Result(case, expected, outcome, failure)


def _run_on_redis(redis: Side, case: Case) -> tuple[bytes, Outcome | None, Data]:
    """Return the request, the outcome and the data. The request is empty if Redis has no room for DUMP."""
    request = b""
    master = redis.shard.master
    try:
        # Redis needs room for the payload, so DUMP runs without the filler.
        if "$dump" in case.workload.template:
            redis.prepare(replace(case, level=0))
        request = request_of(case, lambda: bytes(master.client.must("DUMP", FIRST)))
        redis.prepare(case)
        return request, redis.run(case, request), redis.read(master, case)
    except (Violation, OSError) as error:
        time.sleep(EXIT_S)
        if "OOM" not in f"{redis.fault()} {error}":
            raise
        redis.close()
        return request, None, {}


def _describe(outcome: Outcome | None) -> str:
    """Return the peaks of the master and the replica."""
    if outcome is None:
        return "did not finish"
    peaks = "/".join(str(peak >> 20) for peak in outcome.peaks_bytes)
    return f"{'refused at ' if outcome.error else ''}{peaks} MiB"
