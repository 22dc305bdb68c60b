"""Use a value that a parser has accepted: read it in both directions, change it, save it and load it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

from tests.fuzz.target import Server

COPY: Final = b"copy of the fuzzed key"
INDEX_MAX: Final = 2**64 - 2
MISSING: Final[tuple[object, ...]] = (None, [], [0])
LOOKUPS_MAX: Final = 6


@dataclass(frozen=True, slots=True)
class Usage:
    """Commands for one type, separated by commas. K is the key, and E is the first element."""

    forwards: str
    # These commands may return an error, such as for an exhausted stream ID.
    changes: str
    backwards: str = ""
    length: str = ""
    # Finds one element. The reply for a missing element is one of MISSING.
    lookup: str = ""
    is_ordered: bool = True


USAGES: Final = {
    b"string": Usage("GET K", "BITCOUNT K, PFCOUNT K, PFADD K a b, PFMERGE K K, INCR K, APPEND K x"),
    b"list": Usage(
        "LRANGE K 0 -1",
        "LINDEX K -2, LPOS K E RANK -1, LINSERT K AFTER E new, LSET K -1 70000, LPUSH K a, RPOP K 2, "
        "LREM K -1 E, LMOVE K K LEFT RIGHT, LTRIM K 1 -1",
        length="LLEN K",
        lookup="LPOS K E",
    ),
    b"set": Usage(
        "SMEMBERS K",
        "SSCAN K 0, SRANDMEMBER K -3, SINTER K K, SADD K 70000, SREM K E, SPOP K, SADD K new",
        length="SCARD K",
        lookup="SMISMEMBER K E",
        is_ordered=False,
    ),
    b"zset": Usage(
        "ZRANGE K 0 -1",
        "ZREVRANK K E, ZRANGE K +inf -inf BYSCORE REV WITHSCORES, ZLEXCOUNT K - +, ZRANDMEMBER K -2, "
        "GEOPOS K E, ZUNION 2 K K, ZINCRBY K 2.5 E, ZADD K 1 new, ZPOPMAX K, ZREMRANGEBYRANK K 0 0",
        "ZRANGE K 0 -1 REV",
        "ZCARD K",
        "ZRANK K E",
    ),
    b"hash": Usage(
        "HKEYS K",
        "HGETALL K, HRANDFIELD K -2 WITHVALUES, HPTTL K FIELDS 1 E, HINCRBY K E 1, HSET K new value, "
        "HEXPIRE K 100 FIELDS 1 new, HPERSIST K FIELDS 1 E, HDEL K E",
        lookup="HGET K E",
        is_ordered=False,
    ),
    b"stream": Usage(
        "XRANGE K - +",
        "XINFO STREAM K FULL, XINFO GROUPS K, XPENDING K group, XPENDING K group - + 9, "
        "XREADGROUP GROUP group consumer STREAMS K 0, XREADGROUP GROUP group other STREAMS K >, "
        "XAUTOCLAIM K group third 0 0, XADD K * a 2, XACK K group E, XDEL K E, XADD K * b 3, "
        "XGROUP DELCONSUMER K group consumer, XTRIM K MAXLEN 2",
        "XREVRANGE K + -",
        "XLEN K",
        "XRANGE K E E",
    ),
    b"array": Usage(
        f"ARSCAN K 0 {INDEX_MAX}",
        f"ARINFO K FULL, ARLASTITEMS K 3, AROP K 0 {INDEX_MAX} SUM, ARNEXT K, ARINSERT K a, ARDEL K E, "
        "ARRING K 5 b",
        f"ARSCAN K {INDEX_MAX} 0",
        "ARCOUNT K",
        "ARGET K E",
    ),
    b"ReJSON-RL": Usage(
        "JSON.GET K",
        "JSON.RESP K, JSON.GET K INDENT _ $[-1] $.a, JSON.NUMINCRBY K $[:2] 1, JSON.NUMINCRBY K $.n 1, "
        'JSON.STRAPPEND K $[-2:] "x", JSON.ARRPOP K $[0], JSON.ARRINSERT K $ 0 1.5, JSON.SET K $.new [], '
        "JSON.DEL K $['a','n',1]",
    ),
    b"MBbloom--": Usage("BF.MEXISTS K a b c", "BF.INFO K, BF.DEBUG K, BF.SCANDUMP K 0, BF.MADD K a b c"),
    b"trietype0": Usage("FT.SUGLEN K", "FT.SUGGET K a FUZZY WITHSCORES WITHPAYLOADS, FT.SUGADD K a 1 INCR"),
    b"vectorset": Usage(
        "VRANGE K - +",
        "VINFO K, VEMB K E, VGETATTR K E, VLINKS K E, VSIM K ELE E WITHSCORES FILTER !.a, VSIM K ELE E, "
        "VADD K VALUES 3 1 2 3 new, VREM K E",
        length="VCARD K",
        lookup="VEMB K E",
    ),
}


def use(server: Server, key: bytes) -> None:
    """Check a key before and after changing it. A missing key passes."""
    usage = USAGES.get(server.require("TYPE", key).text)
    if usage is not None:
        content = check(server, key, usage)
        elements = [one[0] if isinstance(one, list) else one for one in content] if usage.lookup else []
        for element in elements[:LOOKUPS_MAX]:
            assert server.require(*words_of(usage.lookup, key, element)) not in MISSING
        for line in usage.changes.split(", "):
            server.ask(*words_of(line, key, elements[0] if elements else b"1"))
        check(server, key, usage)


def use_unvalidated(server: Server, key: bytes) -> None:
    """Run the same commands on a value that may be malformed. Only crashes and hangs count."""
    usage = USAGES.get(server.require("TYPE", key).text)
    lines = [usage.forwards, usage.backwards or "DUMP K", *usage.changes.split(", ")] if usage else []
    for line in [*lines, "COPY K C", "DEL K C"]:
        try:
            server.ask(*words_of(line, key, b"1"))
        except Exception:  # The runtime logs the exception and closes the connection.
            server.client.close()
            server.client = server.harness.connect()


def check(server: Server, key: bytes, usage: Usage) -> Any:
    """Assert that all ways to read a value agree, and that the value survives DUMP. Return its content."""
    content = content_of(server, key, usage)
    if usage.backwards:
        assert server.require(*words_of(usage.backwards, key)) == content[::-1]
    if usage.length:
        assert server.require(*words_of(usage.length, key)) == len(content)
    payload = server.require("DUMP", key)
    if payload is not None:
        server.require("RESTORE", COPY, 0, payload)
        assert content_of(server, COPY, usage) == content
        server.require("PERSIST", key)
        original, copy = server.require("DEBUG", "DIGEST-VALUE", key, COPY)
        assert original == copy
        if usage is USAGES[b"list"]:
            assert server.require("RPOP", COPY, len(content)) == content[::-1]
        server.require("DEL", COPY)
    return content


def content_of(server: Server, key: bytes, usage: Usage) -> Any:
    content = server.require(*words_of(usage.forwards, key))
    return content if usage.is_ordered else sorted(content)


def words_of(line: str, key: bytes, element: bytes | int = b"") -> list[bytes | str | int]:
    names: dict[str, bytes | int] = {"K": key, "C": COPY, "E": element}
    return [names.get(word, word) for word in line.split()]


def delete(server: Server, key: bytes) -> None:
    """Delete the only key, and assert that its memory is no longer counted."""
    server.require("DEL", key)
    keyspace = server.harness.node.state.keyspaces[0]
    assert (keyspace.key_count, keyspace.value_bytes) == (0, 0)
