"""Write and read the fields that Redis modules store in RDB files. An opcode precedes each field.

The methods correspond to RedisModule_SaveUnsigned, RedisModule_LoadUnsigned and related functions, so a port
of a module's rdb_save and rdb_load produces and accepts the same bytes.

Source: Redis `src/module.c` and `src/rdb.h`.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final

from redoubt.persist.codec.constants import (
    MODULE_OP_DOUBLE,
    MODULE_OP_EOF,
    MODULE_OP_FLOAT,
    MODULE_OP_SIGNED,
    MODULE_OP_STRING,
    MODULE_OP_UNSIGNED,
)
from redoubt.persist.codec.encoding import write_length
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.codec.steps import ELEMENT_WORK, Slicer, Steps

_SIGN_BIT: Final = 1 << 63
_RANGE: Final = 1 << 64


class ModuleWriter:
    """Appends fields. If a method returns True, `yield from writer.pause()` before the next field."""

    def __init__(self, steps: Steps) -> None:
        self._steps = steps

    def unsigned(self, number: int) -> bool:
        """Append an unsigned 64-bit integer."""
        assert 0 <= number < _RANGE
        write_length(MODULE_OP_UNSIGNED, self._steps.out)
        write_length(number, self._steps.out)
        return self._steps.add_work(ELEMENT_WORK)

    def unsigned_list(self, numbers: list[int]) -> bool:
        """Append several unsigned integers, without their count."""
        parts: list[bytes] = []
        for number in numbers:
            write_length(MODULE_OP_UNSIGNED, parts)
            write_length(number, parts)
        self._steps.out.append(b"".join(parts))
        return self._steps.add_work(ELEMENT_WORK * len(numbers))

    def signed(self, number: int) -> bool:
        """Append a signed 64-bit integer. Redis writes its two's complement under the unsigned opcode."""
        assert -_SIGN_BIT <= number < _SIGN_BIT
        return self.unsigned(number % _RANGE)

    def single(self, number: float) -> bool:
        """Append a 32-bit float."""
        return self._binary(MODULE_OP_FLOAT, struct.pack("<f", number))

    def double(self, number: float) -> bool:
        """Append a 64-bit float."""
        return self._binary(MODULE_OP_DOUBLE, struct.pack("<d", number))

    def string(self, text: bytes) -> bool:
        """Append a string. A long string is written only by the `pause` that follows."""
        write_length(MODULE_OP_STRING, self._steps.out)
        return self._steps.text(text)

    def long_string(self, slicer: Slicer, length: int) -> Iterator[None]:
        """Append a string that is read in parts. Use this method with `yield from`."""
        write_length(MODULE_OP_STRING, self._steps.out)
        return self._steps.long_text(slicer, length)

    def pause(self) -> Iterator[None]:
        """End the current step, so that the server can serve clients."""
        return self._steps.pause()

    def _binary(self, opcode: int, data: bytes) -> bool:
        write_length(opcode, self._steps.out)
        self._steps.out.append(data)
        return self._steps.add_work(ELEMENT_WORK)


class ModuleSource:
    """Reads fields from an `RdbSource`. A field of another kind raises CorruptFile."""

    def __init__(self, source: RdbSource) -> None:
        self._source = source

    def unsigned(self) -> int:
        """Read an unsigned 64-bit integer."""
        self._expect(MODULE_OP_UNSIGNED, "an integer field")
        return self._source.length()

    def unsigned_list(self, count: int) -> list[int]:
        """Read several unsigned integers."""
        return [self.unsigned() for _ in range(count)]

    def signed(self) -> int:
        """Read a signed 64-bit integer."""
        opcode = self._source.length()
        if opcode not in (MODULE_OP_SIGNED, MODULE_OP_UNSIGNED):
            raise self._source.corrupt("an integer field", f"the module opcode {opcode}")
        number = self._source.length()
        return number - _RANGE if number >= _SIGN_BIT else number

    def single(self) -> float:
        """Read a 32-bit float."""
        self._expect(MODULE_OP_FLOAT, "a float field")
        number: float = struct.unpack("<f", self._source.take(4))[0]
        return number

    def double(self) -> float:
        """Read a 64-bit float."""
        self._expect(MODULE_OP_DOUBLE, "a double field")
        return self._source.double()

    def string(self) -> bytes:
        """Read a string."""
        self._expect(MODULE_OP_STRING, "a string field")
        return self._source.text()

    def end(self) -> None:
        """Read the marker that follows the last field."""
        self._expect(MODULE_OP_EOF, "the end of the module data")

    def _expect(self, wanted: int, description: str) -> None:
        opcode = self._source.length()
        if opcode != wanted:
            raise self._source.corrupt(description, f"the module opcode {opcode}")
