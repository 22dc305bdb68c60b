"""Geospatial searches: GEOSEARCH, GEOSEARCHSTORE, GEORADIUS, GEORADIUSBYMEMBER and the _RO variants.

All commands parse into one `Search`. The search shape is covered by a few score ranges, and the members in
those ranges are filtered by distance. Without an order or COUNT, members are returned in range order, as in
Redis. GEOSEARCHSTORE with BYPOLYGON propagates its result, because older replicas lack that option.

Reference: the "geo" commands of Redis 7.2, and BYPOLYGON of Valkey 9.1.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import (
    ACCESS,
    DENYOOM,
    GEO,
    OW,
    READONLY,
    RO,
    UPDATE,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.commands.lookup import INT_MAX, INT_MIN
from redoubt.commands.reply_size import CheckedReply
from redoubt.commands.sorted_sets.geo import distance_reply, point, point_of, point_reply, unit
from redoubt.commands.sorted_sets.geo_matches import FURTHEST_FIRST, NEAREST_FIRST, UNSORTED, Matches
from redoubt.commands.sorted_sets.sorted_set import Pairs, readable_sorted_set
from redoubt.commands.sorted_sets.sorted_set_range import store
from redoubt.data.algorithms import geohash
from redoubt.data.algorithms.geohash import Shape
from redoubt.data.types.element_table import ELEMENTS_AT_ONCE
from redoubt.data.types.scored_result import ScoredResult
from redoubt.data.types.sorted_set import Bound, SortedSet
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

_NO_MEMBER: Final = b"ERR could not decode requested zset member"
_SEARCH_COMPLEXITY: Final = "O(N+log(M)) for N members near the shape and M of the sorted set"
_VERTICES_MIN: Final = 3
# A search reads this many scores at a time, so that ANY stops early in a crowded cell.
_SCORES_AT_ONCE: Final = 256


class Search:
    """A parsed search: centre, shape, order, limit and output options."""

    def __init__(self, ctx: Session, key: bytes, is_geosearch: bool, may_store: bool) -> None:
        self.source: SortedSet | None = readable_sorted_set(ctx, key)
        # GEOSEARCH takes the centre and shape as options. GEORADIUS may take a STORE option.
        self.is_geosearch = is_geosearch
        self.may_store = may_store
        self.target: bytes | None = None
        self.stores_distances = False
        self.has_center = False
        self.has_shape = False
        self.shape = Shape()
        self.order = UNSORTED
        self.limit = 0
        self.is_any = False
        self.has_coordinates = False
        self.has_distance = False
        self.has_hash = False

    # Parsing.

    def center_on_member(self, member: bytes) -> None:
        """Centre the search on a member. Do nothing if the source key is missing."""
        if self.source is not None:
            score = self.source.find_score(member)
            if score is None:
                raise CommandError(_NO_MEMBER)
            self.shape.center = point_of(score)

    def parse_radius(self, arguments: Arguments) -> None:
        """Parse `radius unit`."""
        self.shape.radius = arguments.number(b"ERR need numeric radius")
        if self.shape.radius < 0:
            raise CommandError(b"ERR radius cannot be negative")
        self.shape.unit_m = unit(arguments.word())

    def parse_box(self, arguments: Arguments) -> None:
        """Parse `width height unit`."""
        self.shape.width = arguments.number(b"ERR need numeric width")
        self.shape.height = arguments.number(b"ERR need numeric height")
        if self.shape.width < 0 or self.shape.height < 0:
            raise CommandError(b"ERR height or width cannot be negative")
        self.shape.unit_m = unit(arguments.word())

    def parse_polygon(self, arguments: Arguments) -> None:
        """Parse `num-vertices longitude latitude ...`."""
        count = arguments.integer_between(INT_MIN, INT_MAX, b"ERR invalid number of vertices")
        if not _VERTICES_MIN <= count <= arguments.left() // 2:
            raise CommandError(b"ERR GEOSEARCH BYPOLYGON must have at least 3 vertices")
        self.shape.make_polygon([point(arguments.word(), arguments.word()) for _ in range(count)])

    def parse_options(self, arguments: Arguments) -> None:
        """Parse the options after the positional arguments."""
        from_member = from_point = in_circle = in_box = in_polygon = False
        while arguments.has_more():
            left = arguments.left()
            if self._parse_option(arguments):
                continue
            if not self.is_geosearch:
                raise arguments.syntax_error()
            has_other_shape = from_member or from_point or in_circle or in_box
            if not has_other_shape and left > 2 and arguments.skip(b"BYPOLYGON"):
                self.parse_polygon(arguments)
                in_polygon = True
            elif in_polygon:
                raise arguments.syntax_error()
            elif not from_point and left > 1 and arguments.skip(b"FROMMEMBER"):
                self.center_on_member(arguments.word())
                from_member = True
            elif not from_member and left > 2 and arguments.skip(b"FROMLONLAT"):
                self.shape.center = point(arguments.word(), arguments.word())
                from_point = True
            elif not in_box and left > 2 and arguments.skip(b"BYRADIUS"):
                self.parse_radius(arguments)
                in_circle = True
            elif not in_circle and left > 3 and arguments.skip(b"BYBOX"):
                self.parse_box(arguments)
                in_box = True
            else:
                raise arguments.syntax_error()
        self.has_center = from_member or from_point or in_polygon
        self.has_shape = in_circle or in_box or in_polygon

    def _parse_option(self, arguments: Arguments) -> bool:
        """Parse one option other than the centre or shape. Return whether there was such an option."""
        if arguments.skip(b"WITHDIST"):
            self.has_distance = True
        elif arguments.skip(b"WITHHASH"):
            self.has_hash = True
        elif arguments.skip(b"WITHCOORD"):
            self.has_coordinates = True
        elif arguments.skip(b"ANY"):
            self.is_any = True
        elif arguments.skip(b"ASC"):
            self.order = NEAREST_FIRST
        elif arguments.skip(b"DESC"):
            self.order = FURTHEST_FIRST
        elif arguments.skip_with_value(b"COUNT"):
            self.limit = arguments.integer()
            if self.limit <= 0:
                raise CommandError(b"ERR COUNT must be > 0")
        else:
            return self._parse_store_option(arguments)
        return True

    def _parse_store_option(self, arguments: Arguments) -> bool:
        if self.is_geosearch:
            if self.target is None or not arguments.skip(b"STOREDIST"):
                return False
            self.stores_distances = True
            return True
        for word in (b"STORE", b"STOREDIST"):
            if self.may_store and arguments.skip_with_value(word):
                self.target = arguments.word()
                self.stores_distances = word == b"STOREDIST"
                return True
        return False

    def check_option_conflicts(self, name: bytes) -> None:
        """Reject conflicting options in Redis's order. `name` is the command as the client sent it."""
        if self.target is not None and (self.has_distance or self.has_hash or self.has_coordinates):
            subject = b"GEOSEARCHSTORE" if self.is_geosearch else b"STORE option in GEORADIUS"
            options = b"WITHDIST, WITHHASH and WITHCOORD options"
            raise CommandError(b"ERR %s is not compatible with %s" % (subject, options))
        if self.is_geosearch and not self.has_center:
            options = b"FROMMEMBER or FROMLONLAT"
            raise CommandError(b"ERR exactly one of %s can be specified for %s" % (options, name))
        if self.is_geosearch and not self.has_shape:
            options = b"BYRADIUS and BYBOX"
            raise CommandError(b"ERR exactly one of %s can be specified for %s" % (options, name))
        if self.is_any and not self.limit:
            raise CommandError(b"ERR the ANY argument requires COUNT argument")

    # Searching.

    def _run(self, source: SortedSet) -> Iterable[tuple[float, int]]:
        """Return the distance and the rank of each matching member, sorted and limited as requested."""
        order = self.order
        if order == UNSORTED and self.limit and not self.is_any:
            order = NEAREST_FIRST  # COUNT without ANY selects the nearest members
        matches = Matches(order, self.limit)
        self._collect(source, matches)
        return matches.ordered()

    def _collect(self, source: SortedSet, matches: Matches) -> None:
        area = self.shape.area()
        for cell in geohash.cells_around(self.shape):
            low, high = cell.scores()
            first, past = source.ranks_by_score(Bound(float(low), b"", True), Bound(float(high), b"", False))
            while first < past:
                end = min(past, first + _SCORES_AT_ONCE)
                stop_after = self.limit - matches.packed_count if self.is_any else 0
                area.collect(source.scores(first, end), first, stop_after, matches.portion)
                if stop_after and len(matches.portion) == stop_after:
                    return
                if len(matches.portion) >= ELEMENTS_AT_ONCE:
                    matches.end_portion()
                first = end

    # Replying.

    def execute(self, ctx: Session) -> Reply:
        """Run the search, and return or store the result."""
        source = SortedSet() if self.source is None else self.source
        found = self._run(source)
        if self.target is not None:
            return self._store(ctx, self.target, source, found)
        has_details = self.has_distance or self.has_hash or self.has_coordinates
        reply = CheckedReply(ctx)
        for distance_m, rank in found:
            member, score = source.at(rank)
            reply.add(self._match_reply(member, score, distance_m) if has_details else member, len(member))
        return reply.as_array()

    def _store(
        self, ctx: Session, target: bytes, source: SortedSet, found: Iterable[tuple[float, int]]
    ) -> int:
        result = ScoredResult()
        pairs: Pairs = []
        for distance_m, rank in found:
            member, score = source.at(rank)
            pairs.append((member, distance_m / self.shape.unit_m if self.stores_distances else score))
            if len(pairs) == ELEMENTS_AT_ONCE:
                result.extend(pairs)
                pairs = []
        result.extend(pairs)
        event = b"geosearchstore" if self.is_geosearch else b"georadiusstore"
        count = store(
            ctx, target, result.as_sorted_set(ctx.state.limits), event, len(self.shape.vertices) > 0
        )
        if count:
            ctx.elements = count
        return count

    def _match_reply(self, member: bytes, score: float, distance_m: float) -> Reply:
        described: list[Reply] = [member]
        if self.has_distance:
            described.append(distance_reply(distance_m, self.shape.unit_m))
        if self.has_hash:
            described.append(int(score))
        if self.has_coordinates:
            described.append(point_reply(point_of(score)))
        return described


