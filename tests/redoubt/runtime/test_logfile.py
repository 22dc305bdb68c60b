"""The log file through a day: moved away, truncated, removed, its folder gone, its disk full."""

from __future__ import annotations

import logging
import os
from pathlib import Path

import pytest

from redoubt.runtime.system.logfile import LogFile
from testbed.processes import server_process, until


@pytest.fixture
def log(tmp_path: Path):
    handler = LogFile(str(tmp_path / "log"))
    yield handler
    os.close(handler.descriptor)


def say(log: LogFile, text: str) -> None:
    log.emit(logging.LogRecord("redoubt", logging.INFO, "", 0, text, None, None))


def test_a_rotated_log_file_is_recreated(log: LogFile, tmp_path: Path) -> None:
    say(log, "before")
    (tmp_path / "log").rename(tmp_path / "log.1")
    say(log, "after")
    assert (tmp_path / "log.1").read_text() == "before\n"
    assert (tmp_path / "log").read_text() == "after\n"


def test_a_file_that_another_one_replaced_is_left_alone(log: LogFile, tmp_path: Path) -> None:
    (tmp_path / "log").rename(tmp_path / "log.1")
    (tmp_path / "log").write_text("")  # logrotate's `create`
    say(log, "after")
    assert (tmp_path / "log.1").read_text() == ""
    assert (tmp_path / "log").read_text() == "after\n"


def test_a_file_that_was_truncated_in_place_begins_at_its_start(log: LogFile, tmp_path: Path) -> None:
    say(log, "before")
    os.truncate(tmp_path / "log", 0)
    say(log, "after")
    assert (tmp_path / "log").read_bytes() == b"after\n"


def test_a_missing_log_directory_keeps_the_old_file_and_warns_once(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    folder = tmp_path / "logs"
    folder.mkdir()
    log = LogFile(str(folder / "log"))
    folder.rename(tmp_path / "old")
    say(log, "one")
    say(log, "two")
    complaint = f"Can't reopen the log file '{folder}/log': No such file or directory"
    assert (tmp_path / "old" / "log").read_text() == f"{complaint}\none\ntwo\n"
    assert capfd.readouterr().err == f"{complaint}\n"
    folder.mkdir()
    say(log, "three")
    assert (folder / "log").read_text() == "three\n"
    os.close(log.descriptor)


def test_a_full_disk_costs_lines_and_nothing_else(capfd: pytest.CaptureFixture[str]) -> None:
    log = LogFile("/dev/full")
    say(log, "lost")
    say(log, "lost, too")
    assert capfd.readouterr().err == "Can't write to the log file '/dev/full': No space left on device\n"
    os.close(log.descriptor)


def test_invalid_utf8_is_escaped_in_the_log(log: LogFile, tmp_path: Path) -> None:
    say(log, b"caf\xe9".decode("utf-8", "surrogateescape"))
    assert (tmp_path / "log").read_bytes() == b"caf\\udce9\n"


@pytest.mark.process
def test_a_relative_log_file_is_in_dir_and_is_recreated_after_rotation_without_a_signal() -> None:
    with server_process("--logfile", "server.log") as server:
        path = Path(server.directory, "server.log")
        assert "Redoubt is starting" in path.read_text()
        path.rename(path.with_suffix(".log.1"))
        server.connect().ask("BGSAVE")
        until(lambda: path.exists() and "saving" in path.read_text(), "the save is logged in a new file")
