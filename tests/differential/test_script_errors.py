"""What errors within scripts do to the statistics, as a real redis-server counts them."""

from __future__ import annotations

import pytest

from testbed.processes import Connection, redis_process
from tests.redoubt.harness import Harness

pytestmark = [
    pytest.mark.differential,
    pytest.mark.process,
]

SCRIPTS = """
redis.pcall('INCR', 'a', 'b')
redis.pcall('LPUSH', KEYS[1], 'v')
return redis.pcall('LPUSH', KEYS[1], 'v')
return redis.call('LPUSH', KEYS[1], 'v')
pcall(redis.call, 'LPUSH', KEYS[1], 'v')
error(redis.pcall('LPUSH', KEYS[1], 'v'))
return {redis.pcall('LPUSH', KEYS[1], 'v')}
redis.pcall('LPUSH', KEYS[1], 'v') return redis.pcall('LPUSH', KEYS[1], 'v')
redis.pcall('LPUSH', KEYS[1], 'v') return redis.error_reply('MY own')
redis.pcall('nosuch')
return redis.call('nosuch')
redis.pcall()
redis.pcall({})
redis.pcall('CONFIG', 'GET', 'x')
return redis.error_reply('MY own')
redis.error_reply('MY own')
error('x')
"""


def counted(client: Connection, script: str) -> list[str]:
    """Return what INFO says of errors after a script has run."""
    client.ask("CONFIG", "RESETSTAT")
    client.ask("EVAL", script, 1, "k")
    lines = client.ask("INFO", "stats", "errorstats").decode().splitlines()
    return [line for line in lines if line.startswith(("errorstat_", "total_error_replies"))]


def test_a_script_error_is_counted_once_as_in_redis() -> None:
    ours = Harness().connect()
    with redis_process() as server:
        judge = server.connect()
        for client in (judge, ours):
            client.ask("SET", "k", "v")
        for script in SCRIPTS.strip().splitlines():
            assert counted(ours, script) == counted(judge, script), script
