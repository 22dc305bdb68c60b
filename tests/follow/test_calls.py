"""What a command of a history means to a target with several masters."""

from __future__ import annotations

import pytest

from redoubt.follow.calls import flushes_slot, keys_in, moves_slots, parts, without_foreign_keys


@pytest.mark.parametrize(
    ("line", "keys", "written"),
    [
        ("SET a 1", "a", "a"),
        ("sunionstore d a b", "d a b", "d"),
        ("RENAME a b", "a b", "a b"),
        ("LMOVE a b LEFT RIGHT", "a b", "a b"),
        ("ZUNIONSTORE d 2 a b", "d a b", "d"),
        ("COPY a b", "a b", "b"),
        ("EVAL script 2 a b c", "a b", "a b"),
        ("XGROUP CREATE s g 0", "s", "s"),
    ],
)
def test_keys_in_returns_all_keys_and_the_written_keys(line: str, keys: str, written: str) -> None:
    found = keys_in(line.encode().split())
    assert found is not None
    assert (b" ".join(found.all).decode(), b" ".join(found.written).decode()) == (keys, written)


def test_keys_in_returns_none_for_an_unknown_or_malformed_command() -> None:
    assert keys_in([b"TS.ADD", b"key", b"*", b"1"]) is None
    assert keys_in([b"ZUNIONSTORE", b"d", b"many", b"a"]) is None


def test_only_commands_with_independent_keys_are_split() -> None:
    assert parts([b"DEL", b"a", b"b"]) == [[b"DEL", b"a"], [b"DEL", b"b"]]
    assert parts([b"MSETNX", b"a", b"1", b"b", b"2"]) == [[b"SET", b"a", b"1"], [b"SET", b"b", b"2"]]
    assert parts([b"RENAME", b"a", b"b"]) is None


def test_the_cleanup_after_a_slot_migration_deletes_nothing_on_the_target() -> None:
    assert without_foreign_keys([b"DEL", b"kept", b"moved"], b"kept".__eq__) == [b"DEL", b"kept"]
    assert without_foreign_keys([b"UNLINK", b"moved"], b"kept".__eq__) is None


def test_a_new_epoch_is_not_a_slot_migration() -> None:
    assert moves_slots(b"CLUSTER SYNCSLOTS SETTLED job yes".split())
    assert not moves_slots(b"CLUSTER SYNCSLOTS EPOCH 7".split())


def test_only_the_flush_of_a_served_slot_concerns_the_target() -> None:
    slots = ((0, 5), (9, 9))
    lines = (b"cluster flushslot 9 ASYNC", b"CLUSTER FLUSHSLOT 7", b"CLUSTER SETSLOT 9 STABLE")
    assert [flushes_slot(line.split(), slots) for line in lines] == [True, False, False]
