"""An index equals the keys after every kind of write, on a master and on its replica."""

from __future__ import annotations

from random import Random

import pytest

from redoubt.resp.replies import OK
from tests.effort import effort
from tests.redoubt.harness import Harness
from tests.redoubt.replication.network import pair
from tests.redoubt.search.server import SearchClient
from tests.redoubt.search.service.items import CREATE, client_of, fill, with_index

KEYS = ["item:0", "item:1", "item:2", "other"]
WRITES = [
    *["HSET {a} color {color}", "HSET {a} price {n} color {color}", "HSET {a} padding " + "x" * 300] * 2,
    *("HSETNX {a} color {color}", "HINCRBY {a} price 9", "HINCRBYFLOAT {a} price -9", "HDEL {a} color"),
    *(
        "HGETDEL {a} FIELDS 1 price",
        "HSETEX {a} PX {n} FIELDS 1 color red",
        "HGETEX {a} PX {n} FIELDS 1 price",
    ),
    *("HPEXPIRE {a} {n} FIELDS 1 color", "HPEXPIRE {a} {n} FIELDS 1 price", "HPERSIST {a} FIELDS 1 color"),
    *["""JSON.SET {a} $ '{{"color":"{color}","price":{n}}}'""", "UNLINK {a}"] * 2,
    *("JSON.NUMINCRBY {a} $.price 9", "JSON.DEL {a} $.color", """JSON.MERGE {a} $ '{{"color":"{color}"}}'"""),
    *("JSON.CLEAR {a} $.price", """JSON.STRAPPEND {a} $.color '"x"'""", "JSON.MSET {a} $.price {n}"),
    *("PEXPIRE {a} {n}", "PERSIST {a}", "SET {a} text PX 5", "RENAME {a} {b}", "COPY {a} {b} REPLACE"),
    *("MOVE {a} 1", "SWAPDB 0 1"),
    """EVAL "redis.call('RESTORE', '{b}', {n}, redis.call('DUMP', '{a}'), 'REPLACE')" 0""",
]


def check(client: SearchClient) -> None:
    """Query first, because reading a key deletes it if it has expired."""
    queries = ("*", "@color:{red}", "@price:[15 +inf]")
    found = [[client.found(index, query) for query in queries] for index in ("items", "json")]
    expected: list[list[list[bytes]]] = [[[], [], []], [[], [], []]]
    for key in KEYS[:-1]:
        if isinstance(fields := client.ask("HKEYS", key), list):
            lists, (color, price) = expected[0], client.ask("HMGET", key, "color", "price")
        elif isinstance(fields := client.ask("JSON.GET", key), bytes):
            lists = expected[1]
            color, price = (
                client.ask("JSON.GET", key, path).strip(b'["]') for path in ("$.color", "$.price")
            )
        else:
            continue
        for keys, is_match in zip(lists, (fields, color == b"red", float(price or 0) >= 15), strict=True):
            if is_match:
                keys.append(key.encode())
    assert found == expected


@pytest.mark.parametrize("seed", range(effort(test=2, proof=100)))
def test_random_writes_and_expiry_keep_the_indexes_exact(seed: int) -> None:
    random = Random(seed)
    network, master, replica = pair()
    writer, reader = with_index(master), client_of(replica)
    writer.run("FT.CREATE json ON JSON PREFIX 1 item: SCHEMA $.color AS color TAG $.price AS price NUMERIC")
    for _ in range(200):
        (a, b), color = random.sample(KEYS, 2), random.choice(["red", "blue"])
        writer.run(random.choice(WRITES).format(a=a, b=b, color=color, n=random.randint(1, 30)))
        network.settle()
        pause_ms = random.choice([0, 0, 1, 5])
        for client in (reader, writer):
            client.harness.advance(pause_ms)
            check(client)


def test_queries_on_a_replica_hide_expired_keys_and_fields() -> None:
    network, master, replica = pair()
    writes = ("HPEXPIRE item:1 10 FIELDS 1 color", "HPEXPIRE item:1 20 FIELDS 1 price", "PEXPIRE item:1 30")
    with_index(master).pipeline("HSET item:1 color red price 1 size 2", *writes)
    network.settle()
    reader, counts = client_of(replica), []
    for pause_ms in (10, 1, 10, 9, 1):
        replica.advance(pause_ms)
        counts.append([len(reader.found("items", query)) for query in ("@color:{red}", "@price:[1 1]", "*")])
    assert counts == [[1, 1, 1], [0, 1, 1], [0, 0, 1], [0, 0, 1], [0, 0, 0]]


def test_transactions_and_scripts_find_their_own_writes() -> None:
    client = client_of(Harness())
    fill(client, 400)
    query = "FT.SEARCH items @color:{blue} NOCONTENT"
    replies = client.pipeline("MULTI", CREATE, "HSET item:7 color blue", query, "EXEC")
    assert replies[-1] == [OK, 0, [1, b"item:7"]]
    script = "redis.call('RENAME', 'item:7', 'item:x') return redis.call(unpack(ARGV))"
    assert client.ask("EVAL", script, 0, *query.split()) == [1, b"item:x"]
