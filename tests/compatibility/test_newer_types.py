"""The files, backups and archives that 9e8ae098 wrote with its newer types and indexes open whole.

`write_newer_types.py` wrote them.
"""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from testbed.preloaded import server_process
from testbed.process_cluster import HOST, address, outcome
from testbed.processes import ServerProcess
from tests.compatibility.contents import Contents
from tests.compatibility.newer_types import reading
from tests.redoubt.harness import Harness

FIXTURES = Path(__file__).parent / "9e8ae098"
NEWER_TYPES = {"ReJSON-RL", "MBbloom--", "array", "vectorset", "trietype0"}


def expected(name: str) -> dict[str, Contents]:
    found: dict[str, Contents] = json.loads((FIXTURES / name / "expected.json").read_text())
    return found


def assert_holds(server: ServerProcess, wanted: Contents) -> None:
    found = reading([server])
    assert sorted(found) == sorted(wanted)
    for name, value in wanted.items():
        assert found[name] == value, name
    assert {key["type"] for name, key in wanted.items() if name.startswith("0 ")} >= NEWER_TYPES
    assert {"products", "users"} <= set(wanted["indexes"])


@pytest.mark.process
@pytest.mark.parametrize("name", ["rdb", "aof", "aof-of-commands"])
def test_stored_files_load(name: str, tmp_path: Path) -> None:
    shutil.copytree(FIXTURES / name, tmp_path, dirs_exist_ok=True)
    appendonly = "yes" if name.startswith("aof") else "no"
    with server_process("--bind", HOST, "--dir", str(tmp_path), "--appendonly", appendonly) as server:
        assert_holds(server, expected(name)["files"])


@pytest.mark.process
@pytest.mark.parametrize(
    ("name", "index"),
    [
        ("backup-standalone", 0),
        ("archive-standalone", 1),
        pytest.param("backup-cluster", 0, marks=pytest.mark.proof),
        pytest.param("archive-cluster", 0, marks=pytest.mark.proof),
        pytest.param("archive-standalone", 0, marks=pytest.mark.proof),
        pytest.param("archive-cluster", 1, marks=pytest.mark.proof),
    ],
)
def test_a_stored_backup_or_archive_restores(name: str, index: int) -> None:
    label, wanted = list(expected(name).items())[index]
    point = ["--until", label] if name.startswith("archive") else [label]
    with server_process("--bind", HOST) as server:
        outcome("restore", "--store", FIXTURES / name / "store", *point, "--to", address(server))
        assert_holds(server, wanted)


@pytest.mark.parametrize("validation", ["no", "yes"])
@pytest.mark.parametrize("name", ["loaded.rdb", "trimmed.rdb"])
def test_a_stream_from_redis_8_8_that_the_release_misread_loads(name: str, validation: str) -> None:
    files = {"/data/dump.rdb": (FIXTURES / "foreign-stream" / name).read_bytes()}
    node = Harness("--dir", "/data", "--sanitize-dump-payload", validation, files=files)
    node.advance(1000)
    client = node.connect()
    entries = [
        [b"1-%d" % number, [b"data", data, b"type", b"order", b"user", b"42"]]
        for number, data in enumerate([b"a", b"x" * 16378, b"c"], 1)
    ]
    assert (client.ask("XLEN", "events"), client.ask("XRANGE", "events", "-", "+")) == (3, entries)
    assert client.ask("XTRIM", "events", "MINID", "1-3") == 2
