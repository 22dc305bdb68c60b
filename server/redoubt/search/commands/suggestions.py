"""Autocomplete: FT.SUGADD, FT.SUGGET, FT.SUGDEL and FT.SUGLEN.

A suggestion dictionary is an ordinary key. It needs neither an index nor the search libraries.
"""

from __future__ import annotations

from array import array
from math import isnan
from typing import TYPE_CHECKING

from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_MODULE
from redoubt.command_table.declare import ACCESS, DELETE, DENYOOM, READONLY, RO, RW, UPDATE, WRITE, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments, number
from redoubt.commands.lookup import WRONG_TYPE, read
from redoubt.data.types.suggestions import Suggestion, Suggestions
from redoubt.data.types.value import Value
from redoubt.resp.replies import CommandError, Reply
from redoubt.search.commands.definitions import SEARCH
from redoubt.search.languages import shown
from redoubt.search.loader import service_of

if TYPE_CHECKING:
    from redoubt.data.work import Work
    from redoubt.state.server import Session


@command(
    "FT.SUGADD",
    "key string score [INCR] [PAYLOAD payload]",
    group=SEARCH,
    flags=WRITE | DENYOOM,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="8.0.0",
    complexity="O(log N) for N suggestions",
    summary="Add a string to an autocomplete dictionary.",
)
def ft_sugadd(ctx: Session, argv: list[bytes]) -> Reply:
    key, string = argv[1:3]
    if not string or b"\0" in string:
        raise CommandError(b"ERR a suggestion must not be empty or contain a zero byte")
    suggestions = _checked(ctx.db.lookup(key, ctx.now_ms))
    old = suggestions.get(string) or Suggestion(string, 0.0, b"")
    base, payload = 0.0, old.payload
    arguments = Arguments(argv, 4)
    while arguments.has_more():
        if arguments.skip(b"INCR"):
            base = old.score
        elif arguments.skip(b"PAYLOAD"):
            payload = arguments.word()
        else:
            raise CommandError(b"Unknown argument `%b`" % shown(arguments.word()))
    # Redis keeps the score in single precision.
    (score,) = array("f", [base + number(argv[3], b"ERR invalid score")])
    if isnan(score):
        raise CommandError(b"ERR resulting score is not a number (NaN)")
    if not suggestions.count():
        ctx.db.set(key, suggestions)
    size_before = ctx.db.begin_change(key, suggestions)
    suggestions.replace(string, Suggestion(string, score, payload))
    ctx.db.end_change(suggestions, size_before)
    ctx.notify(EVENT_MODULE, b"ft.sugadd", key)
    return suggestions.count()


@command(
    "FT.SUGDEL",
    "key string",
    group=SEARCH,
    flags=WRITE,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(log N) for N suggestions",
    summary="Remove a string from an autocomplete dictionary.",
)
def ft_sugdel(ctx: Session, argv: list[bytes]) -> Reply:
    _, key, string = argv
    suggestions = _checked(ctx.db.lookup(key, ctx.now_ms))
    if suggestions.get(string) is None:
        return 0
    size_before = ctx.db.begin_change(key, suggestions)
    suggestions.replace(string, None)
    ctx.db.end_change(suggestions, size_before)
    ctx.notify(EVENT_MODULE, b"ft.sugdel", key)
    if not suggestions.count():
        ctx.db.delete(key)
        ctx.notify(EVENT_GENERIC, b"del", key)
    return 1


@command(
    "FT.SUGLEN",
    "key",
    group=SEARCH,
    flags=READONLY,
    key_flags=RO,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(1)",
    summary="Return the number of strings in an autocomplete dictionary.",
)
def ft_suglen(ctx: Session, argv: list[bytes]) -> Reply:
    return _checked(read(ctx, argv[1])).count()


@command(
    "FT.SUGGET",
    "key prefix [FUZZY] [WITHSCORES] [WITHPAYLOADS] [MAX max]",
    group=SEARCH,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(M) for M strings with the prefix",
    summary="Return the best completions of a prefix.",
)
def ft_sugget(ctx: Session, argv: list[bytes]) -> Reply:
    from redoubt.search.vocabulary.completion import Completion

    completion = Completion(argv)
    value = read(ctx, argv[1])

    def work() -> Work[Reply]:
        reply = yield from completion.reply(_checked(value))
        if value is not None and ctx.db.get(argv[1]) is not value:
            raise CommandError(b"TRYAGAIN The key was deleted or moved while FT.SUGGET ran")
        return reply

    return service_of(ctx.state).respond(ctx, work())


def _checked(value: Value | None) -> Suggestions:
    """Return the dictionary, which is new and empty for a missing key."""
    if value is None or isinstance(value, Suggestions):
        return value or Suggestions()
    raise CommandError(WRONG_TYPE)
