"""The workloads of the parity check: calls of each core command whose memory grows with its data.

`uncovered_commands` compares this list with the command table. `requests.py` defines the placeholders.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from importlib import import_module
from typing import Final

from campaigns.memory.parity.sources import Kind
from redoubt.command_table.declare import READONLY, Row, all_rows

CORE_GROUPS: Final = (
    "array", "bitmap", "generic", "geo", "hash", "hyperloglog", "list", "set", "sorted-set", "stream",
    "string",
)  # fmt: skip
# These commands handle only a number or metadata.
CONSTANT_MEMORY: Final = (
    "arcount arinfo arlen arnext arseek decr decrby expire expireat expiretime geodist getbit hexists "
    "hincrby hincrbyfloat hlen hstrlen incr incrby incrbyfloat increx llen object persist pexpire "
    "pexpireat pexpiretime pfdebug pfselftest pttl randomkey scard sismember strlen ttl type xcfgset "
    "wait waitaof xidmprecord xlen xsetid zcard zcount zlexcount zrank zrevrank zscore"
)
# Redis lacks DELIFEQ, cluster mode rejects MOVE, and MIGRATE needs a second shard.
NOT_COMPARABLE: Final = "delifeq migrate move"


class Match(Enum):
    """How closely two correct replies agree."""

    EXACT = auto()
    UNORDERED = auto()
    # The server chooses elements at random, or reports times. Only the number of lines is equal.
    SHAPE = auto()
    # The reply depends on the encoding of the value.
    SUCCESS = auto()


@dataclass(frozen=True, slots=True)
class Workload:
    """Commands, separated by semicolons, and the kind of value that the commands need."""

    kind: Kind
    template: str
    match: Match = Match.EXACT

    @property
    def commands(self) -> list[str]:
        return [call.split()[0].lower() for call in self.template.split(";")]

    @property
    def is_read_only(self) -> bool:
        return set(self.commands) <= {row.name for row in _core_rows() if row.flags & READONLY}


def uncovered_commands() -> set[str]:
    """Return the core commands that have neither a workload nor a reason to lack one."""
    covered = {command for workload in WORKLOADS for command in workload.commands}
    exempt = {*CONSTANT_MEMORY.split(), *NOT_COMPARABLE.split()}
    return {row.name.partition("|")[0] for row in _core_rows()} - covered - exempt


def _core_rows() -> list[Row]:
    import_module("redoubt.commands.registration")
    return [row for row in all_rows() if row.documentation.group in CORE_GROUPS]


# fmt: off
_ANY_VALUE: Final = {
    Match.EXACT: (
        "COPY $first $result", "RENAME $first $result", "RENAMENX $first $result", "DEL $first",
        "UNLINK $first", "RESTORE $result 0 $dump",
    ),
    Match.SUCCESS: ("DUMP $first",),
}
_SORTS: Final = (
    "SORT $first ALPHA", "SORT_RO $first ALPHA DESC LIMIT 0 10", "SORT $first ALPHA STORE $result",
    "SORT $first ALPHA GET # GET {p}:* LIMIT 0 $half STORE $result",
)
_TEMPLATES: Final[dict[tuple[Kind, Match], tuple[str, ...]]] = {
    (Kind.STRING, Match.EXACT): (
        "GET $first", "GETDEL $first", "GETEX $first PERSIST", "GETSET $first x", "SET $first x GET",
        "GETRANGE $first 1 -2", "SUBSTR $first 1 -2", "MGET $first $second", "DIGEST $first",
        "SET $result $text", "SET $first $text", "SETNX $result $text",
        "SETEX $first 9000 $text; PERSIST $first", "PSETEX $first 9000000 $text; PERSIST $first",
        "APPEND $first x", "APPEND $first $text", "SETRANGE $first 1 x", "SETRANGE $first 1 $text",
        "SETRANGE $result $bytes x", "DELEX $first IFEQ $text", "SET $result x; LCS $first $result LEN",
        "SETBIT $first 0 1", "SETBIT $result $bits 1", "BITCOUNT $first 1 -2", "BITPOS $first 1 1 -2",
        "BITOP NOT $result $first", "BITOP XOR $result $first $second", "BITFIELD $first SET u8 $bits 65",
        "BITFIELD_RO $first GET u8 8",
    ),
    (Kind.KEYS, Match.EXACT): (
        "MGET $names", "MSET $entries", "MSETNX $entries", "MSETEX $batch $entries KEEPTTL", "DEL $names",
        "UNLINK $names", "EXISTS $names", "TOUCH $names",
    ),
    (Kind.KEYS, Match.UNORDERED): ("KEYS {p}:*", "SCAN 0 MATCH {p}:* COUNT 100000000"),
    (Kind.LIST, Match.EXACT): (
        *_SORTS, "LRANGE $first 0 -1", "LRANGE $first 0 -1; DEL $first", "LPOP $first $count",
        "RPOP $first $half", "LMPOP 1 $first LEFT COUNT $half", "BLMPOP 1 1 $first RIGHT COUNT $count",
        "BLPOP $first 1", "BRPOP $first 1", "LMOVE $first $result LEFT RIGHT", "RPOPLPUSH $first $result",
        "BLMOVE $first $result LEFT RIGHT 1", "BRPOPLPUSH $first $result 1", "LPUSH $first $entries",
        "RPUSH $result $entries", "LPUSHX $first $entries", "RPUSHX $first $text", "LINDEX $first $half",
        "LPOS $first $name COUNT 0", "LSET $first $half $text", "LINSERT $first BEFORE $name $text",
        "LREM $first 0 $name", "LREM $first -1 $name", "LTRIM $first $half -2",
    ),
    (Kind.SET, Match.EXACT): (
        *_SORTS, "SADD $first $entries", "SADD $result 1 $entries", "SREM $first $names",
        "SMISMEMBER $first $names", "SMOVE $first $result $name", "SINTERCARD 2 $first $second",
        "SUNIONSTORE $result $first $second", "SUNIONSTORE $first $first $second",
        "SINTERSTORE $result $first $second", "SINTERSTORE $result $first $first",
        "SDIFFSTORE $result $first $second", "ZUNIONSTORE $result 2 $first $second",
    ),
    (Kind.SET, Match.UNORDERED): (
        "SMEMBERS $first", "SSCAN $first 0 COUNT 100000000", "SPOP $first $count",
        "SRANDMEMBER $first $count", "SUNION $first $second", "SINTER $first $second", "SDIFF $first $second",
    ),
    (Kind.SET, Match.SHAPE): (
        "SRANDMEMBER $first $half", "SRANDMEMBER $first $minus", "SPOP $first $half; DEL $first",
    ),
    (Kind.HASH, Match.EXACT): (
        "HSET $first $entries", "HMSET $result $entries", "HSETNX $first f $text", "HGET $first $name",
        "HMGET $first $names", "HDEL $first $names", "HGETDEL $first FIELDS $batch $names",
        "HGETEX $first EX 9000 FIELDS $batch $names", "HSETEX $first EX 9000 FIELDS $batch $entries",
        "HEXPIRE $first 9000 FIELDS $batch $names", "HPEXPIRE $first 9000000 FIELDS 1 $name",
        "HEXPIREAT $first 1 FIELDS $batch $names", "HPEXPIREAT $first 4000000000000 FIELDS $batch $names",
    ),
    (Kind.HASH, Match.UNORDERED): (
        "HGETALL $first", "HKEYS $first", "HVALS $first", "HSCAN $first 0 COUNT 100000000",
        "HRANDFIELD $first $count WITHVALUES",
    ),
    (Kind.HASH, Match.SHAPE): ("HRANDFIELD $first $half", "HRANDFIELD $first $minus WITHVALUES"),
    (Kind.EXPIRING_HASH, Match.EXACT): (
        "HPERSIST $first FIELDS $batch $names", "HEXPIRETIME $first FIELDS $batch $names",
        "HPEXPIRETIME $first FIELDS $batch $names",
    ),
    (Kind.EXPIRING_HASH, Match.UNORDERED): ("HGETALL $first",),
    (Kind.EXPIRING_HASH, Match.SHAPE): (
        "HTTL $first FIELDS $batch $names", "HPTTL $first FIELDS $batch $names",
    ),
    (Kind.SORTED_SET, Match.EXACT): (
        *_SORTS, "ZADD $first $entries", "ZADD $result $entries", "ZINCRBY $first 1 $name",
        "ZREM $first $names", "ZMSCORE $first $names", "ZPOPMIN $first $count", "ZPOPMAX $first $half",
        "BZPOPMIN $first 1", "BZPOPMAX $first 1", "ZMPOP 1 $first MIN COUNT $half",
        "BZMPOP 1 1 $first MAX COUNT $count", "ZRANGE $first 0 -1 WITHSCORES", "ZREVRANGE $first 0 -1",
        "ZRANGEBYSCORE $first -inf +inf", "ZREVRANGEBYSCORE $first +inf -inf WITHSCORES",
        "ZRANGESTORE $result $first 0 -1", "ZRANGESTORE $first $first 0 $half REV",
        "ZREMRANGEBYRANK $first 1 $half", "ZREMRANGEBYSCORE $first (10000000 +inf",
        "ZUNION 2 $first $second WITHSCORES", "ZINTER 2 $first $second", "ZDIFF 2 $first $second WITHSCORES",
        "ZINTERCARD 2 $first $second", "ZUNIONSTORE $result 2 $first $second WEIGHTS 2 3",
        "ZUNIONSTORE $first 2 $first $second", "ZINTERSTORE $result 2 $first $second AGGREGATE MAX",
        "ZINTERSTORE $result 2 $first $first", "ZDIFFSTORE $result 2 $first $second",
    ),
    (Kind.SORTED_SET, Match.UNORDERED): (
        "ZSCAN $first 0 COUNT 100000000", "ZRANDMEMBER $first $count WITHSCORES",
    ),
    (Kind.SORTED_SET, Match.SHAPE): ("ZRANDMEMBER $first $half", "ZRANDMEMBER $first $minus WITHSCORES"),
    (Kind.LEXICAL_SET, Match.EXACT): (
        "ZRANGEBYLEX $first - +", "ZREVRANGEBYLEX $first + -", "ZREMRANGEBYLEX $first [2 +",
        "ZRANGESTORE $result $first - + BYLEX",
    ),
    (Kind.GEO, Match.EXACT): (
        "GEOADD $first $entries", "GEOHASH $first $names",
        "GEOSEARCH $first FROMLONLAT 0 0 BYRADIUS 500 km ASC COUNT 10",
        "GEOSEARCHSTORE $result $first FROMLONLAT 0 0 BYBOX 500 500 km",
        "GEORADIUS $first 0 0 500 km ASC STORE $result", "GEORADIUSBYMEMBER $first $name 50 km STORE $result",
    ),
    (Kind.GEO, Match.UNORDERED): (
        "GEOSEARCH $first FROMLONLAT 0 0 BYRADIUS 500 km", "GEORADIUS_RO $first 0 0 500 km WITHDIST DESC",
    ),
    # Redis 8 prints coordinates with other digits than Redis 7 and Redoubt.
    (Kind.GEO, Match.SHAPE): (
        "GEOPOS $first $names", "GEORADIUSBYMEMBER_RO $first $name 500 km WITHCOORD WITHHASH",
    ),
    (Kind.STREAM, Match.EXACT): (
        "XRANGE $first - +", "XREVRANGE $first + -", "XREAD STREAMS $first 0", "XDEL $first $names",
        "XREADGROUP GROUP group reader STREAMS $first >", "XADD $first 99999999-1 f $text",
        "XADD $first MAXLEN 1 99999999-1 f x", "XTRIM $first MAXLEN $half",
    ),
    (Kind.PENDING_STREAM, Match.EXACT): (
        "XREADGROUP GROUP group reader STREAMS $first 0", "XACK $first group $names",
        "XACKDEL $first group IDS $batch $names", "XDELEX $first DELREF IDS $batch $names",
        "XNACK $first group FAIL IDS $batch $names", "XCLAIM $first group other 0 $names",
        "XAUTOCLAIM $first group other 0 0 COUNT $count", "XTRIM $first MAXLEN 1 DELREF",
        "XGROUP DELCONSUMER $first group reader", "XGROUP DESTROY $first group",
    ),
    (Kind.PENDING_STREAM, Match.SHAPE): (
        "XPENDING $first group - + $count", "XINFO STREAM $first FULL COUNT 0",
    ),
    (Kind.ARRAY, Match.EXACT): (
        "ARSET $first $count $elements", "ARMSET $first $entries", "ARINSERT $result $elements",
        "ARRING $first $half x", "ARDEL $first $names", "ARDELRANGE $first 1 $half", "ARGET $first $name",
        "ARMGET $first $names", "ARGETRANGE $first 0 $half", "ARSCAN $first 0 $count",
        "ARLASTITEMS $first $half", "ARGREP $first - + GLOB * WITHVALUES", "AROP $first 0 $count MATCH x",
    ),
    (Kind.HYPERLOGLOG, Match.EXACT): (
        "PFADD $first $entries", "PFCOUNT $first $second", "PFMERGE $result $first $second",
    ),
}
_VALUE_KINDS: Final = (
    Kind.STRING, Kind.LIST, Kind.SET, Kind.HASH, Kind.EXPIRING_HASH, Kind.SORTED_SET, Kind.STREAM,
    Kind.PENDING_STREAM, Kind.ARRAY,
)
# fmt: on

WORKLOADS: Final = (
    *(Workload(kind, text, match) for (kind, match), texts in _TEMPLATES.items() for text in texts),
    *(
        Workload(kind, text, match)
        for kind in _VALUE_KINDS
        for match in _ANY_VALUE
        for text in _ANY_VALUE[match]
    ),
)
