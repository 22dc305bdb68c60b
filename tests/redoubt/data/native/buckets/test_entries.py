"""The entries of a bucket: the packed kernel and its Python twin behave the same."""

from __future__ import annotations

import itertools
import sys
from types import ModuleType, SimpleNamespace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.data.encodings import listpack
from redoubt.data.native.buckets import entries
from redoubt.data.native.buckets.miniatures import Miniatures
from redoubt.data.native.buckets.ranks import CACHES, RANK_RECENCY, READS, TOUCHES, WRITES
from redoubt.data.native.memory.object_sizes import size_of_length
from redoubt.data.native.text.glob_match import Matcher
from redoubt.data.types.hash import Hash
from redoubt.data.types.inline import from_inline, inlined
from redoubt.data.types.value import size_of
from tests.redoubt.data.native.buckets.test_policy import NOW_MS, policy_of
from tests.redoubt.twins import needs_kernels, twin_of

KEYS = st.sampled_from([b"", b"a", b"b", b"key:1", b"key:2", b"key:3", b"x" * 255, b"y" * 256, b"z" * 9000])
OBJECT = object()
VALUES = st.one_of(
    st.binary(max_size=12),
    st.sampled_from([b"v" * 255, b"v" * 256, b"v" * 480, OBJECT, 0, -1, 2**63 - 1, -(2**63), 2**63]),
    st.integers(-(2**70), 2**70),
    st.floats(allow_nan=False),
)
NUMBERS = st.integers(0, 2**48)
TIMES = st.sampled_from([0, 1, 2, 2**48, 2**63 - 1])
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("set"), KEYS, VALUES),
        st.tuples(st.sampled_from(["pop", "evict"]), KEYS, st.none()),
        st.tuples(st.just("increase"), KEYS, st.integers(-(2**63), 2**63 - 1)),
        st.tuples(st.sampled_from(["expire", "persist"]), KEYS, NUMBERS),
        st.tuples(st.sampled_from(["count", "forget"]), KEYS, st.integers(0, 2**24)),
        st.tuples(st.sampled_from(["copy", "clear", "adopt"]), st.just(b""), st.none()),
        st.tuples(st.just("expect"), st.just(b""), st.integers(0, 128)),
        st.tuples(st.just("divide"), st.just(b""), st.integers(0, 3)),
        st.tuples(
            st.just("put"),
            KEYS,
            st.tuples(VALUES, st.none() | TIMES, st.sampled_from([0, WRITES, WRITES | TOUCHES])),
        ),
        st.tuples(
            st.sampled_from(["fetch", "probe"]),
            KEYS,
            st.tuples(TIMES, st.sampled_from([0, READS, TOUCHES, READS | TOUCHES, WRITES])),
        ),
        st.tuples(st.just("discard"), KEYS, st.none()),
        st.tuples(st.just("set_expiry"), KEYS, TIMES),
    ),
    max_size=60,
)


