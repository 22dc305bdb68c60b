"""Vector sets against Redis 8.8: replies, FILTER expressions and DUMP payloads in both directions.

Scores are compared with a tolerance, because Redis also quantizes the query.
"""

from __future__ import annotations

import shlex
from contextlib import closing

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.follow.values import Dumped, difference
from redoubt.resp.replies import OK, Double, ErrorReply, MapReply
from testbed.processes import until
from tests.effort import effort

REFERENCE = "redis-8.8"
pytestmark = [pytest.mark.process, pytest.mark.differential]

CALLS = """
VADD k VALUES 3 1 2 -3 a; VADD k values 3 1 0 0 b SETATTR {} EF 5; VADD k VALUES 3 2 0 0 b cas; TYPE k
VLINKS k a x; VLINKS k z; VLINKS n z; VINFO k; VINFO n; VDIM k; VDIM n; VCARD k; VCARD n
VEMB k a; VEMB k a RAW; VEMB k a x; VEMB k a RAW x; VEMB k z; VEMB n z; VISMEMBER k a; VISMEMBER n a
VGETATTR k a; VGETATTR k b; VGETATTR n a; VSETATTR n a b; VSETATTR k z b; VSETATTR k a junk; VSETATTR k b ""
VRANDMEMBER n; VRANDMEMBER n 2; VRANDMEMBER n x; VRANDMEMBER k 0; VRANDMEMBER k 1 2
VRANGE k - +; VRANGE k + -; VRANGE k - -; VRANGE k a +; VRANGE k - b; VRANGE k [ +; VRANGE k - + 0
VRANGE k (a [b; VRANGE k [a (b; VRANGE k [b [a; VRANGE k - + 1; VRANGE k - + -1; VRANGE k - + 1 2
VRANGE n - +; VRANGE n x + x; VSIM n x a; VSIM n ELE a WITHSCORES; VSIM k x a; VSIM k ELE z
VSIM k ELE a WITHSCORES; VSIM k ELE a WITHATTRIBS TRUTH; VSIM k ELE b WITHATTRIBS WITHSCORES NOTHREAD
VSIM k VALUES 2 1 1; VSIM k VALUES 3 1 1; VSIM k FP32 abc; VSIM k FP32 AAAABBBB1111 WITHSCORES
VSIM k ELE a COUNT 0; VSIM k ELE a COUNT 1; VSIM k ELE a COUNT 99999999999; VSIM k ELE a COUNT
VSIM k ELE a EF 0; VSIM k ELE a EF 1000001; VSIM k ELE a EF 1; VSIM k ELE a FILTER-EF 0; VSIM k ELE a x y
VSIM k ELE a EPSILON 0; VSIM k ELE a EPSILON 0.3; VSIM k ELE a EPSILON 0.4; VSIM k ELE a EPSILON 3
VSIM k ELE a FILTER 1; VSIM k ELE a FILTER 1 FILTER 0 WITHSCORES; VSIM k ELE a FILTER .a FILTER-EF 9
VSIM k ELE a FILTER ""; VSIM k ELE a FILTER (1; VSIM k ELE a FILTER 1+; VSIM k ELE a FILTER "1 in [5 6]"
VADD k VALUES 2 1 2 c; VADD k VALUES 3 1 2 3; VADD k VALUES 3 1 2 x c; VADD k VALUES 3 1 2 3 c x
VADD k VALUES 3 1 2 3 c NOQUANT; VADD k VALUES 3 1 2 3 c M 8; VADD k VALUES 3 1 2 3 c M 3
VADD k VALUES 3 1 2 3 c EF 0; VADD k VALUES 3 1 2 3 c SETATTR; VADD k VALUES 0 c; VADD k VALUES 1 nan c
VADD k REDUCE 2 VALUES 3 1 2 3 c; VADD k REDUCE 3 VALUES 4 1 2 3 4 c; VADD k REDUCE 0 VALUES 3 1 2 3 c
VADD k VALUES 3 0 0 0 z BIN Q8; VEMB k z RAW; VEMB k z; VADD p REDUCE 4 VALUES 3 1 2 3 c
VADD p REDUCE 2 VALUES 3 1 2 3 c M 8; VINFO p; VEMB p c; VADD p VALUES 3 1 2 3 d M 8
VADD p VALUES 2 1 2 d M 8; VADD p REDUCE 2 VALUES 4 1 2 3 4 d M 8; VADD p REDUCE 1 VALUES 3 1 2 3 d M 8
VSIM p VALUES 2 1 2 WITHSCORES; VSIM p VALUES 3 5 1 2 WITHSCORES; VSIM p VALUES 4 1 2 3 4
VADD f VALUES 2 3 4 a NOQUANT; VEMB f a; VEMB f a RAW; VSIM f VALUES 2 0 0 WITHSCORES
VADD b VALUES 3 1 0 -2 a BIN; VEMB b a; VEMB b a RAW; VSIM b VALUES 3 1 1 -1 WITHSCORES
VRANDMEMBER b; VRANDMEMBER b 3; VRANDMEMBER b -3; VREM b z; VREM n a; VREM b a; EXISTS b
SET s x; VADD s VALUES 1 1 a; VSIM s ELE a; VCARD s; VREM s a; VRANGE s - +; VINFO s; GET k
"""
ATTRIBUTES = '{"n":5,"f":-0.5,"s":"abc","d":"12","e":"","t":true,"z":null,"l":[1,"a"],"o":{"a":1},"a-b":2}'
OPERANDS = [
    ".n",
    ".f",
    ".s",
    ".d",
    ".e",
    ".t",
    ".z",
    ".l",
    ".o",
    ".a-b",
    "0",
    "1",
    "2",
    "-3",
    "0.5",
    "1e2",
    "null",
    "'b'",
    '"12"',
    '""',
    "[]",
    "[5,'abc']",
]
OPERATORS = ["and", "or", "&&", "||", "==", "!=", "<", "<=", ">", ">=", "in", "+", "-", "*", "/", "%", "**"]
EXPRESSIONS = st.recursive(
    st.sampled_from(OPERANDS),
    lambda inner: (
        st.builds("{} {} {}".format, inner, st.sampled_from(OPERATORS), inner)
        | st.builds("{}( {} )".format, st.sampled_from(["", "!", "not "]), inner)
    ),
    max_leaves=6,
)


