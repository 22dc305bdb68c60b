"""Prefetching changes nothing, whatever the tables hold."""

from __future__ import annotations

import sys
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.native.buckets import prefetch
from redoubt.data.native.buckets.prefetch import PREFETCH_MIN_TABLE_KEYS, prefetch_commands, prefetch_keys
from redoubt.data.storage.limits import Limits
from redoubt.data.types.sorted_set import sorted_set_of
from tests.redoubt.twins import needs_kernels, twin_of


@pytest.mark.parametrize("is_cluster", [False, True])
@pytest.mark.parametrize("count", [0, 1, 700])
def test_prefetching_changes_no_key(is_cluster: bool, count: int) -> None:
    keyspace = Keyspace(0, Random(1), is_cluster)
    values = [b"short", b"long" * 100, 7, sorted_set_of([(b"m" * 300, 1.0)], Limits())]
    stored = {b"%d" % number + b"k" * (number % 300): values[number % 4] for number in range(count)}
    for key, value in stored.items():
        keyspace.set(key, value)
    words = [b"", b"absent", *stored]
    for first in range(0, len(words) + 20, 20):
        prefetch_keys(keyspace.tables, words, first, 2)
        for place in (1, 2, -1):
            commands = [[], [b"PING"], *([b"GET", word] for word in words[first:])]
            prefetch_commands(keyspace.tables, commands, place)
    assert {key: keyspace.get(key) for key in keyspace.all_keys()} == stored


def test_a_sorted_set_that_is_worth_it_is_popped_in_order_from_both_ends() -> None:
    pairs = [(b"%05d" % number, float(number // 3)) for number in range(PREFETCH_MIN_TABLE_KEYS + 1000)]
    value = sorted_set_of(Random(1).sample(pairs, len(pairs)), Limits())
    assert [value.pop(True) for _ in range(600)] == pairs[:600]
    assert [value.pop(False) for _ in range(600)] == pairs[:-601:-1]
    assert [value.rank_of(member) for member, _ in pairs[600:-600]] == list(range(value.count()))


@needs_kernels
@settings(max_examples=40)
@given(
    st.booleans(),
    st.sampled_from([0, 1, 64, 65, 200]),
    st.lists(st.tuples(st.integers(0, 250), st.sampled_from([0, 255, 256])), max_size=8),
    st.sampled_from([1, 4, 5, 33]),
    st.integers(0, 3),
    st.integers(1, 3),
)
def test_the_kernel_changes_as_little_as_its_twin(is_cluster, count, names, repeats, first, step) -> None:
    twin = twin_of(prefetch)
    assert (prefetch.KEYS_MAX, prefetch.PREFETCH_MIN_TABLE_KEYS) == (
        twin.KEYS_MAX,
        twin.PREFETCH_MIN_TABLE_KEYS,
    )
    keyspace = Keyspace(0, Random(1), is_cluster)
    values = [b"short", b"long" * 100, 7, sorted_set_of([(b"m" * 300, 1.0)], Limits())]
    for number in range(count):
        keyspace.set(b"{a}%d" % number, values[number % 4])
    words = [(b"{a}%d" % number).ljust(length) for number, length in names] * repeats + [b"", b"other slot"]
    commands = [[], *([b"SET", word, word][: 1 + at % 3] for at, word in enumerate(words))]
    buckets = [bucket for table in keyspace.tables if table is not None for bucket in table.buckets]
    counted = [values[1], values[3], *words[:-2], *buckets, *(bucket.values for bucket in buckets)]

    def observe() -> object:
        """Return the entries in LRU order, the arguments and the reference counts."""
        return (
            repr([bucket.values.items() for bucket in buckets]),
            repr(commands),
            [*map(sys.getrefcount, counted)],
        )

    before = observe()
    for module in (twin, prefetch):
        assert module.prefetch_keys(keyspace.tables, words, first, step) is None
        assert module.prefetch_commands(keyspace.tables, commands, first - 1) is None
        assert observe() == before
