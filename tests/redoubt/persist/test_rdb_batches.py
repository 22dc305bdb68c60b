"""The batch kernel writes what the per-key writer does, and liblzf reads what the kernel compresses."""

from __future__ import annotations

from random import Random

import lzf
import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.keyspace.access_hints import frequency_of, idle_seconds
from redoubt.data.keyspace.snapshot_cursor import bucket_items
from redoubt.data.native.buckets.entries import IS_PACKED, Entries, put
from redoubt.data.storage.limits import Limits
from redoubt.data.types.pending_entries import Pending
from redoubt.data.types.sorted_set import sorted_set_of
from redoubt.persist.codec import rdb_batches
from redoubt.persist.codec.constants import CorruptFile
from redoubt.persist.codec.encoding import write_length
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.rdb.writer import RdbWriter
from redoubt.persist.value_types.sorted_set import SortedSetReader
from tests.redoubt.harness import Harness
from tests.redoubt.twins import twin_of

EDGES = [sign * 2**bits + step for bits in (7, 15, 31, 63) for sign in (1, -1) for step in (-1, 0)]
NUMBERS = st.sampled_from(EDGES).map(b"%d".__mod__) | st.sampled_from([b"0", b"-0", b"01", b"-"])
LENGTHS = st.sampled_from([20, 21, 31, 32, 33, 63, 64, 255, 256, 264, 265, 8187, 8188, 8189, 16383, 16384])
TEXTS = NUMBERS | st.binary(max_size=30) | LENGTHS.map(lambda length: Random(length).randbytes(length))
REPEATED = st.builds(bytes.__mul__, st.binary(min_size=1, max_size=9), st.integers(1, 300))


@given(st.lists(st.tuples(TEXTS, st.floats(allow_nan=False))))
def test_uncompressed_batches_equal_those_of_the_twin(pairs):
    twin, texts = twin_of(rdb_batches), [member for member, _ in pairs]
    assert rdb_batches.encoded_texts(texts, False) == twin.encoded_texts(texts, False)
    assert rdb_batches.encoded_scores(pairs, False) == twin.encoded_scores(pairs, False)


@given(
    st.dictionaries(TEXTS, st.tuples(TEXTS, st.sampled_from([0, 5, 70, 2**32 + 3, 2**32 + 4]))), st.booleans()
)
def test_the_elements_of_a_bucket_equal_those_of_the_twin(elements, has_values):
    values = Entries()
    for name, (value, due_ms) in elements.items():
        put(values, name, value, due_ms, None)
    for earliest_ms in (0, 5):
        arguments = values, has_values, earliest_ms, False
        assert rdb_batches.encoded_elements(*arguments) == twin_of(rdb_batches).encoded_elements(*arguments)


@given(st.lists(st.tuples(st.integers(-(2**190), 2**190), st.integers(-9, 2**63 - 1), st.integers(0, 2**63))))
def test_stream_ids_equal_those_of_the_twin(rows):
    ids = [row[0] for row in rows]
    for pending in (None, [Pending(b"", *row[1:]) for row in rows]):
        assert rdb_batches.encoded_ids(ids, pending) == twin_of(rdb_batches).encoded_ids(ids, pending)


def loaded_sorted_set(pairs):
    source, head = RdbSource(""), []
    write_length(len(pairs), head)
    source.feed(b"".join(head) + rdb_batches.encoded_scores(pairs, True))
    source.gather()
    return SortedSetReader().read(source)


def test_batches_and_single_members_load_into_one_sorted_set():
    forms = Random(1).choices([b"member:%d", b"%d", b"%070d"], [50, 1, 1], k=1000)
    pairs = [(form % at, at / 2) for at, form in enumerate(forms)]
    loaded = loaded_sorted_set(pairs)
    assert loaded.slice(0, 1000) == pairs == [(member, loaded.score_of(member)) for member, _ in pairs]
    assert loaded.size_bytes() == sorted_set_of(pairs, Limits()).size_bytes()


@pytest.mark.parametrize("wrong", [(b"member:7", 0.0), (b"other", float("nan"))], ids=["duplicate", "nan"])
def test_an_invalid_member_in_a_batch_is_reported(wrong):
    with pytest.raises(CorruptFile, match=wrong[0].decode()):
        loaded_sorted_set([wrong, *[(b"member:%d" % at, float(at)) for at in range(200)]])


@given(st.lists(TEXTS | REPEATED, min_size=1, max_size=6), st.lists(st.integers(0, 5), max_size=12))
def test_liblzf_reads_compressed_strings(parts, order):
    text = b"text".join([b"", *(parts[at % len(parts)] for at in order)])[: rdb_batches.BATCH_BYTES_MAX]
    encoded = rdb_batches.encoded_texts([text], True)
    source = RdbSource("")
    source.feed(encoded)
    source.gather()
    stored_bytes, length = source.string_sizes()
    stored = source.take(stored_bytes)
    assert (stored if stored_bytes == length else lzf.decompress(stored, length)) == text
    assert source.is_exhausted()


def test_compression_saves_about_as_much_as_liblzf():
    text = b"".join(b'{"id":%d,"name":"user-%d","plan":"free"},' % (at * 7919, at) for at in range(100))
    assert len(rdb_batches.encoded_texts([text], True)) < 1.1 * len(lzf.compress(text))


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru", "allkeys-lfu"])
def test_small_keys_are_written_as_the_per_key_writer_would(policy):
    harness = Harness()
    client = harness.connect()
    client.ask("SET", "without a stamp", "v")
    client.ask("CONFIG", "SET", "maxmemory-policy", policy)
    for at, value in enumerate([*EDGES, "", "x" * 255, "x" * 256, "x" * 20_000, "x" * 20_000]):
        client.ask("SET", at, value, *["EX", 1000] * (at % 2))
    client.pipeline("INCRBY n 99999999999", "HSET h f v", "ZADD z 1.5 m", "RPUSH l a 1", "SADD i 1 70000")
    client.pipeline(
        f"SADD s a 5 {2**62}", "JSON.SET j $ 1", "XADD x * f v", f"SET {'k' * 300} v", "EXPIRE h 99"
    )
    for count in (1, 30):
        words = " ".join(f"{at} member-{at}" for at in range(count))
        client.pipeline(*[f"{name} {name}{count} {words}" for name in ("HSET", "ZADD", "RPUSH", "SADD")])
        client.pipeline(f"HSET H{count} {words}", f"SETBIT b{count} {100 * count} 1")
        client.pipeline(*[f"HSET {key}{count} a 1 0 {'v' * (65 + 9 * count)} b 2" for key in "tT"])
        client.pipeline(*[f"HEXPIRE {key}{count} 99 FIELDS 2 7 0" for key in "HT"])
    harness.advance(3000)
    keyspace = harness.node.state.keyspaces[0]
    left = []
    for position in range(len(keyspace.buckets)):
        bucket, out, writer = keyspace.buckets[position], [], RdbWriter(is_compressed=False)
        others = rdb_batches.write_small_keys(bucket.values, keyspace.tracking.policy, False, True, out)
        left += [(key, due_ms) for key, _, due_ms in others]
        for key, value, due_ms in bucket_items(bucket):
            if (key, due_ms) not in left:
                hints = idle_seconds(keyspace, bucket, key), frequency_of(keyspace, bucket, key)
                writer.entry(key, value, due_ms, *hints)
        assert b"".join(out) == writer.take()
    assert len(left) <= 5 if IS_PACKED else len(left) == len(keyspace)
