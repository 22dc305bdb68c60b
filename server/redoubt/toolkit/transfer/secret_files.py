"""Read passwords, keys, certificates and credentials as editors and shells save them.

Files are decoded as the server decodes `requirepass-file`: UTF-8 with or without a byte order mark (BOM), or
UTF-16 with a BOM. An empty file is an error. No message contains a secret.
"""

from __future__ import annotations

import codecs
from pathlib import Path
from typing import Final

from redoubt.config.config import is_blank
from redoubt.runtime.system.config_source import decoded
from redoubt.toolkit.transfer.errors import Reason, TransferError

BOM: Final = "\ufeff"
UTF16_BOMS: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
BYTES_MAX: Final = 4 * 1024 * 1024  # a bundle of all public CAs has 200 KB


def read_secret(
    path: str, kind: str, reason: Reason = Reason.INVALID_OPTIONS, *, allows_blank: bool = False
) -> str:
    """Return the text of a file without its final line ending. `kind` names the file in errors."""
    data = _read(path, kind, reason)
    try:
        text = decoded(data)
    except UnicodeDecodeError:
        raise TransferError(reason, f"{kind} {path} is not valid UTF-16: save it as UTF-8") from None
    if is_blank(text) and not allows_blank:
        raise TransferError(reason, f"{kind} {path} is empty")
    return text.rstrip("\r\n")


def check_library_file(path: str, kind: str, *, allows_bom: bool) -> None:
    """Refuse an unusable file that a library will open by its path, and therefore without our decoding."""
    if Path(path).is_fifo():
        return  # A FIFO can be read only once.
    read_secret(path, kind)
    marks = UTF16_BOMS if allows_bom else (*UTF16_BOMS, codecs.BOM_UTF8)
    if _read(path, kind, Reason.INVALID_OPTIONS).startswith(marks):
        raise TransferError(
            Reason.INVALID_OPTIONS, f"{kind} {path} starts with a byte order mark: save it as plain UTF-8"
        )


def strip_bom_and_newline(value: str) -> str:
    """Strip the BOM and line ending that a variable's value may have inherited from a file."""
    return value.removeprefix(BOM).rstrip("\r\n")


def _read(path: str, kind: str, reason: Reason) -> bytes:
    try:
        with open(path, "rb") as file:
            data = file.read(BYTES_MAX + 1)
    except OSError as error:
        raise TransferError(reason, f"{kind} {path}: {error.strerror}") from None
    if len(data) > BYTES_MAX:
        raise TransferError(reason, f"{kind} {path} is larger than {BYTES_MAX >> 20} MiB: check the path")
    return data
