"""Large values are written in steps, and as they were when the snapshot began."""

import gc
from itertools import chain, count, pairwise, repeat
from random import Random

import pytest

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.lazy_free import LONG_STRING_BYTES
from redoubt.data.storage.sizes import PACKED
from redoubt.data.types.value import open_views_of
from redoubt.interfaces import FileJob
from redoubt.persist.aof.command_writer import CommandWriter
from redoubt.persist.codec import encoding, steps
from redoubt.persist.codec.source import PLAIN_PORTION_BYTES
from redoubt.persist.rdb.loader import DatasetLoader
from redoubt.persist.rdb.reader import RdbReader
from redoubt.persist.rdb.writer import RdbWriter
from redoubt.persist.snapshot.forkless import SLICE_BYTES, Snapshot, begin_snapshot, drained
from redoubt.persist.snapshot.sliced_file import SlicedFile
from redoubt.replication.discard import Discard
from redoubt.replication.sync_receiver import SyncReceiver
from redoubt.state.scheduler import Backlog
from tests.effort import effort
from tests.redoubt.harness import Harness
from tests.redoubt.large_values import COUNT, KINDS, ROWS, changing, contents, making, run


def server_with(*kinds, words=()):
    harness = Harness(*words)
    client = harness.connect()
    for kind in kinds:
        run(client, making(kind, kind))
    return harness, client, harness.node.state


def loaded(chunks, portion_bytes=1 << 40):
    keyspaces = [Keyspace(database, Random(1), False) for database in range(2)]
    reader = RdbReader("snapshot", DatasetLoader(keyspaces, 0))
    reader.feed(b"".join(chunks))
    while reader.advance(portion_bytes):
        pass
    reader.finish()
    return [contents(keyspace) for keyspace in keyspaces]


def broken_off(payload, size_bytes):
    """Give up a full copy after so many bytes; return who frees it, and what waits of the first database."""
    transfer, discard = SyncReceiver(Harness().node.state, "test", "0" * 40, 0), Discard()
    transfer.feed(b"$%d\r\n%s" % (len(payload), payload[:size_bytes]))
    while transfer.advance():
        pass
    discard.add(transfer.abandon())
    return discard, transfer.keyspaces[0].discarded


def held_by(state):
    return [contents(keyspace) for keyspace in state.keyspaces[:2]]


def step(snapshot):
    """Write a slice whose time is over at once."""
    snapshot.write_slice(count(0, 10**6).__next__)
    return snapshot.take()


def rest_of(snapshot):
    return [*snapshot.take(), *drained(snapshot)]


@pytest.mark.parametrize("seed", range(effort(test=1, proof=3)))
@pytest.mark.parametrize("kind", KINDS + ROWS)
def test_two_overlapping_snapshots_are_each_consistent_under_writes(kind, seed):
    random = Random(seed)
    _, client, state = server_with(kind)
    running = []
    for turn in range(14):
        if turn in (0, 4):
            running.append((begin_snapshot(state), held_by(state), []))
        for snapshot, _, chunks in running:
            for _ in range(random.randrange(3)):
                chunks += step(snapshot)
        run(client, [*changing(kind, kind, random), ["SELECT", 1], ["SET", turn, "x"], ["SELECT", 0]])
    for snapshot, expected, chunks in running:
        assert loaded(chunks + rest_of(snapshot)) == expected
        assert snapshot.held_bytes == 0
    assert not open_views_of(state.keyspaces[0].get(kind.encode()) or b"")


@pytest.mark.parametrize("is_growing", [False, True])
@pytest.mark.parametrize("steps_before", [1, 2, 3, 4])
def test_a_table_may_grow_and_shrink_while_it_is_read(steps_before, is_growing):
    _, client, state = server_with("set")
    snapshot, expected = begin_snapshot(state), held_by(state)
    chunks = [chunk for _ in range(steps_before) for chunk in step(snapshot)]
    changes = [["SPOP", "set", COUNT - 20], ["SADD", "set", *range(3 * COUNT)]]
    for command in reversed(changes) if is_growing else changes:
        run(client, [command])
        chunks += step(snapshot)
    assert loaded(chunks + rest_of(snapshot)) == expected


