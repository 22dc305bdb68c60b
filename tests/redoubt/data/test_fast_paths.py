"""What small structures become where they lie is what the structures themselves would have become.

Only the compiled server has them there; everywhere else the shorter way must say that it has done nothing.
"""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.algorithms import hyperloglog
from redoubt.data.encodings.integers import parse_integer
from redoubt.data.keyspace import fast_paths
from redoubt.data.keyspace.access_hints import accessed_ms
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.eviction import Evictor
from redoubt.data.keyspace.fast_paths import NOT_HANDLED
from redoubt.data.native.buckets import entries
from redoubt.data.native.probabilistic import hll_ops
from redoubt.data.native.sorted_sets.zadd_outcome import ADDED, SAME, UPDATED
from redoubt.data.storage.limits import Limits
from redoubt.data.types.hash import Hash
from redoubt.data.types.inline import inlined
from redoubt.data.types.list import TextList
from redoubt.data.types.set import MemberSet
from redoubt.data.types.sorted_set import SortedSet
from redoubt.data.types.value import GrowableText, Structure, size_of

KEY = b"key"
TEXTS = st.one_of(
    st.sampled_from(
        [b"", b"a", b"ab", b"x" * 63, b"x" * 64, b"x" * 130, b"x" * 250, b"-0", b"007", b"9" * 19]
    ),
    st.integers(-(2**63), 2**63 - 1).map(lambda number: b"%d" % number),
    st.integers(-300, 300).map(lambda number: b"%d" % number),
    st.binary(max_size=12),
)
SCORES = st.one_of(
    st.integers(-20, 20).map(lambda number: b"%d" % number),
    st.sampled_from(
        [
            b"0.5",
            b"-0.5",
            b"1.25",
            b"0.000001",
            b"0.0000001",
            b"-0",
            b"1e3",
            b"1.50",
            b"inf",
            b"-inf",
            b"+1",
            b"007",
            b"-00",
            b"00.5",
            b".5",
            b"5.",
        ]
    ),
    st.floats(allow_nan=False).map(lambda score: repr(score).encode()),
    st.decimals(-1000, 1000, places=3).map(lambda score: str(score).encode()),
)
LIMITS = Limits()
# What the commands ask for: longer members make a table.
MEMBERS = TEXTS.filter(lambda text: len(text) <= LIMITS.set_bytes)


def keyspace(value: Structure) -> Keyspace:
    made = Keyspace(0, Random(1), False)
    made.set(b"before", b"1")
    made.set(KEY, value)
    made.set(b"behind", b"2")
    return made


def check(db: Keyspace, expected: Structure) -> None:
    """Compare with a structure that was changed by its own methods, and the sums with its size."""
    value = db.get(KEY)
    assert isinstance(value, Structure)
    assert inlined(value) == inlined(expected)
    assert value.encoding_name() == expected.encoding_name()
    assert db.value_bytes == size_of(b"1") + size_of(expected) + size_of(b"2")
    assert db.tables[0] is not None
    assert db.tables[0].content_bytes == db.value_bytes + db.key_bytes
    assert (db.get(b"before"), db.get(b"behind")) == (b"1", b"2")


@given(st.lists(st.tuples(TEXTS, st.booleans(), st.booleans()), max_size=30))
def test_a_list_is_pushed_to_and_popped_from(steps: list[tuple[bytes, bool, bool]]) -> None:
    model = TextList()
    model.push(b"first", True, LIMITS)
    db = keyspace(model.copy())
    for text, is_first, is_push in steps:
        changes = db.changes
        if is_push:
            total = fast_paths.push(db, KEY, text, is_first, LIMITS, 0)
            if total == NOT_HANDLED:
                assert db.changes == changes
                assert not entries.IS_PACKED or size_of(model) + len(text) > 240
                continue
            model.push(text, is_first, LIMITS)
            assert total == model.total
        else:
            found = fast_paths.pop(db, KEY, is_first, 0)
            if found is None:
                assert db.changes == changes
                assert not entries.IS_PACKED or model.total == 1
                continue
            assert found == model.pop(is_first)
        assert db.changes == changes + 1
        check(db, model)


