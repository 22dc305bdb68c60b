"""INFO keysizes: the distribution of string lengths and collection sizes, in powers of two.

Redis updates these histograms in every write. Redoubt computes them on request, so that writes pay nothing.
The histograms of a small dataset are exact. Those of a larger dataset are estimated from a sample of fixed
size, and can miss rare sizes. Importing this module registers the section.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.data.types.string import text_length
from redoubt.data.types.value import Structure, Value, type_name
from redoubt.reports import info
from redoubt.reports.key_sample import sample_keys

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.reports.info import Fields
    from redoubt.state.server import ServerState

# The keys that one request examines, shared among the databases. They take about a millisecond.
SAMPLED_KEYS: Final = 1000
SAMPLED_KEYS_PER_DATABASE_MIN: Final = 32
NAMES: Final = {
    b"string": "strings_sizes",
    b"list": "lists_items",
    b"set": "sets_items",
    b"zset": "zsets_items",
    b"hash": "hashes_items",
}
UNITS: Final = ("", "K", "M", "G", "T")


def key_sizes(state: ServerState) -> Fields:
    """Return one histogram for each database and type that has keys."""
    total = sum([len(keyspace) for keyspace in state.keyspaces])
    fields: Fields = []
    for keyspace in state.keyspaces:
        if len(keyspace):
            budget = max(SAMPLED_KEYS * len(keyspace) // total, SAMPLED_KEYS_PER_DATABASE_MIN)
            fields += _histograms(keyspace, sample_keys(keyspace, budget))
    return fields


def _histograms(keyspace: Keyspace, sample: list[tuple[bytes, float]]) -> Fields:
    weights: dict[bytes, dict[int, float]] = {kind: {} for kind in NAMES}
    for key, weight in sample:
        value = keyspace.get(key)
        if value is not None and type_name(value) in weights:
            by_bits, bits = weights[type_name(value)], _length(value).bit_length()
            by_bits[bits] = by_bits.get(bits, 0.0) + weight
    scale = len(keyspace) / max(sum([weight for _, weight in sample]), 1.0)
    fields: Fields = []
    for kind, by_bits in weights.items():
        if by_bits:
            bins = [f"{_label(bits)}={max(round(by_bits[bits] * scale), 1)}" for bits in sorted(by_bits)]
            fields.append((f"db{keyspace.database}_distrib_{NAMES[kind]}", ",".join(bins)))
    return fields


def _length(value: Value) -> int:
    return value.count() if isinstance(value, Structure) else text_length(value)


def _label(bits: int) -> str:
    """Name a bin by its smallest length, such as 512 or 4K."""
    return f"{1 << (bits - 1) % 10}{UNITS[(bits - 1) // 10]}" if bits else "0"


info.register("keysizes", key_sizes)
