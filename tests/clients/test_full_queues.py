"""Celery, RQ and a consumer group drain a server that their producer has filled. See also test_bullmq.py."""

import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from testbed.pods.profile import PASSWORD
from tests.clients.packages import python_of_clients

pytestmark = pytest.mark.process


@pytest.fixture
def producer_url(redis, replicated):
    """The tests have one IP address, so a user tells the producer's Pod from the worker's."""
    redis.execute_command("ACL SETUSER producer on >secret ~* &* +@all")
    yield f"redis://producer:secret@127.0.0.1:{replicated.port}"
    redis.acl_deluser("producer")


@contextmanager
def room_for_jobs(redis, room_bytes):
    maxmemory = redis.config_get("maxmemory")["maxmemory"]
    redis.setrange("other-data", 32 << 20, "x")
    memory = redis.info("memory")
    redis.config_set("maxmemory", memory["used_memory"] - memory["mem_not_counted_for_evict"] + room_bytes)
    try:
        yield
    finally:
        redis.config_set("maxmemory", maxmemory)
        redis.flushall()


@pytest.mark.parametrize(("job_bytes", "room_bytes"), [(2_000, 300_000), (200_000, 3_000_000)])
@pytest.mark.parametrize("library", ["celery", "rq", "stream"])
def test_a_new_worker_completes_every_job(redis, replicated, producer_url, library, job_bytes, room_bytes):
    url = f"redis://:{PASSWORD}@127.0.0.1:{replicated.port}"
    # Celery's producer reconnects after each refusal, so only its own user or address identifies it.
    arguments = [library, url, producer_url if library == "celery" else url, str(job_bytes)]
    command = [python_of_clients(), Path(__file__).with_name("full_queues.py"), *arguments]
    with room_for_jobs(redis, room_bytes):
        done = subprocess.run(command, capture_output=True, text=True, timeout=200)
    assert done.stdout.endswith("all jobs done\n"), done.stderr[-3000:]


@pytest.mark.parametrize("library", ["celery", "rq"])
def test_chains_and_retries_complete_beside_a_busy_producer(redis, replicated, producer_url, library):
    url = f"redis://:{PASSWORD}@127.0.0.1:{replicated.port}"
    program = [python_of_clients(), Path(__file__).with_name("busy_queues.py"), library]
    with (
        room_for_jobs(redis, 300_000),
        subprocess.Popen([*program, "producer", producer_url], stdout=subprocess.PIPE) as producer,
    ):
        try:
            assert int(producer.stdout.readline()) > 40
            done = subprocess.run([*program, "worker", url], capture_output=True, text=True, timeout=60)
        finally:
            producer.kill()
    completed = [int(line.split()[1]) for line in done.stdout.splitlines() if line.startswith("completed")]
    assert completed == list(range(40)), done.stderr[-3000:]
