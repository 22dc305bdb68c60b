"""HyperLogLog updates, unions and estimates, compared with a model and with the Python twin."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from types import ModuleType

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.data.algorithms import hyperloglog as hll
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.native.probabilistic import hll_ops
from redoubt.data.types.value import GrowableText
from tests.redoubt.twins import needs_kernels, twin_of

HEADER = hll.EMPTY[: hll.HEADER_BYTES]
LIMITS = st.sampled_from([0, 24, 100, 3000, 100_000])


@pytest.fixture(scope="module", autouse=True)
def widest_vectors_afterwards() -> Iterator[None]:
    yield
    hll_ops.limit_vectors(512)


@pytest.mark.parametrize("count", [1, 100, 1000, 10_000, 50_000])
def test_estimates_are_within_four_standard_errors(count: int) -> None:
    text = bytearray(hll.EMPTY)
    hll_ops.add(text, [b"element:%d" % number for number in range(count)], 0, 3000)
    assert hll_ops.cached_cardinality(text) is None
    estimate = hll_ops.estimate(hll.registers_of(text))
    assert abs(estimate - count) <= 0.0081 * 4 * count
    assert hll_ops.refresh_cardinality(text) == hll_ops.cached_cardinality(text) == estimate


@settings(max_examples=30)
@given(st.lists(st.tuples(st.integers(0, hll.REGISTERS - 1), st.integers(1, 40)), max_size=60))
def test_sparse_and_dense_encodings_hold_the_same_registers(changes: list[tuple[int, int]]) -> None:
    sparse = bytearray(hll.EMPTY)
    model = bytearray(hll.REGISTERS)
    for index, number in changes:
        registers = bytearray(hll.REGISTERS)
        registers[index] = number
        hll_ops.raise_registers(sparse, registers, 3000)
        model[index] = max(model[index], number)
    at_once = bytearray(hll.EMPTY)
    hll_ops.raise_registers(at_once, model, 3000)
    dense = hll.to_dense(sparse)
    assert hll_ops.form_of(dense) == hll.DENSE
    assert hll.registers_of(sparse) == hll.registers_of(at_once) == hll.registers_of(dense) == model


@given(st.binary(min_size=64, max_size=64), st.binary(min_size=64, max_size=64))
def test_a_union_keeps_the_larger_of_each_two_registers(one: bytes, other: bytes) -> None:
    left = bytes(byte & 63 for byte in one) * (hll.REGISTERS // 64)
    right = bytes(byte & 63 for byte in other) * (hll.REGISTERS // 64)
    text, registers = bytearray(hll.EMPTY), bytearray(left)
    hll_ops.store_dense(text, right)
    assert hll_ops.merge_into(registers, text)
    assert registers == bytes(map(max, left, right, strict=False))


@pytest.mark.parametrize("opcodes", [b"\x7f\xff\x00", b"\x7f", b"", b"\x7f\xfe"])
def test_opcodes_must_cover_exactly_all_registers(opcodes: bytes) -> None:
    text = bytearray(HEADER + opcodes)
    assert not hll_ops.merge_into(bytearray(hll.REGISTERS), text)
    assert hll_ops.refresh_cardinality(text) is None
    assert hll_ops.add(text, [b"%d" % number for number in range(100)], 0, 30) == -1
    assert text == HEADER + opcodes


def test_a_short_string_of_endless_zeros_is_refused_at_once() -> None:
    with pytest.raises(hll.InvalidHyperLogLog):
        hll.registers_of(HEADER + b"\x7f\xff" * 1_000_000)  # 16 GiB of registers


@pytest.mark.parametrize("number", [50, 51, 63])
def test_an_estimate_beyond_63_bits_is_the_lowest_integer(number: int) -> None:
    assert hll_ops.estimate(bytes([number]) * hll.REGISTERS) == -(1 << 63)


def observe(module: ModuleType, start: bytes, limit: int, seed: int) -> list[object]:
    """Run random operations on a string, and return every result and every intermediate string."""
    random, text, seen = Random(seed), bytearray(start), list[object]()
    for _ in range(4):
        elements = [random.randbytes(random.randrange(20)) for _ in range(random.choice([1, 2, 30, 200]))]
        seen += [module.add(text, elements, 1, limit), bytes(text), module.cached_cardinality(text)]
        seen += [module.refresh_cardinality(text), bytes(text), module.form_of(text)]
        registers = bytearray(hll.REGISTERS)
        if module.merge_into(registers, text):
            # Adjacent registers with equal values make the sparse opcodes split and join.
            first = random.choice([0, 60, hll.REGISTERS - 40])
            for _ in range(30):
                registers[first + random.randrange(40)] = random.choice([1, 1, 1, 2, 32])
            module.raise_registers(text, registers, limit)
            dense = bytearray(text)
            module.store_dense(dense, registers)
            seen += [bytes(registers), module.estimate(registers), bytes(text), bytes(dense)]
    return seen


@needs_kernels
@pytest.mark.parametrize("width_bits", [128, 256])
@settings(max_examples=40)
@given(st.sampled_from(["empty", "empty", "dense", "corrupt"]), LIMITS, st.integers(0, 1 << 32))
def test_each_variant_of_the_kernel_writes_the_same_bytes_as_the_twin(
    width_bits: int, form: str, limit: int, seed: int
) -> None:
    random = Random(seed)
    start = {
        "empty": hll.EMPTY,
        "dense": b"HYLL" + bytes(12) + random.randbytes(hll.DENSE_BYTES - hll.HEADER_BYTES),
        "corrupt": HEADER + random.randbytes(random.randrange(30)),
    }[form]
    hll_ops.limit_vectors(width_bits)
    assert observe(hll_ops, start, limit, seed) == observe(twin_of(hll_ops), start, limit, seed)


@needs_kernels
@given(st.lists(st.lists(st.binary(max_size=4), max_size=20), max_size=10))
def test_an_inline_text_gets_the_same_bytes_as_in_the_twin(calls):
    db, model = Keyspace(0, Random(1), False), bytearray(hll.EMPTY)
    db.set(b"key", GrowableText(model))
    for words in calls:
        raised, _ = hll_ops.add_inline(db.bucket_of(b"key").values, b"key", words, 0, 3000)
        assert raised == twin_of(hll_ops).add(model, words, 0, 3000)
        assert db.get(b"key").content() == model
