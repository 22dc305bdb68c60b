"""Damage the persistence files in a volume, as a failing disk does, for the fault `damage-files`.

A server loads either its AOF or `dump.rdb`, depending on its configuration, so both are damaged. The position
of the damage makes the next load fail. The server would truncate a damaged tail of an AOF, and cannot notice
zeros inside a value, because an AOF has no checksum.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final

DAMAGE_BYTES: Final = 64
RDB_HEADER_BYTES: Final = 9
RDB_TRAILER_BYTES: Final = 9  # The EOF opcode and the checksum. A checksum of zero would disable the check.
COMMAND_START: Final = re.compile(rb"(?:\A|(?<=\r\n))\*\d+\r\n\$\d+\r\n")


def damage_files(volumes: Iterable[Path]) -> list[Path]:
    """Overwrite part of the RDB file and of the AOF with zeros. Return the damaged files.

    In an AOF, the damage hits the first incremental file that has enough commands, or else the base file.
    """
    damaged: list[Path] = []
    for volume in volumes:
        aof = [*sorted(volume.glob("*/*.incr.aof")), *sorted(volume.glob("*/*.base.rdb"))]
        for candidates in (aof, list(volume.glob("dump.rdb"))):
            damaged += next(([path] for path in candidates if _damage(path)), [])
    return damaged


def _damage(path: Path) -> bool:
    """Damage one file. Return False if the file is too small, or if the server has just removed it."""
    try:
        with path.open("r+b") as file:
            content = file.read()
            offset = _aof_offset(content) if path.suffix == ".aof" else _rdb_offset(content)
            if offset is not None:
                file.seek(offset)
                file.write(bytes(DAMAGE_BYTES))
            return offset is not None
    except FileNotFoundError:
        return False


def _aof_offset(content: bytes) -> int | None:
    """Return the start of the middle command among those whose damage leaves a later command intact."""
    starts = [found.start() for found in COMMAND_START.finditer(content)]
    early = [start for start in starts if start + DAMAGE_BYTES <= starts[-1]]
    return early[len(early) // 2] if early else None


def _rdb_offset(content: bytes) -> int | None:
    spare_bytes = len(content) - RDB_HEADER_BYTES - DAMAGE_BYTES - RDB_TRAILER_BYTES
    return RDB_HEADER_BYTES + spare_bytes // 2 if spare_bytes >= 0 else None