@pytest.fixture(scope="module")
def both(servers):
    with closing(servers[0].connect()) as redis, closing(servers[1].connect()) as ours:
        for server in (redis, ours):
            server.ask("HELLO", 3)
        yield redis, ours


def loosened(reply):
    """Make the numbers in a reply compare approximately, and keep their RESP types."""
    if isinstance(reply, MapReply):
        return "map", loosened(reply.pairs)
    if isinstance(reply, list | tuple):
        return [loosened(item) for item in reply]
    if isinstance(reply, Double):
        return "double", Near(reply.value)
    is_number = isinstance(reply, bytes) and reply.lstrip(b"-").replace(b".", b"").isdigit()
    return ("text", Near(reply)) if is_number else reply


class Near(float):
    __hash__ = None

    def __eq__(self, other):
        return abs(self - other) < 0.002


def without_graph_fields(info):
    pairs = info.pairs if isinstance(info, MapReply) else zip(info[::2], info[1::2], strict=True)
    return [(name, None if name.text in (b"max-level", b"vset-uid") else value) for name, value in pairs]


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize(
    "prefix", [(), ("EVAL", "return redis.pcall(unpack(ARGV))", 0)], ids=["alone", "Lua"]
)
def test_replies(servers, resp, prefix):
    with closing(servers[0].connect()) as redis, closing(servers[1].connect()) as ours:
        for server in (redis, ours):
            server.ask("FLUSHALL")
            server.ask("HELLO", resp)
        for line in CALLS.strip().replace("\n", "; ").split("; "):
            expected, found = (server.ask(*prefix, *shlex.split(line)) for server in (redis, ours))
            if line in ("VINFO k", "VINFO p"):
                expected, found = without_graph_fields(expected), without_graph_fields(found)
            assert loosened(found) == loosened(expected), line


@settings(max_examples=effort(test=300, proof=20_000))
@given(EXPRESSIONS)
def test_filter_expressions(both, expression):
    for server in both:
        server.ask("VADD", "filtered", "VALUES", 1, 1, "a", "SETATTR", ATTRIBUTES)
    expected, found = (server.ask("VSIM", "filtered", "ELE", "a", "FILTER", expression) for server in both)
    assert not isinstance(found, ErrorReply) and found == expected


@pytest.mark.parametrize(
    ("count", "before", "after"),
    [(300, (), ("NOQUANT",)), (300, ("REDUCE", 9), ("M", 4)), (300, (), ("BIN",)), (2000, (), ("EF", 40))],
)
def test_each_server_loads_and_searches_the_payload_of_the_other(both, count, before, after):
    redis, ours = both
    blobs = [row.tobytes() for row in np.random.default_rng(1).normal(size=(count, 20)).astype(np.float32)]
    for server in both:
        server.ask("FLUSHALL")
        for name, blob in enumerate(blobs):
            assert server.ask("VADD", "own", *before, "FP32", blob, name, *after).value
        server.ask("VSETATTR", "own", 1, '{"a":1}')
    until(lambda: b"search_pending_vectors:0\r\n" in ours.ask("INFO", "search").text)
    for server in both:
        server.ask("VREM", "own", 0)
    payloads = [server.ask("DUMP", "own") for server in both]
    assert difference(*map(Dumped, payloads), 0) == ""
    for source, target, payload in zip(both, (ours, redis), payloads, strict=True):
        assert target.ask("RESTORE", "copy", 0, payload) == OK
        until(lambda: b"search_pending_vectors:0\r\n" in ours.ask("INFO", "search").text)
        hits = 0
        for name in range(1, count, count // 20):
            for command, *options in (("VEMB", "RAW"), ("VEMB",), ("VGETATTR",)):
                assert target.ask(command, "copy", name, *options) == source.ask(
                    command, "own", name, *options
                )
            query = ("VSIM", "copy", "FP32", blobs[name], "WITHSCORES")
            lowest = target.ask(*query, "TRUTH").pairs[-1][1].value
            hits += sum(score.value >= lowest - 1e-6 for _, score in target.ask(*query, "EF", 40).pairs)
        assert hits >= 190
        for name in range(1, 100):
            assert target.ask("VREM", "copy", name).value
            assert target.ask("VADD", "copy", *before, "FP32", blobs[name], name, *after).value
