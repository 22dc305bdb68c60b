"""The snapshot shows the state at its start, whatever is written while it runs."""

from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.data.key_slot import key_slot
from redoubt.data.keyspace import fast_paths
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.eviction import Evictor
from redoubt.data.keyspace.slot_tables import absorb, delete_slot
from redoubt.data.types.value import GrowableText, text_bytes
from redoubt.persist.rdb.loader import DatasetLoader
from redoubt.persist.rdb.reader import RdbReader, RdbSink
from redoubt.persist.rdb.writer import RdbWriter
from redoubt.persist.snapshot.forkless import Snapshot, drained
from tests.effort import effort


class Contents(RdbSink):
    """The databases that a stream describes; a key that comes twice is an error."""

    def __init__(self):
        self.databases = {}
        self.announced = {}

    def resize(self, database, key_count, expiry_count):
        self.announced[database] = (key_count, expiry_count)

    def entry(self, database, key, value, expires_ms):
        found = self.databases.setdefault(database, {})
        assert key not in found, f"{key!r} was written twice"
        found[key] = (text_bytes(value), expires_ms)


def contents_of(keyspaces):
    return {
        keyspace.database: {
            key: (text_bytes(keyspace.get(key)), keyspace.expire_at(key)) for key in keyspace.all_keys()
        }
        for keyspace in keyspaces
        if len(keyspace)
    }


def contents_in(chunks):
    sink = Contents()
    reader = RdbReader("snapshot", sink)
    for chunk in chunks:
        reader.feed(chunk)
    while reader.advance(100):
        pass
    reader.finish()
    return sink


def begin(keyspaces):
    return Snapshot(keyspaces, RdbWriter(), [(b"redis-ver", b"7.2.4")])


# What one step does: (what, database, key number, number).
steps = st.lists(
    st.tuples(
        st.sampled_from(
            [
                "set",
                "set",
                "set",
                "delete",
                "delete",
                "expire",
                "persist",
                "append",
                "flush",
                "swap",
                "delete_slot",
                "advance",
                "advance",
                "advance",
                "take",
                "begin",
            ]
        ),
        st.integers(0, 2),
        st.integers(0, 400),
        st.integers(1, 1 << 40),
    ),
    max_size=150,
)


def apply(keyspaces, what, database, key, number):
    keyspace = keyspaces[database]
    if what == "set":
        keyspace.set(key, number)
    elif what == "delete":
        keyspace.delete(key)
    elif what == "expire" and keyspace.get(key) is not None:
        keyspace.set_expire(key, number)
    elif what == "persist":
        keyspace.persist(key)
    elif what == "append" and keyspace.get(key) is not None:
        value = keyspace.get(key)
        if not isinstance(value, GrowableText):
            value = GrowableText(text_bytes(value))
            keyspace.store(key, value)
        size = keyspace.begin_change(key, value)
        value.append(b"%d" % number)
        keyspace.end_change(value, size)
    elif what == "flush":
        keyspace.flush()
    elif what == "swap":
        keyspace.swap(keyspaces[(database + 1) % 3])
    elif what == "delete_slot" and keyspace.is_cluster:
        delete_slot(keyspace, keyspace.slot_of(key))


@pytest.mark.parametrize("is_cluster", [False, True])
@settings(max_examples=effort(test=75, proof=150), deadline=None)
@given(size=st.integers(0, 400), seed=st.integers(0, 5), script=steps)
def test_any_interleaving_yields_the_state_at_the_start(is_cluster, size, seed, script):
    random = Random(seed)
    keyspaces = [Keyspace(database, Random(1), is_cluster) for database in range(3)]
    for i in range(size):
        keyspace = keyspaces[random.choice([0, 0, 0, 1])]
        keyspace.set(b"key:%d" % i, b"old-%d" % i)
        if i % 5 == 0:
            keyspace.set_expire(b"key:%d" % i, 1000 + i)
    running = [(begin(keyspaces), contents_of(keyspaces), [])]
    for what, database, number, value in script:
        if what == "begin" and len(running) < 3:
            running.append((begin(keyspaces), contents_of(keyspaces), []))
        elif what == "advance":
            running[value % len(running)][0].advance(500)
        elif what == "take":
            snapshot, _, chunks = running[value % len(running)]
            chunks += snapshot.take()
        else:
            apply(keyspaces, what, database, b"key:%d" % number, value)
    for snapshot, expected, chunks in running:
        while not snapshot.is_done:
            snapshot.advance(snapshot.pending_bytes + 1)
        found = contents_in(chunks + snapshot.take())
        assert found.databases == expected
        assert snapshot.keys_written == snapshot.key_count
        assert found.announced == {
            database: (len(keys), sum(1 for _, expiry in keys.values() if expiry))
            for database, keys in expected.items()
        }
    assert all(keyspace.snapshots == [] for keyspace in keyspaces)


