"""The estimated hit ratio and the causes of misses, as INFO cache reports them."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

import pytest

from redoubt.statistics.growth import Growth
from redoubt.statistics.hit_ratio_curve import FACTORS, HitRatioCurve
from tests.redoubt.harness import Client, Harness

VALUE = Random(1).randbytes(6000)


def cache(policy: str = "allkeys-lru", maxmemory: int = 1_000_000) -> tuple[Harness, Client]:
    harness = Harness("--maxmemory-policy", policy, "--maxmemory", str(maxmemory), "--hit-ratio-window", "10")
    harness.advance(200)
    return harness, harness.connect()


def cache_with_estimate() -> tuple[Harness, Client]:
    harness, client = cache()
    for _ in range(2):
        client.ask("MGET", *range(600))
        harness.advance(1000)
    return harness, client


def replay(harness: Harness, client: Client, ticks: int) -> dict[str, str]:
    """Read and fill keys with mixed sizes and TTLs, and return INFO cache."""
    random = Random(2)
    for _ in range(ticks):
        for number in (int(1200 * random.random() ** 3) for _ in range(25)):
            if not client.ask("STRLEN", number):
                client.ask(
                    "SET", number, VALUE[: 1000 + number % 6 * 1000], "PX", 3000 if number % 3 else 60_000
                )
        client.ask("DEL", random.randrange(300))
        harness.advance(100)
    return client.info("cache")


def misses(harness: Harness, client: Client) -> list[int]:
    harness.advance(100)
    return [int(client.info("cache")[f"misses_{cause}"]) for cause in ("evicted", "expired", "never_stored")]


@pytest.mark.parametrize(("policy", "tolerance"), [("allkeys-lru", 0.02), ("allkeys-lfu", 0.04)])
def test_a_server_of_another_size_measures_the_predicted_hit_ratio(policy: str, tolerance: float) -> None:
    predicted = replay(*cache(policy), 150)
    assert float(predicted["hit_ratio_at_200_percent"]) > float(predicted["hit_ratio_at_50_percent"]) + 0.08
    for percent in (50, 200):
        measured = float(replay(*cache(policy, 10_000 * percent), 150)["hit_ratio_at_100_percent"])
        assert float(predicted[f"hit_ratio_at_{percent}_percent"]) == pytest.approx(measured, abs=tolerance)


def test_a_busy_server_samples_fewer_keys_until_its_values_grow() -> None:
    harness, client = cache(maxmemory=10_000_000)
    tracking = harness.node.maintenance.evictor.tracking
    client.pipeline(*[f"SET {number % 100} v" for number in range(3000)])
    harness.advance(1000)
    assert tracking.miniatures.rate() < 0.1
    for number in range(100):
        client.ask("SET", number, VALUE)
    harness.advance(2000)
    assert tracking.miniatures.rate() == 1.0


def test_memory_does_not_help_a_scan() -> None:
    harness, client = cache(maxmemory=300_000)
    for number in range(1500):
        client.pipeline(f"GET {number}", f"SET {number} {'x' * 1000}")
        harness.advance(10)
    found = client.info("cache")
    assert (found["hit_ratio_estimate"], found["hit_ratio_at_400_percent"]) == ("settled", "0.0000")
    assert misses(harness, client) == [0, 0, 1500]
    assert int(found["evicted_key_idle_ms_avg"]) == pytest.approx(10 * client.ask("DBSIZE"), rel=0.2)


def test_the_start_of_a_scan_unsettles_the_estimate() -> None:
    harness, client = cache(maxmemory=300_000)
    assert replay(harness, client, 130)["hit_ratio_estimate"] == "settled"
    for first in range(10_000, 10_500, 25):
        client.ask("MGET", *range(first, first + 25))
        harness.advance(100)
    assert client.info("cache")["hit_ratio_estimate"] == "preliminary"


def test_the_brief_gain_after_a_scan_does_not_settle() -> None:
    harness, client = cache(maxmemory=300_000)
    seen = set()
    for number in [*range(1500), *list(range(1000, 1100)) * 13]:
        if not client.ask("EXISTS", number):
            client.ask("SET", number, VALUE[:1000])
        harness.advance(10)
        if number % 100 == 0 and "hit_ratio_at_100_percent" in (found := client.info("cache")):
            gain = float(found["hit_ratio_at_400_percent"]) - float(found["hit_ratio_at_100_percent"])
            seen.add((found["hit_ratio_estimate"], gain > 0.01))
    assert seen - {("preliminary", False)} == {("settled", False), ("preliminary", True)}


@pytest.mark.parametrize("read", ["GET {}", "EXISTS {}", "HGET {} f", "TTL {}", "TYPE {}"])
def test_each_miss_has_its_cause(read: str) -> None:
    harness, client = cache(maxmemory=100_000)
    client.pipeline("SET evicted v", "SET deleted v")
    for number in range(30):
        harness.advance(100)
        client.ask("SET", number, VALUE)
    assert client.pipeline("DEL deleted", "SET expired v PX 50")[0] == 0
    harness.advance(2000)
    client.pipeline(*map(read.format, ["evicted"] * 4 + ["expired"] * 3 + ["deleted", "unknown"]))
    assert misses(harness, client) == [4, 3, 2]
    client.pipeline("FLUSHALL", read.format("evicted"))
    assert misses(harness, client) == [4, 3, 3]


@pytest.mark.parametrize(
    ("command", "wait_ms", "status"),
    [
        ("PING", 1000, "preliminary"),
        ("PING", 12_000, "collecting"),
        ("CONFIG RESETSTAT", 100, "collecting"),
        ("CONFIG SET maxmemory 2000000", 100, "collecting"),
        ("CONFIG SET maxmemory-policy allkeys-lfu", 100, "collecting"),
        ("SWAPDB 0 1", 100, "collecting"),
        ("CONFIG SET maxmemory 0", 100, "off"),
        ("CONFIG SET maxmemory-policy noeviction", 100, "off"),
        ("CONFIG SET hit-ratio-window 0", 100, "off"),
        ("REPLICAOF 127.0.0.1 1", 100, "off"),
    ],
)
def test_an_outdated_estimate_is_withdrawn(command: str, wait_ms: int, status: str) -> None:
    harness, client = cache_with_estimate()
    client.pipeline(command)
    harness.advance(wait_ms)
    found = client.info("cache")
    assert (found["hit_ratio_estimate"], "hit_ratio_at_200_percent" in found) == (
        status,
        status == "preliminary",
    )


def test_keys_from_before_the_start_and_growing_values_take_memory_in_the_estimate() -> None:
    harness, client = cache("volatile-lru", 0)
    client.ask("SET", "permanent", VALUE * 60)
    client.ask("CONFIG", "SET", "maxmemory", 1_000_000)
    harness.advance(200)
    for number in range(50):
        client.pipeline(f"SET {number} v EX 1000")
        client.ask("APPEND", number, VALUE)
    for number in range(1500):
        client.ask("STRLEN", number % 50)
        harness.advance(10)
    found = client.info("cache")
    assert (found["hit_ratio_at_25_percent"], found["hit_ratio_at_100_percent"]) == ("0.0000", "1.0000")
    assert float(found["hit_ratio_at_50_percent"]) < 0.5


def test_a_cache_that_refuses_writes_has_no_estimate() -> None:
    harness, client = cache("volatile-lru", 100_000)
    for number in range(30):
        client.ask("SET", number, VALUE)
    for _ in range(3):
        client.ask("MGET", *range(600))
        harness.advance(1000)
    assert "hit_ratio_at_200_percent" not in client.info("cache")


def read_pages(harness: Harness, client: Client, ticks: int, also: str = "PING") -> dict[str, str]:
    """Read and fill 1,500 pages of 1 KB at random, and return INFO cache."""
    random = Random(ticks)
    for _ in range(ticks):
        keys = random.sample(range(1500), 60)
        client.pipeline(also)
        missed = [key for key, value in zip(keys, client.ask("MGET", *keys), strict=True) if value is None]
        client.ask("MSET", "written", 1, *(word for key in missed for word in (key, VALUE[:900])))
        harness.advance(100)
    return client.info("cache")


@pytest.mark.parametrize(("policy", "is_older"), [("allkeys-lru", True), ("allkeys-lfu", False)])
def test_a_large_busy_key_counts_once_in_a_sample(policy: str, is_older: bool) -> None:
    harness, client = cache(policy, 0 if is_older else 6_000_000)
    for _ in range(440):
        client.ask("RPUSH", "feed", VALUE)
    client.ask("CONFIG", "SET", "maxmemory", 6_000_000, "lfu-log-factor", 0)
    harness.advance(200)
    harness.node.maintenance.evictor.tracking.miniatures.lower_rate(0.9)
    predicted = read_pages(harness, client, 200, "LLEN feed")["hit_ratio_at_50_percent"]
    client.ask("CONFIG", "SET", "maxmemory", 3_000_000)
    measured = read_pages(harness, client, 80, "LLEN feed")["hit_ratio_at_100_percent"]
    assert float(predicted) == pytest.approx(float(measured), abs=0.05) and float(measured) < 0.4


@pytest.mark.parametrize("command", ["PING", "DEL feed"])
def test_an_idle_or_deleted_large_key_leaves_room_in_the_estimate(command: str) -> None:
    harness, client = cache(maxmemory=6_000_000)
    harness.node.maintenance.evictor.tracking.miniatures.lower_rate(0.5)
    client.ask("SET", "feed", Random(1).randbytes(2_600_000))
    harness.advance(200)
    assert float(read_pages(harness, client, 200, command)["hit_ratio_at_50_percent"]) > 0.95


def test_a_size_that_would_refuse_writes_has_no_hits() -> None:
    harness, client = cache("volatile-lru", 2_500_000)
    found = read_pages(harness, client, 200)
    assert found["hit_ratio_at_50_percent"] == "0.0000" and float(found["hit_ratio_at_75_percent"]) > 0.95


@pytest.mark.parametrize(("fields_per_write", "mismatch"), [(1, "growing_values"), (10, None)])
def test_hashes_that_fill_field_by_field_get_no_estimate(fields_per_write: int, mismatch: str | None) -> None:
    (harness, client), random = cache(), Random(1)
    for _ in range(80):
        for key, first in ((random.randrange(200), random.randrange(10)) for _ in range(30)):
            if client.ask("HGET", key, first) is None:
                for field in range(first, first + fields_per_write):
                    client.ask("HSET", key, field % 10, VALUE[:60])
        harness.advance(100)
    found = client.info("cache")
    assert found.get("hit_ratio_estimate_mismatch") == mismatch
    assert ("hit_ratio_at_50_percent" in found) == (mismatch is None)


def test_a_model_of_another_size_gives_no_estimate() -> None:
    harness, client = cache(maxmemory=60_000_000)
    miniatures = harness.node.maintenance.evictor.tracking.miniatures
    miniatures.lower_rate(0.5)
    names = (b"blob:%d" % number for number in range(400))
    for name in [one for one in names if not miniatures.samples(hash(one) % 2**64)][:40]:
        client.ask("SET", name, Random(1).randbytes(200_000))
    found = read_pages(harness, client, 60)
    assert (found["hit_ratio_estimate"], found["hit_ratio_estimate_mismatch"]) == ("unreliable", "size")


@pytest.mark.parametrize(("modeled", "mismatch"), [(200.0, "hit_ratio"), (280.0, ""), (400.0, "hit_ratio")])
def test_a_model_with_another_hit_ratio_gives_no_estimate(modeled: float, mismatch: str) -> None:
    curve = HitRatioCurve()
    for now_ms in (1000, 2000):
        interval = curve.current
        interval.reads, interval.sampled_reads = 1000, 1000.0
        interval.misses, interval.sampled_misses = 300, 300.0
        interval.miniature_misses = [modeled] * len(FACTORS)
        curve.advance(now_ms, 10_000)
    assert (curve.mismatch, not curve.ratios) == (mismatch, bool(mismatch))


@pytest.mark.parametrize(
    ("size_at", "steady_bytes"),
    [
        (lambda step: step * 1000, 60_000),
        (lambda step: step // 10 * 10_000, 60_000),
        (lambda step: 1000 * min(step, 35), 0),
        (lambda step: 50_000 * (step > 58), 0),
        (lambda step: 50_000 * (step > 20) + step, 60),
    ],
    ids=["even", "batches", "ended load", "recent load", "load and trickle"],
)
def test_a_single_load_is_no_steady_growth(size_at: Callable[[int], int], steady_bytes: int) -> None:
    growth = Growth()
    for step in range(61):
        growth.add(step * 30_000, size_at(step))
    assert growth.steady_bytes() == steady_bytes


def test_the_growth_covers_the_last_half_hour() -> None:
    growth = Growth()
    for step in range(100):
        growth.add(step * 30_000, max(step, 70) * 1000)
    assert (growth.grown_bytes, growth.period_ms) == (29_000, 1_800_000)
    harness, client = cache()
    client.ask("SET", "key", VALUE)
    harness.advance(32_000)
    found = client.info("cache")
    assert 6000 < int(found["dataset_growth_bytes"]) < 7000 and found["dataset_growth_seconds"] == "30"
    assert found["dataset_steady_growth_bytes"] == "0"
