"""Eviction: the dataset stays below its limit, and the right keys go."""

from __future__ import annotations

from random import Random

import pytest

from redoubt.data.keyspace.access_hints import clear_stamps, frequency_of
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.eviction import VICTIMS_KEEPING_PACE, VICTIMS_MAX, Evictor, time_limit_us
from redoubt.data.keyspace.memory import used_memory
from tests.redoubt.harness import Client, Harness

NOW_MS = 1_700_000_000_000
POLICIES = (
    "allkeys-lru",
    "volatile-lru",
    "allkeys-lfu",
    "volatile-lfu",
    "allkeys-random",
    "volatile-random",
    "volatile-ttl",
    "allkeys-lrm",
    "volatile-lrm",
)


def evictor_of(policy: str, keyspaces: list[Keyspace]) -> Evictor:
    evictor = Evictor(keyspaces)
    evictor.set_policy(0, policy, 10, 1)
    return evictor


def filled(count: int, database: int = 0, is_cluster: bool = False) -> Keyspace:
    """Make a keyspace whose even keys expire, the sooner the lower their number."""
    keyspace = Keyspace(database, Random(database + 1), is_cluster)
    fill(keyspace, count)
    return keyspace


def fill(keyspace: Keyspace, count: int) -> None:
    for number in range(count):
        key = b"key:%d" % number
        keyspace.set(key, b"v" * 50)
        if number % 2 == 0:
            keyspace.set_expire(key, NOW_MS + 1000 + number)


@pytest.mark.parametrize("percent", [97, 90, 75])
@pytest.mark.parametrize("policy", POLICIES)
def test_a_lower_limit_costs_its_share_of_the_keys_and_no_more(policy: str, percent: int) -> None:
    keyspace = filled(8000)
    keyspace.measure()
    evictor = evictor_of(policy, [keyspace])
    evictor.limit_bytes = used_memory([keyspace]) * percent // 100
    for _ in range(50):  # ticks: what the victims leave in their buckets must not ask for further ones
        assert evictor.make_room()
        keyspace.measure()
    # The tables stay as large as they were.
    assert 0 < 8000 - len(keyspace) <= 1.5 * 8000 * (100 - percent) / 100


@pytest.mark.parametrize("is_cluster", [False, True])
@pytest.mark.parametrize("policy", POLICIES)
def test_the_dataset_is_brought_below_the_limit(policy: str, is_cluster: bool) -> None:
    keyspace = filled(2000, is_cluster=is_cluster)
    evictor = evictor_of(policy, [keyspace])
    victims: list[bytes] = []
    evictor.on_evicted = lambda database, key: victims.append(key)
    evictor.limit_bytes = used_memory([keyspace]) * 9 // 10
    assert evictor.make_room()
    assert used_memory([keyspace]) <= evictor.limit_bytes
    assert len(victims) + len(keyspace) == 2000
    assert len(victims) == len(set(victims)) > 0
    if policy.startswith("volatile"):
        assert all(int(key[4:]) % 2 == 0 for key in victims)


@pytest.mark.parametrize("policy", POLICIES)
def test_eviction_fails_without_evictable_keys(policy: str) -> None:
    keyspace = Keyspace(0, Random(1), False)
    if policy.startswith("volatile"):
        keyspace.set(b"persistent", b"v")
    evictor = evictor_of(policy, [keyspace])
    evictor.limit_bytes = 1
    assert evictor.make_room() is (len(keyspace) == 0)
    assert len(keyspace) == int(policy.startswith("volatile"))


def test_noeviction_frees_nothing() -> None:
    keyspace = filled(10)
    evictor = evictor_of("noeviction", [keyspace])
    evictor.limit_bytes = 1
    assert not evictor.make_room()
    assert len(keyspace) == 10
    evictor.limit_bytes = 0
    assert evictor.make_room()


