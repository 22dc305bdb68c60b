"""The index of a large sorted set, compared with a sorted list and with its Python twin."""

from __future__ import annotations

import itertools
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.data.native.sorted_sets import score_index
from redoubt.data.native.sorted_sets.score_index import ScoreIndex, ScoreIndexBuilder
from tests.redoubt.twins import needs_kernels, twin_of

# Few distinct scores and members make ties and repeats common.
SCORES = st.sampled_from([float("-inf"), -1.5, 0.0, 1.0, 2.0, float("inf")])
MEMBERS = st.integers(0, 400).map(lambda number: b"%d" % number)


def filled(entries: list[tuple[float, bytes]]) -> ScoreIndex:
    made = ScoreIndex()
    for score, member in entries:
        made.add(score, member)
    return made


def rows_of(made: ScoreIndex) -> list[int]:
    """Return the lengths of the rows, the last one first."""
    return made.row_lengths()[::-1]


def swapped(entries: list[tuple[float, bytes]]) -> list[tuple[bytes, float]]:
    return [(member, score) for score, member in entries]


@given(st.dictionaries(MEMBERS, SCORES, max_size=60), st.randoms(use_true_random=False))
def test_ranks_and_ranges_match_a_sorted_list(scores: dict[bytes, float], random: Random) -> None:
    entries = [(score, member) for member, score in scores.items()]
    random.shuffle(entries)
    made = filled(entries)
    entries.sort()
    assert made.count == len(entries)
    assert made.pairs(0, len(entries)) == swapped(entries)
    for rank, (score, member) in enumerate(entries):
        assert made.rank_of(score, member) == rank
        assert made.at(rank) == (member, score)
    for score in (-2.0, -1.5, 0.0, 3.0, float("inf")):
        below = sum(other < score for other, _ in entries)
        up_to = sum(other <= score for other, _ in entries)
        assert made.ranks_by_score(score, True, score, True) == (below, up_to)
        assert made.ranks_by_score(score, False, score, False) == (up_to, below)


@pytest.mark.parametrize("seed", range(4))
def test_rows_divide_and_come_together_without_losing_an_entry(seed: int) -> None:
    random = Random(seed)
    made = ScoreIndex()
    model: list[tuple[float, bytes]] = []
    for step in range(6 * score_index.ROW_MAX):
        entry = (float(random.randrange(50)), b"%d" % step)
        made.add(*entry)
        model.append(entry)
    model.sort()
    assert made.pairs(0, made.count) == swapped(model)
    while model:
        if random.random() < 0.9:
            made.remove(*model.pop(random.randrange(len(model))))
        else:
            first = random.randrange(len(model))
            past = min(len(model), first + random.randrange(1, 2 * score_index.ROW_MAX))
            assert made.cut(first, past) == swapped(model[first:past])
            del model[first:past]
        assert all(rows_of(made))
        if model:
            rank = random.randrange(len(model))
            assert made.at(rank) == model[rank][::-1] and made.rank_of(*model[rank]) == rank
        if len(model) % 50 == 0:
            assert made.pairs(0, made.count) == swapped(model)
    assert made.count == 0 and rows_of(made) == []


