"""Strings that are loaded in chunks, compared with the LZF library and with the Python twin."""

from __future__ import annotations

import lzf
from hypothesis import example, given
from hypothesis import strategies as st

from redoubt.data.native.strings import string_loader
from redoubt.data.native.strings.string_loader import StringLoader
from redoubt.persist.codec.encoding import write_text
from tests.redoubt.twins import needs_kernels, twin_of

WORDS = st.one_of(st.binary(max_size=40), st.sampled_from([b"a" * 300, b"abc" * 50, b"the same again"]))
TEXTS = st.lists(WORDS, max_size=60).map(lambda words: b"begin" + b"".join(words))


def filled(data: bytes, length: int, is_compressed: bool, portion_bytes: int) -> bytes | None:
    loader = StringLoader(length, is_compressed)
    for at in range(0, len(data), portion_bytes):
        loader.add(data[at : at + portion_bytes])
    return loader.finish()


@given(TEXTS, st.integers(1, 500), st.booleans())
def test_a_string_comes_out_as_it_was_and_only_at_its_length(text, portion_bytes, is_compressed) -> None:
    data = lzf.compress(text, 2 * len(text) + 10) if is_compressed else text
    assert filled(data, len(text), is_compressed, portion_bytes) == text
    assert filled(data, len(text) + 1, is_compressed, portion_bytes) is None
    assert filled(data, len(text) - 1, is_compressed, portion_bytes) is None
    assert filled(data[:-1], len(text), is_compressed, portion_bytes) is None


@given(TEXTS, st.integers(1, 500), st.integers(0, 1 << 20), st.integers(0, 255))
def test_corrupt_lzf_data_decodes_as_in_liblzf(text, portion_bytes, at, byte) -> None:
    data = bytearray(lzf.compress(text, 2 * len(text) + 10))
    data[at % len(data)] = byte
    try:
        expected = lzf.decompress(bytes(data), len(text))
    except ValueError:
        expected = None
    if expected is not None and len(expected) != len(text):
        expected = None
    assert filled(bytes(data), len(text), True, portion_bytes) == expected


# LZF runs with their output lengths: the longest literal, match and distance, and overlapping matches.
EDGE_RUNS = [
    (b"\x1f" + bytes(range(32)), 32),
    (b"\x20\x00", 3),
    (b"\x20\x01", 3),
    (b"\x20\x02", 3),
    (b"\xc0\x06", 8),
    (b"\xe0\x00\x00", 9),
    (b"\xe0\xff\x1f", 264),
    (b"\x1f" + bytes(range(32)) + b"\xe0\xff\x1e" * 31 + b"\xff\xff\xff", 32 + 264 * 32),
]
RUNS = st.one_of(
    st.binary(min_size=1, max_size=32).map(
        lambda literal: (bytes([len(literal) - 1]) + literal, len(literal))
    ),
    st.sampled_from(EDGE_RUNS),
)


@needs_kernels
@given(
    st.lists(RUNS, max_size=8),
    st.sampled_from([1, 2, 3, 33, 1000]),
    st.sampled_from([0, 0, 0, 1, -1]),
    st.sampled_from([b"", b"", b"", b"\x00", b"\xe0\x00"]),
    st.booleans(),
)
@example(EDGE_RUNS, 1, 0, b"", True)
@example(EDGE_RUNS, 1000, 0, b"", True)
def test_the_kernel_and_its_twin_load_the_same_string(
    runs, portion_bytes, error, tail, is_compressed
) -> None:
    data = b"".join(run for run, _ in runs) + tail
    length = max(0, error + (sum(size for _, size in runs) if is_compressed else len(data)))
    results = []
    for module in (string_loader, twin_of(string_loader)):
        loader = module.StringLoader(length, is_compressed)
        for at in range(0, len(data), portion_bytes):
            loader.add(data[at : at + portion_bytes])
        assert len(loader.unfinished()) <= length
        # The memory of the string is either taken already, or announced.
        assert len(loader.unfinished()) + loader.bytes_to_finish() >= length
        results.append(loader.finish())
        if is_compressed:
            assert module.decompressed(b"ab" + data + b"c", 2, 2 + len(data), length) == results[-1]
    assert results[0] == results[1]


@given(TEXTS, st.integers(1, 40), st.integers(0, 300))
def test_a_repeated_ending_of_any_period_is_decompressed(text, period, length) -> None:
    text += (bytes(range(period)) * 300)[:length]
    packed = lzf.compress(text, 2 * len(text) + 16)
    assert string_loader.decompressed(packed, 0, len(packed), len(text)) == text


@needs_kernels
@given(st.binary(min_size=11, max_size=11), st.integers(0, 3))
def test_the_kernel_and_its_twin_read_the_same_numbers(data, at) -> None:
    twin = twin_of(string_loader)
    assert string_loader.integer_at(data, at) == twin.integer_at(data, at)
    assert repr(string_loader.double_at(data, at)) == repr(twin.double_at(data, at))


def encoded(text: bytes) -> bytes:
    out: list[bytes] = []
    write_text(text, True, out)
    return b"".join(out)


STRINGS = WORDS | st.integers(-(2**32), 2**32).map(b"%d".__mod__) | st.sampled_from([16383, 16384]).map(bytes)
NOISE = st.binary(max_size=9) | st.sampled_from([b"\x80\0\0\0\1", b"\x81", b"\xc3", b"\xc4", b"\xff" * 8])


@given(st.lists(STRINGS.map(encoded) | NOISE), st.text("sssldti", min_size=1, max_size=3), st.integers(0, 9))
def test_records_end_where_those_of_the_twin_do(pieces, layout, count_max):
    arguments, found, expected = (b"head" + b"".join(pieces), 4, layout.encode(), count_max), [], []
    past = string_loader.read_records(*arguments, found)
    assert (past, found) == (twin_of(string_loader).read_records(*arguments, expected), expected)


@given(st.lists(WORDS | st.integers(-(2**32), 2**32).map(b"%d".__mod__), max_size=9))
def test_records_hold_the_strings_that_were_written(texts):
    found = []
    string_loader.read_records(b"".join(map(encoded, texts)), 0, b"ss", 9, found)
    assert found == texts[: len(texts) // 2 * 2]
