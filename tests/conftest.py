"""Settings that all tests share: Hypothesis, third-party programs, markers and failure reports."""

import gc
import os

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from redoubt.data.knn import libraries
from testbed import reference_servers, utilities
from testbed.simulator.hash_seed import pin_hash_seed
from tests.effort import IS_PROOF
from tests.selection import derived_markers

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


class EarlyFailures:
    """Prints each failure when it happens. pytest's own report comes only at the end of a long run."""

    def __init__(self, config: pytest.Config) -> None:
        self.config = config

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        terminal = self.config.pluginmanager.getplugin("terminalreporter")
        if report.failed and terminal is not None:
            reason = str(getattr(report.longrepr, "reprcrash", None) or report.longrepr)
            terminal.write(f"\nFAILING {report.nodeid} ({report.when})\n  {reason[:2000]}\n", flush=True)


def pytest_configure(config: pytest.Config) -> None:
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(EarlyFailures(config))


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> None:
    """Make every seed reproduce its run. Capturing has redirected the descriptors that a restart inherits."""
    if os.environ.get("PYTHONHASHSEED") != "0":
        config.pluginmanager.getplugin("capturemanager").stop_global_capturing()
        pin_hash_seed()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Download the programs that tests run by name: Redis 7.0, and nft and strace for faults."""
    marks = {mark.name for mark in item.iter_markers()}
    if marks & {"process", "differential", "cluster"}:
        reference_servers.reference_program(reference_servers.DEFAULT)
    if "cluster" in marks:
        utilities.program("nft")
        utilities.program("strace")


def pytest_itemcollected(item: pytest.Item) -> None:
    path, test, *_ = item.nodeid.removeprefix("tests/").partition("[")[0].split("::")
    for name in derived_markers(path, test, {mark.name for mark in item.iter_markers()}):
        item.add_marker(name)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not IS_PROOF:
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("proof")])
        items[:] = [item for item in items if not item.get_closest_marker("proof")]


def pytest_collection_finish() -> None:
    """Keep the garbage collector from scanning thousands of collected tests again and again."""
    gc.collect()
    gc.freeze()
