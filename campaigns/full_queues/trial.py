"""Run one library on one full server, and count the accepted jobs that never complete.

1. Other data fills the server, apart from a little room. A worker and a faster producer start.
2. From the first refused job, the producer keeps the server full for `FULL_S`. Programs that exit restart.
3. The producer stops, the other data is deleted, and a new worker completes every job that is left.
"""

from __future__ import annotations

import os
import signal
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from campaigns.full_queues.libraries import Library
from testbed.pods.client import Violation
from testbed.pods.member import Member
from testbed.pods.profile import PodProfile
from testbed.pods.shard import running_shard, wait_until

JOB_BYTES: Final = 16_000
# Redis also needs a part of this room for its scripts, its clients and its replication backlog.
ROOM_BYTES: Final = 4 << 20
BALLAST_VALUE: Final = bytes(100_000)
# The producer tries again before a job ends, and so competes for the memory that the job has freed.
WORK_MS: Final = 50
BACK_OFF_MS: Final = 10
# Sidekiq first moves scheduled jobs 10 to 15 s after its start.
FULL_S: Final = 20.0
# Longer than the lock of a BullMQ job, and than Sidekiq's retry and its poll together.
QUIET_S: Final = 40.0
RESTART_S: Final = 5.0  # The shortest time between two starts of a program.
JOBS_MAX: Final = 1_000_000  # A restarted producer continues with numbers of its own.
START_S_MAX: Final = 120.0
STOP_S_MAX: Final = 30.0
POLL_S: Final = 0.25
LOG_CHARACTERS: Final = 2_000


@dataclass(frozen=True, slots=True)
class Outcome:
    """The jobs of one trial."""

    accepted: int
    lost: int
    refused: int
    steps_while_full: int
    worker_restarts: int
    fullness: float  # The median share of maxmemory in step 2.


class Trials(NamedTuple):
    """The trials of one library. Only Redoubt tells a producer from a worker by its ACL user."""

    separate_users: list[Outcome]
    one_user: list[Outcome]
    redis: list[Outcome]


def run_trials(redoubt: PodProfile, redis: PodProfile, library: Library, rounds: int) -> Trials:
    """Run each trial on both servers at once, so that both meet the same load of the machine."""
    trials = Trials([], [], [])
    with ThreadPoolExecutor() as pool:
        for has_own_user in (True, False) * rounds:
            ours, theirs = (pool.submit(_run_trial, one, library, has_own_user) for one in (redoubt, redis))
            (trials.separate_users if has_own_user else trials.one_user).append(ours.result())
            trials.redis.append(theirs.result())
    return trials


def _run_trial(profile: PodProfile, library: Library, has_own_user: bool) -> Outcome:
    with running_shard(profile) as shard, tempfile.TemporaryDirectory(prefix="redoubt-queue-") as directory:
        outcome = _Trial(shard.master, library, Path(directory)).run(has_own_user)
        if fault := shard.master.fault() or shard.replica.fault():
            raise Violation(fault)
        return outcome


class _Trial:
    def __init__(self, master: Member, library: Library, directory: Path) -> None:
        self._master, self._library, self._directory = master, library, directory
        (directory / "events").touch()

    def run(self, has_own_user: bool) -> Outcome:
        client = self._master.client
        client.must("ACL", "SETUSER", "producer", "on", f">{self._master.profile.password}", "~*", "+@all")
        ballast = self._add_ballast()
        with self._running("worker") as worker:
            self._wait_for_worker()
            with self._running("producer", "producer" if has_own_user else "default") as producer:
                self._wait_for_refusal(producer)
                steps = self._steps()
                fullness = self._keep_full(worker, producer)
                steps = self._steps() - steps
            client.must("DEL", *ballast)
        with self._running("recovery") as recovery:
            lost = self._wait_for_jobs(recovery)
        events = self._events()
        accepted, refused = len(events["accepted"]), len(events["refused"])
        return Outcome(accepted, lost, refused, steps, worker.restarts, fullness)

    def _add_ballast(self) -> list[str]:
        keys: list[str] = []
        while self._master.fullness() < 1 - ROOM_BYTES / self._master.profile.maxmemory_bytes:
            keys.append(f"ballast:{len(keys)}")
            self._master.client.must("SET", keys[-1], BALLAST_VALUE)
        return keys

    def _wait_for_worker(self) -> None:
        def is_waiting() -> bool:
            return self._master.client.info("clients")["blocked_clients"] != "0"

        wait_until(is_waiting, "the worker waits for a job", START_S_MAX)

    def _wait_for_refusal(self, producer: _Program) -> None:
        def is_refused() -> bool:
            producer.must_run()
            return bool(self._events()["refused"])

        wait_until(is_refused, "the server refuses a job", START_S_MAX)

    def _keep_full(self, worker: _Program, producer: _Program) -> float:
        samples, end_s = [], time.monotonic() + FULL_S
        while time.monotonic() < end_s:
            producer.restart_after_exit()
            worker.restart_after_exit()
            samples.append(self._master.fullness())
            time.sleep(POLL_S)
        return sorted(samples)[len(samples) // 2]

    def _wait_for_jobs(self, recovery: _Program) -> int:
        """Return how many accepted jobs are missing when none is, or when no job runs any more."""
        steps, end_s = -1, 0.0
        while True:
            recovery.must_run()
            events = self._events()
            if (now := self._steps()) != steps:
                steps, end_s = now, time.monotonic() + QUIET_S
            missing = set(events["accepted"]) - set(events["completed"])
            if not missing or time.monotonic() > end_s:
                return len(missing)
            time.sleep(POLL_S)

    def _steps(self) -> int:
        events = self._events()
        return len(events["ran"]) + len(events["completed"])

    def _events(self) -> defaultdict[str, list[str]]:
        events = defaultdict[str, list[str]](list)
        for line in (self._directory / "events").read_text().split("\n")[:-1]:
            name, number = line.split()
            events[name].append(number)
        return events

    @contextmanager
    def _running(self, role: str, user: str = "default") -> Iterator[_Program]:
        master = self._master
        url = f"redis://{user}:{master.profile.password}@{master.host}:{master.port}"
        sizes = {"JOB_BYTES": JOB_BYTES, "WORK_MS": WORK_MS * (role == "worker"), "BACK_OFF_MS": BACK_OFF_MS}
        variables = self._library.variables | {name: str(value) for name, value in sizes.items()}
        program = _Program([*self._library.command, role, url], variables, self._directory / f"{role}.log")
        try:
            yield program
        finally:
            program.stop()


class _Program:
    """A process and its children, as in a container."""

    def __init__(self, command: list[str], variables: dict[str, str], log: Path) -> None:
        self._command, self._variables, self._log = command, variables, log
        self.restarts = 0
        self._process, self._started_s = self._start(), time.monotonic()

    def must_run(self) -> None:
        if self._process.poll() is not None:
            raise Violation(f"the {self._log.stem} exited:\n{self._log.read_text()[-LOG_CHARACTERS:]}")

    def restart_after_exit(self) -> None:
        if self._process.poll() is not None and time.monotonic() > self._started_s + RESTART_S:
            self.stop()
            self.restarts += 1
            self._process, self._started_s = self._start(), time.monotonic()

    def stop(self) -> None:
        self._process.terminate()
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(STOP_S_MAX)
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()

    def _start(self) -> subprocess.Popen[bytes]:
        with self._log.open("ab") as log:
            return subprocess.Popen(
                self._command,
                cwd=self._log.parent,
                env=os.environ | self._variables | {"FIRST_JOB": str(self.restarts * JOBS_MAX)},
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
