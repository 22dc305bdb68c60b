"""Memory by key prefix, compared with MEMORY USAGE of every key."""

from __future__ import annotations

import re
from typing import Any

import pytest

from redoubt.reports import key_prefixes, metrics
from redoubt.resp.replies import ErrorReply
from tests.redoubt.harness import Client, Harness


def fill(client: Client, prefix: str, count: int, size: int) -> None:
    client.ask("MSET", *(word for at in range(count) for word in (f"{prefix}{at}", "x" * size)))


def usage(client: Client, pattern: str) -> int:
    keys: Any = client.ask("KEYS", pattern)
    return sum(client.pipeline(*(f"MEMORY USAGE {key.decode()}" for key in keys)))


def report(client: Client, *options: str | int) -> tuple[dict[bytes, Any], dict[bytes, list[int]]]:
    reply: Any = client.ask("MEMORY", "PREFIXES", *options)
    fields = dict(zip(reply[::2], reply[1::2], strict=True))
    return fields, {row[1]: row[3:6:2] for row in fields[b"prefixes"]}


def scraped(server: Harness) -> dict[str, int]:
    text = "".join(metrics.render(server.node.state, {"redoubt_key_prefix_memory_bytes"}))
    return {prefix: int(size) for prefix, size in re.findall(r'prefix="(.*)"} (\d+)', text)}


def test_a_small_dataset_is_exact() -> None:
    client = Harness().connect()
    assert report(client)[1] == {}
    fill(client, "web:cart:", 30, 500)
    fill(client, "web:", 20, 10)
    fill(client, "bill/", 5, 10)
    assert report(client)[1] == {b"web:": [usage(client, "web:*"), 50], b"(other)": [usage(client, "b*"), 5]}
    assert list(report(client, "DEPTH", 2)[1]) == [b"web:cart:", b"web:", b"(other)"]
    assert report(client, "DEPTH", 2, "COUNT", 1)[1][b"(other)"][1] == 25
    assert list(report(client, "DELIMITER", "/")[1]) == [b"bill/", b"(other)"]


def test_a_large_dataset_is_estimated_from_a_bounded_sample_of_all_databases() -> None:
    client = Harness().connect()
    fill(client, "web:", 2000, 20)
    fill(client, "bill:", 1000, 300)
    exact = {b"web:": usage(client, "web:*"), b"bill:": usage(client, "bill:*")}
    client.ask("SELECT", 3)
    fill(client, "jobs:", 1000, 100)
    exact[b"jobs:"] = usage(client, "*")
    fields, rows = report(client)
    assert fields[b"keys.count"] == 4000 and 600 <= fields[b"keys.sampled"] <= 1016
    assert {prefix: row[0] for prefix, row in rows.items()} == pytest.approx(exact, rel=0.2)


def test_a_huge_key_is_either_counted_once_or_unattributed() -> None:
    client = Harness().connect()
    fill(client, "web:", 200, 10)
    fill(client, "huge:", 1, 1_000_000)
    reports = [report(client, "SAMPLES", 50) for _ in range(30)]
    assert {b"huge:" in rows for _, rows in reports} == {True, False}
    for fields, rows in reports:
        assert rows.get(b"huge:", [0])[0] + fields[b"unattributed.bytes"] == pytest.approx(
            1_000_000, rel=0.05
        )


@pytest.mark.parametrize("options", [("SAMPLES", 10_001), ("DEPTH", 0), ("DELIMITER", ""), ("COUNT",)])
def test_invalid_options_are_refused(options: tuple[str | int, ...]) -> None:
    assert isinstance(Harness().connect().ask("MEMORY", "PREFIXES", *options), ErrorReply)


def test_the_metrics_have_only_a_bounded_number_of_the_users_prefixes() -> None:
    server = Harness()
    client = server.connect()
    fill(client, "web:cart:", 10, 1000)
    fill(client, "web:", 10, 10)
    fill(client, "alice@example:", 1, 10)
    assert list(scraped(server)) == ["(other)"]
    client.pipeline("ACL SETUSER web ~web:* ~*z", "ACL SETUSER cart ~web:cart:*")
    found = scraped(server)
    assert found.pop("(unattributed)") < 1000
    assert found == {"web:": usage(client, "web:*"), "(other)": usage(client, "alice*")}
    client.ask("ACL", "SETUSER", "many", *(f"~team{at}:*" for at in range(80)))
    client.pipeline(*(f"SET team{at}:1 x" for at in range(80)))
    assert len(scraped(server)) == key_prefixes.SERIES_MAX + 2 and "web:" in scraped(server)


def counted(server: Harness, name: str) -> dict[str, int]:
    """Return the nonzero series of a counter by their label values."""
    server.advance(100)
    text = "".join(metrics.render(server.node.state, {f"redoubt_key_prefix_{name}_total"}))
    series = re.findall(r"\{(.*)} ([1-9]\d*)", text)
    return {" ".join(labels.split('"')[1::2]): int(count) for labels, count in series}


def test_declared_prefixes_count_hits_evictions_and_misses_by_cause() -> None:
    server = Harness("--maxmemory-policy", "allkeys-lru", "--maxmemory", "100000")
    client = server.connect()
    client.ask("CONFIG", "SET", "key-prefixes", "web: web:cart: batch:")
    server.advance(200)
    client.pipeline("SET web:1 v", "HSET web:cart:1 f v", "GET web:1", "EXISTS web:1", "HGET web:cart:1 f")
    for number in range(30):
        server.advance(100)
        client.ask("SET", f"batch:{number}", "x" * 6000)
    client.pipeline("SET web:2 v PX 50")
    server.advance(2000)
    client.pipeline("GET web:1", "TTL web:1", "GET web:2", "GET web:cart:2", "GET alice@example")
    assert counted(server, "hits") == {"web:": 2, "web:cart:": 1}
    assert counted(server, "misses") == {
        "web: evicted": 2,
        "web: expired": 1,
        "web:cart: never_stored": 1,
        "(other) never_stored": 1,
    }
    assert counted(server, "evicted_keys") == {"web:": 1, "web:cart:": 1, "batch:": 30 - client.ask("DBSIZE")}
    assert scraped(server)["batch:"] == usage(client, "batch:*")
    client.ask("CONFIG", "RESETSTAT")
    assert counted(server, "hits") == {}


def test_a_busy_server_estimates_the_shares_and_keeps_the_totals_exact() -> None:
    server = Harness("--key-prefixes", "a: b:")
    client = server.connect()
    client.ask("MSET", "a:1", 1, "b:1", 1)
    for _ in range(30):
        client.ask("MGET", *["a:1", "a:1", "a:1", "b:1", "b:2"] * 500)
        server.advance(100)
    hits = counted(server, "hits")
    assert sum(hits.values()) == 60_000 and hits["a:"] == pytest.approx(45_000, rel=0.05)
    assert counted(server, "misses") == {"b: unknown": 15_000}


@pytest.mark.parametrize("prefixes", ["web:*", 'a"b', "x" * 65, " ".join(map(str, range(33)))])
def test_invalid_prefixes_are_refused(prefixes: str) -> None:
    assert b"key prefix" in Harness().connect().ask("CONFIG", "SET", "key-prefixes", prefixes).text
