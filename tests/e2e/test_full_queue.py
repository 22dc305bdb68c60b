"""The production sample runs a BullMQ queue at 90% of maxmemory through a failover.

Only the resources and the volume size differ from the sample. BullMQ connects over TLS as the user `app`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest
import yaml

from campaigns.queue_failovers import running_queue
from devcluster.deployment import Deployment
from testbed.pods.profile import SAMPLES
from tests.e2e.conftest import RESOURCES

pytestmark = [pytest.mark.cluster, pytest.mark.proof, pytest.mark.timeout(900)]

FULLNESS = 0.9
PASSWORDS = {"admin": "the password of admin", "app": "the password of app"}


@pytest.fixture
def production(deployment: Deployment, tmp_path: Path) -> Iterator[Deployment]:
    spec = yaml.safe_load((SAMPLES / "production.yaml").read_text())["spec"]
    spec["resources"], spec["storage"]["size"] = RESOURCES, "1Gi"
    for user in spec["users"]:
        deployment.write_secret(user["passwordSecretName"], password=PASSWORDS[user["name"]])
    deployment.apply(**spec)
    deployment.wait_ready()
    deployment.ca_file = tmp_path / "ca.crt"
    deployment.ca_file.write_bytes(deployment.read_secret(f"{deployment.name}-tls")["ca.crt"])
    deployment.log_in_as("admin", PASSWORDS["admin"])
    deployment.wait_settled()
    yield deployment
    for user in spec["users"]:
        deployment.delete_secret(user["passwordSecretName"])


def assert_no_memory_errors(deployment: Deployment) -> None:
    for host, _ in deployment.addresses(0):
        with deployment.client(host) as client:
            assert client.config_get("memory-limit") == {"memory-limit": str(256 << 20)}
            assert "errorstat_OOM" not in client.info("errorstats")
            assert client.info("stats")["evicted_clients"] == 0


def test_a_full_queue_completes_every_job_through_a_failover(production: Deployment) -> None:
    with running_queue(production, Random(1), ("app", PASSWORDS["app"])) as queue:
        # BullMQ keeps completed jobs, so the shard stays full while the worker drains the backlog.
        queue.fill(FULLNESS)
        production.wait_settled()
        assert_no_memory_errors(production)  # The kill resets the master's counters.
        master = production.master_of(0)["metadata"]["name"]
        print(queue.run(0))
        outcome = queue.drain()
        assert queue.fullness() >= FULLNESS
    assert outcome.lost == []
    assert [error for error in outcome.errors if re.search("OOM|memory", error)] == []
    assert_no_memory_errors(production)
    for pod in production.pods():
        [server] = pod["status"]["containerStatuses"]
        assert server["restartCount"] == int(pod["metadata"]["name"] == master), server
