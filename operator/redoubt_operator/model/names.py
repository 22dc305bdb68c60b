"""The API group, labels, annotations, ports and object names that Redoubt uses in Kubernetes.

These are a public interface: users put them in selectors, network policies and dashboards. The operator finds
its objects by label. It never parses the name of a Pod or a volume, because labels repeat the shard and the
serial.
"""

from datetime import UTC, datetime
from typing import Final, NamedTuple

GROUP: Final = "redoubt.dev"
VERSION: Final = "v1alpha1"
"""The storage version, which the operator uses."""
VERSION_NEWER: Final = "v1beta1"
"""Also served, with the same schema, so that the API server converts without a webhook."""
API_VERSION: Final = f"{GROUP}/{VERSION}"
KIND: Final = "RedoubtCluster"
PLURAL: Final = "redoubtclusters"
FIELD_MANAGER: Final = "redoubt-operator"
LEASE_NAME: Final = "redoubt-operator"

LABEL_CLUSTER: Final = f"{GROUP}/cluster"
LABEL_SHARD: Final = f"{GROUP}/shard"
LABEL_SERIAL: Final = f"{GROUP}/serial"
LABEL_ROLE: Final = f"{GROUP}/role"
LABEL_PLACE: Final = f"{GROUP}/place"
"""On external access Services: the member's position in its shard, from 0, or `any`."""
LABEL_ADDRESS: Final = f"{GROUP}/address"
"""On the Services of stable addresses: the number of the address in its shard, from 0."""
LABEL_RETIRED: Final = f"{GROUP}/retired"
"""On volumes of removed shards and on replaced volumes. No member reuses them."""
LABEL_APP: Final = "app.kubernetes.io/name"
LABEL_INSTANCE: Final = "app.kubernetes.io/instance"
LABEL_MANAGED_BY: Final = "app.kubernetes.io/managed-by"
LABEL_SERVICE: Final = "kubernetes.io/service-name"
"""On EndpointSlices, set by Kubernetes: the name of the Service."""

ANNOTATION_PAUSED: Final = f"{GROUP}/paused"
ANNOTATION_REBALANCE: Final = f"{GROUP}/rebalance"
"""Any text. Each new value triggers one rebalance by memory usage and load."""
ANNOTATION_ACCEPT_DATA_LOSS: Final = f"{GROUP}/accept-data-loss"
"""Resumes a synchronous shard whose members cannot prove that they have every acknowledged write."""
ANNOTATION_SWITCHOVER: Final = f"{GROUP}/switchover"
"""`<shard>` or `<shard>/<pod>`, optionally followed by a space and a token that makes the request unique."""
ANNOTATION_FORCE_PROMOTION: Final = f"{GROUP}/force-promotion"
"""`<site epoch>`, optionally followed by a space and a token. Makes a standby site the primary."""
ACCEPT_STALE: Final = "accept-stale"
"""A word in that token. Promotes the site although another standby has more writes."""
ANNOTATION_RESYNC: Final = f"{GROUP}/resync"
"""Any text. Each new value lets the primary site replace data that a standby has refused to give up."""
ANNOTATION_APPROVED_TEMPLATE: Final = f"{GROUP}/approved-template"
"""The Pod template version to which running Pods may be updated."""
ANNOTATION_TEMPLATE: Final = f"{GROUP}/template"
"""On Pods: the version of the operator's Pod template. Absent for version 1."""
ANNOTATION_CERTIFICATE_CHANGED: Final = f"{GROUP}/certificate-changed"
"""On the certificate Secret that members mount: when the operator last wrote the Secret."""
ANNOTATION_HOME: Final = f"{GROUP}/home"
ANNOTATION_ORIGINAL: Final = f"{GROUP}/original"
ANNOTATION_CLUSTER_UID: Final = f"{GROUP}/cluster-uid"
"""On the retained copy of the CA: the cluster that last used the CA."""
ANNOTATION_METRICS_SCHEME: Final = f"{GROUP}/metrics-scheme"
"""On Pods with a certificate: `https`. These Pods serve metrics over TLS in every `tls.mode`."""
REFUSED: Final = "refused"
ANNOTATION_MAINTENANCE_UNTIL: Final = f"{GROUP}/maintenance-until"
"""On the resource: an RFC 3339 time until which the maintenance window is open."""
ANNOTATION_RESIZE: Final = f"{GROUP}/resize"
"""On Pods: the target revision of an in-place resize, followed by REFUSED if the Pod must be replaced."""
ANNOTATION_IMAGE: Final = f"{GROUP}/image"
"""On Pods: the image that the operator requested, which an admission webhook may have rewritten."""
ANNOTATION_REPLACED: Final = f"{GROUP}/replaced"
"""On volumes that the operator has replaced: the reason and the RFC 3339 time, separated by a space."""
ANNOTATION_REQUEST: Final = f"{GROUP}/storage-request"
ANNOTATION_HOLDER: Final = f"{GROUP}/holder"
"""On the Services of stable addresses: the operator's record of the current or last member."""
ANNOTATION_REVISION: Final = f"{GROUP}/revision"
"""On Pods: the hash of the spec fields whose change requires a restart."""

