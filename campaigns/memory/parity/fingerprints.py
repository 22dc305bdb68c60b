"""Reduce replies and stored values to numbers that are equal on Redis and Redoubt.

Values are read in pages with ordinary commands, so the comparison needs little memory on a full server.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from xxhash import xxh3_64_intdigest as checksum

from campaigns.memory.parity.sources import FIRST, PAGE_BYTES, Kind, Source
from campaigns.memory.parity.workloads import Match
from testbed.pods.client import Client, Violation, Word, encode

MISSING: Final = 0
# For each type with positions: the command for its length, the command for a range, and its options.
RANGE_READS: Final = {
    b"string": ("STRLEN", "GETRANGE"),
    b"list": ("LLEN", "LRANGE"),
    b"zset": ("ZCARD", "ZRANGE", "WITHSCORES"),
    b"array": ("ARLEN", "ARGETRANGE"),
}


def of_reply(raw: bytes, match: Match) -> int:
    """Return the fingerprint of raw replies."""
    if match is Match.EXACT:
        return checksum(raw)
    if match is Match.UNORDERED:
        return sum(map(checksum, raw.split(b"\r\n")))
    return raw.count(b"\r\n") if match is Match.SHAPE else 0


def of_key(client: Client, key: bytes, source: Source) -> int:
    """Return the fingerprint of a value, or MISSING."""
    if source.kind is Kind.KEYS and key == FIRST:
        pages = source.pages(range(source.count * 3 // 2))
        return hash(tuple(checksum(_read(client, "MGET", *source.names(page))) for page in pages))
    type_name = _read(client, "TYPE", key)[1:-2]
    if type_name == b"none":
        return MISSING
    if type_name in (b"set", b"hash"):
        return hash(frozenset(_scan(client, key, type_name == b"hash", source.page_length)))
    if type_name == b"stream":
        return hash(tuple(map(checksum, _stream_pages(client, key, source.page_length))))
    length, read, *options = RANGE_READS[type_name]
    step = PAGE_BYTES if type_name == b"string" else source.page_length
    starts = range(0, client.must(length, key), step)
    return hash(tuple(checksum(_read(client, read, key, at, at + step - 1, *options)) for at in starts))


def _scan(client: Client, key: bytes, is_hash: bool, page_length: int) -> Iterator[int]:
    """Yield a number for each member, or for each field with its value and whether the field has a TTL."""
    cursor = b""
    while cursor != b"0":
        raw = _read(client, "HSCAN" if is_hash else "SSCAN", key, cursor or 0, "COUNT", page_length)
        lines = raw.split(b"\r\n")
        cursor, texts = lines[2], lines[5::2]
        if is_hash and texts:
            fields = texts[::2]
            times = _read(client, "HEXPIRETIME", key, "FIELDS", len(fields), *fields).split()[1:]
            yield from map(hash, zip(fields, map(checksum, texts[1::2]), map(len, times), strict=True))
        else:
            yield from map(checksum, texts)


def _stream_pages(client: Client, key: bytes, page_length: int) -> Iterator[bytes]:
    """Yield the pending counts and the entries. Each entry has one field."""
    yield client.exchange(encode("XPENDING", key, "group"))
    start = b"-"
    while (raw := _read(client, "XRANGE", key, start, "+", "COUNT", page_length)) != b"*0\r\n":
        yield raw
        start = b"(" + raw.rsplit(b"\r\n", 7)[1]


def _read(client: Client, command: str, *arguments: Word) -> bytes:
    raw = client.exchange(encode(command, *arguments))
    if raw.startswith(b"-"):
        raise Violation(f"{command} cannot read the data back: {raw[1:-2].decode()}")
    return raw
