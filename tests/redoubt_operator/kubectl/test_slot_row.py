"""The row of slots: nobody's slots show, and so does what moves."""

from __future__ import annotations

from typing import Any

from redoubt_operator.kubectl.slot_row import slot_lines


def shard(index: int, slots: str, state: str = "Serving") -> dict[str, Any]:
    return {"shard": index, "slots": slots, "state": state}


def shown(width: int | None, *shards: dict[str, Any], **status: Any) -> list[str]:
    return [line.plain for line in slot_lines({"shards": list(shards), **status}, width)]


THREE = (shard(0, "0-5460"), shard(1, "5461-10922"), shard(2, "10923-16383"))


def test_each_block_has_the_sign_of_the_shard_with_most_of_it() -> None:
    assert shown(None, *THREE) == ["slots  " + 21 * "0" + 22 * "1" + 21 * "2"]
    assert shown(80, *THREE) == shown(None, *THREE)


def test_the_row_is_as_fine_as_the_terminal_allows() -> None:
    assert [len(*shown(width, *THREE)) for width in (200, 134, 71, 70, 10)] == [135, 71, 71, 39, 39]


def test_a_single_unserved_slot_is_visible() -> None:
    assert shown(39, shard(0, "0-8191"), shard(1, "8193-16383"))[0][7:] == 16 * "0" + "!" + 15 * "1"
    assert shown(39, shard(0, "0-8191"), shard(1, "8192-16383", "NoMaster"))[0][7:] == 16 * "0" + 16 * "!"
    assert shown(39)[0][7:] == 32 * "!"


def test_migrating_slots_show_their_target_shard() -> None:
    moves = [
        {"from": 0, "to": 3, "slots": "0-1023", "state": "Moving"},
        {"from": 2, "to": 3, "slots": "16383", "state": "Waiting"},
        {"from": 1, "to": 3, "slots": "6000-7000", "state": "Moved"},
    ]
    assert shown(39, *THREE, moves=moves)[1] == "moves  33" + 29 * " " + "3"


def test_shards_above_9_are_letters_with_a_legend() -> None:
    rows = [shard(index, f"{index * 1024}-{index * 1024 + 1023}") for index in range(16)]
    assert shown(39, *rows) == [
        "slots  " + "".join(2 * sign for sign in "0123456789abcdef"),
        "shards a=10 b=11 c=12 d=13 e=14 f=15",
    ]
