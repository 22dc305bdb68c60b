"""Hash elements into a HyperLogLog, merge HyperLogLogs, and estimate their cardinality.

`redoubt.data.algorithms.hyperloglog` describes the format. A `text` is a string for which `form_of` returns
DENSE or SPARSE. Its opcodes can still be corrupt, and a function then reports that and changes no text.
`registers` has one byte for each register.

`hll_ops.pyx` unpacks, compares and counts the registers with vector instructions.
"""

from __future__ import annotations

from math import inf, pow, sqrt
from typing import Any, Final

from redoubt.data.native.buckets.entries import Entries
from redoubt.data.native.probabilistic.murmur import murmur_hash

INDEX_BITS: Final = 14
REGISTERS: Final = 1 << INDEX_BITS
RUN_MAX: Final = 64 - INDEX_BITS + 1
REGISTER_BITS: Final = 6
REGISTER_MAX: Final = (1 << REGISTER_BITS) - 1

MAGIC: Final = b"HYLL"
FORM_AT: Final = 4
CARDINALITY_AT: Final = 8
HEADER_BYTES: Final = 16
OUTDATED_AT: Final = 15
OUTDATED: Final = 0x80
DENSE: Final = 0
SPARSE: Final = 1
DENSE_BYTES: Final = HEADER_BYTES + REGISTERS * REGISTER_BITS // 8

# The tag bits and the capacities of the sparse opcodes.
LONG_ZEROS: Final = 0x40
VALUE: Final = 0x80
ZEROS_MAX: Final = 64
VALUE_MAX: Final = 32
VALUE_RUN_MAX: Final = 4
# After an update, Redis merges equal neighbors within this many opcodes.
JOINED_MAX: Final = 5

_SEED: Final = 0xADC83B19
_ALPHA: Final = 0.721347520444481703680  # 1 / (2 ln 2)

# Translation tables for the dense encoding, which packs four registers into three bytes.
_LOW_6: Final = bytes([byte & 63 for byte in range(256)])
_HIGH_2: Final = bytes([byte >> 6 for byte in range(256)])
_LOW_4_UP_2: Final = bytes([(byte & 15) << 2 for byte in range(256)])
_HIGH_4: Final = bytes([byte >> 4 for byte in range(256)])
_LOW_2_UP_4: Final = bytes([(byte & 3) << 4 for byte in range(256)])
_HIGH_6: Final = bytes([byte >> 2 for byte in range(256)])
_LOW_2_UP_6: Final = bytes([(byte & 3) << 6 for byte in range(256)])
_LOW_4_UP_4: Final = bytes([(byte & 15) << 4 for byte in range(256)])
_UP_2: Final = bytes([(byte << 2) & 255 for byte in range(256)])
# The registers that each one-byte opcode expands to. Two-byte opcodes have an empty entry.
_SHORT_RUNS: Final = [
    bytes(((operation >> 2 & 31) + 1,)) * ((operation & 3) + 1)
    if operation & VALUE
    else bytes((operation & 63) + 1 if not operation & LONG_ZEROS else 0)
    for operation in range(256)
]
_HIGH_BITS: Final = int.from_bytes(b"\x80" * REGISTERS, "little")


class _Corrupt(Exception):
    """The opcodes of a sparse string do not add up to 16,384 registers."""


class _Walk:
    """A position in the sparse opcodes, from which updates in ascending register order can resume."""

    def __init__(self) -> None:
        self.at = HEADER_BYTES
        # The first register that the opcode at `at` covers.
        self.first = 0


def limit_vectors(width_bits: int) -> None:
    """Make the kernel use no wider instructions, so that tests reach each variant. The twin has just one."""


def form_of(text: bytes | bytearray) -> int:
    """Return DENSE or SPARSE, or -1 if the header or the length is invalid."""
    if len(text) < HEADER_BYTES or text[:FORM_AT] != MAGIC or text[FORM_AT] > SPARSE:
        return -1
    return text[FORM_AT] if text[FORM_AT] == SPARSE or len(text) == DENSE_BYTES else -1


def add(text: bytearray, words: list[bytes], first: int, sparse_bytes_max: int) -> int:
    """Add the words from index `first`. Return how many raised a register, or -1 if the text is corrupt."""
    before = bytes(text) if text[FORM_AT] == SPARSE else b""
    changed = 0
    try:
        for element in words[first:]:
            index, number = _register_update(element)
            if text[FORM_AT] == DENSE:
                changed += _raise_dense(text, index, number)
            else:
                changed += _raise_sparse(text, index, number, sparse_bytes_max, _Walk())
    except _Corrupt:
        text[:] = before
        return -1
    return changed


def merge_into(registers: bytearray, text: bytes | bytearray) -> bool:
    """Raise each register to at least its value in `text`. Return False if the text is corrupt."""
    try:
        registers[:] = _highest(bytes(registers), _registers_of(bytes(text)))
    except _Corrupt:
        return False
    return True


