"""Each unworkable value is named in the status, touches no member, and ends with its revert."""

import pytest

from devcluster.deployment import TIMEOUT_S, Deployment
from tests.e2e.conftest import pod_uids
from tests.e2e.reverting import REPLICATED, SURGE, claims, master, settle, under_quota, wait_for_problem
from tests.e2e.unworkable_values import NAMED_TOGETHER, PARTLY_WORKING, PATHS, with_mistake

GOOD = REPLICATED | SURGE
S3_KEYS = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
QUICK = "storage.className"


def test_every_field_of_the_schema_is_decided():
    assert all(with_mistake(GOOD, path) != GOOD for path in PATHS)


@pytest.fixture(scope="module")
def running(platform):
    with under_quota(platform, {"requests.storage": "10Gi"}) as deployment:
        deployment.write_secret("chaos", password="a password for the tests", **S3_KEYS)
        settle(deployment, GOOD)
        yield deployment


@pytest.mark.cluster
@pytest.mark.parametrize(
    "path", [pytest.param(one, marks=() if one == QUICK else pytest.mark.proof) for one in PATHS]
)
def test_a_new_and_a_running_cluster_survive_the_value_and_its_revert(running, path):
    new = Deployment(running.platform, "new", running.namespace)
    settle(running, GOOD)
    master(running).set(path, "kept")
    members = pod_uids(running)
    try:
        for one in (running, new):
            one.apply(**with_mistake(GOOD, path))
        for one in (running, new):
            wait_for_problem(one, f"spec.{next(filter(path.startswith, NAMED_TOGETHER), path)}")
        if path.startswith(PARTLY_WORKING):
            assert master(running).info("replication")["connected_slaves"] > 0
        else:
            assert members <= pod_uids(running) and running.condition("ReplicationHealthy") == "True"
        for one in (running, new):
            settle(one, GOOD)
        running.wait_until(lambda: not claims(running) + claims(new), TIMEOUT_S, "no claim is left")
        assert pod_uids(running) == members or path.startswith(PARTLY_WORKING)
        assert master(running).getset(path, "writable") == b"kept"
    finally:
        new.delete()
