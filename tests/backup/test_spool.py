"""What arrives faster than it is used waits in files, and is given up piece by piece."""

from __future__ import annotations

import errno
import os
import threading
from pathlib import Path

import pytest

from redoubt.toolkit.transfer import spool
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.spool import Spool


@pytest.fixture(autouse=True)
def small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(spool, "SEGMENT_BYTES", 10)


def test_a_spool_can_be_read_from_any_offset(tmp_path: Path) -> None:
    made = Spool(100, str(tmp_path))
    for text in (b"0123456", b"789abcdef", b"ghij"):
        made.append(text)
    assert (made.start, made.end) == (100, 120)
    found, offset = b"", 100
    while data := made.read(offset, 4):
        found, offset = found + data, offset + len(data)
    assert found == b"0123456789abcdefghij"
    assert made.read(116, 100) == b"ghij"


def test_a_full_disk_names_the_local_directory_and_loses_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made, write = Spool(0, str(tmp_path)), os.pwrite

    def write_two_bytes(handle: int, data: bytes, offset: int) -> int:
        if offset >= 2:
            raise OSError(errno.ENOSPC, "No space left on device")
        return write(handle, data[:2], offset)

    with monkeypatch.context() as patch, pytest.raises(TransferError, match=f"{tmp_path}.*TMPDIR") as caught:
        patch.setattr(os, "pwrite", write_two_bytes)
        made.append(b"lost")
    assert (caught.value.reason, made.end) == (Reason.SPOOL_FULL, 0)
    made.append(b"again")
    assert made.read(0, 100) == b"again"


def test_release_drops_only_whole_segments() -> None:
    made = Spool(0)
    for _ in range(3):
        made.append(b"x" * 10)
    made.release(9)
    assert made.start == 0
    made.release(25)
    assert (made.start, made.read(20, 100)) == (20, b"x" * 10)


def test_a_spool_reader_blocks_until_data_arrives_or_the_spool_closes() -> None:
    made = Spool(0)
    threading.Timer(0.01, made.append, [b"late"]).start()
    assert made.read(0, 100, wait_s=30) == b"late"
    assert not made.is_exhausted(4)
    threading.Timer(0.01, made.close).start()
    assert made.read(4, 100, wait_s=30) == b""
    assert made.is_exhausted(4)
