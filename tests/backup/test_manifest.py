"""A manifest that was altered or truncated is damaged, in format 2 and as far as format 1 can show it."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from redoubt.backup.format.manifest import encode_manifest, read_manifest, seal, unseal
from redoubt.toolkit.transfer.errors import Reason, TransferError

FIXTURES = Path(__file__).parents[1] / "compatibility" / "e5de73c"
FORMAT_1 = (FIXTURES / "backup-cluster" / "store" / "nightly" / "manifest.json").read_bytes()
MANIFEST = replace(read_manifest(FORMAT_1, "here"), source="prod/cach\u00e9", is_archive=True, format=2)


def assert_damaged(data: bytes, read: Callable[[bytes, str], object] = read_manifest) -> None:
    with pytest.raises(TransferError, match="here") as caught:
        read(data, "here")
    assert caught.value.reason is Reason.BACKUP_DAMAGED


def test_a_manifest_is_read_as_it_was_written() -> None:
    assert read_manifest(encode_manifest(MANIFEST), "here") == MANIFEST
    assert unseal(seal({"a": [1, {"sha256": "b"}]}), "here") == {"a": [1, {"sha256": "b"}]}


@pytest.mark.parametrize(
    ("data", "read"),
    [(encode_manifest(MANIFEST), read_manifest), (seal({"a": 1}), unseal)],
    ids=["manifest", "other"],
)
def test_every_altered_byte_and_every_truncation_is_damage(
    data: bytes, read: Callable[[bytes, str], object]
) -> None:
    for at in range(len(data)):
        assert_damaged(data[:at], read)
        assert_damaged(data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :], read)
    assert_damaged(data + b"\n", read)


def test_lowering_the_format_does_not_avoid_the_checksum() -> None:
    lowered = encode_manifest(MANIFEST).replace(b'"format": 2', b'"format": 1')
    assert_damaged(lowered)
    assert_damaged(json.dumps({k: v for k, v in json.loads(lowered).items() if k != "sha256"}).encode())


@pytest.mark.parametrize(
    "change",
    [
        lambda raw: raw["shards"].pop(),
        lambda raw: raw["shards"].pop(0),
        lambda raw: raw["shards"].clear(),
        lambda raw: raw["shards"][1].update(slots=[]),
        lambda raw: raw["shards"][0].update(slots=[[0, 546]]),
        lambda raw: raw["shards"][0].update(slots=[[0, 9000]]),
        lambda raw: raw["shards"][0].update(keys="many"),
        lambda raw: raw["shards"][0]["parts"].clear(),
        lambda raw: raw["shards"][0].update(parts=raw["shards"][1]["parts"]),
        lambda raw: raw.update(created_at_ms=1),
    ],
)
def test_an_inconsistent_manifest_of_format_1_is_damage(change: Callable[[dict[str, Any]], object]) -> None:
    raw = json.loads(FORMAT_1)
    change(raw)
    assert_damaged(json.dumps(raw).encode())
