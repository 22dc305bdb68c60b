"""Create, describe and drop indexes: FT.CREATE, FT.ALTER, FT.DROPINDEX, FT.INFO, FT._LIST and the aliases.

A Redis master replicates these commands in conditional forms, such as FT._CREATEIFNX. Those forms succeed
without a change where the plain command fails. Redis 8 also puts an underscore before each name, which
`redoubt.command_table.renaming` removes.

Reference: the search commands of Redis 8.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import DENYOOM, ORIGINALS, READONLY, WRITE, Handler, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import SYNTAX_ERROR
from redoubt.resp.replies import OK, CommandError, Reply, SetReply
from redoubt.search.loader import service_of
from redoubt.search.service import operations, report  # noqa: F401 - registers INFO fields

if TYPE_CHECKING:
    from redoubt.search.operation import Operation
    from redoubt.search.service.editor import Editor
    from redoubt.search.service.service import SearchService
    from redoubt.state.server import Session

SEARCH: Final = "search"
CONDITIONAL_FORMS: Final = {
    "FT._CREATEIFNX": "FT.CREATE",
    "FT._ALTERIFNX": "FT.ALTER",
    "FT._DROPINDEXIFX": "FT.DROPINDEX",
    "FT._DROPIFX": "FT.DROP",
    "FT._ALIASADDIFNX": "FT.ALIASADD",
    "FT._ALIASDELIFX": "FT.ALIASDEL",
}


def needs_catalog(handler: Handler) -> Handler:
    """Make a handler wait until a master that has just started or joined has the cluster's definitions."""

    def run(ctx: Session, argv: list[bytes]) -> Reply:
        return service_of(ctx.state).with_catalog(ctx, partial(handler, ctx, argv))

    return run


@command(
    "FT.CREATE",
    "index [option [option ...]] SCHEMA field [field ...]",
    group=SEARCH,
    flags=WRITE | DENYOOM,
    memory=Memory.STORES,
    since="8.0.0",
    complexity="O(N) for N existing keys, in the background",
    summary="Create an index over hashes or JSON documents.",
    arity=-3,
)
@needs_catalog
def ft_create(ctx: Session, argv: list[bytes]) -> Reply:
    return _editor(ctx, argv).create(argv[1], argv[2:])


@command(
    "FT.ALTER",
    "index SCHEMA ADD field [field ...]",
    group=SEARCH,
    flags=WRITE | DENYOOM,
    memory=Memory.STORES,
    since="8.0.0",
    complexity="O(N) for N existing keys, in the background",
    summary="Add fields to an index, and rebuild the index.",
    arity=-5,
)
@needs_catalog
def ft_alter(ctx: Session, argv: list[bytes]) -> Reply:
    if argv[2].upper() == b"SKIPINITIALSCAN":
        if not ctx.is_master_link or len(argv) < 6:
            raise CommandError(b"ERR SKIPINITIALSCAN is not supported, because FT.ALTER rebuilds the index")
        argv = [*argv[:2], *argv[3:]]  # a replica of Redis must get the fields, even with a scan
    if argv[2].upper() != b"SCHEMA":
        raise CommandError(b"ALTER must be followed by SCHEMA")
    if argv[3].upper() != b"ADD":
        raise CommandError(b"Unknown action passed to ALTER SCHEMA")
    return _editor(ctx, argv).alter(argv[1], argv[4:])


@command(
    "FT.DROPINDEX",
    "index [DD]",
    group=SEARCH,
    flags=WRITE,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(1), or O(N) for N documents with DD",
    summary="Drop an index. With DD, also delete its documents.",
)
@needs_catalog
def ft_dropindex(ctx: Session, argv: list[bytes]) -> Reply:
    return _editor(ctx, argv).drop(argv[1], deletes_documents=_has_option(ctx, argv, b"DD"))


@command(
    "FT.DROP",
    "index [KEEPDOCS]",
    group=SEARCH,
    flags=WRITE,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) for N documents, or O(1) with KEEPDOCS",
    summary="Drop an index and delete its documents. Deprecated: use FT.DROPINDEX.",
    categories=(SEARCH, "dangerous"),
)
@needs_catalog
def ft_drop(ctx: Session, argv: list[bytes]) -> Reply:
    return _editor(ctx, argv).drop(argv[1], deletes_documents=not _has_option(ctx, argv, b"KEEPDOCS"))


