"""The cached replies of COMMAND follow the protocol version and the command table."""

from __future__ import annotations

import pytest

from redoubt.resp.replies import MapReply
from tests.redoubt.harness import Harness
from tests.redoubt.value_types import tape


@pytest.mark.parametrize("names", [(), ("get",)])
def test_each_protocol_version_gets_its_own_encoding(names: tuple[str, ...]) -> None:
    client = Harness().connect()
    assert isinstance(client.ask("COMMAND", "DOCS", *names)[1], list)
    client.ask("HELLO", 3)
    assert isinstance(client.ask("COMMAND", "DOCS", *names).pairs[0][1], MapReply)


def test_a_script_can_read_a_cached_reply() -> None:
    assert Harness().connect().ask("EVAL", "return redis.call('COMMAND', 'INFO', 'get')[1][2]", 0) == 2


def test_new_commands_appear_in_the_reply() -> None:
    client = Harness().connect()
    count = len(client.ask("COMMAND"))
    with tape.installed():
        assert len(client.ask("COMMAND")) == count + len(tape.COMMANDS)
