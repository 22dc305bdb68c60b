"""The payload of FUNCTION DUMP and FUNCTION RESTORE.

The payload holds each library in its RDB form (opcode 245 and the code), followed by the RDB version and the
CRC-64 as in a DUMP payload.

Source: Redis `src/functions.c` and `src/rdb.c`.
"""

from __future__ import annotations

from redoubt.persist.codec.constants import OP_FUNCTION, OP_FUNCTION_PRERELEASE, CorruptFile
from redoubt.persist.codec.encoding import write_text
from redoubt.persist.codec.source import RdbSource, Underrun
from redoubt.persist.rdb.payload import FOOTER_BYTES, sealed, version_of
from redoubt.resp.replies import CommandError


def write_function(code: bytes, is_compressed: bool, out: list[bytes]) -> None:
    """Append one library in its RDB form."""
    out.append(bytes([OP_FUNCTION]))
    write_text(code, is_compressed, out)


def dump_functions(codes: list[bytes], is_compressed: bool = True) -> bytes:
    """Return the payload of these libraries."""
    out: list[bytes] = []
    for code in codes:
        write_function(code, is_compressed, out)
    return sealed(b"".join(out))


def restore_functions(payload: bytes) -> list[bytes]:
    """Return the code of each library in a payload. Raise UntrustedPayload or CommandError if invalid."""
    version_of(payload)
    source = RdbSource("payload")
    source.feed(payload[:-FOOTER_BYTES])
    source.gather()
    codes: list[bytes] = []
    end = len(payload) - FOOTER_BYTES
    try:
        while source.offset() < end:
            opcode = source.byte()
            if opcode == OP_FUNCTION_PRERELEASE:
                raise CommandError(b"ERR Pre-GA function format not supported")
            if opcode != OP_FUNCTION:
                raise CommandError(b"ERR given type is not a function")
            codes.append(source.text())
    except Underrun, CorruptFile:
        raise CommandError(b"ERR failed loading the given functions payload") from None
    return codes
