"""One seed: a deployment under the workload, a random sequence of events, and a comparison after each.

The seed selects the topology, the persistence mode and a cluster's number of databases. Every event that
applies runs at least once. These events need only servers, so they run on the fake clock and with real
processes. `tool_scenario.py` adds the events that need the command-line tools.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from random import Random

from tests.recovery.deployment import (
    DATABASES,
    EMPTIED_TAGS,
    PERSISTENCE,
    TAGS,
    Deployment,
    Managed,
    MigrationTooSlow,
    Shard,
    Standalone,
)
from tests.recovery.machine import NODES_FILE, Files, Machine, Server
from tests.recovery.model import Dataset, Model, Violation, check_equal
from tests.recovery.reading import read_servers
from tests.recovery.workload import SHORT_TTL_MS, Workload

TOPOLOGIES = ("standalone", "cluster", "replicated")
ROUTES = ("AOF", "RDB", "full sync", "replica's files", "failover", "slot migration", "hibernation")
MEMBERS_MAX = 3
SHARDS_MAX = 3
EXTRA_EVENTS = 2
SESSION_TTL_MS = 1500
MIGRATION_RETRY_MS = 3000

Event = Callable[[], None]


class Scenario:
    """The state of one seed. `routes` counts the comparisons that passed."""

    migration_attempts = 1

    def __init__(self, seed: int, machine: Machine, log: Callable[[str], None] = lambda line: None) -> None:
        self.random = Random(seed)
        self.machine = machine
        self.log = log
        self.routes: Counter[str] = Counter()
        # Times in the middle of migrations, failovers and downtime, for point-in-time recovery.
        self.moments_ms: list[int] = []
        self.session_ttl_ms, self.sessions_end_ms = SESSION_TTL_MS, 0
        self.topology = TOPOLOGIES[seed % len(TOPOLOGIES)]
        self.persistence = "rdb" if seed // len(TOPOLOGIES) % 4 == 3 else "aof"
        # Every third cluster has only database 0, which is the default.
        has_one_database = self.topology == "cluster" and seed // len(TOPOLOGIES) % 3 == 1
        self.databases = 1 if has_one_database else DATABASES
        self.deployment = self.deploy(self.topology, self.persistence, 2)
        self.model = Model()
        self.workload = Workload(self.random, self.deployment, self.model)

    def deploy(self, topology: str, persistence: str, shards: int) -> Deployment:
        if topology == "standalone":
            return Standalone(self.machine, persistence)
        is_cluster = topology == "cluster"
        return Managed(self.machine, persistence, shards if is_cluster else 1, is_cluster, self.databases)

    def events(self) -> list[Event]:
        """Return the events that apply to the topology."""
        shared = [
            self.rewrite_aof,
            self.load_rdb,
            self.attach_replica,
            self.fail_over,
            self.load_replica_files,
        ]
        if self.topology == "standalone":
            return [*shared, self.restart_master]
        if self.topology == "cluster":
            return [*shared, self.hibernate, self.reshard, self.reshard, self.empty_slots]
        return [*shared, self.hibernate]

    def plan(self) -> list[Event]:
        events = self.events()
        events += self.random.choices(events, k=EXTRA_EVENTS)
        self.random.shuffle(events)
        return events

    def run(self, plan: list[Event] | None = None) -> Counter[str]:
        self.log(f"{self.topology} with {self.persistence}, databases: {self.databases}")
        self.workload.populate()
        for event in plan or self.plan():
            self.workload.run(self.random.randrange(600))
            self.log(f"{self.machine.now_ms()} {event.__name__}")
            self.perform(event)
        self.check(self.deployment.masters(), self.model.data, "The final dataset")
        return self.routes

    def perform(self, event: Event) -> None:
        event()

    def note_moment(self) -> None:
        self.moments_ms.append(self.machine.now_ms())

    # Comparisons.

    def check(self, servers: list[Server], expected: Dataset, what: str) -> None:
        check_equal(expected, read_servers(self.machine, servers), what)

    def check_shard(self, shard: Shard, servers: list[Server], route: str) -> None:
        """Compare each of these servers with the shard's part of the model."""
        self.deployment.catch_up(shard)
        for server in servers:
            self.check([server], self._data_of(shard), f"After {route}, {server.address}")
        self.routes[route] += 1

    def _data_of(self, shard: Shard) -> Dataset:
        return {key: entry for key, entry in self.model.data.items() if self.deployment.is_on(shard, key)}

    # Events.

    def rewrite_aof(self) -> None:
        self._rewrite([self.random.choice(self.deployment.servers())])

    def load_rdb(self) -> None:
        """Take a snapshot under writes and load it into a new server."""
        shard = self.random.choice(self.deployment.shards)
        master = shard[0]
        self.workload.until(lambda: _is_idle(master), "no save is in progress")
        master.ask("BGSAVE")
        expected = self._data_of(shard)
        self.workload.write()
        self.workload.until(lambda: _is_idle(master), "BGSAVE ends")
        self._let_time_pass()
        loaded = self.machine.create(PERSISTENCE["none"], {"dump.rdb": master.files()["dump.rdb"]})
        self.check([loaded], expected, f"The RDB file of {master.address}")
        loaded.kill()
        self.routes["RDB"] += 1

    def attach_replica(self, shard: Shard | None = None) -> None:
        shard = shard or self.random.choice(self.deployment.shards)
        if len(shard) == MEMBERS_MAX:  # Empty a replica instead, as when a Pod loses its volume.
            replica = shard[-1]
            replica.kill()
            replica.replace_files(_without_data(replica.files()))
            self.machine.start([replica])
            self.deployment.follow(shard, replica)
        else:
            replica = self.deployment.add_replica(shard)
        self.workload.until(lambda: self.deployment.is_linked(shard), "the new replica has synced")
        self.workload.run(100)
        self.check_shard(shard, [replica], "full sync")

    def fail_over(self) -> None:
        """Switch over, or kill the master once its replicas have every write."""
        shard = self._shard_with_replica()
        old, new = shard[0], self.random.choice(shard[1:])
        self.deployment.catch_up(shard)
        if self.random.random() < 0.5:
            self.deployment.switch_over(shard, new)
        else:
            if isinstance(self.deployment, Managed):
                # The other masters may elect any replica, so leave only the chosen one.
                self.deployment.remove([one for one in shard[1:] if one is not new])
            old.kill()
            self.deployment.promote(shard, new)
            self.machine.start([old])
        self.note_moment()
        self.deployment.set_master(shard, new)
        self.workload.until(lambda: self.deployment.is_linked(shard), "the old master follows the new one")
        self.check_shard(shard, [new, old], "failover")

    def restart_master(self) -> None:
        """Restart a standalone master from its own files after some TTLs have passed."""
        shard = self.deployment.shards[0]
        self._slide_sessions([shard[0]])
        if self.persistence == "aof" and self.random.random() < 0.5:
            shard[0].ask("WAITAOF", 1, 0, 0)
            shard[0].kill()
        else:
            shard[0].stop()
        self._let_time_pass()
        self.machine.start([shard[0]])
        self.check_shard(shard, shard[:2], self.persistence.upper())

    def load_replica_files(self) -> None:
        """Recover from the files of a replica alone."""
        shard = self._shard_with_replica()
        replica = shard[-1]
        self._slide_sessions([replica])
        self.deployment.catch_up(shard)
        if isinstance(self.deployment, Managed):
            self._stop_and_wake(self.deployment, emptied=shard[:-1])
            self.check_shard(shard, [replica], "replica's files")
            return
        replica.stop()
        self._let_time_pass()
        loaded = self.machine.create(self.deployment.directives, replica.files())
        self.check([loaded], self.model.data, f"A master started from the files of {replica.address}")
        loaded.kill()
        self.machine.start([replica])
        self.deployment.follow(shard, replica)
        self.workload.run(200)
        self.check_shard(shard, [replica], "replica's files")

    def hibernate(self) -> None:
        assert isinstance(self.deployment, Managed)
        self._slide_sessions(self.deployment.masters())
        self._stop_and_wake(self.deployment, emptied=[])
        for shard in self.deployment.shards:
            self.check_shard(shard, shard[:2], "hibernation")

    def reshard(self) -> None:
        """Move slots to an existing or a new shard under writes. Remove a shard that has no slots left."""
        cluster, random = self.deployment, self.random
        assert isinstance(cluster, Managed)
        source = random.choice(cluster.shards)
        others = [shard for shard in cluster.shards if shard is not source]
        is_growing = not others or (len(cluster.shards) < SHARDS_MAX and random.random() < 0.4)
        target = cluster.add_shard() if is_growing else random.choice(others)
        owned = [tag for tag in TAGS if cluster.owners[tag] is source]
        tags = sorted(random.sample(owned, random.randint(1, len(owned))), key=TAGS.index)
        self.log(f"  {len(tags)} of {len(owned)} blocks from {source[0].address} to {target[0].address}")
        cluster.catch_up(target)
        if self.persistence == "aof" and random.random() < 0.5:  # The import then opens a new AOF file.
            target[0].call([("BGREWRITEAOF",)])
            self.machine.until(lambda: _is_idle(target[0]), "the AOF rewrite ends")
        # A master that gives all its slots to a new shard becomes a replica and accepts no library.
        self.workload.changes_libraries = tags != owned
        self._migrate(cluster, tags, target)
        self.note_moment()
        self.workload.run(300)
        cluster.settle()
        if tags == owned:
            cluster.remove(list(source))
            self.workload.changes_libraries = True
        else:
            self.check_shard(source, source[:2], "slot migration")
        self.check_shard(target, target[:2], "slot migration")

    def _migrate(self, cluster: Managed, tags: list[bytes], target: Shard) -> None:
        for attempt in range(1, self.migration_attempts + 1):
            cluster.begin_migration(tags, target)
            self.note_moment()
            self.workload.write()
            try:
                self.workload.until(lambda: cluster.has_migrated(tags, target), "the slots have moved")
                return
            except MigrationTooSlow:
                if attempt == self.migration_attempts:
                    raise
            self.log("  the write pause was too short")
            self.note_moment()
            self.workload.run(MIGRATION_RETRY_MS)

    def empty_slots(self) -> None:
        """Delete the keys of two slots. No later route may bring these keys back."""
        flushed, trimmed = self.random.sample(EMPTIED_TAGS, 2)
        self.workload.flush_slot(flushed)
        self.note_moment()
        self.workload.trim_slot(trimmed)

    # Parts of events.

    def _shard_with_replica(self) -> Shard:
        shard = self.random.choice(self.deployment.shards)
        if len(shard) == 1:
            self.attach_replica(shard)
        return shard

    def _rewrite(self, servers: list[Server]) -> None:
        if self.persistence != "aof":
            return
        for server in servers:
            server.call([("BGREWRITEAOF",)])  # It is refused if a rewrite is already in progress.
        self.workload.write()
        self.workload.until(lambda: all(map(_is_idle, servers)), "the AOF rewrite ends")
        for server in servers:
            if server.info("persistence")["aof_last_bgrewrite_status"] != "ok":
                raise Violation(f"The AOF rewrite of {server.address} failed")

    def _slide_sessions(self, servers: list[Server]) -> None:
        """Leave files in which short TTLs come long before the commands that extend them."""
        for _ in range(2):  # A busy machine may need a longer TTL to extend the sessions in time.
            began_ms = self.machine.now_ms()
            sessions = self.workload.open_sessions(self.session_ttl_ms)
            self.sessions_end_ms = self.machine.now_ms() + self.session_ttl_ms
            if self.random.random() < 0.5:
                self._rewrite(servers)
            self.workload.lengthen_log()
            self.workload.extend_sessions(sessions)
            if (spent_ms := self.machine.now_ms() - began_ms) < self.session_ttl_ms:
                return
            self.session_ttl_ms = spent_ms * 2

    def _let_time_pass(self) -> None:
        """Wait until the sessions' original TTLs have passed, and sometimes until other short TTLs have."""
        extra_ms = self.random.choice([0, 0, SHORT_TTL_MS[1] // 2])
        self.machine.sleep(max(self.sessions_end_ms - self.machine.now_ms(), 0) + extra_ms)

    def _stop_and_wake(self, cluster: Managed, emptied: list[Server]) -> None:
        """Stop the replicas and then the masters, as the operator does, and start them all again."""
        for replica in [one for shard in cluster.shards for one in shard[1:]]:
            replica.stop()
        if not emptied:  # Clients go on writing, so the masters hold the only copy of the last writes.
            self.workload.run(200)
        for master in cluster.masters():
            master.stop()
        for server in emptied:
            server.replace_files(_without_data(server.files()))
        self._let_time_pass()
        cluster.wake()


def _is_idle(server: Server) -> bool:
    info = server.info("persistence")
    return all(
        info[name] == "0"
        for name in ("rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled")
    )


def _without_data(files: Files) -> Files:
    return {path: data for path, data in files.items() if path == NODES_FILE}
