"""Operations on intsets: the kernel and its Python twin, compared with a plain set and with each other."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings import intset
from redoubt.data.native.listpacks import intset_ops
from tests.redoubt.twins import needs_kernels, twin_of

EDGES = [sign * (1 << bits) + step for bits in (15, 31) for sign in (1, -1) for step in (-1, 0)]
NUMBERS = st.lists(
    st.integers(-3, 3) | st.sampled_from(EDGES) | st.integers(-(1 << 63), (1 << 63) - 1), max_size=8
)
OTHERS = [b"", b"x", b"01", b"-0", b"9223372036854775808"]


def texts(numbers: list[int]) -> list[bytes]:
    return [b"%d" % number for number in numbers]


@given(NUMBERS, NUMBERS, st.integers(0, 16))
def test_operations_match_a_set(old: list[int], new: list[int], members_max: int) -> None:
    before, after = sorted(set(old)), sorted({*old, *new})
    pack = intset.build(before)
    expected = intset.build(after) if len(after) <= max(members_max, len(before)) else None
    for ops in (intset_ops, twin_of(intset_ops)):
        assert ops.add_members(pack, texts(new), members_max) == expected
        assert [ops.add_members(pack, [*texts(new), other], 99) for other in OTHERS] == [None] * len(OTHERS)
        assert [ops.contains(pack, text) for text in texts(new)] == [number in old for number in new]
        assert ops.select(pack, texts(after) + OTHERS, True) == texts(before)
        assert ops.select(pack, texts(before) + OTHERS, False) == OTHERS
        assert ops.texts_at(pack, len(before) // 2, (len(before) + 1) // 2) == texts(
            before[len(before) // 2 :]
        )
        smaller = ops.without(pack, texts(new) + OTHERS)
        assert intset.is_valid(smaller) and smaller[0] == pack[0]
        assert intset.numbers(smaller) == [number for number in before if number not in new]


def test_an_intset_that_is_too_large_for_the_stack() -> None:
    numbers = list(range(0, 6000, 3))
    assert intset_ops.add_members(intset.build(numbers), [b"5000000000"], 9999) == intset.build(
        [*numbers, 5 * 10**9]
    )


@needs_kernels
def test_a_wrong_header_causes_no_read_outside_the_intset() -> None:
    overstated = b"\x02\x00\x00\x00\xff\xff\xff\x7f" + b"\x01\x00"
    assert intset_ops.select(overstated, [b"1", b"2"], True) == [b"1"]
    with pytest.raises(IndexError):
        intset_ops.texts_at(overstated, 0, 2)
    with pytest.raises(IndexError):
        intset_ops.contains(b"\x03" + overstated[1:], b"1")
