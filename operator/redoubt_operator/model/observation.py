"""The observed state of one cluster, which is the planner's only input besides the spec and the time.

Anything that could not be read is an explicit `Unknown`, with a reason and a start time. An unreachable
server is not a dead server, and a failed list is not an empty list. Every planner rule must handle that case.

All values are frozen and hold no clients, so a test can write an observation as a literal.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final

from redoubt_operator.model.certificate import Certificate, RetainedCa
from redoubt_operator.model.connection import ConnectionSecret
from redoubt_operator.model.custom_metadata import CustomMetadata, GeneratedSecret
from redoubt_operator.model.issuance import Issuance
from redoubt_operator.model.member_status import MemberStatus as MemberStatus
from redoubt_operator.model.member_status import Phase as Phase
from redoubt_operator.model.member_status import Role as Role
from redoubt_operator.model.password_record import AclUser, Login, RecordSecret
from redoubt_operator.model.pool_node import PoolNode
from redoubt_operator.model.sample import Sample
from redoubt_operator.model.sites import SiteSecrets
from redoubt_operator.model.slots import SlotRange
from redoubt_operator.model.user_requests import UserRequests

type Manifest = Mapping[str, Any]
"""A Kubernetes object as JSON."""


@dataclass(frozen=True, slots=True)
class Unknown:
    """A value that could not be read, with the reason and the time of the first failure (Unix seconds)."""

    reason: str
    since_s: float


type Seen[T] = T | Unknown

# The reason when the kernel of a server's host reports that nothing listens on the port.
CONNECTION_REFUSED: Final = "connection refused"

# The reason when Nodes are permanently unknown.
NODES_NOT_WATCHED: Final = "the operator has no permission to read nodes"
# The reason for a sample before the first scrape.
NOT_SCRAPED: Final = "not scraped yet"


# --- Kubernetes -------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ClusterMeta:
    """Metadata of the RedoubtCluster resource."""

    namespace: str
    name: str
    uid: str
    generation: int
    resource_version: str = ""
    created_at_s: float = 0.0
    is_deleting: bool = False
    annotations: Mapping[str, str] = field(default_factory=dict)
    labels: Mapping[str, str] = field(default_factory=dict)
    server_image: str = ""
    """The operator's default image, for a spec that names none."""
    operator_image: str = ""
    """The operator's own image, which backup and restore Pods run."""
    cluster_domain: str | None = None
    """`spec.network.clusterDomain`, which overrides the detected domain."""
    installation: str = ""
    """The UID of the operator's Lease, which differs in every Kubernetes cluster."""


class ContainerState(StrEnum):
    """The state of a container."""

    WAITING = "waiting"
    RUNNING = "running"
    TERMINATED = "terminated"


@dataclass(frozen=True, slots=True)
class Termination:
    """How the last run of a container ended."""

    exit_code: int
    reason: str  # OOMKilled, Error, Completed ...
    finished_at_s: float
    started_at_s: float = 0.0
    message: str = ""  # The end of the container's log.


@dataclass(frozen=True, slots=True)
class Container:
    """A Pod's container `server`, from containerStatuses."""

    state: ContainerState = ContainerState.WAITING
    reason: str = ""  # CrashLoopBackOff, ImagePullBackOff, ContainerCreating, OOMKilled ...
    message: str = ""
    started_at_s: float | None = None
    restart_count: int = 0
    last_termination: Termination | None = None


class PodPhase(StrEnum):
    """The phase of a Pod."""

    PENDING = "Pending"
    RUNNING = "Running"
    SUCCEEDED = "Succeeded"
    FAILED = "Failed"
    UNKNOWN = "Unknown"


class ResizeState(StrEnum):
    """Why an in-place resize is incomplete. The first two values are the kubelet's reasons."""

    DEFERRED = "Deferred"  # The node has no room now.
    INFEASIBLE = "Infeasible"  # The node will never have room.
    IN_PROGRESS = "InProgress"


