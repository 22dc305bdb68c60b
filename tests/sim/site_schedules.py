"""Random schedules of faults, resharding and promotions in a group of sites.

    python -m tests.sim.site_schedules [--seeds 100] [--first 0]

Each block of slots has a client, which tries all sites at random. A write is a transaction that appends a
number to a list and increments a counter. The checks:

- Two sites never accept writes at once, unless a forced promotion has left an old primary behind.
- Every acknowledged write is in the final list, in order, unless a forced promotion has lost it.
- A forced promotion keeps a prefix of each shard's writes, and the old primary saves the rest to a file.
- Each counter equals the length of its list, and all members of a shard end with the same data.
- The standbys follow every failover without a person's help.

At most one member of a shard is down at a time, so a failover within a site loses only the last writes of a
master that is cut off.
"""

from __future__ import annotations

import argparse
import gc
import logging
from collections import Counter
from dataclasses import dataclass
from random import Random

from redoubt.cluster.slots import SLOTS
from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import encode_command
from testbed.simulator.hash_seed import pin_hash_seed
from testbed.simulator.pods import PodWorld
from tests.sim.shards import tag_in
from tests.sim.sites import Group, SiteCluster

SHARDS = 3
BLOCK_SLOTS = 100
# The first slot of each block. The first block of a shard stays, so that no shard loses all its slots.
BLOCKS = [shard * (SLOTS // SHARDS) + at * BLOCK_SLOTS for shard in range(SHARDS) for at in (1, 2)]
REPLY_LIMIT_MS = 500
STEPS = 6
PAUSES_MS = (0, 3, 20, 60, 150, 400, 1_200)


@dataclass
class Write:
    """An acknowledged write."""

    block: int
    number: int
    site: str
    shard: int
    sent_ms: int
    acknowledged_ms: int


class Writer:
    """The client of one block."""

    def __init__(self, schedule: Schedule, block: int) -> None:
        self.schedule = schedule
        self.world = schedule.world
        self.block = block
        self.key = b"{%b}" % tag_in(block, block + BLOCK_SLOTS - 1).encode()
        self.number = 0
        self.site = schedule.primary
        self.world.after(0, self._write)

    def _write(self) -> None:
        if not self.schedule.is_writing:
            return
        self.number += 1
        if self.world.random.random() < 0.1:
            self.site = self.world.random.choice(self.schedule.group.sites)
        shard = self.site.owner_of(self.block)
        end = self.world.connect(self.site.master_of(shard)) if shard >= 0 else None
        if end is None:
            self._again(False)
            return
        write = Write(self.block, self.number, self.site.name, shard, self.world.now_ms, 0)
        commands = [
            [b"MULTI"],
            [b"RPUSH", self.key, b"%d" % self.number],
            [b"INCR", self.key + b"n"],
            [b"EXEC"],
        ]
        decoder, replies = ReplyDecoder(), []

        def finish() -> None:
            if end.on_arrival is not None:
                end.on_arrival = None
                self.world.hang_up(end)
                if is_done := len(replies) == len(commands) and isinstance(replies[-1], list):
                    write.acknowledged_ms = self.world.now_ms
                    self.schedule.writes.append(write)
                self._again(is_done)

        def arrived() -> None:
            data, end.inbox = end.inbox, b""
            decoder.feed(data)
            while not isinstance(reply := decoder.next(), NeedMore):
                replies.append(reply)
            if len(replies) == len(commands) or end.is_closed:
                finish()

        end.on_arrival = arrived
        self.world.send(end, b"".join(map(encode_command, commands)))
        self.world.after(REPLY_LIMIT_MS, finish)

    def _again(self, has_succeeded: bool) -> None:
        if not has_succeeded:
            self.site = self.world.random.choice(self.schedule.group.sites)
        self.world.after(self.world.random.randrange(self.schedule.think_ms), self._write)


class Schedule:
    """One seed."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        config = self.random.choice(
            [{}, {"appendonly": "yes"}, {"site_compression": "yes"}, {"synchronous_replicas": "1"}]
        )
        self.group = Group(
            seed,
            self.random.choice((2, 2, 3)),
            SHARDS,
            1,
            PodWorld(seed),
            cluster_node_timeout="1000",
            **config,
        )
        self.world = self.group.world
        self.primary = self.group.eu
        self.story = [f"{len(self.group.sites)} sites, {config}"]
        self.writes: list[Write] = []
        self.is_writing = True
        self.think_ms = 60
        self.may_overlap = False
        self._sole_writers: set[str] = set()
        self._stopping: set[str] = set()  # The sites with a member that has not restarted yet.
        self.switchovers = self.promotions = self.lost = 0

    def run(self) -> None:
        """Run the schedule. Raise AssertionError if a check fails."""
        self.group.join()
        self.world.watchers.append(self._check_one_writer)
        writers = [Writer(self, block) for block in BLOCKS]
        steps = [self.fault, self.fault, self.switch_over, self.switch_over, self.force, self.cut_off_master]
        for _ in range(STEPS):
            self.random.choice(steps)()
        self.recover()
        self.is_writing = False
        self.world.run(REPLY_LIMIT_MS)
        self.group.wait_equal()
        self._check_history({writer.block: self._read(writer) for writer in writers})

    def tell(self, what: str) -> None:
        self.story.append(f"{self.world.now_ms % 1_000_000}: {what}")

    def pause(self) -> None:
        self.world.run(self.random.choice(PAUSES_MS))

    def recover(self) -> None:
        self.tell("recover")
        self.world.heal()
        self.think_ms = 400
        self.world.run_until(lambda: not self._stopping, 60_000, "all members run")
        self.group.wait_settled(self.primary)
        self.think_ms = 60

    # Steps.

    def fault(self) -> None:
        self.random.choice(
            [self.stop_member, self.stop_member, self.reshard, self.reshard, self.partition, self.slow]
        )()
        self.pause()

    def stop_member(self) -> None:
        site, shard = self.random.choice(self.group.sites), self.random.randrange(SHARDS)
        if (
            site.name in self._stopping
            or not site.is_healthy()
            or (self.may_overlap and site is not self.primary)
        ):
            return
        address = site.master_of(shard) if self.random.random() < 0.7 else site.replicas_of(shard)[0]
        stop = self.random.choice([self.world.kill, self.world.terminate])
        self.tell(f"{stop.__name__} {address}")
        self._stopping.add(site.name)
        stop(address)
        self.world.after(self.random.choice((50, 500, 2_500)), lambda: self._restart(site, address))
        self.world.run(3)

    def _restart(self, site: SiteCluster, address: str) -> None:
        if site.is_running(address):
            self.world.after(100, lambda: self._restart(site, address))
        else:
            self.world.start(address)
            self._stopping.discard(site.name)

    def reshard(self) -> None:
        block, target = self.random.choice(BLOCKS), self.random.randrange(SHARDS)
        reply = self.primary.migrate(block, block + BLOCK_SLOTS - 1, target)
        self.tell(f"migrate {block} to shard {target} of {self.primary.name}: {reply}")

    def partition(self) -> None:
        site = self.random.choice(self.group.sites)
        addresses = self.random.choice([site.addresses(), *site.members])
        self.tell(f"partition {addresses}")
        self.group.isolate(site, addresses)
        if not self.may_overlap:
            self.world.after(self.random.choice((100, 1_000, 4_000)), self._heal_unless_forcing)

    def _heal_unless_forcing(self) -> None:
        if not self.may_overlap:
            self.world.heal()

    def slow(self) -> None:
        delay_ms = self.random.choice((1, 40, 150))
        self.tell(f"delay {delay_ms} ms")
        self.group.set_delay(delay_ms)

    def cut_off_master(self) -> None:
        """Partition a master from its own site, but not from the other sites."""
        self.recover()
        self.world.run(REPLY_LIMIT_MS)  # Slot migrations end.
        site, shard = self.random.choice([self.primary, *self.group.sites]), self.random.randrange(SHARDS)
        master, since_ms = site.master_of(shard), self.world.now_ms
        self.tell(f"cut {master} off from {site.name}")
        site.cut_off([master])
        self.world.run(self.random.choice((400, 2_500, 5_000)))
        self.recover()
        if site is self.primary and site.master_of(shard) != master:
            stored = self._stored(site)
            self.writes = [
                one
                for one in self.writes
                if (one.block, one.number) in stored or one.shard != shard or one.acknowledged_ms < since_ms
            ]

    def switch_over(self) -> None:
        """Change site-primary one site at a time, with faults in between."""
        to = self.random.choice([site for site in self.group.sites if site is not self.primary])
        for site in self.random.sample(self.group.sites, len(self.group.sites)):
            self.tell(f"{site.name} wants {to.name}")
            site.configure(site_primary=to.name)
            self.pause()
            if self.random.random() < 0.5:
                self.fault()
        self.primary = to
        self.recover()
        self.switchovers += 1

    def force(self) -> None:
        """Lose the primary site while the shards of the standby are at different points."""
        old = self.primary
        to = self.random.choice([site for site in self.group.sites if site is not old])
        self.recover()
        # A standby can lag since before a switchover, and then also lacks what the old primary inherited.
        lagging = self._stored(old) - self._stored(to)
        self.may_overlap = True
        self.group.isolate(old, self.random.choice(old.members))
        for _ in range(self.random.randrange(3)):
            self.reshard()
            self.pause()
        self.group.isolate(old)
        self.pause()
        self.tell(f"force {to.name}")
        self.group.force(to)
        owners = {block: to.owner_of(block) for block in BLOCKS}
        self.primary = to
        if self.random.random() < 0.5:
            self.stop_member()
        self.pause()
        self.world.heal()
        self.group.wait(
            lambda: not old.accepts_writes() and old.all_masters(role="standby"), 20_000, "it steps down"
        )
        self.may_overlap = False
        for site in self.group.sites:
            site.configure(site_primary=to.name)
        self.recover()
        kept = {block: set(self._read_list(to, block)) for block in BLOCKS}
        at_risk = [one for one in self.writes if one.site == old.name or (one.block, one.number) in lagging]
        self._check_prefix(old, at_risk, kept, owners)
        self.promotions += 1

    # Checks.

    def _check_one_writer(self, world) -> None:
        """Check after each event of a primary's process, unless no other site has such a process."""
        for address, host in world.turned.items():
            is_primary = host.node is not None and not host.node.state.replication.is_standby
            if is_primary and not self.may_overlap and address not in self._sole_writers:
                writing = [site for site in self.group.sites if site.accepts_writes()]
                assert len(writing) <= 1, f"{[site.name for site in writing]} accept writes at once"
                others = [site for site in self.group.sites if address not in site.addresses()]
                if not any(site.has_primary_process() for site in others):
                    self._sole_writers.add(address)
                else:
                    self._sole_writers.clear()
            elif not is_primary:
                self._sole_writers.discard(address)

    def _stored(self, site: SiteCluster) -> set[tuple[int, int]]:
        """Return the block and the number of each write that a site's masters have at this instant."""
        found = set()
        for block in BLOCKS:
            key = b"{%b}" % tag_in(block, block + BLOCK_SLOTS - 1).encode()
            for address in site.masters():
                if (value := site.cluster(address).state.keyspaces[0].get(key)) is not None:
                    found |= {(block, int(number)) for number in value.slice(0, value.count())}
        return found

    def _check_prefix(
        self, old: SiteCluster, writes: list[Write], kept: dict[int, set[int]], owners: dict[int, int]
    ) -> None:
        lost = [one for one in writes if one.number not in kept[one.block]]
        survivors = [one for one in writes if one.number in kept[one.block]]
        files = [path for address in old.addresses() for path in old.host(address).disk]
        assert not lost or any("/diverged-" in path for path in files), f"{lost[0]} is in no file"
        for one in lost:
            for later in [other for other in survivors if other.sent_ms > one.acknowledged_ms]:
                is_same_shard = one.shard == later.shard == owners[one.block] == owners[later.block]
                assert not is_same_shard and later.block != one.block, f"{one} is lost, but {later} is not"
        gone = {id(one) for one in lost}
        self.writes = [one for one in self.writes if id(one) not in gone]
        self.lost += len(lost)

    def _check_history(self, lists: dict[int, list[int]]) -> None:
        for block, numbers in lists.items():
            acknowledged = [one.number for one in self.writes if one.block == block]
            assert len(set(numbers)) == len(numbers), f"block {block} has a write twice"
            known = set(acknowledged)
            found = [number for number in numbers if number in known]
            assert found == acknowledged, f"block {block} lacks {sorted(set(acknowledged) - set(found))}"

    def _read(self, writer: Writer) -> list[int]:
        numbers = self._read_list(self.primary, writer.block)
        master = self.primary.master_of(self.primary.owner_of(writer.block))
        count = self.primary.client.ask(master, "GET", writer.key + b"n")
        assert int(count or 0) == len(numbers), f"block {writer.block} has half of a transaction"
        return numbers

    def _read_list(self, site: SiteCluster, block: int) -> list[int]:
        key = "{" + tag_in(block, block + BLOCK_SLOTS - 1) + "}"
        for _ in range(100):  # A migration may hold the slots.
            reply = site.client.ask(site.master_of(site.owner_of(block)), "LRANGE", key, 0, -1)
            if isinstance(reply, list):
                return [int(one) for one in reply]
            self.world.run(100)
        raise AssertionError(f"block {block} cannot be read: {reply}")


def main() -> None:
    pin_hash_seed()
    parser = argparse.ArgumentParser(description="Check random schedules of a group of sites.")
    parser.add_argument("--seeds", type=int, default=100, help="Number of seeds.")
    parser.add_argument("--first", type=int, default=0, help="First seed.")
    options = parser.parse_args()
    logging.disable()
    gc.freeze()
    gc.set_threshold(100_000)  # Frequent collections would slow the run.
    failures = writes = switchovers = promotions = 0
    reasons = Counter()
    for seed in range(options.first, options.first + options.seeds):
        schedule = Schedule(seed)
        try:
            schedule.run()
        except AssertionError as error:
            failures += 1
            print(f"Seed {seed}: {error}", *schedule.story, sep="\n  ", flush=True)
        reasons += schedule.world.waits()
        writes += len(schedule.writes)
        switchovers += schedule.switchovers
        promotions += schedule.promotions
    print(
        f"{options.seeds} seeds, {writes} writes, {switchovers} switchovers, {promotions} forced promotions, "
        f"{failures} failed seeds"
    )
    print("Seeds in which clients waited:", dict(reasons))
    raise SystemExit(int(failures > 0))


if __name__ == "__main__":
    main()
