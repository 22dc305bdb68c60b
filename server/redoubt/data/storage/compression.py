"""Transparent in-memory compression of long strings and of field values in large hashes.

Text such as JSON or HTML compresses to between a half and a fifth of its size. A value of at least
value-compression-min-bytes is compressed when stored. It stays a `CompressedText` only if that saves at least
25%, including the object overhead. Readers receive plain bytes, and the compressed form never leaves the
process.

Random data (images, archives, ciphertext) does not compress, and an attempt costs more than the store.
`looks_random` therefore compares two small samples first. Even that takes a twelfth of a SET, so after many
random strings in a row only one in eight is sampled.

The time spent compressing and decompressing is recorded in `CompressionStats`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.data.storage.sizes import COMPRESSED_BYTES, size_of_bytes, size_of_text

NONE: Final = "no"
LZ4: Final = "lz4"
ZSTD: Final = "zstd"
# Exceeds every string length, which disables compression.
NEVER_BYTES: Final = 1 << 60
# Reading any part decompresses the whole value, which takes up to 1 ms at this size.
LENGTH_MAX: Final = 1 << 20
# For random data, 50 +/- 3 bytes of a 64-byte sample are absent from another sample. For text the count is 0
# to 25, and for base64 it is 24. Digits and letters may share no bytes at all, so the halves of the second
# sample are also compared. For random data, 28 of these 32 bytes are absent from the other half.
SAMPLE_BYTES: Final = 64
NOVEL_BYTES_MAX: Final = 40
NOVEL_IN_HALF_MAX: Final = 20
# After RANDOM_IN_A_ROW random strings, the next UNSAMPLED strings are presumed random.
RANDOM_IN_A_ROW: Final = 16
UNSAMPLED: Final = 7
# Level 1 saves as much as the default level 3, to within 1%, in 80% of the time.
ZSTD_LEVEL: Final = 1


def _no_clock() -> int:
    return 0


class CompressionStats:
    """The current savings of compression, and its cost since startup or CONFIG RESETSTAT."""

    def __init__(self) -> None:
        # Gauges for the values that are currently compressed.
        self.values = 0
        self.plain_bytes = 0
        self.packed_bytes = 0
        self.reset()

    def reset(self) -> None:
        """Reset the counters, but not the gauges."""
        self.kept = 0
        self.useless = 0  # Attempts that saved less than 25%.
        self.skipped = 0  # Values presumed random, and therefore not attempted.
        self.pack_us = 0
        self.readings = 0
        self.read_us = 0

    def saved_bytes(self) -> int:
        """Return the memory that compression currently saves."""
        return self.plain_bytes - self.packed_bytes


class CompressedText:
    """An immutable compressed string. The statistics include the string for as long as the object lives."""

    def __init__(self, packed: bytes, length: int, codec: Codec) -> None:
        self.packed = packed
        self.length = length
        self.codec = codec
        codec.count(self, 1)

    def __del__(self) -> None:
        self.codec.count(self, -1)

    def size_bytes(self) -> int:
        """Return the memory that the compressed string occupies."""
        return COMPRESSED_BYTES + size_of_bytes(self.packed)

    def content(self) -> bytes:
        """Return the decompressed string, in O(n)."""
        return self.codec.read(self.packed, self.length)


class Codec:
    """A compression algorithm that records its work in the server's statistics."""

    def __init__(self, stats: CompressionStats, clock_us: Callable[[], int]) -> None:
        self.stats = stats
        self.clock_us = clock_us

    def pack(self, text: bytes) -> bytes:
        """Return the compressed form."""
        raise AssertionError

    def unpack(self, packed: bytes, length: int) -> bytes:
        """Decompress a string whose original size is `length`."""
        raise AssertionError

    def read(self, packed: bytes, length: int) -> bytes:
        """Decompress a string and record the time."""
        started_us = self.clock_us()
        text = self.unpack(packed, length)
        self.stats.read_us += self.clock_us() - started_us
        self.stats.readings += 1
        return text

    def count(self, value: CompressedText, sign: int) -> None:
        """Add a new value to the gauges (sign 1), or remove a freed value (sign -1)."""
        stats = self.stats
        stats.values += sign
        stats.plain_bytes += sign * size_of_text(value.length)
        stats.packed_bytes += sign * value.size_bytes()


