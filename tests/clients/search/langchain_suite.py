"""langchain-redis, which ships no tests: LangChain's standard tests and the documented uses."""

from __future__ import annotations

from typing import Final

from tests.clients.search.redisvl_suite import REDISVL
from tests.clients.search.suite import EMBEDDING_PACKAGES, Suite, runs_on_both_topologies

SUITE: Final = Suite(
    packages=(
        "langchain-redis==0.2.6",
        "langchain-tests==1.1.9",
        REDISVL,
        "pytest-timeout",
        *EMBEDDING_PACKAGES,
    ),
    runs=runs_on_both_topologies("langchain_examples.py"),
)
