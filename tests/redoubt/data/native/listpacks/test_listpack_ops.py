"""Listpack operations: the kernel and its Python twin, compared with a model and with each other."""

from __future__ import annotations

from types import ModuleType

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings import listpack
from redoubt.data.native.listpacks import listpack_ops
from redoubt.data.native.sorted_sets import packed_scores
from tests.redoubt.data.test_listpack import LENGTHS, TEXTS
from tests.redoubt.twins import is_compiled, needs_kernels, twin_of

LONG_TEXTS = st.one_of(TEXTS, st.sampled_from(LENGTHS).map(lambda length: b"x" * length))

FORMS = [listpack_ops, twin_of(listpack_ops)]
both_forms = pytest.mark.parametrize("packs", FORMS, ids=["built", "plain"])


def test_the_python_twin_is_available_in_every_build() -> None:
    assert not is_compiled(FORMS[1])


@both_forms
@given(st.lists(TEXTS, max_size=20), TEXTS, st.sampled_from([1, 2]))
def test_find_returns_the_first_entry_that_is_the_text(
    packs: ModuleType, texts: list[bytes], text: bytes, step: int
) -> None:
    pack = listpack.build(texts)
    wanted = next((index for index in range(0, len(texts), step) if texts[index] == text), -1)
    assert packs.find(pack, text, step) == (listpack.at_index(pack, wanted) if wanted >= 0 else -1)


@both_forms
def test_find_is_not_fooled_by_an_entry_inside_another(packs: ModuleType) -> None:
    inner = listpack.encode(b"ab")
    pack = listpack.build([b"xx" + inner + b"yy", b"1", inner, b"2", b"ab", b"3"])
    assert packs.find(pack, b"ab", 1) == listpack.at_index(pack, 4)
    assert packs.find(pack, b"ab", 2) == listpack.at_index(pack, 4)
    assert packs.find(pack, inner, 2) == listpack.at_index(pack, 2)
    assert packs.find(pack, b"3", 2) == -1


@both_forms
@given(st.lists(TEXTS, max_size=12), st.lists(TEXTS, max_size=3), st.data())
def test_splice_replaces_a_range_of_entries(
    packs: ModuleType, texts: list[bytes], new: list[bytes], data: st.DataObject
) -> None:
    first = data.draw(st.integers(0, len(texts)))
    past = data.draw(st.integers(first, len(texts)))
    pack = listpack.build(texts)
    entries = b"".join(listpack.encode(text) for text in new)
    expected = texts[:first] + new + texts[past:]
    at, end = listpack.at_index(pack, first), listpack.at_index(pack, past)
    assert packs.splice(pack, at, end, entries, len(expected)) == listpack.build(expected)


@both_forms
@given(st.lists(LONG_TEXTS, max_size=20), st.data())
def test_texts_can_be_read_from_anywhere_and_popped(
    packs: ModuleType, texts: list[bytes], data: st.DataObject
) -> None:
    pack = listpack.build(texts)
    first = data.draw(st.integers(0, len(texts)))
    count = data.draw(st.integers(0, len(texts) + 1))
    assert packs.texts_from(pack, listpack.at_index(pack, first), count) == texts[first : first + count]
    assert packs.texts(pack) == texts
    if texts:
        place = data.draw(st.integers(0, len(texts) - 1))
        assert packs.pop_at(pack, place) == (texts[place], listpack.build(texts[:place] + texts[place + 1 :]))


@both_forms
@given(st.lists(st.tuples(LONG_TEXTS, LONG_TEXTS), max_size=12))
def test_fields_and_members_keep_the_order_of_their_coming(
    packs: ModuleType, pairs: list[tuple[bytes, bytes]]
) -> None:
    fields: dict[bytes, bytes] = {}
    members: list[bytes] = []
    hashed = packed = listpack.EMPTY
    for name, value in pairs:
        assert packs.field(hashed, name) == fields.get(name)
        is_new, hashed = packs.put_field(hashed, name, value)
        assert is_new == (name not in fields)
        fields[name] = value
        assert hashed == listpack.build([text for pair in fields.items() for text in pair])
        changed = packs.add_member(packed, name)
        assert (changed is None) == (name in members)
        if changed is not None:
            members.append(name)
            packed = changed
        assert packed == listpack.build(members)


@pytest.mark.skipif(not is_compiled(listpack_ops), reason="interpreted, Python itself checks the bounds")
def test_a_pack_that_claims_more_than_it_has_is_an_error() -> None:
    pack = b"\x0b\x00\x00\x00\x04\x00" + b"\xf0\x01\x01\xf4" + b"\xff"
    with pytest.raises(IndexError):
        listpack_ops.texts(pack)
    with pytest.raises(IndexError):
        listpack_ops.pop_at(pack, 0)
    assert listpack_ops.find(pack, b"x", 1) == -1


@needs_kernels
@given(st.lists(st.tuples(LONG_TEXTS, LONG_TEXTS), max_size=10))
def test_the_kernel_and_its_twin_write_the_same_bytes(steps: list[tuple[bytes, bytes]]) -> None:
    twin = twin_of(listpack_ops)
    fields = members = listpack.EMPTY
    for name, value in steps:
        assert listpack_ops.put_field(fields, name, value) == twin.put_field(fields, name, value)
        assert listpack_ops.add_member(members, name) == twin.add_member(members, name)
        fields = twin.put_field(fields, name, value)[1]
        members = twin.add_member(members, name) or members


@both_forms
@pytest.mark.parametrize("count", [65532, 65534, 65536])
def test_the_entry_count_in_the_header_saturates(packs: ModuleType, count: int) -> None:
    pack = listpack.assemble(listpack.encode(b"0") * count, count)
    scored = packed_scores.put(pack, b"new", 1.0, count, 64)
    assert scored is not None
    for _, longer in (packs.put_field(pack, b"new", b"1"), scored):
        assert listpack.length(longer) == count + 2
