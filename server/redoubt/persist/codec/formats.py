"""The RDB formats that Redoubt writes, each named after the oldest server that reads all of the format.

Output has RDB version 10, which every supported server reads, unless the data needs a newer version:

    hash field TTLs                    12 (Redis 7.4), or 80 (Valkey 9)
    idempotent producers of a stream   13 (Redis 8.6)
    entries released by XNACK          14 (Redis 8.8)
    arrays                             14 (Redis 8.8)

An older format keeps a stream's entries and consumer groups, and leaves out the newer state. No format leaves
out a field TTL or an array. A server that lacks them must refuse such data.

No version tells the two forms of a stream node apart (`redoubt.data.encodings.back_lengths`). Only a format
that names a reader of the short form has that form, because earlier releases of Redoubt misread it.
"""

from __future__ import annotations

from typing import Final

from redoubt.persist.codec.constants import (
    REDIS_VERSION_MAX,
    TYPE_ARRAY,
    TYPE_HASH_LISTPACK_TIMES,
    TYPE_HASH_TIMES,
    TYPE_HASH_VALKEY,
    TYPE_STREAM_4,
    TYPE_STREAM_5,
    VALKEY_VERSION_MIN,
    VERSION_ARRAYS,
    VERSION_FIELD_TIMES,
    VERSION_STREAM_NACKS,
    VERSION_STREAM_PRODUCERS,
    VERSION_WRITTEN,
)


class RdbFormat:
    """What the reader of a file, a full sync or a DUMP payload understands."""

    def __init__(
        self, name: str, version_max: int, is_valkey: bool = False, has_short_back_lengths: bool = False
    ) -> None:
        self.name = name
        # The newest of Redis's RDB versions that the reader accepts.
        self.version_max = version_max
        # The reader also accepts Valkey's version 80.
        self.is_valkey = is_valkey
        self.has_short_back_lengths = has_short_back_lengths
        self.has_field_ttls = is_valkey or version_max >= VERSION_FIELD_TIMES

    def file_version(self, has_field_ttls: bool, stream_version: int) -> int:
        """Return the version of a file with such hashes, whose streams need `stream_version`."""
        if self is WITH_ARRAYS or self is REDIS_8_8_WITH_ARRAYS or self is PROBE:
            return self.version_max
        if has_field_ttls and self.is_valkey:
            return VALKEY_VERSION_MIN
        version = VERSION_FIELD_TIMES if has_field_ttls else VERSION_WRITTEN
        if stream_version and self.version_max >= VERSION_STREAM_PRODUCERS:
            return max(version, min(stream_version, self.version_max))
        return version

    def with_arrays(self) -> RdbFormat:
        """Return the format that replaces this one while the dataset has an array."""
        return REDIS_8_8_WITH_ARRAYS if self is REDIS_8_8 else WITH_ARRAYS

    def leaves_back_lengths_open(self) -> bool:
        """Return whether this format has long back lengths, although its reader may need short ones."""
        return self is NEWEST or self is WITH_ARRAYS or self is PROBE or self is VALKEY_9


NEWEST: Final = RdbFormat("auto", REDIS_VERSION_MAX)
# Choosing this format also declares that Redis replicas support all stream commands.
REDIS_8_8: Final = RdbFormat("redis-8.8", VERSION_STREAM_NACKS, has_short_back_lengths=True)
REDIS_8_6: Final = RdbFormat("redis-8.6", VERSION_STREAM_PRODUCERS)
REDIS_7_4: Final = RdbFormat("redis-7.4", VERSION_FIELD_TIMES)
VALKEY_9: Final = RdbFormat("valkey", VERSION_WRITTEN, is_valkey=True)
VALKEY_9_1: Final = RdbFormat("valkey-9.1", VERSION_WRITTEN, is_valkey=True, has_short_back_lengths=True)
# For Valkey 8, and Redis before 7.4.
OLDEST: Final = RdbFormat("redis-7.0", VERSION_WRITTEN)
# Replaces every other format while the dataset has an array, which no older format can hold.
WITH_ARRAYS: Final = RdbFormat("arrays", VERSION_ARRAYS)
REDIS_8_8_WITH_ARRAYS: Final = RdbFormat("redis-8.8-arrays", VERSION_ARRAYS, has_short_back_lengths=True)
# Always has version 12, so that only a replica with hash field TTLs loads the snapshot.
PROBE: Final = RdbFormat("probe", VERSION_FIELD_TIMES)
# By the value of the directive rdb-format.
FORMATS: Final = {
    one.name: one for one in (NEWEST, REDIS_8_8, REDIS_8_6, REDIS_7_4, OLDEST, VALKEY_9, VALKEY_9_1)
}

