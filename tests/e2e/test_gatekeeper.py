"""The real Gatekeeper, with rules for unique Service selectors and probes, refuses nothing of Redoubt."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from devcluster.cluster import DevCluster
from devcluster.deployment import TIMEOUT_S, Deployment, Platform
from devcluster.pytest_plugin import GO_TUNING
from devcluster.state import Mode
from testbed.archive_store import ArchiveStore
from testbed.gatekeeper import denials, running_gatekeeper
from tests.e2e.application import Application
from tests.e2e.conftest import create
from tests.e2e.lifecycle import differing_keys, fail_over_update_and_restore, wait_until_idle

# The first run builds Gatekeeper.
pytestmark = [pytest.mark.cluster, pytest.mark.proof, pytest.mark.timeout(3600)]

PROBE = {"tcpSocket": {"port": 8000}}


@pytest.fixture(scope="module")
def gatekeeper(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("gatekeeper")


@pytest.fixture(scope="module")
def platform(gatekeeper: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Platform]:
    """A devcluster whose only policies are Gatekeeper's. They apply to the operator's Pods too."""
    state = tmp_path_factory.mktemp("policed")
    with (
        DevCluster(state=state, variables=GO_TUNING, mode=Mode.PERMISSIVE) as cluster,
        running_gatekeeper(cluster, gatekeeper),
    ):
        cluster.faults.delivers_before_kill = True
        Deployment(cluster).wait_until(
            lambda: refusal(cluster, pod()) != "", TIMEOUT_S, "the API server calls Gatekeeper"
        )
        Deployment(cluster).install_operator()
        yield cluster


@pytest.fixture
def no_denials(platform: Platform, gatekeeper: Path) -> Iterator[None]:
    earlier = len(denials(gatekeeper))
    yield
    assert denials(gatekeeper)[earlier:] == []


def test_a_pod_needs_both_probes(platform: Platform, gatekeeper: Path) -> None:
    assert "container shop has no livenessProbe" in refusal(platform, pod(readinessProbe=PROBE))
    assert "container shop has no readinessProbe" in refusal(platform, pod(livenessProbe=PROBE))
    assert refusal(platform, pod(readinessProbe=PROBE, livenessProbe=PROBE)) == ""
    assert denials(gatekeeper)[-1] == "Pod shop: denied admission: container shop has no readinessProbe"


def test_a_service_needs_its_own_selector(platform: Platform) -> None:
    for name in ("shop", "till"):
        platform.kubectl("create", "-f", "-", input=json.dumps(service(name, app=name)))
    Deployment(platform).wait_until(
        lambda: "Service shop has the same selector" in refusal(platform, service("twin", app="shop")),
        TIMEOUT_S,
        "Gatekeeper refuses a new Service",
    )
    with pytest.raises(RuntimeError, match="Service shop has the same selector"):
        platform.kubectl("set", "selector", "service/till", "app=shop")
    assert refusal(platform, service("twin", app="shop", tier="web")) == ""
    elsewhere = service("shop", app="shop")
    elsewhere["metadata"]["namespace"] = "kube-public"
    assert "Service shop has the same selector" in refusal(platform, elsewhere)


@pytest.mark.usefixtures("no_denials")
def test_a_cluster_is_created_fails_over_is_updated_backed_up_and_restored(
    deployment: Deployment, archive_store: ArchiveStore
) -> None:
    fail_over_update_and_restore(deployment, archive_store)


@pytest.mark.usefixtures("no_denials")
@pytest.mark.parametrize("layout", [{"topology": "Replicated"}, {"shards": 2}], ids=["pair", "shards"])
def test_the_services_follow_a_deleted_master(deployment: Deployment, layout: dict[str, Any]) -> None:
    create(deployment, **layout, network={"stableAddresses": True})
    with Application(deployment) as application:
        application.wait_for_writes()
        deployment.platform.faults.delete(deployment.master_of(0)["metadata"]["name"], deployment.namespace)
        deployment.wait_settled()
        wait_until_idle(deployment)
        application.wait_for_writes()
    assert (differing_keys(deployment, application.data()), deployment.blockers()) == ([], [])


@pytest.mark.usefixtures("no_denials")
def test_another_namespace_can_have_a_cluster_of_the_same_name(
    platform: Platform, deployment: Deployment
) -> None:
    platform.kubectl("create", "namespace", "staging")
    for one in (deployment, Deployment(platform, deployment.name, "staging")):
        create(one, topology="Replicated", replicasPerShard=0).wait_settled()
        assert one.service_endpoint(one.name) and one.blockers() == []


def refusal(platform: Platform, manifest: dict[str, Any]) -> str:
    """Return Gatekeeper's reason to refuse a new object, or "" if the API server accepts the object."""
    try:
        platform.kubectl("create", "--dry-run=server", "-f", "-", input=json.dumps(manifest))
    except RuntimeError as error:
        if '"validation.gatekeeper.sh" denied' not in str(error):
            raise
        return str(error)
    return ""


def pod(**probes: Any) -> dict[str, Any]:
    spec = {"containers": [{"name": "shop", "image": "devcluster-tools", **probes}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "shop"}, "spec": spec}


def service(name: str, **selector: str) -> dict[str, Any]:
    spec = {"selector": selector, "ports": [{"port": 8000}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}