@command(
    "GEOSEARCH",
    "key [FROMMEMBER member | FROMLONLAT longitude:double latitude:double]"
    " <BYRADIUS radius:double <M | KM | FT | MI> |"
    " BYBOX width:double height:double <M | KM | FT | MI> |"
    " BYPOLYGON num-vertices:integer (longitude:double latitude:double)...>"
    " [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
    group=GEO,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="6.2.0",
    complexity=_SEARCH_COMPLEXITY,
    arity=-7,
    summary="Return members inside a circle, a box or a polygon.",
)
def geosearch(ctx: Session, argv: list[bytes]) -> Reply:
    search = Search(ctx, argv[1], True, False)
    search.parse_options(Arguments(argv, 2))
    search.check_option_conflicts(argv[0])
    return search.execute(ctx)


@command(
    "GEOSEARCHSTORE",
    "destination:key source:key [FROMMEMBER member | FROMLONLAT longitude:double latitude:double]"
    " <BYRADIUS radius:double <M | KM | FT | MI> |"
    " BYBOX width:double height:double <M | KM | FT | MI> |"
    " BYPOLYGON num-vertices:integer (longitude:double latitude:double)...>"
    " [ASC | DESC] [COUNT count [ANY]] [STOREDIST]",
    group=GEO,
    flags=WRITE | DENYOOM,
    key_flags=(OW | UPDATE, RO | ACCESS),
    memory=Memory.BUILDS,
    since="6.2.0",
    complexity=_SEARCH_COMPLEXITY,
    arity=-8,
    summary="Store members inside a circle, a box or a polygon.",
)
def geosearchstore(ctx: Session, argv: list[bytes]) -> Reply:
    search = Search(ctx, argv[2], True, False)
    search.target = argv[1]
    search.parse_options(Arguments(argv, 3))
    search.check_option_conflicts(argv[0])
    return search.execute(ctx)


