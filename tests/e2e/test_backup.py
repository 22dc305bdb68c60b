"""Backups on Kubernetes, with the manifests of the backup and restore guides and a real S3 server.

A sharded cluster is backed up under a writer, once and by a schedule, and is restored into one shard.
Nothing that was acknowledged before the backup was asked for is missing. The restored cluster then adopts its
volume when it is applied again, and reports a data loss only when there is one.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from devcluster.deployment import TIMEOUT_S, Deployment, Platform
from devcluster.workloads.dataset import Dataset, reader
from redoubt.backup.format.packing import new_key
from redoubt_operator.model.names import API_VERSION, BACKUP_KIND
from redoubt_operator.plan.manifests.job_pods import backup_pod
from redoubt_operator.resource.backup import BackupSpec
from redoubt_operator.resource.spec import ClusterSpec, read_spec
from redoubt_operator.runtime.backup_controller import read_backup
from testbed.s3 import CREDENTIALS
from tests.backup.manual import blocks, lines_of
from tests.e2e.conftest import RESOURCES, delete_and_apply_again, operator_metric, wait_for_writes
from tests.effort import effort

pytestmark = pytest.mark.cluster
VOLUME = {"size": "1Gi"}
SHARED_SPEC = {"shards": effort(test=2, proof=3)}
KINDS = "redoubtbackups,redoubtbackupschedules"


def followed(endpoint: str, cluster: str) -> Iterator[tuple[str, Any]]:
    """Yield the steps of the guides in their order: manifests by kind, and commands."""
    found = blocks("how-to/backup.md", "Create a backup") + blocks("how-to/backup.md", "Scheduled backups")
    for language, printed in found + blocks("how-to/backup.md", "Restore with a manifest"):
        text = printed.replace("https://s3.example.com", endpoint)
        text = text.replace("clusterName: demo", f"clusterName: {cluster}")
        for name, value in CREDENTIALS.items():
            text = text.replace(f"{name}=...", f"'{name}={value}'")
        if language == "yaml":
            one = yaml.safe_load(text)
            yield one["kind"], one
        else:  # The test applies each manifest itself.
            yield from (("", line) for line in lines_of(text) if not line.startswith("kubectl apply -f"))


def check_security(platform: Platform) -> None:
    """Check the Pods against the restricted Pod Security level with a dry run."""
    cluster, spec = (
        read_spec({}),
        read_backup({"spec": {"clusterName": "x", "store": {"claimName": "backups"}}}),
    )
    assert isinstance(cluster, ClusterSpec) and isinstance(spec, BackupSpec)
    pod = backup_pod("x", "uid", "restricted", spec, cluster, "10.0.0.1", 1, "redoubt-operator:0.1.0")
    platform.kubectl("create", "namespace", "restricted")
    try:
        level = "pod-security.kubernetes.io/enforce=restricted"
        platform.kubectl("label", "namespace", "restricted", level)
        create = ("create", "--dry-run=server", "-f", "-")
        platform.kubectl(*create, input=json.dumps(pod))
        del pod["spec"]["securityContext"]["runAsNonRoot"], pod["spec"]["containers"][0]["securityContext"]
        with pytest.raises(RuntimeError, match="violates PodSecurity"):
            platform.kubectl(*create, input=json.dumps(pod))
    finally:
        platform.kubectl("delete", "namespace", "restricted", "--wait=false")


def check_resumption(restored: Deployment, backup_id: str, key: str) -> None:
    """Put the volume into the state of an interrupted restore, and apply the cluster again."""
    with restored.cluster_client() as client:
        keys = client.dbsize()
        client.delete(key)
        client.set("redoubt:restore", backup_id)
    volumes = ("pvc", "-l", f"redoubt.dev/cluster={restored.name}")
    unfinished = ("annotate", "--overwrite", *volumes, "redoubt.dev/bootstrapped-from=none")
    delete_and_apply_again(restored, lambda: restored.platform.kubectl(*unfinished))
    assert restored.status("restore")["reason"] == "Complete"
    with restored.cluster_client() as client:
        assert (client.exists(key), client.exists("redoubt:restore"), client.dbsize()) == (1, 0, keys)


def check_adoption(restored: Deployment) -> None:
    """Apply a restored cluster again: it keeps the writes that were made after the restore."""
    with restored.cluster_client() as client:
        Dataset(30_000).write(client)  # Loading takes longer than confirming the slots.
        client.set("after-restore", "kept")
        keys = client.dbsize()
    delete_and_apply_again(restored)
    assert restored.status("restore")["reason"] == "VolumesAdopted"
    with restored.cluster_client() as client:
        assert (client.get("after-restore"), client.dbsize()) == (b"kept", keys)
    assert restored.condition("DataLost") == "False"


def check_data_loss(restored: Deployment) -> None:
    """Kill the only Pod twice: with all writes in its RDB file, and then with one write missing."""

    def kill() -> None:
        def member() -> dict[str, Any]:
            return dict(restored.status("shards")[0]["members"][0])

        before = member()
        restored.platform.faults.kill(before["pod"], restored.namespace)
        restored.wait_until(
            lambda: (now := member())["restarts"] > before["restarts"] and now["state"] == "Serving",
            TIMEOUT_S,
            "the Pod serves again",
        )

    kill()
    assert restored.condition("DataLost") == "False"
    with restored.cluster_client() as client:
        client.set("after-snapshot", "lost")
    kill()
    assert restored.condition("DataLost") == "True"


def test_a_backup_under_a_writer_comes_back_with_another_number_of_shards(
    platform: Platform, serving: Deployment, endpoint: str, tmp_path: Path
) -> None:
    check_security(platform)
    restored = Deployment(platform, "restored")
    before: list[int] = []
    with serving.cluster_writer() as writer:
        try:
            for kind, step in followed(endpoint, serving.name):
                if kind == "RedoubtBackup":
                    wait_for_writes(serving, writer, count=100)
                    before = list(writer.acknowledged)
                    # Counts as a backup of the schedule, so the next backup replaces it.
                    labels = {"redoubt.dev/schedule": "nightly"}
                    old = {**step, "metadata": {"name": "old", "labels": labels}}
                    old["spec"] = {**step["spec"], "verify": "None"}
                    platform.kubectl("apply", "-f", "-", input=yaml.safe_dump_all([step, old]))
                elif kind == "RedoubtBackupSchedule":
                    step["spec"] |= {"keepLast": 1, "keepFor": "0"}
                    platform.kubectl("apply", "-f", "-", input=yaml.safe_dump(step))
                    missed = '{"status": {"lastScheduledAt": "2024-01-01T00:00:00Z"}}'
                    place = ("redoubtbackupschedule/nightly", "--subresource=status", "--type=merge")
                    platform.kubectl("patch", *place, "-p", missed)
                elif kind:
                    restored.apply(
                        **step["spec"] | {"resources": RESOURCES, "storage": VOLUME}, replicasPerShard=0
                    )
                elif step.startswith("redoubt-backup key"):
                    (tmp_path / "backup.key").write_text(new_key())
                else:
                    line = step.replace("=backup.key", f"={tmp_path}/backup.key")
                    platform.kubectl(*shlex.split(line)[1:], timeout_s=600)
            place = "/apis/redoubt.dev/v1alpha1/namespaces/default/redoubtbackups/before-upgrade"
            status = platform.read(place)["status"]
            assert status["verifiedKeys"] >= len(before) and status["encrypted"] is True
            assert restored.condition("DataRestored") == "True" and len(restored.pods()) == 1
            client = restored.cluster_client()
            values = reader(client)([writer.key(number) for number in before])
            client.close()
            assert values == [b"%d" % number for number in before]
            assert "AWS_" not in json.dumps([*serving.pods(), *restored.pods()])
            writer.stop()
            platform.kubectl("wait", "--for=delete", "redoubtbackup/old", "--timeout=240s")
            check_resumption(restored, platform.read(place)["metadata"]["uid"], writer.key(before[0]))
            check_adoption(restored)
            check_data_loss(restored)
        finally:
            platform.kubectl("delete", KINDS, "--all")
            platform.kubectl("delete", "secret", "store", "backup-key", "--ignore-not-found")
            restored.delete()


def test_a_backup_outlives_its_pod_and_the_operator_and_reports_a_refusal(
    platform: Platform, serving: Deployment, endpoint: str
) -> None:
    place = {"bucket": "backups", "endpoint": endpoint, "credentialsSecretName": "store"}

    def order(name: str, **more: Any) -> None:
        spec = {"clusterName": serving.name, "store": {"s3": place}, **more}
        resource = {"apiVersion": API_VERSION, "kind": BACKUP_KIND, "metadata": {"name": name}, "spec": spec}
        platform.kubectl("apply", "-f", "-", input=yaml.safe_dump(resource))

    def status(name: str) -> dict[str, Any]:
        found = platform.read(f"/apis/{API_VERSION}/namespaces/default/redoubtbackups/{name}")
        return dict(found.get("status") or {})

    client = serving.cluster_client()
    Dataset(60_000).write(client)
    client.close()
    try:
        serving.write_secret("store", **(CREDENTIALS | {"AWS_SECRET_ACCESS_KEY": "another"}))
        order("refused")
        serving.wait_until(lambda: status("refused").get("phase") == "Failed", TIMEOUT_S, "the refusal")
        assert status("refused")["reason"] == "StoreForbidden"
        serving.wait_until(
            lambda: operator_metric(serving, "backup_failed") == 1, TIMEOUT_S, "the failure's metric"
        )
        serving.write_secret("store", **CREDENTIALS)
        order("interrupted", bandwidth="256Ki", verify="Restore")
        serving.wait_until(
            lambda: status("interrupted").get("progress", {}).get("bytes"), TIMEOUT_S, "some bytes"
        )
        platform.faults.kill("interrupted-backup")
        platform.faults.kill(serving.operator_leader(), "redoubt-system")
        serving.wait_until(lambda: status("interrupted").get("phase") == "Complete", TIMEOUT_S, "the backup")
        found = status("interrupted")
        assert found["attempts"] == 2 and found["verifiedKeys"] >= 60_000
    finally:
        platform.kubectl("delete", KINDS, "--all")
        serving.delete_secret("store")
