"""The control plane gets only the flags that its version supports."""

from __future__ import annotations

import pytest

from devcluster.cluster import DevCluster
from devcluster.control_plane import controller_manager

pytestmark = pytest.mark.cluster


@pytest.mark.parametrize(("version", "is_named"), [("1.29", False), ("1.37", True)])
def test_only_controllers_that_the_version_has_are_switched_off(
    cluster: DevCluster, monkeypatch: pytest.MonkeyPatch, version: str, is_named: bool
) -> None:
    monkeypatch.setenv("REDOUBT_KUBERNETES", version)
    words = " ".join(controller_manager(cluster.state, cluster.settings).command)
    assert "-endpoints-controller" in words
    assert ("-device-taint-eviction-controller" in words) is is_named