@command(
    "GEORADIUS",
    "key longitude:double latitude:double radius:double <M | KM | FT | MI> [WITHCOORD] [WITHDIST]"
    " [WITHHASH] [COUNT count [ANY]] [ASC | DESC] [STORE key | STOREDIST key]",
    group=GEO,
    flags=WRITE | DENYOOM,
    key_flags=(RO | ACCESS, OW | UPDATE),
    memory=Memory.BUILDS,
    since="3.2.0",
    complexity=_SEARCH_COMPLEXITY,
    summary="Find members within a radius of a coordinate, and optionally store the result.",
)
def georadius(ctx: Session, argv: list[bytes]) -> Reply:
    return _around_point(ctx, argv, True)


@command(
    "GEORADIUS_RO",
    "key longitude:double latitude:double radius:double <M | KM | FT | MI> [WITHCOORD] [WITHDIST]"
    " [WITHHASH] [COUNT count [ANY]] [ASC | DESC]",
    group=GEO,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="3.2.10",
    complexity=_SEARCH_COMPLEXITY,
    summary="Find members within a radius of a coordinate (read-only).",
)
def georadius_ro(ctx: Session, argv: list[bytes]) -> Reply:
    return _around_point(ctx, argv, False)


def _around_point(ctx: Session, argv: list[bytes], may_store: bool) -> Reply:
    search = Search(ctx, argv[1], False, may_store)
    search.shape.center = point(argv[2], argv[3])
    arguments = Arguments(argv, 4)
    search.parse_radius(arguments)
    search.parse_options(arguments)
    search.check_option_conflicts(argv[0])
    return search.execute(ctx)


