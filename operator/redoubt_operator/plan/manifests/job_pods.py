"""Build the backup, archive, restore and migration Pods, which run the operator's image.

Only these Pods get a store's credentials. They meet the restricted Pod Security level, have no Kubernetes API
token, and authenticate to the servers with the password in the password record.
"""

import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.model.certificate import CA_BUNDLE, CERTIFICATE, KEY
from redoubt_operator.model.identity import cluster_id
from redoubt_operator.model.observation import Manifest
from redoubt_operator.plan.manifests.job_resources import size_job_pod
from redoubt_operator.plan.manifests.objects import AUTH_PATH, TLS_PATH
from redoubt_operator.plan.manifests.pod_templates import job_template, merge_template
from redoubt_operator.plan.manifests.pods import SAFE_TO_EVICT, USER_FIELDS, USER_ID
from redoubt_operator.resource.archive import Archive, source_identity
from redoubt_operator.resource.auth import DefaultUser
from redoubt_operator.resource.backup import BackupSpec, Verification
from redoubt_operator.resource.quantity import bytes_of
from redoubt_operator.resource.replica_of import SourceTls
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.stores import AzureWorkloadIdentity, Role, Store, WorkloadIdentity
from redoubt_operator.resource.tls import ClientAuthentication, TlsMode

REPORT_PATH: Final = "/run/redoubt-report"
CLAIM_PATH: Final = "/backups"
KEY_PATH: Final = "/etc/redoubt-key"
KEY_NAME: Final = "key"
STORE_PATH: Final = "/etc/redoubt-store"
SOURCE_PATH: Final = "/etc/redoubt-source"
TOKEN_PATH: Final = "/etc/redoubt-store-token"
TOKEN_AUDIENCE: Final = "sts.amazonaws.com"
CREDENTIALS_PATH: Final = "/etc/redoubt-store-credentials"
GKE_METADATA_HOST: Final = "metadata.google.internal"
AZURE_IDENTITY_LABEL: Final = "azure.workload.identity/use"
# The arguments of a restored job Pod would name the Pod IPs of the original cluster.
VELERO_EXCLUDE_LABEL: Final = "velero.io/exclude-from-backup"
GRACE_PERIOD_S: Final = 10
# Admission policies commonly require both probes. The kernel accepts a connection however busy the job is,
# and a job has five minutes to open its port.
_PROGRESS_PORT: Final = {
    "tcpSocket": {"port": names.PORT_PROGRESS},
    "initialDelaySeconds": 5,
    "timeoutSeconds": 5,
}
PROBES: Final = {
    "readinessProbe": {**_PROGRESS_PORT, "periodSeconds": 10},
    "livenessProbe": {**_PROGRESS_PORT, "periodSeconds": 30, "failureThreshold": 10},
}


class PodBuilder:
    """Collects the arguments, environment and volumes of a job Pod."""

    def __init__(self, pod_action: str, program: str = "redoubt-backup") -> None:
        self.program = program
        self.arguments = [pod_action, "--report", REPORT_PATH]
        self.arguments += ["--progress-host", "$(POD_IP)", "--progress-port", str(names.PORT_PROGRESS)]
        self.environment: list[dict[str, Any]] = [
            {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}
        ]
        self.service_account = ""
        self.labels: dict[str, str] = {}
        self.volumes: list[dict[str, Any]] = [{"name": "tmp", "emptyDir": {}}]
        self.mounts: list[dict[str, Any]] = [{"name": "tmp", "mountPath": "/tmp"}]

    def mount(self, name: str, path: str, secret: str, keys: Mapping[str, str]) -> None:
        """Mount keys of a Secret as files. `keys` maps each key to its file name."""
        items = [{"key": key, "path": file} for key, file in keys.items()]
        self.volumes.append(
            {"name": name, "secret": {"secretName": secret, "defaultMode": 0o440, "items": items}}
        )
        self.mounts.append({"name": name, "mountPath": path, "readOnly": True})

    def project(self, name: str, path: str, sources: list[dict[str, Any]]) -> None:
        """Mount a projected volume."""
        self.volumes.append({"name": name, "projected": {"defaultMode": 0o440, "sources": sources}})
        self.mounts.append({"name": name, "mountPath": path, "readOnly": True})


