"""The Bloom filter kernel, compared with its twin."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.native.probabilistic import bloom_ops
from tests.redoubt.twins import twin_of


@given(st.lists(st.binary(max_size=30), max_size=10), st.integers(1, 128), st.integers(1, 9))
def test_the_bits_match_the_twin(items: list[bytes], bit_count: int, hash_count: int) -> None:
    twin = twin_of(bloom_ops)
    ours, theirs = ([(bytearray(b"\x11"), 8, 1), (bytearray(16), bit_count, hash_count)] for _ in range(2))
    for item in items:
        assert bloom_ops.contains(ours, item) == twin.contains(theirs, item)
        assert bloom_ops.bits_of(ours[1], item) == twin.bits_of(theirs[1], item)
        bloom_ops.insert(ours, item)
        twin.insert(theirs, item)
        assert ours == theirs and bloom_ops.contains(ours, item)


@given(st.integers(0, 400_000), st.integers(0, 100_000), st.integers(0, 500_000))
def test_only_the_given_range_is_zeroed(size: int, first: int, past: int) -> None:
    buffer, expected = bloom_ops.zeroed(size), bytearray(b"x" * size)
    assert buffer.count(0) == len(buffer) == size
    buffer[:] = expected
    bloom_ops.clear(buffer, first, past)
    twin_of(bloom_ops).clear(expected, first, past)
    assert buffer == expected
