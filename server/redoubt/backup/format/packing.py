"""Convert a shard's RDB file to stored objects and back: zstd, then age, then a split into parts.

Both directions stream, so neither needs space for a whole file. Standard tools can recover the RDB file
without Redoubt: `cat` joins the parts, `age` decrypts and `zstd` decompresses.

One request uploads each part from memory, so a shard buffers about two parts. All shards upload in parallel,
so the part size depends on the number of shards.

The libraries hide exceptions from their callbacks, so `Chunks` and `_ErrorRecorder` record them. Source:
age-encryption.org/v1 and RFC 8878.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import Any, Final, Protocol

import pyrage
import zstandard

from redoubt.backup.format.manifest import Part, ShardCopy
from redoubt.backup.stores.store import Store
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.secret_files import read_secret

READ_BYTES: Final = 256 * 1024
PART_BYTES_MAX: Final = 16 * 1024 * 1024
PART_BYTES_MIN: Final = 1024 * 1024
# For the parts of all shards together.
MEMORY_BYTES: Final = 128 * 1024 * 1024
# zstd's default. A higher level would slow the backup and save little space.
LEVEL: Final = 3


class Output(Protocol):
    """A writable byte stream."""

    def write(self, data: bytes) -> int:
        """Write the next bytes."""


class Chunks:
    """Adapts an iterator of byte strings to a readable file, and records the iterator's exception."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._rest = b""
        self.error: Exception | None = None

    def read(self, size: int = -1) -> bytes:
        """Return up to `size` bytes, or an empty string at the end."""
        while not self._rest:
            try:
                chunk = next(self._chunks, None)
            except Exception as error:
                self.error = error
                raise
            if chunk is None:
                return b""
            self._rest = chunk
        data, self._rest = (self._rest, b"") if size < 0 else (self._rest[:size], self._rest[size:])
        return data


class _ErrorRecorder:
    """Wraps an output, records its first exception, and passes on no data after that.

    pyrage writes its buffer again after a failure, and ignores a failure of its last write.
    """

    def __init__(self, output: Output) -> None:
        self._output = output
        self.error: Exception | None = None

    def check(self) -> None:
        """Raise the recorded exception, if any."""
        if self.error is not None:
            raise self.error

    def write(self, data: bytes) -> int:
        self.check()
        try:
            return self._output.write(data)
        except Exception as error:
            self.error = error
            raise

    def flush(self) -> None:
        """Do nothing. The caller finishes the output."""


class PartWriter:
    """Splits a stream into parts, and uploads each full part at once."""

    def __init__(self, store: Store, prefix: str, part_bytes: int) -> None:
        self._store = store
        self._prefix = prefix
        self._part_bytes = part_bytes
        self._buffer = bytearray()
        self.parts: list[Part] = []

    def write(self, data: bytes) -> int:
        """Buffer bytes and upload any full parts. Raises TransferError."""
        self._buffer += data
        while len(self._buffer) >= self._part_bytes:
            self._put(bytes(self._buffer[: self._part_bytes]))
            del self._buffer[: self._part_bytes]
        return len(data)

    def end(self) -> None:
        """Upload the last part."""
        if self._buffer:
            self._put(bytes(self._buffer))
            self._buffer.clear()

    def _put(self, data: bytes) -> None:
        name = f"{self._prefix}.{len(self.parts):05d}"
        self._store.put(name, data)
        self.parts.append(Part(name.rpartition("/")[2], len(data), hashlib.sha256(data).hexdigest()))


def part_bytes(shards: int) -> int:
    """Return the part size for this many parallel uploads."""
    return max(PART_BYTES_MIN, min(PART_BYTES_MAX, MEMORY_BYTES // (2 * shards)))


def pack(rdb: Iterator[bytes], output: Output, recipient: Any) -> None:
    """Compress a stream, encrypt for the recipient if there is any, and write the result."""
    chunks, target = Chunks(rdb), _ErrorRecorder(output)
    packed = zstandard.ZstdCompressor(level=LEVEL, write_checksum=True).stream_reader(chunks)
    try:
        if recipient is not None:
            pyrage.encrypt_io(packed, target, [recipient])
        else:
            while data := packed.read(READ_BYTES):
                target.write(data)
        target.check()
    except Exception as error:
        raise chunks.error or target.error or error from None


def unpack(store: Store, backup: str, shard: ShardCopy, identity: Any, output: Output) -> None:
    """Write the RDB file of a shard to the output, checking each part on the way. Raises TransferError."""
    chunks, target = Chunks(stored_parts(store, backup, shard)), _ErrorRecorder(output)
    opener = zstandard.ZstdDecompressor().stream_writer(target, write_return_read=True)
    where = f"{store.url}/{backup}, shard {shard.index}"
    try:
        if identity is not None:
            pyrage.decrypt_io(chunks, opener, [identity])
        else:
            while data := chunks.read():
                opener.write(data)
        target.check()
    except Exception as error:
        if (known := chunks.error or target.error) is not None:
            raise known from None
        if isinstance(error, pyrage.DecryptError):
            raise TransferError(
                Reason.WRONG_KEY, f"{where}: the key does not decrypt this backup ({error})"
            ) from None
        raise TransferError(Reason.BACKUP_DAMAGED, f"{where} cannot be decompressed: {error}") from None


def stored_parts(store: Store, backup: str, shard: ShardCopy) -> Iterator[bytes]:
    """Yield the stored parts of a shard. Raises TransferError for a missing or altered part."""
    for part in shard.parts:
        name = f"{backup}/{part.name}"
        data = store.get(name)
        if data is None:
            raise TransferError(Reason.BACKUP_DAMAGED, f"{store.url}/{name} is missing")
        if len(data) != part.size_bytes or hashlib.sha256(data).hexdigest() != part.sha256:
            text = f"{store.url}/{name} is truncated or altered: its checksum is wrong"
            raise TransferError(Reason.BACKUP_DAMAGED, text)
        yield data


def read_recipient(path: str) -> Any:
    """Read the age recipient from a file that holds a public key or an identity."""
    for line in _key_lines(path):
        try:
            if line.startswith("age1"):
                return pyrage.x25519.Recipient.from_str(line)
            return pyrage.x25519.Identity.from_str(line).to_public()
        except (pyrage.RecipientError, pyrage.IdentityError) as error:
            raise TransferError(Reason.WRONG_KEY, f"key file {path}: {error}") from None
    raise TransferError(Reason.WRONG_KEY, f"key file {path} has no key. Create one with `redoubt-backup key`")


def read_identity(path: str) -> Any:
    """Read the age identity that decrypts backups."""
    for line in _key_lines(path):
        if line.startswith("age1"):
            continue
        try:
            return pyrage.x25519.Identity.from_str(line)
        except pyrage.IdentityError as error:
            raise TransferError(Reason.WRONG_KEY, f"key file {path}: {error}") from None
    raise TransferError(
        Reason.WRONG_KEY, f"key file {path} has no AGE-SECRET-KEY line. A public key cannot decrypt a backup"
    )


def new_key() -> str:
    """Generate an age identity and return the text of its key file."""
    identity = pyrage.x25519.Identity.generate()
    return f"# public key: {identity.to_public()}\n{identity}\n"


def _key_lines(path: str) -> list[str]:
    text = read_secret(path, "key file", Reason.WRONG_KEY)
    lines = (line.strip() for line in text.encode(errors="replace").decode().splitlines())
    return [line for line in lines if line and not line.startswith("#")]
