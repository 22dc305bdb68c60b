"""langgraph-checkpoint-redis, which ships no tests: LangGraph's conformance suite and the documented uses."""

from __future__ import annotations

from typing import Final

from tests.clients.search.suite import EMBEDDING_PACKAGES, Suite, ids_in, runs_on_both_topologies

# AsyncRedisStore passes its client to a synchronous class, which RedisVL 0.30 refuses.
REDISVL: Final = "redisvl==0.25.1"
FILE: Final = "langgraph_examples.py"

SUITE: Final = Suite(
    packages=(
        *(
            "langgraph-checkpoint-redis==0.5.2",
            "langgraph-checkpoint-conformance==0.0.2",
            "langgraph==1.2.22",
        ),
        *(REDISVL, "pytest<9", "pytest-asyncio", "pytest-timeout", *EMBEDDING_PACKAGES),
    ),
    runs=runs_on_both_topologies(FILE),
    # The library fails these conformance tests with any server.
    left_out={
        "It sends no filter for the root namespace.": ids_in(
            FILE, "list_by_namespace", "list_multiple_namespaces", "prune_keep_latest_across_namespaces"
        ),
        "It ignores `before` unless the ID is a ULID.": ids_in(FILE, "list_before", "list_limit_plus_before"),
        "It rejects the arguments.": ids_in(FILE, "list_metadata_custom_keys", "prune_empty_list_noop"),
    },
)