def test_an_eviction_call_is_bounded_and_reports_its_backlog() -> None:
    keyspace = filled(VICTIMS_MAX + 500)
    evictor = evictor_of("allkeys-random", [keyspace])
    evictor.limit_bytes = 1
    assert evictor.make_room()
    assert evictor.is_behind
    assert len(keyspace) == 500


def test_lru_keeps_recently_used_keys() -> None:
    keyspace = Keyspace(0, Random(1), False)
    evictor = evictor_of("allkeys-lru", [keyspace])
    fill(keyspace, 3000)
    used = [b"key:%d" % number for number in range(0, 3000, 10)]
    evictor.tracking.set_clock(100)
    for key in used:
        keyspace.lookup(key, NOW_MS)
    evictor.limit_bytes = used_memory([keyspace]) * 3 // 4
    evictor.make_room()
    assert len(keyspace) < 2500
    assert all(keyspace.get(key) is not None for key in used)


def test_lru_hit_rate_is_that_of_true_lru_within_a_point() -> None:
    random = Random(7)
    universe, capacity, accesses = 4000, 800, 40_000
    weights = [1 / (rank + 1) for rank in range(universe)]
    asked = random.choices([b"key:%d" % rank for rank in range(universe)], weights, k=accesses)
    keyspace = Keyspace(0, Random(1), False)
    evictor = evictor_of("allkeys-lru", [keyspace])
    true_lru: dict[bytes, None] = {}
    hits = true_hits = 0
    for key in asked:
        evictor.tracking.set_clock(evictor.tracking.now_ms + 1)
        if key in true_lru:
            true_hits += 1
            del true_lru[key]
        true_lru[key] = None
        if len(true_lru) > capacity:
            del true_lru[next(iter(true_lru))]
        if keyspace.lookup(key, NOW_MS) is not None:
            hits += 1
            continue
        keyspace.set(key, b"v")
        while len(keyspace) > capacity:
            evictor.limit_bytes = used_memory([keyspace]) - 1
            evictor.make_room()
    assert abs(hits - true_hits) / accesses < 0.01


def test_lfu_keeps_frequently_used_keys() -> None:
    keyspace = Keyspace(0, Random(1), False)
    keyspace.clock_ms = NOW_MS
    evictor = evictor_of("allkeys-lfu", [keyspace])
    fill(keyspace, 2000)
    often = [b"key:%d" % number for number in range(0, 2000, 20)]
    for _ in range(30):
        for key in often:
            keyspace.lookup(key, NOW_MS)
    evictor.limit_bytes = used_memory([keyspace]) * 3 // 4
    evictor.make_room()
    assert all(keyspace.get(key) is not None for key in often)


def test_the_counters_of_many_keys_go_in_slices() -> None:
    harness = Harness("--maxmemory-policy", "allkeys-lfu")
    client, keyspace = harness.connect(), harness.node.state.keyspaces[0]
    client.ask("MSET", *range(20_000))
    client.ask("CONFIG", "SET", "maxmemory-policy", "noeviction")
    counted = []
    for _ in range(5):
        counted.append(sum(len(bucket.stamps) for bucket in keyspace.buckets.all()))
        harness.advance(100)
    assert counted[0] == 10_000 > counted[1] > 5000 and counted[-1] == 0


def test_leaving_an_lfu_policy_forgets_the_counters() -> None:
    keyspace = Keyspace(0, Random(1), False)
    evictor = evictor_of("allkeys-lfu", [keyspace])
    keyspace.set(b"k", b"v")
    assert frequency_of(keyspace, keyspace.buckets[0], b"k") == 5
    evictor.set_policy(0, "allkeys-random", 10, 1)
    clear_stamps(keyspace)
    assert len(keyspace.buckets[0].stamps) == 0
    evictor.set_policy(0, "allkeys-lfu", 10, 1)
    assert keyspace.buckets[0].writable_stamps().get(b"k", -1) == -1