class Side:
    """One implementation, used as `redoubt.data.storage.hash_table` uses it."""

    def __init__(self, form: ModuleType, rank: int = RANK_RECENCY, is_volatile: bool = False) -> None:
        self.form = form
        self.values: Any = form.Entries()
        self.policy = policy_of(rank)
        self.policy.is_volatile = is_volatile
        self.pool = form.VictimPool(self.policy, 3)
        self.pool.reuse_bonus_ms = 20_000
        self.miniatures = Miniatures(self.policy, 0.7, 16)
        self.miniatures.set_limits([1e9] * CACHES, 0.0)

    def access(self, effects: int) -> Any:
        return self.form.Access(self.policy, self.miniatures, 3, effects, lambda _: 8) if effects else None

    def evict(self) -> object:
        """Take a candidate of the previous round, and examine the bucket again."""
        pool = self.pool
        key = pool.take()
        taken = None if key is None else (key, pool.database, pool.confirm(self.values, key))
        return taken, pool.examine([self], 3, 0, 1, 2), len(pool), pool.key_bytes()

    @property
    def expiries(self) -> Any:
        return self.values.numbers(self.form.EXPIRIES)

    @property
    def counters(self) -> Any:
        return self.values.numbers(self.form.STAMPS)

    def operate(self, step: str, key: bytes, argument: Any) -> object:
        """Run one of the functions that a keyspace uses."""
        form, values = self.form, self.values
        if step in ("fetch", "probe"):
            found = getattr(form, step)(values, key, argument[0], self.access(argument[1]))
            return "expired" if found is form.EXPIRED else found
        if step == "set_expiry":
            return form.set_expiry(values, key, argument) if key in values else None
        before = values.get(key)
        if step == "discard":
            old = form.discard(values, key, self.access(READS))
        else:
            old = form.put(values, key, *argument[:2], self.access(argument[2]))
        if isinstance(old, tuple):  # the implementations embed different values
            assert old[0] is before
            return old[1]
        if isinstance(before, bytes):
            assert old >> 1 == (len(before) if len(before) <= form.SHORT_MAX else size_of_length(len(before)))
        return None if old is None else old & 1

    def do(self, step: str, key: bytes, argument: Any) -> object:
        values = self.values
        self.policy.now_ms += 9000
        if step in ("put", "fetch", "probe", "discard", "set_expiry"):
            return self.operate(step, key, argument)
        if step == "set":
            values[key] = argument
        elif step == "pop":
            return self.expiries.pop(key, 0), self.counters.pop(key, 0), values.pop(key, None)
        elif step == "divide":
            return self.divide(argument)
        elif step == "evict":
            return self.evict()
        elif step == "adopt":
            return self.form.adopt_keys(values, self.access(READS))
        elif step == "expect":
            values.expect(argument)
        elif step == "copy":
            return self.copy()
        elif step == "clear":
            self.expiries.clear()
        elif key not in values:
            return None
        elif step == "increase":
            return values.increase(key, argument)
        elif step == "expire":
            self.expiries[key] = argument
        elif step == "persist":
            return self.expiries.pop(key, -1)
        elif step == "count":
            self.counters[key] = argument
        elif step == "forget":
            return self.counters.pop(key, -1)
        return None

    def divide(self, own: int) -> object:
        """Split the bucket, record both halves, and merge the halves again."""
        other = Side(self.form)
        self.values.divide(other.values, 3, own)
        halves = self.content(), other.content()
        self.values.absorb(other.values)
        assert len(other.values) == 0
        return halves

    def copy(self) -> object:
        """Return the content of a copy, made as a snapshot makes it."""
        other = Side(self.form)
        other.values = self.values.shallow_copy()
        return other.content()

    def content(self) -> object:
        values = self.values
        assert list(values) == [key for key, _ in values.items()]
        assert [values.key_at(place) for place in range(len(values))] == list(values)
        assert all(key in values and values[key] == values.get(key) == value for key, value in values.items())
        return (
            [(key, type(value), value) for key, value in values.items()],
            sorted(self.expiries.items()),
            sorted(self.counters.items()),
            (len(values), len(self.expiries), len(self.counters)),
            [self.expiries.get(key, -1) for key in values],
            [self.form.expiry_of(values, key) for key in [*values, b"absent"]],
            (values.number_count(self.form.EXPIRIES), values.number_count(self.form.STAMPS)),
            [self.form.stamp_of(values, key) for key in values],
            self.form.used_since(values, self.policy, NOW_MS + 30_000),
            (self.miniatures.take_misses(), self.miniatures.count),
            values.objects().count(OBJECT),
            self.form.move_entries(values).count(OBJECT),
        )


@settings(max_examples=300)
@given(STEPS, st.integers(1, 4), st.booleans())
def test_the_kernel_matches_its_twin(
    steps: list[tuple[str, bytes, Any]], rank: int, is_volatile: bool
) -> None:
    sides = [Side(form, rank, is_volatile) for form in (twin_of(entries), entries)]
    for step in steps:
        said = [side.do(*step) for side in sides]
        assert said[0] == said[1], step
        assert sides[0].content() == sides[1].content(), step


def test_a_bucket_keeps_the_order_of_insertion() -> None:
    values: Any = entries.Entries()
    for number in range(100):
        values[b"key:%d" % number] = b"value:%d" % number
    assert (values.key_at(0), values.key_at(1), values.key_at(99)) == (b"key:0", b"key:1", b"key:99")
    assert values.get(b"key:70") == b"value:70"
    assert values.get(b"key:100") is None
    with pytest.raises(KeyError):
        del values[b"key:100"]


