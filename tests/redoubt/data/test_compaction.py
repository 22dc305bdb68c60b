"""A compaction leaves every type of value as it was, and empties the sparse slabs."""

import gc
from random import Random

import pytest

from redoubt.data.keyspace import compaction as compaction_module
from redoubt.data.keyspace.compaction import Compaction
from redoubt.data.keyspace.memory import used_memory
from redoubt.data.native.memory import heap
from redoubt.data.storage.limits import Limits
from redoubt.data.storage.sizes import PACKED
from redoubt.data.types.sorted_set import SortedSet
from redoubt.maintenance.dataset import counted_buffer_bytes
from redoubt.resp.replies import ErrorReply
from tests.redoubt.data.native.memory.test_heap import (
    ALL,
    close_sparse_slabs,
    reopen,
    slabs,  # noqa: F401 - a fixture
)
from tests.redoubt.harness import Harness
from tests.redoubt.twins import is_compiled
from tests.redoubt.value_types.samples import SAMPLES, on_key

STAYING_TYPES = (b"vectorset", b"trietype0")
MOVING = [
    sample
    for sample in SAMPLES
    if sample.type not in STAYING_TYPES and not sample.create[0][0].startswith("TAPE")
]
CLUSTER = ("--cluster-enabled", "yes", "--cluster-require-full-coverage", "no")


def compact(harness, between=lambda: None):
    close_sparse_slabs(room_bytes=ALL)
    compaction = Compaction(harness.node.state.keyspaces, harness.node.state.search.movable_lists())
    while compaction.step():
        between()
    reopen()


def sparse_bytes():
    heap.count_slabs(0, ALL)
    return heap.sparse_bytes()


def sparse_server(sample, total_bytes):
    """Fill a server with copies of a sample, and delete three quarters of them."""
    harness = Harness("--enable-debug-command", "yes")
    client = harness.connect()
    for name, value in sample.directives.items():
        client.ask("CONFIG", "SET", name, value)
    keys = []
    while len(keys) < 4 or (used_memory(harness.node.state.keyspaces) < total_bytes and len(keys) < 400):
        keys.append(b"key:%d" % len(keys))
        for words in sample.create:
            assert not isinstance(client.ask(*on_key(keys[-1], words)), ErrorReply)
    client.ask("DEL", *(key for number, key in enumerate(keys) if number % 4))
    harness.advance(300)
    return harness, client, keys[::4]


@pytest.mark.parametrize("sample", MOVING, ids=lambda sample: sample.name)
def test_a_value_is_the_same_after_it_has_moved_and_can_still_change(sample):
    harness, client, keys = sparse_server(sample, 1 << 20 if PACKED else 0)
    digest, used = client.ask("DEBUG", "DIGEST-VALUE", *keys), used_memory(harness.node.state.keyspaces)
    compact(harness)
    assert client.ask("DEBUG", "DIGEST-VALUE", *keys) == digest
    assert used_memory(harness.node.state.keyspaces) == used
    for key in keys:
        assert not isinstance(client.ask(*on_key(key, sample.change)), ErrorReply)
    assert client.ask("DEBUG", "RELOAD") is not None and client.ask("DBSIZE") == len(keys)


FILLINGS = {
    "short strings": "redis.call('SET', KEYS[1]..i, string.rep('x', 90))",
    "long strings": "redis.call('SET', KEYS[1]..i, string.rep('x', 300))",
    "long keys": "redis.call('SET', KEYS[1]..i..string.rep('k', 300), 1)",
    "growable strings": "redis.call('SETRANGE', KEYS[1]..i, 300, 'x')",
    "hashes": "local v = string.rep('x', 60) redis.call('HSET', KEYS[1]..i, 1, v, 2, v, 3, v, 4, v, 5, v)",
    "lists": "redis.call('RPUSH', KEYS[1]..i, string.rep('x', 300))",
    "documents": "redis.call('JSON.SET', KEYS[1]..i, '$', '\"'..string.rep('x', 300)..'\"')",
    "one hash": "redis.call('HSET', KEYS[1], i, string.rep('x', 300))",
    "one set": "redis.call('SADD', KEYS[1], i..string.rep('x', 200))",
    "one sorted set": "for j = 1, 5 do redis.call('ZADD', KEYS[1], i, j..i..string.rep('x', 100)) end",
    "one list": "redis.call('RPUSH', KEYS[1], string.rep('x', 300))",
    "one stream": "redis.call('XADD', KEYS[1], '*', 'a', string.rep('x', 300))",
    "one array": "redis.call('ARSET', KEYS[1], i, string.rep('x', 300))",
}


@pytest.mark.parametrize("name", FILLINGS)
def test_the_gaps_that_deleted_data_leaves_between_other_data_are_closed(name):
    """Interpreted objects cannot move, so only the compiled server closes the gaps."""
    is_moving = is_compiled(compaction_module)
    harness = Harness("--databases", "2")
    client = harness.connect()
    gc.collect()
    baseline = sparse_bytes()
    script = f"for i = 1, ARGV[1] do for db = 0, 1 do redis.call('SELECT', db) {FILLINGS[name]} end end"
    assert client.ask("EVAL", script, 1, "k", 30_000 if is_moving else 100) is None
    client.ask("FLUSHDB")
    harness.advance(1000)
    gaps = sparse_bytes() - baseline
    compact(harness)
    # The objects of pytest cannot move, and each of their slabs can be chosen in place of one that could.
    assert not is_moving or sparse_bytes() - 2 * baseline < max(gaps / 10, 300_000) < gaps