@given(st.lists(st.tuples(TEXTS, TEXTS), max_size=30))
def test_a_hash_gets_fields(pairs: list[tuple[bytes, bytes]]) -> None:
    model = Hash()
    model.put(b"first", b"1", 512)
    db = keyspace(model.copy())
    for name, value in pairs:
        is_new = fast_paths.put_field(db, KEY, name, value, 0)
        if is_new == NOT_HANDLED:
            assert not entries.IS_PACKED or size_of(model) + len(name) + len(value) > 230
            continue
        assert is_new == model.put(name, value, 512)
        assert fast_paths.field(db, KEY, name, 0) == value
        check(db, model)
    assert fast_paths.field(db, KEY, b"no such field", 0) is None


@given(MEMBERS, st.sampled_from([1, 300]), st.lists(st.integers(-(2**63), 2**63 - 1), max_size=8))
def test_a_field_is_increased_only_to_an_integer_that_fits(start, other_length, increments):
    model = Hash()
    model.put_all([b"n", start, b"other", b"x" * other_length], LIMITS)
    db = keyspace(model.copy())
    for increment in [1, -2, *increments]:
        number = parse_integer(model.get(b"n"))
        fits = entries.IS_PACKED and number is not None and -(2**63) <= number + increment < 2**63
        assert fast_paths.increase_field(db, KEY, b"n", increment, 0) == (
            number + increment if fits else None
        )
        if fits:
            model.put_all([b"n", b"%d" % (number + increment)], LIMITS)
        assert fast_paths.increase_field(db, KEY, b"absent", increment, 0) is None
        check(db, model)


@pytest.mark.parametrize("length", [1, 300, 5000])
def test_a_hash_with_an_expired_field_takes_the_general_path(length):
    model = Hash()
    model.put_all([b"n", b"1", b"other", b"x" * length], LIMITS)
    model.set_due(b"n", 1000)
    db = keyspace(model.copy())
    assert fast_paths.hash_length(db, KEY, 999) == 2
    assert fast_paths.field(db, KEY, b"n", 999) == (b"1" if model.inline_kind() else None)
    assert fast_paths.hash_length(db, KEY, 1001) == NOT_HANDLED
    assert fast_paths.field(db, KEY, b"n", 1001) is None
    assert fast_paths.increase_field(db, KEY, b"n", 1, 1001) is None
    check(db, model)


