"""Search works under the operator with TLS and ACL users, through a scale-out and a failover."""

from __future__ import annotations

import struct
from pathlib import Path

import pytest
import redis

from devcluster.deployment import TIMEOUT_S, Deployment
from tests.e2e.conftest import RESOURCES

pytestmark = pytest.mark.cluster

SPEC = {
    "replicasPerShard": 1,
    "resources": RESOURCES,
    "tls": {"mode": "Required"},
    "auth": {"defaultUser": "Disabled"},
    "users": [{"name": "app", "passwordSecretName": "search-app", "acl": ["~thing:*", "+@all", "-@admin"]}],
}
PASSWORD = "a password for the search test"
SCHEMA = "point VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
KEYS = [b"thing:%d" % number for number in range(50)]


def connect(deployment: Deployment, host: str) -> redis.Redis:
    options = {"protocol": 2, "socket_timeout": 30, **deployment.tls_options}
    return redis.Redis(host, username="app", password=PASSWORD, **options)


def assert_every_pod_finds_all_documents(deployment: Deployment) -> None:
    words = ("*=>[KNN 99 @point $origin AS distance]", "PARAMS", 2, "origin", bytes(8), "DIALECT", 2)
    options = ("SORTBY", "distance", "NOCONTENT", "LIMIT", 0, 99)
    for host, _ in deployment.addresses():
        with connect(deployment, host) as client:
            assert client.execute_command("FT.SEARCH", "things", *words, *options) == [len(KEYS), *KEYS]


def master_pod(deployment: Deployment, shard: int) -> dict:
    labelled = {pod["metadata"]["labels"].get("redoubt.dev/role"): pod for pod in deployment.pods_of(shard)}
    return labelled["master"]


def test_every_pod_answers_for_all_shards_after_a_scale_out_and_a_failover(
    deployment: Deployment, tmp_path: Path
) -> None:
    deployment.write_secret("search-app", password=PASSWORD)
    deployment.apply(shards=1, **SPEC)
    deployment.wait_ready()
    deployment.wait_until(lambda: deployment.condition("UsersApplied") == "True", TIMEOUT_S, "users exist")
    deployment.ca_file = tmp_path / "ca.crt"
    deployment.ca_file.write_bytes(deployment.read_secret(f"{deployment.name}-tls")["ca.crt"])
    with connect(deployment, master_pod(deployment, 0)["status"]["podIP"]) as client:
        client.execute_command("FT.CREATE", "things", "PREFIX", 1, "thing:", "SCHEMA", *SCHEMA.split())
        for number, key in enumerate(KEYS):
            client.hset(key, "point", struct.pack("<2f", number, 0))

    deployment.apply(shards=2, **SPEC)
    deployment.wait_shards(2)
    assert_every_pod_finds_all_documents(deployment)

    killed = master_pod(deployment, 1)["metadata"]["name"]
    deployment.platform.faults.kill(killed, deployment.namespace)
    deployment.wait_until(lambda: killed in deployment.running_pods("replica"), TIMEOUT_S, "a failover")
    deployment.wait_shards(2)
    assert_every_pod_finds_all_documents(deployment)
    deployment.delete_secret("search-app")
