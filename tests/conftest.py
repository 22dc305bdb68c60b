"""Settings that all tests share: Hypothesis, third-party programs and the selection of `proof` tests."""

import gc
import os

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from redoubt.data.knn import libraries
from testbed import reference_servers, utilities
from testbed.simulator.hash_seed import pin_hash_seed
from tests.effort import IS_PROOF

# These tests run the server's code in the test process, so `make test` runs them against both builds.
SERVER_TESTS = tuple(
    f"tests/{name}"
    for name in ("redoubt/", "sim/", "differential/", "follow/", "recovery/", "compatibility/test_files.py")
)

# An example can be slow on a busy machine. The timeout of each test catches a hang.
# `make test` repeats the same examples in every run. `make proof` searches for new ones.
settings.register_profile(
    "patient", deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=not IS_PROOF
)
settings.load_profile("patient")
if not IS_PROOF:
    # Hypothesis also draws literals from all imported source files, and has no setting against that. The
    # examples would change with every edit and with the tests that ran earlier in the same process.
    providers.is_local_module_file = lambda path: False
utilities.extend_path()
# Test modules import faiss before any server limits its threads, and OpenMP threads spin on a busy machine.
libraries.limit_threads()


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> None:
    """Make every seed reproduce its run. Capturing has redirected the descriptors that a restart inherits."""
    if os.environ.get("PYTHONHASHSEED") != "0":
        config.pluginmanager.getplugin("capturemanager").stop_global_capturing()
        pin_hash_seed()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Download the programs that tests run by name: Redis 7.0, and nft for network faults."""
    marks = {mark.name for mark in item.iter_markers()}
    if marks & {"process", "differential", "cluster"}:
        reference_servers.reference_program(reference_servers.DEFAULT)
    if "cluster" in marks:
        utilities.program("nft")


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.nodeid.startswith(SERVER_TESTS):
        item.add_marker("server")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not IS_PROOF:
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("proof")])
        items[:] = [item for item in items if not item.get_closest_marker("proof")]


def pytest_collection_finish() -> None:
    """Keep the garbage collector from scanning thousands of collected tests again and again."""
    gc.collect()
    gc.freeze()