def key_of(number):
    """In cluster mode, most keys share two slots, so that those tables split and merge."""
    return b"{%d}%d" % (number % 2 if number % 8 else number, number)


class Model:
    """Databases, and the same contents in dicts. Each change reaches both, but shares no code."""

    def __init__(self, is_cluster):
        self.keyspaces = [Keyspace(database, Random(1), is_cluster) for database in range(2)]
        self.dicts = [{}, {}]

    def contents(self):
        return {database: dict(found) for database, found in enumerate(self.dicts) if found}

    def apply(self, what, database, keys, number):
        keyspace, found = self.keyspaces[database], self.dicts[database]
        if what == "flush":
            keyspace.flush(at_once=1)
            found.clear()
        elif what == "swap":
            keyspace.swap(self.keyspaces[1 - database])
            self.dicts.reverse()
        elif what == "import" and keyspace.is_cluster:
            arrived, slot = Keyspace(database, Random(1), True), key_slot(keys[0])
            self.dicts[database] = {key: item for key, item in found.items() if key_slot(key) != slot}
            arrived.set(keys[0], b"imported")
            absorb(keyspace, arrived)
            self.dicts[database][keys[0]] = (b"imported", 0)
        for key in keys:
            if what == "set":
                keyspace.set(key, number)
                found[key] = (b"%d" % number, 0)
            elif what == "delete":
                keyspace.delete(key)
                found.pop(key, None)
            elif what == "expire" and key in found:
                keyspace.set_expire(key, number)
                found[key] = (found[key][0], number)
            elif what == "increase" and (total := fast_paths.increase(keyspace, key, 1, 0)) is not None:
                found[key] = (b"%d" % total, found[key][1])
        keyspace.release(4)


BULK_STEPS = ["set"] * 4 + ["delete"] * 5 + ["advance"] * 8 + ["expire", "increase", "begin", "begin"]


@pytest.mark.parametrize("is_cluster", [False, True])
@settings(max_examples=effort(test=20, proof=400), deadline=None)
@given(seed=st.integers(0, 1 << 32))
def test_concurrent_snapshots_match_a_model_across_splits_and_merges(is_cluster, seed):
    random, model, running = Random(seed), Model(is_cluster), []

    def check(snapshot, expected):
        assert contents_in(list(drained(snapshot)) + snapshot.take()).databases == expected
        assert snapshot.extra_bytes == 0

    model.apply("set", 0, [key_of(number) for number in range(random.choice([0, 100, 900]))], 1)
    for step in range(60):
        what = random.choice(BULK_STEPS if random.random() < 0.94 else ["flush", "swap", "import", "abort"])
        if what == "begin" or not running:
            running.append((begin(model.keyspaces), model.contents()))
        elif what == "advance":
            snapshot = random.choice(running)[0]
            snapshot.advance(snapshot.pending_bytes + random.choice([1, 1, 1500]))
        elif what == "abort":
            running.pop(random.randrange(len(running)))[0].give_up()
        else:
            first, count = random.choice([(0, 900), (0, 850), (random.randrange(900), 1), (step * 10, 150)])
            keys = [key_of(number) for number in range(first, first + count)]
            model.apply(what, int(random.random() < 0.15), keys, step + 2)
        if len(running) > 3:
            check(*running.pop(0))
    for snapshot, expected in running:
        check(snapshot, expected)
    assert all(keyspace.snapshots == [] for keyspace in model.keyspaces)


