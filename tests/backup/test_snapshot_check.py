"""`create` succeeds only for a snapshot that `restore` accepts, and needs no memory for a large value."""

from __future__ import annotations

import tracemalloc
from pathlib import Path
from random import Random

import pytest

from redoubt.backup.create.snapshot_check import WHOLE_BYTES_MAX, SnapshotCheck
from redoubt.data.encodings import listpack
from redoubt.persist.codec.encoding import write_length, write_text
from redoubt.persist.rdb.payload import FOOTER_BYTES, sealed
from redoubt.persist.snapshot.forkless import begin_snapshot, drained
from redoubt.persist.value_types.registry import TYPES
from redoubt.resp.replies import OK, ErrorReply
from redoubt.toolkit.transfer.errors import Reason, TransferError
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask, backup, files
from tests.redoubt.harness import Harness
from tests.redoubt.value_types.samples import LATER_MS, SAMPLES, on_key

UNCHECKED = ("--sanitize-dump-payload", "no")
# With a limit of 0 and small pieces, the check of large values gets nearly every value.
each_path = pytest.mark.parametrize("whole_bytes_max", [WHOLE_BYTES_MAX, 0], ids=["whole", "large"])
DAMAGED_WRITES = {
    "list": ("RPUSH", "k", "first", "MARK", "last"),
    "hash": ("HSET", "k", "f", "MARK", "g", "last"),
    "sorted set": ("ZADD", "k", 1, "MARK", 2, "last"),
    "stream": ("XADD", "k", "1-1", "f", "MARK", "g", "last"),
}


def snapshot_of(node: Harness) -> bytes:
    snapshot = begin_snapshot(node.node.state)
    return b"".join([*snapshot.take(), *drained(snapshot)])


def checked(data: bytes, whole_bytes_max: int = WHOLE_BYTES_MAX, piece_bytes: int = 7) -> SnapshotCheck:
    check = SnapshotCheck("server", whole_bytes_max)
    for at in range(0, len(data), piece_bytes):
        check.take(data[at : at + piece_bytes])
    check.finish()
    return check


def damaged_payload(kind: str) -> bytes:
    """Return a value with a wrong back length, which only deep validation finds."""
    client = Harness("--rdbcompression", "no").connect()
    if kind == "stream":  # A loader reads the first and the last entry.
        client.ask("XADD", "k", "0-1", "f", "v")
    client.ask(*DAMAGED_WRITES[kind])
    if kind == "stream":
        client.ask("XADD", "k", "2-1", "f", "v")
    return sealed(client.ask("DUMP", "k")[:-FOOTER_BYTES].replace(b"MARK\x05", b"MARK\x06"))


@each_path
def test_every_type_and_encoding_passes(whole_bytes_max: int) -> None:
    node = Harness()
    client = node.connect()
    samples = [one for one in SAMPLES if one.type in TYPES and not one.is_large]
    for number, sample in enumerate(samples):
        key = b"%d" % number
        for directive, value in sample.directives.items():
            client.ask("CONFIG", "SET", directive, value)
        for words in sample.create:
            assert not isinstance(client.ask(*on_key(key, words)), ErrorReply)
        client.ask("PEXPIREAT", key, LATER_MS)
    client.ask("SELECT", 3)
    client.ask("RPUSH", "long", Random(1).randbytes(140_000), b"x" * 16378, b"y" * 200_000)
    check = checked(snapshot_of(node), whole_bytes_max, piece_bytes=13 if whole_bytes_max == 0 else 4096)
    assert {sample.type for sample in samples} == set(TYPES)
    assert (check.keys, check.expiring_keys) == (len(samples) + 1, len(samples))


@each_path
@pytest.mark.parametrize("kind", DAMAGED_WRITES)
def test_a_damaged_value_is_named(kind: str, whole_bytes_max: int) -> None:
    node = Harness(*UNCHECKED)
    assert node.connect().ask("RESTORE", "bad", 0, damaged_payload(kind)) == OK
    with pytest.raises(TransferError, match="key 'bad' of server could not be restored") as raised:
        checked(snapshot_of(node), whole_bytes_max)
    assert raised.value.reason is Reason.BACKUP_DAMAGED


@each_path
def test_a_changed_or_incomplete_snapshot_is_refused(whole_bytes_max: int) -> None:
    node = Harness("--rdbcompression", "no")
    node.connect().ask("SET", "k", "x" * 100)
    data = snapshot_of(node)
    for broken in (data.replace(b"xx", b"xy", 1), data[:-1], data[:-50], data[:-9] + bytes(8)):
        with pytest.raises(TransferError, match="incomplete or has a wrong checksum"):
            checked(broken, whole_bytes_max)
    with pytest.raises(TransferError, match="announces 2 keys, but has 1"):
        checked(data.replace(b"\xfb\x01\x00", b"\xfb\x02\x00")[:-8] + bytes(8), whole_bytes_max)


def test_large_values_are_not_kept_in_memory() -> None:
    out = [b"REDIS0010\xfe\x00\xfb\x02\x00", b"\x00\x01s"]
    write_text(bytes(30 << 20), False, out)
    out.append(b"\x12\x01l")
    write_length(300, out)
    for _ in range(300):
        out.append(b"\x02")
        write_text(listpack.build([bytes(100_000)]), False, out)
    data = b"".join([*out, b"\xff", bytes(8)])
    check, held = SnapshotCheck("server"), []
    tracemalloc.start()
    try:
        for at in range(0, len(data), 1 << 20):
            check.take(data[at : at + (1 << 20)])
            held.append(tracemalloc.get_traced_memory()[0])
    finally:
        tracemalloc.stop()
    check.finish()
    assert max(held) < 4 << 20


@pytest.mark.process
def test_create_fails_and_leaves_nothing_for_a_value_that_restore_would_refuse(tmp_path: Path) -> None:
    with server_process(*AT_ONCE, *UNCHECKED) as server:
        ask(server, "MSET", *[word for number in range(1000) for word in (number, number)])
        assert ask(server, "RESTORE", "bad", 0, damaged_payload("stream")) == OK
        done = backup("create", "--from", address(server), "--store", tmp_path, "--name", "first")
    assert (done.returncode, files(tmp_path)) == (1, [])
    assert "BackupDamaged" in done.stderr and "key 'bad'" in done.stderr
