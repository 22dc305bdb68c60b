"""Compressed strings: which are kept so, what readers see of them, and that they are counted as they are."""

from __future__ import annotations

import base64
import gzip
import json
import os
import subprocess
import sys
import tracemalloc
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.storage.compression import (
    LENGTH_MAX,
    RANDOM_IN_A_ROW,
    UNSAMPLED,
    CompressedText,
    Compression,
    looks_random,
)
from redoubt.data.storage.sizes import COMPRESSED_BYTES, size_of_bytes
from redoubt.data.types.string import text_integer, text_length, text_slice, uncompressed
from redoubt.data.types.value import copy_of, encoding_name, size_of, text_bytes, type_name

ALGORITHMS = ["lz4", "zstd"]
RANDOM = Random(1)
NOISE = RANDOM.randbytes(4096)
PAGE = json.dumps(
    [{"id": number, "name": f"user {number}", "is_active": True} for number in range(40)]
).encode()


def made(name: str, bytes_min: int = 1) -> Compression:
    compression = Compression()
    assert compression.choose(name, bytes_min) == ""
    return compression


def compressed(name: str, text: bytes) -> CompressedText:
    value = made(name).stored(text)
    assert isinstance(value, CompressedText)
    return value


@pytest.mark.parametrize("name", ALGORITHMS)
def test_readers_see_the_string_and_none_of_its_form(name: str) -> None:
    value = compressed(name, PAGE)
    assert text_bytes(value) == PAGE == uncompressed(value)
    assert text_length(value) == len(PAGE)
    assert text_slice(uncompressed(value), 10, 20) == PAGE[10:20]
    assert text_integer(uncompressed(value)) is None
    assert (type_name(value), encoding_name(value)) == (b"string", b"raw")
    assert copy_of(value) is value  # it never changes


@pytest.mark.parametrize("name", ALGORITHMS)
@given(text=st.one_of(st.binary(max_size=3000), st.text().map(lambda text: text.encode() * 30)))
def test_every_string_is_read_as_it_was_written(name: str, text: bytes) -> None:
    value = made(name).stored(text)
    assert text_bytes(value) == text
    if isinstance(value, CompressedText):
        assert size_of(value) <= size_of_bytes(text) * 3 / 4


@pytest.mark.parametrize("name", ALGORITHMS)
def test_a_value_stays_uncompressed_unless_a_quarter_is_saved(name: str) -> None:
    compression = made(name)
    text = base64.b64encode(NOISE)
    assert compression.stored(text) is text
    short = b"x" * 90  # packed it would take next to nothing, but the object around it takes 64 bytes
    assert compression.stored(short) is short
    assert (compression.stats.kept, compression.stats.useless) == (0, 2)


@pytest.mark.parametrize("name", ALGORITHMS)
def test_random_bytes_are_not_even_tried(name: str) -> None:
    compression = made(name)
    for size in (256, 4096, 1 << 20):
        text = RANDOM.randbytes(size)
        assert compression.stored(text) is text
    assert (compression.stats.skipped, compression.stats.useless) == (3, 0)


def test_among_many_random_strings_one_in_eight_is_looked_at() -> None:
    compression = made("lz4")
    for _ in range(RANDOM_IN_A_ROW):
        compression.stored(NOISE)
    kept = [isinstance(compression.stored(PAGE), CompressedText) for _ in range(UNSAMPLED + 3)]
    assert (
        kept == [False] * UNSAMPLED + [True] * 3
    )  # after the first look at a text every string is looked at
    assert compression.stats.skipped == RANDOM_IN_A_ROW + UNSAMPLED


