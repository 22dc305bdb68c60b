"""The commands of a migration and its rollback run as printed, one after the other, in one shell."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.follow import refuses_writes
from testbed.preloaded import server_process
from testbed.process_cluster import HOST, ask
from testbed.processes import environment
from tests.backup.manual import shell_lines

SECTIONS = (("standalone/migrate.md", "Run a migration"), ("how-to/migrate-from-redis.md", "Roll back"))
CLOSE = 'until redoubt-follow status --to "$1" | grep Following; do sleep 0.2; done'


@pytest.mark.process
def test_every_command_of_the_page_runs(tmp_path: Path) -> None:
    there, back = ("\n".join(shell_lines(*one)) + "\n" for one in SECTIONS)
    with server_process("--bind", HOST) as old, server_process("--bind", HOST) as new:
        ask(old, "SET", "greeting", "hello")
        # A person reads the status until it says that the copy is there.
        script = there.replace("redoubt-follow status --to", "set --") + CLOSE
        lines = script.splitlines()
        lines.insert(2, lines.pop())
        run("\n".join([*lines, "wait"]), old.port, new.port, tmp_path)
        assert ask(new, "GET", "greeting") == b"hello" and refuses_writes(old)
        ask(new, "SET", "greeting", "hello again")
        run(f"{back}set -- {HOST}:6379\n{CLOSE}\nkill %1\nwait", old.port, new.port, tmp_path)
        assert ask(old, "GET", "greeting") == b"hello again"


def run(script: str, old: int, new: int, directory: Path) -> None:
    """Run lines of the page in one shell that finds our commands, and stop at the first that fails."""
    for name, module in (("redoubt-follow", "redoubt.follow"), ("redis-cli", "redoubt.cli")):
        command = directory / name
        command.write_text(f'#!/bin/sh\nexec {sys.executable} -m {module} "$@"\n')
        command.chmod(0o755)
    script = script.replace("6379", str(old)).replace("6380", str(new))
    done = subprocess.run(
        ["bash", "-emuxc", script],
        cwd=directory,
        env=environment() | {"PATH": f"{directory}:{os.environ['PATH']}"},
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert done.returncode == 0, done.stdout + done.stderr