def store_dense(text: bytearray, registers: bytes | bytearray) -> None:
    """Replace the registers of a text, in the dense encoding. The cached estimate stays as it is."""
    text[HEADER_BYTES:] = _pack(bytes(registers))
    text[FORM_AT] = DENSE


def add_inline(
    values: Entries[Any], key: bytes, words: list[bytes], first: int, sparse_bytes_max: int
) -> Any:
    """Like `add`, for a text in its bucket. The result is as for `push` in `buckets.inline_ops`."""
    return values.get(key)


def raise_registers(text: bytearray, registers: bytes | bytearray, sparse_bytes_max: int) -> None:
    """Raise the registers of an intact text one by one, so that the sparse opcodes match those of Redis."""
    walk = _Walk()
    for index, number in enumerate(registers):
        if number and text[FORM_AT] == SPARSE:
            _raise_sparse(text, index, number, sparse_bytes_max, walk)
        elif number:
            _raise_dense(text, index, number)


def cached_cardinality(text: bytes | bytearray) -> int | None:
    """Return the cached estimate of any string, or None if it is stale or the string is no HyperLogLog."""
    if form_of(text) < 0 or text[OUTDATED_AT] & OUTDATED:
        return None
    return int.from_bytes(text[CARDINALITY_AT:HEADER_BYTES], "little")


def refresh_cardinality(text: bytearray) -> int | None:
    """Compute, cache and return the estimate. Return None if the text is corrupt."""
    try:
        cardinality = estimate(_registers_of(bytes(text)))
    except _Corrupt:
        return None
    text[CARDINALITY_AT:HEADER_BYTES] = cardinality.to_bytes(8, "little", signed=True)
    return cardinality


def estimate(registers: bytes | bytearray) -> int:
    """Estimate the number of elements. As in Redis, an estimate beyond 63 bits is returned as -2^63."""
    histogram = [0] * (REGISTER_MAX + 1)
    left = REGISTERS
    for number in range(REGISTER_MAX + 1):
        if left == 0:
            break
        histogram[number] = registers.count(number)
        left -= histogram[number]
    total = REGISTERS * _tau((REGISTERS - histogram[RUN_MAX]) / REGISTERS)
    for number in range(RUN_MAX - 1, 0, -1):
        total = (total + histogram[number]) * 0.5
    total += REGISTERS * _sigma(histogram[0] / REGISTERS)
    found = _ALPHA * REGISTERS * REGISTERS / total + 0.5 if total else inf
    return int(found) if found < 2.0**63 else -(1 << 63)


# Hashing.


def _register_update(element: bytes) -> tuple[int, int]:
    """Return an element's register index and its candidate value for that register."""
    hashed = murmur_hash(element, _SEED)
    # A sentinel bit above the hash bounds the run of zeros.
    rest = hashed >> INDEX_BITS | 1 << RUN_MAX - 1
    return hashed & REGISTERS - 1, (rest & -rest).bit_length()


# Changing a string in place.


def _raise_dense(text: bytearray, index: int, number: int) -> bool:
    at = HEADER_BYTES + (index * REGISTER_BITS >> 3)
    shift = index * REGISTER_BITS & 7
    pair = int.from_bytes(text[at : at + 2], "little")
    if pair >> shift & REGISTER_MAX >= number:
        return False
    pair = pair & ~(REGISTER_MAX << shift) | number << shift
    text[at] = pair & 255
    if shift > 8 - REGISTER_BITS:
        text[at + 1] = pair >> 8
    text[OUTDATED_AT] |= OUTDATED
    return True


def _raise_sparse(text: bytearray, index: int, number: int, sparse_bytes_max: int, walk: _Walk) -> bool:
    if number > VALUE_MAX:
        return _raise_promoted(text, index, number)
    past = len(text)
    at = walk.at
    first = walk.first
    # `before` is the opcode before the target, or the first opcode. The next walk resumes one opcode earlier,
    # because `before` may be merged with its successor.
    before = earlier = at
    before_first = earlier_first = first
    while True:
        if at >= past:
            raise _Corrupt
        operation = text[at]
        size = 1
        if operation & VALUE:
            run = (operation & 3) + 1
        elif not operation & LONG_ZEROS:
            run = (operation & 63) + 1
        else:
            run = _run_at(text, at)
            size = 2
        if index < first + run:
            break
        earlier = before
        earlier_first = before_first
        before = at
        before_first = first
        at += size
        first += run
    walk.at = earlier
    walk.first = earlier_first
    old = (operation >> 2 & 31) + 1 if operation & VALUE else 0
    if old >= number:
        return False
    if run == 1 and size == 1:
        text[at] = _value_operation(number, 1)
    else:
        made = _run(old, index - first) + bytes((_value_operation(number, 1),))
        made += _run(old, first + run - 1 - index)
        if len(made) > size and past + len(made) - size > sparse_bytes_max:
            return _raise_promoted(text, index, number)
        text[at : at + size] = made
    _join_values(text, before)
    text[OUTDATED_AT] |= OUTDATED
    return True


