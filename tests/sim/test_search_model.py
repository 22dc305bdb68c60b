"""Queries on any node equal a brute-force search under random writes, expiry, failovers and resharding.

Migrations and failovers run in the background, and links have random delays, so nodes disagree about the slot
map while a query runs. The last test removes each rule of the fan-out and expects a wrong result.
"""

from __future__ import annotations

from itertools import combinations
from random import Random

import pytest

from redoubt.cluster.slots import key_slot
from redoubt.resp.replies import OK, ErrorReply
from redoubt.search.service import jobs
from redoubt.search.sharding.coverage import Coverage, Receipt, Share
from redoubt.search.sharding.shard_run import ShardRun
from tests.sim.search_model import COLORS, RANKS, WORDS, Thing, random_question
from tests.sim.searching import CREATE, Searching
from tests.sim.seeds import seeds

# Hash tags put several documents into each slot.
KEYS = [b"thing:{%d}%d" % (tag, number) for tag in range(8) for number in range(8)]
STEPS_PER_EVENT = 12
# MIGRATE sends a relative TTL, so a migrated key expires later by the delay of the link.
EXPIRY_DRIFT_MS = 100


class WrongResult(Exception):
    pass


class Story:
    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.stage = Searching(seed, shards=3, replicas=1)
        self.stage.back_after_ms = 200
        self.world = self.stage.world
        self.things: dict[bytes, Thing] = {}
        self.ranks = self.random.sample(range(RANKS), RANKS)
        self.may_fail = False  # only a killed node excuses an error
        for key in KEYS:
            self.put(key)
        assert self.stage.ask(0, *CREATE) == OK

    def run(self, events: list[str]) -> None:
        for event in self.random.sample(events, len(events)):
            self.stage.wait_for_scripts()
            while not self.stage.is_settled():
                self.check()
                self.world.run(100)
            self.world.run(20)
            self.may_fail = False
            pairs = combinations(self.stage.addresses(), 2)
            self.world.delays_ms = {frozenset(pair): self.random.choice((0, 0, 3, 8)) for pair in pairs}
            getattr(self, event)()
            for _ in range(STEPS_PER_EVENT):
                self.check()
                self.random.choice([self.put] * 5 + [self.delete, self.expire])(self.random.choice(KEYS))

    def check(self) -> None:
        question = random_question(self.random)
        for _ in range(100):
            since_ms = self.world.now_ms - EXPIRY_DRIFT_MS
            reply = self.stage.client.ask(self.random.choice(self.stage.addresses()), *question.words)
            now_ms = self.world.now_ms
            if reply is None or isinstance(reply, ErrorReply):
                assert self.may_fail, reply
            elif not any(since_ms <= one.due_ms <= now_ms for one in self.things.values()):
                expected = question.answer(
                    [one for one in self.things.values() if not 0 < one.due_ms < now_ms]
                )
                if reply != expected:
                    raise WrongResult(f"{question.words}: {reply} instead of {expected}")
                return
            self.world.run(50)
        raise AssertionError(f"no result for {question.words}: {reply}")

    # Writes.

    def put(self, key: bytes) -> None:
        if key in self.things and self.things[key].due_ms:
            self.delete(key)
        thing = Thing(key, self.random.choice(COLORS), self.ranks.pop(), self.random.sample(WORDS, 2))
        self.stage.on_key("HSET", key, *thing.fields())
        self.things[key] = thing

    def delete(self, key: bytes) -> None:
        self.stage.on_key("DEL", key)
        self.things.pop(key, None)

    def expire(self, key: bytes) -> None:
        if key in self.things and not self.things[key].due_ms:
            self.things[key].due_ms = self.world.now_ms + self.random.randrange(1_000)
            self.stage.on_key("PEXPIREAT", key, self.things[key].due_ms)

    # Events.

    def migrate_atomically(self, target: str = "") -> None:
        slot, other = self._route()
        words = ("SLOTSRANGE", slot, slot, "NODE", self.stage.node_id(target or other))
        self.stage.must(self.stage.owner_of(slot), "CLUSTER", "MIGRATESLOTS", *words)

    def migrate_key_by_key(self) -> None:
        self.stage.in_background(self.stage.key_by_key(*self._route()))

    def scale_out(self) -> None:
        self.migrate_atomically(self.stage.head_of(self.stage.add_shard(replicas=1)))

    def switch_over(self) -> None:
        self.stage.must(self.stage.replicas_of(self.random.randrange(3))[0], "CLUSTER", "FAILOVER")

    def kill_during_a_migration(self) -> None:
        self.may_fail = True
        self.migrate_atomically()
        self.stage.kill_at_delivery(self.random.randrange(60), self.stage.master_of(self.random.randrange(3)))

    def _route(self) -> tuple[int, str]:
        """Choose a slot with documents, and a master other than its owner."""
        slot = key_slot(self.random.choice(KEYS))
        masters = [self.stage.master_of(shard) for shard in range(3)]
        return slot, self.random.choice([one for one in masters if one != self.stage.owner_of(slot)])


@pytest.fixture(autouse=True)
def short_time_slices(monkeypatch):
    """Let the cluster change at every pause of a query."""
    monkeypatch.setattr(jobs, "STEPS_PER_SLICE", 1)


@pytest.mark.parametrize("seed", seeds(proof=100))
def test_queries_equal_a_brute_force_search(seed):
    migrations = ["migrate_atomically", "migrate_key_by_key"] * 3
    Story(seed).run([*migrations, "scale_out", "switch_over", *["kill_during_a_migration"] * 2])


def trust_the_slot_map(coverage, share, receipt, record=Coverage.record):
    record(coverage, share, Receipt(share.slots) if receipt.slots else receipt)


def answer_for_all_local_keys(run, index):
    yield from ()
    return index.ids.copy()


def forget_the_covered_keys(coverage, slots, share=Coverage._share):
    return Share(slots, {slot: [] for slot in share(coverage, slots).covered_keys})


@pytest.mark.slow
@pytest.mark.parametrize(
    "owner, method, fault, event",
    [
        (Coverage, "record", trust_the_slot_map, "migrate_atomically"),
        (Coverage, "record", trust_the_slot_map, "migrate_key_by_key"),
        (ShardRun, "_allowed", answer_for_all_local_keys, "migrate_atomically"),
        (Coverage, "_share", forget_the_covered_keys, "migrate_key_by_key"),
    ],
)
def test_the_model_notices_a_missing_coverage_rule(monkeypatch, owner, method, fault, event):
    monkeypatch.setattr(owner, method, fault)
    with pytest.raises(WrongResult):
        Story(0).run([event] * 50)