def backup_pod(
    backup: str,
    uid: str,
    namespace: str,
    spec: BackupSpec,
    cluster: ClusterSpec,
    source: str,
    attempt: int,
    image: str,
    cluster_uid: str = "",
) -> Manifest:
    """Build a backup Pod. `source` is a member's address."""
    builder = PodBuilder("create")
    builder.arguments += ["--name", backup, "--id", uid, "--from", f"{source}:{names.PORT_CLIENT}"]
    if spec.bandwidth is not None:
        builder.arguments += ["--bandwidth", str(bytes_of(spec.bandwidth))]
    if spec.verify is Verification.RESTORE:
        builder.arguments.append("--verify")
    if cluster_uid:
        _expect_cluster(builder, cluster_uid)
    _use_store(builder, spec.store, spec.encryption_secret_name)
    _use_cluster_credentials(builder, spec.cluster_name, cluster, names.MEMBER_USER)
    owner = _owner(names.BACKUP_KIND, backup, uid)
    pod = _pod(names.backup_pod_name(backup), namespace, owner, builder, cluster, attempt, image)
    size_job_pod(pod, cluster, shards_loaded=int(spec.verify is Verification.RESTORE), value_bytes_max=0)
    return pod


def prune_pod(
    backup: str,
    uid: str,
    namespace: str,
    spec: BackupSpec,
    cluster: ClusterSpec,
    attempt: int,
    image: str,
    expired: Sequence[str],
) -> Manifest:
    """Build the Pod that deletes the expired backups from the store of a complete backup."""
    builder = PodBuilder("prune")
    builder.arguments += expired
    _use_store(builder, spec.store, None)
    owner = _owner(names.BACKUP_KIND, backup, uid)
    pod = _pod(names.backup_pod_name(backup), namespace, owner, builder, cluster, attempt, image)
    size_job_pod(pod, cluster, value_bytes_max=0)
    return pod


def archive_pod(
    name: str,
    uid: str,
    namespace: str,
    cluster: ClusterSpec,
    archive: Archive,
    sources: Sequence[str],
    attempt: int,
    image: str,
    timeline_owner: str = "",
) -> Manifest:
    """Build the Pod that archives a cluster's writes. `sources` are addresses of members.

    The revision omits the addresses, the attempt, the probes and the default resources, so that the Pod keeps
    running while members change or the cluster scales.
    """
    builder = PodBuilder("archive")
    builder.arguments += ["--every", str(archive.every_s), "--anew", str(archive.base_backup_interval_s)]
    builder.arguments += ["--keep", str(archive.keep), "--source", source_identity(namespace, name)]
    if archive.retention is not None:
        builder.arguments += ["--retention", str(archive.retention_s)]
    if archive.prune_unidentified:
        builder.arguments.append("--prune-unidentified")
    _use_store(builder, archive.store, archive.encryption_secret_name)
    _use_cluster_credentials(builder, name, cluster, names.MEMBER_USER)
    if timeline_owner:
        builder.arguments += ["--owner", timeline_owner]
    _expect_cluster(builder, uid)
    owner = _owner(names.KIND, name, uid)
    pod = _pod(names.archive_pod_name(name), namespace, owner, builder, cluster, attempt, image)
    [container] = pod["spec"]["containers"]
    unprobed = {name: value for name, value in container.items() if name not in PROBES}
    settings = [{**pod["spec"], "containers": [unprobed]}, asdict(job_template(cluster))]
    revision = hashlib.sha256(json.dumps(settings, sort_keys=True).encode()).hexdigest()[:12]
    pod["metadata"]["annotations"][names.ANNOTATION_REVISION] = revision
    # The other jobs end by themselves, but this Pod's emptyDir would keep its node forever.
    pod["metadata"]["annotations"].setdefault(SAFE_TO_EVICT, "true")
    builder.arguments += ["--from", ",".join(f"{source}:{names.PORT_CLIENT}" for source in sources)]
    size_job_pod(pod, cluster)
    return pod


