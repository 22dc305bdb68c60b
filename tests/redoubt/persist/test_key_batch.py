"""The kernel loads what the general reader loads, and leaves every error to that reader."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings import listpack
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.snapshot_cursor import bucket_items
from redoubt.data.keyspace.tracking import Tracking
from redoubt.data.native.buckets.entries import IS_PACKED, stamp_of
from redoubt.data.storage.limits import Limits
from redoubt.data.types.inline import inlined
from redoubt.data.types.value import Structure, size_of, text_bytes
from redoubt.persist.codec import key_batch
from redoubt.persist.codec.constants import CorruptFile
from redoubt.persist.codec.encoding import write_length, write_text
from redoubt.persist.rdb.loader import DatasetLoader
from redoubt.persist.rdb.reader import RdbReader
from tests.redoubt.twins import twin_of

LENGTHS = [0, 1, 63, 64, 65, 243, 244, 255, 256, 2000, 4050, 4084, 4085, 4086, 4096, 16383, 16384]
DROPS_BEFORE_MS = 100
needs_kernel = pytest.mark.skipif(not IS_PACKED, reason="the twin reads no key")


def encoded(*items: bytes | int) -> bytes:
    """Encode strings and lengths."""
    out: list[bytes] = []
    for item in items:
        if isinstance(item, int):
            write_length(item, out)
        else:
            write_text(item, True, out)
    return b"".join(out)


def time_of(time_ms: int) -> bytes:
    return time_ms.to_bytes(8, "little", signed=True)


def values_of(words: list[bytes], draw: Random) -> dict[int, bytes]:
    """Return a value for each type byte that the kernel knows."""
    count = len(words) // 2
    pack = encoded(listpack.build(words))
    scores = listpack.build([word for at, member in enumerate(words) for word in (member, b"%d" % at)])
    timed = [encoded(draw.choice([0, 1, 5, 2**40]), *words[2 * at : 2 * at + 2]) for at in range(count)]
    return {
        0: encoded(words[0]),
        2: encoded(len(words), *words),
        4: encoded(count, *words),
        11: encoded(bytes([2, 0, 0, 0, count, 0, 0, 0, *range(2 * count)])),
        16: pack,
        17: encoded(scores),
        18: encoded(1, 2) + pack,
        20: pack,
        24: time_of(2**60 if count == 3 else 500) + encoded(count) + b"".join(timed),
    }


def word_of(draw: Random) -> bytes:
    length = draw.choice(LENGTHS)
    number = b"%d" % (draw.choice([-1, 1]) * draw.getrandbits(draw.choice([7, 15, 31, 64])))
    return draw.choices([draw.randbytes(5), number, draw.randbytes(length), b"x" * length], [6, 2, 1, 1])[0]


def entry_of(draw: Random) -> bytes:
    words = list(dict.fromkeys(word_of(draw) for _ in range(draw.choice([1, 2, 4, 6, 32, 36]))))
    type_byte, value = draw.choice(list(values_of(words + [b"odd"] * (len(words) % 2), draw).items()))
    expiry = draw.choice([b"", b"\xfc" + time_of(draw.choice([-1, 0, 99, 100, 2**41, 2**63 - 1]))])
    hint = draw.choice([b"", b"", b"\xf8" + encoded(draw.choice([0, 70, 2**40])), b"\xf9\x09"])
    key = draw.choice([b"", b"{tag}", b"{tag}"]) + word_of(draw)
    return (
        draw.choice([b""] * 9 + [b"\xfe\0", b"\xfe\1"])
        + expiry
        + hint
        + bytes([type_byte])
        + encoded(key)
        + value
    )


def limits_of(draw: Random) -> Limits:
    limits = Limits()
    limits.checks_files = draw.random() < 0.1
    for name in ("hash_fields", "hash_bytes", "set_integers", "set_members", "set_bytes", "zset_members"):
        if draw.random() < 0.2:
            setattr(limits, name, draw.choice([0, 2, 5, 10_000]))
    limits.list_depth = draw.randrange(2)
    if draw.random() < 0.2:
        limits.compression.choose("lz4", 256)
    return limits


def contents_of(keyspace: Keyspace) -> list[object]:
    keys = {}
    for bucket in keyspace.buckets.all():
        for key, value, due_ms in bucket_items(bucket):
            assert keyspace.bucket_of(key) is bucket
            content = inlined(value) if isinstance(value, Structure) else text_bytes(value)
            keys[key] = type(value), content, size_of(value), due_ms, stamp_of(bucket.values, key)
    tables = [(one.key_count, one.content_bytes, one.bucket_count()) for one in filter(None, keyspace.tables)]
    sums = ("key_count", "key_bytes", "value_bytes", "expiring_count", "changes", "table_keys_max")
    deadlines = keyspace.field_deadlines
    return [keys, tables, len(deadlines), deadlines.next_ms, *(getattr(keyspace, name) for name in sums)]


def outcome(data: bytes, seed: int, uses_kernel: bool) -> object:
    draw, tracking = Random(seed), Tracking()
    tracking.select(draw.choice(["noeviction", "allkeys-lru", "allkeys-lfu"]))
    tracking.set_clock(1_000_000)
    limits, is_cluster, chunk_bytes = limits_of(draw), draw.random() < 0.5, draw.choice([97, 5000, 1 << 20])
    keyspaces = [Keyspace(number, Random(1), is_cluster, limits.compression) for number in range(2)]
    for keyspace in keyspaces:
        keyspace.track(tracking)
        keyspace.on_created = None if uses_kernel else lambda database, key: None
    loader = DatasetLoader(keyspaces, DROPS_BEFORE_MS)
    reader = RdbReader("test.rdb", loader, len(keyspaces), limits=limits)
    data = draw.choice([b"REDIS0012"] * 9 + [b"VALKEY080"]) + data + b"\xff" + bytes(8)
    try:
        for at in range(0, len(data), chunk_bytes):
            reader.feed(data[at : at + chunk_bytes])
            while reader.advance(2048):
                pass
        reader.finish()
    except CorruptFile as corrupt:
        return str(corrupt)
    return loader.keys_loaded, loader.keys_expired, [contents_of(keyspace) for keyspace in keyspaces]


@needs_kernel
@pytest.mark.parametrize("seed", range(60))
def test_the_kernel_and_the_general_reader_load_the_same_dataset(seed):
    draw = Random(seed)
    data = b"".join(entry_of(draw) for _ in range(draw.choice([3, 20])))
    data += b"".join(
        b"\0" + encoded(b"{tag}%d" % (at % 140), b"%d" % at) for at in range(draw.choice([0, 150]))
    )
    assert outcome(data, seed, True) == outcome(data, seed, False)


@needs_kernel
@pytest.mark.parametrize("seed", range(60))
def test_damaged_keys_have_the_same_outcome(seed):
    draw = Random(seed)
    words = [draw.choice([b"a", b"b", b"c", b"7", b"x" * 70]) for _ in range(4)]
    for type_byte, value in values_of(words, draw).items():
        data = bytearray(bytes([type_byte]) + encoded(b"key") + value)
        at = draw.randrange(len(data))
        data[at] = draw.choice([0, 255, data[at], data[at] ^ 1, draw.randrange(256)])
        assert outcome(bytes(data), seed, True) == outcome(bytes(data), seed, False)


@given(st.integers(0, 2**32))
def test_an_incomplete_key_is_left_to_the_general_reader(seed):
    draw = Random(seed)
    data = entry_of(draw)
    for module in (key_batch, twin_of(key_batch)):
        batch = module.KeyBatch(Keyspace(0, draw, False), limits_of(draw), 0, True)
        for size in {*range(min(len(data), 80)), len(data) - 1}:
            assert not batch.read(data[:size], 0, size) and batch.store() == 0


@needs_kernel
def test_the_kernel_takes_each_small_type_until_the_pause():
    keyspace, limits = Keyspace(0, Random(1), True), Limits()
    limits.checks_files, limits.hash_bytes = False, 3
    values = values_of([b"field", b"value"], Random(1))
    data = b"".join(bytes([code]) + encoded(b"%d" % code) + value for code, value in values.items())
    batch = key_batch.KeyBatch(keyspace, limits, 0, True)
    assert batch.read(data, 0, 1)
    first = batch.store()
    assert len(keyspace) == 1 and batch.read(data, first, len(data))
    assert (first + batch.store(), len(keyspace)) == (len(data), len(values))


def test_an_invalid_score_in_a_listpack_that_is_too_long_does_not_crash_the_load():
    limits = Limits()
    limits.checks_files, limits.zset_members = False, 0
    reader = RdbReader("test.rdb", DatasetLoader([Keyspace(0, Random(1), False)], 0), limits=limits)
    with pytest.raises(CorruptFile):
        reader.take(b"REDIS0012\x11" + encoded(b"key", listpack.build([b"member", b"no score"])))
