"""All rows by family, and the data commands that have no row."""

from __future__ import annotations

from typing import Final

from bench.support.command_rows import (
    arrays,
    bitmaps,
    bloom,
    geo,
    hashes,
    hyperloglog,
    json_documents,
    keys,
    lists,
    pubsub,
    scripts,
    sets,
    sorted_sets,
    streams,
    strings,
    transactions,
)

FAMILIES: Final = {
    "strings": strings.ROWS,
    "bitmaps": bitmaps.ROWS,
    "hashes": hashes.ROWS,
    "lists": lists.ROWS,
    "sets": sets.ROWS,
    "sorted-sets": sorted_sets.ROWS,
    "streams": streams.ROWS,
    "arrays": arrays.ROWS,
    "hyperloglog": hyperloglog.ROWS,
    "geo": geo.ROWS,
    "keys": keys.ROWS,
    "transactions": transactions.ROWS,
    "scripts": scripts.ROWS,
    "pubsub": pubsub.ROWS,
}
# The reference servers lack the commands of these rows, so the rows have their own benchmarks.
MODULE_ROWS: Final = [*json_documents.ROWS, *bloom.ROWS]

# Every other group of the command table holds data commands, including any group that is added later.
ADMINISTRATIVE_GROUPS: Final = ("cluster", "connection", "server")
# The data or write commands that need no row, by reason. HELP subcommands need no row either.
UNMEASURED: Final = {
    "waits for another server or for the disk": "migrate wait waitaof",
    "belongs to vector sets, whose inserts and searches `bench.vectors` measures": (
        "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vload vrandmember vrange vrem vsetattr vsim"
    ),
    "belongs to search, which no reference server has, and whose queries `bench.search` measures": (
        "ft._aliasaddifnx ft._aliasdelifx ft._alterifnx ft._createifnx ft._dropifx ft._dropindexifx ft._dump "
        "ft._list ft._restore ft.aggregate ft.aliasadd ft.aliasdel ft.aliasupdate ft.alter ft.config|get "
        "ft.config|set ft.create ft.cursor|del ft.cursor|read ft.dictadd ft.dictdel ft.dictdump ft.drop "
        "ft.dropindex ft.explain ft.explaincli ft.get ft.hybrid ft.info ft.mget ft.profile ft.search "
        "ft.spellcheck ft.sugadd ft.sugdel ft.sugget ft.suglen ft.syndump ft.synupdate ft.tagvals"
    ),
    "runs the same code as RESTORE": "restore-asking",
    "only schedules a background deletion in Redis, and is missing in Valkey": "trimslots",
    "is for debugging": "pfdebug pfselftest script|debug json.debug|memory bf.debug",
    "needs a script that does not end": "script|kill function|kill",
    "is for administrators": (
        "script|flush function|delete function|flush function|dump function|restore function|list "
        "function|stats flushall flushdb swapdb bf.scandump bf.loadchunk"
    ),
}
