"""The search tests of redis-py, for its blocking and its asyncio client."""

from __future__ import annotations

from typing import Final

from tests.clients.redis_py_suite import REDIS_PY, TEST_PACKAGES
from tests.clients.search.suite import STANDALONE, STANDALONE_PORT, Run, Suite

URL: Final = f"redis://localhost:{STANDALONE_PORT}/0"
ARGUMENTS: Final = (
    *("-m", "not onlycluster", "--capture=fd", f"--redis-url={URL}", f"--redis-mod-url={URL}"),
    *("tests/test_search.py", "tests/test_asyncio/test_search.py"),
)

SUITE: Final = Suite(
    packages=TEST_PACKAGES,
    source=REDIS_PY,
    # The client's default is RESP3. `--protocol=3` would also override the tests of that default.
    runs=(Run(STANDALONE, ("--protocol=2", *ARGUMENTS)), Run(STANDALONE, ARGUMENTS)),
    counts_skipped_tests=False,
)
