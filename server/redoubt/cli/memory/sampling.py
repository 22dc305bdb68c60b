"""Sample random keys of a running server, with their sizes and values.

Keys are sampled uniformly across all databases, or listed with SCAN if there are few. A sample records type,
encoding, idle time, TTL and memory usage. It also holds the string, or the elements of a value that could fit
a listpack. Long values are read only in part.

Limits on keys, pipeline size, bytes and time bound the load on the server. Reading updates a key's access
time unless the server supports CLIENT NO-TOUCH. Nothing else changes. Any Redis-compatible server works.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, Final

from redoubt.resp.replies import ErrorReply, SimpleString, encode_command
from redoubt.toolkit.connection import Client

# One pipeline keeps a server busy for about a millisecond.
PIPELINE_KEYS: Final = 100
SECONDS_MAX: Final = 20.0
# This prefix of a longer string represents the whole string.
TEXT_BYTES_MAX: Final = 64 << 10
# Collections up to this size are read completely, because they could fit a listpack.
ELEMENTS_MAX: Final = 1024
STRUCTURE_BYTES_MAX: Final = 1 << 20
# This many random fields represent a larger hash.
FIELDS_SAMPLED: Final = 50

# The size of one list node, which is how much of a list is read.
CHUNK_BYTES: Final = 8192

LENGTHS: Final = {
    b"list": b"LLEN",
    b"string": b"STRLEN",
    b"hash": b"HLEN",
    b"set": b"SCARD",
    b"zset": b"ZCARD",
}


@dataclass(slots=True)
class Sample:
    """One sampled key. `texts` holds the string, or a flat list of the elements with values and scores."""

    key: bytes
    kind: bytes
    encoding: bytes = b""
    usage_bytes: int = 0
    idle_s: int = -1  # Unknown under an LFU policy.
    expires: bool = False
    length: int = 0  # String length or element count.
    texts: list[bytes] = field(default_factory=list)
    is_whole: bool = False  # `texts` holds the complete value.


@dataclass(slots=True)
class Samples:
    """The sampled keys and the size of the population."""

    keys_total: int
    sampled: list[Sample]


class CommandRefused(Exception):
    """The server refused a required command. The message is the error reply."""


def pipelined(client: Client, commands: Iterable[list[bytes]]) -> list[Any]:
    """Send commands in one pipeline and return the replies."""
    sent = list(commands)
    client.send_bytes(b"".join(map(encode_command, sent)))
    return [client.read() for _ in sent]


def sample_keys(client: Client, databases: dict[int, int], count: int) -> Samples:
    """Sample about `count` keys, given each database's key count. Raises CommandRefused and OSError."""
    total = sum(databases.values())
    deadline = time.monotonic() + SECONDS_MAX
    sampled: list[Sample] = []
    client.exchange([b"CLIENT", b"NO-TOUCH", b"on"])
    for database, keys in databases.items():
        client.exchange([b"SELECT", b"%d" % database])
        share = min(keys, max(1, count * keys // total))
        names = _all_keys(client) if share == keys else _random_keys(client, share, deadline)
        for first in range(0, len(names), PIPELINE_KEYS):
            if time.monotonic() > deadline:
                break
            sampled += _inspect_keys(client, names[first : first + PIPELINE_KEYS])
    return Samples(total, sampled)


def _all_keys(client: Client) -> list[bytes]:
    """Return all keys of the database."""
    names: dict[bytes, None] = {}
    cursor = b"0"
    while True:
        reply = _required(client.exchange([b"SCAN", cursor, b"COUNT", b"1000"]))
        cursor = reply[0]
        names.update(dict.fromkeys(reply[1]))
        if cursor == b"0":
            return list(names)


def _random_keys(client: Client, count: int, deadline: float) -> list[bytes]:
    """Return up to `count` distinct keys, chosen uniformly."""
    names: dict[bytes, None] = {}
    while len(names) < count and time.monotonic() < deadline:
        for name in pipelined(client, [[b"RANDOMKEY"]] * PIPELINE_KEYS):
            if _required(name) is not None:
                names[name] = None
    return list(names)[:count]


def _required(reply: Any) -> Any:
    if isinstance(reply, ErrorReply):
        raise CommandRefused(reply.text.decode(errors="replace"))
    return reply


def _inspect_keys(client: Client, names: list[bytes]) -> list[Sample]:
    """Read each key's metadata first, which does not touch the key, and then read the values."""
    questions: tuple[Callable[[bytes], list[bytes]], ...] = (
        lambda name: [b"TYPE", name],
        lambda name: [b"OBJECT", b"ENCODING", name],
        lambda name: [b"OBJECT", b"IDLETIME", name],
        lambda name: [b"PTTL", name],
        lambda name: [b"MEMORY", b"USAGE", name],
    )
    replies = pipelined(client, [question(name) for name in names for question in questions])
    samples = []
    for index, name in enumerate(names):
        kind, encoding, idle_s, ttl_ms, usage = replies[5 * index : 5 * index + 5]
        usage = _required(usage)
        if usage is None or not isinstance(kind, SimpleString) or not isinstance(encoding, bytes):
            continue  # The key was deleted meanwhile.
        sample = Sample(name, kind.text, encoding, usage, expires=isinstance(ttl_ms, int) and ttl_ms >= 0)
        sample.idle_s = idle_s if isinstance(idle_s, int) else -1
        samples.append(sample)
    _read_values(client, [sample for sample in samples if sample.kind in LENGTHS])
    return samples


def _read_values(client: Client, samples: list[Sample]) -> None:
    """Fill in lengths, contents, and the exact sizes of completely read collections."""
    lengths = pipelined(client, [[LENGTHS[sample.kind], sample.key] for sample in samples])
    read = []
    for sample, length in zip(samples, lengths, strict=True):
        if isinstance(length, int) and length > 0:
            sample.length = length
            read.append(sample)
    for sample, reply in zip(read, pipelined(client, map(_read_command, read)), strict=True):
        if isinstance(reply, bytes):
            sample.texts = [reply]
            sample.is_whole = len(reply) == sample.length
        elif isinstance(reply, list) and sample.kind != b"string":
            sample.texts = reply
            sample.is_whole = len(reply) == sample.length * (2 if sample.kind in (b"hash", b"zset") else 1)
    # Redis estimates MEMORY USAGE from five elements by default. SAMPLES 0 counts all of them.
    exact = [sample for sample in read if sample.kind != b"string" and sample.is_whole]
    questions = [[b"MEMORY", b"USAGE", sample.key, b"SAMPLES", b"0"] for sample in exact]
    for sample, usage in zip(exact, pipelined(client, questions), strict=True):
        if isinstance(usage, int):
            sample.usage_bytes = usage


def _read_command(sample: Sample) -> list[bytes]:
    """Return the command that reads the value or a representative part."""
    if sample.kind == b"string":
        return [b"GETRANGE", sample.key, b"0", b"%d" % (TEXT_BYTES_MAX - 1)]
    if sample.kind == b"list":
        elements = min(sample.length * CHUNK_BYTES // max(sample.usage_bytes, 1) + 1, ELEMENTS_MAX)
        first = (sample.length - elements) // 2 if elements < sample.length else 0
        return [b"LRANGE", sample.key, b"%d" % first, b"%d" % (first + elements - 1)]
    is_small = sample.length <= ELEMENTS_MAX and sample.usage_bytes <= STRUCTURE_BYTES_MAX
    if sample.kind == b"hash":
        whole = [b"HGETALL", sample.key]
        return whole if is_small else [b"HRANDFIELD", sample.key, b"%d" % FIELDS_SAMPLED, b"WITHVALUES"]
    if not is_small:
        return [b"PING"]  # A part of a large set or sorted set is of no use.
    if sample.kind == b"set":
        return [b"SMEMBERS", sample.key]
    return [b"ZRANGE", sample.key, b"0", b"-1", b"WITHSCORES"]
