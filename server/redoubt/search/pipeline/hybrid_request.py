"""Parse the arguments of FT.HYBRID.

The VSIM clause is translated to a KNN or VECTOR_RANGE query, so both sides run like the query of FT.SEARCH.

Reference: https://redis.io/docs/latest/commands/ft.hybrid/
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from redoubt.resp.replies import CommandError
from redoubt.search.pipeline.arguments import Arguments
from redoubt.search.pipeline.cursors import CursorOptions
from redoubt.search.pipeline.plan import SORTED_ROWS_DEFAULT, Plan
from redoubt.search.pipeline.request import Request, escaped

# The names of the vector and of the distance in the translated query.
VECTOR: Final = b"vector"
DISTANCE: Final = b"__hybrid_distance"
NEIGHBORS_DEFAULT: Final = 10


@dataclass(slots=True)
class Fusion:
    """The COMBINE clause. `weights` is None for reciprocal rank fusion (RRF)."""

    window: int = 20
    constant: float = 60.0
    weights: list[float] | None = None

    def share(self, side: int, rank: int, score: float) -> float:
        """Return what one side adds to the score of a document. Ranks count from 1."""
        return 1 / (self.constant + rank) if self.weights is None else self.weights[side] * score


class HybridRequest(Request):
    """A parsed FT.HYBRID. The inherited query is that of the SEARCH clause."""

    def __init__(self, argv: list[bytes]) -> None:
        arguments = Arguments(argv, 2, b"FT.HYBRID")
        arguments.accept(b"2")  # Redis 8.8 can announce the number of queries.
        arguments.expect(b"SEARCH")
        super().__init__(arguments.word())
        self.dialect = 2
        self.score_names: dict[bytes, bytes] = {}  # YIELD_SCORE_AS, by the keyword of its clause.
        while (option := arguments.expect(b"SCORER", b"YIELD_SCORE_AS", b"VSIM")) != b"VSIM":
            if option == b"SCORER":
                self.read_shared_option(option, arguments)
            else:
                self.score_names[b"SEARCH"] = arguments.word()
        self.vector_field = arguments.property()
        self.vector = arguments.word()
        self.vector_filter: bytes | None = None
        self.neighbor_count = NEIGHBORS_DEFAULT
        self.radius: float | None = None
        self._attributes = [b"$YIELD_DISTANCE_AS: " + DISTANCE]
        self._read_vector_options(arguments)
        self.fusion = Fusion()
        self.plan = Plan()
        self.cursor: CursorOptions | None = None
        while arguments:
            self._read_option(arguments.keyword(), arguments)
        self._close_plan()

    def windows(self) -> tuple[int, int]:
        """Return the number of documents that the SEARCH and the VSIM side contribute."""
        window = self.fusion.window
        return window, min(window, self.neighbor_count) if self.radius is None else window

    def vector_query(self) -> bytes:
        """Return the VSIM clause without its filter, in the query syntax."""
        field, attributes = escaped(self.vector_field), b"; ".join(self._attributes)
        if self.radius is None:
            return b"*=>[KNN %d @%b $%b]=>{%b}" % (self.windows()[1], field, VECTOR, attributes)
        return b"@%b:[VECTOR_RANGE %a $%b]=>{%b}" % (field, self.radius, VECTOR, attributes)

    def _read_vector_options(self, arguments: Arguments) -> None:
        if method := arguments.accept(b"KNN", b"RANGE"):
            self._read_method(method, arguments.counted())
        while option := arguments.accept(b"YIELD_SCORE_AS", *[b"FILTER"] * (self.vector_filter is None)):
            if option == b"YIELD_SCORE_AS":
                self.score_names[b"VSIM"] = arguments.word()
                continue
            has_count = bool(arguments) and arguments.words[arguments.position].isdigit()
            own = arguments.counted() if has_count else Arguments([arguments.word()])
            self.vector_filter = own.word()
            own.end()

    def _read_method(self, method: bytes, own: Arguments) -> None:
        required, optional = (b"K", b"EF_RUNTIME") if method == b"KNN" else (b"RADIUS", b"EPSILON")
        if required not in [word.upper() for word in own.words[::2]]:
            raise own.error(b"Missing required argument " + required)
        while own:
            match own.expect(required, optional, b"YIELD_SCORE_AS"):
                case b"K":
                    self.neighbor_count = own.integer(1)
                case b"RADIUS":
                    self.radius = own.number(0)
                case b"EF_RUNTIME":
                    self._attributes.append(b"$EF_RUNTIME: %d" % own.integer(1))
                case b"EPSILON":
                    self._attributes.append(b"$EPSILON: %a" % own.number(0))
                case _:
                    self.score_names[b"VSIM"] = own.word()

    def _read_option(self, option: bytes, arguments: Arguments) -> None:
        match option:
            case b"COMBINE":
                self._read_fusion(arguments.expect(b"RRF", b"LINEAR"), arguments.counted())
                if arguments.accept(b"YIELD_SCORE_AS"):
                    self.score_names[b"COMBINE"] = arguments.word()
            case b"WITHCURSOR":
                self.cursor = CursorOptions().updated(arguments)
            case b"NOSORT":
                pass  # The option permits any order, and the fusion leaves the rows sorted by score.
            case b"PARAMS" | b"TIMEOUT" | b"FORMAT":
                self.read_shared_option(option, arguments)
            case _ if not self.plan.read_option(option, arguments):
                raise arguments.unknown()

    def _read_fusion(self, method: bytes, own: Arguments) -> None:
        weights = {b"ALPHA": 0.3, b"BETA": 0.7} if method == b"LINEAR" else {}
        while own:
            match own.expect(*(weights or [b"CONSTANT"]), b"WINDOW", b"YIELD_SCORE_AS"):
                case b"CONSTANT":
                    self.fusion.constant = own.number(0)
                case b"WINDOW":
                    self.fusion.window = own.integer(1)
                case b"YIELD_SCORE_AS":
                    self.score_names[b"COMBINE"] = own.word()
                case weight:
                    weights[weight] = own.number()
        self.fusion.weights = list(weights.values()) or None

    def _close_plan(self) -> None:
        if self.cursor is not None and self.plan.has_steps():
            raise CommandError(b"WITHCURSOR returns both sides unmerged, and allows no step other than LOAD")
        arrangement = self.plan.arrangement()
        if arrangement.count is None:
            arrangement.count = SORTED_ROWS_DEFAULT
        self.plan.close()
