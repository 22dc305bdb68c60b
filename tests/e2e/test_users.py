"""ACL users from the resource work on a running cluster, and so do the commands in the guide."""

from __future__ import annotations

import time

import pytest
import redis
from redis.backoff import NoBackoff
from redis.cluster import RedisCluster
from redis.retry import Retry

from devcluster.deployment import TIMEOUT_S, Deployment
from tests.e2e.guide_commands import commands_by_section, run_as_printed

pytestmark = pytest.mark.cluster


def answers(deployment: Deployment, password: str, user: str = "app") -> set[str]:
    """Return each member's reply to AUTH and PING."""
    found, once = set(), Retry(NoBackoff(), 0)
    for host, port in deployment.addresses():
        client = redis.Redis(host, port, username=user, password=password, socket_timeout=30, retry=once)
        try:
            found.add("served" if client.ping() else "nothing")
        except redis.RedisError as error:
            found.add(str(error))
        finally:
            client.close()
    return found


def patch(deployment: Deployment, change: str) -> None:
    deployment.platform.kubectl(
        "patch", "rdc", deployment.name, "-n", deployment.namespace, "--type=merge", "-p", change
    )


def heals_without_an_operator(deployment: Deployment, password: str) -> None:
    """After a master restarts, it has the user `app` but not `default`, and its shard recovers."""
    roles = {pod["metadata"]["labels"]["redoubt.dev/role"]: pod for pod in deployment.pods_of(1)}
    killed = roles["master"]
    deployment.scale_operator(0)
    try:
        deployment.platform.faults.kill(killed["metadata"]["name"])
        deployment.wait_until(lambda: answers(deployment, password) == {"served"}, TIMEOUT_S, "all serve app")
        assert "served" not in answers(deployment, deployment.password, "default")
        deployment.wait_until(
            lambda: deployment.scrape(killed["status"]["podIP"]).get("redis_master_link_up") == 1,
            TIMEOUT_S,
            "the restarted member follows the one that took over",
        )
    finally:
        deployment.scale_operator(2)
    deployment.wait_ready()


def refuse(deployment: Deployment, password: str, user: str) -> bool:
    return all("invalid username" in one for one in answers(deployment, password, user))


def test_the_commands_of_the_page_make_a_user_and_change_its_password(serving: Deployment) -> None:
    """Run the part on ACL users of docs/how-to/authentication.md."""
    blocks = list(commands_by_section("authentication.md", "ACL users").values())
    assert len(blocks) == 3
    passwords = []
    pods = {pod["metadata"]["uid"] for pod in serving.pods()}
    for block in blocks[:2]:
        said = run_as_printed(serving, block)
        passwords.append(serving.read_secret("app-password")["password"].decode())
        assert passwords[-1] not in said
        assert [answers(serving, one) for one in passwords] == [{"served"}] * len(passwords)
    assert len(set(passwords)) == 2
    with RedisCluster(*serving.addresses()[0], username="app", password=passwords[1]) as client:
        assert client.set("app:1", "one") and client.get("app:1") == b"one"
        with pytest.raises(redis.exceptions.NoPermissionError):
            client.get("other")
    killed = serving.pods()[0]["metadata"]["name"]
    serving.platform.faults.kill(killed)
    until = time.monotonic() + TIMEOUT_S
    while (found := answers(serving, passwords[1])) != {"served"}:
        assert not any("WRONGPASS" in one or "invalid username" in one for one in found), found
        assert time.monotonic() < until, found
        time.sleep(0.05)
    serving.wait_synced()
    run_as_printed(serving, blocks[2])
    serving.wait_until(lambda: refuse(serving, serving.password, "default"), TIMEOUT_S, "default is refused")
    assert answers(serving, passwords[1]) == {"served"}
    assert answers(serving, serving.read_secret("admin-password")["password"].decode(), "admin") == {"served"}
    heals_without_an_operator(serving, passwords[1])
    assert {pod["metadata"]["uid"] for pod in serving.pods()} == pods
    patch(serving, '{"spec":{"users":null,"auth":{"defaultUser":"Enabled"}}}')
    serving.wait_until(
        lambda: answers(serving, serving.password, "default") == {"served"},
        TIMEOUT_S,
        "default may log in again",
    )
    serving.wait_until(lambda: refuse(serving, passwords[1], "app"), TIMEOUT_S, "the user is gone everywhere")
