"""Bit operations, compared with a string of binary digits and with the Python twin."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.data.native.strings import bit_ops
from tests.redoubt.twins import needs_kernels, twin_of

TEXTS = st.binary(min_size=1, max_size=40)
# The result bit for one bit of each source.
OPERATORS: dict[bytes, Callable[[list[int]], object]] = {
    b"AND": all,
    b"OR": any,
    b"XOR": lambda bits: sum(bits) % 2,
    b"NOT": lambda bits: not bits[0],
    b"DIFF": lambda bits: bits[0] and not any(bits[1:]),
    b"DIFF1": lambda bits: not bits[0] and any(bits[1:]),
    b"ANDOR": lambda bits: bits[0] and any(bits[1:]),
    b"ONE": lambda bits: sum(bits) == 1,
}
# Lengths around the steps of the vector loops and the pieces.
LENGTHS = st.sampled_from([0, 1, 7, 8, 31, 32, 33, 127, 255, 256, 257, 319, 1000, 4095, 4096, 4097, 12_345])


@pytest.fixture(scope="module", autouse=True)
def widest_vectors_afterwards() -> Iterator[None]:
    yield
    bit_ops.limit_vectors(512)


def digits(text: bytes | bytearray) -> str:
    return "".join(f"{byte:08b}" for byte in text)


@given(TEXTS, st.integers(0, 400), st.integers(0, 400), st.booleans())
def test_bits_are_counted_and_found_as_in_a_string_of_digits(
    text: bytes, first: int, last: int, is_mutable: bool
) -> None:
    row = digits(text)
    first, last = sorted((first % len(row), last % len(row)))
    buffer = bytearray(text) if is_mutable else text
    assert bit_ops.count(buffer, first, last) == row[first : last + 1].count("1")
    for bit in (0, 1):
        assert bit_ops.find(buffer, bit, first, last) == row.find(str(bit), first, last + 1)


@pytest.mark.parametrize("pieces", [1, 3])
@pytest.mark.parametrize("extra", [-1, 0, 1, 2, 9, 257, 300])
def test_bits_are_found_across_pieces(pieces: int, extra: int) -> None:
    length = pieces * bit_ops.PIECE_BYTES + extra
    text = bytes(length) + b"\x10"
    assert bit_ops.find(text, 1, 0, 8 * length + 7) == 8 * length + 3
    assert bit_ops.find(bit_ops.combine(b"NOT", [text]), 0, 9, 8 * length + 7) == 8 * length + 3
    assert bit_ops.find(text, 1, 0, 8 * length + 2) == -1
    assert bit_ops.find(text, 1, 0, 8 * length - 1) == -1
    assert bit_ops.count(text, 0, 8 * length + 7) == 1


@given(TEXTS, st.integers(0, 330), st.integers(1, 64), st.booleans(), st.integers(-(2**63), 2**63 - 1))
def test_a_field_reads_back_as_it_was_written(
    text: bytes, offset: int, width: int, is_signed: bool, number: int
) -> None:
    text = text.ljust(60, b"\x5a")
    least = -(1 << (width - 1)) if is_signed else 0
    number = least + (number - least) % (1 << width)
    written = bytearray(text)
    bit_ops.set_field(written, offset, width, number)
    assert bit_ops.field(written, offset, width, is_signed) == number
    bits = f"{number % (1 << width):0{width}b}"
    assert digits(written) == digits(text)[:offset] + bits + digits(text)[offset + width :]


def test_bits_beyond_the_end_are_zero() -> None:
    assert bit_ops.field(b"\xff", 4, 8, False) == 0xF0
    assert bit_ops.field(b"", 2**63 - 1, 64, True) == 0


@given(st.sampled_from(list(OPERATORS)), st.lists(st.binary(max_size=20), min_size=1, max_size=4))
def test_strings_are_combined_bit_by_bit(operator: bytes, texts: list[bytes]) -> None:
    length = max(map(len, texts))
    columns = zip(*[digits(text.ljust(length, b"\0")) for text in texts], strict=True)
    expected = "".join("1" if OPERATORS[operator](list(map(int, column))) else "0" for column in columns)
    assert digits(bit_ops.combine(operator, [*texts])) == expected


@needs_kernels
@pytest.mark.parametrize("width_bits", [128, 256, 512])
@settings(max_examples=40)
@given(st.lists(LENGTHS, min_size=1, max_size=4), st.integers(0, 1 << 32))
def test_each_variant_of_the_kernel_agrees_with_the_twin(
    width_bits: int, lengths: list[int], seed: int
) -> None:
    twin, random = twin_of(bit_ops), Random(seed)
    bit_ops.limit_vectors(width_bits)
    texts = [random.choice([random.randbytes(length), bytearray(b"\xff" * length)]) for length in lengths]
    for operator in OPERATORS:
        assert bit_ops.combine(operator, texts) == twin.combine(operator, texts)
    for text in filter(None, texts):
        first, last = sorted([random.randrange(8 * len(text)), random.randrange(8 * len(text))])
        for bounds in ((0, 8 * len(text) - 1), (first, last)):
            assert bit_ops.count(text, *bounds) == twin.count(text, *bounds)
            assert bit_ops.find(text, 0, *bounds) == twin.find(text, 0, *bounds)
        assert bit_ops.field(text, last, 64, True) == twin.field(text, last, 64, True)


@needs_kernels
def test_the_kernel_rejects_a_range_outside_the_string() -> None:
    for call in (
        lambda: bit_ops.count(b"a", 0, 8),
        lambda: bit_ops.find(b"a", 1, -1, 7),
        lambda: bit_ops.field(b"a", 0, 65, False),
        lambda: bit_ops.set_field(bytearray(1), 1, 8, 0),
    ):
        with pytest.raises(IndexError):
            call()