@dataclass(frozen=True, slots=True)
class Resize:
    """An incomplete in-place resize."""

    state: ResizeState
    message: str = ""
    since_s: float = 0.0


type Quantities = tuple[tuple[str, str, str], ...]
"""A container's requests and limits, sorted, such as (`limits`, `memory`, `1Gi`). Equal values are shared."""


@dataclass(frozen=True, slots=True)
class Pod:
    """A Pod with the cluster's label. `shard` and `serial` are None if their labels are missing."""

    name: str
    uid: str
    resource_version: str
    shard: int | None
    serial: int | None
    role_label: str = ""
    tags: frozenset[str] = frozenset()  # The labels of selector_tags.py that the Pod has.
    revision: str = ""  # annotation redoubt.dev/revision
    template: int = 1  # annotation redoubt.dev/template
    image: str = ""  # annotation redoubt.dev/image, or else the container's image
    is_image_recorded: bool = False  # The annotation exists, so no webhook has changed `image`.
    phase: PodPhase = PodPhase.PENDING
    reason: str = ""  # status.reason: Evicted, NodeLost, Preempting ...
    message: str = ""
    unschedulable: str = ""  # The message of condition PodScheduled=False, or empty.
    is_ready: bool = False
    ready_since_s: float = 0.0  # The last transition of condition Ready.
    ip: str = ""
    host_ip: str = ""
    node: str = ""
    container: Container = Container()
    created_at_s: float = 0.0
    deleting_since_s: float | None = None  # metadata.deletionTimestamp minus the grace period
    grace_period_s: int | None = None  # metadata.deletionGracePeriodSeconds
    claim: str = ""  # The PVC mounted at /data. Empty for an emptyDir.
    owner_uid: str = ""  # uid of the controlling owner
    memory_limit_bytes: int | None = None  # The limit in effect for the container `server`.
    resources: Quantities = ()  # The desired resources.
    resize: Resize | None = None  # Set while the desired and the actual resources differ.
    resize_revision: str = ""  # annotation redoubt.dev/resize
    is_resize_refused: bool = False
    host_port: int = 0  # The host port for external clients.
    has_certificate: bool = False  # The Pod mounts a certificate, and therefore accepts TLS.
    sidecar_problem: str = ""  # Describes a failing sidecar or init container.
    is_sidecar_unready: bool = False  # The server is ready, but another container is not.

    @property
    def is_terminating(self) -> bool:
        return self.deleting_since_s is not None

    @property
    def is_finished(self) -> bool:
        """Whether Kubernetes will never run this Pod again (failed, evicted or completed)."""
        return self.phase in (PodPhase.FAILED, PodPhase.SUCCEEDED)


@dataclass(frozen=True, slots=True)
class Claim:
    """A PersistentVolumeClaim with the cluster's label."""

    name: str
    uid: str
    resource_version: str
    shard: int | None
    serial: int | None
    size_requested: str = ""  # spec.resources.requests.storage
    size_actual: str = ""  # status.capacity.storage
    phase: str = "Bound"  # Pending | Bound | Lost
    is_terminating: bool = False
    owner_uid: str = ""  # The owning RedoubtCluster, or empty.
    created_at_s: float = 0.0
    is_retired: bool = False  # label redoubt.dev/retired: no member uses the volume again
    replaced: str = ""  # annotation redoubt.dev/replaced
    volume: str = ""  # The bound PersistentVolume.
    has_source: bool = False  # The volume comes from a snapshot, another volume or a label selector.
    selected_node: str = ""  # The node for which the volume was provisioned.
    class_name: str = ""  # spec.storageClassName, which Kubernetes fills in
    bootstrap: str = ""  # annotation redoubt.dev/bootstrapped-from, which earlier versions did not set
    metadata: CustomMetadata = field(default_factory=dict)  # Empty unless spec.objectMetadata was applied.
    request: str = ""  # annotation redoubt.dev/storage-request, which earlier versions did not set
    memory: str = ""  # annotation redoubt.dev/memory, which earlier versions did not set

    @property
    def is_blank(self) -> bool:
        """Whether the claim was never bound, and does not ask for existing data."""
        return self.phase == "Pending" and not self.volume and not self.has_source


