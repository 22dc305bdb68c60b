"""Tables and texts for people: nothing is cut, and nothing from a resource commands the terminal."""

from __future__ import annotations

import io
import os
import pty
import sys

import pytest

from redoubt_operator.kubectl.table import Column, Row, Table, lay_out
from redoubt_operator.kubectl.terminal import open_console, width_of
from redoubt_operator.kubectl.untrusted_text import readable

COLUMNS = (
    Column("NAME"),
    Column("ZONE", hide_order=1),
    Column("SLOTS", shorten=lambda text: text[:1]),
    Column("KEYS", is_right=True, hide_order=2),
)
ROWS = (Row(["cache", "", "0-1,3-4", "7"]), Row(["basket", "", "2", "1000"]))


def plain(table: Table) -> list[str]:
    return [line.plain for line in table.lines]


def test_a_table_that_fits_is_whole() -> None:
    whole = ["NAME    ZONE  SLOTS    KEYS", "cache         0-1,3-4     7", "basket        2        1000"]
    assert plain(lay_out(COLUMNS, ROWS, None)) == whole
    assert plain(lay_out(COLUMNS, ROWS, 27)) == whole


def test_empty_columns_go_first_and_are_not_missed() -> None:
    table = lay_out(COLUMNS, ROWS, 26)
    assert plain(table) == ["NAME    SLOTS    KEYS", "cache   0-1,3-4     7", "basket  2        1000"]
    assert table.hidden == []


def test_long_cells_are_shortened_before_a_column_is_left_out() -> None:
    assert plain(lay_out(COLUMNS, ROWS, 20))[1] == "cache   0         7"
    table = lay_out(COLUMNS, ROWS, 18)
    assert plain(table) == ["NAME    SLOTS", "cache   0", "basket  2"]
    assert table.hidden == ["KEYS"]


def test_required_columns_are_not_truncated_on_a_narrow_terminal() -> None:
    assert plain(lay_out(COLUMNS, ROWS, 5))[2] == "basket  2"


def test_long_messages_wrap_only_on_a_terminal() -> None:
    columns = (Column("NAME"), Column("KEYS", hide_order=1), Column("MESSAGE", wraps=True))
    rows = (Row(["cache", "7", "moving 1365 slots from shard 0 to shard 3"]),)
    assert plain(lay_out(columns, rows, 36)) == [
        "NAME   MESSAGE",
        "cache  moving 1365 slots from shard",
        "       0 to shard 3",
    ]
    assert plain(lay_out(columns, rows, None))[1] == "cache  7     moving 1365 slots from shard 0 to shard 3"


def test_a_table_without_rows_is_its_head() -> None:
    assert plain(lay_out(COLUMNS, (), None)) == ["NAME  ZONE  SLOTS  KEYS"]


def test_texts_of_resources_cannot_command_the_terminal() -> None:
    evil = {
        "name\x1b": ["\x1b[2Jgone\x07", "two\nlines", "\u202etxt.exe", "\x9b31m", "\ud800"],
        "n": 1,
        "b": None,
    }
    assert readable(evil) == {"name": ["[2Jgone", "two lines", "txt.exe", "31m", ""], "n": 1, "b": None}
    assert readable("Größe 7 µs ✓") == "Größe 7 µs ✓"


@pytest.mark.parametrize(("columns", "expected"), [("132", 132), ("0", 100_000)])
def test_a_dumb_terminal_uses_its_configured_width(
    monkeypatch: pytest.MonkeyPatch, columns: str, expected: int
) -> None:
    """`TERM=dumb` stands for 80 columns elsewhere; a new pseudo-terminal tells no size at all."""
    monkeypatch.setenv("COLUMNS", columns)
    monkeypatch.setenv("TERM", "dumb")
    master, slave = pty.openpty()
    with os.fdopen(slave, "w") as terminal:
        monkeypatch.setattr(sys, "stdout", terminal)
        monkeypatch.setattr(sys, "__stdout__", terminal)
        width = width_of(open_console())
    os.close(master)
    assert width == expected


def test_a_pipe_has_no_width_even_if_colours_are_forced(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setattr(sys, "stdout", io.StringIO())
    assert width_of(open_console()) is None
