"""The reference servers have the pinned versions, and a program that cannot be downloaded is an error."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest

from testbed import debian, reference_servers, utilities
from testbed.processes import redis_process


@pytest.mark.process
@pytest.mark.differential
@pytest.mark.parametrize(
    ("name", "field"),
    [
        ("redis-7.0", b"redis_version:7.0.15"),
        ("redis-8.0", b"redis_version:8.0"),
        ("redis-8.6", b"redis_version:8.6.2"),
        ("redis-8.8", b"redis_version:8.8.0"),
        ("valkey-8.1", b"valkey_version:8.1"),
        ("valkey-9", b"valkey_version:9.1.0"),
    ],
)
def test_each_reference_server_reports_its_expected_version(name: str, field: bytes) -> None:
    with redis_process(program=reference_servers.reference_program(name)) as server:
        assert field in server.connect().ask("INFO", "server")


@pytest.mark.process
def test_redis_server_on_the_path_is_the_pinned_one() -> None:
    assert shutil.which("redis-server") == reference_servers.reference_program("redis-7.0")


def test_a_missing_debian_keyring_is_named(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("REDOUBT_CACHE", str(tmp_path))
    monkeypatch.setattr(debian, "KEYRING", tmp_path / "no-keyring")
    with pytest.raises(RuntimeError, match="Install the package debian-archive-keyring"):
        reference_servers.reference_program("redis-8.0")


def test_a_program_that_cannot_be_downloaded_is_an_error(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("REDOUBT_CACHE", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(
        RuntimeError, match=r"the tests need haproxy, which cannot be downloaded: .* no apt-get"
    ):
        utilities.program.__wrapped__("haproxy")


def test_no_test_is_skipped_for_a_missing_program() -> None:
    skip = re.compile(r"skipif\([^\n]*which\(|which\([^\n]*\n\s*pytest\.skip|pytest\.importorskip\(")
    assert [path for path in Path(__file__).parent.rglob("*.py") if skip.search(path.read_text())] == []