@dataclass(frozen=True, slots=True)
class AuthSecret:
    """The password Secret. Holds the password's digest, never the password."""

    name: str
    resource_version: str
    password_hash: str = field(repr=False)  # Empty if the Secret has no readable password.
    owner_uid: str = ""
    problem: str = ""  # Why there is no password. Completes a sentence that begins with the Secret.
    is_generated: bool = False  # An operator created the Secret.


@dataclass(frozen=True, slots=True)
class UserSecret:
    """The password Secret of a user in `spec.users`."""

    name: str
    resource_version: str
    passwords: tuple[tuple[str, float | None], ...] = field(repr=False)
    """Each password's digest, and its expiry time (Unix seconds) if the Secret key has one."""
    problem: str = ""  # Why there is no password. Completes a sentence that begins with the Secret.


@dataclass(frozen=True, slots=True)
class Certificates:
    """The Secrets behind the members' certificate. None means that a Secret does not exist."""

    source: Certificate | None  # Provided by the user or by cert-manager, or the operator's CA.
    mounted: Certificate | None  # The operator's copy, which Pods mount.
    issuance: Issuance | None = None  # None if cert-manager is not used.
    lost: Certificate | None = None  # The last known content of the mounted Secret, after its deletion.
    ca_bundle: str = field(default="", repr=False)  # ca.crt of the mounted Secret.
    retained_ca: Seen[RetainedCa | None] = field(default_factory=lambda: NOT_QUERIED)
    """The copy of the operator's CA. Unknown if a foreign Secret has its name."""


@dataclass(frozen=True, slots=True)
class ForeignObject:
    """An object that has a name the cluster needs, but belongs to another owner."""

    kind: str
    name: str
    owner: str  # For messages: "belongs to Deployment web".
    is_leaving: bool = False  # The object is about to be deleted.
    is_orphan: bool = False  # The operator made the object for a cluster of this name, and it has no owner.


@dataclass(frozen=True, slots=True)
class HostNode:
    """A Kubernetes Node on which a Pod of the cluster runs or ran."""

    name: str
    is_ready: bool = True
    is_cordoned: bool = False
    is_out_of_service: bool = False  # taint node.kubernetes.io/out-of-service
    external_ip: str = ""
    zone: str = ""
    is_given_up: bool = False  # Kubernetes evicts the Pods of this unready node when their tolerations end.
    is_drifted: bool = False  # Karpenter replaces this node as soon as the budgets allow an eviction.


# --- Servers ----------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class KnownNode:
    """One line of a member's CLUSTER NODES reply."""

    node_id: str
    ip: str
    port: int
    bus_port: int
    flags: tuple[str, ...]  # myself, master, slave, fail?, fail, handshake, noaddr, nofailover, noflags
    master_id: str  # Empty for a master.
    config_epoch: int
    is_connected: bool
    slots: tuple[SlotRange, ...] = ()
    open_slots: tuple[str, ...] = ()  # [93-<-id] and [93->-id] as printed
    host: str = ""  # The announced hostname, or empty.
    ping_sent_s: float = field(default=0.0, compare=False)  # The first unanswered PING, or 0.
    pong_received_s: float = field(default=0.0, compare=False)  # Both are Unix times on the member's clock.

    @property
    def is_master(self) -> bool:
        return "master" in self.flags

    @property
    def is_failed(self) -> bool:
        """Whether a majority agreed that the node failed (FAIL, not only PFAIL)."""
        return "fail" in self.flags

    @property
    def is_suspected(self) -> bool:
        return "fail" in self.flags or "fail?" in self.flags

    @property
    def is_handshaking(self) -> bool:
        return "handshake" in self.flags

    @property
    def slot_count(self) -> int:
        return sum(len(slots) for slots in self.slots)


