"""The list of all buckets, whatever has been joined to it and how much of that has settled."""

from __future__ import annotations

from random import Random

import pytest

from redoubt.data.keyspace.bucket_list import BUCKETS_PER_MERGE, BucketList
from redoubt.data.storage.hash_table import Bucket


def filled(count: int) -> BucketList:
    buckets = BucketList()
    for _ in range(count):
        buckets.add(Bucket(0))
    return buckets


@pytest.mark.parametrize("seed", range(5))
def test_each_bucket_has_one_place_until_it_is_removed(seed: int) -> None:
    random, buckets, expected = Random(seed), BucketList(), []
    for _ in range(400):
        step = random.choices(["add", "remove", "join", "merge"], [2, 12, 2, 1])[0]
        if step == "add":
            expected.append(Bucket(0))
            buckets.add(expected[-1])
        elif step == "remove" and expected:
            buckets.remove(expected.pop(random.randrange(len(expected))))
        elif step == "join":
            other = filled(random.randrange(12))
            expected += other.all()
            buckets.join(other)
        elif step == "merge" and buckets.joined:
            buckets.merge_joined()
        assert [buckets[place] for place in range(len(buckets))] == buckets.all()
        assert sorted(map(id, buckets.all())) == sorted(map(id, expected))
        assert all(buckets.joined)


def test_joined_buckets_settle_in_slices() -> None:
    buckets = filled(3)
    buckets.join(filled(BUCKETS_PER_MERGE + 5))
    buckets.merge_joined()
    assert [len(part) for part in buckets.parts()] == [BUCKETS_PER_MERGE + 3, 5]
    buckets.merge_joined()
    assert not buckets.joined
    assert [bucket.list_index for bucket in buckets.all()] == list(range(BUCKETS_PER_MERGE + 8))
