"""`helm --wait` succeeds only when the change is in force, and fails only when the change cannot finish."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from devcluster.deployment import TIMEOUT_S, Deployment
from tests.charts.installation import CLUSTER_CHART, SMALL, Installed
from tests.e2e.conftest import pod_uids
from tests.e2e.reverting import claims, under_quota

pytestmark = pytest.mark.cluster

SPEC = SMALL | {"topology": "Replicated", "storage": {"size": "1Gi"}}
FULL_QUOTA = {"pods": "2", "requests.storage": "2Gi"}
WAIT = ("--wait", f"--timeout={TIMEOUT_S}s")


@pytest.fixture
def demo(installed: Installed) -> Iterator[Deployment]:
    """A release that uses all of its namespace's quota."""
    with under_quota(installed.cluster, FULL_QUOTA) as deployment:
        upgrade(installed, deployment)
        yield deployment


def upgrade(installed: Installed, demo: Deployment, **changes: Any) -> None:
    release = (demo.name, str(CLUSTER_CHART), "-n", demo.namespace)
    installed.helm("upgrade", "--install", *release, *WAIT, values=SPEC | changes)


def test_a_refused_size_fails_and_its_rollback_and_a_tls_rollout_under_a_full_quota_succeed(
    installed: Installed, demo: Deployment
) -> None:
    with pytest.raises(RuntimeError, match="Failed"):
        upgrade(installed, demo, storage={"size": "10Gi"})
    assert "PersistentVolumeClaim" in demo.blockers("RequestRefused")[0]["evidence"]

    installed.helm("rollback", demo.name, "-n", demo.namespace, *WAIT)
    assert {one["spec"]["resources"]["requests"]["storage"] for one in claims(demo)} == {"1Gi"}

    before = pod_uids(demo)
    upgrade(installed, demo, tls={"mode": "Required"})
    assert demo.condition("TLSApplied") == "True"
    assert not pod_uids(demo) & before
