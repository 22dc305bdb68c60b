"""Applications that know no cluster, and a cluster that sleeps: one Redis with replicas, on volumes."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest
import redis
from redis.sentinel import Sentinel

from devcluster.deployment import Deployment, Platform
from devcluster.faults import Fault
from devcluster.plain_writer import PlainWriter, impatient, service_client
from tests.e2e.conftest import RESOURCES

pytestmark = pytest.mark.cluster

SENTINEL_PORT = 26379
KEYS = 20_000
KEYS_AT_ONCE = 2_000
DRAIN = ("--ignore-daemonsets", "--delete-emptydir-data", "--timeout=180s")


@pytest.fixture(scope="module")
def replicated(platform: Platform) -> Iterator[Deployment]:
    """One master and two replicas in sync."""
    deployment = Deployment(platform, "single")
    volume = {"size": "1Gi", "reclaim": "Delete"}
    deployment.apply(topology="Replicated", replicasPerShard=2, resources=RESOURCES, storage=volume)
    deployment.wait_ready()
    deployment.wait_synced()
    yield deployment
    deployment.delete()


def by_sentinel(deployment: Deployment, database: int) -> redis.Redis:
    """Connect as redis-py's Sentinel support does: ask where the master is, at each new connection.

    It keeps its default of no retries: with some it would repeat them all at the address of a dead master.
    """
    sentinels = [(host, SENTINEL_PORT) for host, _ in deployment.addresses()]
    options = {"password": deployment.password, "socket_timeout": 0.5, "socket_connect_timeout": 0.5}
    return Sentinel(sentinels, sentinel_kwargs=options).master_for(deployment.name, db=database, **options)


def test_a_kill_and_a_switchover_cost_plain_and_sentinel_clients_no_write(
    replicated: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.KILL)
    name = replicated.name
    writers = [
        PlainWriter(service_client(replicated, name, 0, **impatient()), prefix="plain"),
        PlainWriter(service_client(replicated, f"{name}-primary", 5, **impatient()), prefix="other"),
        PlainWriter(by_sentinel(replicated, 15), prefix="sentinel"),
    ]

    def all_write_on() -> None:
        counts = [len(one.acknowledged) for one in writers]
        replicated.wait_until(
            lambda: all(
                len(one.acknowledged) > count + 50 for one, count in zip(writers, counts, strict=True)
            ),
            20,
            "every client writes on",
        )

    with ExitStack() as stack:
        for writer in writers:
            stack.enter_context(writer)
        all_write_on()
        for change in (kill, switch_over):
            began_s = time.monotonic()
            change(replicated)
            all_write_on()
            gaps = ", ".join(f"{one.name} {one.journal.gap_since_s(began_s):.3f} s" for one in writers)
            print(f"{change.__name__}: no write of {gaps}")
            replicated.wait_synced()
    assert [one.lost() for one in writers] == [[], [], []]
    assert [one.errors for one in writers[:2]] == [[], []]


def test_without_an_operator_three_members_replace_a_frozen_master(
    replicated: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.FREEZE)
    replicated.wait_until(lambda: all(have_voters(replicated)), 30, "all members vote")
    frozen = replicated.master_of(0)["metadata"]["name"]
    replicated.scale_operator(0)
    try:
        with PlainWriter(by_sentinel(replicated, 7), prefix="alone") as writer:
            replicated.wait_until(lambda: len(writer.acknowledged) > 50, 20, "the client writes")
            replicated.platform.faults.freeze(frozen, replicated.namespace)
            count = len(writer.acknowledged)
            replicated.wait_until(lambda: len(writer.acknowledged) > count + 50, 30, "it writes on")
            replicated.platform.faults.thaw(frozen, replicated.namespace)
    finally:
        replicated.scale_operator(2)
    replicated.wait_ready()
    replicated.wait_synced()
    assert replicated.master_of(0)["metadata"]["name"] != frozen
    assert writer.lost() == []


def have_voters(deployment: Deployment) -> list[bool]:
    """Say of each member whether it knows who votes."""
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
        lambda: deployment.status("lastSwitchover").get("result") == "Done", 20, "it is done"
    )


def test_a_cluster_that_hibernated_comes_back_with_every_key(replicated: Deployment) -> None:
    with service_client(replicated, replicated.name, 3, **impatient()) as client:
        for first in range(0, KEYS, KEYS_AT_ONCE):
            client.mset({f"key:{number}": number for number in range(first, first + KEYS_AT_ONCE)})
    began_s = time.monotonic()
    patch(replicated, "true")
    replicated.wait_until(lambda: replicated.condition("Hibernated") == "True", 60, "it hibernates")
    assert (replicated.pods(), replicated.status("phase")) == ([], "Hibernated")
    asleep_s = time.monotonic()
    patch(replicated, "false")
    replicated.wait_ready()
    print(f"asleep after {asleep_s - began_s:.1f} s, ready again after {time.monotonic() - asleep_s:.1f} s")
    with service_client(replicated, replicated.name, 3, **impatient()) as client:
        for first in range(0, KEYS, KEYS_AT_ONCE):
            numbers = range(first, first + KEYS_AT_ONCE)
            found = client.mget([f"key:{number}" for number in numbers])
            assert found == [b"%d" % number for number in numbers]
        assert client.dbsize() == KEYS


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
    replicated.wait_until(lambda: all(map(is_logging, hosts)), 60, "every member has an append-only file")
    kubectl("annotate", *resource, "redoubt.dev/paused=true")
    replicated.wait_until(lambda: replicated.condition("Paused") == "True", 30, "the operator pauses")
    master = replicated.master_of(0)
    former = master["metadata"]["name"]
    with replicated.client(master["status"]["podIP"]) as client:
        client.config_set("appendonly", "no")  # the files of the master miss the next write
        with client.pipeline(transaction=False) as pipeline:
            assert pipeline.set("newest", "kept").wait(2, 30_000).execute() == [True, 2]
    replicas = [name for name in replicated.running_pods() if name != former]
    for names in (replicas, [former]):  # in the order of hibernation
        kubectl("delete", "pod", "-n", replicated.namespace, *names)
    patch(replicated, "true")
    kubectl("annotate", *resource, "redoubt.dev/paused-")
    replicated.wait_until(lambda: replicated.condition("Hibernated") == "True", 60, "it hibernates")
    patch(replicated, "false")
    replicated.wait_ready()
    assert replicated.master_of(0)["metadata"]["name"] in replicas
    with service_client(replicated, replicated.name, 0, **impatient()) as client:
        assert client.get("newest") == b"kept"
    assert (replicated.condition("DataLost"), replicated.blockers()) == ("False", [])


def patch(deployment: Deployment, hibernate: str) -> None:
    change = f'{{"spec":{{"hibernate":{hibernate}}}}}'
    deployment.platform.kubectl(
        "patch", "rdc", deployment.name, "-n", deployment.namespace, "--type=merge", "-p", change
    )


def test_a_roll_and_a_drain_cost_a_plain_client_nothing(
    platform: Platform, needs: Callable[..., None]
) -> None:
    needs(Fault.LOSE_NODE)  # stands for: more than one node
    deployment = Deployment(platform, "planned")
    wanted = {"topology": "Replicated", "replicasPerShard": 1, "resources": RESOURCES}
    deployment.apply(**wanted)
    deployment.wait_ready()
    deployment.wait_synced()
    before = {pod["metadata"]["uid"] for pod in deployment.pods()}
    with PlainWriter(service_client(deployment, "planned", 2, **impatient()), prefix="planned") as writer:
        deployment.apply(**wanted, podTemplate={"annotations": {"roll": "1"}})
        deployment.wait_until(
            lambda: not before & {pod["metadata"]["uid"] for pod in deployment.pods()}, 90, "all are new"
        )
        deployment.wait_ready()
        deployment.wait_synced()
        rolled_gap_s, began_s = writer.longest_gap_s, time.monotonic()
        node = deployment.master_of(0)["spec"]["nodeName"]
        try:
            platform.kubectl("drain", node, *DRAIN, timeout_s=200)
        finally:
            platform.kubectl("uncordon", node)
        count = len(writer.acknowledged)
        deployment.wait_until(lambda: len(writer.acknowledged) > count + 50, 20, "it writes on")
    print(
        f"no write in a roll for {rolled_gap_s:.3f} s, in a drain {writer.journal.gap_since_s(began_s):.3f} s"
    )
    assert (writer.lost(), writer.errors) == ([], [])
    deployment.delete()


def test_the_topology_changes_there_and_back_under_a_writer(platform: Platform) -> None:
    deployment = Deployment(platform, "turned")
    wanted = {"replicasPerShard": 1, "resources": RESOURCES, "storage": {"size": "1Gi", "reclaim": "Delete"}}
    deployment.apply(shards=1, **wanted)
    deployment.wait_ready()
    deployment.wait_synced()
    with deployment.cluster_writer() as writer:
        deployment.apply(topology="Replicated", **wanted)
        deployment.wait_until(lambda: speak(deployment) == {"standalone"}, 90, "all are one Redis")
        with service_client(deployment, "turned", 3, **impatient()) as client:
            client.set("kept", "back")
            deployment.apply(topology="Cluster", shards=1, **wanted)
            deployment.wait_until(lambda: in_the_way(deployment) == ["DatabasesInUse"], 30, "a key is there")
            assert deployment.status("topology") == "Replicated"
            deployment.wait_until(lambda: speak(deployment) == {"standalone"}, 60, "nothing has changed")
            client.move("kept", 0)
        deployment.wait_until(lambda: speak(deployment) == {"cluster"}, 90, "all are a cluster")
        deployment.wait_ready()
        deployment.wait_synced()
    assert (deployment.missing_keys(writer), writer.errors) == ([], [])
    assert deployment.cluster_client().get("kept") == b"back"
    deployment.delete()


def speak(deployment: Deployment) -> set[str]:
    """Say what the members are to their clients: a cluster, one Redis, or away for a moment."""
    modes = set()
    for host, port in deployment.addresses():
        try:
            with redis.Redis(host, port, password=deployment.password) as client:
                modes.add(client.info("server")["redis_mode"])
        except redis.exceptions.ConnectionError:
            modes.add("away")
    return modes


def in_the_way(deployment: Deployment) -> list[str]:
    """Name the reasons for which the operator does not go on."""
    return [one["reason"] for one in deployment.status("blockers")]
