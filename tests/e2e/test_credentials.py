"""Applications connect with generated Secrets, and a cluster works without a password."""

from __future__ import annotations

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from devcluster.deployment import MANIFESTS, TIMEOUT_S, Deployment, is_established
from tests.e2e.conftest import create, delete_and_apply_again, pod_uids
from tests.e2e.guide_commands import commands_by_section, run_as_printed

pytestmark = [pytest.mark.cluster, pytest.mark.proof]

GUIDE = commands_by_section("authentication.md", "RedoubtUsers")
USER_CRD = "redoubtusers.redoubt.dev"


def reply(deployment: Deployment, secret: dict[str, bytes], *command: str) -> object:
    """Send a command with a connection Secret. The test cannot resolve the Service, so it uses a Pod IP."""
    url = secret["uri"].decode().replace(secret["host"].decode(), deployment.master_of(0)["status"]["podIP"])
    tls = {"ssl_ca_data": secret["ca.crt"].decode(), "ssl_check_hostname": False} if secret["ca.crt"] else {}
    with redis.Redis.from_url(
        url, retry=Retry(NoBackoff(), 0), socket_timeout=30, protocol=2, **tls
    ) as client:
        try:
            return client.execute_command(*command)
        except redis.RedisError as error:
            return type(error).__name__


def wait_for_ping(deployment: Deployment, secret: dict[str, bytes], expected: object) -> None:
    deployment.wait_until(
        lambda: reply(deployment, secret, "PING") == expected, TIMEOUT_S, f"PING gives {expected}"
    )


def test_an_open_cluster_gets_a_password_and_a_redoubt_user(deployment: Deployment) -> None:
    create(deployment, shards=1, auth={"enabled": False})
    pods, anonymous = pod_uids(deployment), deployment.read_secret(f"{deployment.name}-connection")
    assert anonymous["password"] == b"" and reply(deployment, anonymous, "SET", "shop:1", "one") is True
    assert run_as_printed(deployment, "kubectl redoubt connect demo PING").strip() == "PONG"

    create(deployment, shards=1)
    wait_for_ping(deployment, anonymous, "AuthenticationError")
    run_as_printed(deployment, GUIDE["Request a user"])
    shop = deployment.read_secret("shop-redoubt-user")
    assert reply(deployment, shop, "GET", "shop:1") == b"one"
    for command in ("GET other", "FLUSHALL", "ACL SETUSER other"):
        assert reply(deployment, shop, *command.split()) == "NoPermissionError", command

    run_as_printed(deployment, GUIDE["Revoke a user"])
    wait_for_ping(deployment, shop, "AuthenticationError")
    assert reply(deployment, deployment.read_secret(f"{deployment.name}-connection"), "PING") is True
    assert pod_uids(deployment) == pods


def test_a_late_crd_works_and_credentials_survive_a_recreated_cluster(deployment: Deployment) -> None:
    platform = deployment.platform
    deployment.scale_operator(0)
    platform.kubectl("delete", "crd", USER_CRD)
    try:
        deployment.scale_operator(2)
        create(deployment, shards=1, tls={"mode": "Allowed"}, storage={"size": "1Gi"})
    finally:
        platform.kubectl("apply", "-f", str(MANIFESTS / "user-crd.yaml"))
    deployment.wait_until(lambda: is_established(platform, USER_CRD), TIMEOUT_S, "the CRD is established")
    run_as_printed(deployment, GUIDE["Request a user"])
    secrets = [deployment.read_secret(one) for one in ("shop-redoubt-user", f"{deployment.name}-connection")]
    assert all(one["uri"].startswith(b"rediss://") for one in secrets)
    delete_and_apply_again(deployment)
    assert [reply(deployment, one, "PING") for one in secrets] == [True, True]
    run_as_printed(deployment, GUIDE["Revoke a user"])


def test_resharding_works_after_the_password_is_turned_off(deployment: Deployment) -> None:
    create(deployment, shards=1)
    create(deployment, shards=1, auth={"enabled": False})
    run_as_printed(deployment, "kubectl wait rdc/demo --for=condition=PasswordApplied --timeout=2m")
    with redis.RedisCluster(*deployment.addresses()[0]) as client:
        written = {f"key:{number}": b"value" for number in range(100)}
        client.mset_nonatomic(written)
        create(deployment, shards=2, auth={"enabled": False})
        deployment.wait_shards(2)
        assert {key: client.get(key) for key in written} == written
