"""One seed of store faults: a fault at each object-store request, and damage to each stored object.

Each verb first runs without a fault, which counts its requests. It then runs once for each request, with a
random kind of fault there. The only allowed results are an exact restore and a clear error. A `verify` that
passes implies that the restore passes.
"""

from __future__ import annotations

import signal
from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import count

from testbed.preloaded import BACKUP
from tests.recovery.backups import Store, covers, ranges_of, time_ms, time_text
from tests.recovery.deployment import Deployment
from tests.recovery.faulty_s3 import BUCKET, OUTAGE_S, PATIENCE_S, REQUEST_FAULTS, Fault, FaultyS3, faulty_s3
from tests.recovery.model import Violation
from tests.recovery.processes import Process, ProcessMachine
from tests.recovery.tool_scenario import ToolScenario

DAMAGES = ("lost object", "truncated object", "altered object")
VERBS = ("create", "archive", "restore", "verify")
FAULT_ROUTES = (*(f"fault in {verb}" for verb in VERBS), *REQUEST_FAULTS, *DAMAGES)
NAME = "backup"
# Frequent uploads give an archive several objects of each kind within a few seconds.
ARCHIVE_OPTIONS = ("--every", "1")
# Later requests of an archiver only repeat the cycle of uploads.
ARCHIVE_REQUESTS_MAX = 14

Check = Callable[[Process, Deployment], None]


def run_store_faults(
    seed: int, machine: ProcessMachine, log: Callable[[str], None], cases_max: int | None = None
) -> Counter[str]:
    """Run the seed. `cases_max` limits the number of requests or objects that each phase samples."""
    objects: dict[str, bytes] = {}
    with faulty_s3(objects) as healthy, faulty_s3(objects) as faulty:
        faults = StoreFaults(ToolScenario(seed, machine, log), healthy, faulty, cases_max)
        return faults.scenario.run([faults.prepare, faults.check_backups, faults.check_archives])