@dataclass(frozen=True, slots=True)
class SlotMigration:
    """A slot migration as its source or target reports it (CLUSTER GETSLOTMIGRATIONS)."""

    name: str
    operation: str  # EXPORT or IMPORT
    slots: tuple[SlotRange, ...]
    source_id: str
    target_id: str
    state: str  # The current phase, or success, failed or cancelled.
    message: str = ""

    @property
    def is_active(self) -> bool:
        return self.state not in ("success", "failed", "cancelled", "canceled")

    @property
    def is_granted(self) -> bool:
        """Whether the source has stopped serving the slots, and waits for the target's answer."""
        return self.state == "failover-granted"

    @property
    def is_export(self) -> bool:
        return self.operation == "EXPORT"


@dataclass(frozen=True, slots=True)
class SlotStats:
    """The size and the load of one slot (CLUSTER SLOT-STATS and REDOUBT SLOT-LOAD)."""

    slot: int
    keys: int
    memory_bytes: int = 0
    cpu_us: int = 0
    commands_per_minute: int = 0


NOT_QUERIED: Unknown = Unknown("not asked", 0.0)


@dataclass(frozen=True, slots=True)
class Member:
    """The server in one Pod. A Pod without an IP address has no member."""

    pod_uid: str
    status: Seen[MemberStatus]
    nodes: Seen[tuple[KnownNode, ...]]
    config: Seen[Mapping[str, str]]
    """CONFIG GET of `directives.watched(spec)`, with the values as the server printed them."""
    sample: Seen[Sample]
    migrations: Seen[tuple[SlotMigration, ...]] = NOT_QUERIED
    """Newest first. Queried only during resharding."""
    slot_stats: Seen[tuple[SlotStats, ...]] = NOT_QUERIED
    """For a master's own slots. Queried only when a slot placement is planned."""
    login: Seen[Login] = NOT_QUERIED
    """The passwords that the server accepts and sends."""
    users: Seen[Mapping[str, AclUser]] = NOT_QUERIED
    """The server's ACL users that the operator manages. Not queried if there are none."""


@dataclass(frozen=True, slots=True)
class Outage:
    """A measured period in which a shard had no serving master.

    observe/outages.py defines both times. `ended_at_s` is None until a member is observed serving.
    """

    shard: int
    began_at_s: float
    ended_at_s: float | None
    from_pod: str = ""
    to_pod: str = ""
    from_epoch: int = 0  # While the outage lasts, the config epoch under which `from_pod` has served.


@dataclass(frozen=True, slots=True)
class ConfigRefusal:
    """A configuration change that a server refused, with the error. Kept until the Pod is gone."""

    pod_uid: str
    directives: tuple[tuple[str, str], ...]
    text: str


@dataclass(frozen=True, slots=True)
class ApiRefusal:
    """A request that the Kubernetes API refused in the last reconcile, with the error."""

    subject: str  # "Pod cache-0-1"
    text: str
    shard: int | None
    revision: str = ""  # Of a Pod whose creation was refused.


@dataclass(frozen=True, slots=True)
class Admission:
    """A new member as the API server admitted it in a dry run, after LimitRanges and webhooks."""

    revision: str
    memory_limit_bytes: int | None


NO_ADMISSION: Final = Unknown("the API server has admitted no dry run", 0.0)


