"""The CRC-64 of RDB files and DUMP payloads: polynomial ad93d23594c935a9, reflected, initial value 0.

The anycrc library computes the checksum at 7 GB/s on one core. The parameters match Redis's `src/crc64.c`.
"""

from __future__ import annotations

from typing import Final

import anycrc

_CRC: Final = anycrc.CRC(width=64, poly=0xAD93D23594C935A9, init=0, refin=True, refout=True, xorout=0)
_calculate: Final = _CRC.calc


def crc64(data: bytes | memoryview, crc: int = 0) -> int:
    """Extend `crc`, the checksum of all earlier bytes, with `data`."""
    extended: int = _calculate(data, crc)
    return extended
