"""Optional features work in combination, with their default settings.

Under a writer, each cluster grows, gets a rolling update, and hibernates if its case says so. The cluster,
and a restore of its archive, must then hold exactly the acknowledged writes.
"""

from __future__ import annotations

import json
import math
from collections.abc import Iterator
from itertools import combinations, product
from pathlib import Path
from typing import Any

import pytest
from redis.exceptions import AuthenticationError, NoPermissionError, OutOfMemoryError

from devcluster.deployment import Deployment, Platform
from testbed.archive_store import ArchiveStore
from tests.e2e.application import Application, connect
from tests.e2e.conftest import pod_uids
from tests.e2e.feature_pairs import CASES, Case, Feature
from tests.e2e.lifecycle import differing_keys, restore_archive, trust_ca, wait, wait_until_idle

USER = {
    "name": "app",
    "passwordSecretName": "pairs-password",
    "acl": ["~app:*", "+@read", "+@write", "+@connection", "-@dangerous", "+cluster|slots"],
}
FILLED_SHARE = 0.83  # The autoscaler acts at 80% of maxmemory.
FILLER_BYTES = 100_000


def test_the_cases_cover_every_pair_of_features() -> None:
    for one, other in combinations(Feature, 2):
        covered = {(one in case, other in case) for case in CASES}
        assert covered == set(product((False, True), repeat=2)), (one, other)


def test_fewer_cases_cannot_cover_every_pair() -> None:
    """N cases cover at most C(N - 1, ceil(N / 2)) features, by the bound of Kleitman and Spencer."""
    fewer = len(CASES) - 1
    assert math.comb(fewer - 1, math.ceil(fewer / 2)) < len(Feature)


@pytest.fixture
def cluster_pair(platform: Platform, case: Case) -> Iterator[tuple[Deployment, Deployment]]:
    """The cluster of a case, and the target of its restore."""
    name = f"pairs-{CASES.index(case)}"
    pair = Deployment(platform, name), Deployment(platform, f"{name}-restored")
    pair[0].write_secret(USER["passwordSecretName"], password="password-of-app")
    yield pair
    for one in pair:
        one.delete()
    pair[0].delete_secret(USER["passwordSecretName"])


@pytest.mark.cluster
@pytest.mark.proof
@pytest.mark.parametrize("case", CASES, ids="-".join)
def test_combined_features_lose_no_write(
    case: Case, cluster_pair: tuple[Deployment, Deployment], request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    source, restored = cluster_pair
    store = request.getfixturevalue("archive_store") if Feature.ARCHIVE in case else None
    source.apply(**spec_of(case, store))
    wait_until_idle(source)
    trust_ca(source, tmp_path)
    with Application(source) as application:
        application.wait_for_writes()
        filler = grow(source, case)
        size = size_of(source)
        application.wait_for_writes()
        replace_pods(source)
        application.wait_for_writes()
        if Feature.HIBERNATION in case:
            hibernate_and_wake(source)
            application.wait_for_writes()
    expected = filler | application.data()
    assert differing_keys(source, expected) == []
    assert (size_of(source), source.condition("DataLost")) == (size, "False")
    refusals = (AuthenticationError, NoPermissionError, OutOfMemoryError)
    assert [error for error in application.errors if isinstance(error, refusals)] == []
    if store is not None:
        restore_archive(source, restored, store)
        assert size_of(restored) == size and "changedAt" not in restored.status("autoscaling")
        trust_ca(restored, tmp_path)
        assert differing_keys(restored, expected) == []


def spec_of(case: Case, store: ArchiveStore | None) -> dict[str, Any]:
    is_replicated = Feature.REPLICATED in case
    bounds = (
        {"memory": {"min": "128Mi", "max": "512Mi"}} if is_replicated else {"shards": {"min": 1, "max": 4}}
    )
    fields: dict[Feature, dict[str, Any]] = {
        Feature.TLS: {"tls": {"mode": "Required"}},
        Feature.USERS: {"users": [USER]},
        Feature.ARCHIVE: {"archive": {"store": store and store.spec}},
        Feature.HIBERNATION: {"storage": {"size": "1Gi"}},
        Feature.AUTOSCALING: {"autoscaling": bounds},
        Feature.EXTERNAL: {"expose": {"type": "NodePort"}},
        Feature.REPLICATED: {"topology": "Replicated", "standalone": True},
        Feature.NO_REPLICAS: {"replicasPerShard": 0},
    }
    spec = {"shards": 1, "resources": {"requests": {"memory": "64Mi"}, "limits": {"memory": "128Mi"}}}
    for feature in case:
        spec |= fields[feature]
    return spec


def grow(deployment: Deployment, case: Case) -> dict[str, bytes]:
    """Add a shard, or memory in the Replicated topology. Return the keys that triggered the autoscaler."""
    is_replicated = Feature.REPLICATED in case
    filler = {}
    if Feature.AUTOSCALING in case:
        filler = fill(deployment)
    elif is_replicated:
        patch(deployment, resources={"limits": {"memory": "192Mi"}})
    else:
        patch(deployment, shards=2)
    wanted = (1, {"192Mi"}) if is_replicated else (2, {"128Mi"})
    wait(deployment, lambda: size_of(deployment) == wanted, f"the size is {wanted}")
    wait_until_idle(deployment)
    return filler


def fill(deployment: Deployment) -> dict[str, bytes]:
    """Write keys until the autoscaler must act or has acted."""
    written: dict[str, bytes] = {}
    with (
        connect(deployment) as client,
        deployment.client(deployment.master_of(0)["status"]["podIP"]) as master,
    ):
        goal_bytes = FILLED_SHARE * master.info("memory")["maxmemory"]
        while max(master.info("memory")["used_memory_dataset"], len(written) * FILLER_BYTES) < goal_bytes:
            key = f"app:filler:{len(written)}"
            written[key] = key.encode().ljust(FILLER_BYTES, b".")
            client.set(key, written[key])
    return written


def replace_pods(deployment: Deployment) -> None:
    before = pod_uids(deployment)
    patch(deployment, podTemplate={"annotations": {"example.com/revision": "2"}})
    wait(deployment, lambda: not before & pod_uids(deployment), "the rolling update has replaced all Pods")
    wait_until_idle(deployment)


def hibernate_and_wake(deployment: Deployment) -> None:
    patch(deployment, hibernate=True)
    wait(deployment, lambda: deployment.condition("Hibernated") == "True", "the cluster hibernates")
    assert deployment.pods() == []
    patch(deployment, hibernate=False)
    wait_until_idle(deployment)


def size_of(deployment: Deployment) -> tuple[int, set[str]]:
    """Return the number of shards and the memory limits of the Pods."""
    limits = {pod["spec"]["containers"][0]["resources"]["limits"]["memory"] for pod in deployment.pods()}
    return deployment.status("currentShards"), limits


def patch(deployment: Deployment, **spec: Any) -> None:
    resource = (f"rdc/{deployment.name}", "-n", deployment.namespace)
    deployment.platform.kubectl("patch", *resource, "--type=merge", "-p", json.dumps({"spec": spec}))