def restore_pod(
    name: str, uid: str, namespace: str, cluster: ClusterSpec, target: str, attempt: int, image: str
) -> Manifest:
    """Build the Pod that restores a backup or an archive into a new cluster."""
    assert cluster.bootstrap is not None and cluster.bootstrap.backup is not None
    wanted = cluster.bootstrap.backup
    builder = PodBuilder("restore")
    builder.arguments += [wanted.name] if wanted.name is not None else []
    builder.arguments += ["--until", wanted.time] if wanted.time is not None else []
    builder.arguments += [f"--source={wanted.source}"] if wanted.source is not None else []
    builder.arguments += ["--to", f"{target}:{names.PORT_CLIENT}"]
    _use_store(builder, wanted.store, wanted.encryption_secret_name)
    _use_cluster_credentials(builder, name, cluster, "")
    owner = _owner(names.KIND, name, uid)
    pod = _pod(names.restore_pod_name(name), namespace, owner, builder, cluster, attempt, image)
    # A replay loads one archived shard, which may be as large as all new shards together. The operator cannot
    # read the store, so each retry doubles the estimate.
    shards_loaded = 0 if wanted.time is None else min(2 ** (attempt - 1), cluster.shards)
    size_job_pod(pod, cluster, shards_loaded=shards_loaded, value_bytes_max=None)
    return pod


def migration_pod(
    name: str,
    uid: str,
    namespace: str,
    cluster: ClusterSpec,
    targets: Sequence[str],
    attempt: int,
    image: str,
) -> Manifest:
    """Build the Pod that replicates from a running server. `targets` are the addresses of the masters."""
    assert cluster.bootstrap is not None and cluster.bootstrap.replica_of is not None
    source = cluster.bootstrap.replica_of
    builder = PodBuilder("start", "redoubt-follow")
    builder.arguments += ["--from", ",".join(source.addresses), "--migration-id", uid]
    # A rolling update changes every Pod IP. The headless Service then leads to the new members.
    hosts = [*targets, f"{names.headless_service_name(name)}.{namespace}.svc"]
    builder.arguments += ["--to", ",".join(f"{host}:{names.PORT_CLIENT}" for host in hosts)]
    for option, value in (("--master-name", source.master_name), ("--from-user", source.username)):
        if value is not None:
            builder.arguments += [option, value]
    if source.databases:
        builder.arguments += ["--databases", ",".join(map(str, source.databases))]
    if source.password_secret_name is not None:
        builder.mount(
            "source", SOURCE_PATH, source.password_secret_name, {names.SECRET_KEY: names.SECRET_KEY}
        )
        builder.arguments += ["--from-password-file", f"{SOURCE_PATH}/{names.SECRET_KEY}"]
    if source.tls is not None:
        _use_source_tls(builder, source.tls)
    _use_cluster_credentials(builder, name, cluster, "")
    owner = _owner(names.KIND, name, uid)
    pod = _pod(names.restore_pod_name(name), namespace, owner, builder, cluster, attempt, image)
    size_job_pod(pod, cluster)
    return pod


def _expect_cluster(builder: PodBuilder, uid: str) -> None:
    """Refuse the servers of other clusters. A copy of this Pod in another namespace accepts no server."""
    namespace = {"fieldRef": {"fieldPath": "metadata.namespace"}}
    builder.environment.append({"name": "REDOUBT_NAMESPACE", "valueFrom": namespace})
    builder.arguments += ["--cluster-id", cluster_id("$(REDOUBT_NAMESPACE)", uid)]