@pytest.mark.skipif(not entries.IS_PACKED, reason="the twin has no packed buffer")
def test_a_room_takes_16_mib_of_entries_and_keeps_them_when_it_refuses_more() -> None:
    values: Any = entries.Entries()
    with pytest.raises(MemoryError):
        for number in range(33_000):
            values[b"%0255d" % number] = b"%255d" % number
    assert len(values) > 30_000
    assert list(values.items()) == [(b"%0255d" % number, b"%255d" % number) for number in range(len(values))]


@pytest.mark.skipif(not entries.IS_PACKED, reason="the twin has no packed buffer")
def test_a_bucket_shrinks_when_a_quarter_of_its_buffer_is_unused() -> None:
    values: Any = entries.Entries()
    for number in range(64):
        values[b"key:%02d" % number] = b"v" * 100
    overhead = values.overhead_bytes()
    for number in range(63):
        del values[b"key:%02d" % number]
        assert values.overhead_bytes() <= overhead + 512
        assert values.__sizeof__() <= values.overhead_bytes() + 113 * len(values) * 1.25 + 128


def test_objects_live_as_long_as_their_entries() -> None:
    class Value:
        gone = 0

        def __del__(self) -> None:
            Value.gone += 1

    values: Any = entries.Entries()
    for number in range(5):
        values[b"%d" % number] = Value()
    del values[b"0"]
    values[b"1"] = b"short"
    half: Any = entries.Entries()
    values.divide(half, 1, 1)
    assert Value.gone == 2
    held = half.get(half.key_at(0)) if len(half) else None
    del values, half
    assert Value.gone == (4 if isinstance(held, Value) else 5)


@needs_kernels
@pytest.mark.parametrize("size", [1, 50, 256])
def test_both_pools_choose_the_same_victims_over_many_rounds(size: int) -> None:
    results = []
    for module in (entries, twin_of(entries)):
        policy = policy_of(RANK_RECENCY)
        buckets = [SimpleNamespace(values=module.Entries()) for _ in range(50)]
        pool, access = module.VictimPool(policy, size), module.Access(policy, None, 0, WRITES, len)
        taken = []
        for number in range(2000):
            policy.now_ms += 3
            module.put(buckets[number % 50].values, b"%d" % number, b"v", None, access)
            if number > 400:
                pool.examine(buckets, 0, number, 31, 20 if number % 9 == 0 else 0)
                taken.append(key := pool.take() or b"0")
                module.discard(buckets[int(key) % 50].values, key)
        results.append(taken)
    assert results[0] == results[1]


@needs_kernels
@given(
    st.lists(st.tuples(KEYS, st.sampled_from([0, 1, 230, 239, 240, 241, 242, 300, 4082, 4083])), max_size=10)
)
def test_a_hash_reads_back_the_same_whether_it_is_stored_inline_or_as_an_object(
    sizes: list[tuple[bytes, int]],
) -> None:
    stored = []
    for module in (entries, twin_of(entries)):
        module.set_inline_codec(inlined, from_inline)
        values: Any = module.Entries()
        for key, size in sizes:
            module.put(values, key, Hash(listpack.build([b"f", b"v" * size])), len(values) + size & 1, None)
        stored.append([(key, value.packed) for key, value in values.shallow_copy().items()])
    assert stored[0] == stored[1]


@needs_kernels
@settings(max_examples=60)
@given(
    st.sampled_from([0, 1, 64, 300]),
    st.just(0) | st.integers(0, 2**32 - 1),
    st.sampled_from([0, 1, 10, 64, 1000]),
    st.sampled_from([None, b"*1*", b"2?"]),
)
def test_both_forms_scan_the_same_keys(size: int, first: int, count: int, pattern: bytes | None) -> None:
    matcher = None if pattern is None else Matcher(pattern, False)
    results = []
    for module in (entries, twin_of(entries)):
        values: Any = module.Entries()
        for number in range(size):
            values[b"%d" % number + b"k" * (300 if number % 9 == 0 else 0)] = number
        scanned: list[bytes] = []
        listed: list[bytes] = []
        step = module.scan_entries(values, first, count, matcher, scanned)
        module.append_keys(values, matcher, listed)
        indexes = [module.bucket_in(list(range(count + 1)), key) for key in values]
        results.append((step, scanned, listed, indexes))
    assert results[0] == results[1]