@command(
    "GEORADIUSBYMEMBER",
    "key member radius:double <M | KM | FT | MI> [WITHCOORD] [WITHDIST]"
    " [WITHHASH] [COUNT count [ANY]] [ASC | DESC] [STORE key | STOREDIST key]",
    group=GEO,
    flags=WRITE | DENYOOM,
    key_flags=(RO | ACCESS, OW | UPDATE),
    memory=Memory.BUILDS,
    since="3.2.0",
    complexity=_SEARCH_COMPLEXITY,
    summary="Find members within a radius of another member, and optionally store the result.",
)
def georadiusbymember(ctx: Session, argv: list[bytes]) -> Reply:
    return _around_member(ctx, argv, True)


@command(
    "GEORADIUSBYMEMBER_RO",
    "key member radius:double <M | KM | FT | MI> [WITHCOORD] [WITHDIST]"
    " [WITHHASH] [COUNT count [ANY]] [ASC | DESC]",
    group=GEO,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="3.2.10",
    complexity=_SEARCH_COMPLEXITY,
    summary="Find members within a radius of another member (read-only).",
)
def georadiusbymember_ro(ctx: Session, argv: list[bytes]) -> Reply:
    return _around_member(ctx, argv, False)


def _around_member(ctx: Session, argv: list[bytes], may_store: bool) -> Reply:
    search = Search(ctx, argv[1], False, may_store)
    # Redis ignores the radius and unit if the source key is missing.
    if search.source is not None:
        search.center_on_member(argv[2])
        search.parse_radius(Arguments(argv, 3))
    search.parse_options(Arguments(argv, 5))
    search.check_option_conflicts(argv[0])
    return search.execute(ctx)
