"""Random fault schedules for synchronous replication: python -m tests.sim.synchronous_schedules --seeds N.

A schedule mixes partitions, freezes, crashes, lost hosts, new replicas, switchovers and slot migrations with
an administrator who orders random promotions. One member may lose its data, or all may crash under
`synchronous-fsync`. The shard must then recover without the override, and the history must be linearizable.
If a host is lost during another member's full sync, two copies are gone and the shard may wait. Such a seed
uses the override, is counted separately, and must still be linearizable.
With --power-failures, every schedule fsyncs, and crashes also lose the unsynced disk writes.
With --configuration-faults, the directives of the members are missing, changed or not saved.
With --volatile-keys, keys also expire and are evicted, and the mode ends under load.
Porcupine checks every history as well.
"""

from __future__ import annotations

import argparse
import logging
from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import chain
from random import Random

from redoubt.cluster.slots import key_slot
from redoubt.resp.replies import ErrorReply
from testbed.simulator.hash_seed import pin_hash_seed
from testbed.simulator.pods import PodWorld
from tests.sim.linearizability import NotLinearizable, Operation, Recorder, VolatileRecorder, check
from tests.sim.porcupine import check_appends, check_volatile
from tests.sim.shards import tag_in
from tests.sim.synchronous_shards import DEGRADE, FSYNC, SynchronousShards
from tests.sim.test_voters import name_voters

KEY = tag_in(0, 1000).encode()
FAULTS = 5
PAUSES_MS = (0, 2, 10, 40, 150, 150, 400, 2_200)
REPAIRS_MAX = 100


