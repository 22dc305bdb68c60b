"""Two servers in one directory cannot overwrite each other's AOF or node ID."""

from __future__ import annotations

from contextlib import closing

import pytest

from testbed.processes import server_process

pytestmark = pytest.mark.process


@pytest.mark.parametrize(
    ("feature", "file", "rename"),
    [
        ("--appendonly", "AOF", "--appendfilename"),
        ("--cluster-enabled", "cluster config file", "--cluster-config-file"),
    ],
)
def test_a_second_server_needs_another_file_until_the_first_has_exited(feature, file, rename):
    with server_process(feature, "yes") as first:
        same = (feature, "yes", "--dir", first.directory)
        with pytest.raises(AssertionError, match=f"another server uses the {file} /"), server_process(*same):
            pass
        with server_process(*same, rename, "other") as second:
            first.kill()
            first.start()
            assert first.answers() and second.answers()


def test_the_lock_follows_appendonly_at_run_time():
    with (
        server_process("--appendonly", "yes") as first,
        server_process("--dir", first.directory) as second,
        closing(first.connect()) as one,
        closing(second.connect()) as other,
    ):
        assert "Ignoring the AOF" in second.log() and "Ignoring the AOF" not in first.log()
        assert "discards all writes that the AOF lacks" in second.log()
        assert b"another server uses the AOF" in other.ask("CONFIG", "SET", "appendonly", "yes").text
        assert b"aof_enabled:0" in other.ask("INFO", "persistence")
        one.ask("CONFIG", "SET", "appendonly", "no")
        assert other.ask("CONFIG", "SET", "appendonly", "yes").text == b"OK"
        assert b"another server uses the AOF" in one.ask("CONFIG", "SET", "appendonly", "yes").text
