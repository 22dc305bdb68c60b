"""Geospatial commands: GEOADD, GEOPOS, GEODIST and GEOHASH.

A location is a sorted set member whose score is a geohash (`redoubt.data.algorithms.geohash`). All sorted set
commands therefore work on locations, and GEOADD propagates as ZADD. Searches are in `geo_search`.

Reference: the "geo" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import (
    ACCESS,
    DENYOOM,
    GEO,
    READONLY,
    RO,
    RW,
    UPDATE,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments, number
from redoubt.commands.portions import run_in_portions
from redoubt.commands.reply_size import CheckedReply
from redoubt.commands.sorted_sets.sorted_set import readable_sorted_set, zadd
from redoubt.data.algorithms.geohash import LATITUDE_MAX, LONGITUDE_MAX, Point
from redoubt.data.native.sorted_sets import geo_ops
from redoubt.dispatch.request_memory import MANY_ARGUMENTS, allows_portions
from redoubt.resp.doubles import integer_text
from redoubt.resp.replies import NULL_ARRAY, CommandError, Double, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

UNITS_M: Final = {b"m": 1.0, b"km": 1000.0, b"ft": 0.3048, b"mi": 1609.34}
_BAD_UNIT: Final = b"ERR unsupported unit provided. please use M, KM, FT, MI"
_COORDINATE_DECIMALS: Final = 17
_DISTANCE_DECIMALS: Final = 4
# Bound once, because compiled code would otherwise look up a Cython module's attribute on every call.
point_of: Final = geo_ops.point_of
_score_of: Final = geo_ops.score_of
_distance: Final = geo_ops.distance
_standard_text: Final = geo_ops.standard_text
_decimal_text: Final = geo_ops.decimal_text


def point(longitude_word: bytes, latitude_word: bytes) -> Point:
    """Parse a longitude and latitude, and check their ranges."""
    longitude, latitude = number(longitude_word), number(latitude_word)
    if abs(longitude) > LONGITUDE_MAX or abs(latitude) > LATITUDE_MAX:
        raise CommandError(b"ERR invalid longitude,latitude pair %.6f,%.6f" % (longitude, latitude))
    return longitude, latitude


def unit(word: bytes) -> float:
    """Parse a unit of length, and return its length in metres."""
    metres = UNITS_M.get(word) or UNITS_M.get(word.lower())
    if metres is None:
        raise CommandError(_BAD_UNIT)
    return metres


def point_reply(location: Point) -> Reply:
    """Format longitude and latitude as Redis does, with 17 decimals and no trailing zeros."""
    return [_coordinate(location[0]), _coordinate(location[1])]


def _coordinate(value: float) -> Double:
    text = _decimal_text(value, _COORDINATE_DECIMALS)
    return Double(value, text.rstrip(b"0").rstrip(b".") if text.endswith(b"0") else text)


def distance_reply(metres: float, unit_m: float) -> bytes:
    """Format a distance as Redis does, with four decimals."""
    return _decimal_text(metres / unit_m, _DISTANCE_DECIMALS)


@command(
    "GEOADD",
    "key [NX | XX] [CH] (longitude:double latitude:double member)...",
    group=GEO,
    flags=WRITE | DENYOOM,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="3.2.0",
    complexity="O(log N) for each member",
    summary="Add members with their coordinates to a geospatial index, or update the coordinates.",
)
def geoadd(ctx: Session, argv: list[bytes]) -> Reply:
    arguments = Arguments(argv, 2)
    is_nx = is_xx = False
    while arguments.peek() in (b"NX", b"XX", b"CH"):
        word = arguments.keyword()
        is_nx = is_nx or word == b"NX"
        is_xx = is_xx or word == b"XX"
    zadd_argv = [b"ZADD", *argv[1 : arguments.at]]
    if arguments.left() % 3 or (is_nx and is_xx):
        raise arguments.syntax_error()
    if arguments.left() >= MANY_ARGUMENTS and allows_portions(ctx):
        for index in range(arguments.at, len(argv), 3):  # An invalid point must prevent all changes.
            point(argv[index], argv[index + 1])
        return run_in_portions(ctx, geoadd, argv, arguments.at, len(argv))
    while arguments.has_more():
        location = point(arguments.word(), arguments.word())
        zadd_argv.append(integer_text(_score_of(location)))
        zadd_argv.append(arguments.word())
    changes = ctx.db.changes
    reply = zadd(ctx, zadd_argv)
    if ctx.db.changes != changes:
        ctx.rewrite(zadd_argv)
    return reply


@command(
    "GEOPOS",
    "key [member [member ...]]",
    group=GEO,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="3.2.0",
    complexity="O(1) for each member",
    summary="Return the coordinates of members as longitude and latitude.",
)
def geopos(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_sorted_set(ctx, argv[1])
    reply = CheckedReply(ctx)
    for member in argv[2:]:
        score = None if found is None else found.find_score(member)
        reply.add(NULL_ARRAY if score is None else point_reply(point_of(score)))
    return reply.as_array()


@command(
    "GEOHASH",
    "key [member [member ...]]",
    group=GEO,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="3.2.0",
    complexity="O(1) for each member",
    summary="Return the coordinates of members as standard geohash strings.",
)
def geohash_(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_sorted_set(ctx, argv[1])
    reply = CheckedReply(ctx)
    for member in argv[2:]:
        score = None if found is None else found.find_score(member)
        reply.add(None if score is None else _standard_text(point_of(score)))
    return reply.as_array()


@command(
    "GEODIST",
    "key member1 member2 [M | KM | FT | MI]",
    group=GEO,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="3.2.0",
    complexity="O(1)",
    summary="Return the distance between two members.",
)
def geodist(ctx: Session, argv: list[bytes]) -> Reply:
    arguments = Arguments(argv, 4)
    if arguments.left() > 1:
        raise arguments.syntax_error()
    unit_m = unit(arguments.word()) if arguments.has_more() else 1.0
    found = readable_sorted_set(ctx, argv[1])
    if found is None:
        return None
    one, other = found.find_score(argv[2]), found.find_score(argv[3])
    if one is None or other is None:
        return None
    return distance_reply(_distance(point_of(one), point_of(other)), unit_m)
