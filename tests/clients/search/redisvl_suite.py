"""The integration tests of RedisVL.

RedisVL has few tests for clusters, so its tests of queries and extensions also run with a cluster URL.
"""

from __future__ import annotations

from typing import Final

from tests.clients.redis_py_suite import REDIS_PY
from tests.clients.search.suite import (
    EMBEDDING_PACKAGES,
    SHARD_PORTS,
    SHARDED,
    STANDALONE,
    STANDALONE_PORT,
    Run,
    Suite,
)

REDISVL: Final = "redisvl==0.30.0"
CLUSTER_URL: Final = f"redis://localhost:{SHARD_PORTS[1]}"
FIXTURES: Final = {
    "redis_container": None,
    "redis_cluster_container": None,
    "redis_url": f"redis://localhost:{STANDALONE_PORT}",
    "redis_cluster_url": CLUSTER_URL,
}


def files(*names: str) -> tuple[str, ...]:
    return tuple(f"tests/integration/test_{name}.py" for name in names)


SUITE: Final = Suite(
    packages=(
        *(REDISVL, REDIS_PY, "pytest<9", "pytest-asyncio<0.24", "pytest-timeout"),
        *("sql-redis", "fastmcp<4", "pydantic-settings", *EMBEDDING_PACKAGES),
    ),
    source=REDISVL,
    runs=(
        Run(
            STANDALONE,
            ("-m", "not requires_cluster and not requires_api_keys", "tests/integration"),
            FIXTURES,
        ),
        Run(
            SHARDED,
            (
                "--run-cluster-tests",
                *files("async_cluster_connection", "cluster_pipelining", "redis_cluster_support"),
                *files("aggregation", "flow", "hybrid", "query", "search_results", "multi_prefix"),
                *files("llmcache", "message_history", "semantic_router"),
            ),
            FIXTURES | {"redis_url": f"{CLUSTER_URL}?cluster=true"},
        ),
    ),
    left_out={
        "They need API keys.": files("langcache_semantic_cache_integration", "rerankers", "vectorizers"),
        "They need Ollama or PyTorch.": files("ollama_vectorizer_integration", "cross_encoder_reranker"),
    },
)
