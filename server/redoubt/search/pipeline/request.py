"""The options that all query commands share, and the cache of parsed requests.

Applications send the same request many times with different PARAMS. A `Request` therefore holds only the
position of its parameters. It does not depend on an index, and nothing changes it after parsing.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any, Final

from pyroaring import BitMap

from redoubt.config.config import Config
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search import caches
from redoubt.search.index.corpus_statistics import Statistics
from redoubt.search.operation import Operation, ShardView
from redoubt.search.pipeline.arguments import INTEGER_MAX, Arguments
from redoubt.search.query import Matches, MatchOptions, count_terms, explain, match, parse
from redoubt.search.query.syntax import Everything, has_scored_text

type Parameters = dict[bytes, bytes]

DIALECT_MAX: Final = 4
# Together, these limits keep each cache to a few megabytes.
CACHED_REQUESTS_MAX: Final = 128
CACHED_BYTES_MAX: Final = 1024
_SWITCHES: Final = {b"VERBATIM": "verbatim", b"INORDER": "inorder", b"NOSTOPWORDS": "no_stop_words"}


class Request:
    """A query, and the options that decide which documents match and how they score."""

    def __init__(self, text: bytes) -> None:
        self.text = text
        self.dialect: int | None = None
        self.timeout_ms: int | None = None
        self.match_options: dict[str, Any] = {}
        self.parameter_span = (0, 0)

    def read_shared_option(self, option: bytes, arguments: Arguments) -> None:
        """Read an option that the command itself does not know, or raise CommandError."""
        match option:
            case _ if option in _SWITCHES:
                self.match_options[_SWITCHES[option]] = True
            case b"SLOP":
                slop = arguments.integer(-1)
                self.match_options["slop"] = None if slop < 0 else slop
            case b"INFIELDS":
                self.match_options["infields"] = tuple(arguments.counted().words) or None
            case b"LANGUAGE" | b"SCORER" | b"PAYLOAD":
                self.match_options[option.decode().lower()] = arguments.word()
            case b"DIALECT":
                self.dialect = arguments.integer(1, DIALECT_MAX)
            case b"TIMEOUT":
                self.timeout_ms = arguments.integer()
            case b"PARAMS":
                self._read_parameters(arguments)
            case b"FORMAT":
                arguments.expect(b"STRING")
            case b"EXPANDER":
                self.match_options["expander"] = arguments.expect(b"DEFAULT", b"SBSTEM", b"SYNONYM")
            case b"WITHCOUNT" | b"WITHOUTCOUNT":
                pass  # The total is always exact, which satisfies both options.
            case _:
                raise arguments.unknown()

    def _read_parameters(self, arguments: Arguments) -> None:
        if self.parameter_span != (0, 0):
            raise CommandError(b"Multiple PARAMS are not allowed. Parameters can be defined only once")
        count = len(arguments.counted(INTEGER_MAX).words)
        if count % 2 or not count:
            raise CommandError(b"Parameters must be specified in PARAM VALUE pairs")
        self.parameter_span = (arguments.position - count, arguments.position)

    def parameters(self, argv: list[bytes]) -> Parameters:
        """Return the parameters of one call."""
        parameters: Parameters = {}
        for position in range(*self.parameter_span, 2):
            if argv[position] in parameters:
                raise CommandError(b"Duplicate parameter `%b`" % argv[position])
            parameters[argv[position]] = argv[position + 1]
        return parameters

    def dialect_on(self, view: ShardView) -> int:
        """Return the request's dialect, or else the server's default."""
        return self.dialect or view.config.search_default_dialect

    def options_on(self, view: ShardView, parameters: Parameters) -> MatchOptions:
        """Combine the request's options with the server's limits."""
        return MatchOptions(
            parameters,
            prefix_length_min=view.config.search_min_prefix,
            expansions_max=view.config.search_max_prefix_expansions,
            statistics=view.statistics,
            **self.match_options,
        )

    def match(self, view: ShardView, parameters: Parameters, allowed: BitMap | None) -> Work[Matches]:
        """Find the allowed documents that match the query."""
        query = parse(self.text, self.dialect_on(view))
        return match(view.index, query, self.options_on(view, parameters), allowed)

    def has_scored_text(self, config: Config) -> bool:
        """Return whether the scores depend on the statistics of the corpus. Raise CommandError if invalid."""
        query = parse(self.text, self.dialect or config.search_default_dialect)
        return has_scored_text(query.root) and not (query.knn and isinstance(query.root, Everything))

    def count_terms(self, view: ShardView, parameters: Parameters) -> Work[Statistics]:
        query = parse(self.text, self.dialect_on(view))
        return count_terms(view.index, query, self.options_on(view, parameters), view.allowed)

    def explain(self, view: ShardView, parameters: Parameters) -> bytes:
        """Describe how the query was parsed."""
        query = parse(self.text, self.dialect_on(view))
        return explain(view.index, query, self.options_on(view, parameters))


class QueryOperation(Operation):
    """An operation that runs a `Request`."""

    request: Request
    parameters: Parameters
    uses_scores = True

    def scores_text(self, config: Config) -> bool:
        return self.uses_scores and self.request.has_scored_text(config)

    def count_terms(self, view: ShardView) -> Work[Statistics]:
        return self.request.count_terms(view, self.parameters)


def escaped(name: bytes) -> bytes:
    """Return a field name as a query must spell it."""
    return re.sub(rb"[^\w\x80-\xff]", rb"\\\g<0>", name)


class RequestCache[R: Request]:
    """The recent requests of one command, by their arguments without the parameters."""

    def __init__(self, parse_request: Callable[[list[bytes]], R]) -> None:
        self._parse = parse_request
        self._requests: dict[tuple[bytes, ...], R] = {}
        caches.register(self._requests.__len__, self._requests.clear)

    def get(self, argv: list[bytes]) -> R:
        """Return the parsed request, or raise CommandError."""
        start, end = span = _likely_parameter_span(argv)
        key = (*argv[:start], *argv[end:])
        request = self._requests.get(key)
        if request is not None and request.parameter_span == span:
            return request
        request = self._parse(argv)
        if request.parameter_span == span and len(key) + sum(map(len, key)) <= CACHED_BYTES_MAX:
            if len(self._requests) >= CACHED_REQUESTS_MAX:
                del self._requests[next(iter(self._requests))]
            self._requests[key] = request
        return request


def _likely_parameter_span(argv: list[bytes]) -> tuple[int, int]:
    """Guess where the parameters are. The guess is wrong if PARAMS is the value of another option."""
    try:
        start = argv.index(b"PARAMS" if b"PARAMS" in argv else b"params") + 2
        end = start + int(argv[start - 1])
    except ValueError, IndexError:
        return (0, 0)
    return (start, end) if start < end <= len(argv) else (0, 0)
