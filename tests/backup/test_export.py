"""`export` names the keys that another server may misread, and converts the file for a named server."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import pytest

from redoubt.backup import program
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask
from testbed.processes import redis_process
from testbed.reference_servers import RDB_FORMATS, reference_program

pytestmark = pytest.mark.process

TEXT: Final = b"x" * 16378
DUE_MS: Final = 4_000_000_000_000
Export = Callable[..., tuple[int, bytes, str]]


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The backup `plain` has only the types of every server. `newer` also has JSON and an array."""
    made = tmp_path_factory.mktemp("store")
    with server_process(*AT_ONCE) as source:
        create = ["create", "--store", str(made), "--from", address(source), "--name"]
        ask(source, "XADD", "events", "1-1", "data", TEXT, "type", "order")
        ask(source, "RPUSH", "jobs", "a", TEXT, "b")
        ask(source, "HSET", "session", "token", 1)
        ask(source, "HPEXPIREAT", "session", DUE_MS, "FIELDS", 1, "token")
        ask(source, "SET", "moved", 1, "PXAT", DUE_MS)
        ask(source, "MOVE", "moved", 3)
        ask(
            source,
            "FUNCTION",
            "LOAD",
            "#!lua name=lib\nredis.register_function('f', function() return 1 end)",
        )
        assert program.run([*create, "plain"], {}) == 0
        ask(source, "JSON.SET", "deep", "$", "[" * 128 + "]" * 128)
        ask(source, "JSON.SET", "shallow", "$", "[" * 127 + "]" * 127)
        ask(source, "ARSET", "sparse", 5, "v")
        assert program.run([*create, "newer"], {}) == 0
    return made


@pytest.fixture
def export(store: Path, capsysbinary: Any, caplog: pytest.LogCaptureFixture) -> Export:
    def run(*words: str) -> tuple[int, bytes, str]:
        capsysbinary.readouterr()
        caplog.clear()
        code = program.run(["export", "--store", str(store), *words], {})
        data, errors = capsysbinary.readouterr()
        return code, data, errors.decode() + caplog.text

    return run


@pytest.mark.parametrize("name", ["redis-8.8", "valkey-9", "redis-8.0"])
def test_the_named_server_reads_a_converted_file(name: str, export: Export, tmp_path: Path) -> None:
    code, data, warnings = export("plain", "--rdb-format", RDB_FORMATS[name])
    assert (code, warnings) == (0, "")
    (tmp_path / "dump.rdb").write_bytes(data)
    with redis_process("--dir", str(tmp_path), program=reference_program(name)) as other:
        assert ask(other, "XREVRANGE", "events", "+", "-") == [[b"1-1", [b"data", TEXT, b"type", b"order"]]]
        assert ask(other, "LRANGE", "jobs", 0, -1) == [b"a", TEXT, b"b"]
        assert ask(other, "HPEXPIRETIME", "session", "FIELDS", 1, "token") == [DUE_MS]
        assert ask(other, "FCALL", "f", 0) == 1
        assert b"db3:keys=1,expires=1" in ask(other, "INFO", "keyspace")


def test_the_stored_file_comes_with_a_warning_for_each_doubtful_key(export: Export) -> None:
    code, data, warnings = export("newer")
    assert code == 0 and data.startswith(b"REDIS0014") and warnings.count("The exported key") == 2
    assert "'events' has a string that Redis 8.8 and Valkey 9.1 misread" in warnings
    assert "'deep' is a JSON document with more than 127 levels" in warnings


def test_a_converted_file_keeps_the_warning_that_no_format_resolves(export: Export) -> None:
    code, data, warnings = export("newer", "--rdb-format", "redis-8.8")
    assert code == 0 and data.startswith(b"REDIS0014") and warnings.count("The exported key") == 1
    assert "'deep' is a JSON document with more than 127 levels" in warnings


@pytest.mark.parametrize(
    ("name", "rdb_format", "cause"),
    [("plain", "redis-7.0", "'session' has hash field TTLs"), ("newer", "redis-8.6", "'sparse' is an array")],
)
def test_a_format_that_lacks_a_value_gives_no_file(
    name: str, rdb_format: str, cause: str, export: Export
) -> None:
    code, data, error = export(name, "--rdb-format", rdb_format)
    assert (code, data) == (1, b"") and cause in error


def test_json_adds_nothing_to_the_file(export: Export) -> None:
    assert export("plain", "--json") == export("plain")
