"""A commit that changes memory and shards together fails only if it cannot finish."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.observation import Unknown
from redoubt_operator.model.sample import Sample
from tests.redoubt_operator.views import blockers
from tests.redoubt_operator.world import World

MIB = 2**20
KEYS = 100  # in each shard
SWEEP_STEPS = 4


def memory(limit_mib):
    return {"resources": {"limits": {"memory": f"{limit_mib}Mi"}}}


class Sized(World):
    """A world whose servers keep migrated keys for a few steps, and whose scrapes are old."""

    def __init__(self, shards, limit_mib, shard_mib):
        self.key_counts, self.scraped_limits = {}, {}
        super().__init__({"shards": shards, **memory(limit_mib)})
        self.key_bytes = shard_mib * MIB // KEYS
        self.converge()
        self.write(KEYS)
        self.converge()
        self.scraped_limits = {
            one.pod.uid: int(one.server.config["maxmemory"]) for one in self.hosts.values()
        }

    def step(self):
        super().step()
        for host in self.hosts.values():
            if host.server:
                self.key_counts[host.pod.uid] = [
                    *self.key_counts.get(host.pod.uid, ())[-SWEEP_STEPS:],
                    host.server.keys,
                ]

    def _member(self, host, told_names, users):
        member = super()._member(host, told_names, users)
        if isinstance(member.status, Unknown):
            return member
        keys = max([host.server.keys, *self.key_counts.get(host.pod.uid, ())])
        size = keys * self.key_bytes
        status = replace(member.status, dataset_bytes=size, sweeping=keys > host.server.keys)
        limit = self.scraped_limits.get(host.pod.uid)
        return replace(
            member, status=status, sample=Sample(self.now_s, size, limit) if limit else member.sample
        )

    def first_verdict(self, **fields):
        self.edit(**fields)
        for _ in range(120):
            self.reconcile()
            self.step()
            if self.condition("Stalled") == "True":
                return next(iter(blockers(self)))
            if self.condition("Reconciling") == "False":
                return "Current"
        raise AssertionError(self.status["message"])


@pytest.mark.parametrize(
    ("shards", "limit_mib", "verdict"),
    [(1, 512, "MemoryTooSmall"), (2, 256, "MemoryTooSmall"), (2, 512, "Current")],
)
def test_a_reduction_of_memory_waits_for_the_scale_out_of_its_commit(shards, limit_mib, verdict):
    world = Sized(shards=1, limit_mib=1024, shard_mib=400)
    assert world.first_verdict(shards=shards, **memory(limit_mib)) == verdict
    limits = {one.pod.memory_limit_bytes // MIB for one in world.hosts.values()}
    assert limits == {limit_mib if verdict == "Current" else 1024}


@pytest.mark.parametrize(("limit_mib", "verdict"), [(300, "NoHeadroom"), (512, "Current")])
@pytest.mark.parametrize("has_failed", [False, True])
def test_a_scale_in_waits_for_the_memory_of_its_commit(has_failed, limit_mib, verdict):
    world = Sized(shards=2, limit_mib=256, shard_mib=100)
    if has_failed:
        assert world.first_verdict(shards=1) == "NoHeadroom"
    assert world.first_verdict(shards=1, **memory(limit_mib)) == verdict
