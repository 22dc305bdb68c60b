"""The pure rules of an archive: where logs are cut, what the stream says, and which timelines expire."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.backup.archive.cut_points import ALL_SLOTS, Cut, Ledger, Mark
from redoubt.backup.archive.discovery import Master, match
from redoubt.backup.archive.inventory import Timeline
from redoubt.backup.archive.probe import Sample
from redoubt.backup.archive.ranges import covers, gaps, merged, whole_seconds
from redoubt.backup.archive.retention import expired
from redoubt.backup.archive.scanner import CHUNK_BYTES, Scanner
from redoubt.backup.archive.settings import Settings
from redoubt.backup.format.manifest import Manifest
from redoubt.persist.replay.markers import slots_ping, time_ping
from redoubt.resp.replies import encode_command
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.errors import TransferError

ONE, TWO = 0b01, 0b10
REST = ALL_SLOTS & ~ONE


def ledger(*shards):
    found = Ledger()
    for index, marks in enumerate(shards):
        for mark in marks:
            found.add(index, Mark(*mark))
    return found


def test_a_log_is_cut_at_the_first_mark_that_has_every_acknowledged_write():
    found = ledger([(10, 5000, 5099, ALL_SLOTS), (20, 5150, 5199, ALL_SLOTS)])
    assert [found.cuts(time_ms) for time_ms in (5099, 5100, 5200)] == [
        {0: Cut(10, ALL_SLOTS)},
        {0: Cut(20, ALL_SLOTS)},
        None,
    ]


def test_writes_of_unknown_time_make_a_gap():
    found = ledger([(10, 5000, 5100, ALL_SLOTS), (20, 9000, 9100, ALL_SLOTS)])
    assert found.ranges(4500) == [(4500, 5100), (8000, 9100)]


def test_an_idle_stream_has_no_gap():
    assert ledger([(10, 5000, 5100, ALL_SLOTS), (10, 9000, 9100, ALL_SLOTS)]).ranges(5000) == [(5000, 9100)]


def test_the_slowest_shard_ends_the_range():
    assert ledger([(1, 0, 7000, ONE)], [(1, 0, 6000, REST)]).ranges(1000) == [(1000, 6000)]


def test_a_deposed_master_does_not_vouch_for_the_writes_of_its_successor():
    found = ledger([(10, 1000, 9000, ALL_SLOTS), (10, 1000, 5000, ALL_SLOTS), (20, 5001, 9500, ALL_SLOTS)])
    assert found.cuts(7000) == {0: Cut(20, ALL_SLOTS)}


def test_a_cut_after_the_sources_handover_moves_the_targets_cut_after_it_too():
    source = [(10, 4900, 4950, ALL_SLOTS), (20, 5010, 5200, REST)]
    target = [(1, 0, 5005, 0), (2, 5020, 5200, ONE)]
    assert ledger(source, target).cuts(4950) == {0: Cut(10, ALL_SLOTS)}
    assert ledger(source, target).cuts(5000) == {0: Cut(20, REST), 1: Cut(2, ONE)}


def test_a_slot_that_two_cuts_have_comes_from_the_shard_that_received_it():
    target = [(1, 0, 4000, 0), (2, 5020, 5200, ONE)]
    assert ledger(target, [(10, 5005, 5100, ALL_SLOTS)]).cuts(5000) == {0: Cut(2, ONE), 1: Cut(10, REST)}


def test_a_slot_that_is_open_for_seconds_makes_a_gap():
    source = [(10, 0, 5000, ALL_SLOTS), (20, 5001, 9900, REST)]
    target = [(1, 0, 8999, 0), (2, 9000, 9900, ONE)]
    assert ledger(source, target).ranges(1000) == [(1000, 5000), (8000, 9900)]


STEPS = st.lists(
    st.tuples(st.integers(0, 1500), st.integers(0, 600), st.sampled_from([0, ONE, TWO, ONE | TWO])),
    max_size=6,
)


@given(STEPS, STEPS)
def test_exactly_the_listed_times_can_be_restored(first, second):
    shards = [[(0, 0, 20_000, ALL_SLOTS & ~(ONE | TWO))]]
    for steps in (first, second):
        time_ms, marks = 0, []
        for offset, (busy_ms, idle_ms, slots) in enumerate(steps):
            marks.append((offset, time_ms + busy_ms, time_ms := time_ms + busy_ms + idle_ms, slots))
        shards.append(marks)
    found = ledger(*shards)
    listed = found.ranges(0)
    edges = {
        edge + step for marks in shards for m in marks for edge in (m[1] - 1000, m[2]) for step in (-1, 0, 1)
    }
    for time_ms in (one for one in edges | set(range(0, 13_000, 250)) if one >= 0):
        assert covers(listed, time_ms) == (found.cuts(time_ms) is not None)


def test_ranges_are_merged_and_rounded_inwards():
    found = merged([(5200, 5900), (1500, 3000), (3001, 4700)])
    assert (found, gaps(found)) == ([(1500, 4700), (5200, 5900)], [(4700, 5200)])
    assert whole_seconds(found) == [(2000, 4000)]


def scan(stream, slots, sampled):
    scanner = Scanner(lambda start, end: stream[start:end], 0, slots)
    return scanner.advance(Sample("id", len(stream), 7000, 8000, sampled))


@pytest.mark.parametrize("padding", [0, *range(CHUNK_BYTES - 100, CHUNK_BYTES, 9)])
def test_a_timestamp_is_found_wherever_it_lies_but_not_inside_a_value(padding):
    stream = encode_command([b"SET", b"k", time_ping(0, 1, 2) + bytes(padding)])
    stream += time_ping(len(stream), 5000, 6000)
    offset = len(stream)
    stream += encode_command([b"DEL", b"k"])
    assert scan(stream, ONE, ONE) == [Mark(offset, 5000, 5999, ONE), Mark(len(stream), 7000, 8000, ONE)]


@pytest.mark.parametrize("sampled", [ONE, ONE | TWO])
def test_a_recorded_handover_changes_the_slots_whether_or_not_the_sample_shows_it(sampled):
    stream = slots_ping(0, "1", False)
    assert scan(stream, ONE | TWO, sampled) == [Mark(len(stream), 7000, 8000, ONE)]


def test_slots_that_change_without_a_record_are_refused():
    with pytest.raises(TransferError, match=r"without a record in the replication stream \(1\)"):
        scan(b"", ONE, ONE | TWO)


def test_slots_that_a_target_does_not_take_do_not_count_and_end_the_timeline():
    stream = slots_ping(0, "1", True)
    scanner = Scanner(lambda start, end: stream[start:end], 0, ONE)
    assert scanner.advance(Sample("id", len(stream), 0, 1000, ONE)) == [Mark(len(stream), 0, 1000, ONE)]
    with pytest.raises(TransferError, match="without a record"):
        scanner.advance(Sample("id", len(stream), 0, 32_000, ONE))


def master(node_id, slots, *replicas):
    return Master(f"{node_id}:1", node_id, frozenset({node_id, *replicas}), slots)


def test_a_shard_is_recognized_after_a_failover_and_after_all_members_were_replaced():
    resumed = replace(master("c", TWO), address="")
    before = {"failed over": master("a", ONE, "b"), "replaced": resumed, "emptied": master("d", 0)}
    now = [master("a", 0), master("b", ONE, "d"), master("e", TWO)]
    assert match(before, now) == {"failed over": now[1], "replaced": now[2]}


def test_a_new_master_that_receives_all_slots_of_a_shard_is_a_new_shard():
    assert match({"emptied": master("a", ONE)}, [master("new", ONE, "a")]) == {}


DAY_MS = 86_400_000
WEEK = Settings("prod", [], ConnectionOptions(), 5, 86_400, 7 * 86_400)


def timeline(name, first_day, last_day, source="prod", damage=""):
    manifest = Manifest(name, name, round(first_day * DAY_MS), 0, "", "", (), source, bool(source))
    return Timeline(
        manifest, frozenset(), ((manifest.created_at_ms, round(last_day * DAY_MS)),), None, damage
    )


def names(found, settings=WEEK):
    return [one.name for one in expired(found, settings, 20 * DAY_MS, [])]


def test_retention_keeps_the_window_however_many_timelines_it_has():
    restarts = [timeline(f"restart-{n}", 19 + n / 100, 19 + (n + 1) / 100) for n in range(30)]
    assert names([timeline("old", 1, 12), timeline("start", 12, 14), *restarts]) == ["old"]


def test_retention_keeps_the_last_timeline_before_a_window_that_starts_in_a_gap():
    assert names([timeline("old", 1, 2), timeline("before", 2, 3), timeline("new", 19, 20)]) == ["old"]


def test_retention_keeps_the_newest_undamaged_timeline():
    assert names([timeline("whole", 1, 2), timeline("damaged", 2, 20, damage="a log is missing")]) == []


def test_retention_deletes_other_sources_never_and_unidentified_timelines_on_request():
    found = [timeline("staging", 1, 2, "staging"), timeline("unknown", 1, 2, ""), timeline("own", 3, 20)]
    assert names(found) == []
    assert names(found, replace(WEEK, prunes_unidentified=True)) == ["unknown"]
