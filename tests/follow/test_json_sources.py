"""JSON documents migrate, also from a source whose RDB encoding Redoubt cannot read."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from redoubt.follow.program import cutover_text
from redoubt.follow.values import has_binary_json, with_json_as_text
from redoubt.persist.rdb.payload import sealed
from testbed.follow import following, set_keys
from testbed.ports import free_port
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask, backup
from testbed.processes import ROOT, ServerProcess, redis_process
from testbed.reference_servers import reference_program
from tests.compatibility.json_rules import WRITES, commands
from tests.redoubt.json_values import module_value

# No Redis with the JSON module is available, so the source is a Redoubt that states another encoding version.
SOURCE = """
from redoubt.main import main
from redoubt.persist.codec.constants import module_id_of
from redoubt.persist.value_types.registry import TYPES
TYPES[b"ReJSON-RL"].module_id = module_id_of("ReJSON-RL", {version})
main()
"""
# This source stands for valkey-json, which keeps the digits of a number.
EXACT_DIGITS = """
from redoubt.persist.value_types import json_document
text_of = json_document.text_of
json_document.text_of = lambda root: text_of(root).replace(b"1.2345678901234567", b"1.234567890123456789")
"""
# This source propagates its commands unchanged, as Redis does with FPHA.
NO_REWRITES = """
from redoubt.state.server import Session
Session.rewritten = property(lambda session: None, lambda session, commands: None)
"""
# This source has the rules of RedisJSON 2 and of older Redoubt releases.
OLD_RULES = """
from redoubt.state import server
server.REDIS_VERSION_NUMBER = 0
"""


def changed_source(change: str, request: pytest.FixtureRequest) -> ServerProcess:
    """Run the interpreted server, because a compiled one ignores replaced functions."""
    program = f"from redoubt.main import main{change}main()"
    command = ["env", f"PYTHONPATH={ROOT / 'server'}", sys.executable, "-c", program]
    source = ServerProcess(command, AT_ONCE, free_port())
    request.addfinalizer(source.clean)
    return source


@pytest.mark.process
@pytest.mark.parametrize("version", [pytest.param(3, marks=pytest.mark.proof), 5])
def test_documents_and_their_changes_arrive(version: int, request: pytest.FixtureRequest) -> None:
    source = ServerProcess([sys.executable, "-c", SOURCE.format(version=version)], AT_ONCE, free_port())
    request.addfinalizer(source.clean)
    set_keys(source, 50)
    ask(source, "JSON.SET", "doc", "$", '{"n":1,"a":[2.0]}')
    ask(source, "EXPIRE", "doc", 1000)
    with server_process(*AT_ONCE) as target, following(address(source), target) as follow:
        follow.wait_until_following()
        ask(source, "JSON.NUMINCRBY", "doc", "$.n", 1)
        follow.wait_for(lambda: ask(target, "JSON.GET", "doc") == b'{"n":2,"a":[2.0]}', "the change")
        assert follow.cut_over()["cutover"]["verifiedKeys"] == 51
        assert ask(target, "PEXPIRETIME", "doc") == ask(source, "PEXPIRETIME", "doc")
        assert (b"cmdstat_json.get" in ask(source, "INFO", "commandstats")) == (version == 5)


@pytest.mark.process
def test_keys_whose_numbers_change_are_reported(request: pytest.FixtureRequest) -> None:
    source = changed_source(EXACT_DIGITS, request)
    ask(source, "JSON.SET", "price", "$", "[1.2345678901234567]")
    ask(source, "JSON.SET", "plain", "$", "[0.30000000000000004]")
    with server_process(*AT_ONCE) as target, following(address(source), target) as follow:
        follow.wait_until_following()
        outcome = follow.cut_over()["cutover"]
    assert "rounded numbers to 64 bits in 1 JSON keys, including 'price'" in follow.stderr
    assert outcome["roundedKeys"] == {"count": 1, "first": ["price"]}
    assert "rounded to 64 bits in 1 JSON keys, including price" in cutover_text("target", outcome)


@pytest.mark.process
def test_a_write_with_fpha_is_copied_instead_of_replayed(request: pytest.FixtureRequest) -> None:
    source = changed_source(NO_REWRITES, request)
    with server_process(*AT_ONCE) as target:
        with following(address(source), target) as follow:
            follow.wait_until_following()
            ask(source, "JSON.SET", "doc", "$", "[0.123456]", "fpha", "FP16")
            follow.wait_for(lambda: ask(target, "JSON.GET", "doc") == b"[0.1235]", "the write")
        assert b"cmdstat_json.set" not in ask(target, "INFO", "commandstats")


def test_a_dump_of_redis_8_8_is_converted_for_any_target() -> None:
    payload = sealed(b"\x07" + module_value(bytes.fromhex("82f93e0002"), 4), 14)
    assert not has_binary_json(payload)
    assert with_json_as_text(payload) == sealed(b"\x07" + module_value(b"[1.5,2]"))


@pytest.mark.process
def test_a_restore_into_redis_names_a_document_that_is_too_deep(tmp_path: Path) -> None:
    with (
        server_process(*AT_ONCE) as source,
        redis_process(*AT_ONCE, program=reference_program("redis-8.8")) as redis,
    ):
        ask(source, "JSON.SET", "deep", "$", "[" * 128 + "]" * 128)
        assert backup("create", "--from", address(source), "--store", tmp_path, "--name", "b").returncode == 0
        done = backup("restore", "--store", tmp_path, "b", "--to", address(redis))
    assert done.returncode == 1 and "key 'deep' is a JSON document with more than 127 levels" in done.stderr


@pytest.mark.process
def test_writes_keep_the_effect_that_they_have_on_the_source(request: pytest.FixtureRequest) -> None:
    source = changed_source(OLD_RULES + NO_REWRITES, request)
    with server_process(*AT_ONCE) as target, following(address(source), target) as follow:
        follow.wait_until_following()
        for command in [*commands(), ["SET", "last", "1"]]:
            ask(source, *command)
        follow.wait_for(lambda: ask(target, "GET", "last"), "the writes")
        assert follow.cut_over()["cutover"]["verifiedKeys"] == len(WRITES) + 1
        assert ask(target, "JSON.GET", "object") == b"{}"
