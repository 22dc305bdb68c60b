"""The Replicated topology with non-cluster clients, volumes and hibernation."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest
import redis
from redis.cluster import RedisCluster
from redis.sentinel import Sentinel

from devcluster.deployment import TIMEOUT_S, Deployment, Platform
from devcluster.faults import Fault
from devcluster.workloads.cluster_writer import ClusterWriter
from devcluster.workloads.shard_writer import RETRY_S
from testbed.plain_writer import PlainWriter, fast_retry_options, service_client
from tests.e2e.conftest import RESOURCES, WRITE_PAUSE_S, create, created, wait_for_writes

pytestmark = pytest.mark.cluster

SENTINEL_PORT = 26379
KEYS = 20_000
KEYS_AT_ONCE = 2_000
DRAIN = ("--ignore-daemonsets", "--delete-emptydir-data", "--timeout=400s")


@pytest.fixture(scope="module")
def replicated(platform: Platform) -> Iterator[Deployment]:
    """One master and two replicas in sync."""
    volume = {"size": "1Gi", "reclaim": "Delete"}
    with created(
        platform, "single", topology="Replicated", standalone=True, replicasPerShard=2, storage=volume
    ) as deployment:
        yield deployment


def by_service(deployment: Deployment, database: int, suffix: str = "") -> redis.Redis:
    """Connect through a Service with a client that retries until the new master answers."""
    options = fast_retry_options(max(RETRY_S, 5 * WRITE_PAUSE_S)) | {"socket_timeout": 30}
    return service_client(deployment, deployment.name + suffix, database, **options)


def writer_of(client: redis.Redis, prefix: str) -> PlainWriter:
    return PlainWriter(client, prefix=prefix, pause_s=WRITE_PAUSE_S)


def lost(deployment: Deployment, writer: PlainWriter, database: int) -> list[str]:
    """List the writer's acknowledged keys that the master lacks."""
    host = deployment.master_of(0)["status"]["podIP"]
    with deployment.client(host) as client, client.pipeline(transaction=False) as pipeline:
        return writer.missing(lambda keys: pipeline.select(database).mget(keys).execute()[-1])


def by_sentinel(deployment: Deployment, database: int) -> redis.Redis:
    """Connect through redis-py's Sentinel support, which looks up the master for each new connection.

    Retries stay off, because the client would send all of them to the dead master's address.
    """
    sentinels = [(host, SENTINEL_PORT) for host, _ in deployment.addresses()]
    options = {"password": deployment.password, "socket_timeout": 2, "socket_connect_timeout": 2}
    return Sentinel(sentinels, sentinel_kwargs=options).master_for(deployment.name, db=database, **options)


def test_a_kill_and_a_switchover_cost_plain_and_sentinel_clients_no_write(
    replicated: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.KILL)
    writers = {
        0: writer_of(by_service(replicated, 0), "plain"),
        5: writer_of(by_service(replicated, 5, "-primary"), "other"),
        15: writer_of(by_sentinel(replicated, 15), "sentinel"),
    }
    with ExitStack() as stack:
        for writer in writers.values():
            stack.enter_context(writer)
        wait_for_writes(replicated, *writers.values())
        for change in (kill, switch_over):
            change(replicated)
            wait_for_writes(replicated, *writers.values())
            replicated.wait_synced()
    assert [lost(replicated, one, database) for database, one in writers.items()] == [[], [], []]
    assert [writers[0].errors, writers[5].errors] == [[], []]
    assert_no_loss_reported(replicated)


def test_without_an_operator_three_members_replace_a_frozen_master(
    replicated: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.FREEZE)
    replicated.wait_until(lambda: all(have_voters(replicated)), TIMEOUT_S, "all members vote")
    frozen = replicated.master_of(0)["metadata"]["name"]
    replicated.scale_operator(0)
    try:
        with writer_of(by_sentinel(replicated, 7), "alone") as writer:
            wait_for_writes(replicated, writer)
            replicated.platform.faults.freeze(frozen, replicated.namespace)
            wait_for_writes(replicated, writer)
            replicated.platform.faults.thaw(frozen, replicated.namespace)
    finally:
        replicated.scale_operator(2)
    replicated.wait_ready()
    replicated.wait_synced()
    master = replicated.master_of(0)
    assert master["metadata"]["name"] != frozen
    # Ready stayed true while no operator ran, so it does not show that the Pods have their new labels.
    address = master["status"]["podIP"]
    replicated.wait_until(
        lambda: replicated.service_endpoint(replicated.name) == address,
        TIMEOUT_S,
        "the Service selects the new master",
    )
    assert lost(replicated, writer, 7) == []
    assert_no_loss_reported(replicated)


