"""One Kubernetes cluster with the operator installed, and the RedoubtClusters of the end-to-end tests.

Each Pod costs about a second of CPU time, so the tests of a module share a RedoubtCluster where they can.

REDOUBT_REALNODE=<directory> selects a real node, and REDOUBT_TEST_DEVCLUSTER=<state> a running devcluster. A
test declares its faults with `needs(fault, ...)`, and is skipped if the provider lacks one.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from devcluster.cluster import DevCluster
from devcluster.deployment import TIMEOUT_S, Deployment, Platform
from devcluster.faults import Fault
from devcluster.nodes.cluster import NodeCluster, real_platform
from devcluster.pytest_plugin import GO_TUNING
from devcluster.pytest_plugin import pytest_configure as pytest_configure
from devcluster.realnode import Realnode
from devcluster.state import Mode
from devcluster.workloads.shard_writer import Writer
from testbed.archive_store import SECRET, ArchiveStore
from testbed.s3 import CREDENTIALS, s3_server
from tests.effort import effort

RESOURCES = {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}}
WRITE_PAUSE_S = effort(test=0.02, proof=0.001)
POLL_INTERVAL_S = effort(test=0.3, proof=0.1)


def create(deployment: Deployment, **spec: Any) -> Deployment:
    """Apply a spec, by default with one replica for each shard, and wait until all replicas are in sync."""
    deployment.apply(**{"replicasPerShard": 1, "resources": RESOURCES, **spec})
    deployment.wait_ready()
    deployment.wait_synced()
    return deployment


@contextmanager
def created(platform: Platform, name: str, **spec: Any) -> Iterator[Deployment]:
    """Yield a new RedoubtCluster whose replicas are in sync, and delete it afterwards."""
    deployment = Deployment(platform, name)
    try:
        yield create(deployment, **spec)
    finally:
        deployment.delete()


def wait_for_writes(deployment: Deployment, *writers: Writer, count: int = 20) -> None:
    """Wait until each writer has this many more acknowledged writes."""
    goals = [(one, len(one.acknowledged) + count) for one in writers]
    deployment.wait_until(
        lambda: all(len(one.acknowledged) >= goal for one, goal in goals), TIMEOUT_S, "the clients write"
    )


def kill_together(deployment: Deployment, pods: list[str]) -> None:
    """Kill several Pods so that none can copy data from another in between."""
    faults = deployment.platform.faults
    for fault in (faults.freeze, faults.kill):
        for pod in pods:
            fault(pod, deployment.namespace)


def pod_uids(deployment: Deployment) -> set[str]:
    return {pod["metadata"]["uid"] for pod in deployment.pods()}


def delete_and_apply_again(deployment: Deployment, meanwhile: Callable[[], object] = lambda: None) -> None:
    """Delete the resource but not its volumes, apply the same spec, and wait until the cluster is Ready."""
    spec = deployment.resource()["spec"]
    deployment.platform.kubectl("delete", "rdc", deployment.name, "-n", deployment.namespace)
    deployment.wait_until(lambda: not deployment.pods(), TIMEOUT_S, "the Pods are gone")
    meanwhile()
    deployment.apply(**spec)
    deployment.wait_ready()


@pytest.fixture(scope="session")
def platform(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Platform]:
    yield from _paced(_platform(tmp_path_factory, Mode.selected()))


@pytest.fixture(scope="session")
def restrictive(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Platform]:
    """A devcluster in the restrictive mode, unless the environment selects a running cluster."""
    yield from _paced(_platform(tmp_path_factory, Mode.RESTRICTIVE))


def _paced(platforms: Iterator[Platform]) -> Iterator[Platform]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Deployment, "write_pause_s", WRITE_PAUSE_S)
        patch.setattr(Deployment, "poll_interval_s", POLL_INTERVAL_S)
        yield from platforms


def _platform(tmp_path_factory: pytest.TempPathFactory, mode: Mode) -> Iterator[Platform]:
    if directory := os.environ.get("REDOUBT_REALNODE"):
        node = real_platform(directory)
        node.restrict()
        node.offer_volumes(64)  # A released volume is not reused.
        Deployment(node).install_operator()
        yield node
        return
    if running := os.environ.get("REDOUBT_TEST_DEVCLUSTER"):
        started = DevCluster(state=running)
        started.faults.delivers_before_kill = True
        Deployment(started).install_operator()
        yield started
        return
    with DevCluster(nodes=4, state=tmp_path_factory.mktemp("e2e"), variables=GO_TUNING, mode=mode) as cluster:
        cluster.faults.delivers_before_kill = True
        Deployment(cluster).install_operator()
        yield cluster


@pytest.fixture(autouse=True)
def recovered_nodes(request: pytest.FixtureRequest) -> Iterator[None]:
    """Keep the next test from starting while a real node boots or an operator Pod restarts."""
    platform = request.getfixturevalue("platform") if "platform" in request.fixturenames else None
    yield
    if isinstance(platform, NodeCluster):
        operator = Deployment(platform)
        operator.wait_until(lambda: _has_recovered(operator), TIMEOUT_S, "the nodes and the operator recover")


def _has_recovered(operator: Deployment) -> bool:
    with suppress(OSError, KeyError):
        operator_metric(operator, "reconciles_total")  # Every operator Pod answers.
        return not any(one["spec"].get("taints") for one in operator.platform.read("/api/v1/nodes")["items"])
    return False


@pytest.fixture
def needs(platform: Platform) -> Callable[..., None]:
    def check(*faults: Fault) -> None:
        for fault in faults:
            if fault in platform.faults.lacking:
                pytest.skip(f"{platform.faults.provider} lacks {fault}: {platform.faults.lacking[fault]}")

    return check


@pytest.fixture
def deployment(platform: Platform, request: pytest.FixtureRequest) -> Iterator[Deployment]:
    name = request.node.name.removeprefix("test_").replace("_", "-").split("[")[0][:30].strip("-")
    deployment = Deployment(platform, name)
    yield deployment
    deployment.delete()


@pytest.fixture(scope="module")
def shared(platform: Platform, request: pytest.FixtureRequest) -> Iterator[Deployment]:
    """One cluster for the tests of a module. It has three shards unless the module defines SHARED_SPEC."""
    name = request.module.__name__.rpartition(".")[2].removeprefix("test_").replace("_", "-")
    with created(platform, f"shared-{name}", **getattr(request.module, "SHARED_SPEC", {"shards": 3})) as one:
        yield one


@pytest.fixture
def serving(shared: Deployment) -> Deployment:
    """The module's cluster, after it has recovered from the previous test."""
    shared.forget_password()
    shared.wait_settled()
    shared.wait_ready()
    return shared


