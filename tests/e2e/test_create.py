"""A RedoubtCluster resource becomes a cluster that real clients use."""

from __future__ import annotations

import socket
import subprocess
import time

import pytest

from devcluster.deployment import CLIENT_PORT, TIMEOUT_S, Deployment, Platform
from devcluster.realnode import Realnode
from redoubt_operator.act.events import WRITTEN_EVERY_S
from tests.e2e.conftest import RESOURCES

pytestmark = pytest.mark.cluster


def resource_versions(deployment: Deployment) -> dict[str, str]:
    """Read the resourceVersion of everything that belongs to the cluster, the resource itself included."""
    kinds = "pods,services,configmaps,secrets,poddisruptionbudgets,persistentvolumeclaims"
    versions = deployment.platform.kubectl(
        "get",
        kinds,
        "-n",
        deployment.namespace,
        "-l",
        f"redoubt.dev/cluster={deployment.name}",
        "-o",
        'jsonpath={range .items[*]}{.kind}/{.metadata.name}={.metadata.resourceVersion}{"\\n"}{end}',
    )
    own = deployment.resource()["metadata"]["resourceVersion"]
    return dict(line.split("=", 1) for line in versions.splitlines()) | {"resource": own}


def is_accepting(address: tuple[str, int]) -> bool:
    with socket.socket() as probe:
        probe.settimeout(TIMEOUT_S)
        return probe.connect_ex(address) == 0


def test_three_shards_come_up_and_redis_cli_finds_nothing_wrong(shared: Deployment) -> None:
    host = shared.addresses()[0][0]
    check = subprocess.run(
        [
            "redis-cli",
            "-a",
            shared.password,
            "--no-auth-warning",
            "--cluster",
            "check",
            f"{host}:{CLIENT_PORT}",
        ],
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert check.returncode == 0, check.stdout + check.stderr
    assert "[OK] All 16384 slots covered." in check.stdout
    assert check.stdout.count("1 additional replica(s)") == 3


def test_redis_py_cluster_writes_and_reads_through_it(shared: Deployment) -> None:
    client = shared.cluster_client()
    for number in range(200):
        client.set(f"key:{number}", number)
    assert [client.get(f"key:{number}") for number in range(200)] == [b"%d" % n for n in range(200)]
    client.close()


def test_services_answer_as_soon_as_the_cluster_is_ready_and_replicas_come_and_go(
    deployment: Deployment,
) -> None:
    deployment.apply(shards=1, replicasPerShard=1, resources=RESOURCES)
    deployment.wait_ready()
    namespace = f"namespaces/{deployment.namespace}"
    service = deployment.platform.read(f"/api/v1/{namespace}/services/{deployment.name}")
    address = (service["spec"]["clusterIP"], CLIENT_PORT)
    slices = f"/apis/discovery.k8s.io/v1/{namespace}/endpointslices?labelSelector=kubernetes.io/service-name"
    if isinstance(deployment.platform, Realnode):
        # Ready covers the EndpointSlices. The operator cannot see when kube-proxy has applied them.
        found = deployment.platform.read(f"{slices}={deployment.name}")["items"]
        assert any(endpoint["conditions"]["ready"] for one in found for endpoint in one["endpoints"])
        deployment.wait_until(lambda: is_accepting(address), TIMEOUT_S, "the rules of kube-proxy")
    with socket.create_connection(address, timeout=60) as connection:
        connection.sendall(b"PING\r\n")
        assert connection.recv(64).startswith(b"-NOAUTH"), "the first connection"
    found = deployment.platform.read(f"{slices}={deployment.name}-members")["items"]
    named = {endpoint["targetRef"]["name"] for one in found for endpoint in one["endpoints"]}
    assert named == {pod["metadata"]["name"] for pod in deployment.pods()}
    for replicas in (2, 1):
        deployment.apply(shards=1, replicasPerShard=replicas, resources=RESOURCES)
        deployment.wait_shards(1)
        deployment.wait_synced()
        assert len(deployment.pods()) == 1 + replicas


def test_every_shard_has_one_budget_and_labels_say_its_roles(shared: Deployment) -> None:
    budgets = shared.platform.kubectl(
        "get",
        "pdb",
        "-l",
        f"redoubt.dev/cluster={shared.name}",
        "-o",
        "jsonpath={range .items[*]}{.spec.minAvailable}{' '}{end}",
    )
    assert budgets.split() == ["1", "1", "1"]
    roles = sorted(pod["metadata"]["labels"]["redoubt.dev/role"] for pod in shared.pods())
    assert roles == ["master"] * 3 + ["replica"] * 3


def pause_and_resume(deployment: Deployment) -> None:
    """Pause the operator briefly, which always records the same Event."""
    for annotation, status in (("redoubt.dev/paused=true", "True"), ("redoubt.dev/paused-", "False")):
        words = ("annotate", "rdc", deployment.name, "-n", deployment.namespace, annotation)
        deployment.platform.kubectl(*words)
        deployment.wait_until(
            lambda status=status: deployment.condition("Paused") == status,
            TIMEOUT_S,
            f"condition Paused is {status}",
        )


def times_told(deployment: Deployment, reason: str) -> str:
    """The count of each Event about the cluster with this reason."""
    chosen = f"--field-selector=involvedObject.name={deployment.name},reason={reason}"
    words = ("get", "events", "-n", deployment.namespace, chosen, "-o", "jsonpath={.items[*].count}")
    return deployment.platform.kubectl(*words)


def test_a_repeated_event_is_counted(shared: Deployment) -> None:
    def is_counted() -> bool:
        pause_and_resume(shared)
        time.sleep(WRITTEN_EVERY_S / 6)  # The operator updates an Event once in this period.
        return times_told(shared, "Paused") not in ("", "1")

    shared.wait_until(is_counted, TIMEOUT_S, "the Event has a higher count")
    assert times_told(shared, "Paused").isdigit(), "there is only one Event"


@pytest.mark.proof
def test_an_idle_cluster_is_not_written_to(shared: Deployment) -> None:
    shared.wait_until(
        lambda: shared.condition("Reconciling") in {"False", ""}, TIMEOUT_S, "nothing left to do"
    )
    # A later scrape shows the clients' activity, and the status is updated at most every 30 s.
    time.sleep(70)
    before = resource_versions(shared)
    time.sleep(65)  # Longer than the full resync period.
    assert resource_versions(shared) == before


@pytest.mark.parametrize(
    ("spec", "complaint"),
    [
        ({"shards": 0}, "spec.shards"),
        ({"replicasPerShard": 9}, "spec.replicasPerShard"),
        ({"memory": {"evictionPolicy": "all"}}, "spec.memory.evictionPolicy"),
        ({"storage": {"size": "much"}}, "spec.storage.size"),
        ({"config": {"cluster-enabled": "no"}}, "cluster-enabled"),
    ],
)
def test_invalid_resources_are_refused_readably(
    platform: Platform, spec: dict[str, object], complaint: str
) -> None:
    with pytest.raises(RuntimeError, match=complaint):
        Deployment(platform, "invalid").apply(**spec)
