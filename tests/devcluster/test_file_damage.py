"""The damage hits the files that a server loads, at a position where the server notices it."""

from __future__ import annotations

from pathlib import Path

from devcluster.kubelet.file_damage import damage_files

RDB = b"REDIS0012" + b"r" * 100 + b"\xff" + b"checksum"
DAMAGED_RDB = b"REDIS0012" + b"r" * 18 + bytes(64) + b"r" * 18 + b"\xff" + b"checksum"
LARGE_SET = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$500\r\n" + b"v" * 500 + b"\r\n"
INCREMENT, BASE = "appendonlydir/appendonly.aof.1.incr.aof", "appendonlydir/appendonly.aof.1.base.rdb"


def damaged(volume: Path, files: dict[str, bytes]) -> dict[str, bytes]:
    """Write the files, damage the volume, and return the files that have changed."""
    (volume / "appendonlydir").mkdir()
    for name, content in files.items():
        (volume / name).write_bytes(content)
    reported = damage_files([volume])
    changed = {
        name: now for name, content in files.items() if (now := (volume / name).read_bytes()) != content
    }
    assert reported == [volume / name for name in changed]
    return changed


def test_the_zeros_replace_the_start_of_a_command_that_is_not_the_last(tmp_path: Path) -> None:
    files = {INCREMENT: LARGE_SET * 3, BASE: RDB, "dump.rdb": RDB, "nodes.conf": b"n" * 200}
    assert damaged(tmp_path, files) == {
        INCREMENT: LARGE_SET + bytes(64) + LARGE_SET[64:] + LARGE_SET,
        "dump.rdb": DAMAGED_RDB,
    }


def test_the_base_file_is_damaged_if_the_incremental_file_has_one_command(tmp_path: Path) -> None:
    assert damaged(tmp_path, {INCREMENT: LARGE_SET, BASE: RDB}) == {BASE: DAMAGED_RDB}


def test_files_that_are_too_small_stay_intact(tmp_path: Path) -> None:
    assert damaged(tmp_path, {INCREMENT: b"", "dump.rdb": b"REDIS0012\xffchecksum"}) == {}