def assert_no_loss_reported(deployment: Deployment) -> None:
    """The condition outlasts a test, so each test of the shared cluster checks it, and shows the cause."""
    status, message = deployment.condition_and_message("DataLost")
    assert status == "False", message


def have_voters(deployment: Deployment) -> list[bool]:
    """Return whether each member knows the voters."""
    found = []
    for host, port in deployment.addresses():
        with redis.Redis(host, port, password=deployment.password) as client:
            found.append(client.execute_command("REDOUBT", "STATUS")[b"voters"] != b"")
    return found


def kill(deployment: Deployment) -> None:
    deployment.platform.faults.kill(deployment.master_of(0)["metadata"]["name"], deployment.namespace)


def switch_over(deployment: Deployment) -> None:
    words = ("annotate", f"rdc/{deployment.name}", "-n", deployment.namespace, "redoubt.dev/switchover=0")
    deployment.platform.kubectl(*words)
    deployment.wait_until(
        lambda: deployment.status("lastSwitchover").get("result") == "Done", TIMEOUT_S, "it is done"
    )


def test_a_cluster_that_hibernated_comes_back_with_every_key(replicated: Deployment) -> None:
    with by_service(replicated, 3) as client:
        for first in range(0, KEYS, KEYS_AT_ONCE):
            client.mset({f"key:{number}": number for number in range(first, first + KEYS_AT_ONCE)})
    patch(replicated, "true")
    replicated.wait_until(lambda: replicated.condition("Hibernated") == "True", TIMEOUT_S, "it hibernates")
    assert (replicated.pods(), replicated.status("phase")) == ([], "Hibernated")
    patch(replicated, "false")
    replicated.wait_ready()
    with by_service(replicated, 3) as client:
        for first in range(0, KEYS, KEYS_AT_ONCE):
            numbers = range(first, first + KEYS_AT_ONCE)
            found = client.mget([f"key:{number}" for number in numbers])
            assert found == [b"%d" % number for number in numbers]
        assert client.dbsize() == KEYS
    assert_no_loss_reported(replicated)


def test_a_cluster_wakes_when_a_replica_has_the_newest_data(replicated: Deployment) -> None:
    resource = (f"rdc/{replicated.name}", "-n", replicated.namespace)
    kubectl = replicated.platform.kubectl
    kubectl("patch", *resource, "--type=merge", "-p", '{"spec":{"persistence":{"mode":"aof"}}}')

    def is_logging(host: str) -> bool:
        with replicated.client(host) as client:
            info = client.info("persistence")
        return (
            bool(info["aof_enabled"]) and not info["aof_rewrite_in_progress"] + info["aof_rewrite_scheduled"]
        )

    hosts = [host for host, _ in replicated.addresses()]
    replicated.wait_until(
        lambda: all(map(is_logging, hosts)), TIMEOUT_S, "every member has an append-only file"
    )
    kubectl("annotate", *resource, "redoubt.dev/paused=true")
    replicated.wait_until(lambda: replicated.condition("Paused") == "True", TIMEOUT_S, "the operator pauses")
    master = replicated.master_of(0)
    former = master["metadata"]["name"]
    with replicated.client(master["status"]["podIP"]) as client:
        client.config_set("appendonly", "no", "save", "")  # the files of the master miss the next write
        with client.pipeline(transaction=False) as pipeline:
            assert pipeline.set("newest", "kept").wait(2, 30_000).execute() == [True, 2]
    replicas = [name for name in replicated.running_pods() if name != former]
    for names in (replicas, [former]):  # in the order of hibernation
        kubectl("delete", "pod", "-n", replicated.namespace, *names)
    patch(replicated, "true")
    kubectl("annotate", *resource, "redoubt.dev/paused-")
    replicated.wait_until(lambda: replicated.condition("Hibernated") == "True", TIMEOUT_S, "it hibernates")
    patch(replicated, "false")
    replicated.wait_ready()
    assert replicated.master_of(0)["metadata"]["name"] in replicas
    with by_service(replicated, 0) as client:
        assert client.get("newest") == b"kept"
    assert_no_loss_reported(replicated)
    assert replicated.blockers() == []