def filled(count, value, is_cluster=False):
    keyspace = Keyspace(0, Random(1), is_cluster)
    for number in range(count):
        keyspace.set(b"key:%d" % number, value)
    return keyspace


@pytest.mark.parametrize("is_cluster", [False, True])
def test_memory_is_proportional_to_the_bytes_written(is_cluster):
    keyspace = filled(6400, Random(1).randbytes(1000), is_cluster)
    snapshot = begin([keyspace])
    snapshot.take()
    for number in range(0, 6400, 32):
        keyspace.set(b"key:%d" % number, b"new")
    overwritten = snapshot.extra_bytes
    assert 200 * 1000 < overwritten < 200 * 1200
    for number in range(0, 6400, 32):
        keyspace.set(b"key:%d" % number, b"newer")
    assert snapshot.extra_bytes == overwritten
    for number in range(2000):
        keyspace.set(b"later:%d" % number, b"new")
    assert snapshot.extra_bytes - overwritten < 2000 * 120
    assert snapshot.keys_written == 200


def test_a_fast_snapshot_pushes_nothing_into_a_slow_snapshot():
    keyspace = filled(1000, b"old")
    slow = begin([keyspace])
    slow.take()
    assert len(contents_in(drained(begin([keyspace]))).databases[0]) == 1000
    assert slow.extra_bytes == 0


def entries_with_hints(snapshot):
    hints, entries = [], []

    class Sink(RdbSink):
        def access_hint(self, idle_s, frequency):
            hints.append((idle_s, frequency))

        def entry(self, database, key, value, expires_ms):
            entries.append((key, value, expires_ms))

    RdbReader("snapshot", Sink()).take(b"".join(drained(snapshot)))
    return sorted(zip(entries, hints, strict=True))


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu"])
def test_a_key_is_saved_at_its_first_change_with_its_expiry_and_access_hints(policy):
    keyspace = Keyspace(0, Random(1), False)
    Evictor([keyspace]).set_policy(0, policy, 10, 1)
    for i in range(50):
        keyspace.set(b"key:%d" % i * (1 + i), b"old" * 20 * i)
        keyspace.lookup(b"key:0", 0)
    keyspace.set_expire(b"key:0", 1234)
    keyspace.tracking.set_clock(7000)
    undisturbed = entries_with_hints(begin([keyspace]))
    snapshot = begin([keyspace])
    for key in keyspace.all_keys():
        keyspace.delete(key)
    assert entries_with_hints(snapshot) == undisturbed and len(undisturbed) == 50
    assert snapshot.held_bytes == 0


def test_a_cancelled_snapshot_releases_the_keyspace():
    keyspace = Keyspace(0, Random(1), False)
    keyspace.set(b"key", b"value")
    snapshot = begin([keyspace])
    snapshot.give_up()
    snapshot.give_up()
    assert keyspace.snapshots == []
    keyspace.set(b"key", b"other")
    assert snapshot.keys_written == 0


def test_an_empty_server_has_a_valid_snapshot():
    snapshot = begin([Keyspace(0, Random(1), False)])
    snapshot.advance(1 << 20)
    assert contents_in(snapshot.take()).databases == {}


def test_small_slots_share_a_step_while_keys_change():
    random, keyspace = Random(1), Keyspace(0, Random(1), True)
    keys = [b"%d" % at for at in range(3000)] + [b"{tag}%d" % at for at in range(200)]
    expected = {key: key * random.choices([1, 10_000], [200, 1])[0] + b"." for key in keys}
    for key, value in expected.items():
        keyspace.set(key, value)
    snapshot, steps = Snapshot([keyspace], RdbWriter(), []), 0
    while not snapshot.is_done:
        snapshot.write_next()
        steps += 1
        if steps in (5, 20, 40):
            keyspace.delete(random.choice(keys))
            keyspace.set(random.choice(keys), b"changed")
            keyspace.set(b"new:%d" % steps, b"new")
    loaded = Keyspace(0, Random(1), True)
    loader = DatasetLoader([loaded], 0)
    RdbReader("snapshot", loader).take(b"".join(snapshot.take()))
    assert {key: loaded.get(key) for key in loaded.all_keys()} == expected
    assert loader.keys_loaded == snapshot.keys_written == len(keys) > 2 * steps