@given(st.dictionaries(KEYS, st.integers(0, 2)), st.integers(1, 5))
def test_a_fingerprint_and_a_time_lead_back_to_the_key(dues, bucket_count):
    buckets = [SimpleNamespace(values=entries.Entries()) for _ in range(bucket_count)]
    for key, due_ms in dues.items():
        entries.put(entries.bucket_in(buckets, key).values, key, b"", due_ms, None)
    for key, due_ms in dues.items():
        fingerprint = entries.fingerprint_of(key)
        assert fingerprint == twin_of(entries).fingerprint_of(key)
        assert entries.expiring_keys(buckets, fingerprint, 1) == [key] * (due_ms == 1)


def test_a_scan_step_never_ends_between_keys_with_the_same_position() -> None:
    seen: dict[int, bytes] = {}
    for key in map(b"%d".__mod__, itertools.count()):  # About 80,000 keys contain such a pair.
        if (other := seen.setdefault(hash(key) & 0xFFFFFFFF, key)) != key:
            break
    values: Any = entries.Entries()
    for name in (key, b"a", b"b", other, b"c"):
        values[name] = 0
    steps: list[list[bytes]] = []
    position = 0
    while position or not steps:
        steps.append([])
        position, _ = entries.scan_entries(values, position, 1, None, steps[-1])
    assert sorted(map(sorted, steps)) == [sorted([key, other]), [b"a"], [b"b"], [b"c"]]


def test_the_caller_frees_a_long_string_and_the_bucket_frees_a_shorter_one() -> None:
    values: Any = entries.Entries()
    text = bytes(entries.MEASURED_MAX + 1)
    references = sys.getrefcount(text)
    assert entries.put(values, b"k", text, None, None) is None
    assert entries.put(values, b"k", text[1:], 5, None) == (text, 0)
    assert entries.discard(values, b"k") == 2 * size_of_length(entries.MEASURED_MAX) + 1
    assert sys.getrefcount(text) == references


@pytest.mark.skipif(not entries.IS_PACKED, reason="the twin has no packed buffer")
def test_a_ttl_on_a_tenth_of_the_keys_takes_less_than_the_30_bytes_per_key_of_valkey():
    growth_bytes = changed = 0
    for count in range(40, 120):
        values, keys = entries.Entries(), [b"key:%011d" % at for at in range(count)]
        for key in keys:
            values[key] = b"v" * 20
        growth_bytes -= sys.getsizeof(values)
        for key in keys[::10]:
            entries.set_expiry(values, key, NOW_MS)
            changed += 1
        growth_bytes += sys.getsizeof(values)
    assert growth_bytes / changed < 30


@given(st.dictionaries(st.binary(max_size=300), st.sampled_from([b"", b"v" * 20, b"v" * 3000]), max_size=20))
def test_the_sizes_of_the_entries_are_in_the_order_of_their_keys(pairs: dict[bytes, bytes]) -> None:
    for form in (entries, twin_of(entries)):
        values = form.Entries()
        for key, value in pairs.items():
            values[key] = value
        found = {values.key_at(at): size for at, size in enumerate(form.entry_sizes(values, size_of))}
        assert found == {key: len(key) + size_of(value) for key, value in pairs.items()}


@given(st.lists(st.binary(max_size=2) | st.just(b"x" * 300)), st.booleans(), st.lists(st.integers(0, 3)))
def test_new_keys_are_added_up_to_the_first_duplicate(words, has_values, dues):
    def outcome(module):
        buckets = [SimpleNamespace(values=module.Entries()) for _ in range(3)]
        return module.put_new(buckets, words, has_values, dues), [
            [(key, value, module.expiry_of(bucket.values, key)) for key, value in bucket.values.items()]
            for bucket in buckets
        ]

    assert outcome(entries) == outcome(twin_of(entries))