@pytest.mark.parametrize("sparse_bytes_max", [100, 1200])
def test_a_hyperloglog_grows_through_every_representation(sparse_bytes_max):
    model, declined = bytearray(hyperloglog.EMPTY), 0
    db = keyspace(GrowableText(model))
    for number in range(1200):
        argv, changes = [b"PFADD", KEY, b"%d" % (number // 2)], db.changes
        raised = fast_paths.add_to_hyperloglog(db, argv, sparse_bytes_max, 0)
        if raised == NOT_HANDLED:
            assert (db.get(KEY).content(), db.changes) == (model, changes)
            hll_ops.add(model, argv, 2, sparse_bytes_max)
            db.set(KEY, GrowableText(model))
            declined += 1
            continue
        assert raised == hll_ops.add(model, argv, 2, sparse_bytes_max) == db.changes - changes
        assert db.get(KEY).content() == model
        assert db.value_bytes == size_of(b"1") + size_of(db.get(KEY)) + size_of(b"2")
    assert len(model) == hyperloglog.DENSE_BYTES and declined < 20


@pytest.mark.parametrize("text", [b"HYLL", b"x" * 2000, hyperloglog.EMPTY[:-1]], ids=len)
def test_an_invalid_hyperloglog_is_left_alone(text):
    db = keyspace(GrowableText(text))
    assert fast_paths.add_to_hyperloglog(db, [b"PFADD", KEY, b"a"], 3000, 0) == NOT_HANDLED
    assert db.get(KEY).content() == text


@given(st.lists(MEMBERS, min_size=1, max_size=40))
def test_a_set_gets_members(members: list[bytes]) -> None:
    model = MemberSet()
    model.add(members[0], LIMITS)
    db = keyspace(model.copy())
    for member in members:
        changes = db.changes
        is_new = fast_paths.add_member(db, KEY, member, 0)
        if is_new == NOT_HANDLED:  # a wider integer, or a text among integers, changes the form
            assert db.changes == changes
            if entries.IS_PACKED and size_of(model) + len(member) < 240:
                assert model.encoding_name() == b"intset"
            model.add(member, LIMITS)
            db.set(KEY, model.copy())
            continue
        assert is_new == model.add(member, LIMITS)
        assert db.changes == changes + is_new
        check(db, model)


@given(st.lists(st.tuples(SCORES, MEMBERS), max_size=40))
def test_a_sorted_set_gets_scores(pairs: list[tuple[bytes, bytes]]) -> None:
    model = SortedSet()
    model.put(b"first", 1.0, LIMITS)
    db = keyspace(model.copy())
    for text, member in pairs:
        score = float(text)
        before = model.find_score(member)
        changes = db.changes
        outcome = fast_paths.put_score(db, KEY, text, member, 0)
        if outcome == NOT_HANDLED:
            assert db.changes == changes
            model.put(member, score, LIMITS)
            db.set(KEY, model.copy())
            continue
        assert outcome == (ADDED if before is None else SAME if before == score else UPDATED)
        assert db.changes == changes + (outcome != SAME)
        if outcome != SAME:
            model.put(member, score, LIMITS)
        check(db, model)


@given(st.lists(st.tuples(SCORES, MEMBERS), min_size=1, max_size=12), st.booleans())
def test_a_sorted_set_loses_its_outermost_members(pairs: list[tuple[bytes, bytes]], is_lowest: bool) -> None:
    model = SortedSet()
    for text, member in pairs:
        model.put(member, float(text), LIMITS)
    db = keyspace(model.copy())
    while True:
        changes = db.changes
        pair = fast_paths.pop_member(db, KEY, is_lowest, 0)
        if pair is None:
            assert db.changes == changes
            assert not entries.IS_PACKED or model.count() == 1 or size_of(model) > 240
            return
        rank = 0 if is_lowest else model.count() - 1
        assert pair == model.at(rank)
        model.remove_ranks(rank, rank + 1)
        assert db.changes == changes + 1
        check(db, model)


@pytest.mark.skipif(not entries.IS_PACKED, reason="interpreted, no structure lies in its bucket")
def test_common_scores_take_the_fast_path() -> None:
    model = SortedSet()
    model.put(b"first", 1.0, LIMITS)
    db = keyspace(model)
    for text in (b"0", b"17", b"-3", b"1.5", b"-0.25", b"1700000000000", b"99.99", b"000000012345"):
        assert fast_paths.put_score(db, KEY, text, b"second", 0) != NOT_HANDLED
        value = db.get(KEY)
        assert isinstance(value, SortedSet) and value.score_of(b"second") == float(text)


def test_other_values_and_absent_keys_are_left_alone() -> None:
    db = keyspace(MemberSet())
    db.set(KEY, b"a string")
    for key in (KEY, b"absent"):
        changes = db.changes
        assert fast_paths.push(db, key, b"x", True, LIMITS, 0) == NOT_HANDLED
        assert fast_paths.pop(db, key, True, 0) is None
        assert fast_paths.field(db, key, b"x", 0) is None
        assert fast_paths.put_field(db, key, b"x", b"y", 0) == NOT_HANDLED
        assert fast_paths.add_member(db, key, b"x", 0) == NOT_HANDLED
        assert fast_paths.put_score(db, key, b"1", b"x", 0) == NOT_HANDLED
        assert fast_paths.pop_member(db, key, True, 0) is None
        assert db.changes == changes
    assert db.get(KEY) == b"a string"


@pytest.mark.skipif(not entries.IS_PACKED, reason="interpreted, no structure lies in its bucket")
def test_fast_paths_maintain_snapshots_expiry_and_access_times() -> None:
    """Snapshots, expiry and the orders of use are the business of each change, also of the short ones."""
    model = TextList()
    model.push(b"first", True, LIMITS)
    db = keyspace(model)
    db.set_expire(KEY, 1000)
    assert fast_paths.push(db, KEY, b"second", True, LIMITS, 1000) == 2
    assert fast_paths.push(db, KEY, b"third", True, LIMITS, 1001) == NOT_HANDLED
    assert db.get(KEY) is None

    for policy in ("allkeys-lru", "allkeys-lfu", "allkeys-lrm"):
        Evictor([db]).set_policy(0, policy, 10, 1)
        db.set(KEY, model)
        db.clock_ms += 5000
        db.tracking.set_clock(db.clock_ms)
        fast_paths.push(db, KEY, b"second", True, LIMITS, 0)
        bucket = db.bucket_of(KEY)
        assert bucket is not None
        assert accessed_ms(db, bucket, KEY) == db.clock_ms
