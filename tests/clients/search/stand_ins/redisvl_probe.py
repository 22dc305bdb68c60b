"""A pytest plugin that keeps RedisVL's tests from skipping themselves in a cluster.

The tests probe for search with FT._LIST, which redis-py's cluster client refuses to send.
"""

import sys


async def has_search(client):
    return True


def pytest_collection_finish():
    sys.modules["tests.conftest"].has_redis_search_module = lambda client: True
    sys.modules["tests.conftest"].has_redis_search_module_async = has_search
