"""The miniature caches: the kernel agrees with its twin, and both predict an exact LRU cache."""

from __future__ import annotations

import sys
from collections import OrderedDict
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.data.native.buckets import miniatures
from redoubt.data.native.buckets.ranks import RANK_RECENCY
from redoubt.statistics.hit_ratio_curve import FACTORS
from tests.redoubt.data.native.buckets.test_policy import policy_of
from tests.redoubt.twins import needs_kernels, twin_of


def random_history(module, seed: int, rank: int, is_volatile: bool) -> list[object]:
    random, policy = Random(seed), policy_of(rank)
    policy.is_volatile, policy.samples, policy.unix_offset_ms = is_volatile, 3, -5000
    caches = module.Miniatures(policy, 1.0, random.choice([20, 70]))
    caches.set_limits([1000 * factor for factor in FACTORS], 7.5)
    identities = [random.getrandbits(48) << 16 | random.getrandbits(1) for _ in range(90)]
    caches.missed_keys = []
    seen: list[object] = [caches.missed_keys]
    for _ in range(600):
        policy.now_ms += random.choice([0, 10, 700])
        identity, step = random.choice(identities), random.random()
        size, due_ms = random.choice([1, 30, 400]), random.choice([0, policy.now_ms + 20_000, 2**63 - 1])
        if not caches.samples(identity):
            caches.sweep(5)
        elif step < 0.5:
            seen.append(caches.access(identity, *(random.random() < 0.7 for _ in range(3))))
            caches.name_miss(b"k" * size)
        elif step < 0.9:
            caches.write(identity, size, due_ms, step < 0.7)
        elif step < 0.92:
            caches.replaced(identity)
            seen.append((caches.held_bytes(), caches.grown_share()))
        elif step < 0.95:
            caches.adopt(identity, size, due_ms, policy.now_ms - 90_000, 9)
        elif step < 0.998:
            caches.delete(identity)
        else:
            caches.flush(1)
            caches.lower_rate(0.6)
        seen.append((caches.take_misses(), caches.count, caches.rate(), caches.last_cause))
    return seen


@needs_kernels
@settings(max_examples=40)
@given(st.integers(0, 2**32), st.integers(1, 4), st.booleans())
def test_the_kernel_agrees_with_its_twin(seed: int, rank: int, is_volatile: bool) -> None:
    expected = random_history(twin_of(miniatures), seed, rank, is_volatile)
    assert random_history(miniatures, seed, rank, is_volatile) == expected


@needs_kernels
def test_the_miniatures_take_less_than_a_mebibyte() -> None:
    caches = miniatures.Miniatures(policy_of(RANK_RECENCY), 1.0, miniatures.RECORDS_MAX)
    assert 64 * miniatures.RECORDS_MAX < sys.getsizeof(caches) < 950 * 1024


def exact_hits(trace: list[int], limit: float) -> list[bool]:
    held: OrderedDict[int, None] = OrderedDict()
    hits, used = [], 0
    for identity in trace:
        hits.append(identity in held)
        used += 0 if hits[-1] else identity % 200
        held[identity] = None
        held.move_to_end(identity)
        while used > limit:
            used -= held.popitem(last=False)[0] % 200
    return hits


def test_a_sample_of_the_keys_predicts_exact_caches_with_mixed_sizes() -> None:
    random, policy = Random(1), policy_of(RANK_RECENCY)
    policy.samples = 10
    identities = [random.getrandbits(64) for _ in range(8000)]
    trace = [identities[int(8000 * random.random() ** 3)] for _ in range(30_000)]
    caches = miniatures.Miniatures(policy, 1.0, 2000)
    caches.set_limits([100_000 * factor for factor in FACTORS], 0.0)
    for identity, is_hit in zip(trace, exact_hits(trace, 100_000), strict=True):
        policy.now_ms += 10
        if caches.samples(identity) and not (caches.access(identity, is_hit, True, True) and is_hit):
            caches.write(identity, identity % 200, 0, False)
    assert caches.rate() < 0.5
    expected = [exact_hits(trace, 100_000 * factor).count(False) for factor in FACTORS]
    assert caches.take_misses()[: len(FACTORS)] == pytest.approx(expected, abs=0.02 * len(trace))
