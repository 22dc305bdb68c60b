"""No client notices an upgrade from the released commit, or a rollback of the operator."""

from __future__ import annotations

import pytest

from campaigns.upgrade import RELEASES, UpgradeScenario
from devcluster import commits
from devcluster.cluster import DevCluster
from devcluster.deployment import Deployment, Platform
from devcluster.nodes.cluster import NodeCluster, offer_commit
from tests.e2e.conftest import RESOURCES, wait_for_reconciles
from tests.e2e.lifecycle import wait, wait_until_idle

pytestmark = pytest.mark.cluster


@pytest.fixture(autouse=True)
def has_older_images(platform: Platform) -> None:
    if not isinstance(platform, DevCluster | NodeCluster):
        pytest.skip("a node of your own may lack the images of the releases")


@pytest.mark.parametrize("release", [RELEASES[0], pytest.param(RELEASES[-1], marks=pytest.mark.proof)])
def test_an_upgrade_under_clients_loses_nothing_and_no_client_sees_an_error(
    deployment: Deployment, release: str
) -> None:
    scenario = UpgradeScenario(deployment, release=release)
    scenario.run(replicasPerShard=1, resources=RESOURCES)
    print(*scenario.steps, f"{scenario.writes} writes", sep="\n")
    assert (scenario.lost, scenario.errors) == ([], [])
    assert scenario.writes > 0


@pytest.mark.proof
@pytest.mark.parametrize("release", RELEASES[1:])
def test_an_upgrade_from_a_release_with_tls_restarts_no_server(deployment: Deployment, release: str) -> None:
    def restarts() -> dict[str, int]:
        return {
            one["metadata"]["uid"]: one["status"]["containerStatuses"][0]["restartCount"]
            for one in deployment.pods()
        }

    platform = deployment.platform
    try:
        deployment.install_operator(manifests=offer_commit(platform, release) / "manifests")
        image = f"redoubt-server:{commits.TAG}{release}"
        deployment.apply(
            shards=1, image=image, resources=RESOURCES, storage={"size": "1Gi"}, tls={"mode": "Required"}
        )
        wait_until_idle(deployment)
        before = restarts()
    finally:
        deployment.install_operator()
    secret = ("secret", f"{deployment.name}-connection", "-n", deployment.namespace, "--ignore-not-found")
    wait(deployment, lambda: bool(platform.kubectl("get", *secret)), "the new operator has taken over")
    wait_for_reconciles(deployment)
    wait_until_idle(deployment)
    assert (restarts(), deployment.blockers()) == (before, [])