BACKUP_KIND: Final = "RedoubtBackup"
BACKUP_PLURAL: Final = "redoubtbackups"
SCHEDULE_KIND: Final = "RedoubtBackupSchedule"
SCHEDULE_PLURAL: Final = "redoubtbackupschedules"
LABEL_SCHEDULE: Final = f"{GROUP}/schedule"
"""On backups: the schedule that created the backup."""
ANNOTATION_ATTEMPT: Final = f"{GROUP}/attempt"
"""On backup and restore Pods: the number of attempts, including this one."""
ANNOTATION_MEMORY: Final = f"{GROUP}/memory"
"""On volumes: the memory fields of the spec in effect, as JSON."""
ANNOTATION_BOOTSTRAP: Final = f"{GROUP}/bootstrapped-from"
"""On volumes: the source of the bootstrap that completed on them, or NOT_BOOTSTRAPPED."""
NOT_BOOTSTRAPPED: Final = "none"
BACKUP_APP: Final = "redoubt-backup"
"""The value of LABEL_APP on backup and restore Pods, for use in network policies."""
BACKUP_CONTAINER: Final = "backup"
PORT_PROGRESS: Final = 9121

USER_KIND: Final = "RedoubtUser"
USER_PLURAL: Final = "redoubtusers"
REQUESTED_USER_PREFIX: Final = "redoubtuser."
"""ACL user names with this prefix are reserved for RedoubtUsers."""

CONTAINER: Final = "server"
VOLUME_TLS: Final = "redoubt-tls"
DATA_PATH: Final = "/data"
PORT_CLIENT: Final = 6379
PORT_BUS: Final = 16379
PORT_METRICS: Final = 9121
PORT_OPERATOR: Final = 8080
PORT_CONSOLE: Final = 8081
"""Bound to localhost in the operator's Pod."""
PORT_SENTINEL: Final = 26379
PORT_EXTERNAL: Final = 6380
"""For external clients."""
PORT_REDIRECT: Final = 6381
"""For clients that connect to the stable address of an absent member."""

SECRET_KEY: Final = "password"
START_KEY: Final = "start.conf"
"""In the Secret that Pods mount: the server's startup configuration."""
PREVIOUS_KEY: Final = "previous-until-%Y%m%dT%H%M%SZ"
"""In a user's Secret: the key of a replaced password, with its expiry time."""

OPERATOR_USER: Final = "redoubt-operator"
MEMBER_USER: Final = "redoubt-member"
"""The internal ACL users, which are needed when `default` is disabled."""
SITE_USER: Final = "redoubt-site"
"""The ACL user with which other sites replicate."""

TAINT_OUT_OF_SERVICE: Final = "node.kubernetes.io/out-of-service"


class Key(NamedTuple):
    """The namespace and name of a RedoubtCluster."""

    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


def pod_name(cluster: str, shard: int, serial: int) -> str:
    """Return the name of a member's Pod."""
    return f"{cluster}-{shard}-{serial}"


def volume_name(cluster: str, shard: int, serial: int) -> str:
    """Return the name of the claim that holds a member's /data."""
    return f"data-{cluster}-{shard}-{serial}"


def headless_service_name(cluster: str) -> str:
    """Return the name of the Service that gives members their DNS names."""
    return f"{cluster}-members"


def client_service_name(cluster: str) -> str:
    """Return the name of the Service for in-cluster clients."""
    return cluster


def primary_service_name(cluster: str) -> str:
    """Return the name of the Service that selects the master of a single-shard cluster."""
    return f"{cluster}-primary"