@pytest.mark.parametrize("kind", KINDS + ROWS)
@pytest.mark.parametrize(
    "ending", ["DEL {}", "UNLINK {}", "SET {} 1", "FLUSHALL", "FLUSHALL ASYNC", "RENAME {} to"]
)
def test_a_value_that_leaves_its_key_is_written_whole_and_freed_afterwards(kind, ending):
    harness, client, state = server_with(kind)
    snapshot, expected = begin_snapshot(state), held_by(state)
    chunks = step(snapshot) + step(snapshot)
    run(client, [[word.format(kind) for word in ending.split()]])
    harness.advance(300)
    assert loaded(chunks + rest_of(snapshot)) == expected
    harness.advance(300)
    assert state.keyspaces[0].discarded.is_empty()
    assert state.keyspaces[0].discarded.pending_objects == 0


@pytest.mark.parametrize("kind", ["set", "hash", "timed", "zset", "list", "stream"])
def test_an_interrupted_full_sync_frees_a_partial_value_incrementally(kind):
    _, client, state = server_with()
    run(client, making(kind, kind, 5 * COUNT))
    payload = b"".join(drained(begin_snapshot(state)))
    discard, _ = broken_off(payload, len(payload) - 100)
    assert not discard.is_empty()
    for _ in range(100):
        discard.tick(count().__next__)
    assert discard.is_empty()


