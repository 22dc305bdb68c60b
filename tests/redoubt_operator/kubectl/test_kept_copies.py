"""`kubectl redoubt copies`, with a kubectl that runs the Pod's commands in a local directory."""

import os

import pytest

from redoubt_operator.model.names import LABEL_RETIRED
from tests.redoubt_operator.fake_api import FakeApi
from tests.redoubt_operator.kubectl_command import CLUSTERS, command

CLAIM = "/api/v1/namespaces/shop/persistentvolumeclaims/data-cache-1-0"
FILE = "cache-0-0/diverged-1.rdb"
KUBECTL = """#!/bin/bash
while [ "$1" != -- ]; do shift; done; shift
set -o pipefail
"${@/#\\/data/data}" | head -c "${STREAM_BYTES:-1000}"
"""


@pytest.fixture
def api():
    api = FakeApi()
    rows = [
        {"shard": 0, "pod": "cache-0-0", "file": "diverged-1.rdb", "writes": "Recent", "since": "noon"},
        {"shard": 1, "claim": "data-cache-1-0"},
    ]
    api.put(f"{CLUSTERS}/cache", {"spec": {}, "status": {"keptCopies": rows}})
    return api


@pytest.fixture
def copies(api, tmp_path, capsys, monkeypatch):
    (tmp_path / "data").mkdir()
    (tmp_path / "data/diverged-1.rdb").write_bytes(bytes(range(256)))
    (tmp_path / "kubectl").write_text(KUBECTL)
    (tmp_path / "kubectl").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.chdir(tmp_path)
    return lambda *words: command(api, tmp_path, capsys, "copies", "cache", *words)


def test_a_listed_file_is_fetched_once_and_then_discarded(copies, tmp_path):
    rows = [line.split() for line in copies().output.splitlines()[1:]]
    assert rows == [[FILE, "0", "file", "Recent", "noon"], ["data-cache-1-0", "1", "volume"]]
    assert copies("--fetch", FILE).status == 0
    assert "File exists" in copies("--fetch", FILE).errors
    assert copies("--discard", FILE).status == 0
    assert (tmp_path / "cache-0-0-diverged-1.rdb").read_bytes() == bytes(range(256))
    assert list((tmp_path / "data").iterdir()) == []


def test_an_incomplete_download_fails_and_leaves_no_file(copies, tmp_path, monkeypatch):
    monkeypatch.setenv("STREAM_BYTES", "100")
    assert "incomplete" in copies("--fetch", FILE).errors
    assert list(tmp_path.glob("*.rdb")) == []


def test_only_a_listed_and_retired_volume_is_discarded(copies, api):
    api.put(CLAIM, {})
    assert "no kept copy" in copies("--discard", "cache-0-0/dump.rdb").errors
    assert "uses it again" in copies("--discard", "data-cache-1-0").errors
    assert api.writes == []
    api.put(CLAIM, {"metadata": {"labels": {LABEL_RETIRED: "true"}}})
    assert (copies("--discard", "data-cache-1-0").status, api.writes) == (0, [("DELETE", CLAIM)])
