"""The manifest of a backup: its objects, their sources and their checksums.

The manifest is the JSON object in `manifest.json`. That file is written last, so a backup exists only if its
manifest does. Sizes and checksums describe the stored parts, so a backup can be checked without its
encryption key.

Format 2 ends with a SHA-256 of the file itself (`seal`). Format 1 has no such checksum, so the reader checks
that its fields agree with each other. A reader refuses a newer format.
"""

from __future__ import annotations

import hashlib
import json
from dataclasses import asdict, dataclass, fields
from typing import Any, Final

from redoubt.data.key_slot import SLOTS
from redoubt.toolkit.nodes import SlotRange
from redoubt.toolkit.transfer.errors import Reason, TransferError

FORMAT: Final = 2
MANIFEST: Final = "manifest.json"
CHECKSUM: Final = "sha256"
# A sealed file ends with the checksum's digits and SEAL_END. The hash covers zeros in place of the digits.
ZEROS: Final = b"0" * 64
SEAL_END: Final = b'"\n}\n'
FORMAT_2_FIELDS: Final = frozenset({"source", "is_archive", CHECKSUM})
SCALARS: Final = {"int": int, "str": str, "bool": bool}
MALFORMED: Final = (ValueError, KeyError, TypeError, AttributeError, RecursionError)


@dataclass(frozen=True, slots=True)
class Part:
    """One object in the store. The parts of a shard, concatenated in order, form one file."""

    name: str
    size_bytes: int
    sha256: str


@dataclass(frozen=True, slots=True)
class ShardCopy:
    """The snapshot of one shard."""

    index: int
    slots: tuple[SlotRange, ...]
    """Empty for a standalone server. A restore skips keys of other slots."""
    source: str
    role: str
    replid: str
    offset: int
    config_epoch: int
    taken_at_ms: int
    keys: int
    expiring_keys: int
    rdb_bytes: int
    """Size of the RDB file after decryption and decompression."""
    parts: tuple[Part, ...]

    @property
    def stored_bytes(self) -> int:
        return sum(part.size_bytes for part in self.parts)


@dataclass(frozen=True, slots=True)
class Manifest:
    """The description of one backup."""

    name: str
    id: str
    """Idempotency key: `create` with the same name and id returns this backup instead of an error."""
    created_at_ms: int
    """When the first shard's snapshot was taken."""
    spread_ms: int
    """How much later the last shard's snapshot was taken."""
    version: str
    """The Redoubt version that wrote the backup."""
    encrypted_for: str
    """The age public key of an encrypted backup, otherwise empty."""
    shards: tuple[ShardCopy, ...]
    source: str = ""
    """The identity of an archive's cluster, otherwise empty."""
    is_archive: bool = False
    """Whether this is the base backup of an archive timeline. Format 1 does not record this."""
    format: int = FORMAT

    @property
    def keys(self) -> int:
        return sum(shard.keys for shard in self.shards)

    @property
    def stored_bytes(self) -> int:
        return sum(shard.stored_bytes for shard in self.shards)

    @property
    def rdb_bytes(self) -> int:
        return sum(shard.rdb_bytes for shard in self.shards)


def seal(fields: dict[str, Any]) -> bytes:
    """Return the fields as JSON that ends with a checksum of all its bytes."""
    assert CHECKSUM not in fields
    blank = json.dumps({**fields, CHECKSUM: ZEROS.decode()}, indent=1).encode() + b"\n"
    return _with_checksum(blank)


def unseal(data: bytes, where: str) -> dict[str, Any]:
    """Return the fields that `seal` was given. Raises TransferError if any byte differs."""
    try:
        if data == _with_checksum(data):
            found: dict[str, Any] = json.loads(data)
            del found[CHECKSUM]
            return found
    except MALFORMED:
        pass
    raise TransferError(Reason.BACKUP_DAMAGED, f"{where} is truncated or altered: its checksum is wrong")


def _with_checksum(data: bytes) -> bytes:
    body = data[: -len(ZEROS + SEAL_END)]
    return body + hashlib.sha256(body + ZEROS + SEAL_END).hexdigest().encode() + SEAL_END


def encode_manifest(manifest: Manifest) -> bytes:
    """Return the bytes of manifest.json."""
    content = asdict(manifest)
    del content["format"]
    return seal({"format": FORMAT, **content})


def read_manifest(data: bytes, where: str) -> Manifest:
    """Parse the manifest of the backup at `where`. Raises TransferError for damage or a newer format."""
    try:
        raw: dict[str, Any] = json.loads(data)
        found = raw["format"]
        if found not in (1, FORMAT):
            raise TransferError(
                Reason.BACKUP_DAMAGED,
                f"{where}: the manifest has format {found}, and this version reads formats 1 and {FORMAT}: "
                "use a newer redoubt-backup",
            )
        if found == FORMAT or not FORMAT_2_FIELDS.isdisjoint(raw):
            raw = unseal(data, f"{where}/{MANIFEST}")
        shards = tuple(shard_from_json(one) for one in raw.pop("shards"))
        manifest = Manifest(**raw, shards=shards)
        _check_consistency(manifest)
    except MALFORMED as error:
        raise TransferError(Reason.BACKUP_DAMAGED, f"{where}: the manifest cannot be read: {error}") from None
    return manifest


def shard_from_json(raw: dict[str, Any]) -> ShardCopy:
    """Invert `asdict` for a shard. Malformed input raises ValueError, KeyError or TypeError."""
    slots = tuple((int(first), int(last)) for first, last in raw["slots"])
    parts = tuple(Part(**one) for one in raw["parts"])
    return ShardCopy(**{**raw, "slots": slots, "parts": parts})


def _check_consistency(manifest: Manifest) -> None:
    """Raise ValueError if the fields contradict each other."""
    shards = manifest.shards
    _check_types(manifest)
    for shard in shards:
        _check_types(shard)
        for part in shard.parts:
            _check_types(part)
    if not shards or [shard.index for shard in shards] != list(range(len(shards))):
        raise ValueError("a shard is missing")
    suffix = ".age" if manifest.encrypted_for else ""
    for shard in shards:
        names = [f"shard-{shard.index}.rdb.zst{suffix}.{number:05d}" for number in range(len(shard.parts))]
        if not names or [part.name for part in shard.parts] != names:
            raise ValueError(f"a part of shard {shard.index} is missing or misnamed")
    is_standalone = len(shards) == 1 and not shards[0].slots
    if not is_standalone and not _covers_all_slots(shards):
        raise ValueError(f"its shards do not cover slots 0-{SLOTS - 1} exactly once")
    if manifest.format == 1:
        times = [shard.taken_at_ms for shard in shards]
        if (manifest.created_at_ms, manifest.spread_ms) != (min(times), max(times) - min(times)):
            raise ValueError("its creation time differs from the times of its shards")


def _check_types(record: Manifest | ShardCopy | Part) -> None:
    for field in fields(record):
        expected, value = SCALARS.get(str(field.type)), getattr(record, field.name)
        if expected is not None and (type(value) is not expected or (isinstance(value, int) and value < 0)):
            raise ValueError(f"field {field.name} has the invalid value {value!r}")


def _covers_all_slots(shards: tuple[ShardCopy, ...]) -> bool:
    following = 0
    for first, last in sorted(one for shard in shards for one in shard.slots):
        if first != following or last < first:
            return False
        following = last + 1
    return following == SLOTS and all(shard.slots for shard in shards)
