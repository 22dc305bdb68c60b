"""Catalogs merge in any order, and their encoding is stable."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.search.service.catalog import ALIAS, INDEX, TOMBSTONES_MAX, Catalog, Record, decode_records

RECORDS = st.builds(
    Record,
    st.integers(0, 1),
    st.sampled_from([INDEX, ALIAS, b"future"]),
    st.sampled_from([b"a", b"\r\n"]),
    st.just(b""),
    st.integers(1, 3),
    st.none() | st.lists(st.binary(max_size=2), max_size=2).map(tuple),
)
STORED = b"*7\r\n$1\r\n0\r\n$5\r\nalias\r\n$1\r\na\r\n$0\r\n\r\n$1\r\n7\r\n$1\r\n1\r\n$1\r\ni\r\n"


@given(st.lists(RECORDS), st.integers())
def test_the_order_of_records_does_not_matter(records: list[Record], seed: int) -> None:
    one, other = Catalog(), Catalog()
    one.merge(records)
    other.merge(Random(seed).sample(records * 2, len(records) * 2))
    assert set(decode_records(one.encode())) == set(other.records())
    assert (one.digest(), one.size_bytes) == (other.digest(), other.size_bytes)


def test_the_stored_format_is_read() -> None:
    assert decode_records(STORED) == [Record(0, ALIAS, b"a", b"", 7, (b"i",))]


@pytest.mark.parametrize("damaged", [STORED[:-1], STORED + b"x", b"*1\r\n$1\r\n0\r\n", b"*x\r\n"])
def test_damaged_records_are_refused(damaged: bytes) -> None:
    with pytest.raises(ValueError, match="damaged"):
        decode_records(damaged)


def test_only_the_latest_tombstones_are_kept() -> None:
    tombstones = [Record(0, INDEX, b"%d" % n, b"", 1, None) for n in range(TOMBSTONES_MAX + 5)]
    catalog = Catalog()
    catalog.merge(tombstones)
    assert catalog.records() == tombstones[5:]
    assert catalog.digest() == Catalog().digest()