class Schedule:
    """One seed. The faults hit shard 0, and shard 1 once it is the target of a slot migration."""

    MODES: tuple[dict[str, str], ...] = ({}, {}, FSYNC, DEGRADE)

    def __init__(self, seed: int, is_synchronous: bool = True, has_promotion_rule: bool = True) -> None:
        self.random = draw = Random(seed)
        count = 3 if draw.random() < 0.15 else 1
        replicas, needed = draw.choice([(1, 1), (2, 1), (2, 1), (2, 2), (3, 1), (3, 2)][: 6 // count])
        self.config = {"synchronous_replicas": str(needed if is_synchronous else 0)}
        self.config |= draw.choice(self.MODES)
        self.config |= draw.choice([{}, {}, {"await_role": "no"}])
        # A simulated dial into a partition fails only after repl-timeout.
        self.config |= {"repl_timeout": "3", "repl_ping_replica_period": "1"}
        has_voters = count == 1 and replicas > 1 and draw.random() < 0.5
        self.config |= {"cluster_protocol": "no"} if has_voters else {}
        self.shards = SynchronousShards(seed, count, replicas, PodWorld(seed), **self.config)
        self.world = self.shards.world
        if has_voters:
            name_voters(self.shards)
        self.has_promotion_rule = has_promotion_rule
        self.history: list[Operation] = []
        self.story = [f"{count} shards with {replicas} replicas, {self.config}"]
        self.shard = 0
        self.is_migrating = False
        self.has_lost_data = False
        self.may_wait = self.has_waited = False
        self.lost: list[tuple[int, str]] = []

    def run(self, uses_porcupine: bool = False) -> None:
        """Raise NotLinearizable for a wrong history, and AssertionError if the cluster does not recover."""
        clients = [Recorder(self.world, self.any_master, KEY, self.history, share) for share in (0, 0.5, 1)]
        self.world.run(200)
        faults = self.faults()
        for _ in range(FAULTS):
            self.shard = self.random.randrange(2) if self.is_migrating else 0
            fault, address = self.random.choice(faults), self.random.choice(self.shards.members[self.shard])
            self.story.append(f"{self.world.now_ms % 1_000_000} {fault.__name__} {address}")
            fault(address)
            self.world.run(self.random.choice(PAUSES_MS))
        self.heal("")
        self.repair()
        self.world.run(150)
        for client in clients:
            client.is_stopped = True
        final = self.final_value()
        check(self.history, final)
        if uses_porcupine:
            check_appends(self.history, final)

    def any_master(self) -> str:
        """Return any node that believes that it owns the key, including a master that was replaced."""
        shards = self.shards
        masters = filter(shards.is_serving_master, shards.addresses())
        owners = [one for one in masters if shards.cluster(one).topology.myself.slots >> key_slot(KEY) & 1]
        return self.random.choice(owners or [""])

    def final_value(self) -> bytes:
        for _ in range(REPAIRS_MAX):
            self.world.run(100)
            address = self.any_master()
            if isinstance(self.shards.client.ask(address, "APPEND", KEY, ""), int):
                value = self.shards.client.ask(address, "GET", KEY)
                if isinstance(value, bytes):
                    return value
        raise AssertionError("no master accepts writes")

    # Faults.

    def faults(self) -> list[Callable[[str], None]]:
        faults = [self.cut, self.isolate, self.freeze, self.crash, self.lose_host, self.add_replica]
        faults += [self.promote, self.promote, self.fail_over, self.heal]
        return [*faults, *[self.migrate] * (4 if self.shards.shards > 1 else 0)]

    def cut(self, address: str) -> None:
        self.world.cut(
            address, self.random.choice([one for one in self.shards.addresses() if one != address] or [""])
        )

    def isolate(self, address: str) -> None:
        self.shards.isolate(address)

    def freeze(self, address: str) -> None:
        if self.shards.is_running(address):
            self.world.freeze(address)

    def crash(self, address: str) -> None:
        victims = [address]
        if "synchronous_fsync" in self.config and not self.lost:
            self.has_lost_data = True  # a host must not vanish as well
            victims = self.random.choice([victims, self.shards.members[self.shard]])
        elif not self.may_lose_data():
            return
        for victim in filter(self.shards.is_running, victims):
            self.world.kill(victim)
            if self.random.random() < 0.5:
                self.world.start(victim)

    def lose_host(self, address: str) -> None:
        if self.may_lose_data():
            self.lost.append((self.shard, self.shards.lose_host(self.shard, address)))
            self.may_wait = any(map(self.is_resyncing, self.shards.members[self.shard]))

    def is_resyncing(self, address: str) -> bool:
        """Return whether a full sync has taken the position of a member of the roster."""
        report = self.shards.cluster(address).synchronous.member.report()
        return (
            report.roster is not None and report.node_id in report.roster.members() and not report.data_term
        )

    def may_lose_data(self) -> bool:
        """Permit one loss. A degraded shard promises nothing, so it only faces the other faults."""
        is_permitted = not self.has_lost_data and "synchronous_when_unavailable" not in self.config
        self.has_lost_data = True
        return is_permitted

    def add_replica(self, address: str) -> None:
        added = self.shards.add_member(self.shard)
        if master := self.shards.master_of(self.shard):
            self.shards.attach(added, master)

    def promote(self, address: str) -> None:
        if not self.shards.is_running(address) or not self.shards.cluster(address).topology.owned_by_shard():
            return
        if not self.has_promotion_rule:
            self.shards.client.ask(address, "REDOUBT", "ACCEPT-DATA-LOSS", limit_ms=10)
        self.shards.promote(address)

    def fail_over(self, address: str) -> None:
        self.shards.client.ask(
            address, "CLUSTER", "FAILOVER", *self.random.choice([[], ["FORCE"]]), limit_ms=10
        )

    def migrate(self, address: str) -> None:
        source, target, slot = self.shards.master_of(0), self.shards.master_of(1), key_slot(KEY)
        if source and target:
            order = ("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", self.shards.node_id(target))
            self.is_migrating |= not isinstance(
                self.shards.client.ask(source, *order, limit_ms=10), ErrorReply
            )
            self.disturb_switch(source, target)

    def disturb_switch(self, source: str, target: str) -> None:
        """Hit one side within the few milliseconds in which the slot changes its owner."""
        migrations, until_ms = self.shards.cluster(source).migrations, self.world.now_ms + 300
        self.world.run_until(lambda: migrations.is_source_switching() or self.world.now_ms >= until_ms, 300)
        self.world.run(self.random.randrange(12))
        self.shard = self.random.randrange(2)
        master = (source, target)[self.shard]
        for replica in self.shards.replicas_of(self.shard):
            self.world.cut(master, replica)
        self.world.run(self.random.choice([0, 5, 700]))
        fault = self.random.choice([self.crash, self.lose_host, self.freeze, self.heal])
        self.story.append(f"during the switch: {fault.__name__} {master}")
        fault(master)

    def heal(self, address: str) -> None:
        self.world.run(3)
        self.world.drop_unsent()
        self.world.heal()
        for one in self.shards.addresses():
            if not self.shards.is_running(one):
                self.world.start(one)
            elif self.shards.host(one).is_frozen:
                self.world.thaw(one)

    # Recovery.

    def repair(self) -> None:
        """Replace lost hosts, and try to promote one member after the other where no master serves."""
        shards = self.shards
        for shard, _ in self.lost:
            shards.add_member(shard)
        for attempt in range(REPAIRS_MAX):
            self.world.run(200)
            if shards.is_healthy():
                return
            if self.may_wait and attempt == REPAIRS_MAX // 2 and not shards.master_of(self.lost[0][0]):
                self.override(self.lost[0][0])
            for shard, members in enumerate(shards.members):
                self.repair_shard(shard, members[attempt % len(members)])
        blockers = {one: shards.status(one, "blocker") for one in shards.addresses()}
        raise AssertionError(f"the cluster did not recover: {blockers}")

    def override(self, shard: int) -> None:
        reports = {
            one: self.shards.cluster(one).synchronous.member.report() for one in self.shards.members[shard]
        }
        newest = max(reports, key=lambda one: (reports[one].data_term, reports[one].offset))
        self.has_waited = True
        self.shards.must(newest, "REDOUBT", "ACCEPT-DATA-LOSS")
        self.shards.promote(newest)

    def repair_shard(self, shard: int, address: str) -> None:
        shards = self.shards
        master = shards.master_of(shard)
        if not master or shards.status(master, "successor"):
            self.promote(address)
            return
        for lost_shard, node_id in self.lost:
            if lost_shard == shard:
                shards.forget(node_id)
        if address != master:
            shards.attach(address, master)


class PowerSchedule(Schedule):
    """A schedule under `synchronous-fsync`, in which one host or all hosts lose power."""

    MODES = (FSYNC,)

    def faults(self) -> list[Callable[[str], None]]:
        return [*super().faults(), self.crash, self.rewrite_aof]

    def crash(self, address: str) -> None:
        self.fail_power(self.shards.addresses())

    def lose_host(self, address: str) -> None:
        self.fail_power([address])

    def fail_power(self, addresses: list[str]) -> None:
        self.shards.fail_power(addresses)
        self.world.drop_unsent()
        for address in addresses:
            if self.random.random() < 0.8:
                self.world.start(address)

    def rewrite_aof(self, address: str) -> None:
        self.shards.client.ask(address, "BGREWRITEAOF", limit_ms=10)


class ConfigurationSchedule(Schedule):
    """A schedule whose members disagree about the directives. No master is told to switch the mode off."""

    def faults(self) -> list[Callable[[str], None]]:
        return [*super().faults(), self.crash, self.misconfigure, self.misconfigure]

    def run(self, uses_porcupine: bool = False) -> None:
        for address in self.shards.addresses():
            self.misconfigure(address)
        super().run(uses_porcupine)

    def misconfigure(self, address: str) -> None:
        """Change the member's configuration file, and the running process too if it is a replica."""
        wanted = int(self.config["synchronous_replicas"])
        count = self.random.choice([0, 0, 0, self.random.randint(1, wanted), wanted])
        directives = {"synchronous-replicas": str(count)}
        if not count and self.random.random() < 0.5:
            directives |= {"synchronous-when-unavailable": "block", "synchronous-fsync": "no"}
        elif count:
            for name in ("synchronous_when_unavailable", "synchronous_fsync"):
                directives |= {name.replace("_", "-"): self.config[name]} if name in self.config else {}
        self.shards.host(address).config |= directives
        is_live = self.random.random() < 0.7 and self.stays_replica(address)
        self.story.append(f"  {address} gets {directives}{'' if is_live else ' at its next start'}")
        if is_live:
            self.shards.client.ask(address, "CONFIG", "SET", *chain.from_iterable(directives.items()))

    def repair(self) -> None:
        """Correct the directive in half of the seeds. The other shards must recover as they are."""
        for address in self.shards.addresses() if self.random.random() < 0.5 else ():
            count = self.config["synchronous_replicas"]
            self.shards.client.ask(address, "CONFIG", "SET", "synchronous-replicas", count)
        super().repair()

    def stays_replica(self, address: str) -> bool:
        """Return whether a command would reach this member as a replica."""
        if not self.shards.is_running(address) or self.shards.host(address).is_frozen:
            return False
        cluster = self.shards.cluster(address)
        return cluster.topology.myself.is_replica and cluster.synchronous.takeover.poll is None

    def promote(self, address: str) -> None:
        if self.knows_the_mode(address):
            super().promote(address)

    def fail_over(self, address: str) -> None:
        if self.knows_the_mode(address):
            super().fail_over(address)

    def knows_the_mode(self, address: str) -> bool:
        """Return False for a new node without the directive that has never reached its master.

        Forcing such an empty node to take over is an override, like recreating the shard.
        """
        if not self.shards.is_running(address):
            return False
        cluster = self.shards.cluster(address)
        return cluster.synchronous.is_used() or cluster.state.replication.offset > 0


class VolatileSchedule(Schedule):
    """A schedule with further keys that expire or are evicted. At the end, the mode stops under load."""

    def __init__(self, seed: int, is_synchronous: bool = True) -> None:
        super().__init__(seed, is_synchronous)
        self.evicted = self.expired = 0

    def run(self, uses_porcupine: bool = True) -> None:
        history: list[Operation] = []
        for name in (b"{%b}a" % KEY, b"{%b}b" % KEY):
            for share in (0, 0.3):
                VolatileRecorder(self.world, self.any_master, name, history, share)
        self.world.run(1_000)
        self.evict("")
        super().run(uses_porcupine)
        check_volatile(history)

    def faults(self) -> list[Callable[[str], None]]:
        return [*super().faults(), self.evict, self.evict]

    def evict(self, address: str) -> None:
        """Make a master evict a fresh key with a TTL, and every other such key."""
        master = self.any_master()
        if not master:
            return
        ask = partial(self.shards.client.ask, master, limit_ms=10)
        ask("SET", b"{%b}spare" % KEY, 1, "EX", 3_600)
        if self.shards.is_running(master):
            # A command could get lost or wait for a rate limit, and leave the limit behind.
            state = self.shards.cluster(master).state
            state.config.assign([("maxmemory", ["1"]), ("maxmemory-policy", ["volatile-random"])])
            ask("PING")  # The event loop notices the new work.
            self.world.run(10)
            state.config.assign([("maxmemory", ["0"])])
            self.evicted += state.statistics.evicted_keys
            self.expired += state.statistics.expired_keys

    def repair(self) -> None:
        super().repair()
        for address in self.random.sample(self.shards.addresses(), len(self.shards.addresses())):
            self.shards.client.ask(address, "CONFIG", "SET", "synchronous-replicas", 0)
            self.world.run(self.random.choice(PAUSES_MS[:5]))


def main() -> None:
    pin_hash_seed()
    parser = argparse.ArgumentParser(description="Check random fault schedules for linearizability.")
    parser.add_argument("--seeds", type=int, default=100, help="Number of seeds.")
    parser.add_argument("--first", type=int, default=0, help="First seed.")
    parser.set_defaults(kind=Schedule)
    add = partial(parser.add_mutually_exclusive_group().add_argument, dest="kind", action="store_const")
    add("--power-failures", const=PowerSchedule, help="Lose unsynced disk writes.")
    add("--configuration-faults", const=ConfigurationSchedule, help="Drop and change the directives.")
    add("--volatile-keys", const=VolatileSchedule, help="Expire and evict keys, and switch the mode off.")
    options = parser.parse_args()
    logging.disable()
    failures = replies = waits = 0
    reasons = Counter()
    for seed in range(options.first, options.first + options.seeds):
        schedule = options.kind(seed)
        try:
            schedule.run(uses_porcupine=True)
        except (NotLinearizable, AssertionError) as error:
            failures += 1
            print(f"Seed {seed}: {error!r}", *schedule.story, sep="\n  ", flush=True)
        reasons += schedule.world.waits()
        waits += schedule.has_waited
        replies += sum(isinstance(one.reply, (int, bytes)) for one in schedule.history)
    print(
        f"{options.seeds} seeds, {replies} successful operations, {waits} overrides, {failures} failed seeds"
    )
    print("Seeds in which clients waited:", dict(reasons))
    raise SystemExit(int(failures > 0))


if __name__ == "__main__":
    main()
