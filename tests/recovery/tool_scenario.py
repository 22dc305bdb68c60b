"""One seed with real processes: the events of `scenario.py`, plus backups, archivers and a follower.

A seed has two halves. The first archiver starts before any replica exists, so it reads from masters. The
second starts when a shard has a replica. The follower starts at a random point. Its cutover ends the seed.
"""

from __future__ import annotations

import signal
import tempfile
from collections.abc import Callable

from tests.recovery.backups import Span, Store, covers, ranges_of, time_ms
from tests.recovery.deployment import Deployment, WriteRefused
from tests.recovery.model import Violation, check_equal
from tests.recovery.processes import Process, ProcessMachine
from tests.recovery.reading import read_servers
from tests.recovery.scenario import ROUTES, Event, Scenario

FROM_MASTER, FROM_REPLICA = "PITR from a master", "PITR from a replica"
TOOL_ROUTES = (*ROUTES, "backup", FROM_MASTER, FROM_REPLICA, "redoubt-follow")
JITTER_MS = 300
DOWNTIME_MS = 2000
CUTOVER_ATTEMPTS = 20
# The follower leaves its last status on the target, with a TTL.
STATUS_KEY = (0, b"redoubt:follow")


class Archive:
    """A store with its archiver, and what the scenario expects of it."""

    def __init__(self, store: Store, route: str) -> None:
        self.store = store
        self.route = route
        self.archiver = store.start_archiver()
        # The spans that must be recoverable without a gap, and the beginning of the current one.
        self.unbroken: list[Span] = []
        self.unbroken_since_ms = self.began_ms = store.await_range(self.archiver)

    def end_span(self) -> None:
        self.unbroken.append((self.unbroken_since_ms, self.store.machine.now_ms()))
        self.store.await_range(self.archiver)

    def begin_span(self) -> None:
        self.unbroken_since_ms = self.store.await_range(self.archiver)


