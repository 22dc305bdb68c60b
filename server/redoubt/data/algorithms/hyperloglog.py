"""HyperLogLog cardinality estimation in at most 12 KiB, in Redis's string format.

An element is hashed to 64 bits. The low 14 bits select one of 16,384 registers. The register keeps the
longest run of zeros, plus one, seen at the start of the remaining bits. The histogram of the registers gives
the cardinality with a standard error of 0.81%.

The header holds `HYLL`, an encoding byte, three unused bytes and the cached estimate. The estimate takes 8
little-endian bytes, and its top bit marks it as stale. The dense encoding packs each register into 6 bits,
least significant first. The sparse encoding is a sequence of opcodes:

    00nnnnnn            n+1 zero registers
    01nnnnnn nnnnnnnn   n+1 zero registers
    1vvvvvnn            n+1 registers with the value v+1

A sparse string becomes dense when a value exceeds 32 or the size would exceed hll-sparse-max-bytes. Every
update produces exactly the same bytes as Redis, so RDB files and DUMP payloads are interchangeable.

This module has the rarely used operations. `redoubt.data.native.probabilistic.hll_ops` hashes, updates,
merges and estimates.

Sources: Redis `src/hyperloglog.c`, MurmurHash64A by A. Appleby, and O. Ertl, "New cardinality estimation
algorithms for HyperLogLog sketches", arXiv:1702.01284.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.native.probabilistic import hll_ops

REGISTERS: Final = 16384
REGISTER_MAX: Final = 63
FORM_AT: Final = 4
HEADER_BYTES: Final = 16
OUTDATED_AT: Final = 15
OUTDATED: Final = 0x80
DENSE: Final = 0
SPARSE: Final = 1
DENSE_BYTES: Final = HEADER_BYTES + REGISTERS * 6 // 8
# A sparse HyperLogLog whose one opcode covers all registers. Its cached estimate of 0 is marked as stale.
EMPTY: Final = b"HYLL\x01" + bytes(10) + b"\x80\x7f\xff"


class InvalidHyperLogLog(Exception):
    """The opcodes of a sparse string do not add up to 16,384 registers."""


def is_hyperloglog(text: bytes) -> bool:
    """Return whether the header and the length are valid. The opcodes are not checked."""
    return hll_ops.form_of(text) >= 0


def registers_of(text: bytes | bytearray) -> bytes:
    """Return the registers, one byte each. May raise InvalidHyperLogLog."""
    registers = bytearray(REGISTERS)
    if not hll_ops.merge_into(registers, text):
        raise InvalidHyperLogLog
    return bytes(registers)


def to_dense(text: bytes | bytearray) -> bytearray:
    """Return a copy in the dense encoding. May raise InvalidHyperLogLog."""
    dense = bytearray(text)
    hll_ops.store_dense(dense, registers_of(text))
    return dense


def opcodes(text: bytes | bytearray) -> list[bytes]:
    """Describe the sparse opcodes as z:run, Z:run or v:value,run. May raise InvalidHyperLogLog."""
    words: list[bytes] = []
    at = HEADER_BYTES
    while at < len(text):
        opcode = text[at]
        at += 1
        if opcode >= 0x80:
            words.append(b"v:%d,%d" % ((opcode >> 2 & 31) + 1, (opcode & 3) + 1))
        elif opcode < 0x40:
            words.append(b"z:%d" % (opcode + 1))
        elif at < len(text):
            words.append(b"Z:%d" % (((opcode & 63) << 8 | text[at]) + 1))
            at += 1
        else:
            raise InvalidHyperLogLog
    return words
