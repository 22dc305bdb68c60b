"""FT.CONFIG: the search directives under their names in RediSearch.

Redis 8 deprecates the command in favor of CONFIG, but client libraries still offer it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import command, container
from redoubt.command_table.memory_use import Memory
from redoubt.commands.administration.configuration import ADMIN_FLAGS, config_set
from redoubt.data.algorithms.glob import Glob
from redoubt.resp.replies import CommandError, MapReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

DIRECTIVES: Final = {
    b"TIMEOUT": "search-timeout",
    b"ON_TIMEOUT": "search-on-timeout",
    b"DEFAULT_DIALECT": "search-default-dialect",
    b"MAXSEARCHRESULTS": "search-max-search-results",
    b"MAXAGGREGATERESULTS": "search-max-aggregate-results",
    b"MINPREFIX": "search-min-prefix",
    b"MAXPREFIXEXPANSIONS": "search-max-prefix-expansions",
    b"MAXEXPANSIONS": "search-max-prefix-expansions",
    b"CURSOR_MAX_IDLE": "search-cursor-max-idle",
}
UNLIMITED_RESULTS: Final = b"%d" % (1 << 31)

container("FT.CONFIG", group="search", since="8.0.0", summary="Read and change the search settings.")


@command(
    "FT.CONFIG GET",
    "option",
    group="search",
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(1)",
    summary="Return the search settings that match a glob pattern.",
)
def ft_config_get(ctx: Session, argv: list[bytes]) -> Reply:
    pattern = Glob(argv[2], ignores_case=True)
    pairs: list[tuple[Reply, Reply]] = [
        (option, ctx.state.config.show(directive).encode())
        for option, directive in DIRECTIVES.items()
        if pattern.matches(option)
    ]
    return MapReply(pairs) if ctx.resp == 3 else [[*pair] for pair in pairs]


@command(
    "FT.CONFIG SET",
    "option value",
    group="search",
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(1)",
    summary="Change a search setting on this node.",
)
def ft_config_set(ctx: Session, argv: list[bytes]) -> Reply:
    directive = DIRECTIVES.get(argv[2].upper())
    if directive is None:
        raise CommandError(b"Invalid option %a: Redoubt has no such setting" % argv[2][:64].decode("latin-1"))
    value = UNLIMITED_RESULTS if directive.endswith("-results") and argv[3] == b"-1" else argv[3]
    return config_set(ctx, [b"CONFIG", b"SET", directive.encode(), value])
