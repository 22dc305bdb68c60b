"""Hashes in both forms against a plain dict."""

from __future__ import annotations

from random import Random

from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings import listpack
from redoubt.data.storage.limits import Limits
from redoubt.data.storage.sizes import size_of_key
from redoubt.data.types.hash import PACKED_TABLE_BYTES_MAX, PACKED_TABLE_FIELDS_MAX, Hash, is_valid_hash
from redoubt.data.types.inline import from_inline, inlined
from redoubt.data.types.value import size_of

FIELDS = st.one_of(st.integers(0, 12).map(lambda number: b"%d" % number), st.binary(max_size=3))
STEPS = st.lists(
    st.tuples(st.sampled_from(["put", "put", "remove", "unpack"]), FIELDS, st.binary(max_size=6)), max_size=60
)
ENTRIES_MAX = 8


@given(STEPS)
def test_a_hash_is_a_dict_in_either_form(steps: list[tuple[str, bytes, bytes]]) -> None:
    target, model = Hash(), dict[bytes, bytes]()
    for what, field, value in steps:
        if what == "put":
            assert target.put(field, value, ENTRIES_MAX) == (field not in model)
            model[field] = value
        elif what == "remove":
            assert target.remove(field) == (model.pop(field, None) is not None)
        elif len(model) > ENTRIES_MAX // 2:
            target.unpack()
        assert target.count() == len(model)
        assert target.table is not None or target.count() <= ENTRIES_MAX
    assert dict(target.pairs()) == model
    assert sorted(target.fields()) == sorted(model)
    assert {field: target.get(field) for field in model} == model
    assert target.get(b"missing") is None
    clone = target.copy()
    target.put(b"another", b"1", ENTRIES_MAX)
    assert isinstance(clone, Hash) and dict(clone.pairs()) == model


@given(STEPS)
def test_the_size_of_a_table_is_that_of_its_elements(steps: list[tuple[str, bytes, bytes]]) -> None:
    target = Hash()
    target.unpack()
    for what, field, value in steps:
        if what == "put":
            target.put(field, value, 0)
        else:
            target.remove(field)
    assert target.table is not None
    expected = sum(size_of_key(field) + size_of(value) for field, value in target.pairs())
    assert target.table.element_bytes == expected


def test_a_scan_sees_every_field_that_stays_while_the_table_grows_and_shrinks() -> None:
    target = Hash()
    target.unpack()
    staying = [b"stays:%d" % number for number in range(500)]
    for field in staying:
        target.put(field, b"v", 0)
    cursor, seen, turn = 0, set[bytes](), 0
    while True:
        cursor, words = target.scan(cursor, 10)
        seen.update(words[::2])
        if cursor == 0:
            break
        turn += 1
        for number in range(200):
            field = b"goes:%d:%d" % (turn % 4, number)
            if turn % 8 < 4:
                target.put(field, b"v", 0)
            else:
                target.remove(field)
    assert seen >= set(staying)


def test_random_pairs_are_drawn_evenly() -> None:
    for is_table in (False, True):
        target = Hash()
        for number in range(20):
            target.put(b"f%d" % number, b"v%d" % number, 100)
        if is_table:
            target.unpack()
        random, drawn = Random(1), dict[bytes, int]()
        for _ in range(20_000):
            field, value = target.random_pair(random)
            assert value == b"v" + field[1:]
            drawn[field] = drawn.get(field, 0) + 1
        assert len(drawn) == 20
        assert max(drawn.values()) < 1.25 * min(drawn.values())


def test_a_pack_from_outside_must_be_whole_pairs_of_different_fields() -> None:
    assert is_valid_hash(listpack.build([b"f", b"1", b"g", b"1"]))
    assert not is_valid_hash(listpack.build([b"f", b"1", b"g"]))
    assert not is_valid_hash(listpack.build([b"f", b"1", b"f", b"2"]))
    assert not is_valid_hash(listpack.EMPTY)
    assert not is_valid_hash(b"\x00" * 20)


@given(st.lists(st.dictionaries(FIELDS, st.sampled_from([0, 1, 64, 65, 1536, 5000]), min_size=1), max_size=8))
def test_a_long_value_changes_the_encoding_for_good(writes: list[dict[bytes, int]]) -> None:
    target, model, encoding = Hash(), dict[bytes, bytes](), b"listpack"
    for lengths in writes:
        pairs = {field: b"7" * length for field, length in lengths.items()}
        words = [word for pair in pairs.items() for word in pair]
        assert target.put_all(words, Limits()) == len(pairs.keys() - model.keys())
        model |= pairs
        if max(lengths.values()) > 64:
            encoding = b"hashtable"
            assert len(target.packed) <= PACKED_TABLE_BYTES_MAX
        assert not target.is_packed_table or target.count() <= PACKED_TABLE_FIELDS_MAX
        assert target.encoding_name() == target.copy().encoding_name() == encoding
        assert not (form := inlined(target)) or from_inline(*form).encoding_name() == encoding
        assert dict(target.pairs()) == model


def test_a_vector_needs_no_table_even_with_a_ttl() -> None:
    target, vector = Hash(), bytes(1536)
    target.put_all([b"v", vector], Limits())
    assert target.table is None and target.size_bytes() <= len(vector) + 150
    target.set_all_due([b"v"], 5)
    assert target.table is None and (target.get(b"v", 4), target.get(b"v", 6)) == (vector, None)


def test_a_long_value_of_a_small_hash_is_compressed() -> None:
    for bytes_min in (0, 2000):
        target, limits = Hash(), Limits()
        limits.compression.choose("lz4", bytes_min)
        target.put_all([b"url", bytes(100)], limits)
        target.put_all([b"page", bytes(2000)], limits)
        assert target.size_bytes() < 1000 and target.get(b"page") == bytes(2000)
