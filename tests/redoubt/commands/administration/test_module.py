"""MODULE: loading is refused with the same errors as in Redis."""

from __future__ import annotations

import shlex

import pytest

from testbed.processes import redis_process, server_process
from tests.differential.pair import Pair

pytestmark = [
    pytest.mark.differential,
    pytest.mark.process,
]
LINES = (
    "MODULE LOAD /x.so",
    "MODULE LOAD /x.so a b",
    "MODULE LOADEX /x.so ARGS a",
    "MODULE UNLOAD x",
    "MODULE FOO",
    "MODULE",
    "MODULE LIST x",
    "EVAL \"return redis.pcall('module', 'list')\" 0",
)


def test_modules_are_refused_as_by_redis() -> None:
    with redis_process() as judge, server_process() as ours:
        pair = Pair(judge, ours)
        for line in LINES:
            pair.compare(*shlex.split(line))
        pair.close()
