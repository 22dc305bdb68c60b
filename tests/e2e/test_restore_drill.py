"""A namespace is restored beside its running original, as Velero does. Neither cluster affects the other."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from devcluster import commits
from devcluster.cluster import DevCluster
from devcluster.deployment import Deployment, Platform
from devcluster.nodes.cluster import NodeCluster, offer_commit
from devcluster.workloads.cluster_writer import ClusterWriter
from testbed.archive_store import ArchiveStore
from tests.e2e.conftest import RESOURCES, WRITE_PAUSE_S, create, wait_for_writes
from tests.e2e.lifecycle import trust_ca, wait, wait_until_idle

pytestmark = pytest.mark.cluster
STORED = {"storage": {"size": "1Gi"}, "persistence": {"mode": "aof"}}
SHARDED = {"shards": 2}
REPLICATED = {"topology": "Replicated", "replicasPerShard": 2}
TLS = {"tls": {"mode": "Required"}}
UNAUTHENTICATED_RELEASE = "f43a8b27"
KEYS = [f"before:{number}" for number in range(20)]


@pytest.fixture
def copy(deployment: Deployment) -> Iterator[Deployment]:
    platform = deployment.platform
    if not isinstance(platform, DevCluster | NodeCluster):
        pytest.skip("the test cannot copy the volumes of a node of your own")
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"generateName": "drill-"}}
    made = json.loads(platform.kubectl("create", "-f", "-", "-o", "json", input=json.dumps(namespace)))
    copy = Deployment(platform, deployment.name, made["metadata"]["name"])
    yield copy
    for one in (copy, deployment):
        platform.kubectl("delete", "redoubtbackupschedules,redoubtbackups", "--all", "-n", one.namespace)
    copy.delete()


def listed(deployment: Deployment, kinds: str) -> list[dict[str, Any]]:
    found = json.loads(deployment.platform.kubectl("get", kinds, "-n", deployment.namespace, "-o", "json"))
    named = (one for one in found["items"] if deployment.name in one["metadata"]["name"])
    return [one for one in named if "deletionTimestamp" not in one["metadata"]]


def restore(copy: Deployment, manifest: dict[str, Any]) -> None:
    """Create an object with its labels and annotations, but without its status, UID and owners."""
    kept = {name: manifest["metadata"].get(name) for name in ("name", "labels", "annotations")}
    body = {name: value for name, value in manifest.items() if name != "status"}
    copy.platform.kubectl(
        "create", "-n", copy.namespace, "-f", "-", input=json.dumps(body | {"metadata": kept})
    )


def copy_files(platform: Platform, volume: dict[str, Any]) -> None:
    """Copy a volume's directory, and put the copy into the volume's spec."""
    place = volume.get("hostPath") or volume["local"]
    source = Path(place["path"])
    if isinstance(platform, NodeCluster):
        [node] = [one for one in platform.machines if one.volumes == source.parent]
        source = node.seen_from_outside(source)
    subprocess.run(["cp", "-a", source, f"{source}-copy"], check=True)  # Keeps the files' owner.
    place["path"] += "-copy"


def restore_namespace(original: Deployment, copy: Deployment, kinds: str) -> None:
    for claim in listed(original, "pvc"):
        volume = original.platform.read(f"/api/v1/persistentvolumes/{claim['spec']['volumeName']}")
        name = f"{volume['metadata']['name']}-copy"
        copy_files(original.platform, volume["spec"])
        volume["spec"]["claimRef"] = {"namespace": copy.namespace, "name": claim["metadata"]["name"]}
        restore(copy, volume | {"metadata": {"name": name}})
        claim["spec"]["volumeName"] = name
        del claim["metadata"]["annotations"]["pv.kubernetes.io/bind-completed"]
        restore(copy, claim)
    for manifest in listed(original, kinds):
        restore(copy, manifest)


def connect(deployment: Deployment) -> Any:
    if deployment.status("topology") == "Replicated":
        return deployment.client(deployment.master_of(0)["status"]["podIP"])
    return deployment.cluster_client()


def known_ips(deployment: Deployment) -> set[str]:
    """Return the IPs of all nodes that any member knows."""
    found = set()
    for host, _ in deployment.addresses():
        with deployment.client(host) as client:
            client.execute_command("REDOUBT", "NOWAIT")
            found |= {address.rpartition(":")[0] for address in client.execute_command("CLUSTER NODES")}
    return found


def drill(original: Deployment, copy: Deployment, kinds: str, directory: Path, **changes: Any) -> None:
    """Restore the original under writes, and check both clusters."""
    wait_until_idle(original)
    trust_ca(original, directory)
    with connect(original) as client:
        assert all(client.set(key, "kept") for key in KEYS)
    ips = known_ips(original)
    with ClusterWriter(connect(original), pause_s=WRITE_PAUSE_S) as writer:
        wait_for_writes(original, writer)
        restore_namespace(original, copy, kinds)
        resource = original.resource()
        restore(copy, resource | {"spec": resource["spec"] | changes})
        wait_until_idle(copy)
        copy.wait_ready()
        copy.ca_file = original.ca_file
        with connect(copy) as client:
            assert [client.get(key) for key in KEYS] == [b"kept"] * len(KEYS)
            assert client.set("only-in-the-copy", 1)
        wait_for_writes(original, writer)
    with connect(original) as client:
        lost = writer.missing(lambda keys: [client.get(key) for key in keys])
        assert (writer.errors, lost, client.get("only-in-the-copy")) == ([], [], None)
    assert (known_ips(original), original.status("lastFailover")) == (ips, {})
    wait(copy, lambda: known_ips(copy).isdisjoint(ips), "the copy knows only its own Pods")
    assert copy.condition("MembersAuthenticated") == "True"
    assert ["copiedFrom" in one.status("identity") for one in (original, copy)] == [False, True]


@pytest.mark.parametrize(
    ("shape", "kinds"),
    [
        pytest.param(REPLICATED | TLS, "secret", id="replicated-tls"),
        pytest.param(REPLICATED, "secret,cm,pod", id="replicated-pods", marks=pytest.mark.proof),
        pytest.param(SHARDED | TLS, "secret", id="sharded-tls", marks=pytest.mark.proof),
    ],
)
def test_a_copy_is_independent(deployment, copy, tmp_path, shape, kinds) -> None:
    deployment.apply(resources=RESOURCES, **STORED, **shape)
    drill(deployment, copy, kinds, tmp_path)


@pytest.mark.proof
def test_a_shared_bucket_keeps_both_archives_and_schedules(
    deployment, copy, tmp_path, archive_store: ArchiveStore
) -> None:
    def complete(one: Deployment) -> set[str]:
        backups = listed(one, "redoubtbackups")
        return {each["metadata"]["name"] for each in backups if each["status"].get("phase") == "Complete"}

    archive_store.install(copy)
    create(deployment, **STORED, **SHARDED, archive={"store": archive_store.spec})
    backup = {"clusterName": deployment.name, "store": archive_store.spec}
    spec = {"schedule": "* * * * *", "keepLast": 20, "backup": backup}
    schedule = {
        "apiVersion": "redoubt.dev/v1alpha1",
        "kind": "RedoubtBackupSchedule",
        "metadata": {"name": deployment.name},
    }
    restore(deployment, schedule | {"spec": spec})
    wait(deployment, lambda: bool(complete(deployment)), "the original has a backup")
    drill(deployment, copy, "secret,cm,pod,redoubtbackups", tmp_path)
    restore(copy, schedule | {"spec": spec | {"keepLast": 1}})
    wait(
        copy,
        lambda: any(one["status"].get("deleted") for one in listed(copy, "redoubtbackups")),
        "the copy prunes",
    )
    for one in (deployment, copy):
        archive_store.wait_past(one, time.time(), 240)
    wanted = complete(deployment)
    assert wanted <= {one["name"] for one in json.loads(archive_store.run("list").stdout)["backups"]}
    assert "Failed" not in [one["status"].get("phase") for one in listed(deployment, "redoubtbackups")]
    assert len(archive_store.ranges(deployment)) == 1


@pytest.mark.proof
def test_older_volumes_are_copied_and_the_image_changes_in_both_directions(
    deployment, copy, tmp_path
) -> None:
    offer_commit(deployment.platform, UNAUTHENTICATED_RELEASE)
    older, current = f"redoubt-server:{commits.TAG}{UNAUTHENTICATED_RELEASE}", "redoubt-server:0.1.0"
    create(deployment, **STORED, shards=1, image=older)
    drill(deployment, copy, "secret", tmp_path, image=current)
    with copy.cluster_writer() as writer:
        for image, status in ((older, "False"), (current, "True")):
            copy.apply(**copy.resource()["spec"] | {"image": image})
            wait_until_idle(copy)
            wait(
                copy,
                lambda to=status: copy.condition("MembersAuthenticated") == to,
                "the condition follows",
            )
    assert (writer.errors, copy.missing_keys(writer)) == ([], [])