def _use_source_tls(builder: PodBuilder, tls: SourceTls) -> None:
    builder.arguments.append("--from-tls")
    if tls.authorities_secret_name is not None:
        builder.mount("source-ca", f"{SOURCE_PATH}-ca", tls.authorities_secret_name, {CA_BUNDLE: CA_BUNDLE})
        builder.arguments += ["--from-cacert", f"{SOURCE_PATH}-ca/{CA_BUNDLE}"]
    if tls.certificate_secret_name is not None:
        files = {CERTIFICATE: CERTIFICATE, KEY: KEY}
        builder.mount("source-tls", f"{SOURCE_PATH}-tls", tls.certificate_secret_name, files)
        builder.arguments += ["--from-cert", f"{SOURCE_PATH}-tls/{CERTIFICATE}"]
        builder.arguments += ["--from-cert-key", f"{SOURCE_PATH}-tls/{KEY}"]


def _use_store(builder: PodBuilder, store: Store, key_secret: str | None) -> None:
    if key_secret is not None:
        builder.mount("key", KEY_PATH, key_secret, {KEY_NAME: KEY_NAME})
        builder.arguments += ["--key", f"{KEY_PATH}/{KEY_NAME}"]
    bucket = store.bucket
    if bucket is None:
        claim = {"persistentVolumeClaim": {"claimName": store.claim_name}}
        builder.volumes.append({"name": "backups", **claim})
        builder.mounts.append({"name": "backups", "mountPath": CLAIM_PATH})
        builder.arguments += ["--store", CLAIM_PATH]
        return
    builder.arguments += ["--store", str(store)]
    if bucket.endpoint is not None:
        builder.arguments += ["--endpoint", bucket.endpoint]
    if store.s3 is not None and store.s3.region is not None:
        builder.arguments += ["--region", store.s3.region]
    if store.s3 is not None and store.s3.virtual_hosted:
        builder.arguments.append("--virtual-hosted")
    if bucket.authorities_secret_name is not None:
        builder.mount("store", STORE_PATH, bucket.authorities_secret_name, {CA_BUNDLE: CA_BUNDLE})
        builder.arguments += ["--store-ca", f"{STORE_PATH}/{CA_BUNDLE}"]
    if store.s3 is not None and store.s3.role is not None:
        _assume_role(builder, store.s3.role)
    elif bucket.workload_identity is not None:
        _use_workload_identity(builder, store, bucket.workload_identity)
    else:
        secret = bucket.credentials_secret_name
        sources = [
            {"secret": {"name": secret, "items": [{"key": key, "path": key}], "optional": is_optional}}
            for key, is_optional in bucket.credentials.items()
        ]
        builder.project("redoubt-store-credentials", CREDENTIALS_PATH, sources)
        builder.arguments += ["--credentials-dir", CREDENTIALS_PATH]


def _use_workload_identity(builder: PodBuilder, store: Store, identity: WorkloadIdentity) -> None:
    """Opt in to the platform's identity. The webhooks of EKS and Azure inject a token and its variables."""
    builder.service_account = identity.service_account_name
    builder.arguments.append("--workload-identity")
    if store.gcs is not None:
        builder.environment.append({"name": "GCE_METADATA_HOST", "value": GKE_METADATA_HOST})
    if isinstance(identity, AzureWorkloadIdentity):
        builder.labels[AZURE_IDENTITY_LABEL] = "true"
        builder.environment.append({"name": "AZURE_STORAGE_ACCOUNT_NAME", "value": identity.storage_account})


