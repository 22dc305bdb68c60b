"""What the loader makes of a file: the keyspace that commands would have made, in room made beforehand."""

from __future__ import annotations

from random import Random

import pytest

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.snapshot_cursor import bucket_items
from redoubt.data.storage.sizes import PACKED
from redoubt.persist.rdb.loader import DatasetLoader
from redoubt.persist.rdb.reader import RdbReader
from redoubt.persist.rdb.writer import RdbWriter

DUE_MS = 1_700_000_000_000


def file_of(count: int, claimed: int) -> bytes:
    """Write so many keys, each third with an expiry, behind a claim of how many there are."""
    writer = RdbWriter()
    writer.header([])
    writer.resize(0, claimed, 0)
    for number in range(count):
        writer.entry(b"key:%d" % number, b"value", DUE_MS if number % 3 == 0 else 0)
    writer.end()
    return writer.take()


def loaded(data: bytes, is_cluster: bool, drops_before_ms: int = 0) -> Keyspace:
    keyspace = Keyspace(0, Random(1), is_cluster)
    reader = RdbReader("test.rdb", DatasetLoader([keyspace], drops_before_ms))
    reader.feed(data)
    assert not reader.advance(1 << 30) and reader.is_done
    return keyspace


def sums(keyspace: Keyspace) -> list[int]:
    counted = [len(keyspace), keyspace.expiring_count, len(keyspace.buckets)]
    return [keyspace.key_bytes, keyspace.value_bytes, *counted]


@pytest.mark.parametrize("claimed", [0, 100, 1000, 5000])
@pytest.mark.parametrize("is_cluster", [False, True])
def test_a_loaded_keyspace_is_the_one_that_grew_key_by_key(claimed: int, is_cluster: bool) -> None:
    made, model = loaded(file_of(1000, claimed), is_cluster), Keyspace(0, Random(1), is_cluster)
    for number in range(1000):
        model.store(b"key:%d" % number, b"value")
        if number % 3 == 0:
            model.set_expire(b"key:%d" % number, DUE_MS)
    if claimed <= 1000 or is_cluster:
        assert sums(made) == sums(model)
        assert [sorted(bucket_items(each)) for each in made.buckets.all()] == [
            sorted(bucket_items(each)) for each in model.buckets.all()
        ]
    else:
        assert sums(made)[:4] == sums(model)[:4]
        assert sorted(made.all_keys()) == sorted(model.all_keys())


@pytest.mark.skipif(PACKED, reason="packed keys are no objects")
def test_a_key_and_its_expiry_share_one_object() -> None:
    for bucket in loaded(file_of(300, 300), False).buckets:
        names = {id(key) for key in bucket.values}
        assert all(id(key) in names for key in bucket.expiries)


def test_the_table_shrinks_after_a_load_of_mostly_expired_keys() -> None:
    keyspace = loaded(file_of(30, 30_000), False, DUE_MS + 1)
    assert len(keyspace) == 20
    assert len(keyspace.buckets) <= 2
    assert keyspace.buckets.all() == keyspace.tables[0].buckets  # type: ignore[union-attr]
