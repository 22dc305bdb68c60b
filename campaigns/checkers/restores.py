"""Restore a cluster's archive to a point in time, and check the result against the client history.

A restore to time T must contain every write that was acknowledged before T and that the cluster kept. It must
contain no write that was sent more than a second after T. The only other valid outcome is a refusal that
names its reason. Each restore goes into a new local server.
"""

from __future__ import annotations

import math
import re
import subprocess
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from random import Random
from typing import Final, NamedTuple

import redis

from campaigns.workloads.registers import Operation
from devcluster.deployment import Deployment
from devcluster.workloads.dataset import BATCH
from redoubt.toolkit.transfer.formatting import time_text
from testbed.archive_store import ArchiveStore, source_of
from testbed.processes import server_process

LATE_S: Final = 1.0
FINDINGS_MAX: Final = 5
HOST: Final = "127.0.0.1"
REFUSAL: Final = re.compile(r"[A-Z][A-Za-z]+: \S.*")
REFUSAL_CODES: Final = (1, 75)


class Write(NamedTuple):
    """One write of a value that is unique for its key. Times are Unix seconds."""

    value: str
    sent_s: float
    acknowledged_s: float
    """Infinite if the write was never acknowledged."""
    is_kept: bool
    """Whether the cluster had to keep the write once it was acknowledged."""


def writes_of(history: Iterable[Operation], *, is_kept: bool) -> dict[str, list[Write]]:
    """Return the writes of a history by key."""
    offset_s = time.time() - time.monotonic()
    writes: dict[str, list[Write]] = {}
    for one in history:
        if one.writes and one.value is not None:
            acknowledged_s = math.inf if one.returned_ns is None else one.returned_ns / 1e9 + offset_s
            write = Write(one.value, one.called_ns / 1e9 + offset_s, acknowledged_s, is_kept)
            writes.setdefault(one.key, []).append(write)
    return writes


def violations(
    writes: Mapping[str, Sequence[Write]], restored: Mapping[str, str | None], time_s: float
) -> Iterator[str]:
    """Describe each key whose restored value is wrong for a restore to `time_s`."""
    for key, history in writes.items():
        value = restored.get(key)
        found = next((one for one in history if one.value == value), None)
        if value is not None and found is None:
            yield f"{key} is {value}, which no client wrote"
        elif found is not None and found.sent_s > time_s + LATE_S:
            yield f"{key} is {value}, which was sent {found.sent_s - time_s:.3f} s after that time"
        else:
            # A write that overlaps the restored one may have been applied before it.
            since_s = -math.inf if found is None else found.acknowledged_s
            for one in history:
                if one.is_kept and one.sent_s > since_s and one.acknowledged_s < time_s:
                    early = f"acknowledged {time_s - one.acknowledged_s:.3f} s before that time"
                    yield f"{key} is {value} and lacks the write of {one.value}, {early}"
                    break


class Restores:
    """The writes to one cluster, and the restores that were checked against them."""

    def __init__(self, deployment: Deployment, store: ArchiveStore) -> None:
        self._deployment = deployment
        self._store = store
        self._writes: dict[str, list[Write]] = {}
        self.exact = 0
        self.refusals: list[str] = []
        self.violations: list[str] = []

    def record(self, history: Iterable[Operation], *, is_kept: bool) -> None:
        """Add the writes of a history. Set `is_kept` if the cluster had to keep acknowledged writes."""
        for key, writes in writes_of(history, is_kept=is_kept).items():
            self._writes.setdefault(key, []).extend(writes)

    def check(self, random: Random, from_s: float, until_s: float) -> str:
        """Restore to a random recoverable second of this period, and return a summary."""
        ranges = self._store.ranges(self._deployment)
        period = range(math.ceil(from_s), int(until_s) + 1)
        seconds = [one for one in period if any(first <= one <= last for first, last in ranges)]
        coverage = f"{len(seconds)} of {len(period)} s recoverable"
        return f"{coverage}, {self._restore(random.choice(seconds))}" if seconds else coverage

    def _restore(self, time_s: int) -> str:
        until = time_text(time_s * 1000)
        with self._target() as port, redis.Redis(HOST, port, decode_responses=True) as client:
            source = source_of(self._deployment)
            done = self._store.run("restore", "--until", until, "--source", source, "--to", f"{HOST}:{port}")
            if done.returncode:
                return self._refused(until, done, is_empty=not client.dbsize())
            keys = list(self._writes)
            restored: dict[str, str | None] = {}
            for first in range(0, len(keys), BATCH):
                batch = keys[first : first + BATCH]
                restored.update(zip(batch, client.execute_command("MGET", *batch), strict=True))
        mismatches = list(violations(self._writes, restored, time_s))
        self.violations += [f"restore to {until}: {one}" for one in mismatches[:FINDINGS_MAX]]
        self.exact += not mismatches
        return f"restore to {until} " + (f"has {len(mismatches)} wrong keys" if mismatches else "is exact")

    def _refused(self, until: str, done: subprocess.CompletedProcess[str], *, is_empty: bool) -> str:
        last = done.stderr.strip().rpartition("\n")[2]
        if done.returncode not in REFUSAL_CODES or "Traceback" in done.stderr or not REFUSAL.fullmatch(last):
            self.violations.append(f"restore to {until} ended with {done.returncode}: {done.stderr}")
        elif not is_empty:
            self.violations.append(f"restore to {until} was refused but left keys in the target: {last}")
        self.refusals.append(f"restore to {until} was refused: {last}")
        return self.refusals[-1]

    @contextmanager
    def _target(self) -> Iterator[int]:
        """Run an empty standalone server and yield its port."""
        with server_process("--bind", HOST, "--maxmemory", "1gb") as server:
            yield server.port
