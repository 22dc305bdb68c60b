"""Operations on list chunks: the kernel and its Python twin, compared with a plain list."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings import listpack
from redoubt.data.encodings.listpack import build
from redoubt.data.native.listpacks import list_ops
from tests.redoubt.data.native.listpacks.test_listpack_ops import LONG_TEXTS
from tests.redoubt.twins import needs_kernels, twin_of

ELEMENTS = st.one_of(st.sampled_from([b"", b"a", b"7", b"-5000"]), LONG_TEXTS)
# A correct frame around arbitrary entries and an arbitrary count, as shallow validation accepts.
MALFORMED = st.builds(
    listpack.assemble, st.binary(max_size=24), st.integers(0, 9) | st.just(listpack.COUNT_UNKNOWN)
)


@given(st.lists(st.tuples(st.lists(ELEMENTS, max_size=4), st.integers(0, 3), st.booleans(), st.booleans())))
def test_changes_at_the_ends_leave_a_shared_chunk_alone(
    steps: list[tuple[list[bytes], int, bool, bool]],
) -> None:
    for ops in (list_ops, twin_of(list_ops)):
        chunks, model, shared = [b"spare", build([])], list[bytes](), []
        for texts, removed, is_first, is_shared in steps[:12]:
            if is_shared:
                shared.append((chunks[1], build(model)))
            size = len(build(model + texts))
            if len(texts) == 1:
                assert not ops.push(chunks, 1, texts[0], is_first, size - 1)
                assert ops.push(chunks, 1, texts[0], is_first, size)
            elif texts:
                assert ops.push_many(chunks, 1, texts, 0, is_first, size, 1) == 1
                assert ops.push_many(chunks, 1, texts, 1, is_first, size - 1, 9) == len(texts) - 2
                assert ops.push_many(chunks, 1, texts, len(texts) - 1, is_first, size, 9) == 1
            model = texts[::-1] + model if is_first else model + texts
            if removed == 1 and model:
                assert ops.pop(chunks, 1, not is_first) == model.pop(-1 if is_first else 0)
            elif removed <= len(model):
                ops.cut(chunks, 1, removed, is_first)
                model = model[removed:] if is_first else model[: len(model) - removed]
            assert chunks == [b"spare", build(model)]
        assert [chunk for chunk, _ in shared] == [content for _, content in shared]


@given(st.lists(ELEMENTS, min_size=1, max_size=12), ELEMENTS, st.data())
def test_reads_and_edits_at_any_index_match_a_plain_list(
    texts: list[bytes], text: bytes, data: st.DataObject
) -> None:
    pack = build(texts)
    index = data.draw(st.integers(0, len(texts) - 1))
    count = data.draw(st.integers(0, len(texts) - index))
    removed = sorted(data.draw(st.sets(st.integers(0, len(texts) - 1))))
    looked_max, found_max = data.draw(st.integers(0, 13)), data.draw(st.integers(0, 3))
    for ops in (list_ops, twin_of(list_ops)):
        assert ops.text_at(pack, index) == texts[index]
        assert ops.texts_at(pack, index, count) == texts[index : index + count]
        assert ops.with_text(pack, index, text, True) == build([*texts[:index], text, *texts[index + 1 :]])
        for at in (index, len(texts)):
            assert ops.with_text(pack, at, text, False) == build([*texts[:at], text, *texts[at:]])
        assert ops.without_indexes(pack, removed) == build(
            [one for at, one in enumerate(texts) if at not in removed]
        )
        for wanted in (text, texts[index]):
            for order in (range(len(texts)), range(len(texts) - 1, -1, -1)):
                expected = [at for at in order[:looked_max] if texts[at] == wanted][:found_max]
                assert ops.matches(pack, wanted, order.step == 1, looked_max, found_max) == expected


def test_a_chunk_with_more_elements_than_its_header_can_count() -> None:
    for ops in (list_ops, twin_of(list_ops)):
        chunks = [listpack.assemble(listpack.encode(b"0") * 65534, 65534)]
        assert ops.push_many(chunks, 0, [b"a", b"b"], 0, False, 1 << 20, 2) == 2
        assert ops.text_at(chunks[0], 65535) == b"b"
        ops.cut(chunks, 0, 3, False)
        assert chunks == [listpack.assemble(listpack.encode(b"0") * 65533, 65533)]


@needs_kernels
@given(MALFORMED, st.integers(0, 9), st.booleans())
def test_a_malformed_chunk_yields_an_error_or_data_from_within_the_chunk(
    pack: bytes, index: int, is_first: bool
) -> None:
    for read in (
        lambda: list_ops.pop([pack], 0, is_first),
        lambda: list_ops.text_at(pack, index),
        lambda: max(list_ops.texts_at(pack, index, 2), key=len),
        lambda: list_ops.with_text(pack, index, b"", is_first),
        lambda: list_ops.without_indexes(pack, [index, index + 1]),
    ):
        with suppress(IndexError):
            assert len(read()) <= max(len(pack) + 2, len(b"%d" % -(1 << 63)))
    chunks = [pack]
    with suppress(IndexError):
        list_ops.matches(pack, b"a", is_first, 9, 9)
        list_ops.cut(chunks, 0, index, is_first)
    assert chunks[0][listpack.FIRST : -1] in pack


@needs_kernels
@pytest.mark.parametrize("encoding", range(0xF5, 0x100))
def test_an_undefined_encoding_is_not_decoded_as_a_wide_integer(encoding: int) -> None:
    size = encoding - 0xF1 + 3  # This continues the sizes of the 16-, 24- and 32-bit encodings.
    pack = listpack.assemble(bytes([encoding]).ljust(size, b"A") + bytes([size]), 1)
    with pytest.raises(IndexError):
        list_ops.text_at(pack, 0)
    with pytest.raises(IndexError):
        list_ops.pop([pack], 0, False)