def _run_at(text: bytearray, at: int) -> int:
    """Return the number of registers that the opcode at `at` covers."""
    operation = text[at]
    if operation & VALUE:
        return (operation & 3) + 1
    if not operation & LONG_ZEROS:
        return (operation & 63) + 1
    if at + 1 >= len(text):
        raise _Corrupt
    return ((operation & 63) << 8 | text[at + 1]) + 1


def _size_at(text: bytearray, at: int) -> int:
    return 2 if text[at] & (VALUE | LONG_ZEROS) == LONG_ZEROS else 1


def _value_operation(number: int, run: int) -> int:
    return VALUE | number - 1 << 2 | run - 1


def _run(number: int, run: int) -> bytes:
    """Return the opcode for a run of equal registers, or nothing for an empty run."""
    if run == 0:
        return b""
    if number:
        return bytes((_value_operation(number, run),))
    if run > ZEROS_MAX:
        return bytes((LONG_ZEROS | run - 1 >> 8, run - 1 & 255))
    return bytes((run - 1,))


def _join_values(text: bytearray, at: int) -> None:
    """Merge equal neighboring opcodes from `at`, within the same distance as Redis."""
    for _ in range(JOINED_MAX):
        if at >= len(text):
            return
        operation = text[at]
        if not operation & VALUE:
            at += _size_at(text, at)
            continue
        if at + 1 < len(text) and text[at + 1] & ~3 == operation & ~3:
            run = (operation & 3) + (text[at + 1] & 3) + 2
            if run <= VALUE_RUN_MAX:
                text[at : at + 2] = bytes((operation & ~3 | run - 1,))
                continue
        at += 1


def _raise_promoted(text: bytearray, index: int, number: int) -> bool:
    store_dense(text, _registers_of(bytes(text)))
    return _raise_dense(text, index, number)


# Reading.


def _registers_of(text: bytes) -> bytes:
    """Return the registers, one byte each."""
    if text[FORM_AT] == DENSE:
        return _unpack(text[HEADER_BYTES:])
    pieces: list[bytes] = []
    at = HEADER_BYTES
    past = len(text)
    left = REGISTERS
    while at < past:
        operation = text[at]
        if operation & (VALUE | LONG_ZEROS) != LONG_ZEROS:
            piece = _SHORT_RUNS[operation]
            at += 1
        else:
            if at + 1 >= past:
                raise _Corrupt
            piece = bytes(((operation & 63) << 8 | text[at + 1]) + 1)
            at += 2
        left -= len(piece)
        if left < 0:  # Fail early, because a short string can expand to gigabytes.
            raise _Corrupt
        pieces.append(piece)
    if left:
        raise _Corrupt
    return b"".join(pieces)


def _unpack(packed: bytes) -> bytes:
    """Expand the dense encoding to one byte per register."""
    first, second, third = packed[0::3], packed[1::3], packed[2::3]
    registers = bytearray(REGISTERS)
    registers[0::4] = first.translate(_LOW_6)
    registers[1::4] = _either(first.translate(_HIGH_2), second.translate(_LOW_4_UP_2))
    registers[2::4] = _either(second.translate(_HIGH_4), third.translate(_LOW_2_UP_4))
    registers[3::4] = third.translate(_HIGH_6)
    return bytes(registers)


def _pack(registers: bytes) -> bytes:
    """Pack one-byte registers into the dense encoding."""
    first, second, third, fourth = registers[0::4], registers[1::4], registers[2::4], registers[3::4]
    packed = bytearray(DENSE_BYTES - HEADER_BYTES)
    packed[0::3] = _either(first, second.translate(_LOW_2_UP_6))
    packed[1::3] = _either(second.translate(_HIGH_6), third.translate(_LOW_4_UP_4))
    packed[2::3] = _either(third.translate(_HIGH_4), fourth.translate(_UP_2))
    return bytes(packed)


def _either(one: bytes, other: bytes) -> bytes:
    joined = int.from_bytes(one, "little") | int.from_bytes(other, "little")
    return joined.to_bytes(len(one), "little")


def _highest(one: bytes, other: bytes) -> bytes:
    """Return the register-wise maximum, which represents the union of the two sets.

    One subtraction compares all registers. Setting the top bit of each byte first stops borrows between
    bytes.
    """
    left = int.from_bytes(one, "little")
    right = int.from_bytes(other, "little")
    not_less = (left | _HIGH_BITS) - right & _HIGH_BITS
    chosen = not_less - (not_less >> 7)
    return (right ^ (left ^ right) & chosen).to_bytes(REGISTERS, "little")


# Estimating.


def _sigma(x: float) -> float:
    if x == 1.0:
        return inf
    y = 1.0
    z = x
    while True:
        x *= x
        before = z
        z += x * y
        y += y
        if before == z:
            return z


def _tau(x: float) -> float:
    if x in (0.0, 1.0):
        return 0.0
    y = 1.0
    z = 1.0 - x
    while True:
        x = sqrt(x)
        before = z
        y *= 0.5
        z -= pow(1.0 - x, 2.0) * y
        if before == z:
            return z / 3.0
