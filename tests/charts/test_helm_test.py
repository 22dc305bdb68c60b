"""`helm test` runs the self-test with the chart's own Role, and reports its verdict."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator

import pytest

from devcluster.deployment import TIMEOUT_S
from tests.charts.installation import SYSTEM, Installed

pytestmark = pytest.mark.cluster

NAME = "redoubt-operator-selftest"
TEST = ("test", "redoubt-operator", "-n", SYSTEM, "--logs", f"--timeout={TIMEOUT_S}s")


@pytest.fixture
def release(installed: Installed) -> Iterator[Installed]:
    yield installed
    installed.cluster.kubectl("delete", "pod", NAME, "-n", SYSTEM, "--ignore-not-found")


@pytest.mark.timeout(2 * TIMEOUT_S)
def test_the_defaults_pass_and_leave_only_the_log(release: Installed) -> None:
    assert "The self-test passed." in release.helm(*TEST)
    remaining = release.cluster.kubectl(
        "get", "rdc,pods,pvc,sa,roles,rolebindings", "-n", SYSTEM, "-o", "name"
    )
    assert [one for one in remaining.split() if "selftest" in one] == [f"pod/{NAME}"]


@pytest.mark.proof
def test_a_failed_step_fails_the_command(release: Installed, namespace: str) -> None:
    spec = {"topology": "Replicated", "storage": {"size": "1Gi", "className": "gold"}}
    release.install_operator(selftest={"namespace": namespace, "spec": spec, "timeoutSeconds": 15})
    try:
        with pytest.raises(RuntimeError, match=NAME):
            release.helm(*TEST)
        assert '"gold" not found' in release.cluster.kubectl("logs", NAME, "-n", SYSTEM)
    finally:
        release.install_operator()


def test_the_program_needs_no_package_that_the_operator_image_lacks() -> None:
    program = "import sys; sys.modules['rich'] = None; import redoubt_operator.kubectl.selftest.__main__"
    assert subprocess.run([sys.executable, "-c", program]).returncode == 0
