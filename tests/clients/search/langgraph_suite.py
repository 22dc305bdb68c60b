"""langgraph-checkpoint-redis, which ships no tests: LangGraph's conformance suite and the documented uses."""

from __future__ import annotations

from typing import Final

from tests.clients.search.redisvl_suite import REDISVL
from tests.clients.search.suite import EMBEDDING_PACKAGES, Suite, runs_on_both_topologies

SUITE: Final = Suite(
    packages=(
        *(
            "langgraph-checkpoint-redis==0.5.2",
            "langgraph-checkpoint-conformance==0.0.2",
            "langgraph==1.2.22",
        ),
        *(REDISVL, "pytest<9", "pytest-asyncio", "pytest-timeout", *EMBEDDING_PACKAGES),
    ),
    runs=runs_on_both_topologies("langgraph_examples.py"),
)
