"""Hashes with field TTLs in every form, stored in a keyspace and compared with a dict."""

from __future__ import annotations

from random import Random

import pytest

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.native.buckets import entries
from redoubt.data.native.sorted_sets.score_index import ScoreIndex
from redoubt.data.storage.limits import Limits
from redoubt.data.types import field_order
from redoubt.data.types.element_table import ElementTable
from redoubt.data.types.hash import Hash
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.rdb.payload import dump
from redoubt.persist.value_types.registry import READERS
from tests.effort import effort
from tests.redoubt.twins import load_source

NOW_MS = 1000
DUES = [1, 999, 999, 1000, 1001, 70_000, 2**48 - 1]


def reloaded(value):
    source = RdbSource("")
    source.feed(dump(value))
    source.gather()
    return READERS[source.byte()].begin().read(source)


def check(value, texts, dues):
    timed = sorted((due_ms, field) for field, due_ms in dues.items() if due_ms)
    expired = {field for due_ms, field in timed if due_ms < NOW_MS}
    assert dict(value.pairs()) == texts
    assert {field: value.due_ms(field) for field in texts} == dues
    assert value.next_due_ms() == (timed[0][0] if timed else 0)
    found = value.timed_fields(0, 3) + value.timed_fields(3, 9999)
    assert sorted(found) == timed and [one[0] for one in found] == [one[0] for one in timed]
    assert (value.hidden_count(NOW_MS), set(value.expired_fields(NOW_MS, 9999))) == (len(expired), expired)
    assert set(value.fields(NOW_MS)) == dict(value.pairs(NOW_MS)).keys() == texts.keys() - expired


@pytest.mark.parametrize("seed", range(effort(test=1, proof=30)))
@pytest.mark.parametrize(("names", "length"), [(8, 40), (110, 64), (8, 500), (24, 300), (1500, 9)])
def test_a_hash_with_ttls_matches_a_dict(names, length, seed):
    random, db, texts, dues = Random(seed), Keyspace(0, Random(0), False), {b"kept": b""}, {b"kept": 0}
    db.set(b"key", Hash())
    for step in range(120):
        value, action = db.get(b"key"), random.random() if step else 0
        fields = [b"field:%d" % random.randrange(names) for _ in range(1 + names // 8)]
        size_before = db.begin_change(b"key", value)
        if action < 0.4:
            new = {
                field: random.randbytes(random.randint(length // 2, length)) for field in [b"kept", *fields]
            }
            value.put_all([word for pair in new.items() for word in pair], Limits())
            texts, dues = texts | new, dict.fromkeys(new, 0) | dues
        elif action < 0.8:
            changed = dict.fromkeys([field for field in fields if field in texts], random.choice([0, *DUES]))
            value.set_all_due(list(changed), max(changed.values(), default=0))
            dues |= changed
        else:
            assert value.remove_all(fields) == len(texts.keys() & fields)
            for field in texts.keys() & fields:
                del texts[field], dues[field]
        db.end_change(value, size_before)
        assert db.value_bytes == db.get(b"key").size_bytes()
        if step % 24 == 23:
            for each in (db.get(b"key"), value.copy(), reloaded(value)):
                check(each, texts, dues)


def test_fields_with_the_same_time_and_fingerprint_each_have_a_rank():
    """A real collision needs a million fields, so every field has the same fingerprint here."""
    module, table, order = load_source(field_order), ElementTable(), ScoreIndex()
    module._fingerprint_of = lambda _: b"equal"
    module.expiring_keys = lambda buckets, _, due_ms: [
        key for key in buckets[0].values if entries.expiry_of(buckets[0].values, key) == due_ms
    ]
    for field, due_ms in [(b"a", 7), (b"b", 7), (b"c", 7), (b"d", 7), (b"b", 5), (b"c", 0)]:
        table.put(field, b"")
        module.reorder(order, field, table.exchange_due(field, due_ms), due_ms)
    found = module.timed_fields(order, table, 0, 2) + module.timed_fields(order, table, 2, 9)
    assert found == [(5, b"b"), (7, b"a"), (7, b"d")]
