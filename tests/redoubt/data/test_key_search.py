"""The work of SCAN, KEYS and RANDOMKEY, and the keyspace's memory of the last bucket."""

from __future__ import annotations

from random import Random

import pytest

from redoubt.data.algorithms.glob import Glob
from redoubt.data.key_slot import key_slot
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.random_key import random_key
from redoubt.data.keyspace.scan import matching_portions, scan_keys
from redoubt.data.keyspace.slot_tables import absorb, delete_slot

TAGGED = sorted(b"{user}:%d" % number for number in range(25))


def filled(count: int, is_cluster: bool, random: Random | None = None) -> Keyspace:
    keyspace = Keyspace(0, random or Random(1), is_cluster)
    for number in range(count):
        keyspace.set(b"key:%d" % number, b"v")
    return keyspace


def scanned(keyspace: Keyspace, pattern: bytes) -> tuple[list[bytes], int]:
    """Return the keys of a whole iteration with COUNT 10, and the number of calls."""
    cursor, calls, found = 0, 0, []
    while cursor or not calls:
        cursor, keys = scan_keys(keyspace, cursor, 10, Glob(pattern))
        found += keys
        calls += 1
    return sorted(found), calls


@pytest.mark.parametrize("is_cluster", [False, True])
def test_count_limits_the_examined_keys_and_not_the_matching_keys(is_cluster: bool) -> None:
    keyspace = filled(495, is_cluster)
    expected = sorted(b"key:%d" % number for number in range(7, 495, 10))
    assert scanned(keyspace, b"*7") == (expected, 50)
    assert sorted(matching_keys(keyspace, Glob(b"*7"))) == expected


@pytest.mark.parametrize("others", [100, 1000])
def test_a_pattern_with_a_hash_tag_searches_only_its_slot(others: int) -> None:
    keyspace = filled(others, is_cluster=True)
    for key in TAGGED:
        keyspace.set(key, b"v")
    assert scanned(keyspace, b"{user}*") == (TAGGED, 3)
    assert scanned(keyspace, b"{nobody}*") == ([], 1)
    assert scanned(keyspace, b"key:7") == ([b"key:7"], 1)
    assert scanned(keyspace, b"{use?}*")[0] == TAGGED
    assert sorted(matching_keys(keyspace, Glob(b"{user}*"))) == TAGGED
    assert matching_keys(keyspace, Glob(b"{nobody}*")) == []


class CountingRandom(Random):
    draws = 0

    def random(self) -> float:
        self.draws += 1
        return super().random()


def test_a_random_key_takes_few_draws_if_each_slot_holds_few_keys() -> None:
    random = CountingRandom(1)
    keyspace = filled(500, True, random)
    assert all(random_key(keyspace) for _ in range(200))
    assert random.draws < 5 * 200


@pytest.mark.parametrize("is_cluster", [False, True])
def test_the_same_key_object_is_found_after_its_bucket_was_replaced(is_cluster: bool) -> None:
    key = b"{user}:0"
    keyspace, other = filled(0, is_cluster), filled(0, is_cluster)
    keyspace.set(key, b"first")
    other.set(key, b"second")
    keyspace.swap(other)
    assert (keyspace.get(key), other.get(key)) == (b"second", b"first")
    absorb(keyspace, other)
    assert (keyspace.get(key), other.get(key)) == (b"first", None)
    keyspace.reserve(10_000)
    assert keyspace.get(key) == b"first"
    keyspace.shrink_to_fit()
    assert keyspace.get(key) == b"first"
    if is_cluster:
        delete_slot(keyspace, key_slot(key))
    else:
        keyspace.flush()
    assert keyspace.get(key) is None


def matching_keys(keyspace, glob):
    return [key for portion in matching_portions(keyspace, glob, 10) for key in portion]
