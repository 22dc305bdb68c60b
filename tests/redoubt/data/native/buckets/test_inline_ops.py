"""The in-place operations on inline collections, compared with the Python listpack and intset code.

The twin of this kernel always declines, so the model is the general path that a declined command takes.
"""

from __future__ import annotations

import sys
from typing import Any

from hypothesis import example, given
from hypothesis import strategies as st

from redoubt.data.encodings import intset, listpack
from redoubt.data.native.buckets import entries, inline_ops
from redoubt.data.native.listpacks import list_ops, listpack_ops
from redoubt.data.native.sorted_sets import packed_scores
from redoubt.data.types.inline import from_inline, inlined
from redoubt.data.types.value import size_of_packed
from tests.redoubt.twins import needs_kernels, twin_of

pytestmark = needs_kernels

KEY = b"key"
PACK_BYTES_MAX = 4096
INTSET_BYTES_MAX = 254
TEXT_BYTES_MAX = 240
INTEGERS = st.integers(-3, 3) | st.builds(
    lambda bits, sign, offset: max(-(2**63), min(2**63 - 1, sign * 2**bits + offset)),
    st.sampled_from([7, 12, 15, 23, 31, 63]),
    st.sampled_from([1, -1]),
    st.integers(-1, 1),
)
TEXTS = st.one_of(
    st.sampled_from([b"", b"a", b"ab", b"-0", b"007", b"9" * 19, b"\xff"]),
    INTEGERS.map(lambda number: b"%d" % number),
    st.sampled_from([63, 64, 125, 126, *range(232, 242)]).map(lambda length: b"x" * length),
)
# The kernel must handle the plain scores. It may decline the unusual ones.
PLAIN_SCORES = [
    b"0",
    b"1",
    b"-1",
    b"4096",
    b"0.5",
    b"-0.5",
    b"1.25",
    b"0.000001",
    b"9" * 15,
    b"-" + b"9" * 15,
]
UNUSUAL_SCORES = [b"-0", b"007", b"1.50", b"00.5", b".5", b"5.", b"1e3", b"inf", b"0.0000001", b"9" * 16]
SCORES = st.sampled_from(PLAIN_SCORES + UNUSUAL_SCORES) | st.decimals(-9, 9, places=6).map(
    lambda score: str(score).encode()
)


class Collection:
    """One inline collection between two other keys of a bucket."""

    def __init__(self, kind: bytes, pack: bytes) -> None:
        entries.set_inline_codec(inlined, from_inline)
        self.kind, self.pack = kind, pack
        self.values: Any = entries.Entries()
        for key, value in ((b"before", b"1"), (KEY, from_inline(kind[0], pack)), (b"after", b"2")):
            self.values[key] = value

    def check(self, actual: object, result: object, pack: bytes, *, may_decline: bool = False) -> None:
        """Check a result and the stored bytes against the model. A declined call must change nothing."""
        if actual is None:
            assert may_decline or len(pack) > PACK_BYTES_MAX
        else:
            assert actual == (result, size_of_packed(len(pack)) - size_of_packed(len(self.pack)))
            self.pack = pack
        assert inlined(self.values[KEY]) == (self.kind[0], self.pack)
        assert (self.values[b"before"], self.values[b"after"]) == (b"1", b"2")


@given(st.lists(st.tuples(st.none() | TEXTS, st.booleans()), max_size=12))
@example([(b"x" * 237, True), (b"", True), (b"", False), (None, True), (b"a", True), (b"a", True)])
@example([(b"x" * 240, True), (None, True), (b"x" * 238, True), (b"a", True)])
@example([(b"x" * 4083, True), (b"x" * 4082, True), (b"", True), (None, True), (b"x" * 4097, True)])
def test_a_list_matches_the_python_listpack(steps: list[tuple[bytes | None, bool]]) -> None:
    model, stored = twin_of(list_ops), Collection(b"l", listpack.build([b"f"]))
    for text, is_first in steps:
        packs, count = [stored.pack], listpack.length(stored.pack)
        assert inline_ops.list_length(stored.values, KEY) == (count, 0)
        if text is None:
            popped = model.pop(packs, 0, is_first)
            actual = inline_ops.pop(stored.values, KEY, is_first)
            assert (actual is None) == (count == 1)
            stored.check(actual, popped, packs[0], may_decline=count == 1)
        else:
            model.push(packs, 0, text, is_first, 10_000)
            actual = inline_ops.push(stored.values, KEY, text, is_first, 5)
            stored.check(actual, count + 1, packs[0], may_decline=count == 5)
            assert listpack.length(stored.pack) <= 5