def patch(deployment: Deployment, hibernate: str) -> None:
    change = f'{{"spec":{{"hibernate":{hibernate}}}}}'
    deployment.platform.kubectl(
        "patch", "rdc", deployment.name, "-n", deployment.namespace, "--type=merge", "-p", change
    )


def test_a_roll_and_a_drain_cost_a_plain_client_nothing(
    platform: Platform, deployment: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.LOSE_NODE)  # Implies more than one node.
    wanted = {"topology": "Replicated", "replicasPerShard": 1, "resources": RESOURCES}
    wanted |= {"standalone": True, "update": {"surge": True}}
    create(deployment, **wanted)
    before = {pod["metadata"]["uid"] for pod in deployment.pods()}
    with writer_of(by_service(deployment, 2), "planned") as writer:
        wait_for_writes(deployment, writer)
        plugin = [sys.executable, "-m", "redoubt_operator.kubectl.plugin"]
        words = ["restart", deployment.name, "-n", deployment.namespace, f"--timeout={TIMEOUT_S}"]
        subprocess.run([*plugin, *words], env=platform.environment, check=True)
        assert not before & {pod["metadata"]["uid"] for pod in deployment.pods()}
        with (
            by_service(deployment, 0) as client,
            pytest.raises(redis.ResponseError, match="support disabled"),
        ):
            client.execute_command("CLUSTER", "SLOTS")
        deployment.wait_ready()
        deployment.wait_synced()
        node = deployment.master_of(0)["spec"]["nodeName"]
        try:
            platform.kubectl(
                "drain", node, f"--pod-selector=redoubt.dev/cluster={deployment.name}", *DRAIN, timeout_s=460
            )
        finally:
            platform.kubectl("uncordon", node)
        wait_for_writes(deployment, writer)
    assert (writer.lost(), writer.errors) == ([], [])


def test_the_topology_changes_there_and_back_under_a_writer(deployment: Deployment) -> None:
    wanted = {"replicasPerShard": 1, "resources": RESOURCES, "storage": {"size": "1Gi", "reclaim": "Delete"}}
    create(deployment, shards=1, **wanted)
    # Every Pod IP changes twice, so the client refreshes its slot map through the Service, as in connect.md.
    service = deployment.platform.read(
        f"/api/v1/namespaces/{deployment.namespace}/services/{deployment.name}"
    )
    with by_service(deployment, 0) as client:
        assert client.ping()  # This client retries, because kube-proxy can lag behind the Ready condition.
    application = RedisCluster(
        host=service["spec"]["clusterIP"], password=deployment.password, dynamic_startup_nodes=False
    )
    with ClusterWriter(application, pause_s=deployment.write_pause_s) as writer:
        deployment.apply(topology="Replicated", **wanted)
        deployment.wait_until(lambda: speak(deployment) == {"standalone"}, TIMEOUT_S, "all are one Redis")
        deployment.wait_settled()  # As in the manual. The Service may still lead to the terminating master.
        with by_service(deployment, 3) as client:
            client.set("kept", "back")
            deployment.apply(topology="Cluster", shards=1, **wanted)
            deployment.wait_until(
                lambda: in_the_way(deployment) == ["DatabasesInUse"], TIMEOUT_S, "a key is there"
            )
            assert deployment.status("topology") == "Replicated"
            deployment.wait_until(
                lambda: speak(deployment) == {"standalone"}, TIMEOUT_S, "nothing has changed"
            )
            client.move("kept", 0)
        deployment.wait_until(lambda: speak(deployment) == {"cluster"}, TIMEOUT_S, "all are a cluster")
        deployment.wait_ready()
        deployment.wait_synced()
    assert (deployment.missing_keys(writer), writer.errors) == ([], [])
    assert deployment.cluster_client().get("kept") == b"back"


def speak(deployment: Deployment) -> set[str]:
    """Return how the members appear to clients: as a cluster, as one Redis, or as unreachable."""
    modes = set()
    for host, port in deployment.addresses():
        try:
            with redis.Redis(host, port, password=deployment.password) as client:
                modes.add(client.info("server")["redis_mode"])
        # On a real node, nothing answers at the address of a Pod that was just deleted.
        except redis.exceptions.ConnectionError, redis.exceptions.TimeoutError:
            modes.add("away")
    return modes


def in_the_way(deployment: Deployment) -> list[str]:
    """Return the reasons of the blockers."""
    return [one["reason"] for one in deployment.status("blockers")]
