"""Log objects: consecutive pieces of a shard's replication stream, packed like the parts of a backup.

A log has no framing of its own. The checkpoint that adds a log records its size, its SHA-256 and the offset
at which it ends.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from io import BytesIO
from typing import Any, Final

import pyrage
import zstandard

from redoubt.backup.format.packing import pack
from redoubt.backup.stores.store import Store
from redoubt.toolkit.transfer.errors import Reason, TransferError

LOG_BYTES_MAX: Final = 8 * 1024 * 1024
# A day of archiving has tens of thousands of small objects, so a restore is bound by request latency.
READS_AT_ONCE: Final = 8


@dataclass(frozen=True, slots=True)
class Log:
    """One log object."""

    number: int
    end: int
    size_bytes: int
    sha256: str


def log_name(shard: int, number: int) -> str:
    """Return the file name of a log. Names sort in the order of the stream."""
    return f"log-{shard:05d}.{number:010d}"


def packed_log(data: bytes, number: int, end: int, recipient: Any) -> tuple[Log, bytes]:
    """Compress and encrypt the piece of a stream that ends at an offset."""
    output = BytesIO()
    pack(iter([data]), output, recipient)
    stored = output.getvalue()
    return Log(number, end, len(stored), hashlib.sha256(stored).hexdigest()), stored


def read_log(store: Store, timeline: str, shard: int, log: Log, identity: Any) -> bytes:
    """Return the stream bytes of a log. Raises TransferError if the object is missing or altered."""
    name = f"{timeline}/{log_name(shard, log.number)}"
    data = store.get(name)
    if data is None:
        raise TransferError(Reason.BACKUP_DAMAGED, f"{store.url}/{name} is missing")
    if len(data) != log.size_bytes or hashlib.sha256(data).hexdigest() != log.sha256:
        text = f"{store.url}/{name} is truncated or altered: its checksum is wrong"
        raise TransferError(Reason.BACKUP_DAMAGED, text)
    return unpacked(data, identity, f"{store.url}/{name}")


def unpacked(data: bytes, identity: Any, where: str) -> bytes:
    """Decrypt and decompress one object. Raises TransferError."""
    decompressor = zstandard.ZstdDecompressor().decompressobj()
    try:
        content = decompressor.decompress(data if identity is None else pyrage.decrypt(data, [identity]))
    # The base backup is read first, so a wrong key is reported there.
    except (pyrage.DecryptError, zstandard.ZstdError, OSError) as error:
        raise TransferError(Reason.BACKUP_DAMAGED, f"{where} is truncated or altered: {error}") from None
    if not decompressor.eof or decompressor.unused_data:
        raise TransferError(Reason.BACKUP_DAMAGED, f"{where} is truncated or altered")
    return content


def prefetched[Item, Result](read: Callable[[Item], Result], items: Iterable[Item]) -> Iterator[Result]:
    """Yield `read(item)` in order, with a bounded number of reads running ahead."""
    pool = ThreadPoolExecutor(READS_AT_ONCE)
    running: deque[Future[Result]] = deque()
    try:
        for item in items:
            running.append(pool.submit(read, item))
            if len(running) == READS_AT_ONCE:
                yield running.popleft().result()
        while running:
            yield running.popleft().result()
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
