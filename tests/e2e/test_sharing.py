"""The guide to sharing a cluster works as printed, and its limits take effect."""

from __future__ import annotations

import json

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from devcluster.deployment import Deployment
from tests.e2e.guide_commands import commands_by_section, run_as_printed

pytestmark = pytest.mark.cluster

SHARED_SPEC = {"shards": 1, "replicasPerShard": 0}
GUIDE = "share-a-cluster.md"
LIMITS = "Limit each team"


def log_in_as_shop(deployment: Deployment) -> redis.Redis:
    secret = deployment.read_secret("shop-redoubt-user")
    login = {"username": secret["username"].decode(), "password": secret["password"].decode()}
    once = Retry(NoBackoff(), 0)
    return redis.Redis(*deployment.addresses()[0], **login, single_connection_client=True, retry=once)


def check_limits(deployment: Deployment, said: str) -> None:
    """The user has the limits that the guide says. Lower limits then delay and refuse the user."""
    granted = {"connections": 200, "commandsPerSecond": 20000, "cpu": "250m", "bandwidth": "50Mi"}
    assert json.loads(said.splitlines()[-1]) == granted
    lower = json.dumps({"spec": {"limits": {"connections": 1, "commandsPerSecond": 100}}})
    kubectl = deployment.platform.kubectl
    kubectl("patch", "redoubtuser/shop", "-n", deployment.namespace, "--type=merge", "-p", lower)
    kubectl(
        "wait",
        "redoubtuser/shop",
        "-n",
        deployment.namespace,
        "--for=jsonpath={.status.limits.connections}=1",
    )
    kubectl("wait", "redoubtuser/shop", "-n", deployment.namespace, "--for=condition=Ready")
    with log_in_as_shop(deployment) as client:
        pipeline = [b"PING\r\n"] * 150
        client.connection.send_packed_command([b"".join(pipeline)])
        assert {client.connection.read_response() for _ in pipeline} == {b"PONG"}
        with pytest.raises(redis.RedisError, match="max number of clients reached for this user"):
            log_in_as_shop(deployment)
    scraped = deployment.scrape(deployment.addresses()[0][0])
    assert sum(value for name, value in scraped.items() if name.startswith("redoubt_user_throttled")) > 0


def test_the_commands_of_the_guide_limit_a_user(serving: Deployment) -> None:
    """Run all of docs/how-to/share-a-cluster.md."""
    sections = commands_by_section(GUIDE)
    assert LIMITS in sections
    for heading, commands in sections.items():
        said = run_as_printed(serving, commands)
        if heading == LIMITS:
            check_limits(serving, said)
            run_as_printed(serving, commands)  # Later sections expect the limits of the guide.
