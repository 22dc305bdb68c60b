"""Results and bulk changes that take several portions equal those of Redis."""

from __future__ import annotations

import pytest

from redoubt.data.types.element_table import ELEMENTS_AT_ONCE
from redoubt.resp.replies import ErrorReply

pytestmark = pytest.mark.process
REFERENCE = "redis-8.8"
COUNT = 2 * ELEMENTS_AT_ONCE + 500
READS = {b"hashtable": "SORT out ALPHA", b"intset": "SORT out", b"quicklist": "LRANGE out 0 -1"}
AREA = "FROMLONLAT 0 0 BYRADIUS 500 km"


@pytest.fixture(scope="module")
def connections(servers):
    found = [server.connect() for server in servers]
    numbers = [n * 7919 % 100_003 for n in range(2 * COUNT)]
    first = numbers[:COUNT]
    sources = {"1": first, "2": numbers[::3], "3": numbers[::7], "4": numbers[:400]}
    for one in found:
        for name, members in sources.items():
            one.ask("SADD", "s" + name, *members)
            one.ask("ZADD", "z" + name, *[word for n in members for word in (n % 50 - 9, n)])
        one.ask("RPUSH", "list", *[n % 7 for n in first])
        one.ask("MSET", *[word for n in first[1:] for word in (f"w{n}", f"{n % 11}\0\0{n}")])
        one.ask("GEOADD", "geo", *[word for n in first for word in (f"0.{n:06}", f"0.{n % 977}", n)])
    return found


@pytest.mark.parametrize(
    "line",
    [
        "SUNION s3 s1 s2 s3 missing",
        "SINTER s1 s1",
        "SDIFF s1 s2",
        "SDIFF s1 s4 s4 s4 s3",
        "SINTERCARD 2 s1 s1",
        "SINTERCARD 2 s1 s1 LIMIT 5000",
        "ZINTERCARD 2 s1 z1",
        "ZUNION 3 z1 s2 z3 WEIGHTS 2 3 inf WITHSCORES",
        "ZINTER 2 s1 z1",
        "ZDIFF 4 z2 z3 s4 z1 WITHSCORES",
        "SORT list",
        "SORT list DESC LIMIT 4200 4200",
        "SORT list BY nosort DESC LIMIT 7 5000",
        "SORT s1 ALPHA LIMIT 3 10",
        "SORT z1 ALPHA DESC GET # GET w*",
        f"GEOSEARCH geo {AREA}",
        f"GEOSEARCH geo {AREA} DESC COUNT 5000 WITHDIST",
        f"GEOSEARCH geo {AREA} COUNT 5000 ANY",
        f"GEOSEARCH geo {AREA} COUNT 3",
    ],
)
def test_a_long_reply_is_equal(connections, line):
    expected, found = (one.ask(*line.split()) for one in connections)
    assert expected and not isinstance(expected, ErrorReply)
    if line.split()[0] in ("SUNION", "SINTER", "SDIFF"):
        expected, found = sorted(expected), sorted(found)
    assert found == expected


@pytest.mark.parametrize(
    "line",
    [
        "SUNIONSTORE out s3 s1 s2 s3",
        "SUNIONSTORE out" + " s4" * 12,
        "SDIFFSTORE out s1 s2",
        "COPY s1 out REPLACE",
        "COPY z1 out REPLACE",
        "ZUNIONSTORE out 2 z1 s2 AGGREGATE MIN",
        "ZINTERSTORE out 2 z1 s1 AGGREGATE COUNT",
        "ZDIFFSTORE out 2 s1 z2",
        "ZRANGESTORE out z1 5 -5 REV",
        "SORT s1 BY w* ALPHA DESC STORE out",
        "SORT s1 BY nosort STORE out",
        f"GEOSEARCHSTORE out geo {AREA} ASC COUNT 8000",
    ],
)
def test_a_long_stored_result_is_equal(connections, line):
    def outcome(one):
        count, encoding = one.ask(*line.split()), one.ask("OBJECT", "ENCODING", "out")
        # An intersection looks each member up in the table of the result.
        lookups = encoding != b"quicklist" and one.ask("ZINTERCARD", 2, "out", "out")
        return count, encoding, lookups, one.ask(*READS.get(encoding, "ZRANGE out 0 -1 WITHSCORES").split())

    expected, found = map(outcome, connections)
    assert expected[0] > 0 and found == expected


@pytest.mark.parametrize(
    "line",
    [
        "XTRIM out MAXLEN 7 DELREF",
        "XTRIM out MAXLEN ~ 7 LIMIT 5000 DELREF",
        "XTRIM out MINID 8600 ACKED",
        "XGROUP DELCONSUMER out group reader",
    ],
)
def test_a_bulk_change_of_a_stream_is_equal(connections, line):
    def outcome(one):
        if not one.ask("EXISTS", "stream"):
            one.ask("EVAL", "for i = 1, ARGV[1] do redis.call('XADD', 'stream', i, 'f', 1) end", 0, COUNT)
            one.ask("XGROUP", "CREATE", "stream", "group", 0)
            one.ask("XREADGROUP", "GROUP", "group", "reader", "STREAMS", "stream", ">")
            one.ask("XACK", "stream", "group", *range(1, COUNT, 2))
        lines = ("COPY stream out REPLACE", line, "XPENDING out group", "XRANGE out - +")
        return [one.ask(*each.split()) for each in lines]

    expected, found = map(outcome, connections)
    assert expected[1] > ELEMENTS_AT_ONCE and found == expected


def test_long_list_elements_and_a_shrinking_ring_are_equal(connections):
    long = "x" * 200_000
    script = (
        f"RPUSH l a b c d e; LSET l 1 {long}; LINSERT l AFTER {long} f; LINSERT l BEFORE {long} g; "
        f"LINSERT l BEFORE e {long}1; LSET l 0 {long}2; LSET l 2 h; LRANGE l 0 -1; LINDEX l -2; "
        f"ARRING ring 300 {' '.join(map(str, range(400)))}; ARRING ring 250 x; ARSCAN ring 0 999"
    )
    for line in script.split(";"):
        expected, found = (one.ask(*line.split()) for one in connections)
        assert found == expected and not isinstance(found, ErrorReply)
