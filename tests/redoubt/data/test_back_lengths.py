"""Both forms of a back length are read, and a list keeps each disputed element in its own chunk."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.data.encodings import listpack
from redoubt.data.encodings.back_lengths import has_disputed_entry, in_long_form, in_short_form
from redoubt.data.encodings.list_chunk import plain
from redoubt.data.native.listpacks import listpack_ops
from redoubt.data.storage.limits import Limits
from redoubt.data.types.list import TextList
from redoubt.persist.rdb.payload import dump, read_value, source_of
from tests.effort import effort

DISPUTED = b"x" * 16378
# The head and the back lengths of a disputed entry, as data.
DECOY = b"\xf0\xfa\x3f\x00\x00" + DISPUTED + b"\x7f\xff\x00\xff\xff"
TEXTS = st.sampled_from([b"a", b"7", b"y" * 200, DISPUTED, DISPUTED[1:], DISPUTED + b"x", DECOY])


def short_pack(texts: list[bytes]) -> bytes:
    entries = [
        b"\xf0\xfa\x3f\x00\x00" + text + b"\x7f\xff" if text == DISPUTED else listpack.encode(text)
        for text in texts
    ]
    return listpack.assemble(b"".join(entries), len(texts))


@given(st.lists(TEXTS, max_size=6), st.sampled_from([0, 1000]))
@settings(max_examples=effort(test=40, proof=2000))
def test_each_form_converts_to_the_other(texts: list[bytes], padding: int) -> None:
    texts += [b"1"] * padding
    long, short = listpack.build(texts), short_pack(texts)
    assert (in_long_form(short), in_long_form(long), in_short_form(long)) == (long, long, short)
    assert has_disputed_entry(long) == has_disputed_entry(short) == (DISPUTED in texts)


@pytest.mark.parametrize(("length", "short"), [(16378, b"\x7f\xff"), (2097146, b"\x7f\xff\xff")])
def test_a_listpack_can_have_both_forms(length: int, short: bytes) -> None:
    text = b"x" * length
    entry = b"\xf0" + length.to_bytes(4, "little") + text + short
    assert in_long_form(listpack.assemble(entry + listpack.encode(text) + entry, 3)) == listpack.build(
        [text] * 3
    )


@pytest.mark.parametrize("at", [0, 4, 6, 7, 9, 10, 11, 13, -7, -6, -5, -4, -2, -1])
def test_a_damaged_listpack_is_refused_or_has_the_same_elements(at: int) -> None:
    texts = [b"a", DISPUTED, b"b"]
    pack = bytearray(short_pack(texts))
    pack[at] ^= 0x40
    converted = in_long_form(bytes(pack))
    assert not listpack.is_valid(converted) or len(listpack_ops.texts(converted)[1]) == len(DISPUTED)
    assert not listpack.is_valid(in_long_form(short_pack(texts)[: at - 1]))


STEPS = st.tuples(
    st.sampled_from(["push", "push_many", "put", "insert", "chunk"]), st.booleans(), TEXTS, TEXTS
)


@given(st.lists(STEPS, min_size=1, max_size=12), st.sampled_from([8192, 16384, 65536]), st.integers(0, 1))
@settings(max_examples=effort(test=60, proof=5000))
def test_no_listpack_of_a_dumped_list_has_a_disputed_entry(
    steps: list[tuple[str, bool, bytes, bytes]], chunk_bytes: int, depth: int
) -> None:
    limits = Limits()
    limits.list_bytes, limits.list_depth = chunk_bytes, depth
    value, model = TextList(listpack.build([b"a"])), [b"a"]
    for name, flag, text, other in steps:
        if name == "push":
            value.push(text, flag, limits)
            model.insert(0 if flag else len(model), text)
        elif name == "push_many":
            value.push_many([text, other], flag, limits)
            model = [other, text, *model] if flag else [*model, text, other]
        elif name == "put":
            value.put(len(model) // 2, text, limits)
            model[len(model) // 2] = text
        elif name == "insert":
            value.insert_beside(other, text, flag, limits)
            with suppress(ValueError):
                model.insert(model.index(other) + (not flag), text)
        else:
            value.take_chunk(listpack.build([text, other, text]), 3, limits)
            model += [text, other, text]
    assert [listpack.length(plain(chunk)) for chunk in value.chunks] == value.counts
    source = source_of(dump(value))
    restored = read_value(source)
    assert isinstance(restored, TextList)
    assert (restored.slice(0, restored.total), source.has_disputed_entry) == (model, False)
