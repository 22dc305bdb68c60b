"""ioredis of Node.js, unmodified: on each topology, and through a switchover. See `ioredis.js`."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
from redis.cluster import RedisCluster

from testbed.processes import WAIT_S_MAX, ServerProcess
from tests.clients.packages import modules_of_clients

pytestmark = pytest.mark.process

SCRIPT = Path(__file__).resolve().parent / "ioredis.js"


def run(kind: str, port: int) -> None:
    environment = {**os.environ, "NODE_PATH": modules_of_clients()}
    done = subprocess.run(
        ["node", str(SCRIPT), kind, str(port)],
        env=environment,
        capture_output=True,
        text=True,
        timeout=WAIT_S_MAX,
    )
    assert done.stdout == "ioredis works\n", done.stderr


def test_ioredis_on_one_shard_that_is_a_single_redis(replicated: ServerProcess) -> None:
    run("replicated", replicated.port)


def test_ioredis_on_three_shards(shards: list[ServerProcess], cluster: RedisCluster) -> None:
    run("shards", shards[0].port)


def test_ioredis_follows_the_master_of_one_shard_by_sentinels_protocol(sentinel_port: int) -> None:
    run("sentinel", sentinel_port)
