"""FT.TAGVALS, FT.SPELLCHECK, FT.GET, FT.MGET, custom dictionaries and synonyms.

Dictionaries and synonyms are catalog records, so they reach every shard. A query expands its synonyms when it
runs. A new synonym therefore needs no scan, and also applies to existing documents.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.command_table.declare import DENYOOM, READONLY, WRITE, command
from redoubt.command_table.memory_use import Memory
from redoubt.resp.replies import OK, CommandError, FlatMap, Reply, SetReply
from redoubt.search.commands.definitions import SEARCH, needs_catalog
from redoubt.search.languages import lowered
from redoubt.search.loader import service_of
from redoubt.search.service import operations
from redoubt.search.service.catalog import DICTIONARY, SYNONYMS
from redoubt.search.service.permissions import require_dictionary

if TYPE_CHECKING:
    from redoubt.search.operation import Operation
    from redoubt.search.service.service import SearchService
    from redoubt.state.server import Session


@command(
    "FT.TAGVALS",
    "index field",
    group=SEARCH,
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) for N tags",
    summary="Return the distinct values of a TAG field.",
)
def ft_tagvals(ctx: Session, argv: list[bytes]) -> Reply:
    return _run(ctx, argv)


@command(
    "FT.SPELLCHECK",
    "index query [option [option ...]]",
    group=SEARCH,
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) for N similar words",
    summary="Suggest corrections for the terms of a query.",
)
def ft_spellcheck(ctx: Session, argv: list[bytes]) -> Reply:
    return _run(ctx, argv)


@command(
    "FT.DICTADD",
    "dict term [term ...]",
    group=SEARCH,
    flags=WRITE | DENYOOM,
    memory=Memory.STORES,
    since="8.0.0",
    complexity="O(N) for N terms",
    summary="Add terms to a spelling dictionary.",
)
@needs_catalog
def ft_dictadd(ctx: Session, argv: list[bytes]) -> Reply:
    require_dictionary(ctx, argv[1], is_write=True)
    service = service_of(ctx.state)
    known = service.catalog.members(ctx.database, DICTIONARY, argv[1])
    terms = [term for term in dict.fromkeys(argv[2:]) if term and term not in known]
    return service.change(
        ctx, [service.record(ctx, DICTIONARY, argv[1], (), term) for term in terms], len(terms)
    )


@command(
    "FT.DICTDEL",
    "dict term [term ...]",
    group=SEARCH,
    flags=WRITE,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) for N terms",
    summary="Remove terms from a spelling dictionary.",
)
@needs_catalog
def ft_dictdel(ctx: Session, argv: list[bytes]) -> Reply:
    require_dictionary(ctx, argv[1], is_write=True)
    service = service_of(ctx.state)
    known = service.catalog.members(ctx.database, DICTIONARY, argv[1])
    tombstones = [known[term].tombstone() for term in dict.fromkeys(argv[2:]) if term in known]
    return service.change(ctx, tombstones, len(tombstones))


@command(
    "FT.DICTDUMP",
    "dict",
    group=SEARCH,
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N log N) for N terms",
    summary="Return the terms of a spelling dictionary.",
)
@needs_catalog
def ft_dictdump(ctx: Session, argv: list[bytes]) -> Reply:
    require_dictionary(ctx, argv[1])
    service = service_of(ctx.state)
    return SetReply(sorted(service.catalog.members(ctx.database, DICTIONARY, argv[1])))


@command(
    "FT.SYNUPDATE",
    "index group [SKIPINITIALSCAN] term [term ...]",
    group=SEARCH,
    flags=WRITE | DENYOOM,
    memory=Memory.STORES,
    since="8.0.0",
    complexity="O(N) for N synonyms of the index",
    summary="Add terms to a synonym group.",
)
@needs_catalog
def ft_synupdate(ctx: Session, argv: list[bytes]) -> Reply:
    service = service_of(ctx.state)
    name, group = service.open(ctx, argv[1], is_write=True).name, argv[2]
    if not (added := argv[4:] if argv[3].upper() == b"SKIPINITIALSCAN" else argv[3:]):
        raise CommandError(b"ERR FT.SYNUPDATE needs at least one term")
    old = service.catalog.get(ctx.database, SYNONYMS, name, group)
    terms = dict.fromkeys([*(old.words or () if old else ()), *map(lowered, added)])
    return service.change(ctx, [service.record(ctx, SYNONYMS, name, terms, group)], OK)


@command(
    "FT.SYNDUMP",
    "index",
    group=SEARCH,
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) for N synonyms",
    summary="Return each synonym with its groups.",
)
@needs_catalog
def ft_syndump(ctx: Session, argv: list[bytes]) -> Reply:
    service = service_of(ctx.state)
    entries: list[Reply] = []
    for term, groups in service.open(ctx, argv[1]).index.synonyms.items():
        entries += [term, list(groups)]
    return FlatMap(entries)


@command(
    "FT.GET",
    "index document",
    group=SEARCH,
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) for N fields",
    summary="Return the fields of an indexed document.",
)
def ft_get(ctx: Session, argv: list[bytes]) -> Reply:
    return _run(ctx, argv)


@command(
    "FT.MGET",
    "index document [document ...]",
    group=SEARCH,
    flags=READONLY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) for N fields",
    summary="Return the fields of several indexed documents.",
)
def ft_mget(ctx: Session, argv: list[bytes]) -> Reply:
    return _run(ctx, argv)


def _run(ctx: Session, argv: list[bytes]) -> Reply:
    service = service_of(ctx.state)
    return service.run(ctx, operations.build(argv, service), argv)


@operations.register(b"FT.GET", b"FT.MGET")
def _contents(argv: list[bytes], service: SearchService) -> Operation:
    from redoubt.search.vocabulary.contents import Contents

    return Contents(argv)


@operations.register(b"FT.TAGVALS")
def _tag_values(argv: list[bytes], service: SearchService) -> Operation:
    from redoubt.search.vocabulary.tag_values import TagValues

    return TagValues(argv)


@operations.register(b"FT.SPELLCHECK")
def _spell_check(argv: list[bytes], service: SearchService) -> Operation:
    from redoubt.search.vocabulary.spelling import SpellCheck

    return SpellCheck(argv, service.catalog, service.state.config.search_default_dialect)