@dataclass(frozen=True, slots=True)
class JobPod:
    """A Pod that runs a backup, a restore or an archive."""

    name: str
    uid: str
    resource_version: str
    owner_uid: str
    attempt: int
    ip: str = ""
    exit_code: int | None = None
    """None until the Pod has terminated."""
    report: Mapping[str, Any] = field(default_factory=dict)
    problem: str = ""
    """Why the Pod is not running, or how it ended, as Kubernetes reports it."""
    progress: Mapping[str, Any] = field(default_factory=dict)
    """The progress that the running Pod reported, if it was queried."""
    revision: str = ""
    """Shows whether the Pod still matches the spec, for jobs whose spec can change."""
    is_waiting: bool = False
    """Whether the kubelet has yet to start the main container."""
    pending_since_s: float | None = None
    """When the Pod was created, for as long as its main container has not started."""
    node: str = ""
    is_node_silent: bool = False
    """Whether Kubernetes has marked the Pod as not ready, against the last report of its kubelet."""
    grace_ends_s: float | None = None
    """When the grace period of a deleted Pod ends."""


# --- The whole cluster ------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Observation:
    """Everything that one reconcile observed of a cluster."""

    meta: ClusterMeta
    lease_transitions: int
    """The leader Lease's transitions. A server that has seen a higher number refuses REDOUBT ROLE."""
    pods: Seen[tuple[Pod, ...]]
    claims: Seen[tuple[Claim, ...]]
    services: Seen[tuple[Manifest, ...]]
    config_maps: Seen[tuple[Manifest, ...]]
    budgets: Seen[tuple[Manifest, ...]]
    auth: Seen[AuthSecret | None]
    """The Secret that the spec names, or the generated Secret. None if the Secret does not exist."""
    nodes: Seen[tuple[HostNode, ...]]
    """The Nodes of `pods`. A Node that is missing here is deleted. Unknown without permission to read
    Nodes.
    """
    members: tuple[Member, ...]
    status: Mapping[str, Any]
    """The resource's .status after the last reconcile. Initially empty."""
    passwords: Seen[RecordSecret | None] = None
    """The operator's password record. None if the record does not exist yet."""
    user_secrets: Mapping[str, Seen[UserSecret | None]] = field(default_factory=dict)
    """The Secrets of `spec.users`, by name. None for a Secret that does not exist."""
    user_requests: UserRequests = field(default_factory=UserRequests)
    site_secrets: Seen[SiteSecrets | None] = None
    connection: Seen[ConnectionSecret | None] = NOT_QUERIED
    certificates: Seen[Certificates | None] = None
    """None if TLS is neither in use nor wanted."""
    routes: Seen[tuple[Manifest, ...] | None] = ()
    """TLSRoutes, read only for external access through a Gateway. None if the API does not serve the kind."""
    endpoints: Seen[Mapping[str, frozenset[str]] | None] = None
    """The Pod uids behind each Service, by name. None if the cluster is Ready or the read is forbidden."""
    warnings: Mapping[str, str] = field(default_factory=dict)
    """The newest warning Event of each stuck Pod and volume, by uid."""
    stranded: Mapping[str, str] = field(default_factory=dict)
    """By claim uid: the deleted or out-of-service node to which the volume of a pending Pod is pinned."""
    foreign: tuple[ForeignObject, ...] = ()
    """Foreign objects that have a name the cluster needs. The lists above hold only owned objects."""
    archive: Seen[JobPod | None] = None
    """The archive Pod."""
    restore: Seen[JobPod | None] = None
    """The restore Pod. None if it does not exist or the cluster has no bootstrap."""
    node_pool: tuple[PoolNode, ...] = ()
    """All Nodes of the Kubernetes cluster, if the operator may watch them."""
    generated_secrets: tuple[GeneratedSecret, ...] = ()
    outages: tuple[Outage, ...] = ()
    refusals: tuple[ConfigRefusal, ...] = ()
    api_refusals: tuple[ApiRefusal, ...] = ()
    admission: Admission | Unknown | None = NO_ADMISSION
    """The result of the last plan's `dry_run`, or None if that plan had none."""

    def member(self, pod: Pod) -> Member | None:
        return next((member for member in self.members if member.pod_uid == pod.uid), None)