@command(
    "FT.INFO",
    "index",
    group=SEARCH,
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) for N fields",
    summary="Return the definition, the size and the backfill progress of an index.",
)
def ft_info(ctx: Session, argv: list[bytes]) -> Reply:
    service = service_of(ctx.state)
    return service.run(ctx, operations.build(argv, service), argv)


@command(
    "FT._LIST",
    group=SEARCH,
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) for N indexes",
    summary="List the indexes of the selected database.",
)
def ft_list(ctx: Session, argv: list[bytes]) -> Reply:
    if not (ctx.state.search.is_active or ctx.state.config.is_cluster_mode):
        return SetReply([])
    return service_of(ctx.state).with_catalog(ctx, lambda: SetReply([*_editor(ctx, argv).index_names()]))


@command(
    "FT.ALIASADD",
    "alias index",
    group=SEARCH,
    flags=WRITE | DENYOOM,
    memory=Memory.STORES,
    since="8.0.0",
    complexity="O(1)",
    summary="Give an index a further name.",
)
@needs_catalog
def ft_aliasadd(ctx: Session, argv: list[bytes]) -> Reply:
    return _editor(ctx, argv).set_alias(argv[1], argv[2], replaces=False)


@command(
    "FT.ALIASUPDATE",
    "alias index",
    group=SEARCH,
    flags=WRITE | DENYOOM,
    memory=Memory.STORES,
    since="8.0.0",
    complexity="O(1)",
    summary="Create an alias, or point an existing alias at another index.",
)
@needs_catalog
def ft_aliasupdate(ctx: Session, argv: list[bytes]) -> Reply:
    return _editor(ctx, argv).set_alias(argv[1], argv[2], replaces=True)


@command(
    "FT.ALIASDEL",
    "alias",
    group=SEARCH,
    flags=WRITE,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(1)",
    summary="Delete an alias.",
)
@needs_catalog
def ft_aliasdel(ctx: Session, argv: list[bytes]) -> Reply:
    return _editor(ctx, argv).delete_alias(argv[1])


@command(
    "FT._DUMP",
    group=SEARCH,
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) for N definitions and terms",
    summary="Return all index definitions, aliases, synonyms and dictionaries, for the tools (internal).",
    categories=(SEARCH, "dangerous"),
)
def ft_dump(ctx: Session, argv: list[bytes]) -> Reply:
    return _editor(ctx, argv).dump() if ctx.state.search.is_active else b""


@command(
    "FT._RESTORE",
    "records",
    group=SEARCH,
    flags=WRITE,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) for N definitions and terms",
    summary="Set or delete definitions in the format of FT._DUMP, for the tools (internal).",
    categories=(SEARCH, "dangerous"),
)
def ft_restore(ctx: Session, argv: list[bytes]) -> Reply:
    return _editor(ctx, argv).restore(argv[1]) if argv[1] else OK


@operations.register(b"FT.INFO")
def _build_description(argv: list[bytes], service: SearchService) -> Operation:
    from redoubt.search.service.description import Description

    return Description(service, argv[1])


@operations.register(b"FT.DROPINDEX")
def _build_deletion(argv: list[bytes], service: SearchService) -> Operation:
    from redoubt.search.service.deletion import Deletion

    return Deletion(service, argv[1])


def _editor(ctx: Session, argv: list[bytes]) -> Editor:
    from redoubt.search.service.editor import Editor

    is_conditional = argv[0].upper().decode() in CONDITIONAL_FORMS
    return Editor(service_of(ctx.state), ctx, is_conditional)


def _has_option(ctx: Session, argv: list[bytes], option: bytes) -> bool:
    # redis-py sends an empty word instead of no option. Redis has internal options for its replicas.
    words = [word.upper() for word in argv[2:] if word]
    if words not in ([], [option]) and not ctx.is_master_link:
        raise CommandError(SYNTAX_ERROR)
    return option in words


def _declare_conditional_form(name: str, plain_name: str) -> None:
    plain = ORIGINALS[plain_name.lower().encode()]
    command(
        name,
        plain.documentation.usage,
        group=SEARCH,
        flags=plain.flags,
        memory=plain.memory,
        since="8.0.0",
        complexity=plain.documentation.complexity,
        summary=f"Run {plain_name} as a Redis master replicates the command (internal).",
        arity=plain.arity,
        categories=tuple(plain.categories),
    )(plain.run)


for _names in CONDITIONAL_FORMS.items():
    _declare_conditional_form(*_names)
