"""The reply encoder: its compact forms, and the kernel against its twin."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.resp import encoder
from redoubt.resp.expansion import expanded
from redoubt.resp.replies import (
    NO_REPLY,
    NULL_ARRAY,
    OK,
    BigNumber,
    Boolean,
    Double,
    Encoded,
    ErrorReply,
    FlatMap,
    MapReply,
    Pairs,
    Push,
    Pushes,
    Reply,
    SetReply,
    Verbatim,
)
from tests.redoubt.twins import twin_of

STRINGS = st.binary(max_size=12) | st.sampled_from([99, 100, 127, 128, 1023, 1024, 16_384, 70_000]).map(bytes)
LEAVES = st.one_of(
    STRINGS,
    st.integers(-(2**65), 2**65),
    st.floats(),
    st.floats().map(Double),
    st.sampled_from([None, OK, NULL_ARRAY, NO_REPLY, Boolean(True), BigNumber(10**30), Double(1.5, b"1.50")]),
    st.sampled_from([ErrorReply(b"ERR a\nb"), Verbatim(b"text"), Encoded(b"*2000\r\n" + b":1\r\n" * 2000)]),
)


def aggregates(children: st.SearchStrategy[Any]) -> st.SearchStrategy[Any]:
    items = st.lists(children, max_size=4)
    pairs = st.lists(st.tuples(children, children), max_size=3)
    flat = pairs.map(lambda found: [item for pair in found for item in pair])
    pushes = st.lists(items.map(Push), max_size=2).map(Pushes)
    forms = [items.map(tuple), items.map(SetReply), pairs.map(MapReply), flat.map(FlatMap), flat.map(Pairs)]
    return st.one_of(items, pushes, *forms)


@given(st.recursive(LEAVES, aggregates, max_leaves=12), st.sampled_from([2, 3]))
def test_replies_match_the_twin(reply: Reply, resp: int) -> None:
    expected = twin_of(encoder).encoded(reply, resp)
    out = [b"earlier"]
    assert encoder.encode(reply, resp, out) == len(expected)
    assert b"".join(out) == b"earlier" + expected
    assert encoder.encoded(reply, resp) == expected
    assert encoder.encode_items([reply, reply], resp, out) == 2 * len(expected)
    assert b"".join(out) == b"earlier" + 3 * expected


@given(st.lists(STRINGS, max_size=11))
def test_commands_match_the_twin(argv: list[bytes]) -> None:
    assert encoder.encode_command(argv) == twin_of(encoder).encode_command(argv) == encoder.encoded(argv)


@pytest.mark.parametrize("item", [b"x" * 1000, -(2**63), -1.2345678901234567e-300, None, OK, []], ids=type)
def test_a_long_reply_continues_across_pieces(item: Any) -> None:
    wire = encoder.encoded([item]).removeprefix(b"*1\r\n")
    assert encoder.encoded([item] * 5000) == b"*5000\r\n" + wire * 5000


@pytest.mark.parametrize(
    ("reply", "resp2", "resp3"),
    [
        (FlatMap([b"a", 1]), b"*2 $1 a :1 ", b"%1 $1 a :1 "),
        (Pairs([b"a", 1.5]), b"*2 $1 a $3 1.5 ", b"*1 *2 $1 a ,1.5 "),
        ([(b"a", 2.0), Encoded(b":7\r\n")], b"*2 *2 $1 a $1 2 :7 ", b"*2 *2 $1 a ,2 :7 "),
    ],
)
def test_a_compact_form_and_its_expansion_encode_alike(reply: Reply, resp2: bytes, resp3: bytes) -> None:
    for resp, wire in ((2, resp2), (3, resp3)):
        assert encoder.encoded(reply, resp) == wire.replace(b" ", b"\r\n")
        assert encoder.encoded(expanded(reply, resp), resp) == wire.replace(b" ", b"\r\n")


def test_large_strings_are_not_copied() -> None:
    value = bytes(5000)
    out: list[bytes] = []
    encoder.encode([value, [value]], 2, out)
    assert sum(piece is value for piece in out) == 2


def test_a_reply_that_contains_itself_raises_an_error() -> None:
    reply: list[Any] = []
    reply.append(reply)
    with pytest.raises(RecursionError):
        encoder.encoded(reply)
