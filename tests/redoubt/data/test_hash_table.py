"""The table of small dicts: splitting, merging, and a SCAN that misses nothing."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.storage.hash_table import KEYS_PER_BUCKET, RESERVED_AT_ONCE, SCAN_POSITIONS, Table


def grow(table: Table, first: int, past: int) -> None:
    """Add the keys of these numbers as the keyspace does."""
    for number in range(first, past):
        key = b"%d" % number
        table.bucket_of(key).values[key] = number
        table.key_count += 1
        if table.wants_split():
            table.split()


def shrink(table: Table, first: int, past: int) -> None:
    for number in range(first, past):
        key = b"%d" % number
        del table.bucket_of(key).values[key]
        table.key_count -= 1
        if table.wants_merge():
            table.merge()


def test_every_key_is_found_while_the_directory_grows_and_shrinks() -> None:
    table = Table()
    for count in range(0, 3000, 100):
        grow(table, count, count + 100)
        assert all(
            table.bucket_of(b"%d" % number).values[b"%d" % number] == number for number in range(count)
        )
    for count in range(0, 3000, 100):
        shrink(table, count, count + 100)
        for number in range(count + 100, 3000):
            assert table.bucket_of(b"%d" % number).values[b"%d" % number] == number
    assert table.key_count == 0
    assert len(table.buckets) == 1
    assert table.mask == 0


def test_one_insert_splits_at_most_one_bucket() -> None:
    table = Table()
    for number in range(5000):
        before = len(table.buckets)
        grow(table, number, number + 1)
        assert len(table.buckets) - before <= 1
    assert len(table.buckets) == -(-5000 // KEYS_PER_BUCKET)


def test_a_split_keeps_the_key_order_expiry_times_and_stamps() -> None:
    table = Table()
    grow(table, 0, KEYS_PER_BUCKET)
    bucket = table.buckets[0]
    for key in bucket.values:
        bucket.writable_expiries()[key] = 5
        bucket.writable_stamps()[key] = 6
    order = list(bucket.values)
    table.split()
    for part in table.buckets:
        assert list(part.values) == [key for key in order if key in part.values]
        assert set(part.expiries) == set(part.values) == set(part.stamps)
    assert sum(len(part.values) for part in table.buckets) == KEYS_PER_BUCKET


def test_a_merge_undoes_a_split() -> None:
    table = Table()
    grow(table, 0, 200)
    keys = {key for bucket in table.buckets for key in bucket.values}
    while len(table.buckets) > 1:
        table.merge()
    assert set(table.buckets[0].values) == keys
    assert table.buckets[0].depth == 0


@given(st.lists(st.integers(-400, 400), max_size=15), st.integers(0, 500), st.integers(40, 400))
def test_scan_returns_each_stable_key_once_while_the_table_resizes(
    swings: list[int], staying: int, count: int
) -> None:
    table = Table()
    for number in range(staying):
        key = b"stays:%d" % number
        table.bucket_of(key).values[key] = number
        table.key_count += 1
        if table.wants_split():
            table.split()
    others = 0
    found: list[bytes] = []
    cursor = table.scan(0, count, found)
    step = 0
    while cursor:
        if step < len(swings):  # the table grows or shrinks between two calls
            target = max(0, others + swings[step] * 3)
            if target > others:
                grow(table, others, target)
            else:
                shrink(table, target, others)
            others = target
        step += 1
        cursor = table.scan(cursor, count + step, found)
    assert sorted(key for key in found if key.startswith(b"stays")) == sorted(
        b"stays:%d" % number for number in range(staying)
    )


@pytest.mark.parametrize("count", [7, 10_000])
def test_scan_returns_each_key_once_while_buckets_are_reordered(count: int) -> None:
    table = Table()
    grow(table, 0, 1000)
    found: list[bytes] = []
    cursor = table.scan(0, count, found)
    while cursor:
        for bucket in table.buckets:  # A key moves within its bucket when it gets a TTL.
            for key in list(bucket.values)[::3]:
                bucket.values[key] = bucket.values.pop(key, None)
        cursor = table.scan(cursor, count, found)
    assert sorted(found) == sorted(b"%d" % number for number in range(1000))


@pytest.mark.parametrize("cursor", [1, 12345, 2**32 - 1, 2**32, 2**64 - 1])
def test_any_number_is_a_cursor(cursor: int) -> None:
    table = Table()
    grow(table, 0, 300)
    assert 0 <= table.scan(cursor, 10, []) < SCAN_POSITIONS


def test_a_scan_that_asks_for_other_counts_each_time_returns_each_key_once() -> None:
    table = Table()
    grow(table, 0, 1000)
    found: list[bytes] = []
    cursor = table.scan(0, 5, found)
    counts = [300, 20, 7, 90, 1, 60]
    while cursor:
        counts.append(counts.pop(0))
        cursor = table.scan(cursor, counts[0], found)
    assert sorted(found) == sorted(b"%d" % number for number in range(1000))


def shape(table: Table) -> tuple[int, list[tuple[int, list[bytes]]]]:
    """Return everything by which keys are found, and their order."""
    return table.mask, [(bucket.depth, list(bucket.values)) for bucket in table.buckets]


@given(st.integers(0, 20 * KEYS_PER_BUCKET))
def test_a_table_reserved_for_its_keys_is_the_one_that_grew(count: int) -> None:
    grown, reserved = Table(), Table()
    reserved.reserve(count)
    buckets = len(reserved.buckets)
    grow(grown, 0, count)
    grow(reserved, 0, count)
    assert shape(reserved) == shape(grown)
    assert len(reserved.buckets) == buckets


def test_a_huge_reservation_is_capped() -> None:
    table = Table()
    table.reserve(1 << 62)
    assert len(table.buckets) == 1 + RESERVED_AT_ONCE


def test_the_order_of_a_scan_does_not_depend_on_the_count() -> None:
    table = Table()
    grow(table, 0, 1000)

    def scanned(count: int) -> list[bytes]:
        found: list[bytes] = []
        cursor = table.scan(0, count, found)
        while cursor:
            cursor = table.scan(cursor, count, found)
        return found

    assert scanned(1) == scanned(10) == scanned(10_000)


def test_a_compact_table_grows_into_the_same_table() -> None:
    usual, compact = Table(), Table(is_compact=True)
    for first in (0, KEYS_PER_BUCKET):
        assert isinstance(compact.directory, list) is False
        grow(usual, first, first + KEYS_PER_BUCKET)
        grow(compact, first, first + KEYS_PER_BUCKET)
        assert shape(compact) == shape(usual)
    assert compact.bucket_count() == 2


@pytest.mark.parametrize("count", [4096, 4200, 6000])
def test_a_reserved_table_ends_up_about_as_small_as_a_grown_table(count: int) -> None:
    grown, reserved = Table(), Table()
    grow(grown, 0, count)
    for first in range(0, count, RESERVED_AT_ONCE):
        reserved.reserve(count)
        grow(reserved, first, min(first + RESERVED_AT_ONCE, count))
    assert [set(one.values) for one in reserved.buckets] == [set(one.values) for one in grown.buckets]
    sizes = [sum(one.values.__sizeof__() for one in table.buckets) for table in (reserved, grown)]
    assert sizes[0] < 1.05 * sizes[1]
