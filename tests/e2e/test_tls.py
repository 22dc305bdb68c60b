"""A cluster switches to TLS under load, and then refuses plaintext connections."""

from __future__ import annotations

from pathlib import Path

import pytest
import redis

from devcluster.deployment import TIMEOUT_S, Deployment
from testbed.clients import clients
from tests.e2e.conftest import RESOURCES

# In `make test-e2e`, test_security.py takes the same steps.
pytestmark = [pytest.mark.cluster, pytest.mark.proof]


def test_clients_keep_working_while_tls_is_enabled_and_then_required(
    deployment: Deployment, tmp_path: Path
) -> None:
    spec = {"shards": 1, "replicasPerShard": 1, "resources": RESOURCES}
    deployment.apply(**spec)
    deployment.wait_ready()
    deployment.wait_synced()
    with clients(deployment, "tls") as working:
        deployment.apply(**spec, tls={"mode": "Allowed"})
        deployment.wait_until(lambda: deployment.tls_applied() == "Allowed", TIMEOUT_S, "TLS is Allowed")
    assert working.failures() == []
    authority = tmp_path / "ca.crt"
    authority.write_bytes(deployment.read_secret(f"{deployment.name}-tls")["ca.crt"])

    def encrypted(host: str) -> redis.Redis:
        return redis.Redis(
            host,
            6379,
            password=deployment.password,
            ssl=True,
            ssl_ca_certs=str(authority),
            ssl_check_hostname=False,
        )

    hosts = [host for host, _ in deployment.addresses()]
    assert [encrypted(host).ping() for host in hosts] == [True, True]
    deployment.apply(**spec, tls={"mode": "Required"})
    deployment.wait_until(lambda: deployment.tls_applied() == "Required", TIMEOUT_S, "TLS is Required")
    assert [encrypted(host).ping() for host in hosts] == [True, True], "no pod was replaced for it"
    for host in hosts:
        with pytest.raises(redis.ConnectionError):
            deployment.client(host).ping()
    status = encrypted(hosts[0]).execute_command("CLUSTER", "INFO")
    assert b"cluster_state:ok" in status
    deployment.wait_ready()
