"""Pytest fixtures for tests that need Kubernetes (`cluster`, `namespace`, `faults`), and their scheduling.

A conftest loads this plugin by importing its `pytest_configure`. `cluster` is a devcluster that starts with
the first test that needs it. REDOUBT_TEST_DEVCLUSTER names the state of a running devcluster to use instead.
`@pytest.mark.cluster` marks a test that needs a control plane. `@pytest.mark.faults(...)` names the faults
that a test injects. The test is skipped if the provider lacks one, and the run's summary gives the reason.

To run the tests in parallel, use `-n 4 --dist loadgroup --no-loadscope-reorder`.
"""

from __future__ import annotations

import os
import sys
import uuid
from collections.abc import Generator, Iterator
from contextlib import suppress
from typing import Final

import pytest

from devcluster.api_client import ApiRefusal
from devcluster.cluster import DevCluster
from devcluster.deployment import TIMEOUT_S, Deployment
from devcluster.faults import DevclusterFaults, Fault, Faults, RealnodeFaults
from devcluster.realnode import Realnode

NAME: Final = "devcluster"
# The session fixtures that start a control plane: here, in tests/charts and in tests/e2e.
CONTROL_PLANES: Final = ("cluster", "bare", "restrictive", "platform")
# These groups of tests start first, longest first, so that the workers finish at about the same time.
LONGEST_GROUPS: Final = (
    "bare", "cluster", "restrictive", "test_predictions", "test_failover", "test_create", "test_backup",
    "test_selftest", "test_cache_sizing", "test_topologies", "test_scaling", "test_upgrade", "test_alerts",
    "test_users", "test_tenants", "test_disaster_recovery", "test_planned_work", "test_applications",
    "test_security", "test_client_matrix", "test_archive", "test_life", "test_chaos",
)  # fmt: skip
# Several control planes share the CPUs. One thread each and fewer garbage collections save CPU time.
GO_TUNING: Final = {"GOMAXPROCS": "1", "GOGC": "400", "GOMEMLIMIT": "1GiB"}
TEST_TIMEOUT_S: Final = 1200  # The first test of a worker also starts a control plane.
WORKLOADS: Final = (
    ("/apis/redoubt.dev/v1alpha1", "redoubtclusters"),
    ("/apis/apps/v1", "deployments"),
    ("/api/v1", "pods"),
)
_SKIPPED: Final[dict[str, str]] = {}  # The reason for each skipped fault.


def pytest_configure(config: pytest.Config) -> None:
    """Register this plugin and its marks once, even if several conftests import it."""
    if not config.pluginmanager.has_plugin(NAME):
        config.pluginmanager.register(sys.modules[__name__], NAME)
        config.addinivalue_line(
            "markers", "faults(*names): skipped where the provider lacks one of these faults"
        )


def _control_plane(item: pytest.Item | None) -> str:
    """Return the name of the fixture whose control plane a test uses, or an empty string."""
    if item is None or not item.get_closest_marker("cluster"):
        return ""
    return next((name for name in CONTROL_PLANES if name in getattr(item, "fixturenames", ())), "")


def _group(item: pytest.Item) -> str:
    name = _control_plane(item)
    return item.path.stem if name == "platform" else name


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Group the tests by control plane for `--dist loadgroup`, and move the longest groups to the front.

    Each end-to-end module is a group of its own. A worker runs all its end-to-end modules on one devcluster.
    """
    for item in items:
        if group := _group(item):
            item.add_marker(pytest.mark.xdist_group(group))
        if item.get_closest_marker("cluster") and not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(TEST_TIMEOUT_S))
    ranks = {group: rank for rank, group in enumerate(LONGEST_GROUPS)} | {"": len(LONGEST_GROUPS) + 1}
    items.sort(key=lambda item: ranks.get(_group(item), len(LONGEST_GROUPS)))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None]:
    """Stop a control plane when the worker moves on to other tests. An idle one uses 5% of a core."""
    try:
        return (yield)
    finally:
        name = _control_plane(item)
        if name and name != _control_plane(nextitem) and isinstance(item, pytest.Function):
            # Pytest has no public way to end a session fixture early. It sets the fixture up again on demand.
            item._fixtureinfo.name2fixturedefs[name][-1].finish(item._request)  # type: ignore[arg-type]


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DevCluster]:
    """The devcluster of this run."""
    if running := os.environ.get("REDOUBT_TEST_DEVCLUSTER"):
        yield DevCluster(state=running)
        return
    with DevCluster(nodes=4, state=tmp_path_factory.mktemp("devcluster"), variables=GO_TUNING) as started:
        yield started


@pytest.fixture
def namespace(cluster: DevCluster) -> Iterator[str]:
    """A new namespace for one test."""
    yield from new_namespace(cluster)


def new_namespace(cluster: DevCluster | Realnode) -> Iterator[str]:
    """Yield a new namespace with its default ServiceAccount, and then delete its workloads.

    Deleting the namespace itself costs more CPU time than most tests, so only a long-lived devcluster does.
    """
    name = f"test-{uuid.uuid4().hex[:8]}"
    cluster.api.request("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
    accounts = f"/api/v1/namespaces/{name}/serviceaccounts"
    Deployment(cluster).wait_until(
        lambda: cluster.read(accounts)["items"], TIMEOUT_S, f"the ServiceAccount of namespace {name}"
    )
    yield name
    if os.environ.get("REDOUBT_TEST_DEVCLUSTER"):
        cluster.api.request("DELETE", f"/api/v1/namespaces/{name}")
        return
    for api, plural in WORKLOADS:
        with suppress(ApiRefusal):  # The CRD may not be installed.
            cluster.api.request("DELETE", f"{api}/namespaces/{name}/{plural}")


@pytest.fixture
def faults(request: pytest.FixtureRequest) -> Faults:
    """The fault provider: the real node in REDOUBT_REALNODE, or else the devcluster."""
    provider: Faults
    if os.environ.get("REDOUBT_REALNODE"):
        provider = RealnodeFaults()
    else:
        started: DevCluster = request.getfixturevalue("cluster")
        provider = DevclusterFaults(started)
    for mark in request.node.iter_markers("faults"):
        for name in mark.args:
            if reason := provider.lacking.get(Fault(name)):
                _SKIPPED[str(name)] = reason
                pytest.skip(f"{provider.provider} does not support the fault {name}: {reason}")
    return provider


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """List the faults that tests requested but the provider does not support."""
    for fault, reason in sorted(_SKIPPED.items()):
        terminalreporter.write_line(f"not tested: {fault} ({reason})")