@pytest.mark.parametrize("seed", range(3))
def test_values_of_mixed_sizes_move_between_writes_and_the_steps_of_a_snapshot(seed):
    random, harness, model = Random(seed), Harness("--rdbcompression", "no"), {}
    client, noise, moved_before = harness.connect(), random.randbytes(1 << 20), heap.moved_bytes()

    def write():
        key, start = b"%d" % random.randrange(8000), random.randrange(1000)
        value = noise[start : start + int(1500 * random.lognormvariate(0, 1))]
        command = random.choice(["SET", "SET", "APPEND"])
        client.ask(command, key, value)
        model[key] = model.get(key, b"") + value if command == "APPEND" else value

    def contents(reader):
        return {key: reader.ask("GET", key) for key in reader.ask("KEYS", "*")}

    def between_steps():
        if random.random() < 0.1:
            write()
        if random.random() < 0.01:
            harness.advance(1)

    for _ in range(6000):
        write()
    client.ask("DEL", *(doomed := random.sample(list(model), len(model) * 2 // 3)))
    model = {key: model[key] for key in model.keys() - set(doomed)}
    saved = dict(model)
    client.ask("BGSAVE")
    compact(harness, between_steps)
    harness.advance(1000)
    assert heap.is_consistent() and (heap.moved_bytes() - moved_before > 100_000) == is_compiled(heap)
    assert contents(client) == model and contents(Harness(files=dict(harness.files)).connect()) == saved


def test_a_sorted_set_finds_its_long_members_after_they_have_moved():
    harness, value = Harness(), SortedSet()
    for number in range(6000):
        value.put(b"%0300d" % number, number, Limits())
    for number in range(6000):
        if number % 4:
            value.remove(b"%0300d" % number)
        else:
            value.put(b"%0300d" % number, -number, Limits())
    harness.node.state.keyspaces[0].set(b"k", value)
    before = set(map(id, value.members()))
    compact(harness)
    members = value.members()
    assert members == [b"%0300d" % number for number in reversed(range(0, 6000, 4))]
    assert [value.score_of(member) for member in members] == [-int(member) for member in members]
    assert (set(map(id, members)) != before) == PACKED


def test_the_gaps_between_the_documents_of_a_search_index_are_closed():
    is_moving = is_compiled(compaction_module)
    count = 40_000 if is_moving else 400
    harness = Harness()
    client = harness.connect()
    client.ask("FT.CREATE", "i", "SCHEMA", "title", "TEXT", "SORTABLE", "group", "TAG")
    gc.collect()
    baseline = sparse_bytes()
    for first in range(0, count, 200):
        numbers = range(first, first + 200)
        client.pipeline(*(f"HSET {number:060} title {'t' * 90}{number % 50} group 1" for number in numbers))
    for first in range(0, count, 200):
        client.ask("DEL", *(f"{number:060}" for number in range(first, first + 200) if number % 4))
    harness.advance(1000)
    query = ("FT.SEARCH", "i", "@group:{1}", "SORTBY", "title", "LIMIT", 0, 100, "TIMEOUT", 0)
    found, gaps = client.ask("MULTI") and client.ask(*query) and client.ask("EXEC"), sparse_bytes() - baseline
    compact(harness)
    assert not is_moving or sparse_bytes() - 2 * baseline < gaps / 4  # The terms do not move.
    assert found[0][0] == count // 4
    assert (client.ask("MULTI") and client.ask(*query) and client.ask("EXEC")) == found


def test_commands_between_the_steps_find_every_key_of_a_cluster_node():
    harness = Harness(*CLUSTER)
    client = harness.connect()
    client.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    harness.advance(3000)
    names = [b"{%d}%d" % (number % 40, number) for number in range(6000)]
    client.pipeline(*(f"SET {name.decode()} {name.decode() * 40}" for name in names))
    doomed = [name for number, name in enumerate(names) if number % 7]
    client.pipeline(*(f"DEL {name.decode()}" for name in doomed[300:]))
    del doomed[300:]
    compact(harness, lambda: doomed and client.ask("DEL", doomed.pop()))
    keyspace = harness.node.state.keyspaces[0]
    assert sorted(keyspace.all_keys()) == sorted(names[::7])
    assert all(keyspace.get(name) == name * 40 for name in names[::7])
    assert all(bucket.list_index == index for index, bucket in enumerate(keyspace.buckets.all()))


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu"])
def test_a_full_cache_evicts_nothing_during_a_compaction_or_reads(policy):
    """used_memory includes an estimate from a sample of the buckets, which must stay the same sample."""
    harness = Harness(*CLUSTER, "--maxmemory-policy", policy, "--memory-limit", "1gb")
    client, state = harness.connect(), harness.node.state
    client.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    harness.advance(3000)
    names = [f"{{{slot}}}{number}" for slot in range(8000 if PACKED else 80) for number in range(slot % 7)]
    client.pipeline(*(f"SET {name} {name * 9}" for name in names))
    client.pipeline(*(f"DEL {name}" for name in names if "1}" not in name))
    harness.advance(300)
    client.ask("CONFIG", "SET", "maxmemory", used_memory(state.keyspaces) + counted_buffer_bytes(state))
    order = [list(bucket.values) for bucket in state.keyspaces[0].buckets.all()]
    compact(harness)
    assert [list(bucket.values) for bucket in state.keyspaces[0].buckets.all()] == order
    if PACKED:  # An interpreted bucket is a dict, which really grows when a read reorders its keys.
        client.pipeline(*(f"GET {name}" for name in names))
    harness.advance(300)
    assert state.statistics.evicted_keys == 0
