"""Replies that Redoubt builds in several portions equal those of Redis."""

import pytest

from tests.differential.contexts import compare_in_every_context
from tests.differential.pair import fresh_pair

pytestmark = [pytest.mark.differential, pytest.mark.process]

REFERENCE = "redis-8.8"
NUMBERS = range(2200)


def each(pattern):
    return " ".join(pattern.format(number) for number in NUMBERS)


CASES = {
    "list": f"""
        RPUSH k {each("element-{0}")} {"x" * 9000} last
        LRANGE k 3 -2
        LPOP k 1030
        LMPOP 1 k RIGHT COUNT 1030
        RPOP k 5000""",
    "sorted set": f"""
        ZADD k {each("{0}.5 m{0}")}
        ZRANGE k 1 -2 WITHSCORES
        ZRANGE k 2100 7 BYSCORE REV
        ZPOPMAX k 1030
        ZMPOP 1 k MIN COUNT 1030""",
    "hash": f"""
        HSET k {each("f{0} v{0}")}
        HGETALL k
        HVALS k
        HMGET k {each("f{0}0")}
        HGETDEL k FIELDS {len(NUMBERS)} {each("f1{0}")}""",
    "array": f"""
        ARRING k 2000 {each("v{0}")}
        ARGETRANGE k 2100 3
        ARSCAN k 1 5000
        ARSCAN k 1500 0 LIMIT 1025
        ARLASTITEMS k 1500
        ARLASTITEMS k 1500 REV
        ARGREP k + - MATCH v WITHVALUES""",
}


@pytest.mark.parametrize("name", CASES)
def test_long_replies(servers, name):
    compare_in_every_context(servers, CASES[name])


@pytest.mark.parametrize("resp", [2, 3])
def test_long_replies_of_streams(servers, resp):
    with fresh_pair(servers, resp) as pair:
        pair.compare(b"EVAL", b"for i = 1, 4000 do redis.call('XADD', 'k', i .. '-1', 'n', i) end", b"0")
        for line in [
            "XDEL k 1025-1",
            "XRANGE k 2 3900",
            "XREVRANGE k + - COUNT 2048",
            "XREAD STREAMS k 7",
            "XGROUP CREATE k g 0",
            "XREADGROUP GROUP g a COUNT 2100 STREAMS k >",
            "XREADGROUP GROUP g b STREAMS k >",
            "XREADGROUP GROUP g a STREAMS k 0",
            "XAUTOCLAIM k g c 0 0 COUNT 3000",
            "XPENDING k g",
            "XINFO GROUPS k",
        ]:
            pair.compare(*line.encode().split())
