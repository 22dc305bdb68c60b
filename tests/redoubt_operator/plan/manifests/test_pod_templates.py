"""Pod templates add to member Pods and job Pods, and job Pods are sized for their data."""

from typing import Any

import pytest

from redoubt_operator.model.names import ANNOTATION_REVISION
from redoubt_operator.model.observation import ClusterMeta, Pod
from redoubt_operator.plan.manifests.job_pods import archive_pod, backup_pod, migration_pod, restore_pod
from redoubt_operator.plan.manifests.job_resources import with_observed_size, within_limit_ranges
from redoubt_operator.plan.manifests.pods import pod, revision
from redoubt_operator.resource.memory import Resources
from redoubt_operator.resource.spec import ClusterSpec, read_spec
from redoubt_operator.runtime.backup_controller import read_backup

META = ClusterMeta("shop", "demo", "uid", 1)
VOLUME = {"claimName": "backups"}
SIZE = {"requests": {"memory": "2Gi"}, "limits": {"cpu": "4", "memory": "4Gi"}}
IDENTITY = {"serviceAccountName": "cloud"}


def spec(**fields: Any) -> ClusterSpec:
    found = read_spec(fields)
    assert isinstance(found, ClusterSpec), found
    return found


def backup(cluster: ClusterSpec, **fields: Any) -> Any:
    wanted = read_backup({"spec": {"clusterName": "demo", "store": VOLUME, **fields}})
    return backup_pod("b", "uid", "shop", wanted, cluster, "10.0.0.1", 1, "operator")


def archive(**fields: Any) -> Any:
    cluster = spec(archive={"store": VOLUME}, **fields)
    return archive_pod("demo", "uid", "shop", cluster, cluster.archive, [], 1, "operator")


def restore(attempt: int, **source: str) -> Any:
    cluster = spec(resources=SIZE, bootstrap={"backup": {"store": VOLUME, **source}})
    return restore_pod("demo", "uid", "shop", cluster, "10.0.0.1", attempt, "operator")


def sized(job: Any, resource: str = "memory") -> tuple[str | None, str | None]:
    resources = job["spec"]["containers"][0]["resources"]
    return resources["requests"].get(resource), resources["limits"].get(resource)


def test_a_member_gets_the_additions_and_keeps_its_own_parts() -> None:
    template = {
        "sidecars": [{"name": "agent"}],
        "initContainers": [{"name": "prepare", "securityContext": {"runAsUser": 7}}],
        "volumes": [{"name": "shared", "emptyDir": {}}],
        "volumeMounts": [{"name": "shared", "mountPath": "/database"}],
        "env": [{"name": "TZ", "value": "UTC"}],
        "securityContext": {"runAsUser": 5},
        "containerSecurityContext": {"readOnlyRootFilesystem": False},
    }
    plain, extended = (pod(one, META, 0, 0, "")["spec"] for one in (spec(), spec(podTemplate=template)))
    assert [
        (one["name"], one.get("restartPolicy"), one["securityContext"]) for one in extended["initContainers"]
    ] == [
        ("prepare", None, {"runAsUser": 7}),
        ("agent", "Always", {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}),
    ]
    assert extended["volumes"] == plain["volumes"] + template["volumes"]
    assert extended["securityContext"] == plain["securityContext"] | {"runAsUser": 5}
    [before], [after] = plain["containers"], extended["containers"]
    assert after == before | {
        "env": before["env"] + template["env"],
        "volumeMounts": before["volumeMounts"] + template["volumeMounts"],
        "securityContext": before["securityContext"] | {"readOnlyRootFilesystem": False},
    }
    assert revision(spec()) not in {revision(spec(podTemplate={name: template[name]})) for name in template}


def test_settings_outside_the_member_pods_restart_nothing() -> None:
    labels = {"labels": {"team": "shop"}}
    network = {"appProtocol": "tcp", "clusterDomain": "corp", "ipFamilyPolicy": "SingleStack"}
    changed = spec(jobPodTemplate=labels, objectMetadata={"secrets": labels}, network=network)
    assert pod(changed, META, 0, 0, "") == pod(spec(), META, 0, 0, "")


def test_dual_stack_servers_listen_on_both_families() -> None:
    dual = spec(network={"ipFamilyPolicy": "PreferDualStack"})
    assert pod(dual, META, 0, 0, "")["spec"]["containers"][0]["args"][1:4] == ["--bind", "*", "-::*"]
    assert revision(dual) != revision(spec())


def test_every_volume_and_mount_of_the_operator_is_reserved() -> None:
    tls = {"caSecretName": "a", "certificateSecretName": "b"}
    source = {"addresses": ["old:6379"], "passwordSecretName": "c", "tls": tls}
    cluster = spec(tls={"mode": "Required"}, bootstrap={"replicaOf": source})
    pods = [
        pod(cluster, META, 0, 0, ""),
        migration_pod("demo", "uid", "shop", cluster, [], 1, "operator"),
        backup(cluster, encryptionSecretName="key"),
        backup(cluster, store={"s3": {"bucket": "b", "credentialsSecretName": "s", "caSecretName": "ca"}}),
        backup(cluster, store={"s3": {"bucket": "b", "role": {"arn": "a", **IDENTITY}}}),
    ]
    mounts = [mount for one in pods for mount in one["spec"]["containers"][0]["volumeMounts"]]
    faults = read_spec({"podTemplate": {"volumes": mounts, "volumeMounts": mounts}}).messages
    assert len(faults) == 2 * len(mounts)


