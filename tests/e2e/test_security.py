"""No client notices when TLS is enabled and certificates and passwords are rotated."""

from __future__ import annotations

from pathlib import Path

import pytest

from campaigns.security import SecurityScenario
from devcluster.deployment import Deployment
from tests.e2e.conftest import RESOURCES

pytestmark = pytest.mark.cluster


def test_clients_see_no_error_while_tls_is_enabled_and_passwords_rotate(
    deployment: Deployment, tmp_path: Path
) -> None:
    scenario = SecurityScenario(deployment, tmp_path)
    scenario.run(shards=1, replicasPerShard=1, resources=RESOURCES)
    print(*scenario.steps, sep="\n")
    assert (scenario.lost, scenario.errors) == ([], [])
    assert scenario.writes > 0
