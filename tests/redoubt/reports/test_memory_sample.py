"""MEMORY SAMPLE, compared with MEMORY USAGE of every key."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from redoubt.reports.memory_sample import STEP_WORK
from tests.redoubt.harness import Client, Harness
from tests.redoubt.reports.test_key_prefixes import fill, usage


def steps(client: Client, *options: str | int) -> Iterator[list[Any]]:
    cursor = None
    while cursor != b"0":
        cursor, examined, rows = client.ask("MEMORY", "SAMPLE", cursor or 0, *options)
        assert examined < STEP_WORK + 256
        yield rows


def sampled(client: Client, *options: str | int) -> list[Any]:
    return [row for rows in steps(client, *options) for row in rows]


def test_a_small_dataset_is_listed_whole() -> None:
    client = Harness().connect()
    assert sampled(client) == []
    client.pipeline("SET foo v EX 100", "SELECT 3", f"RPUSH {{foo}}{'x' * 300} v")
    first, second = sampled(client)
    assert second == [b"{foo}" + b"x" * 251, 305, 3, 12182, b"list", usage(client, "*"), 0, b"1"]
    assert (first[0], first[6]) == (b"foo", 1)


def test_the_weights_estimate_many_small_keys_and_few_large_keys() -> None:
    client = Harness().connect()
    groups = {"small:": (9000, 10), "medium:": (20, 20_000), "huge:": (1, 150_000)}
    for prefix, (count, size) in groups.items():
        fill(client, prefix, count, size)
    rows = sampled(client, "SAMPLES", 500)
    assert len(rows) < 550
    for prefix, (count, _) in groups.items():
        own = [(row[5], float(row[7])) for row in rows if row[0].startswith(prefix.encode())]
        estimates = sum(weight for _, weight in own), sum(size * weight for size, weight in own)
        assert estimates == pytest.approx((count, usage(client, f"{prefix}*")), rel=0.03)
    assert sum(row[7] == b"1" for row in sampled(client, "SAMPLES", 1, "MINBYTES", 15_000)) == 21


def test_a_growing_table_returns_each_key_once() -> None:
    client, names = Harness().connect(), []
    fill(client, "old:", 1000, 1)
    for number, rows in enumerate(steps(client, "MINBYTES", 1)):
        names += [row[0] for row in rows if row[0].startswith(b"old:")]
        fill(client, f"new:{number}:", 100, 1)
    assert len(names) == len(set(names)) == 1000


def test_the_walk_changes_nothing_that_eviction_depends_on() -> None:
    server = Harness("--maxmemory-policy", "allkeys-lru")
    client = server.connect()
    fill(client, "key:", 50, 1)
    server.advance(5500)
    before = client.session.db.random.getstate()
    assert len(sampled(client)) == 50
    assert client.session.db.random.getstate() == before
    assert (client.info("stats")["keyspace_hits"], client.ask("OBJECT", "IDLETIME", "key:1")) == ("0", 5)


@pytest.mark.parametrize(
    ("rules", "is_allowed"), [("%R~*", True), ("%W~*", False), ("~web:*", False), ("~* db=0", False)]
)
def test_only_a_reader_of_all_keys_gets_names(rules: str, is_allowed: bool) -> None:
    client = Harness().connect()
    client.pipeline("SELECT 1", "SET secret v", "SELECT 0", f"ACL SETUSER u on >p +@all {rules}", "AUTH u p")
    reply = client.ask("MEMORY", "SAMPLE", 0)
    assert reply[2][0][0] == b"secret" if is_allowed else reply.text.startswith(b"NOPERM")


@pytest.mark.parametrize("words", ["-1", "x", "0 SAMPLES 0", "0 MINBYTES", "0 COUNT 1"])
def test_invalid_arguments_are_refused(words: str) -> None:
    assert Harness().connect().ask("MEMORY", "SAMPLE", *words.split()).text.startswith(b"ERR")