def test_volatile_ttl_evicts_the_earliest_expiry_first() -> None:
    keyspace = filled(30)
    evictor = evictor_of("volatile-ttl", [keyspace])
    victims: list[bytes] = []
    evictor.on_evicted = lambda database, key: victims.append(key)
    for _ in range(3):
        evictor.limit_bytes = used_memory([keyspace]) - 1
        evictor.make_room()
    assert victims == [b"key:0", b"key:2", b"key:4"]


def test_every_database_gives_in_proportion_to_its_keys() -> None:
    keyspaces = [filled(1800, 0), filled(200, 1), Keyspace(2, Random(9), False)]
    evictor = evictor_of("allkeys-random", keyspaces)
    evicted = [0, 0, 0]

    def count(database: int, key: bytes) -> None:
        evicted[database] += 1

    evictor.on_evicted = count
    evictor.limit_bytes = used_memory(keyspaces) * 3 // 4
    evictor.make_room()
    assert evicted[0] > 5 * evicted[1] > 0
    assert evicted[2] == 0


def test_writers_do_not_outrun_eviction() -> None:
    keyspace = filled(20_000)
    evictor = evictor_of("allkeys-lru", [keyspace])
    evictor.set_effort(1, 5)
    limit = evictor.limit_bytes = used_memory([keyspace])
    value = b"x" * 300_000
    highest = 0
    for number in range(200):
        assert evictor.make_room()
        keyspace.set(b"large:%d" % number, value)
        highest = max(highest, used_memory([keyspace]))
    # A hundred victims each time would free 10 KB; 60 MB were written.
    assert highest <= limit + max(limit // 64, 65536) + 2 * 301_000


def test_a_lowered_limit_is_reached_in_pieces() -> None:
    keyspace = filled(5000)
    evictor = evictor_of("allkeys-random", [keyspace])
    evictor.limit_bytes = used_memory([keyspace]) // 2
    sizes = [len(keyspace)]
    while True:
        assert evictor.make_room()
        sizes.append(len(keyspace))
        if not evictor.is_behind:
            break
    assert sizes[:3] == [5000, 4000, 3000]
    assert used_memory([keyspace]) <= evictor.limit_bytes


def far_behind() -> tuple[Harness, Client]:
    """Return a server whose limit has just been lowered to a fourth of its keys, and its client."""
    harness = Harness("--maxmemory-policy", "allkeys-random")
    client = harness.connect()
    fill(harness.node.state.keyspaces[0], 20_000)
    harness.advance(100)
    client.ask("CONFIG", "SET", "maxmemory", used_memory(harness.node.state.keyspaces) // 4)
    harness.advance(1)
    assert harness.node.state.statistics.evicted_keys == VICTIMS_MAX
    return harness, client


def test_while_the_ticks_catch_up_a_pipeline_only_keeps_pace() -> None:
    harness, client = far_behind()
    client.pipeline(*[f"SET new:{number} value" for number in range(100)])
    assert harness.node.state.statistics.evicted_keys == VICTIMS_MAX + 100 * VICTIMS_KEEPING_PACE
    harness.advance(100)
    assert not harness.node.state.scheduler.due_ms
    assert used_memory(harness.node.state.keyspaces) <= harness.node.state.config.maxmemory


def test_while_the_ticks_catch_up_large_writes_add_nothing_to_the_excess() -> None:
    harness, client = far_behind()
    before = used_memory(harness.node.state.keyspaces)
    client.pipeline(*[f"SET new:{number} {'x' * 10_000}" for number in range(50)])
    assert used_memory(harness.node.state.keyspaces) <= before + 2 * 10_000


def test_a_jump_in_client_memory_is_evicted_incrementally() -> None:
    harness, client = far_behind()
    harness.node.state.client_bytes += 500_000
    client.ask("SET", "new", "value")
    assert harness.node.state.statistics.evicted_keys == VICTIMS_MAX + VICTIMS_KEEPING_PACE


def test_a_corrected_table_size_is_evicted_incrementally() -> None:
    harness, _ = far_behind()
    harness.node.state.keyspaces[0].bucket_bytes -= 2000  # a sample of buckets that was far too low
    harness.advance(1)
    before = harness.node.state.statistics.evicted_keys
    harness.node.maintenance.tick(harness.now_ms)
    harness.node.maintenance.evict()
    assert harness.node.state.statistics.evicted_keys == before + VICTIMS_MAX


def test_tenacity_is_time() -> None:
    assert [time_limit_us(tenacity) for tenacity in (0, 1, 10)] == [0, 50, 500]
    assert [round(time_limit_us(tenacity)) for tenacity in (11, 50, 99)] == [575, 133_932, 126_205_359]


def test_a_call_ends_when_its_time_is_over() -> None:
    keyspace = filled(2000)
    readings = [0]

    def clock_us() -> int:
        readings[0] += 200
        return readings[0]

    evictor = Evictor([keyspace], clock_us)
    evictor.set_policy(1, "allkeys-random", 10, 1)
    assert evictor.make_room()
    assert evictor.is_behind
    assert len(keyspace) == 2000 - 3 * 16  # the clock is read after every 16 victims
    evictor.set_effort(100, 5)
    assert evictor.make_room()
    assert (len(keyspace), evictor.is_behind) == (0, False)


def test_more_samples_find_better_victims_of_ttl() -> None:
    found = []
    for samples in (5, 100):
        keyspace = filled(20_000)
        evictor = evictor_of("volatile-ttl", [keyspace])
        evictor.set_effort(10, samples)
        victims: list[int] = []

        def note(database: int, key: bytes, victims: list[int] = victims) -> None:
            victims.append(int(key[4:]))

        evictor.on_evicted = note
        evictor.limit_bytes = used_memory([keyspace]) - 5000
        evictor.make_room()
        found.append(sum(victims) / len(victims))
    assert found[1] < found[0]


@pytest.mark.parametrize("policy", ["allkeys-lrm", "volatile-lrm"])
@pytest.mark.parametrize(
    ("create", "read", "change"),
    [
        ("SET {} v", "GET {}", "SET {} w KEEPTTL"),
        ("SET {} 1", "TOUCH {}", "INCR {}"),
        ("SET {} v", "GET {}", "EXPIRE {} 2000"),
        ("HSET {} f v", "HGET {} f", "HSET {} f w"),
        ("RPUSH {} a b", "LRANGE {} 0 -1", "LPOP {}"),
        ("XADD {} * f v", "XLEN {}", "XADD {} * f v"),
    ],
)
def test_lrm_evicts_in_the_order_of_changes_and_ignores_reads(
    policy: str, create: str, read: str, change: str
) -> None:
    harness = Harness("--maxmemory-policy", policy)
    client = harness.connect()
    for key in "abc":
        client.pipeline(create.format(key), f"EXPIRE {key} 1000")
        harness.advance(100)
    client.pipeline(change.format("a"), read.format("b"))
    victims: list[bytes] = []
    evictor = harness.node.maintenance.evictor
    evictor.on_evicted = lambda _, key: victims.append(key)
    evictor.set_policy(1, policy, 10, 1)
    evictor.make_room()
    assert victims == [b"b", b"c", b"a"]


def test_keys_have_no_stamps_under_noeviction() -> None:
    harness = Harness("--maxmemory", "10mb")
    harness.connect().pipeline("SET key v", "GET key", "RPUSH list a", "RPUSH list b")
    keyspace = harness.node.state.keyspaces[0]
    assert (len(keyspace.buckets[0].stamps), keyspace.stamp_bytes) == (0, 0)


@pytest.mark.parametrize("step_ms", [-3_600_000, 3_600_000])
def test_a_step_of_the_system_clock_changes_no_idle_time(step_ms: int) -> None:
    harness = Harness("--maxmemory-policy", "allkeys-lru")
    client = harness.connect()
    client.ask("SET", "key", "v")
    harness.node.state.clock_offset_ms += step_ms
    harness.advance(3000)
    assert client.ask("OBJECT", "IDLETIME", "key") == 3
