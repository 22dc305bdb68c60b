"""BullMQ, unmodified, on each topology."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from tests.clients.packages import modules_of_clients

PROGRAM = Path(__file__).resolve().parent / "bullmq.js"


@pytest.mark.process
@pytest.mark.parametrize("where", ["shards", "replicated"])
def test_bullmq_runs_jobs_of_every_kind(words: list[str]) -> None:
    done = subprocess.run(
        ["node", str(PROGRAM), *words],
        env={**os.environ, "NODE_PATH": modules_of_clients()},
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert done.stdout == "all jobs done\n", done.stderr
