"""The stream kernel agrees with its Python twin, and stays within a corrupt node."""

from __future__ import annotations

from contextlib import suppress
from types import ModuleType
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings.stream_id import ID_MAX, SEQUENCE_MAX, make_id
from redoubt.data.encodings.stream_node import is_valid_node
from redoubt.data.native.listpacks import stream_ops
from tests.redoubt.twins import needs_kernels, twin_of

PARTS = st.sampled_from([0, 1, 2, 127, 128, 5000, 1 << 40, 1 << 63, SEQUENCE_MAX])
IDS = st.builds(make_id, PARTS, PARTS)
TEXTS = st.one_of(
    st.binary(max_size=4),
    st.integers(-(1 << 64), 1 << 64).map(lambda number: b"%d" % number),
    st.sampled_from([63, 64, 125, 126, 4095, 4096, 16377, 16378]).map(lambda length: b"x" * length),
)
FIELDS = st.sampled_from([[b"a"], [b"a"], [b"b"], [b"7"], [b"07"], [b"a", b"-300"], [b"", b"y" * 70]])
ITEMS = st.tuples(FIELDS, TEXTS).map(lambda pair: [word for field in pair[0] for word in (field, pair[1])])
ENTRIES = st.dictionaries(IDS, ITEMS, min_size=1, max_size=8).map(lambda entries: sorted(entries.items()))
RANGES = st.tuples(IDS, IDS, st.integers(0, 3))
UNLIMITED = 1 << 30


def build(module: ModuleType, entries: list[tuple[int, list[bytes]]]) -> bytes:
    pack: bytes = module.new_node(entries[0][1])
    for entry_id, items in entries[1:]:
        pack = module.with_entry(pack, entries[0][0], entry_id, items, UNLIMITED, 0)
    return pack


def read(
    module: ModuleType, pack: bytes, node_id: int, bounds: tuple[int, int, int], is_reversed: bool
) -> Any:
    ids: list[int] = []
    replies: list[Any] = []
    results = [
        module.read_entries(pack, node_id, *bounds, is_reversed, ids, None),
        module.read_entries(pack, node_id, *bounds, is_reversed, None, replies),
    ]
    return results, ids, replies


@given(
    IDS | st.integers(0, ID_MAX), st.from_regex(rb"[ +x]?[0-9]{0,21}(-[-0-9]{0,21})?", fullmatch=True), PARTS
)
def test_ids_are_formatted_and_parsed_alike(entry_id: int, text: bytes, missing_sequence: int) -> None:
    twin = twin_of(stream_ops)
    assert stream_ops.format_id(entry_id) == twin.format_id(entry_id)
    assert stream_ops.read_id(twin.format_id(entry_id), 0) == entry_id
    assert stream_ops.read_id(text, missing_sequence) == twin.read_id(text, missing_sequence)


@given(ENTRIES, RANGES, RANGES, st.booleans())
def test_nodes_are_written_and_read_alike(
    entries: list[tuple[int, list[bytes]]],
    deleted: tuple[int, int, int],
    bounds: tuple[int, int, int],
    is_reversed: bool,
) -> None:
    twin, node_id = twin_of(stream_ops), entries[0][0]
    pack = build(stream_ops, entries)
    assert pack == build(twin, entries) and is_valid_node(pack, node_id)
    assert read(stream_ops, pack, node_id, (0, ID_MAX, 0), False)[2] == [
        [twin.format_id(entry_id), items] for entry_id, items in entries
    ]
    for removed in (deleted, (0, ID_MAX, 1)):
        expected = twin.without_entries(pack, node_id, *removed)
        pack = stream_ops.without_entries(pack, node_id, *removed)
        assert pack == expected
        assert read(stream_ops, pack, node_id, bounds, is_reversed) == read(
            twin, pack, node_id, bounds, is_reversed
        )
        assert stream_ops.last_node_id(pack, node_id) == twin.last_node_id(pack, node_id) == entries[-1][0]


@given(ENTRIES, st.integers(0, 5), st.integers(0, 9))
def test_a_node_is_full_at_the_same_size(
    entries: list[tuple[int, list[bytes]]], spare_bytes: int, entries_max: int
) -> None:
    pack = build(stream_ops, entries)
    arguments = (pack, entries[0][0], ID_MAX, [b"f", b"v"], len(pack) + spare_bytes, entries_max)
    assert stream_ops.with_entry(*arguments) == twin_of(stream_ops).with_entry(*arguments)


def test_the_counts_of_a_node_can_change_their_encoded_size() -> None:
    entries = [(number, [b"f", b"v"]) for number in range(130)]
    twin, pack = twin_of(stream_ops), build(stream_ops, entries)
    assert pack == build(twin, entries)
    for count in (3, 128):
        arguments = (pack, 0, 1, ID_MAX, count)
        assert stream_ops.without_entries(*arguments) == twin.without_entries(*arguments)


@needs_kernels
def test_a_corrupt_node_is_readable_or_raises_index_error() -> None:
    node = build(stream_ops, [(1, [b"a", b"1"]), (2, [b"b", b"x" * 70]), (5000, [b"a", b"70000"])])
    packs = [node[:length] for length in range(len(node))]
    for byte in (0, 1, 3, 0x7F, 0xBF, 0xDF, 0xEF, 0xF0, 0xF4, 0xFE):
        packs += [node[:at] + bytes([byte]) + node[at + 1 :] for at in range(len(node))]
    readable = 0
    for pack in packs:
        with suppress(IndexError):
            stream_ops.with_entry(pack, 1, 6000, [b"a", b"v"], UNLIMITED, 0)
        with suppress(IndexError):
            stream_ops.without_entries(pack, 1, 0, ID_MAX, 0)
        with suppress(IndexError):
            read(stream_ops, pack, 1, (0, ID_MAX, 0), True)
        with suppress(IndexError):
            read(stream_ops, pack, 1, (0, ID_MAX, 0), False)
            readable += 1
    assert 0 < readable < len(packs)


def test_an_entry_below_an_earlier_deleted_entry_can_be_deleted() -> None:
    """XSETID can lower a stream's last ID below a deleted entry."""
    pack = stream_ops.with_entry(stream_ops.new_node([b"a", b"1"]), 1, 5, [b"a", b"2"], 4096, 0)
    pack = stream_ops.without_entries(pack, 1, 5, 5, 1)
    pack = stream_ops.with_entry(pack, 1, 3, [b"a", b"3"], 4096, 0)
    changed = stream_ops.without_entries(pack, 1, 3, 3, 1)
    assert pack != changed == twin_of(stream_ops).without_entries(pack, 1, 3, 3, 1)