class ToolScenario(Scenario):
    """`restores` is the number of points in time that are restored from each archive, besides the latest."""

    machine: ProcessMachine
    migration_attempts = 5  # A busy machine can miss every write pause of 50 ms. The operator also retries.

    def __init__(
        self, seed: int, machine: ProcessMachine, log: Callable[[str], None], restores: int = 6
    ) -> None:
        super().__init__(seed, machine, log)
        self.restores = restores
        self.archive: Archive | None = None
        self.follower: Process | None = None
        self.follow_target: Deployment | None = None

    def events(self) -> list[Event]:
        return [*super().events(), self.back_up, self.restart_archiver, self.restart_archiver]

    def plan(self) -> list[Event]:
        events = super().plan()
        events.insert(len(events) // 2, self.archive_replica)
        for _ in range(2):
            events.insert(self.random.randrange(len(events)), self.start_follower)
        return [self.archive_masters, *events, self.check_archive, self.cut_over]

    def perform(self, event: Event) -> None:
        """Allow a gap in the archive only around events that stop a server."""
        stopping = (self.fail_over, self.restart_master, self.hibernate, self.load_replica_files)
        archive, masters = self.archive, set(self.deployment.masters())
        if archive is not None and event in stopping:
            archive.end_span()
            event()
            archive.begin_span()
            return
        event()
        if archive is not None and set(self.deployment.masters()) != masters:
            # An archiver that dies before it has stored a new shard's snapshot, or a removed shard's last
            # writes, leaves a documented gap.
            archive.store.await_range(archive.archiver)

    def new_target(self) -> Deployment:
        """Start an empty deployment that can hold the dataset, with any number of shards."""
        kinds = ["standalone", "cluster"] if self.topology == "cluster" else ["standalone", "replicated"]
        return self.deploy(self.random.choice(kinds), "none", self.random.randint(1, 3))

    def _new_store(self) -> Store:
        return Store(self, "--store", tempfile.mkdtemp(prefix="store-", dir=self.machine.directory))

    # Backups and archives.

    def back_up(self) -> None:
        store, target = self._new_store(), self.new_target()
        process, span = store.create("backup")
        process.result()
        store.run("verify", "backup").result()
        store.check_restored(store.restore(target, "backup"), target, span)
        target.close()
        self.routes["backup"] += 1

    def archive_masters(self) -> None:
        assert self.deployment.servers() == self.deployment.masters()
        self.archive = Archive(self._new_store(), FROM_MASTER)

    def archive_replica(self) -> None:
        """Start an archive while the replication stream is in a database other than 0, if there is one."""
        if self.archive is not None:
            self.check_archive()
        shard = self._shard_with_replica()
        with self.workload.staying_in(self.deployment.databases - 1):
            self.workload.write()
            self.deployment.catch_up(shard)
            self.archive = Archive(self._new_store(), FROM_REPLICA)
        if not any(replica.ask("CLIENT", "LIST", "TYPE", "replica") for replica in shard[1:]):
            raise Violation(f"The archiver does not read from a replica of {shard[0].address}")

    def restart_archiver(self) -> None:
        assert self.archive is not None
        self.archive.archiver.require_running()
        self.archive.archiver.end(self.random.choice([signal.SIGKILL, signal.SIGTERM]))
        self.workload.run(DOWNTIME_MS // 2)
        self.note_moment()
        self.workload.run(self.random.randrange(DOWNTIME_MS))
        self.archive.archiver = self.archive.store.start_archiver()
        self.archive.store.await_range(self.archive.archiver)

    def check_archive(self) -> None:
        """Stop the archiver, then check its ranges and restore to critical and to random times."""
        archive, self.archive = self.archive, None
        assert archive is not None
        store, target = archive.store, self.new_target()
        archive.end_span()
        archive.archiver.end(self.random.choice([signal.SIGKILL, signal.SIGTERM]))
        listing = store.run("list").result()
        ranges = ranges_of(listing)
        for span in archive.unbroken:
            if not covers(ranges, *span):
                raise Violation(
                    f"No server stopped during {span}, but the ranges are {ranges}: {archive.archiver}"
                )
        for backup in listing["backups"]:
            store.run("verify", backup["name"]).result()
        for at_ms in self._points_in_time(archive, ranges):
            is_restored = store.restore_to(target, at_ms, ranges)
            self.log(f"  restore to {at_ms}: {'exact' if is_restored else 'refused'}")
            self.routes[archive.route if is_restored else "PITR refused outside the ranges"] += 1
        latest = store.restore(target, "--until", "latest")
        if time_ms(latest.result()["restoredTo"]) < ranges[-1][1]:
            raise Violation(f"The ranges are {ranges}, but an earlier time was restored by {latest}")
        store.check_point_in_time(latest, target, None)
        target.close()
        self.routes[archive.route] += 1

    def _points_in_time(self, archive: Archive, ranges: list[Span]) -> list[int]:
        """Prefer the moments of migrations, failovers and downtime. Fill up with edges and random times."""
        random = self.random
        critical = [
            at_ms + random.randint(-JITTER_MS, JITTER_MS)
            for at_ms in self.moments_ms
            if at_ms > archive.began_ms
        ]
        others = [edge_ms + random.choice([-1500, 0, 1500]) for span in ranges for edge_ms in span]
        others += [random.randint(ranges[0][0], ranges[-1][1]) for _ in range(self.restores)]
        chosen = random.sample(critical, min(len(critical), self.restores - self.restores // 3))
        return chosen + random.sample(others, self.restores - len(chosen))

    # The follower.

    def start_follower(self) -> None:
        """Start the follower, or kill it and start it again."""
        if self.follower is not None:
            self.follower.require_running()
            self.follower.end(signal.SIGKILL)
            self.workload.run(self.random.randrange(DOWNTIME_MS))
        self.follow_target = self.follow_target or self.new_target()
        members = ",".join(server.address for server in self.deployment.servers())
        self.follower = self._follow("start", "--from", members)
        self._await_follower()

    def cut_over(self) -> None:
        """Write until the source refuses. The target must then hold exactly the acknowledged writes."""
        assert self.follower is not None and self.follow_target is not None
        self.workload.changes_libraries = False
        for _ in range(CUTOVER_ATTEMPTS):
            self._await_follower()
            cutover = self._follow("cutover")
            try:
                self.workload.until(cutover.has_exited, "the cutover ends")
            except WriteRefused, ConnectionError:
                self.machine.until(cutover.has_exited, "the cutover ends")
            if cutover.reason() != "TooFarBehind":  # A busy machine may need another attempt.
                break
        cutover.result()
        self.machine.until(self.follower.has_exited, "the follower exits")
        self.follower.result()
        found = read_servers(self.machine, self.follow_target.masters())
        if STATUS_KEY in found.data and found.data[STATUS_KEY].expires_ms:
            del found.data[STATUS_KEY]
        check_equal(self.model.data, found, "After the cutover, the target")
        self.routes["redoubt-follow"] += 1

    def _follow(self, verb: str, *words: str) -> Process:
        assert self.follow_target is not None
        return self.machine.tool("follow", verb, "--to", self.follow_target.masters()[0].address, *words)

    def _await_follower(self) -> None:
        def is_following() -> bool:
            assert self.follower is not None
            self.follower.require_running()
            self.workload.run(500)
            status = self._follow("status")
            self.workload.until(status.has_exited, "status exits")
            return not status.reason() and status.result()["step"] == "Following"

        self.machine.until(is_following, "the follower has finished its copy")
