"""Listpacks against a plain list of texts, at every boundary of their encodings."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings import listpack
from redoubt.data.native.listpacks import listpack_ops

POWERS = [7, 12, 15, 23, 31, 63]
EDGES = [0, 1, -1, *(sign * 2**power + add for power in POWERS for sign in (1, -1) for add in (-1, 0, 1))]
LENGTHS = [0, 1, 62, 63, 64, 124, 125, 126, 127, 4093, 4094, 4095, 4096, 4100, *range(16370, 16385)]
NOT_CANONICAL = [b"01", b"-0", b"+1", b" 1", b"1 ", b"1.0", b"99999999999999999999", b"-"]

TEXTS = st.one_of(
    st.sampled_from(EDGES).map(lambda number: b"%d" % number),
    st.integers(-(2**63), 2**63 - 1).map(lambda number: b"%d" % number),
    st.binary(max_size=80),
    st.sampled_from(NOT_CANONICAL),
)


@pytest.mark.parametrize("text", [b"%d" % number for number in EDGES] + NOT_CANONICAL)
def test_a_text_comes_back_as_it_was(text: bytes) -> None:
    pack = listpack.build([b"before", text, b"after"])
    assert listpack_ops.texts(pack) == [b"before", text, b"after"]
    assert listpack.is_valid(pack)


@pytest.mark.parametrize("length", LENGTHS)
def test_a_text_of_any_length_can_be_walked_over_both_ways(length: int) -> None:
    pack = listpack.build([b"a", b"x" * length, b"b"])
    assert listpack.is_valid(pack)
    second = listpack.next_entry(pack, listpack.FIRST)
    third = listpack.next_entry(pack, second)
    assert listpack.text_at(pack, third) == b"b"
    assert listpack.previous_entry(pack, third) == second
    assert listpack.previous_entry(pack, second) == listpack.FIRST


def test_a_listpack_has_the_redis_encoding() -> None:
    assert listpack.build([]) == listpack.EMPTY
    packed = "12000000 0400 816102 0501 dfff02 c12c02 ff"
    assert listpack.build([b"a", b"5", b"-1", b"300"]) == bytes.fromhex(packed)


@given(st.lists(TEXTS, max_size=30))
def test_a_pack_is_the_list_of_its_texts(texts: list[bytes]) -> None:
    pack = listpack.build(texts)
    assert listpack.is_valid(pack)
    assert listpack_ops.texts(pack) == texts
    assert listpack.length(pack) == len(texts)
    at = listpack.FIRST
    for index, text in enumerate(texts):
        assert listpack.at_index(pack, index) == at
        assert listpack.text_at(pack, at) == text
        at = listpack.next_entry(pack, at)
    assert pack[at] == listpack.END


def test_more_entries_than_the_header_can_count_are_counted() -> None:
    pack = listpack.build([b"1"] * 70_000)
    assert listpack.length(pack) == 70_000
    assert listpack.is_valid(pack)


@given(st.lists(TEXTS, min_size=1, max_size=6), st.data())
def test_a_damaged_pack_is_not_sound_or_harmless(texts: list[bytes], data: st.DataObject) -> None:
    pack = bytearray(listpack.build(texts))
    place = data.draw(st.integers(0, len(pack) - 1))
    pack[place] ^= data.draw(st.integers(1, 255))
    if listpack.is_valid(bytes(pack)):  # then only a content has changed
        listpack_ops.texts(bytes(pack))
    for cut in range(len(pack)):
        assert not listpack.is_valid(bytes(pack[:cut]))
