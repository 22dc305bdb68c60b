"""The listpack of a small sorted set, compared with a sorted list and with the Python twin."""

from __future__ import annotations

import struct
from contextlib import suppress
from math import inf
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings import listpack
from redoubt.data.native.sorted_sets import packed_scores
from redoubt.data.native.sorted_sets.zadd_outcome import ADDED, SAME, UPDATED
from tests.redoubt.twins import needs_kernels, twin_of

MEMBERS = st.sampled_from([b"", b"a", b"b", b"ab", b"-7", b"10", b"9", b"5000", b"x" * 70, b"y" * 5000])
TIES = st.sampled_from([-inf, -2.5, -0.0, 0.0, 0.1, 1.0, 200.0, 1e15 - 1, 1e15, 2.0**63, inf])
SCORES = TIES | st.floats(allow_nan=False) | st.floats(-1e9, 1e9)
PAIRS = st.dictionaries(MEMBERS, SCORES).map(lambda scores: list(scores.items()))
UNLIMITED = 1 << 20


def ordered(pairs: Any) -> list[tuple[bytes, float]]:
    return sorted(pairs, key=lambda pair: (pair[1], pair[0]))


@given(st.lists(st.tuples(MEMBERS, SCORES | st.none()), max_size=20))
def test_members_are_ordered_by_score_and_name(steps: list[tuple[bytes, float | None]]) -> None:
    scores: dict[bytes, float] = {}
    pack = listpack.EMPTY
    for member, score in steps:
        before = scores.pop(member, None)
        assert packed_scores.score_of(pack, member) == before
        if score is None:
            shorter = packed_scores.remove(pack, member)
            assert (shorter is pack) == (before is None)
            pack = shorter
        else:
            done = packed_scores.put(pack, member, score, UNLIMITED, UNLIMITED)
            assert done is not None
            assert done[0] == (ADDED if before is None else SAME if before == score else UPDATED)
            pack, scores[member] = done[1], score
        expected = ordered(scores.items())
        assert listpack.is_valid(pack)
        assert packed_scores.pairs(pack, 0, len(scores)) == expected
        assert pack == packed_scores.build(expected, UNLIMITED)


def test_the_limits_apply_only_to_a_new_member() -> None:
    pack = listpack.build([b"long", b"1"])
    assert packed_scores.put(pack, b"a", 2.0, 1, 64) is None
    assert packed_scores.put(pack, b"abc", 2.0, 2, 2) is None
    assert packed_scores.put(pack, b"long", 2.0, 1, 2) == (UPDATED, listpack.build([b"long", b"2"]))
    assert packed_scores.build([(b"long", 1.0)], 3) is None


def test_a_range_is_encoded_for_each_protocol() -> None:
    pack = listpack.build([b"a", b"1", b"7", b"2.5000000000000000", b"c", b"inf"])
    assert packed_scores.reply(pack, 1, 3, True, 0) == b"*2\r\n$1\r\nc\r\n$1\r\n7\r\n"
    assert packed_scores.reply(pack, 1, 2, False, 2) == b"*2\r\n$1\r\n7\r\n$3\r\n2.5\r\n"
    assert packed_scores.reply(pack, 0, 1, False, 3) == b"*1\r\n*2\r\n$1\r\na\r\n,1\r\n"
    assert packed_scores.scores(pack, 1, 3) == struct.pack("2d", 2.5, inf)


@given(st.integers(0, 10**19), st.integers(0, 19), st.sampled_from([b"", b"-"]))
def test_a_decimal_score_is_rounded_correctly(mantissa: int, decimals: int, sign: bytes) -> None:
    for digits in (b"%d" % mantissa, b"%019d" % (mantissa * 7919 % 10**19)):
        text = sign + digits[:decimals] + b"." + digits[decimals:]
        assert packed_scores.score_of(listpack.build([b"a", text]), b"a") == float(text)


@needs_kernels
@given(PAIRS, MEMBERS, MEMBERS, SCORES, TIES, st.booleans(), st.booleans(), st.data())
def test_the_kernel_and_its_twin_return_the_same(
    pairs: list[tuple[bytes, float]],
    member: bytes,
    other: bytes,
    score: float,
    bound: float,
    one_flag: bool,
    other_flag: bool,
    data: st.DataObject,
) -> None:
    twin = twin_of(packed_scores)
    pack = twin.build(ordered(pairs), UNLIMITED)
    first = data.draw(st.integers(0, len(pairs)))
    past = data.draw(st.integers(first, len(pairs)))
    calls: list[tuple[Any, ...]] = [
        ("sorted_pairs", pairs),
        ("build", ordered(pairs), 100),
        ("score_of", pack, member),
        ("rank_of", pack, member),
        ("pairs", pack, first, past),
        ("scores", pack, first, past),
        ("put", pack, member, score, 5, 100),
        ("remove", pack, member),
        ("ranks_by_score", pack, score, one_flag, bound, other_flag),
        ("ranks_by_score", pack, bound, one_flag, inf, other_flag),
        ("ranks_by_member", pack, member or None, one_flag, other or None, other_flag),
        *[("reply", pack, first, past, one_flag, resp) for resp in (0, 2, 3)],
        *[("reply_of_pairs", pairs, one_flag, resp) for resp in (0, 2, 3)],
        *[("cut", pack, first, past)] * (first < past),
    ]
    for name, *arguments in calls:
        assert getattr(packed_scores, name)(*arguments) == getattr(twin, name)(*arguments), name


@needs_kernels
@given(st.binary(max_size=30), st.integers(0, 10))
def test_a_malformed_listpack_causes_an_error_at_worst(entries: bytes, count: int) -> None:
    pack = listpack.assemble(entries, 2 * count)
    with suppress(IndexError, ValueError):
        assert len(packed_scores.pairs(pack, 0, count)) == count
    for is_reversed in (False, True):
        with suppress(IndexError, ValueError):
            assert packed_scores.reply(pack, 0, count, is_reversed, 3).startswith(b"*%d\r\n" % count)
    with suppress(IndexError, ValueError):
        done = packed_scores.put(pack, b"1", 5.0, UNLIMITED, UNLIMITED)
        assert done is not None and listpack.is_framed(done[1])


@needs_kernels
def test_a_listpack_that_claims_more_than_it_has_is_an_error() -> None:
    pack = listpack.assemble(b"\xf0\x01\x01\xf4", 4)
    for call in (packed_scores.pairs, packed_scores.scores, packed_scores.cut):
        with pytest.raises(IndexError):
            call(pack, 0, 2)