class StoreFaults:
    """Two endpoints serve the same objects: the tool under test uses the faulty one."""

    def __init__(
        self, scenario: ToolScenario, healthy: FaultyS3, faulty: FaultyS3, cases_max: int | None
    ) -> None:
        self.scenario = scenario
        self.random = scenario.random
        self.machine = scenario.machine
        self.healthy, self.faulty = healthy, faulty
        self.cases_max = cases_max
        self.target = scenario.new_target()
        self.prefixes = (f"prefix-{number}" for number in count())
        self.key_options: tuple[str, ...] = ()

    def prepare(self) -> None:
        """Choose whether to encrypt, and whether to read from a replica."""
        if self.random.random() < 0.3:
            path = self.machine.directory / "backup.key"
            made = self.machine.spawn("key", BACKUP, "key")
            self.machine.until(made.has_exited, "key exits")
            path.write_bytes(made.paths[0].read_bytes())
            self.key_options = ("--key", str(path))
        if self.random.random() < 0.5:
            self.scenario.attach_replica()
        for server in self.scenario.deployment.servers():  # Each case takes a full sync.
            server.ask("CONFIG", "SET", "repl-diskless-sync-delay", "0")

    def check_backups(self) -> None:
        prefix = next(self.prefixes)
        store = self._store(prefix, self.healthy)
        self.healthy.arm(None)
        process, span = store.create(NAME)
        process.result()
        for index in self._sample(list(range(self.healthy.requests))):
            self._create(index)
        self._read_with_faults(prefix, NAME, [NAME], partial(store.check_restored, span=span))

    def check_archives(self) -> None:
        prefix = next(self.prefixes)
        store = self._store(prefix, self.healthy)
        self.faulty.arm(None)
        archiver = self._store(prefix, self.faulty, ignores_client_unblock=True).start_archiver(
            *ARCHIVE_OPTIONS
        )
        store.await_range(archiver)
        at_ms = store.await_range(archiver)
        archiver.end(signal.SIGTERM)
        for index in self._sample(list(range(min(self.faulty.requests, ARCHIVE_REQUESTS_MAX)))):
            self._archive(index)
        name = store.run("list").result()["backups"][-1]["name"]
        chosen_ms = self.random.choice([at_ms, None])
        words = ["--until", time_text(chosen_ms) if chosen_ms else "latest"]
        self._read_with_faults(prefix, name, words, partial(store.check_point_in_time, at_ms=chosen_ms))

    # Faults while writing.

    def _create(self, index: int) -> None:
        prefix, fault = next(self.prefixes), self._arm(index, "create")
        process, span = self._store(prefix, self.faulty).create(NAME)
        has_succeeded = self._has_succeeded("create", fault, process)
        store = self._store(prefix, self.healthy)
        is_restored = self._verify_and_restore(store, NAME, [NAME], partial(store.check_restored, span=span))
        if has_succeeded and not is_restored:
            raise Violation(f"After {fault}, create reported success, but the backup does not restore")
        self._forget(prefix)

    def _archive(self, index: int) -> None:
        """The archiver must go on after the fault, by itself or when it is started again."""
        prefix, fault = next(self.prefixes), self._arm(index, "archive")
        store = self._store(prefix, self.healthy)
        archiver = self._store(prefix, self.faulty).start_archiver(*ARCHIVE_OPTIONS)
        self.scenario.workload.until(lambda: fault.request or archiver.has_exited(), f"{fault} happens")
        hit_ms = self.machine.now_ms()
        store.await_range(archiver, may_exit=True)
        has_exited = archiver.has_exited()
        archiver.end(signal.SIGTERM)
        if self._has_succeeded("archive", fault, archiver) and has_exited:
            raise Violation(f"After {fault}, the archiver stopped without an error: {archiver}")
        if has_exited:
            archiver = store.start_archiver(*ARCHIVE_OPTIONS)
            store.await_range(archiver)
            archiver.end(signal.SIGTERM)
        ranges = ranges_of(store.run("list").result())
        store.restore_to(self.target, hit_ms + self.random.randint(-1000, 1000), ranges)
        store.check_point_in_time(store.restore(self.target, "--until", "latest"), self.target, None)
        self._forget(prefix)

    # Faults while reading, and damaged objects.

    def _read_with_faults(self, prefix: str, name: str, words: list[str], check: Check) -> None:
        store, faulty = self._store(prefix, self.healthy), self._store(prefix, self.faulty)
        self.healthy.arm(None)
        store.run("verify", name).result()
        for index in self._sample(list(range(self.healthy.requests))):
            fault = self._arm(index, "verify")
            self._has_succeeded("verify", fault, faulty.run("verify", name))
        self.healthy.arm(None)
        check(store.restore(self.target, *words), self.target)
        for index in self._sample(list(range(self.healthy.requests))):
            fault = self._arm(index, "restore")
            process = faulty.restore(self.target, *words)
            if not self._has_succeeded("restore", fault, process):
                process = store.restore(self.target, *words)  # The same command repeats a failed restore.
            check(process, self.target)
        objects = self.healthy.objects
        for key in self._sample(sorted(key for key in objects if key.startswith(f"{prefix}/"))):
            intact, damage = objects.pop(key), self.random.choice(DAMAGES)
            if damage != "lost object" and intact:
                at = self.random.randrange(len(intact))
                changed = bytes([intact[at] ^ 1 << self.random.randrange(8)]) + intact[at + 1 :]
                objects[key] = intact[:at] + (changed if damage == "altered object" else b"")
            self.scenario.log(f"  {damage}: {key}")
            store.run("list").reason()
            self._verify_and_restore(store, name, words, check)
            self.scenario.routes[damage] += 1
            objects[key] = intact

    def _verify_and_restore(self, store: Store, name: str, words: list[str], check: Check) -> bool:
        """Return True for an exact restore and False for a clear error."""
        verified = store.run("verify", name)
        is_verified = not verified.reason()
        restored = store.restore(self.target, *words)
        if not restored.reason():
            check(restored, self.target)
            self.scenario.routes["result: exact"] += 1
            return True
        if is_verified and not self._is_outside_ranges(store, words):
            raise Violation(f"Verification passed: {verified}\nBut the restore failed: {restored}")
        store.empty(self.target)
        self.scenario.routes["result: clear error"] += 1
        return False

    def _is_outside_ranges(self, store: Store, words: list[str]) -> bool:
        """An archive that lost its newest checkpoint is intact but shorter, and `list` must say so."""
        if words[0] != "--until" or words[1] == "latest":
            return False
        at_ms = time_ms(words[1])
        return not covers(ranges_of(store.run("list").result()), at_ms, at_ms)

    # Parts.

    def _store(self, prefix: str, server: FaultyS3, ignores_client_unblock: bool = False) -> Store:
        patience = () if server is self.healthy or ignores_client_unblock else ("--patience", str(PATIENCE_S))
        place = ("--store", f"s3://{BUCKET}/{prefix}", "--endpoint", server.endpoint)
        return Store(self.scenario, *place, *patience, *self.key_options)

    def _sample[Case](self, cases: list[Case]) -> list[Case]:
        return self.random.sample(cases, min(len(cases), self.cases_max or len(cases)))

    def _arm(self, index: int, verb: str) -> Fault:
        """Arm a fault for the next process that the machine starts."""
        position = len(self.machine.processes)

        def kill() -> None:
            self.machine.until(lambda: len(self.machine.processes) > position, f"{verb} has started")
            self.machine.processes[position].program.kill()

        fault = Fault(self.random.choice(REQUEST_FAULTS), index, self.random.choice([1.0, OUTAGE_S]), kill)
        self.faulty.arm(fault)
        return fault

    def _has_succeeded(self, verb: str, fault: Fault, process: Process) -> bool:
        """Require success, a clear error or the injected kill, and count the fault if it happened."""
        is_killed = fault.kind.startswith("kill") and process.program.returncode == -signal.SIGKILL
        outcome = "killed" if is_killed else process.reason()
        self.scenario.log(
            f"  {verb}, {fault.kind} at request {fault.index} {fault.request}: {outcome or 'success'}"
        )
        self.machine.until(lambda: not process.has_children(), f"no child remains of {process}")
        if fault.request:
            self.scenario.routes.update([f"fault in {verb}", fault.kind])
        return not outcome

    def _forget(self, prefix: str) -> None:
        for key in [key for key in list(self.healthy.objects) if key.startswith(f"{prefix}/")]:
            del self.healthy.objects[key]
