"""Celery, RQ and a consumer group drain a server that their producer has filled. See also test_bullmq.py."""

import subprocess
from pathlib import Path

import pytest

from testbed.pods.profile import PASSWORD
from tests.clients.packages import python_of_clients

pytestmark = pytest.mark.process


@pytest.mark.parametrize(("job_bytes", "room_bytes"), [(2_000, 300_000), (200_000, 3_000_000)])
@pytest.mark.parametrize("library", ["celery", "rq", "stream"])
def test_a_new_worker_completes_every_job(redis, replicated, library, job_bytes, room_bytes):
    url = f"redis://:{PASSWORD}@127.0.0.1:{replicated.port}"
    command = [python_of_clients(), Path(__file__).with_name("full_queues.py"), library, url, str(job_bytes)]
    maxmemory = redis.config_get("maxmemory")["maxmemory"]
    redis.setrange("other-data", 32 << 20, "x")
    memory = redis.info("memory")
    redis.config_set("maxmemory", memory["used_memory"] - memory["mem_not_counted_for_evict"] + room_bytes)
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=200)
    finally:
        redis.config_set("maxmemory", maxmemory)
        redis.flushall()
    assert done.stdout.endswith("all jobs done\n"), done.stderr[-3000:]
