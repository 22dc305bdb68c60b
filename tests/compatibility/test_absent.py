"""The Redis compatibility page lists exactly the commands of newer servers that Redoubt lacks."""

from __future__ import annotations

import re

import pytest

from redoubt.command_table.declare import ROWS
from redoubt.resp.replies import ErrorReply
from testbed.processes import ROOT, redis_process
from testbed.reference_servers import reference_program
from tests.redoubt.harness import Harness


@pytest.mark.process
@pytest.mark.parametrize("name", ["redis-8.0", "redis-8.8", "valkey-9"])
def test_each_command_of_newer_servers_exists_or_is_documented_as_absent(name: str) -> None:
    with redis_process(program=reference_program(name)) as judge:
        client = judge.connect()
        rows = client.ask("COMMAND")
        client.close()
    known = {row.name.upper() for row in ROWS.values()}
    named = named_as_absent()
    commands = {row[0].decode().upper() for row in rows}
    assert commands - known <= named


def named_as_absent() -> set[str]:
    text = (ROOT / "docs" / "reference/redis-compatibility.md").read_text(encoding="utf-8")
    return set(re.findall(r"`([A-Z][A-Z -]+)`", text[text.index("## Unsupported features") :]))


def test_commands_documented_as_absent_are_unknown() -> None:
    client = Harness().connect()
    for words in map(str.split, named_as_absent() - {"DEBUG"}):
        reply = client.ask(*words, "x", "y", "z")
        assert isinstance(reply, ErrorReply)
        assert reply.text.lower().startswith(b"err unknown"), (words, reply)
