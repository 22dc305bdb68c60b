"""Phases in which clients need memory outside the dataset: large replies, slow clients and queries.

Such a client may receive an OOM error that names the limit, or lose its connection to `maxmemory-clients`.
The client must never cost a key, a write or a server.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from typing import Final

from campaigns.memory.checks import no_evictions
from campaigns.memory.dataset import Series
from campaigns.memory.round import LEVELS, ROOMY_LEVELS, Round
from campaigns.memory.values import (
    DOCUMENT_PREFIX,
    POOL,
    Documents,
    HashFields,
    JsonDocuments,
    SortedSetMembers,
    Strings,
)
from redoubt.resp.replies import ErrorReply
from redoubt.search.pipeline.meter import RESULT_BYTES_MAX
from testbed.pods.client import Client, Violation, encode
from testbed.pods.member import Member
from testbed.pods.shard import WAIT_S_MAX, Shard, wait_until

MEGABYTE: Final = 1_000_000
RANDOM_COUNT_MAX: Final = 1_000_000
READERS: Final = 4
SLOW_CLIENTS: Final = 12
# Writes go this far during a backfill. A new index rightly fails if they fill the server before it is built.
BACKFILL_LEVEL: Final = 0.6
# Under a large memory limit, a query reaches its own fixed limit first.
QUERY_LIMIT: Final = b"results exceed %d bytes" % RESULT_BYTES_MAX
INDEX: Final = "documents"
SCHEMA: Final = ("group", "TAG", "rank", "NUMERIC", "SORTABLE", "title", "TEXT")
QUERIES: Final = (
    ("FT.AGGREGATE", INDEX, "*", "LOAD", "*", "WITHCURSOR", "COUNT", 10),
    ("FT.AGGREGATE", INDEX, "*", "LOAD", "*", "SORTBY", 2, "@rank", "ASC", "MAX", 1_000_000),
    ("FT.AGGREGATE", INDEX, "*", "LOAD", 1, "@f0", "GROUPBY", 1, "@group", "REDUCE", "TOLIST", 1, "@f0"),
    ("FT.SEARCH", INDEX, "@rank:[0 4000]", "SORTBY", "rank", "LIMIT", 0, 10_000),
)


def large_replies(round: Round) -> None:
    """Ask both members for replies of up to twice the limit, from several clients at once."""
    data, limit_bytes = round.data, round.profile.limit_bytes
    data.make_room(0.4)
    fields, members = data.new_series(HashFields, 200), data.new_series(SortedSetMembers, 100)
    data.fill(0.7, [fields, members])
    strings, document = add_one(round, Strings, MEGABYTE), add_one(round, JsonDocuments, 3 * MEGABYTE)
    data.fill(round.random.choice(LEVELS), data.mixture())
    string, json = strings.kind.key(0), document.kind.key(0)
    reads = [
        encode("KEYS", "*"),
        encode("HGETALL", fields.kind.name),
        encode("HRANDFIELD", fields.kind.name, -min(limit_bytes // 200, RANDOM_COUNT_MAX), "WITHVALUES"),
        encode("DUMP", fields.kind.name),
        encode("ZRANGE", members.kind.name, 0, -1, "WITHSCORES"),
        encode("ZUNION", 2, members.kind.name, members.kind.name),
        encode("SORT_RO", members.kind.name, "ALPHA"),
        encode("MGET", *[string] * (2 * limit_bytes // MEGABYTE)),
        encode("JSON.RESP", json),
        encode("JSON.GET", json, "INDENT", " " * (limit_bytes // 200_000)),
        encode("EVAL_RO", "return redis.call('HGETALL', KEYS[1])", 1, fields.kind.name),
    ]
    with no_evictions(data):
        for read in round.random.sample(reads, len(reads)):
            member = round.random.choice(round.shard.members)
            read_at_once(round.shard, member, [read] * round.random.choice((1, READERS)))


def slow_clients(round: Round) -> None:
    """Keep clients on both members that never read their replies, or never finish their commands."""
    data = round.data
    data.make_room(0.7)
    key = add_one(round, Strings, 100_000).kind.key(0)
    round.fill(ROOMY_LEVELS)
    count = round.profile.limit_bytes // 100_000
    with ExitStack() as clients:

        def stall(member: Member, commands: bytes) -> None:
            client = clients.enter_context(closing(member.connect()))
            client.socket.settimeout(0.5)
            # The server may stop reading from the client, or disconnect the client.
            with suppress(ConnectionError, socket.timeout):
                client.send(commands)

        with no_evictions(data):
            for member in round.shard.members * SLOW_CLIENTS:
                stall(member, encode("GETRANGE", key, 1, -1) * count)
            time.sleep(1.0)
        unfinished = encode("SET", "unfinished", POOL[: 4 * MEGABYTE] * (count // 1000))[:-10]
        for member in round.shard.members * SLOW_CLIENTS:
            stall(member, round.random.choice((unfinished, encode("SUBSCRIBE", "news"), encode("MONITOR"))))
        for _ in range(count // 4):
            round.shard.master.client.must("PUBLISH", "news", POOL[:100_000])
        data.overwrite_for(2.0)


def queries(round: Round) -> None:
    """Run large queries at once on both members, and leave their cursors open during writes."""
    data, master = round.data, round.shard.master
    data.make_room(0.3)
    if INDEX.encode() not in [getattr(name, "text", name) for name in master.client.must("FT._LIST")]:
        master.client.must("FT.CREATE", INDEX, "PREFIX", 1, DOCUMENT_PREFIX, "SCHEMA", *SCHEMA)
    level = round.random.choice(LEVELS)
    documents = data.new_series(Documents, round.random.choice((400, 3000)))
    for step in (BACKFILL_LEVEL, level):
        data.fill(step, [documents])
        round.shard.wait_for_replica()
        for member in round.shard.members:
            _wait_for_indexes(member)
    with no_evictions(data):
        for member in round.shard.members:
            reads = [encode(*query, "TIMEOUT", 0) for query in QUERIES]
            read_at_once(round.shard, member, [reads[0]] * READERS)
            read_at_once(round.shard, member, round.random.choices(reads, k=READERS))
            # A small query always fits.
            member.client.must("FT.SEARCH", INDEX, "@group:{3}", "LIMIT", 0, 10, "TIMEOUT", 0)
    data.overwrite_for(2.0)


def second_index(round: Round) -> None:
    """Create an index that does not fit. Only that index may fail."""
    data, master = round.data, round.shard.master
    data.make_room(0.3)
    documents = data.new_series(Documents, 400)
    data.fill(ROOMY_LEVELS[-1], [documents])
    fields = [word for number in range(8) for word in (f"f{number}", "TEXT", "SORTABLE")]
    created = master.client.ask("FT.CREATE", "second", "PREFIX", 1, DOCUMENT_PREFIX, "SCHEMA", *fields)
    if isinstance(created, ErrorReply):
        check_limit_error(master, "FT.CREATE", created.text)
        return
    round.shard.wait_for_replica()
    for member in round.shard.members:
        _wait_for_indexes(member)
    data.is_roomy = False  # The index may have fitted, and filled the server.
    data.overwrite_for(1.0)
    master.client.must("FT.DROPINDEX", "second")


def read_at_once(shard: Shard, member: Member, reads: Sequence[bytes]) -> None:
    """Send each read on its own connection. A read may fail only for the memory limit."""
    # The previous read may have blocked the master for longer than the node timeout. As in Redis, the replica
    # then replies CLUSTERDOWN until the master has answered its PING.
    shard.wait_for_replica()
    with ExitStack() as stack:
        clients = [stack.enter_context(closing(member.connect())) for _ in reads]
        for client, read in zip(clients, reads, strict=True):
            # The reads share the server's time, and each can cover the whole dataset.
            client.socket.settimeout(WAIT_S_MAX * len(reads))
            client.begin(read)
        with ThreadPoolExecutor(len(clients)) as threads:
            heads = list(threads.map(Client.discard, clients))
    names = [read.split(b"\r\n")[2].decode() for read in reads]
    try:
        member.client.must("PING")
    except ConnectionError:
        raise Violation(f"{member.name} did not survive {', '.join(names)}") from None
    for name, head in zip(names, heads, strict=True):
        if head.startswith(b"-"):
            check_limit_error(member, name, head[1:].partition(b"\r\n")[0])


def check_limit_error(member: Member, what: str, error: bytes) -> None:
    """Raise a violation unless an error names the memory limit, maxmemory or the limit of one query."""
    is_oom = b"OOM" in error and (b"limit" in error or b"maxmemory" in error)
    if not is_oom and QUERY_LIMIT not in error:
        raise Violation(f"{what} failed on {member.name} without naming the memory limit: {error.decode()}")


def add_one(round: Round, kind: type[Strings], size_bytes: int) -> Series:
    """Write a series with one entry."""
    series = round.data.new_series(kind, size_bytes)
    round.data.apply(series, [(index, 1) for index in series.extend(1)])
    return series


def _wait_for_indexes(member: Member) -> None:
    wait_until(lambda: member.status()["indexes-building"] == "0", f"{member.name} has built its indexes")
