"""What the prompt knows of commands: syntax, hints and completion, from our own server's COMMAND DOCS."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.cli.command_docs import CommandDocs
from redoubt.cli.command_help import help_text
from redoubt.cli.prompt.hints import choices, hint
from tests.redoubt.harness import Harness

MANUAL = CommandDocs(Harness().connect().ask("COMMAND", "DOCS"))

CONDITION = "[NX | XX | IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest | IFDNE ifdne-digest]"
HINTS = {
    "get": "key",
    "get ": "key",
    "get k": "",
    "set k v EX ": f"seconds {CONDITION} [GET]",
    "set k v get ex 1 ": CONDITION,
    "SET k v N": f"{CONDITION} [GET] [EX seconds | PX milliseconds | EXAT unix-time-seconds"
    " | PXAT unix-time-milliseconds | KEEPTTL]",
    "set k v nonsense ": "",
    "mget a ": "[key ...]",
    "mset a ": "value [key value ...]",
    "zunionstore d 2 a b ": "[key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | COUNT>]",
    "zunionstore d 2 a weights 1 2 ": "[weight ...] [AGGREGATE <SUM | MIN | MAX | COUNT>]",
    "zunionstore d 2 a weights 1 aggregate ": "<SUM | MIN | MAX | COUNT>",
    "xadd s * ": "field value [field value ...]",
    "client no-evict ": "<ON | OFF>",
    "config ": "",
    "nosuch ": "",
}


@pytest.mark.parametrize("line", HINTS, ids=repr)
def test_a_hint_shows_the_remaining_arguments(line: str) -> None:
    assert hint(MANUAL, line.split(), not line.endswith(" ")) == HINTS[line]


def test_words_that_may_come_are_offered() -> None:
    assert {"GET", "SET", "CONFIG"} < set(choices(MANUAL, []))
    assert choices(MANUAL, ["config"]) == ["GET", "HELP", "RESETSTAT", "REWRITE", "SET"]
    assert choices(MANUAL, ["set", "k", "v", "ex", "5"]) == [
        "NX",
        "XX",
        "IFEQ",
        "IFNE",
        "IFDEQ",
        "IFDNE",
        "GET",
    ]
    assert choices(MANUAL, ["set", "k"]) == []
    assert choices(MANUAL, ["nosuch", "k"]) == []


@given(st.data())
def test_any_line_has_a_hint(data: st.DataObject) -> None:
    name = data.draw(st.sampled_from(sorted(MANUAL.commands)))
    words = name.split()
    for _ in range(data.draw(st.integers(0, 8))):
        words.append(data.draw(st.sampled_from([*choices(MANUAL, words), "1", "x"])))
    assert isinstance(hint(MANUAL, words, is_word_open=False), str)


def test_command_docs_give_the_same_syntax_in_resp2_and_resp3() -> None:
    client = Harness().connect()
    client.ask("HELLO", "3")
    modern = CommandDocs(client.ask("COMMAND", "DOCS"))
    assert {name: command.syntax() for name, command in modern.commands.items()} == {
        name: command.syntax() for name, command in MANUAL.commands.items()
    }


def test_help_describes_a_command_a_group_or_the_prompt() -> None:
    assert help_text(MANUAL, ["get"], is_coloured=False).startswith("\n  GET key\n  summary: ")
    assert help_text(MANUAL, ["get"], is_coloured=False).endswith("\n  group: string\n\n")
    assert "\n  CONFIG RESETSTAT \n" in help_text(MANUAL, ["config"], is_coloured=False)
    assert "\n  GETRANGE key start end\n" in help_text(MANUAL, ["@string"], is_coloured=False)
    assert "@string" in help_text(MANUAL, ["nosuch"], is_coloured=False)
    assert "help <command>" in help_text(MANUAL, [], is_coloured=False)
