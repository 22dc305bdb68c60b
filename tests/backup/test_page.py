"""The commands of the backup pages for one machine run as printed, one after the other, in one shell."""

from __future__ import annotations

import fnmatch
import os
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.preloaded import server_process
from testbed.process_cluster import HOST, ask
from testbed.processes import environment
from testbed.s3 import CREDENTIALS, object_names, s3_server
from tests.backup.manual import shell_lines

PAGE = "standalone/backup.md"
LOCAL = ("Back up", "Restore", "Export an RDB file")


def run(script: str, directory: Path) -> None:
    """Run lines of the page in one shell that finds `redoubt-backup`, and stop at the first that fails."""
    command = directory / "redoubt-backup"
    command.write_text(f'#!/bin/sh\nexec {sys.executable} -m redoubt.backup "$@"\n')
    command.chmod(0o755)
    kept = {name: value for name, value in environment().items() if not name.startswith("AWS_")}
    variables = kept | {"PATH": f"{directory}:{os.environ['PATH']}"}
    done = subprocess.run(
        ["sh", "-euxc", script], cwd=directory, env=variables, capture_output=True, text=True, timeout=120
    )
    assert done.returncode == 0, done.stderr


@pytest.mark.process
def test_every_command_of_the_page_runs(tmp_path: Path) -> None:
    found = [line for section in LOCAL for line in shell_lines(PAGE, section)]
    assert {line.split()[1] for line in found if line.startswith("redoubt-backup")} == {
        "create",
        "list",
        "verify",
        "restore",
        "key",
        "export",
    }
    with server_process("--bind", HOST) as source, server_process("--bind", HOST) as target:
        ask(source, "SET", "greeting", "hello")
        script = "\n".join(found)
        script = script.replace(f"{HOST}:6379", f"{HOST}:{source.port}")
        script = script.replace(f"{HOST}:6380", f"{HOST}:{target.port}").replace("zstd -d", "cat")
        run(script, tmp_path)
        assert ask(target, "GET", "greeting") == b"hello"


@pytest.mark.process
def test_the_commands_for_a_bucket_run(tmp_path: Path) -> None:
    with s3_server(tmp_path / "s3", "bucket") as endpoint, server_process("--bind", HOST) as source:
        script = "\n".join(shell_lines("reference/object-stores.md", "S3")).replace(
            "https://s3.example.com", endpoint
        )
        for name, value in CREDENTIALS.items():
            script = script.replace(f"{name}=...", f"{name}='{value}'")
        run(script.replace(f"{HOST}:6379", f"{HOST}:{source.port}").replace("eu-1", "us-east-1"), tmp_path)
        assert len(fnmatch.filter(object_names(endpoint, "bucket"), "redoubt/*/manifest.json")) == 1


@pytest.mark.process
def test_the_commands_of_point_in_time_recovery_run(tmp_path: Path) -> None:
    mkdir, archive, *rest = shell_lines(PAGE, "Archive every write")
    # The guide tells the reader to wait for this log line.
    wait = "until grep -q 'Timeline .* begins' log; do kill -0 $!; sleep 0.2; done"
    lines = [
        mkdir,
        ": > log",
        archive.replace(" &", " >> log 2>&1 &"),
        "trap 'kill $!; wait' EXIT",
        wait,
        *rest,
    ]
    with server_process("--bind", HOST) as source, server_process("--bind", HOST) as target:
        ask(source, "SET", "greeting", "hello")
        script = "\n".join(lines).replace(f"{HOST}:6379", f"{HOST}:{source.port}")
        run(script.replace(f"{HOST}:6380", f"{HOST}:{target.port}"), tmp_path)
        assert ask(target, "GET", "greeting") == b"hello"
