"""Operations on several fields or members: the kernel and its Python twin, compared with a plain dict."""

from __future__ import annotations

from contextlib import suppress

from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings import listpack
from redoubt.data.native.listpacks import listpack_batch
from tests.redoubt.data.native.listpacks.test_list_ops import ELEMENTS, MALFORMED
from tests.redoubt.twins import needs_kernels, twin_of

PAIRS = st.lists(st.tuples(ELEMENTS, ELEMENTS), max_size=6)
NAMES = st.lists(ELEMENTS, max_size=6)
LENGTHS_MAX = st.sampled_from([4, 64, 1 << 30])


def flat(pairs: list[tuple[bytes, bytes]]) -> list[bytes]:
    return [word for pair in pairs for word in pair]


@given(PAIRS, PAIRS, NAMES, LENGTHS_MAX, st.integers(0, 12))
def test_hash_operations_match_a_dict(
    old: list[tuple[bytes, bytes]],
    new: list[tuple[bytes, bytes]],
    names: list[bytes],
    length_max: int,
    fields_max: int,
) -> None:
    before, after = dict(old), dict(old + new)
    pack = listpack.build(flat(list(before.items())))
    fits = all(len(word) <= length_max for word in flat(new)) and len(after) <= max(fields_max, len(before))
    names += list(before)[::2]
    values = [before.get(name) for name in names]
    size = sum(len(value or b"") for value in values)
    for ops in (listpack_batch, twin_of(listpack_batch)):
        assert ops.build(flat(list(before.items()))) == pack
        assert (ops.column(pack, False), ops.column(pack, True)) == (list(before), list(before.values()))
        assert ops.pick(pack, [*range(len(before))][::-1] * 2, 2) == flat([*before.items()][::-1] * 2)
        expected = listpack.build(flat(list(after.items()))) if fits else None
        assert ops.put_fields(pack, flat(new), length_max, fields_max) == expected
        assert ops.values_of(pack, names, size) == values
        assert not size or ops.values_of(pack, names, size - 1) is None
        assert [ops.contains(pack, name, 2) for name in names] == [name in before for name in names]
        kept = [pair for pair in before.items() if pair[0] not in names]
        assert ops.without(pack, names, 2) == listpack.build(flat(kept))


@given(NAMES, NAMES, LENGTHS_MAX, st.integers(0, 12))
def test_set_operations_match_a_dict(
    old: list[bytes], new: list[bytes], length_max: int, members_max: int
) -> None:
    before, after = list(dict.fromkeys(old)), list(dict.fromkeys(old + new))
    pack = listpack.build(before)
    fits = all(len(member) <= length_max for member in new) and len(after) <= max(members_max, len(before))
    for ops in (listpack_batch, twin_of(listpack_batch)):
        assert ops.add_members(pack, new, length_max, members_max) == (
            listpack.build(after) if fits else None
        )
        assert ops.pick(pack, [*range(len(before))][::-1], 1) == before[::-1]
        assert ops.select(pack, after, True) == before
        assert ops.select(pack, after, False) == after[len(before) :]
        assert [ops.contains(pack, member, 1) for member in new] == [member in before for member in new]
        assert ops.without(pack, new, 1) == listpack.build([member for member in before if member not in new])


@needs_kernels
@given(MALFORMED, st.sampled_from([b"", b"0", b"1"]), st.integers(0, 9))
def test_a_malformed_listpack_yields_an_error_or_a_result_of_bounded_size(
    pack: bytes, name: bytes, index: int
) -> None:
    for edit in (
        lambda: listpack_batch.put_fields(pack, [name, b""], 64, 1 << 62),
        lambda: listpack_batch.add_members(pack, [name], 64, 1 << 62),
        lambda: listpack_batch.without(pack, [name], 1 + index % 2),
    ):
        with suppress(IndexError):
            assert len(edit()) <= len(pack) + 4
    for read in (
        lambda: listpack_batch.column(pack, True),
        lambda: listpack_batch.pick(pack, [index], 2),
        lambda: listpack_batch.values_of(pack, [name], 1 << 30),
    ):
        with suppress(IndexError):
            assert all(len(text or b"") <= len(pack) + 20 for text in read())