@pytest.mark.parametrize("is_value_begun", [False, True])
def test_an_interrupted_load_frees_long_strings_incrementally(is_value_begun):
    field = Random(1).randbytes(LONG_STRING_BYTES)
    _, client, state = server_with(words=("--rdbcompression", "no"))
    run(client, [["HSET", "hash", field, field]])
    payload = b"".join(drained(begin_snapshot(state)))
    _, discarded = broken_off(payload, len(payload) * (3 if is_value_begun else 1) // 4)
    # Only the packed form has a string in one piece before it is complete.
    assert list(map(len, discarded.strings)) == [len(field)] * (is_value_begun + PACKED)


@pytest.mark.parametrize("is_compressed", ["yes", "no"])
def test_no_step_writes_much(is_compressed):
    _, client, state = server_with(*KINDS, words=("--rdbcompression", is_compressed))
    run(client, [["SET", number, b"%d " % number * 10_000] for number in range(50)])
    run(client, [["SADD", f"few {number}", *range(100), "text"] for number in range(200)])
    snapshot, chunks = begin_snapshot(state), []
    while not snapshot.is_done:
        chunks += step(snapshot)
    assert max(map(len, chunks)) <= 2 * steps.COPIED_BYTES + 1000
    assert loaded(chunks) == held_by(state)


@pytest.mark.parametrize("kind", ["set", "hash", "timed", "zset", "stream"])
def test_a_changed_large_value_is_still_written_in_small_steps(kind):
    _, client, state = server_with(kind)
    snapshot = begin_snapshot(state)
    snapshot.take()
    run(client, [["PEXPIRE", kind, 10**9]])
    assert snapshot.pending_bytes == 0
    sizes = []
    while not snapshot.is_done:
        sizes.append(sum(map(len, step(snapshot))))
    assert max(sizes) < sum(sizes) / 4


def test_a_snapshot_counts_retained_values_and_queued_output():
    _, client, state = server_with("hash")
    run(client, [["SELECT", 1], ["MSET", *range(4000)], ["SWAPDB", 0, 1]])
    snapshot, rings = begin_snapshot(state), []
    snapshot.alarm_bytes, snapshot.on_alarm = 1, lambda: rings.append(snapshot.held_bytes)
    step(snapshot)
    untouched = snapshot.held_bytes
    run(client, [["HSET", "hash", "name:1", "new"]])
    one_bucket = snapshot.held_bytes - untouched
    size_bytes = state.keyspaces[1].get(b"hash").size_bytes()
    assert 0 < one_bucket < size_bytes / 20 and rings[-1] == snapshot.held_bytes
    run(client, [["DEL", "hash"]])
    abandoned = snapshot.held_bytes
    assert abandoned > size_bytes * 0.9
    run(client, [["SELECT", 0], ["MSET", *range(4000)]])
    assert snapshot.held_bytes > abandoned + 2000 * 5
    rest_of(snapshot)
    assert snapshot.held_bytes == 0


@pytest.mark.parametrize(
    ("maxmemory", "held_max"), [(0, 4_000_000), (7_800_000, (7_800_000 - 3_800_000) // 8)]
)
def test_a_save_holds_no_more_than_maxmemory_leaves(maxmemory, held_max):
    _, client, state = server_with(words=("--maxmemory", str(maxmemory)))
    run(client, [["SET", number, b"old " * 25_000] for number in range(38)])
    state.latency.clock_us = chain([0], repeat(10**6)).__next__  # The regular slice ends after one step.
    snapshot, expected = begin_snapshot(state), held_by(state)
    file = SlicedFile(state, "file", snapshot, syncs_early=False)
    run(client, [["SET", number, b"new " * 25_000] for number in range(38)])
    assert file.advance(FileJob()) is Backlog.GROWING
    assert held_max * 0.7 < snapshot.held_bytes <= held_max
    assert loaded(state.effects.pop().chunks + rest_of(snapshot)) == expected


def test_a_save_hurries_so_that_new_keys_take_no_more_than_maxmemory_leaves():
    harness, client, state = server_with()
    run(client, [["MSET", *range(20_000)]])
    run(client, [["CONFIG", "SET", "maxmemory", int(client.info("memory")["used_memory"]) + 200_000]])
    expected = held_by(state)
    client.ask("BGSAVE")
    snapshot, most = harness.node.dump.background.file.snapshot, 0
    for number in range(20):  # No time passes, so no slice is due.
        keys = [f"later:{number}:{at}" for at in range(500)]
        run(client, [["MSET", *[word for key in keys for word in (key, 1)]], ["DEL", *keys]])
        most = max(most, snapshot.extra_bytes - snapshot.pending_bytes)
    assert 50_000 < most < 200_000
    harness.advance(3000)
    assert held_by(Harness(files=harness.files).node.state) == expected


@pytest.mark.parametrize("is_failing", [False, True])
@pytest.mark.parametrize("command", ["BGSAVE", "BGREWRITEAOF"])
def test_pending_snapshot_output_is_written_at_the_end_of_the_iteration(command, is_failing):
    words = ("--appendonly", "yes" if command == "BGREWRITEAOF" else "no", "--rdbcompression", "no")
    harness, client, state = server_with(words=words)
    run(client, [["SET", number, b"old " * 25] for number in range(6000)])
    run(client, [["CONFIG", "SET", "maxmemory", int(client.info("memory")["used_memory"]) + 400_000]])
    state.latency.clock_us = count(0, 10**6).__next__
    client.ask(command)
    harness.advance(1)
    while not (job := harness.node.dump.background or harness.node.log.rewriter.running):
        harness.advance(1)
    before = held_by(state)
    harness.disk_error = "No space left on device" if is_failing else ""
    client.send(b"".join(b"SET %d new\r\n" % number for number in range(3000)))
    assert job.file.snapshot.keys_written >= (1000 if is_failing else 3000)  # A failure ends the snapshot.
    assert job.file.snapshot.pending_bytes < SLICE_BYTES
    assert job.file.snapshot.is_done == is_failing
    if not is_failing:
        harness.advance(3000)
        expected = before if command == "BGSAVE" else held_by(state)
        assert held_by(Harness(*words, files=harness.files).node.state) == expected


def test_a_cancelled_snapshot_releases_its_values():
    _, _, state = server_with(*KINDS)
    snapshot = begin_snapshot(state)
    step(snapshot)
    values = [state.keyspaces[0].get(kind.encode()) for kind in KINDS]
    assert sum(len(open_views_of(value)) for value in values) == 6
    snapshot.give_up()
    assert not any(open_views_of(value) for value in values)
    assert snapshot.held_bytes == 0


@pytest.mark.parametrize("preamble", ["yes", "no"])
def test_a_rewrite_under_changes_makes_the_same_data(preamble):
    words = ("--appendonly", "yes", "--aof-use-rdb-preamble", preamble)
    harness, client, state = server_with(*KINDS, *ROWS, words=words)
    state.latency.clock_us = count(0, 400).__next__
    random = Random(1)
    client.ask("BGREWRITEAOF")
    rounds = 0
    while client.info("persistence")["aof_rewrite_in_progress"] == "1":
        harness.advance(3)
        kind = ("long list", *KINDS)[rounds % (len(KINDS) + 1)]
        if kind != "stream":  # when an entry was delivered is not in the log to the millisecond
            run(client, changing(kind, kind, random))
        rounds += 1
    assert rounds > 3
    assert held_by(Harness(*words, files=harness.files).node.state) == held_by(state)


def test_reading_may_pause_after_every_element():
    _, _, state = server_with(*KINDS)
    assert loaded(rest_of(begin_snapshot(state)), portion_bytes=1) == held_by(state)


def with_long_elements():
    """Return the state of a server that has long strings wherever one can stand."""
    noise, words = Random(1).randbytes(200_000), b"".join(b"%d " % number for number in range(60_000))
    _, client, state = server_with()
    run(
        client,
        [
            ["SET", words, noise],
            ["HSET", "hash", noise, words, words, noise, "short", words],
            ["HSET", "timed", words, noise],
            ["HPEXPIRE", "timed", 10**9, "FIELDS", 1, words],
            ["SADD", "set", words, noise],
            ["ZADD", "zset", 1, words, 2, noise],
            ["RPUSH", "list", words, noise],
            ["XADD", "stream", "1-0", words, noise],
            ["XGROUP", "CREATE", "stream", words, 0],
            ["XREADGROUP", "GROUP", words, noise, "STREAMS", "stream", ">"],
        ],
    )
    return state


@pytest.mark.parametrize("piece_bytes", [1000, 150_000, 1 << 40])
@pytest.mark.parametrize("portion_bytes", [1, 70_000, 300_000, 1 << 40])
def test_long_elements_are_read_in_portions_however_they_arrive(piece_bytes, portion_bytes):
    state = with_long_elements()
    data = b"".join(rest_of(begin_snapshot(state)))
    keyspaces = [Keyspace(database, Random(1), False) for database in range(2)]
    reader, offsets = RdbReader("snapshot", DatasetLoader(keyspaces, 0)), [0]
    for at in range(0, len(data), piece_bytes):
        reader.feed(data[at : at + piece_bytes])
        while reader.advance(portion_bytes):
            offsets.append(reader.offset())
        offsets.append(reader.offset())
    reader.finish()
    assert [contents(keyspace) for keyspace in keyspaces] == held_by(state)
    assert offsets[-1] == len(data)
    assert max(past - first for first, past in pairwise(offsets)) < portion_bytes + PLAIN_PORTION_BYTES + 100


@pytest.mark.parametrize("is_compressed", ["yes", "no"])
def test_a_long_string_that_was_read_whole_is_so_again_when_its_step_is_repeated(is_compressed):
    _, client, state = server_with(words=("--rdbcompression", is_compressed))
    field, text = (b"".join(b"%d " % number for number in range(last)) for last in (30_000, 150_000))
    run(client, [["HSET", "hash", field, text]])
    chunks, expected = rest_of(begin_snapshot(state)), held_by(state)
    for portion_bytes in range(150_000, 800_000, 17_000):
        assert loaded(chunks, portion_bytes) == expected


def test_a_stream_that_ends_within_a_long_key_is_not_between_entries():
    writer = RdbWriter(is_compressed=False)
    writer.entry(bytes(200_000), b"value", 0)
    reader = RdbReader("a batch", DatasetLoader([Keyspace(0, Random(1), False)], 0))
    reader.begin_without_header()
    reader.take(writer.take()[:100_000])
    assert not reader.is_between_entries()


@pytest.mark.parametrize("noise_at", [0, 1, 2])
def test_a_long_string_is_about_as_small_in_blocks_as_in_one_piece(noise_at):
    parts = [b"".join(b"%d " % number for number in range(50_000)), bytes(300_000)]
    parts.insert(noise_at, Random(1).randbytes(100_000))
    _, client, state = server_with()
    run(client, [["SET", "key", b"".join(parts)]])
    chunks, whole = rest_of(begin_snapshot(state)), []
    encoding.write_text(b"".join(parts), True, whole)
    assert sum(map(len, chunks)) < 1.1 * sum(map(len, whole))
    assert loaded(chunks) == held_by(state)


@pytest.mark.parametrize("steps_taken", [3, 40, 10**6])
@pytest.mark.parametrize("writer", [RdbWriter, CommandWriter])
def test_a_snapshot_leaves_no_cycle_behind(writer, steps_taken):
    # A server's collector never looks at what has lived for a while.
    _, _, state = server_with(*KINDS, *ROWS)
    gc.collect()
    gc.disable()
    try:
        snapshot = Snapshot(state.keyspaces, writer(), [])
        while not snapshot.is_done and (steps_taken := steps_taken - 1):
            step(snapshot)
        if not snapshot.is_done:
            snapshot.give_up()
        del snapshot
        assert gc.collect() == 0
    finally:
        gc.enable()
