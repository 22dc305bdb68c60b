"""A pytest plugin that points a third-party suite at the servers that `search_suites` has started.

The variable SUITE_FIXTURES is a JSON object with the values of the fixtures to replace.
"""

import json
import os
import sys
from types import SimpleNamespace

import pytest

FIXTURES = json.loads(os.environ["SUITE_FIXTURES"])

# The suites import these classes, but only the replaced fixtures use them.
for module in ("testcontainers", "testcontainers.compose", "testcontainers.redis"):
    sys.modules[module] = SimpleNamespace(DockerCompose=None, RedisContainer=None)


@pytest.hookimpl(tryfirst=True)
def pytest_fixture_setup(fixturedef):
    if fixturedef.argname in FIXTURES:
        fixturedef.func = lambda **_: FIXTURES[fixturedef.argname]
