"""No client notices an upgrade from the released commit, or a rollback of the operator."""

from __future__ import annotations

import pytest

from campaigns.upgrade import RELEASES, UpgradeScenario
from devcluster import commits
from devcluster.cluster import DevCluster
from devcluster.deployment import Deployment
from tests.e2e.conftest import RESOURCES, wait_for_reconciles
from tests.e2e.lifecycle import wait, wait_until_idle

pytestmark = pytest.mark.cluster


@pytest.mark.parametrize("release", [RELEASES[0], pytest.param(RELEASES[-1], marks=pytest.mark.proof)])
def test_an_upgrade_under_clients_loses_nothing_and_no_client_sees_an_error(
    deployment: Deployment, release: str
) -> None:
    if not isinstance(deployment.platform, DevCluster):
        pytest.skip("only a devcluster has the released version beside today's")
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
    if not isinstance(platform, DevCluster):
        pytest.skip("only a devcluster has the released version beside today's")
    try:
        deployment.install_operator(manifests=commits.build(release) / "manifests")
        image = f"redoubt-server:{commits.TAG}{release}"
        deployment.apply(
            shards=1, image=image, resources=RESOURCES, storage={"size": "1Gi"}, tls={"mode": "Required"}
        )
        wait_until_idle(deployment)
        before = restarts()
    finally:
        deployment.install_operator()
    secret = f"/api/v1/namespaces/{deployment.namespace}/secrets/{deployment.name}-connection"
    wait(deployment, lambda: platform.find(secret) is not None, "the new operator has taken over")
    wait_for_reconciles(deployment)
    wait_until_idle(deployment)
    assert (restarts(), deployment.blockers()) == (before, [])