def replicas_service_name(cluster: str) -> str:
    """Return the name of the Service that selects the synced replicas in topology Replicated."""
    return f"{cluster}-replicas"


def external_service_name(cluster: str) -> str:
    """Return the name of the Service to which external clients connect first."""
    return f"{cluster}-external"


def place_service_name(cluster: str, shard: int, place: int) -> str:
    """Return the name of the external Service for one member of a shard."""
    return f"{cluster}-external-{shard}-{place}"


def address_service_name(cluster: str, shard: int, number: int) -> str:
    """Return the name of the Service for one stable address of a shard."""
    return f"{cluster}-node-{shard}-{number}"


def service_host(service: str, namespace: str) -> str:
    """Return a Service's DNS name, which resolves in every namespace."""
    return f"{service}.{namespace}.svc"


def config_map_name(cluster: str) -> str:
    """Return the name of the ConfigMap with redis.conf."""
    return f"{cluster}-config"


def auth_secret_name(cluster: str) -> str:
    """Return the name of the Secret that is generated if `auth.secretName` is unset."""
    return f"{cluster}-auth"


def password_record_name(cluster: str) -> str:
    """Return the name of the Secret with the operator's password record.

    No other object name has this suffix, so the name cannot collide with an object of another cluster.
    """
    return f"{cluster}-auth-in-use"


def connection_secret_name(cluster: str) -> str:
    """Return the name of the Secret from which applications connect as `default`."""
    return f"{cluster}-connection"


def user_secret_name(user: str) -> str:
    """Return the name of a RedoubtUser's connection Secret. No Secret of a cluster has this suffix."""
    return f"{user}-redoubt-user"


def requested_username(namespace: str, user: str) -> str:
    """Return the ACL user name of a RedoubtUser. A namespace has no dots, so the name is unique."""
    return f"{REQUESTED_USER_PREFIX}{namespace}.{user}"


def previous_password_key(until_s: float) -> str:
    """Return the Secret key for a user's previous password, which expires at `until_s` (Unix seconds)."""
    return datetime.fromtimestamp(int(until_s), UTC).strftime(PREVIOUS_KEY)


def password_valid_until(key: str) -> float | None:
    """Return the expiry time in a key of a user's Secret, or None if the password does not expire."""
    try:
        return datetime.strptime(key, PREVIOUS_KEY).replace(tzinfo=UTC).timestamp()
    except ValueError:
        return None


def certificate_name(cluster: str) -> str:
    """Return the name of the certificate Secret that the operator writes and members mount."""
    return f"{cluster}-tls"


def ca_secret_name(cluster: str) -> str:
    """Return the name of the Secret with the operator-managed CA."""
    return f"{cluster}-ca"


def retained_ca_name(cluster: str) -> str:
    """Return the name of the CA's copy, which outlives the cluster like its volumes."""
    return f"{cluster}-ca-retained"


def issued_name(cluster: str) -> str:
    """Return the name of the cert-manager Certificate for `tls.issuerRef`, and of its Secret."""
    return f"{cluster}-issued"


def member_host(pod: str, cluster: str, namespace: str) -> str:
    """Return a member's DNS name, as its certificate covers it."""
    return f"{pod}.{headless_service_name(cluster)}.{namespace}.svc"


def backup_pod_name(backup: str) -> str:
    """Return the name of the Pod that creates a backup."""
    return f"{backup}-backup"


def restore_pod_name(cluster: str) -> str:
    """Return the name of the Pod that bootstraps a cluster's data."""
    return f"{cluster}-restore"


def archive_pod_name(cluster: str) -> str:
    """Return the name of the Pod that archives a cluster's writes."""
    return f"{cluster}-archive"


def budget_name(cluster: str, shard: int) -> str:
    """Return the name of a shard's PodDisruptionBudget."""
    return f"{cluster}-{shard}"


def cluster_selector(cluster: str) -> dict[str, str]:
    """Return the labels that select all objects of a cluster."""
    return {LABEL_CLUSTER: cluster}


def shard_selector(cluster: str, shard: int) -> dict[str, str]:
    """Return the labels that select the members of one shard."""
    return {LABEL_CLUSTER: cluster, LABEL_SHARD: str(shard)}


def member_selector(cluster: str, shard: int, serial: int) -> dict[str, str]:
    """Return the labels that select one member."""
    return {**shard_selector(cluster, shard), LABEL_SERIAL: str(serial)}
