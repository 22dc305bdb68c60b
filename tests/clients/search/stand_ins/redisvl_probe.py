"""A pytest plugin that makes RedisVL's tests run in a cluster, with the same result every time.

The tests probe for search with FT._LIST, which redis-py's cluster client refuses to send. They would then
skip themselves.
"""

import sys
from itertools import count
from zlib import crc32

import pytest


@pytest.fixture(autouse=True)
def repeatable_keys(request, monkeypatch):
    """Replace random keys. A key selects a shard, whose term statistics affect the document's rank."""
    test, numbers = crc32(request.node.nodeid.encode()), count()
    monkeypatch.setattr("redisvl.index.storage.create_ulid", lambda: f"{test:010}{next(numbers):016}")


async def has_search(client):
    return True


def pytest_collection_finish():
    sys.modules["tests.conftest"].has_redis_search_module = lambda client: True
    sys.modules["tests.conftest"].has_redis_search_module_async = has_search
