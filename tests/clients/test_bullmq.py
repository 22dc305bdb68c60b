"""BullMQ, unmodified, on each topology."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from tests.clients.packages import modules_of_clients


def assert_completes_all_jobs(program: str, *words: str) -> None:
    done = subprocess.run(
        ["node", str(Path(__file__).with_name(program)), *words],
        env={**os.environ, "NODE_PATH": modules_of_clients()},
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert done.stdout == "all jobs done\n", done.stderr


@pytest.mark.process
@pytest.mark.parametrize("where", ["shards", "replicated"])
def test_bullmq_runs_jobs_of_every_kind(words: list[str]) -> None:
    assert_completes_all_jobs("bullmq.js", *words)


@pytest.mark.process
@pytest.mark.parametrize("job_bytes", [2_000, 200_000])
def test_bullmq_drains_a_server_that_its_producer_has_filled(redis, replicated, job_bytes: int) -> None:
    maxmemory = redis.config_get("maxmemory")["maxmemory"]
    redis.config_set("maxmemory", "4mb")
    try:
        assert_completes_all_jobs("bullmq_drain.js", str(replicated.port), str(job_bytes))
    finally:
        redis.config_set("maxmemory", maxmemory)
        redis.flushall()
