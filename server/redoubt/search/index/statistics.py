"""The counts and sizes that FT.INFO reports for an index.

The names are those of Redis. Each size is that of the structure that does the same job in Redoubt.
"""

from __future__ import annotations

from typing import Final

from redoubt.search.index.field_index import FieldIndex
from redoubt.search.index.key_table import KeyTable
from redoubt.search.index.text_index import Corpus
from redoubt.search.schema import FieldType

_MEGABYTE: Final = 1 << 20


def statistics_of(
    table: KeyTable, corpus: Corpus, fields: list[FieldIndex], total_bytes: int
) -> dict[str, int | float]:
    """Return the values by their names in FT.INFO."""
    records = corpus.lexicon.record_count + sum(field.record_count() for field in fields)
    vector_bytes = sum(each.size_bytes() for each in fields if each.field.type is FieldType.VECTOR)
    position_bytes = sum(column.size_bytes for column in corpus.sequences)
    sort_bytes = sum(field.sort_bytes() for field in fields)
    inverted_bytes = total_bytes - table.size_bytes() - vector_bytes - position_bytes - sort_bytes
    return {
        "num_docs": len(table.ids),
        "max_doc_id": len(table.keys),
        "num_terms": corpus.lexicon.word_count,
        "num_records": records,
        "inverted_sz_mb": inverted_bytes / _MEGABYTE,
        "vector_index_sz_mb": vector_bytes / _MEGABYTE,
        "offset_vectors_sz_mb": position_bytes / _MEGABYTE,
        "doc_table_size_mb": table.keys.size_bytes / _MEGABYTE,
        "sortable_values_size_mb": sort_bytes / _MEGABYTE,
        "key_table_size_mb": (table.size_bytes() - table.keys.size_bytes) / _MEGABYTE,
        "total_index_memory_sz_mb": total_bytes / _MEGABYTE,
        "records_per_doc_avg": _ratio(records, len(table.ids)),
        "bytes_per_record_avg": _ratio(inverted_bytes, records),
        "offsets_per_term_avg": _ratio(corpus.position_count, records),
        "offset_bits_per_record_avg": _ratio(8 * position_bytes, corpus.position_count),
    }


def _ratio(total: int, count: int) -> float:
    return total / count if count else 0.0