# Replication ranks a command by the RDB version that stores its effect. Redis 7.4 and 8.0 share a version, so
# the commands of Redis 7.4 rank one lower than HSETEX of Redis 8.0.
LEVEL_FIELD_TTLS: Final = VERSION_FIELD_TIMES - 1
LEVEL_HSETEX: Final = VERSION_FIELD_TIMES

# The type bytes that need a newer version than VERSION_WRITTEN.
TYPE_VERSIONS: Final = {
    TYPE_HASH_VALKEY: VALKEY_VERSION_MIN,
    TYPE_HASH_TIMES: VERSION_FIELD_TIMES,
    TYPE_HASH_LISTPACK_TIMES: VERSION_FIELD_TIMES,
    TYPE_STREAM_4: VERSION_STREAM_PRODUCERS,
    TYPE_STREAM_5: VERSION_STREAM_NACKS,
    TYPE_ARRAY: VERSION_ARRAYS,
}

# Like NEEDS_MODULES of `redoubt.command_table.replica_guard`, these stand in for an RDB version. Only a
# reader of that form of a back length can load a value with such a need.
NEEDS_LONG_BACK_LENGTHS: Final = -2
NEEDS_SHORT_BACK_LENGTHS: Final = -3

# A Redoubt replica or tool announces with `REPLCONF capa` that it reads NEWEST. Releases that do not announce
# this capability read REDIS_7_4.
CAPABILITY: Final = b"rdb-%d" % REDIS_VERSION_MAX
# A Redoubt replica announces that it reads both forms of a back length. Commit 9e8ae098 reads the long form.
BOTH_FORMS_CAPABILITY: Final = b"listpack-forms"
# A Valkey master chooses its format by `REPLCONF version`, and sends field TTLs only from this version on.
VALKEY_RELEASE_READ: Final = b"9.0.0"

_REDIS_RELEASES: Final = (((8, 8), REDIS_8_8), ((8, 6), REDIS_8_6), ((7, 4), REDIS_7_4))


def format_of_valkey(release: str) -> RdbFormat:
    """Return the format for a Valkey release such as "9.1.0"."""
    if _numbers(release) >= (9, 1):
        return VALKEY_9_1
    return VALKEY_9 if _numbers(release) >= (9, 0) else OLDEST


def format_of_server(info: dict[str, str]) -> RdbFormat:
    """Return the format for a server, given the fields of its INFO server."""
    if "redoubt_version" in info:
        return NEWEST  # An older release refuses a newer value, which is better than losing part of it.
    if "valkey_version" in info:
        return format_of_valkey(info["valkey_version"])
    if "redis_version" not in info:
        return NEWEST
    numbers = _numbers(info["redis_version"])
    for first, rdb_format in _REDIS_RELEASES:
        if numbers >= first:
            return rdb_format
    return OLDEST


def _numbers(release: str) -> tuple[int, int]:
    """Return the major and minor number of a release. A part that is not a short number counts as 0."""
    parts = [*release.split(".", 2), ""][:2]
    major, minor = [int(part) if part.isdecimal() and len(part) < 10 else 0 for part in parts]
    return major, minor