def test_a_job_pod_inherits_policy_settings_but_no_sidecar() -> None:
    member = {
        "labels": {"team": "shop", "tier": "db"},
        "annotations": {"linkerd.io/inject": "enabled", "prometheus.io/scrape": "true"},
        "priorityClassName": "high",
        "nodeSelector": {"pool": "memory"},
        "sidecars": [{"name": "agent"}],
    }
    own = {"labels": {"tier": "batch"}, "nodeSelector": {"spot": "yes"}}
    job = backup(spec(podTemplate=member, jobPodTemplate=own))
    assert job["metadata"]["labels"].items() > {"team": "shop", "tier": "batch"}.items()
    assert job["metadata"]["annotations"].keys() & member["annotations"] == {"linkerd.io/inject"}
    assert (job["spec"]["priorityClassName"], job["spec"]["nodeSelector"]) == ("high", {"spot": "yes"})
    assert "initContainers" not in job["spec"]


def test_defaults_grow_with_the_data_that_a_job_loads() -> None:
    assert sized(backup(spec(resources=SIZE))) == ("256Mi", "408Mi")
    assert sized(backup(spec(resources=SIZE)), "cpu") == ("100m", "2000m")
    assert sized(archive(resources=SIZE)) == ("256Mi", "1432Mi")
    assert sized(restore(1, name="b")) == ("256Mi", "4504Mi")
    assert sized(backup(spec(resources=SIZE), verify="Restore")) == ("2304Mi", "4504Mi")
    replays = [sized(restore(attempt, time="latest"))[1] for attempt in (1, 2, 3, 4)]
    assert replays == ["4504Mi", "8600Mi", "12696Mi", "12696Mi"]
    assert sized(backup(spec(), verify="Restore")) == ("256Mi", None)


def test_a_backup_is_sized_for_autoscaled_members() -> None:
    grown = Pod("p", "u", "1", 0, 0, memory_limit_bytes=8 << 30, resources=(("limits", "memory", "8Gi"),))
    observed = with_observed_size(spec(resources=SIZE), [Pod("q", "v", "1", 1, 0), grown])
    assert (observed.shards, observed.resources) == (2, Resources({}, {"memory": "8Gi"}))


@pytest.mark.parametrize(
    ("fields", "bounds", "expected"),
    [
        ({"resources": SIZE}, {"max": "200Mi"}, ("200Mi", "200Mi")),
        ({"resources": SIZE}, {"max": "300M"}, ("256Mi", "300000000")),
        ({"resources": SIZE}, {"min": "1Gi"}, ("1024Mi", "1024Mi")),
        ({"resources": SIZE}, {"maxLimitRequestRatio": "1200m"}, ("340Mi", "408Mi")),
        ({"resources": SIZE}, {"default": "128Mi"}, ("256Mi", "408Mi")),
        ({}, {"default": "128Mi"}, ("128Mi", "128Mi")),
        ({"jobPodTemplate": {"resources": {"limits": {"memory": "1Gi"}}}}, {"max": "200Mi"}, (None, "1Gi")),
    ],
)
def test_only_defaults_yield_to_a_limit_range(fields: Any, bounds: Any, expected: Any) -> None:
    item = {"type": "Container", **{name: {"memory": value} for name, value in bounds.items()}}
    assert sized(within_limit_ranges(backup(spec(**fields)), [{"spec": {"limits": [item]}}])) == expected


def test_the_archive_pod_follows_its_template_but_survives_scaling() -> None:
    def revision_with(**fields: Any) -> str:
        return archive(**fields)["metadata"]["annotations"][ANNOTATION_REVISION]

    assert revision_with() == revision_with(shards=9, resources=SIZE)
    assert revision_with() != revision_with(jobPodTemplate={"resources": SIZE})
    assert revision_with() != revision_with(podTemplate={"labels": {"team": "shop"}})


@pytest.mark.parametrize(
    ("kind", "extra", "variables"),
    [
        ("s3", {}, {}),
        ("gcs", {}, {"GCE_METADATA_HOST": "metadata.google.internal"}),
        ("azure", {"storageAccount": "shop"}, {"AZURE_STORAGE_ACCOUNT_NAME": "shop"}),
    ],
)
def test_workload_identity_is_an_explicit_choice(kind: str, extra: Any, variables: Any) -> None:
    bucket = {"container" if kind == "azure" else "bucket": "b"}
    [fault] = read_spec({"archive": {"store": {kind: bucket}}}).messages
    assert fault.startswith(f"spec.archive.store.{kind}: expected one of credentialsSecretName")
    job = backup(spec(), store={kind: {**bucket, "workloadIdentity": IDENTITY | extra}})
    [container] = job["spec"]["containers"]
    assert "--workload-identity" in container["args"] and job["spec"]["serviceAccountName"] == "cloud"
    assert {one["name"]: one["value"] for one in container["env"][1:]} == variables
    assert ("azure.workload.identity/use" in job["metadata"]["labels"]) == (kind == "azure")
