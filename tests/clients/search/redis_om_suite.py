"""The tests of Redis OM. The library has no cluster support, and ships only its synchronous tests."""

from __future__ import annotations

from typing import Final

from tests.clients.search.redisvl_suite import REDISVL
from tests.clients.search.suite import STANDALONE, Run, Suite

REDIS_OM: Final = "redis-om==1.2.0"
PORT: Final = 6380  # The tests of the command-line tool ignore REDIS_OM_URL.
URL: Final = f"redis://localhost:{PORT}?decode_responses=True"

SUITE: Final = Suite(
    packages=(REDIS_OM, REDISVL, "email-validator", "pytest<9", "pytest-asyncio", "pytest-timeout"),
    source=REDIS_OM,
    runs=(
        Run(
            STANDALONE, ("-p", "redis_om_layout", "tests_sync"), environment={"REDIS_OM_URL": URL}, port=PORT
        ),
    ),
)
