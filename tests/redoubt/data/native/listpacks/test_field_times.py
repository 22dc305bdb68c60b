"""The expiry times beside a listpack, compared with a dict and with the Python twin."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings import listpack
from redoubt.data.native.listpacks import field_times
from tests.redoubt.twins import twin_of

FIELDS = st.sampled_from([b"", b"a", b"b", b"1", b"-5000", b"x" * 64, b"y" * 9000])
DUES = st.sampled_from([0, 1, 2, 2**63 - 1, *(256**size + step for size in range(1, 8) for step in (-1, 0))])


def pack_of(fields):
    """Each value equals a field name, and must not be taken for one."""
    return listpack.build([word for field in fields for word in (field, b"a")])


@given(st.dictionaries(FIELDS, DUES), st.lists(st.tuples(st.lists(FIELDS), st.none() | DUES), max_size=5))
def test_the_times_follow_their_fields(model, steps):
    pack, times = pack_of(model), field_times.times_of(list(model.values()))
    for names, due_ms in steps:
        if due_ms is None:
            pack, times = field_times.without_fields(pack, times, names)
            model = {field: old_ms for field, old_ms in model.items() if field not in names}
        else:
            times = field_times.with_due(pack, times, names, due_ms)
            model |= {name: due_ms for name in names if name in model}
        assert (pack, times) == (pack_of(model), twin_of(field_times).times_of(list(model.values())))
        assert field_times.due_times(times) == twin_of(field_times).due_times(times)
        assert field_times.earliest_of(times) == min(filter(None, model.values()), default=0)
        for name in (*model, *names):
            assert field_times.due_of(pack, times, name) == model.get(name, 0)


@given(st.dictionaries(FIELDS, DUES, min_size=1))
def test_the_triples_of_redis_are_ordered_by_time(model):
    ordered = sorted(model, key=lambda field: (not model[field], model[field]))
    triples = listpack.build([word for field in ordered for word in (field, b"a", b"%d" % model[field])])
    assert field_times.joined(pack_of(model), field_times.times_of(list(model.values()))) == triples
    times = field_times.times_of([model[field] for field in ordered])
    assert field_times.separated(triples) == (pack_of(ordered), times)


@pytest.mark.parametrize("words", [b"", b"f v", b"f v -1", b"f v soon", b"f v 1 g"])
def test_invalid_triples_are_refused(words):
    assert field_times.separated(listpack.build(words.split())) is None


@given(st.integers(6, 20), st.integers(0, 255))
def test_a_damaged_listpack_stays_within_its_bounds(position, byte):
    damaged = bytearray(listpack.build(b"f v 1 g w 2".split()))
    damaged[position] = byte
    pack, times = bytes(damaged), field_times.times_of([5, 6, 7])
    parts = field_times.separated(pack)
    assert parts is None or len(parts[0]) < len(pack)
    with suppress(IndexError):
        assert len(field_times.without_fields(pack, times, [b"w"])[0]) <= len(pack)


def test_fields_that_expire_together_take_one_byte_each():
    assert len(field_times.times_of([1_790_000_000_000] * 100 + [0] * 50)) == len(field_times.NO_TIMES) + 100
