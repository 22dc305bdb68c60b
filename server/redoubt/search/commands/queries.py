"""Declare the commands that query an index: FT.SEARCH, FT.AGGREGATE, FT.HYBRID and their companions.

`redoubt.search.pipeline` implements the commands, and is imported at first use.

Reference: the "search" commands of Redis 8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import READONLY, command, container
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import integer
from redoubt.resp.replies import OK, CommandError, Reply
from redoubt.search.loader import service_of
from redoubt.search.service import operations

if TYPE_CHECKING:
    from redoubt.search.operation import Operation
    from redoubt.search.service.service import SearchService
    from redoubt.state.server import Session

_PARAMETERS: Final = "[TIMEOUT timeout:integer] [PARAMS nargs:integer name value [name value ...]]"
_DIALECT: Final = "[DIALECT dialect:integer]"
_STEPS: Final = (
    "[LOAD count field [field ...]] "
    "[GROUPBY nargs:integer [property ...] [REDUCE function nargs:integer [arg ...] [AS name]]] "
    "[APPLY expression AS name] [FILTER expression] "
    "[SORTBY nargs:integer property [ASC | DESC] [MAX num:integer]] [LIMIT offset num:integer] "
    "[WITHCURSOR [COUNT count] [MAXIDLE milliseconds]]"
)
_MATCHES: Final = "O(N) where N is the number of matching documents"


@operations.register(
    b"FT.SEARCH", b"FT.AGGREGATE", b"FT.HYBRID", b"FT.PROFILE", b"FT.EXPLAIN", b"FT.EXPLAINCLI"
)
def build_query(argv: list[bytes], service: SearchService) -> Operation:
    """Parse a query command, or raise CommandError."""
    from redoubt.search.pipeline.operations import operation_of

    return operation_of(argv, service.cursors, service.scheduler.clock_us)


@operations.register(operations.COUNT_TERMS, operations.WITH_COUNTS)
def build_round(argv: list[bytes], service: SearchService) -> Operation:
    """Parse another node's request for one round of a query with text scores."""
    from redoubt.search.pipeline.shared_statistics import Counting, Informed

    query = argv[2:] if argv[0] == operations.COUNT_TERMS else argv[3:]
    if len(query) < 3:
        raise CommandError(b"ERR the query is incomplete")
    operation = build_query(query, service)
    return Counting(operation) if argv[0] == operations.COUNT_TERMS else Informed(operation, argv[2])


@operations.register(operations.CURSOR_LISTING, operations.CURSOR_PAGE)
def build_cursor_operation(argv: list[bytes], service: SearchService) -> Operation:
    """Parse another node's request for the keys or the rows of a cursor."""
    from redoubt.search.service.cursor_reads import Listing, Page

    return Listing(argv, service) if argv[0] == operations.CURSOR_LISTING else Page(argv, service)


@command(
    "FT.SEARCH",
    "index:string query [NOCONTENT] [VERBATIM] [NOSTOPWORDS] [WITHSCORES] [EXPLAINSCORE] [WITHPAYLOADS] "
    "[WITHSORTKEYS] [FILTER field min max] [GEOFILTER field longitude latitude radius <M | KM | MI | FT>] "
    "[INKEYS count document [document ...]] [INFIELDS count field [field ...]] "
    "[RETURN count field [field ...]] "
    "[SUMMARIZE [FIELDS count field [field ...]] [FRAGS count] [LEN count] [SEPARATOR separator]] "
    "[HIGHLIGHT [FIELDS count field [field ...]] [TAGS open close]] [SLOP slop:integer] [INORDER] "
    "[LANGUAGE language] [SCORER scorer] [PAYLOAD payload] [SORTBY field [ASC | DESC]] "
    f"[LIMIT offset num:integer] {_PARAMETERS} {_DIALECT}",
    group="search",
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity=_MATCHES,
    summary="Return the documents that match a query.",
)
@command(
    "FT.AGGREGATE",
    f"index:string query [VERBATIM] [ADDSCORES] [SCORER scorer] {_STEPS} {_PARAMETERS} {_DIALECT}",
    group="search",
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity=_MATCHES,
    summary="Group, transform and sort the documents that match a query.",
)
@command(
    "FT.HYBRID",
    "index:string SEARCH query [SCORER scorer] [YIELD_SCORE_AS name] VSIM field vector "
    "[KNN count K k:integer [EF_RUNTIME ef:integer] | RANGE count RADIUS radius [EPSILON epsilon:double]] "
    "[FILTER filter] [YIELD_SCORE_AS name] [COMBINE <RRF | LINEAR> count [option value ...]] "
    f"{_STEPS} {_PARAMETERS}",
    group="search",
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.4.0",
    complexity=_MATCHES,
    summary="Rank documents by a text query and by vector similarity together.",
)
@command(
    "FT.PROFILE",
    "index:string <SEARCH | AGGREGATE | HYBRID> [LIMITED] QUERY query [arg ...]",
    group="search",
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity=_MATCHES,
    summary="Run a query, and report the time that each shard took.",
)
@command(
    "FT.EXPLAIN",
    f"index:string query {_PARAMETERS} {_DIALECT}",
    group="search",
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(1)",
    summary="Show how a query is parsed.",
)
@command(
    "FT.EXPLAINCLI",
    f"index:string query {_PARAMETERS} {_DIALECT}",
    group="search",
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(1)",
    summary="Show how a query is parsed, as an array of lines.",
)
def ft_query(ctx: Session, argv: list[bytes]) -> Reply:
    service = service_of(ctx.state)
    operation = operations.build(argv, service)
    if not operation.has_cursor:
        return service.run(ctx, operation, argv)
    from redoubt.search.service import cursor_reads

    return cursor_reads.aggregate(service, ctx, operation, argv)


container("FT.CURSOR", group="search", since="8.0.0", summary="Read or delete the cursor of an aggregation.")


@command(
    "FT.CURSOR READ",
    "index:string cursor:integer [COUNT count] [MAXIDLE milliseconds]",
    group="search",
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) where N is the number of returned rows",
    summary="Return the next rows of a cursor.",
    tips=("request_policy:special",),
)
def ft_cursor_read(ctx: Session, argv: list[bytes]) -> Reply:
    service = service_of(ctx.state)
    name = service.open(ctx, argv[2]).name
    from redoubt.search.service import cursor_reads

    return cursor_reads.read(service, ctx, name, argv)


@command(
    "FT.CURSOR DEL",
    "index:string cursor:integer",
    group="search",
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) where N is the number of unread rows",
    summary="Delete a cursor.",
    tips=("request_policy:special",),
)
def ft_cursor_del(ctx: Session, argv: list[bytes]) -> Reply:
    service = service_of(ctx.state)
    cursor = service.cursors.find(ctx, service.open(ctx, argv[2]).name, integer(argv[3], b"Bad cursor ID"))
    if cursor is None:
        raise CommandError(b"Cursor does not exist")
    service.cursors.close(cursor)
    return OK
