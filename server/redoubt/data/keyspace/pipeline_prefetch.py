"""Prefetch the keys of a pipeline, or the elements of the one large structure that the pipeline accesses.

The choice is a guess from the first and last commands, before any validation. A wrong guess only costs a
little time. `redoubt.data.native.buckets.prefetch` issues the prefetches.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.native.buckets.prefetch import PREFETCH_MIN_TABLE_KEYS, prefetch_commands
from redoubt.data.native.sorted_sets.score_index import prefetch_members
from redoubt.data.types.sorted_set import SortedSet
from redoubt.data.types.value import ELEMENT_ARGUMENT, Structure

# The usual position of a command's key.
KEY_WORD: Final = 1


def prefetch_pipeline(db: Keyspace, commands: list[list[bytes]], count: int) -> None:
    """Prefetch the memory that the first `count` commands will probably access."""
    first, last = commands[0], commands[count - 1]
    words = min(len(first), len(last))
    if words <= KEY_WORD or first[KEY_WORD] != last[KEY_WORD]:
        if db.key_count >= PREFETCH_MIN_TABLE_KEYS:
            prefetch_commands(db.tables, commands, KEY_WORD)
    elif words > ELEMENT_ARGUMENT:
        value = db.get(first[KEY_WORD])
        if isinstance(value, SortedSet):
            if value.score_index is not None and value.count() >= PREFETCH_MIN_TABLE_KEYS:
                prefetch_members(value.score_index, commands)
        elif isinstance(value, Structure):
            table = value.element_table()
            if table is not None and table.key_count >= PREFETCH_MIN_TABLE_KEYS:
                prefetch_commands([table], commands, ELEMENT_ARGUMENT)
