"""The commands in the replication stream and the AOF that change no key.

MULTI and EXEC enclose a transaction, REPLCONF requests an acknowledgement, and PING keeps the link alive.
`PING redoubt-epoch:<n>` also announces the config epoch of later writes. Other servers ignore the argument.

Two more PINGs are written for archivers. Each repeats its own offset, so that an archiver can find it with a
byte search and distinguish it from the same bytes inside a value:

    PING redoubt-time:<offset>:<last write, ms>:<now, ms>    see `redoubt.replication.timestamps`
    PING redoubt-slots:<offset>:<1 or 0>:<slot ranges>       the shard has all keys of these slots, or not

`PING redoubt-search:<records>` carries changes of the search catalog. A server without search would discard
an unknown command together with its transaction, but ignores a PING.

A carried field is state that travels with the data. `PING <name>:<value>` sets the auxiliary RDB field of
that name:

    redoubt-site          see `redoubt.sites.messages`
    redoubt-upstream      see `redoubt.replication.upstream_position`
    redoubt-open-slots    see `redoubt.cluster.migration.open_slots`
"""

from __future__ import annotations

from typing import Final

from redoubt.resp.replies import encode_command

# The commands that a replay handles itself, without the dispatcher.
SPECIAL: Final = frozenset((b"REPLCONF", b"replconf", b"PING", b"ping", b"MULTI", b"multi", b"EXEC", b"exec"))
_EPOCH_MARK: Final = b"redoubt-epoch:"
TIME_MARK: Final = b"redoubt-time:"
SLOTS_MARK: Final = b"redoubt-slots:"
# The auxiliary RDB field of a server whose stream has timestamps.
TIMESTAMPS_FIELD: Final = b"redoubt-timestamps"
_CATALOG_MARK: Final = b"redoubt-search:"
# The auxiliary RDB field with the search catalog.
CATALOG_FIELD: Final = b"redoubt-search"
# The auxiliary RDB fields after the keys, with the images of search indexes.
INDEX_IMAGE_FIELD: Final = b"redoubt-index"
# The auxiliary RDB fields with the earlier streams of the data, and the end of its last write.
ANCESTORS_FIELD: Final = b"redoubt-ancestors"
WRITTEN_FIELD: Final = b"redoubt-written"
SITE_FIELD: Final = b"redoubt-site"
UPSTREAM_FIELD: Final = b"redoubt-upstream"
OPEN_SLOTS_FIELD: Final = b"redoubt-open-slots"
CARRIED_FIELDS: Final = (SITE_FIELD, UPSTREAM_FIELD, OPEN_SLOTS_FIELD)


def field_ping(name: bytes, value: bytes) -> bytes:
    """Return the PING that sets one of CARRIED_FIELDS. An empty value removes the field."""
    return encode_command([b"PING", name + b":" + value])


def carried_field(ping: list[bytes]) -> bytes:
    """Return the name of the field that a PING sets, or an empty string."""
    name = ping[1].partition(b":")[0] if len(ping) > 1 else b""
    return name if name in CARRIED_FIELDS else b""


def catalog_ping(records: bytes) -> list[bytes]:
    """Return the PING that carries encoded records of the search catalog."""
    return [b"PING", _CATALOG_MARK + records]


def catalog_records(ping: list[bytes]) -> bytes:
    """Return the encoded records that a PING carries, if any."""
    return ping[1][len(_CATALOG_MARK) :] if len(ping) > 1 and ping[1].startswith(_CATALOG_MARK) else b""


def epoch_ping(epoch: int) -> bytes:
    """Return the PING that announces the config epoch of later writes."""
    return encode_command([b"PING", _EPOCH_MARK + b"%d" % epoch])


def announced_epoch(ping: list[bytes]) -> int:
    """Return the config epoch that a PING announces, or -1."""
    digits = ping[1].removeprefix(_EPOCH_MARK) if len(ping) > 1 and ping[1].startswith(_EPOCH_MARK) else b""
    return int(digits) if digits.isdigit() else -1


def time_ping(offset: int, last_write_ms: int, now_ms: int) -> bytes:
    """Return the timestamp that is written at an offset."""
    return encode_command([b"PING", TIME_MARK + b"%d:%d:%d" % (offset, last_write_ms, now_ms)])


def slots_ping(offset: int, ranges: str, is_complete: bool) -> bytes:
    """Return the PING that says whether this shard has all keys of some slots from an offset on."""
    return encode_command([b"PING", SLOTS_MARK + b"%d:%d:%s" % (offset, int(is_complete), ranges.encode())])


def is_timestamp(ping: list[bytes]) -> bool:
    """Return whether a PING is a timestamp."""
    return len(ping) > 1 and ping[1].startswith(TIME_MARK)
