"""The operator reduces compression only if the expanded data fits."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from redoubt.config.config import Config
from redoubt_operator.model.observation import NOT_QUERIED, Unknown
from redoubt_operator.model.sample import Sample
from redoubt_operator.observe.observer import queries_for
from redoubt_operator.plan.config.compression import MIN_BYTES_DEFAULT
from tests.redoubt_operator.plan.scaling.test_memory_of_retained_volumes import Retained
from tests.redoubt_operator.plan.scaling.test_memory_with_shards import MIB, memory
from tests.redoubt_operator.views import blockers

DEFAULTS = {"value-compression": "no", "value-compression-min-bytes": "1024"}
ZSTD = {"value-compression": "zstd"}


class Compressed(Retained):
    """One shard of 512Mi, whose compression saves `saved_mib`. With None, no scrape succeeds."""

    def __init__(self, shard_mib, saved_mib, policy="noeviction"):
        self.saved_mib = saved_mib
        super().__init__(1, shard_mib)
        self.edit(config=ZSTD, memory={"evictionPolicy": policy})
        self.converge(200)
        self.status.pop("originalDirectives")  # As if the cluster had been created with the directive.

    def _member(self, host, told_names, users):
        if host.server:
            host.server.config = DEFAULTS | host.server.config
        member = super()._member(host, told_names, users)
        if not isinstance(member.config, Unknown):  # The observer knows only the spec that the user wants.
            asked = queries_for(self._valid_spec(), self.status).directives
            unasked = DEFAULTS.keys() - asked
            member = replace(
                member, config={at: one for at, one in member.config.items() if at not in unasked}
            )
        if isinstance(member.status, Unknown) or self.saved_mib is None:
            return replace(member, sample=NOT_QUERIED)
        used, limit = member.status.dataset_bytes, int(host.server.config["maxmemory"])
        return replace(member, sample=Sample(self.now_s, used, limit, saved_bytes=self.saved_mib * MIB))

    def run(self, **fields):
        self.edit(**fields)
        for _ in range(60):
            self.reconcile()
            self.step()

    def directives(self):
        lines = self.objects["ConfigMap", "demo-config"]["data"]["redoubt.conf"].splitlines()
        return [one for one in lines if one.startswith("value-compression")]


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
@pytest.mark.parametrize(
    "config",
    [
        {},
        {"value-compression": "no"},
        {"value-compression": "lz4"},
        ZSTD | {"value-compression-min-bytes": "4kb"},
    ],
)
def test_less_compression_is_withheld_if_the_data_would_not_fit(policy, config):
    world = Compressed(143, 400, policy)
    world.run(config=config)
    assert world.directives() == ["value-compression zstd"]
    assert (list(blockers(world)), world.condition("Stalled")) == (["MemoryTooSmall"], "True")


def test_the_limit_in_the_hint_lets_the_change_through():
    world = Compressed(143, 400)
    world.run(config={})
    limit = int(re.search(r"a memory limit of (\d+)Mi", world.status["blockers"][0]["hint"])[1])
    world.run(**memory(limit))
    assert (world.directives(), world.current_limits_mib(), list(blockers(world))) == ([], {limit}, [])


def test_too_little_more_memory_takes_effect_while_the_compression_stays():
    world = Compressed(143, 400)
    world.run(config={}, **memory(600))
    assert (world.directives(), world.current_limits_mib()) == (["value-compression zstd"], {600})


@pytest.mark.parametrize(("shard_mib", "saved_mib"), [(50, 100), (330, 0)])
def test_compression_ends_if_the_data_fits_or_does_not_grow(shard_mib, saved_mib):
    world = Compressed(shard_mib, saved_mib)
    world.run(config={})
    assert (world.directives(), list(blockers(world))) == ([], [])


def test_more_compression_needs_no_check():
    world = Compressed(143, None)
    world.run(config=ZSTD | {"value-compression-min-bytes": "256"})
    assert (len(world.directives()), list(blockers(world))) == (2, [])


def test_the_change_waits_for_a_scrape():
    world = Compressed(50, None)
    world.run(config={})
    assert (world.directives(), world.condition("Stalled")) == (["value-compression zstd"], "False")
    world.saved_mib = 100
    world.run()
    assert world.directives() == []


@pytest.mark.parametrize(("saved_mib", "directives"), [(400, ["value-compression zstd"]), (10, [])])
def test_a_recreated_cluster_loads_its_volumes_with_their_compression(saved_mib, directives):
    world = Compressed(143, saved_mib)
    world.recreate(config={}, reconciles=1)
    assert world.directives() == ["value-compression zstd"]
    world.run()
    assert (world.directives(), world.condition("Ready")) == (directives, "True")


def test_the_operator_knows_the_default_of_the_server():
    assert Config().value_compression_min_bytes == MIN_BYTES_DEFAULT
