"""Files and payloads of newer servers: known content loads, and the rest is skipped or refused by name."""

from __future__ import annotations

import struct

import pytest

from redoubt.persist.codec.constants import CorruptFile, UnsupportedValue, module_id_of
from redoubt.persist.rdb import payload
from redoubt.resp.replies import OK, ErrorReply
from tests.redoubt.harness import Harness
from tests.redoubt.persist.test_rdb import read, sealed

KEY = b"\x00\x01k\x01v"
# One field of each kind: unsigned, signed, float, double and string.
FIELDS = b"\x02\x05\x01\x06\x03" + struct.pack("<f", 1) + b"\x04" + struct.pack("<d", 2) + b"\x05\x03abc\x00"


def aux_record(name: str, when: int) -> bytes:
    return b"\xf7\x81" + module_id_of(name, 2).to_bytes(8, "big") + bytes([2, when]) + FIELDS


def metadata(*flags: int) -> bytes:
    """Return key metadata with one class, named KMT_, for each value of the flags."""
    name = 10 << 18 | 12 << 12 | 19 << 6 | 62
    classes = [(name << 8 | 3 << 3 | one).to_bytes(4, "little") + FIELDS for one in flags]
    return bytes([243, len(flags)]) + b"".join(classes)


@pytest.mark.parametrize("step", [0, 1])
def test_optional_key_metadata_is_skipped_and_the_key_keeps_its_ttl(step: int) -> None:
    data = sealed(b"\xfc" + (77).to_bytes(8, "little") + metadata(1, 1) + KEY, b"REDIS0013")
    assert read(data, step).entries == [(0, b"k", b"v", 77)]


@pytest.mark.parametrize("step", [0, 1])
def test_aux_data_of_unknown_modules_is_skipped(step: int) -> None:
    data = sealed(aux_record("ft_index0", 1) + KEY + aux_record("scdtype00", 2))
    assert read(data, step).entries == [(0, b"k", b"v", 0)]


def test_a_server_logs_each_kind_of_skipped_data_once(caplog: pytest.LogCaptureFixture) -> None:
    body = aux_record("ft_index0", 1) + metadata(1) + KEY + metadata(1) + b"\x00\x01j\x01w"
    harness = Harness(files={"/data/dump.rdb": sealed(body + aux_record("ft_index0", 2), b"REDIS0014")})
    assert harness.connect().ask("MGET", "k", "j") == [b"v", b"w"]
    assert caplog.text.count("Skipping aux data of the module type 'ft_index0'") == 1
    assert caplog.text.count("Skipping key metadata of the class 'KMT_'") == 1


@pytest.mark.parametrize("magic", [b"REDIS0015", b"REDIS0079", b"VALKEY081"])
def test_a_newer_version_with_known_content_loads(magic: bytes) -> None:
    assert read(sealed(KEY, magic)).entries == [(0, b"k", b"v", 0)]


@pytest.mark.parametrize(
    ("magic", "body", "found"),
    [
        (
            b"REDIS0014",
            b"\x1d\x01k",
            "a hash that uses a template (Redis 8.10), which Redoubt does not support (type 29, key b'k')",
        ),
        (b"REDIS0015", b"\x1e\x01k", "a hash that uses a template (Redis 8.10)"),
        (b"REDIS0015", b"\xf2", "hash templates (Redis 8.10), which Redoubt does not support (opcode 242)"),
        (b"REDIS0016", b"\x63", "the byte 99 in RDB version 16"),
        (b"VALKEY081", b"\x18\x01k", "the byte 24 in RDB version 81"),
        (b"REDIS0013", metadata(1, 0) + KEY, "key metadata of the class 'KMT_', which needs its module"),
        (b"REDIS0013", metadata(*[1] * 8) + KEY, "at most 7 classes of key metadata, found 8"),
        (b"REDIS0010", aux_record("ft_index0", 1)[:-1] + b"\x09", "the module opcode 9"),
    ],
)
def test_unknown_content_is_refused_by_name(magic: bytes, body: bytes, found: str) -> None:
    for step in (0, 1):
        with pytest.raises(CorruptFile) as refusal:
            read(sealed(body, magic), step)
        assert found in str(refusal.value)
        is_intact = "template" in found or "needs its module" in found
        assert isinstance(refusal.value, UnsupportedValue) == is_intact


def test_restore_skips_optional_key_metadata() -> None:
    client = Harness().connect()
    assert client.ask("RESTORE", "k", 0, payload.sealed(metadata(1) + b"\x00\x01v", 14)) == OK
    assert client.ask("GET", "k") == b"v"


@pytest.mark.parametrize(
    ("body", "found"),
    [
        (metadata(0) + b"\x00\x01v", b"key metadata of the class 'KMT_', which needs its module"),
        (b"\x1d\x00", b"a hash that uses a template (Redis 8.10), which Redoubt does not support (type 29)"),
        (
            b"\x07\x81" + module_id_of("TSDB-TYPE", 0).to_bytes(8, "big"),
            b"a value of the module type 'TSDB-TYPE'",
        ),
    ],
)
def test_restore_names_the_unsupported_content_in_its_error(body: bytes, found: bytes) -> None:
    reply = Harness().connect().ask("RESTORE", "k", 0, payload.sealed(body, 14))
    assert reply == ErrorReply(b"ERR Bad data format: found " + found)