@pytest.mark.parametrize(
    "text",
    [
        PAGE,
        "Съешь же ещё этих мягких французских булок, да выпей чаю. ".encode() * 10,
        "我能吞下玻璃而不伤身体。天地玄黄,宇宙洪荒。日月盈昃,辰宿列张。".encode() * 10,
        NOISE[:1000].hex().encode(),
        b"".join(number.to_bytes(8, "little") for number in range(10**6, 10**6 + 100)),
        bytes(1000),
        b"the quick brown fox " * 25 + b"0123456789" * 50,
    ],
)
def test_text_in_any_language_does_not_look_random(text: bytes) -> None:
    assert not looks_random(text)


def test_archives_and_noise_look_random() -> None:
    found = [looks_random(RANDOM.randbytes(1000)) for _ in range(1000)]
    assert sum(found) >= 990
    words = " ".join(f"{RANDOM.random()}" for _ in range(2000))
    assert looks_random(gzip.compress(words.encode(), mtime=0))


def test_only_lengths_between_the_bounds_are_tried() -> None:
    compression = made("lz4", 100)
    for text in (b"x" * 99, bytes(LENGTH_MAX + 1)):
        assert compression.stored(text) is text
    for text in (b"x" * 200, bytes(LENGTH_MAX)):
        assert isinstance(compression.stored(text), CompressedText)


def test_values_count_themselves_while_they_are_there() -> None:
    compression = made("lz4")
    stats = compression.stats
    value = compression.stored(PAGE)
    assert isinstance(value, CompressedText)
    assert (stats.values, stats.plain_bytes) == (1, size_of(PAGE))
    assert stats.packed_bytes == size_of(value)
    assert size_of(value) == COMPRESSED_BYTES + size_of_bytes(value.packed)
    assert stats.saved_bytes() == size_of(PAGE) - size_of(value) > 0
    clone = copy_of(value)
    del value
    assert stats.values == 1
    del clone
    assert (stats.values, stats.plain_bytes, stats.packed_bytes) == (0, 0, 0)


def test_tries_and_readings_are_counted_with_their_time() -> None:
    compression = Compression()
    now_us = 0

    def clock_us() -> int:
        nonlocal now_us
        now_us += 3
        return now_us

    compression.clock_us = clock_us
    compression.choose("zstd", 1)
    value = compression.stored(PAGE)
    for _ in range(4):
        text_bytes(value)
    stats = compression.stats
    assert (stats.kept, stats.pack_us) == (1, 3)
    assert (stats.readings, stats.read_us) == (4, 12)
    stats.reset()
    assert (stats.kept, stats.pack_us, stats.readings, stats.read_us) == (0, 0, 0, 0)
    assert stats.values == 1


def test_a_changed_algorithm_applies_only_to_new_values() -> None:
    keyspace = Keyspace(0, Random(1), False, made("lz4"))
    keyspace.set(b"old", PAGE)
    assert keyspace.compression.choose("no", 1) == ""
    keyspace.set(b"new", PAGE)
    assert isinstance(keyspace.get(b"old"), CompressedText)
    assert keyspace.get(b"new") is PAGE
    assert keyspace.value_bytes == size_of(PAGE) + size_of(compressed("lz4", PAGE))


def test_a_missing_package_is_named() -> None:
    """In a process of its own: a compiled module imports once."""
    code = (
        "import sys; sys.modules['zstandard'] = None\n"
        "from redoubt.data.storage.compression import Compression\n"
        "one = Compression(); print(one.choose('lz4', 1), one.choose('zstd', 1), one.bytes_min)"
    )
    place = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    said = subprocess.run([sys.executable, "-c", code], env=place, capture_output=True, text=True, check=True)
    assert said.stdout.startswith(" value-compression zstd requires a Python package that is not installed")
    assert said.stdout.endswith(" 1\n")  # LZ4 goes on


@pytest.mark.parametrize("name", ALGORITHMS)
def test_the_allocator_gives_no_more_for_a_compressed_string_than_is_counted(name: str) -> None:
    compression = made(name)
    tracemalloc.start()
    try:
        kept = [compression.stored(PAGE) for _ in range(200)]
        allocated, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert allocated == pytest.approx(sum(map(size_of, kept)), rel=0.25)
