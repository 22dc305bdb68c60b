"""The integration tests of RedisVL.

RedisVL has few tests for clusters, so its tests of queries and extensions also run with a cluster URL. Tests
with the marker `requires_api_keys` do not count.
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
        *("sql-redis==0.7.1", "fastmcp==3.3.1", "pydantic-settings", *EMBEDDING_PACKAGES),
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
                *("--run-cluster-tests", "-p", "redisvl_probe"),
                *files("async_cluster_connection", "cluster_pipelining", "redis_cluster_support"),
                *files("aggregation", "flow", "hybrid", "query", "search_results", "multi_prefix"),
                *files("llmcache", "message_history", "semantic_router"),
                *files(
                    "multi_field_sorting_integration", "skip_decode_fields_integration", "bulk_operations"
                ),
                *files("role_filter_get_recent", "text_query_weights_integration", "unf_noindex_integration"),
            ),
            FIXTURES | {"redis_url": f"{CLUSTER_URL}?cluster=true"},
        ),
    ),
    left_out={
        "They need API keys.": files("langcache_semantic_cache_integration", "rerankers", "vectorizers"),
        "They need Ollama or PyTorch.": files("ollama_vectorizer_integration", "cross_encoder_reranker"),
        "They need a server or a client without FT.HYBRID.": (
            "tests/integration/test_hybrid.py::test_hybrid_query_not_available",
            "tests/integration/test_hybrid.py::test_hybrid_search_not_available_in_server",
        ),
        "Their distance thresholds fit only all-mpnet-base-v2, which needs PyTorch.": (
            "tests/integration/test_llmcache.py::test_create_cache_with_different_vector_types",
            "tests/integration/test_message_history.py::test_semantic_add_and_get_relevant",
        ),
    },
)