class Lz4(Codec):
    """The faster codec. The library is imported on demand, because most servers do not compress."""

    def __init__(self, stats: CompressionStats, clock_us: Callable[[], int]) -> None:
        super().__init__(stats, clock_us)
        import lz4.block

        self._pack: Callable[..., bytes] = lz4.block.compress
        self._unpack: Callable[..., bytes] = lz4.block.decompress

    def pack(self, text: bytes) -> bytes:
        return self._pack(text, store_size=False)

    def unpack(self, packed: bytes, length: int) -> bytes:
        return self._unpack(packed, uncompressed_size=length)


class Zstd(Codec):
    """The stronger codec. It takes two to three times as long as LZ4 and needs a third less memory."""

    def __init__(self, stats: CompressionStats, clock_us: Callable[[], int]) -> None:
        super().__init__(stats, clock_us)
        import zstandard

        self._pack: Callable[..., bytes] = zstandard.ZstdCompressor(level=ZSTD_LEVEL).compress
        self._unpack: Callable[..., bytes] = zstandard.ZstdDecompressor().decompress

    def pack(self, text: bytes) -> bytes:
        # Copy the result, because the library's bytes object keeps its worst-case allocation.
        return memoryview(self._pack(text)).tobytes()

    def unpack(self, packed: bytes, length: int) -> bytes:
        return self._unpack(packed)


class Compression:
    """The compression settings and statistics of one server."""

    def __init__(self) -> None:
        # Shorter strings are not compressed. Callers may check this to avoid calling `stored`.
        self.bytes_min = NEVER_BYTES
        self.stats = CompressionStats()
        self.clock_us: Callable[[], int] = _no_clock
        self._codec: Codec | None = None
        self._random_in_a_row = 0
        self._unsampled = 0

    def choose(self, name: str, bytes_min: int) -> str:
        """Select the algorithm for future values. Return an error text, or "" on success."""
        try:
            codec = None if name == NONE else self._new_codec(name)
        except ImportError as error:
            return f"value-compression {name} requires a Python package that is not installed: {error}"
        self._codec = codec
        self.bytes_min = NEVER_BYTES if codec is None else bytes_min
        return ""

    def _new_codec(self, name: str) -> Codec:
        return Lz4(self.stats, self.clock_us) if name == LZ4 else Zstd(self.stats, self.clock_us)

    def stored(self, text: bytes) -> bytes | CompressedText:
        """Return the compressed form of a string if it saves enough memory, and otherwise the string."""
        length = len(text)
        codec = self._codec
        if length < self.bytes_min or length > LENGTH_MAX or codec is None:
            return text
        stats = self.stats
        if self._is_presumed_random(text):
            stats.skipped += 1
            return text
        started_us = self.clock_us()
        packed = codec.pack(text)
        stats.pack_us += self.clock_us() - started_us
        if (COMPRESSED_BYTES + size_of_bytes(packed)) * 4 > size_of_bytes(text) * 3:
            stats.useless += 1
            return text
        stats.kept += 1
        return CompressedText(packed, length, codec)

    def _is_presumed_random(self, text: bytes) -> bool:
        """Return whether a string looks random. Skip the sampling during a run of random strings."""
        if self._unsampled:
            self._unsampled -= 1
            return True
        if not looks_random(text):
            self._random_in_a_row = 0
            return False
        self._random_in_a_row += 1
        if self._random_in_a_row >= RANDOM_IN_A_ROW:
            self._unsampled = UNSAMPLED
        return True


def looks_random(text: bytes) -> bool:
    """Return whether a string is probably incompressible. This takes 0.5 us at any length."""
    at = len(text) // 2
    if at < 2 * SAMPLE_BYTES:
        return False
    known = text[at // 2 : at // 2 + SAMPLE_BYTES]
    sample = text[at : at + SAMPLE_BYTES]
    if len(sample.translate(None, known)) <= NOVEL_BYTES_MAX:
        return False
    half = SAMPLE_BYTES // 2
    return len(sample[half:].translate(None, sample[:half])) > NOVEL_IN_HALF_MAX