def test_entries_in_order_are_taken_as_they_are() -> None:
    entries = [(float(number // 3), b"%06d" % number) for number in range(3000)]
    builder = ScoreIndexBuilder()
    builder.extend(swapped(entries[::-1]))
    made = builder.finish()
    assert made.pairs(0, 3000) == swapped(entries)
    assert made.pairs(1500, 1500) == []
    assert [made.rank_of(*entry) for entry in entries[::500]] == list(range(0, 3000, 500))


def test_ascending_inserts_keep_the_rows_full() -> None:
    made = filled([(float(number), b"%d" % number) for number in range(20 * score_index.ROW_MAX)])
    fill = made.count / len(rows_of(made)) / score_index.ROW_MAX
    assert fill > 0.9


@pytest.mark.parametrize("way", ["falling", "rising", "shuffled"])
@pytest.mark.parametrize("count", [1, 2, 511, 512, 513, 1500])
def test_a_bulk_load_equals_single_inserts(way: str, count: int) -> None:
    random = Random(count)
    entries = [(random.choice([0.0, -0.0, 1.5, float("inf")]), b"%d" % number) for number in range(count)]
    if way != "shuffled":
        entries.sort(reverse=way == "falling")
    arriving = ScoreIndexBuilder()
    arriving.extend_flat([item for pair in swapped(entries[:100]) for item in pair])
    arriving.extend([(member, score) for score, member in entries[100:]])
    made, model = arriving.finish(), filled(entries)
    assert made.count == model.count == count
    assert made.pairs(0, count) == model.pairs(0, count)
    assert all(0 < length <= score_index.ROW_MAX for length in rows_of(made))
    assert arriving.duplicate is None
    assert [(score_index.score_of(made, member), member) for _, member in entries] == entries


@pytest.mark.parametrize("is_lowest", [True, False])
def test_a_long_queue_that_is_filled_where_it_is_popped_keeps_its_order_and_its_size(is_lowest: bool) -> None:
    entries = [(float(number), b"%d" % number) for number in range(20 * score_index.ROW_MAX)]
    made = filled(entries)
    size = made.size_bytes()
    outermost = entries if is_lowest else entries[::-1]
    for count in [*range(1, 100), 3 * score_index.ROW_MAX]:
        assert [made.pop(is_lowest) for _ in range(count)] == swapped(outermost[:count])
        for score, member in outermost[:count]:
            made.add(score, member)
    assert made.pairs(0, made.count) == swapped(entries)
    assert made.size_bytes() < 1.1 * size


def random_entry(random: Random, number: int) -> tuple[float, bytes]:
    """Return a unique entry. The kernel stores members of 255 bytes or more as references."""
    score = random.choice([float("-inf"), -0.0, 0.0, 1.5, float("inf"), float(random.randrange(100))])
    return score, (b"%d" % number).ljust(random.choice([0, 0, 0, 254, 255, 256]), b"\xff")


def random_call(random: Random, order: Any, number: int) -> tuple[Any, ...]:
    """Return the name and the arguments of a call that is valid for this order."""
    score, member = random_entry(random, number)
    is_set = random.random() < 0.5
    first = random.randint(0, order.count)
    past = min(order.count, first + random.choice([0, 1, 40, 600]))
    calls = [("add", score, member)] * 4
    calls += [("rank_of", score, member), ("ranks_by_score", 0.0, is_set, score, is_set)]
    calls += [("pairs", first, past), ("score_array", first, past)]
    calls += [("reply", first, past, is_set, random.choice([0, 2, 3]))]
    if first < order.count:
        new_score = score
        member, score = order.at(first)
        calls += [("move", score, new_score, member), ("move", score, score + random.uniform(-2, 2), member)]
        calls += [("at", first), ("remove", score, member), ("rank_of", score, member), ("pop", is_set)]
        calls += [("cut", first, past), ("free_rows", 0)]
    return random.choice(calls)


@needs_kernels
@settings(max_examples=30)
@given(
    st.sampled_from([0, 1, 383, 384, 385, 512, 513, 1024, 1025, 2000]),
    st.sampled_from(["ascending", "add", "descending", "shuffled"]),
    st.randoms(use_true_random=True),
)
def test_the_kernel_and_its_twin_return_the_same(count: int, way: str, random: Random) -> None:
    entries = [random_entry(random, number) for number in range(count)]
    if way in ("ascending", "descending"):
        entries.sort(reverse=way == "descending")
    orders = []
    for module in (score_index, twin_of(score_index)):
        builder = module.ScoreIndexBuilder()
        builder.extend([] if way == "add" else swapped(entries))
        orders.append(builder.finish())
        for entry in entries if way == "add" else []:
            orders[-1].add(*entry)
    kernel, twin = orders
    for number in range(count, count + 80):
        name, *arguments = random_call(random, twin, number)
        assert getattr(kernel, name)(*arguments) == getattr(twin, name)(*arguments), (name, arguments)
        assert kernel.count == twin.count
    assert repr(kernel.pairs(0, kernel.count)) == repr(twin.pairs(0, twin.count))  # repr shows the sign of 0
    for order in orders:
        rows = len(order.row_lengths())
        assert not order.move_rows(0, rows)
        assert [order.free_rows(1) for _ in range(rows)] == [left > 0 for left in reversed(range(rows))]


def scanned(index: ScoreIndex, count: int) -> list[tuple[bytes, float]]:
    cursor, found = score_index.scan_members(index, 0, count)
    while cursor:
        cursor, pairs = score_index.scan_members(index, cursor, count)
        found += pairs
    return found


def check_members(index: ScoreIndex, model: dict[bytes, float]) -> None:
    ordered = sorted(model.items(), key=lambda pair: pair[::-1])
    score_index.prefetch_members(index, [[], [b"missing"], *[[member] for member in model]])
    assert index.pairs(0, len(index)) == ordered
    assert [score_index.rank_of_member(index, member) for member, _ in ordered] == list(range(len(model)))
    assert sorted(scanned(index, 50)) == sorted(ordered)
    assert score_index.rank_of_member(index, b"missing") == -1


@pytest.mark.parametrize(("width", "scores"), [(0, 1), (0, 10_000), (250, 30)])
def test_the_lookup_matches_a_dict_while_the_set_grows_and_shrinks(width: int, scores: int) -> None:
    random, index, model = Random(scores), ScoreIndex(True), dict[bytes, float]()
    for share_added in (0.95, 0.3, 0.9, 0.0):
        for _ in range(4000):
            number, score = random.randrange(4000), float(random.randrange(scores))
            member = (b"%d" % number if number else b"").ljust(width + number % 7, b".")
            if random.random() < share_added:
                assert score_index.put_member(index, member, score) == model.get(member)
                model[member] = score
            elif number % 4 or len(model) < 3:
                assert score_index.discard_member(index, member) == model.pop(member, None)
            else:
                first = random.randrange(len(model) - 2)
                for gone, score in [*index.cut(first, first + 2), index.pop(number % 8 == 0)]:
                    assert model.pop(gone) == score
            assert score_index.score_of(index, member) == model.get(member)
        check_members(index, model)
    assert index.size_bytes() < 20_000


def test_members_with_the_same_hash_stay_apart_in_one_row_and_in_two() -> None:
    seen: dict[int, bytes] = {}
    for one in map(b"%d".__mod__, itertools.count()):  # About 80,000 members contain such a pair.
        if (other := seen.setdefault(hash(one) & 0xFFFFFFFF, one)) != one:
            break
    model = {one: 2001.0, other: 2000.0} | {b"m%d" % at: float(at) for at in range(1500, 0, -1)}
    builder = ScoreIndexBuilder()
    builder.extend(list(model.items()))
    index = builder.finish()
    for score in (2001.0, 0.0, 1999.0):
        model[one] = score
        score_index.put_member(index, one, score)
        check_members(index, model)
    assert sorted(scanned(index, 1)) == sorted(model.items())
    assert score_index.discard_member(index, other) == model.pop(other)
    assert score_index.score_of(index, other) is None
    check_members(index, model)


def test_a_scan_returns_each_lasting_member_once_while_the_lookup_resizes() -> None:
    index, lasting = ScoreIndex(True), [b"%03d" % number for number in range(200)]
    for member in lasting:
        score_index.put_member(index, member, 0.0)
    cursor, found = score_index.scan_members(index, 0, 20)
    while cursor:
        if not index.cut(len(lasting), len(index)):
            for number in range(1500):
                score_index.put_member(index, b"other%d" % number, 1.0)
        cursor, pairs = score_index.scan_members(index, cursor, 20)
        found += pairs
    assert sorted(member for member, score in found if not score) == lasting


@needs_kernels
@pytest.mark.parametrize("length", [12, 64, 200])
def test_a_member_is_stored_once(length: int) -> None:
    index, random = ScoreIndex(True), Random(1)
    for _ in range(5000):
        score_index.put_member(index, random.randbytes(length), random.random())
    assert index.size_bytes() / len(index) < 1.1 * length + 26