def _assume_role(builder: PodBuilder, role: Role) -> None:
    """Mount a ServiceAccount token for the cloud's STS. The API server does not accept its audience."""
    token = {"serviceAccountToken": {"audience": TOKEN_AUDIENCE, "expirationSeconds": 3600, "path": "token"}}
    builder.service_account = role.service_account_name
    builder.project("store-token", TOKEN_PATH, [token])
    variables = {"AWS_ROLE_ARN": role.arn, "AWS_WEB_IDENTITY_TOKEN_FILE": f"{TOKEN_PATH}/token"}
    if role.token_endpoint is not None:
        variables["AWS_STS_ENDPOINT"] = role.token_endpoint
    builder.environment += [{"name": name, "value": value} for name, value in variables.items()]


def _use_cluster_credentials(builder: PodBuilder, name: str, cluster: ClusterSpec, user: str) -> None:
    """Mount the password and the TLS files. While `default` is being disabled, try `user` and `default`."""
    builder.mount("auth", AUTH_PATH, names.password_record_name(name), {names.SECRET_KEY: names.SECRET_KEY})
    builder.arguments += ["--password-file", f"{AUTH_PATH}/{names.SECRET_KEY}"]
    if user and cluster.auth.default_user is DefaultUser.DISABLED:
        builder.arguments += ["--user", f"{user},default"]
    if cluster.tls.mode is TlsMode.OFF:
        return
    files = {CA_BUNDLE: CA_BUNDLE}
    builder.arguments += ["--cacert", f"{TLS_PATH}/{CA_BUNDLE}"]
    if cluster.tls.client_authentication is ClientAuthentication.REQUIRED:
        files |= {CERTIFICATE: CERTIFICATE, KEY: KEY}
        builder.arguments += ["--cert", f"{TLS_PATH}/{CERTIFICATE}", "--cert-key", f"{TLS_PATH}/{KEY}"]
    builder.mount(names.VOLUME_TLS, TLS_PATH, names.certificate_name(name), files)


def _owner(kind: str, name: str, uid: str) -> dict[str, Any]:
    return {"apiVersion": names.API_VERSION, "kind": kind, "name": name, "uid": uid, "controller": True}


def _pod(
    name: str,
    namespace: str,
    owner: dict[str, Any],
    builder: PodBuilder,
    cluster: ClusterSpec,
    attempt: int,
    image: str,
) -> Manifest:
    template = job_template(cluster)
    container = {
        "name": names.BACKUP_CONTAINER,
        "image": image,
        "command": [builder.program],
        "args": builder.arguments,
        "terminationMessagePath": REPORT_PATH,
        "env": builder.environment,
        "ports": [{"name": "progress", "containerPort": names.PORT_PROGRESS}],
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "runAsNonRoot": True,
            "capabilities": {"drop": ["ALL"]},
        },
        "volumeMounts": builder.mounts,
        **PROBES,
    }
    spec: dict[str, Any] = {
        "restartPolicy": "Never",
        "enableServiceLinks": False,
        "automountServiceAccountToken": False,
        "terminationGracePeriodSeconds": template.termination_grace_period_seconds or GRACE_PERIOD_S,
        "securityContext": {
            "runAsNonRoot": True,
            **({} if template.user == "Platform" else dict.fromkeys(USER_FIELDS, USER_ID)),
            "fsGroupChangePolicy": "OnRootMismatch",
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "containers": [container],
        "volumes": builder.volumes,
    }
    merge_template(spec, template)
    if template.affinity:
        spec["affinity"] = dict(template.affinity)
    if builder.service_account:
        spec["serviceAccountName"] = builder.service_account
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": name,
            "namespace": namespace,
            "labels": {
                **template.labels,
                **builder.labels,
                VELERO_EXCLUDE_LABEL: "true",
                names.LABEL_APP: names.BACKUP_APP,
                names.LABEL_INSTANCE: owner["name"],
                names.LABEL_MANAGED_BY: names.FIELD_MANAGER,
            },
            "annotations": {**template.annotations, names.ANNOTATION_ATTEMPT: str(attempt)},
            "ownerReferences": [owner],
        },
        "spec": spec,
    }
