"""Under default-deny NetworkPolicies, the supplied policies allow everything that Redoubt needs."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlsplit

import pytest

from devcluster.deployment import MANIFESTS, OPERATOR_NAMESPACE, Deployment, Platform
from devcluster.nodes.cluster import NodeCluster
from devcluster.nodes.layout import NODE_RANGE
from devcluster.nodes.network_policies import enforced_policies
from redoubt_operator.model import names
from testbed.archive_store import ArchiveStore
from tests.e2e.lifecycle import fail_over_update_and_restore, wait

pytestmark = [pytest.mark.cluster, pytest.mark.proof]

SUPPLIED = {
    "default": MANIFESTS / "default-deny/clusters.yaml",
    OPERATOR_NAMESPACE: MANIFESTS / "default-deny/operator.yaml",
}


def policy(name: str, labels: dict[str, str], **rules: list[Any]) -> str:
    spec = {"podSelector": {"matchLabels": labels}, "policyTypes": [one.title() for one in rules], **rules}
    manifest = {"kind": "NetworkPolicy", "metadata": {"name": name, "labels": {"test": "own"}}, "spec": spec}
    return json.dumps({"apiVersion": "networking.k8s.io/v1", **manifest})


@pytest.fixture
def default_deny(platform: Platform, endpoint: str) -> Iterator[None]:
    """Add only what the manual leaves to the user: clients outside the namespace, and the store's port."""
    if not isinstance(platform, NodeCluster):
        pytest.skip("only the real nodes enforce NetworkPolicies")
    clients = {"from": [{"ipBlock": {"cidr": NODE_RANGE}}], "ports": [{"port": 6379}, {"port": 6381}]}
    store = {"ports": [{"port": urlsplit(endpoint).port}]}
    platform.kubectl(
        "apply", "-f", "-", input=policy("clients", {names.LABEL_APP: "redoubt"}, ingress=[clients])
    )
    platform.kubectl(
        "apply", "-f", "-", input=policy("store", {names.LABEL_APP: names.BACKUP_APP}, egress=[store])
    )
    for namespace, supplied in SUPPLIED.items():
        platform.kubectl("apply", "-n", namespace, "-f", str(supplied))
        platform.kubectl("apply", "-n", namespace, "-f", "-", input=policy("deny", {}, ingress=[], egress=[]))
    with enforced_policies(platform):
        # The rules do not affect the connections that the operator already has.
        platform.kubectl("rollout", "restart", "deployment/redoubt-operator", "-n", OPERATOR_NAMESPACE)
        Deployment(platform).scale_operator(None)
        yield
    for namespace, supplied in SUPPLIED.items():
        platform.kubectl("delete", "networkpolicy", "-n", namespace, "-l", "test=own")
        platform.kubectl("delete", "-n", namespace, "-f", str(supplied), "--ignore-not-found")


@pytest.mark.usefixtures("default_deny")
def test_a_cluster_is_created_fails_over_is_updated_backed_up_and_restored(
    deployment: Deployment, archive_store: ArchiveStore
) -> None:
    fail_over_update_and_restore(deployment, archive_store)

    # The policies are really enforced: without this rule, the operator cannot read the archive's progress.
    deployment.platform.kubectl(
        "patch", "networkpolicy/redoubt-jobs", "--type=merge", "-p", '{"spec": {"ingress": []}}'
    )
    wait(deployment, lambda: deployment.condition("Archived") != "True", "the operator loses the archive Pod")
