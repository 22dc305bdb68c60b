"""Jedis, unmodified: on each topology, and through a switchover that Sentinel's protocol tells of."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from testbed.processes import WAIT_S_MAX
from tests.clients.packages import jars_of_clients

pytestmark = pytest.mark.process

# The optimizing compiler and the parallel garbage collector only cost CPU time in such a short program.
SHORT_LIVED = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")


def run(program: str, *words: str) -> None:
    command = ["java", *SHORT_LIVED, "-cp", jars_of_clients(), str(Path(__file__).parent / program), *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S_MAX)
    assert done.stdout == "Jedis works\n", done.stderr


@pytest.mark.parametrize("where", ["shards", "replicated"])
def test_jedis_on_each_topology(words: list[str]) -> None:
    run("JedisClients.java", *words)


def test_jedis_follows_the_master_of_one_shard_by_sentinels_protocol(sentinel_port: int) -> None:
    run("Jedis.java", str(sentinel_port))
