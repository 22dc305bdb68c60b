"""The shapes, by type. Each function follows the key layout of a library or of a common pattern.

A name with a comma continues with the commands that changed the values in place, or that created the values
from other keys. Do not adjust a shape to a result. Add a shape for each kind of data that is missing.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Final

from bench.support.pod_rows.row import mixed_value
from bench.support.shapes.shape import (
    BATCH,
    NOW_MS,
    Commands,
    Shape,
    batch,
    hexadecimal,
    number_in,
    text,
    uuid,
)

Item = Callable[[Random, int], Commands]
SHAPES: Final[list[Shape]] = []
MONTH_S: Final = 30 * 86400
# How often a key is replaced, on average.
TURNOVERS: Final = 7


def shape(name: str, elements: int = 1) -> Callable[[Item], Item]:
    def register(item: Item) -> Item:
        SHAPES.append(Shape(name, item, elements))
        return item

    return register


def ttl(draw: Random) -> bytes:
    return number_in(draw, MONTH_S, 2 * MONTH_S)


@shape("Strings: idempotency keys with a TTL")
def idempotency_keys(draw: Random, number: int) -> Commands:
    return [[b"SET", b"idem:" + uuid(draw), b"done", b"NX", b"EX", ttl(draw)]]


@shape("Strings: rate limit counters, INCR and EXPIRE")
def counters(draw: Random, number: int) -> Commands:
    key = b"rack::attack:29833333:req/ip:10.%d.%d.%d" % (number >> 16, number >> 8 & 255, number & 255)
    return [[b"INCR", key], [b"EXPIRE", key, ttl(draw)]]


@shape("Strings: sessions of 150 to 600 bytes")
def sessions(draw: Random, number: int) -> Commands:
    return [[b"SETEX", b"sess:" + hexadecimal(draw, 32), ttl(draw), text(draw, 150, 600)]]


@shape("Strings: cached rows of 40 to 250 bytes, overwritten")
def cached_rows(draw: Random, number: int) -> Commands:
    return [[b"SET", b"row:%d" % one, text(draw, 40, 250)] for one in (number, draw.randint(0, number))]


@shape("Strings: pages of 2 to 40 KB")
def pages(draw: Random, number: int) -> Commands:
    return [[b"SETEX", b"views/" + hexadecimal(draw, 32), ttl(draw), text(draw, 2000, 40_000, "HTML")]]


@shape("Strings: a cache of mixed sizes around 8 KB, turned over")
def mixed_pages(draw: Random, number: int) -> Commands:
    numbers = [number, *(draw.randint(0, number) for _ in range(TURNOVERS))]
    return [[b"SETEX", b"page:%d" % one, ttl(draw), mixed_value(draw, 8000)] for one in numbers]


@shape("Strings: embeddings of 6 KiB")
def embeddings(draw: Random, number: int) -> Commands:
    return [[b"SET", b"embedding:" + hexadecimal(draw, 40), draw.randbytes(6144)]]


@shape("Strings: job logs, APPEND")
def job_logs(draw: Random, number: int) -> Commands:
    return [[b"APPEND", b"log:%d" % number, text(draw, 40, 120)] for _ in range(draw.randint(2, 20))]


@shape("Bitmaps: active days of a year, SETBIT")
def active_days(draw: Random, number: int) -> Commands:
    return [[b"SETBIT", b"active:2026:%d" % number, number_in(draw, 0, 365), b"1"] for _ in range(2)]


@shape("Bitmaps: audiences of 100,000 users, BITOP")
def audiences(draw: Random, number: int) -> Commands:
    bits = [[b"SETBIT", b"seen", number_in(draw, 0, 100_000), b"1"] for _ in range(3)]
    return [*bits, [b"BITOP", b"NOT", b"audience:%d" % number, b"seen"]]


@shape("HyperLogLogs: 5 to 200 visitors")
def visitors(draw: Random, number: int) -> Commands:
    return [[b"PFADD", b"visitors:%d" % number, *(draw.randbytes(4) for _ in range(draw.randint(5, 200)))]]


@shape("HyperLogLogs: dense, PFMERGE")
def merged_visitors(draw: Random, number: int) -> Commands:
    added = [b"PFADD", b"today", *(uuid(draw) for _ in range(10 if number else 10_000))]
    return [added, [b"PFMERGE", b"week:%d" % number, b"today"]]


@shape("Hashes: users of 5 fields, HINCRBY")
def users(draw: Random, number: int) -> Commands:
    fields = [b"name", text(draw, 6, 20), b"mail", text(draw, 15, 35), b"plan", b"free"]
    return [
        [b"HSET", b"user:%d" % number, *fields, b"since", b"2026-05-01", b"visits", b"0"],
        [b"HINCRBY", b"user:%d" % draw.randint(0, number), b"visits", number_in(draw, 1, 300)],
    ]


@shape("Hashes: records of 20 fields")
def records(draw: Random, number: int) -> Commands:
    fields = batch(0, lambda at: (b"attribute_%d" % at, hexadecimal(draw, 16)), 20)
    return [[b"HSET", b"product:%d" % number, *fields]]


@shape("Hashes: BullMQ jobs with one long field, completed")
def jobs(draw: Random, number: int) -> Commands:
    key, now = b"bull:mail:%d" % number, b"%d" % (NOW_MS + number)
    fields = [b"name", b"send", b"data", text(draw, 200, 1500), b"opts", b'{"attempts":3}', b"timestamp", now]
    return [
        [b"HMSET", key, *fields, b"delay", b"0", b"priority", b"0"],
        [b"HSET", key, b"processedOn", now, b"finishedOn", now, b"returnvalue", b"null"],
    ]


@shape("Hashes: documents with an embedding")
def documents(draw: Random, number: int) -> Commands:
    fields = [b"text", text(draw, 500, 2000, "HTML"), b"source", text(draw, 20, 60)]
    return [[b"HSET", b"doc:" + uuid(draw), *fields, b"embedding", draw.randbytes(6144)]]


@shape("Hashes: buckets of 200 to 500 IDs")
def id_buckets(draw: Random, number: int) -> Commands:
    fields = batch(0, lambda at: (b"%d" % at, number_in(draw, 1, 10**9)), draw.randint(200, 500))
    return [[b"HSET", b"media:%d" % number, *fields]]


@shape("Hashes: one large lookup table", BATCH)
def lookup_table(draw: Random, number: int) -> Commands:
    return [[b"HSET", b"by-mail", *batch(number, lambda at: (b"user%d@example.org" % at, uuid(draw)))]]


@shape("Field TTLs: 100 features")
def features(draw: Random, number: int) -> Commands:
    fields = batch(0, lambda at: (b"feature_%d" % at, b"value-%09d" % draw.getrandbits(29)))
    return [[b"HSETEX", b"entity:%d" % number, b"EX", ttl(draw), b"FIELDS", b"%d" % BATCH, *fields]]


@shape("Field TTLs: 4 tokens")
def tokens(draw: Random, number: int) -> Commands:
    start = [b"HSETEX", b"tokens:%d" % number, b"EX"]
    return [[*start, ttl(draw), b"FIELDS", b"1", hexadecimal(draw, 32), text(draw, 16, 32)] for _ in range(4)]


@shape("Field TTLs: sessions with a JWT, HEXPIRE")
def expiring_jwts(draw: Random, number: int) -> Commands:
    key = b"session:" + uuid(draw)
    return [
        [b"HSET", key, b"user", b"%d" % number, b"csrf", uuid(draw), b"jwt", text(draw, 200, 500)],
        [b"HEXPIRE", key, ttl(draw), b"FIELDS", b"2", b"csrf", b"jwt"],
    ]


@shape("Field TTLs: one large hash", 10)
def presence(draw: Random, number: int) -> Commands:
    fields = batch(number, lambda _: (uuid(draw), text(draw, 16, 32)), 10)
    return [[b"HSETEX", b"presence", b"EX", ttl(draw), b"FIELDS", b"10", *fields]]


@shape("Lists: timelines of 100 IDs")
def timelines(draw: Random, number: int) -> Commands:
    return [[b"LPUSH", b"timeline:%d" % number, *batch(0, lambda _: [b"%d" % draw.getrandbits(62)])]]


@shape("Lists: 10 recent items, LTRIM")
def recent_items(draw: Random, number: int) -> Commands:
    key, items = b"recent:%d" % number, batch(0, lambda _: [b"sku-" + number_in(draw, 1, 10**7)], 12)
    return [[b"LPUSH", key, *items], [b"LTRIM", key, b"0", b"9"]]


@shape("Lists: chats of 2 to 40 messages")
def chats(draw: Random, number: int) -> Commands:
    messages = [text(draw, 80, 800) for _ in range(draw.randint(2, 40))]
    return [[b"RPUSH", b"message_store:" + uuid(draw), *messages]]


@shape("Lists: one Celery queue", 10)
def task_queue(draw: Random, number: int) -> Commands:
    return [[b"LPUSH", b"celery", text(draw, 800, 1200)] for _ in range(10)]


@shape("Lists: one queue of UUIDs", BATCH)
def id_queue(draw: Random, number: int) -> Commands:
    return [[b"RPUSH", b"rq:queue:default", *batch(number, lambda _: [uuid(draw)])]]


@shape("Sets: 2 to 12 tags")
def tags(draw: Random, number: int) -> Commands:
    return [[b"SADD", b"tags:%d" % number, *(text(draw, 4, 14) for _ in range(draw.randint(2, 12)))]]


@shape("Sets: 10 to 500 follower IDs")
def followers(draw: Random, number: int) -> Commands:
    members = [b"%d" % draw.getrandbits(27) for _ in range(draw.randint(10, 500))]
    return [[b"SADD", b"followers:%d" % number, *members]]


@shape("Sets: 20 to 300 UUIDs, SUNIONSTORE")
def segments(draw: Random, number: int) -> Commands:
    added = [b"SADD", b"new", *(uuid(draw) for _ in range(draw.randint(20, 300)))]
    return [added, [b"SUNIONSTORE", b"segment:%d" % number, b"new", b"none"], [b"DEL", b"new"]]


@shape("Sets: one large set of SHA-1 digests", BATCH)
def fingerprints(draw: Random, number: int) -> Commands:
    return [[b"SADD", b"dupefilter", *batch(number, lambda _: [hexadecimal(draw, 40)])]]


@shape("Sorted sets: sliding windows, ZREMRANGEBYSCORE")
def windows(draw: Random, number: int) -> Commands:
    key = b"window:%d" % number
    requests = batch(0, lambda at: (b"%d" % (NOW_MS + at), uuid(draw)), draw.randint(5, 60))
    return [[b"ZADD", key, *requests], [b"ZREMRANGEBYSCORE", key, b"0", b"%d" % (NOW_MS + 2)]]


@shape("Sorted sets: feeds of 150 to 800 IDs, ZUNIONSTORE")
def feeds(draw: Random, number: int) -> Commands:
    posts = batch(0, lambda _: [b"%d" % draw.getrandbits(57)] * 2, draw.randint(150, 800))
    return [[b"ZADD", b"new", *posts], [b"ZUNIONSTORE", b"feed:%d" % number, b"1", b"new"], [b"DEL", b"new"]]


@shape("Sorted sets: one leaderboard of UUIDs, ZINCRBY", BATCH)
def leaderboard(draw: Random, number: int) -> Commands:
    words = batch(number, lambda _: (number_in(draw, 0, 10**6), uuid(draw)))
    raised = [[b"ZINCRBY", b"leaderboard", number_in(draw, 1, 10**4), member] for member in words[1::10]]
    return [[b"ZADD", b"leaderboard", *words], *raised]


@shape("Sorted sets: one set of SHA-256 digests", BATCH)
def digests(draw: Random, number: int) -> Commands:
    return [[b"ZADD", b"seen", *batch(number, lambda at: (b"%d" % (NOW_MS + at), hexadecimal(draw, 64)))]]


@shape("Sorted sets: one Sidekiq schedule", BATCH)
def schedule(draw: Random, number: int) -> Commands:
    words = batch(
        number, lambda _: (b"%f" % (1.79e9 + draw.random() * 1e6), text(draw, 130, 400) + uuid(draw))
    )
    return [[b"ZADD", b"schedule", *words]]


@shape("Sorted sets: one geospatial index", BATCH)
def places(draw: Random, number: int) -> Commands:
    def place(at: int) -> list[bytes]:
        return [b"%.5f" % draw.uniform(-10, 30), b"%.5f" % draw.uniform(36, 60), b"place:%d" % at]

    return [[b"GEOADD", b"places", *batch(number, place)]]


def event(draw: Random, key: bytes, number: int) -> list[bytes]:
    fields = [b"type", b"order.paid", b"order", uuid(draw), b"payload", text(draw, 40, 200)]
    return [b"XADD", key, b"%d-0" % (NOW_MS + 7 * number), *fields]


@shape("Streams: one event log")
def event_log(draw: Random, number: int) -> Commands:
    return [event(draw, b"events", number)]


@shape("Streams: one stream with pending entries", BATCH)
def pending_events(draw: Random, number: int) -> Commands:
    group = [] if number else [[b"XGROUP", b"CREATE", b"events", b"workers", b"0", b"MKSTREAM"]]
    read = [b"XREADGROUP", b"GROUP", b"workers", b"worker-%d" % (number % 8), b"STREAMS", b"events", b">"]
    return [*group, *(event(draw, b"events", number * BATCH + at) for at in range(BATCH)), read]


@shape("Streams: histories of 2 to 60 events")
def histories(draw: Random, number: int) -> Commands:
    return [event(draw, b"history:%d" % number, at) for at in range(draw.randint(2, 60))]