@pytest.fixture
def endpoint(platform: Platform, tmp_path: Path) -> Iterator[str]:
    """A real S3 server with the bucket `backups`, which pods can reach."""
    # The Pods of a real node have their own loopback.
    host = platform.address if isinstance(platform, Realnode) else "127.0.0.1"
    with s3_server(tmp_path / "s3", "backups", host=host) as address:
        yield address


@pytest.fixture
def archive_store(platform: Platform, endpoint: str) -> Iterator[ArchiveStore]:
    """A prefix of that bucket, with its credentials in a Secret."""
    store = ArchiveStore(endpoint, CREDENTIALS)
    store.install(Deployment(platform))
    yield store
    Deployment(platform).delete_secret(SECRET)


def operator_metric(deployment: Deployment, name: str) -> float:
    """Return the sum of a metric's series over all operator Pods."""
    scrapes = (deployment.scrape(pod["status"]["podIP"], 8080) for pod in deployment.operator_pods())
    return sum(one.get(f"redoubt_operator_{name}", 0.0) for one in scrapes)


def wait_for_reconciles(deployment: Deployment, count: int = 3) -> None:
    """Trigger reconciles and wait for each, so that a test can check what the operator does not do."""
    resource = (f"rdc/{deployment.name}", "-n", deployment.namespace)
    for _ in range(count):
        before = operator_metric(deployment, "reconciles_total")
        deployment.platform.kubectl(
            "annotate", *resource, "--overwrite", f"redoubt.dev/test-reconciles={before}"
        )
        deployment.wait_until(
            lambda before=before: operator_metric(deployment, "reconciles_total") > before,
            TIMEOUT_S,
            "the operator reconciles",
        )