@given(st.lists(st.tuples(TEXTS, TEXTS), max_size=12))
def test_a_hash_matches_the_python_listpack(pairs: list[tuple[bytes, bytes]]) -> None:
    model, stored = twin_of(listpack_ops), Collection(b"h", listpack.build([b"a", b"ab"]))
    for name, value in pairs:
        actual = inline_ops.put_field(stored.values, KEY, name, value)
        is_long = max(len(name), len(value)) > TEXT_BYTES_MAX
        stored.check(actual, *model.put_field(stored.pack, name, value), may_decline=is_long)
        for text in (name, value):
            assert inline_ops.field(stored.values, KEY, text, 0) == model.field(stored.pack, text)


@given(st.lists(TEXTS, max_size=12))
def test_a_set_matches_the_python_listpack(members: list[bytes]) -> None:
    model, stored = twin_of(listpack_ops), Collection(b"s", listpack.build([b"a"]))
    for member in members:
        pack = model.add_member(stored.pack, member)
        actual = inline_ops.add_member(stored.values, KEY, member)
        stored.check(actual, pack is not None, pack or stored.pack, may_decline=len(member) > TEXT_BYTES_MAX)


@given(st.lists(INTEGERS, min_size=1, max_size=3, unique=True), st.lists(INTEGERS, max_size=12))
@example([0], list(range(-70, 70)))
@example([2**15], list(range(70)))
@example([2**31], list(range(40, 0, -1)))
def test_a_set_of_integers_matches_the_python_intset(initial: list[int], numbers: list[int]) -> None:
    stored = Collection(b"i", intset.build(sorted(initial)))
    for number in numbers:
        is_new = not intset.has(stored.pack, number)
        pack = intset.added(stored.pack, number) if is_new else stored.pack
        actual = inline_ops.add_member(stored.values, KEY, b"%d" % number)
        stored.check(
            actual, is_new, pack, may_decline=pack[0] != stored.pack[0] or len(pack) > INTSET_BYTES_MAX
        )
    assert inline_ops.add_member(stored.values, KEY, b"007") is None


@given(st.lists(st.tuples(st.none() | SCORES, TEXTS, st.booleans()), max_size=12))
@example([(score, b"m", True) for score in PLAIN_SCORES + UNUSUAL_SCORES])
def test_a_sorted_set_matches_the_python_listpack(steps: list[tuple[bytes | None, bytes, bool]]) -> None:
    model, stored = twin_of(packed_scores), Collection(b"z", listpack.build([b"a", b"1"]))
    for score, member, is_lowest in steps:
        if score is None:
            count = listpack.length(stored.pack) // 2
            rank = 0 if is_lowest else count - 1
            [pair], pack = model.pairs(stored.pack, rank, rank + 1), model.cut(stored.pack, rank, rank + 1)
            actual = inline_ops.pop_member(stored.values, KEY, is_lowest)
            assert (actual is None) == (count == 1)
            stored.check(actual, pair, pack, may_decline=count == 1)
        else:
            actual = inline_ops.put_score(stored.values, KEY, score, member)
            may_decline = score not in PLAIN_SCORES or len(member) > TEXT_BYTES_MAX
            outcome, pack = model.put(stored.pack, member, float(score), sys.maxsize, sys.maxsize)
            stored.check(actual, outcome, pack, may_decline=may_decline)


@given(st.sampled_from([KEY, b"absent"]), TEXTS, st.booleans())
def test_the_kernel_and_its_twin_decline_absent_keys_and_return_objects(
    key: bytes, text: bytes, is_first: bool
) -> None:
    values: Any = entries.Entries()
    values[KEY] = stored = object()
    for name, *arguments in (
        ("push", text, is_first, 0),
        ("exchange_bit", 0, 1),
        ("pop", is_first),
        ("list_length",),
        ("hash_length", 0),
        ("field", text, 0),
        ("increase_field", text, 1),
        ("put_field", text, text),
        ("add_member", text),
        ("put_score", b"1", text),
        ("pop_member", is_first),
    ):
        expected = getattr(twin_of(inline_ops), name)(values, key, *arguments)
        assert getattr(inline_ops, name)(values, key, *arguments) is expected
    assert list(values.items()) == [(KEY, stored)]


@given(st.sampled_from([1, 254, 255, 1024]), st.lists(st.tuples(st.integers(-9, 1), st.integers(-1, 1))))
def test_a_bit_changes_only_within_the_string_and_not_in_a_copy(length, steps):
    stored, model = Collection(b"g", bytes(length)), ["0"] * 8 * length
    copy = stored.values.shallow_copy()
    for distance, bit in steps:
        offset = max(8 * length + distance, 0)
        old = inline_ops.exchange_bit(stored.values, KEY, offset, bit)
        assert old == (int(model[offset]) if distance < 0 else None)
        if distance < 0 <= bit:
            model[offset] = str(bit)
    assert stored.values[KEY].content() == int("".join(model), 2).to_bytes(length)
    assert copy[KEY].content() == bytes(length)
