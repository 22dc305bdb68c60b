"""Identifies the release of Redis whose commands follow a snapshot, in a replication stream or an AOF.

A few commands have another effect in each release (`redoubt.commands.json.propagation`). The origin is a
version such as 80800 for Redis 8.8.0, or 0 for Redoubt and for all other servers. A replica relays and logs
its master's bytes unchanged, so its own snapshots, AOF annotations and handshake replies pass the origin on.
Redoubt's own writes have the same effect under every origin, so a promotion leaves the origin as it is.
"""

from __future__ import annotations

from typing import Final

ORIGIN_FIELD: Final = b"redoubt-origin"
# Older releases of Redis count as origin 0.
ORIGIN_MIN: Final = 80000
# More digits are not a version.
DIGITS_MAX: Final = 9
# Of the servers that have JSON commands, only Redis refuses `REPLCONF version`.
_REFUSAL: Final = "-ERR Unrecognized REPLCONF option"


def origin_in(fields: dict[bytes, bytes]) -> int:
    """Return the origin for the auxiliary fields of a snapshot or of an AOF annotation."""
    if ORIGIN_FIELD in fields:
        return _number(fields[ORIGIN_FIELD])
    # Redoubt also writes `redis-ver`. Unlike Redis, it writes `aof-base` only as 1, with a stream position.
    is_base = fields.get(b"aof-base")
    if is_base is None or (is_base == b"1" and b"repl-stream-db" in fields):
        return 0
    version = 0
    for part in fields.get(b"redis-ver", b"").split(b".")[:3]:
        version = 100 * version + min(_number(part), 99)
    return version if version >= ORIGIN_MIN else 0


def origin_after_handshake(version_reply: str, known: int) -> int:
    """Return the origin after a partial resync, given the master's reply to `REPLCONF version`.

    A failover can replace Redis by an older Redoubt, which replies with a plain OK.
    """
    return known if version_reply.startswith(_REFUSAL) else _number(version_reply[4:].encode("latin-1"))


def _number(digits: bytes) -> int:
    return int(digits) if digits.isdigit() and len(digits) <= DIGITS_MAX else 0
