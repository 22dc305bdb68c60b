"""The actions that the planner can request, and the plan that holds them.

An action is one idempotent effect, so repeating it after a crash is harmless. Each action carries its guard:
uid and resourceVersion for the API, or the observed config epoch and the Lease transitions for a server.
`because` is the reason that logs, Events and tests share. The class names appear in logs and metric labels,
so do not rename them. A `shard` of None means the whole cluster. `lanes.py` says which actions run in order.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal

from redoubt_operator.model.action_target import ActionTarget as ActionTarget
from redoubt_operator.model.certificate_actions import (
    RestoreCa,
    RestoreCertificate,
    RetainCa,
    SignAuthority,
    StoreCertificate,
)
from redoubt_operator.model.connection import Connection
from redoubt_operator.model.file_actions import DiscardFile as DiscardFile
from redoubt_operator.model.file_actions import SaveSnapshot
from redoubt_operator.model.observation import Manifest
from redoubt_operator.model.password_record import PasswordRecord
from redoubt_operator.model.slots import SlotRange
from redoubt_operator.model.user_requests import UserReport

# --- Kubernetes objects -----------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ApplyObject:
    """Server-side apply of a Service, ConfigMap or PodDisruptionBudget."""

    manifest: Manifest
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class CreateSecret:
    """Create the manifest's Secret unless it exists.

    The key `password` gets the password with this digest. An empty digest means a new random password, which
    the operator first writes to its password record.
    """

    manifest: Manifest
    because: str
    shard: int | None = None
    digest: str = field(default="", repr=False)
    outlives_cluster: bool = False  # Applies to the record that is written for a new password.
    is_nopass: bool = False  # Applies to the same record.


@dataclass(frozen=True, slots=True)
class StorePasswords:
    """Write the password record. An empty `resource_version` means that the record does not exist yet."""

    record: PasswordRecord
    resource_version: str
    outlives_cluster: bool
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class ReplacePassword:
    """Write a new random password to the generated Secret, guarded by resourceVersion."""

    resource_version: str
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class PublishConnection:
    """Write the cluster's connection Secret. An empty `resource_version` means create."""

    connection: Connection
    resource_version: str
    because: str
    shard: int | None = None
    old_keys: tuple[str, ...] = ()  # The additional keys that the Secret has now.


@dataclass(frozen=True, slots=True)
class CreateClaim:
    """Create a PersistentVolumeClaim unless it exists."""

    manifest: Manifest
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class CreatePod:
    """Create a Pod unless a Pod of that name exists."""

    manifest: Manifest
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class DeletePod:
    """Delete a Pod, guarded by uid and resourceVersion.

    A `grace_period_s` of None uses the Pod's own grace period, and 0 forces the deletion. An eviction
    (`uses_eviction`) respects the shard's PodDisruptionBudget, so the operator and a node drain cannot remove
    a shard's last members at the same time. The Pod stays if its `replacement` fails a dry run. A quota
    need not have room for the replacement if the shard keeps all its replicas without the Pod (`is_spare`).
    """

    pod: str
    uid: str
    resource_version: str
    because: str
    grace_period_s: int | None = None
    shard: int | None = None
    uses_eviction: bool = False
    replacement: Manifest | None = field(default=None, repr=False)
    is_spare: bool = False
    replacement_claim: Manifest | None = field(default=None, repr=False)  # If the Pod has no volume yet.


@dataclass(frozen=True, slots=True)
class DeleteClaim:
    """Delete a removed member's PersistentVolumeClaim, guarded by uid and resourceVersion."""

    claim: str
    uid: str
    resource_version: str
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class DeleteBudget:
    """Delete the PodDisruptionBudget of a shard that no longer exists."""

    budget: str
    uid: str
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class DeleteService:
    """Delete an external access Service that is no longer needed."""

    service: str
    uid: str
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class LabelPod:
    """Merge labels into a Pod's metadata, guarded by uid."""

    pod: str
    uid: str
    labels: Mapping[str, str]
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class AnnotatePod:
    """Merge annotations into a Pod's metadata, guarded by uid. A value of None removes the annotation."""

    pod: str
    uid: str
    annotations: Mapping[str, str | None]
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class ResizePod:
    """Resize the running container `server` in place.

    If the API server cannot resize the Pod, the executor annotates the Pod so that this revision is not tried
    again.
    """

    pod: str
    uid: str
    resources: Manifest
    revision: str
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class PatchMetadata:
    """Merge-patch the labels and annotations of an object, guarded by the uid in the partial manifest."""

    manifest: Manifest
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class PatchClaim:
    """Merge-patch a claim's metadata, such as its owner reference, or its requested size (expansion)."""

    claim: str
    uid: str
    resource_version: str
    patch: Manifest
    because: str
    shard: int | None = None


# --- Servers ----------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class RaiseLease:
    """REDOUBT LEASE <transitions>. The server then refuses role assignments from earlier leaders."""

    target: ActionTarget
    lease_transitions: int
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class AcceptDataLoss:
    """REDOUBT ACCEPT-DATA-LOSS. For 10 seconds, the server may lead a synchronous shard without a proof."""

    target: ActionTarget
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class SetConfigEpoch:
    """CLUSTER SET-CONFIG-EPOCH. A server that knows other nodes refuses, which counts as success."""

    target: ActionTarget
    config_epoch: int
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class AssignMaster:
    """REDOUBT ROLE master <config epoch seen> <lease transitions> [FORCE-NEWEST]."""

    target: ActionTarget
    config_epoch_seen: int
    lease_transitions: int
    because: str
    is_newest: bool = False  # All members of the shard were observed, and this dataset is the newest.
    shard: int | None = None
    tie_break: int = 0  # The version of `status.tieBreaker` under which the master is fenced.


@dataclass(frozen=True, slots=True)
class AssignReplica:
    """REDOUBT ROLE replica <config epoch seen> <lease transitions> <master id>."""

    target: ActionTarget
    config_epoch_seen: int
    lease_transitions: int
    master_id: str
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class NameVoters:
    """REDOUBT VOTERS <version> <lease transitions> [<node id> ...]. With no IDs, masters with slots vote."""

    target: ActionTarget
    version: int
    lease_transitions: int
    node_ids: tuple[str, ...]
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class NameWitnesses:
    """REDOUBT WITNESSES <version> <lease transitions> [<node id> ...] [EXCLUDE <node id> ...]."""

    target: ActionTarget
    version: int
    lease_transitions: int
    node_ids: tuple[str, ...]
    excluded_ids: tuple[str, ...]
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class AddSlots:
    """CLUSTER ADDSLOTSRANGE, only for slots that have no owner in a complete view of the cluster."""

    target: ActionTarget
    slots: tuple[SlotRange, ...]
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class Meet:
    """CLUSTER MEET <ip> <port> <bus port>, sent to `target`."""

    target: ActionTarget
    ip: str
    port: int
    bus_port: int
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class Forget:
    """CLUSTER FORGET of a node whose Pod and volume are gone. An unknown node ID counts as success."""

    target: ActionTarget
    node_id: str
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class ForceFailover:
    """REDOUBT FAILOVER on a synced replica whose master is known to be dead. Needs a majority of votes.

    `master_id` is the dead master. The replica refuses if it now follows another master.
    """

    target: ActionTarget
    master_id: str
    because: str
    shard: int | None = None
    tie_break: int = 0  # As in AssignMaster.


@dataclass(frozen=True, slots=True)
class Handover:
    """REDOUBT HANDOVER <node id> on a master: a switchover that loses no command.

    `is_leaving` means that the Pod is deleted afterwards, so its address must no longer be advertised to
    clients.
    """

    target: ActionTarget
    to_node_id: str
    because: str
    shard: int | None = None
    is_leaving: bool = False


@dataclass(frozen=True, slots=True)
class MigrateSlots:
    """CLUSTER MIGRATESLOTS on the source master, which owns the slots until the target takes them over."""

    target: ActionTarget
    slots: tuple[SlotRange, ...]
    to_node_id: str
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class CancelMoves:
    """CLUSTER CANCELSLOTMIGRATIONS: cancel all of a server's exports that can still be cancelled."""

    target: ActionTarget
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class CloseSlot:
    """MIGRATE the keys of an open slot back to the slot's owner, then CLUSTER SETSLOT STABLE."""

    target: ActionTarget
    slot: int
    owner: ActionTarget | None  # None if no key can have left the owner.
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class FinishSlot:
    """MIGRATE the remaining keys of an open slot to the importing target, then CLUSTER SETSLOT NODE."""

    target: ActionTarget
    node_id: str  # of the target
    slot: int
    source: ActionTarget
    source_id: str
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class SetConfig:
    """One CONFIG SET of directives that can change at run time."""

    target: ActionTarget
    directives: tuple[tuple[str, str], ...]
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class JoinSite:
    """One CONFIG SET of site directives, and of the link's password if `password` has its digest."""

    target: ActionTarget
    directives: tuple[tuple[str, str], ...]
    because: str
    password: str = field(default="", repr=False)
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class TrustMembers:
    """REDOUBT TRUST, with the member key of the password that has this digest."""

    target: ActionTarget
    password: str = field(repr=False)
    keeps_other_keys: bool
    exempt_ips: tuple[str, ...]
    pod_ips: tuple[str, ...]  # If given, the server drops all other addresses that it knows.
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class PromoteSite:
    """REDOUBT SITE-PROMOTE <site epoch seen>."""

    target: ActionTarget
    site_epoch: int
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class ResyncSite:
    """REDOUBT SITE-RESYNC. The primary site may replace the master's data."""

    target: ActionTarget
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class LeaveSite:
    """REDOUBT SITE-LEAVE. The member keeps its data, and accepts writes as a master."""

    target: ActionTarget
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class SetPasswords:
    """Set the passwords, by digest, that a server accepts for `default` and sends to other servers.

    `only` replaces all accepted passwords with one. The executor verifies each new password on a separate
    connection before it sets `sent` (masterauth). None leaves `sent_as` (masteruser) and `is_on` (whether
    `default` is enabled) unchanged.
    """

    target: ActionTarget
    because: str
    added: tuple[str, ...] = field(default=(), repr=False)
    removed: tuple[str, ...] = field(default=(), repr=False)
    only: str = field(default="", repr=False)
    sent: str = field(default="", repr=False)
    sent_as: str | None = None
    is_on: bool | None = None
    is_nopass: bool = False  # Remove all passwords of `default`, and accept any client.
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class SetUser:
    """ACL SETUSER: give a user exactly these password digests and rules, in one command.

    If `rules` is None, the user keeps its rules.
    """

    target: ActionTarget
    name: str
    because: str
    digests: tuple[str, ...] = field(repr=False)
    rules: tuple[str, ...] | None = None
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class DeleteUser:
    """ACL DELUSER. An unknown user counts as success."""

    target: ActionTarget
    name: str
    because: str
    shard: int | None = None


# --- Events -----------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class RecordEvent:
    """A Kubernetes Event on the RedoubtCluster."""

    kind: Literal["Normal", "Warning"]
    reason: str
    because: str  # The Event's message.
    shard: int | None = None


# The actions that consist of a single server command.
type ServerAction = (
    RaiseLease
    | AcceptDataLoss
    | SetConfigEpoch
    | AssignMaster
    | AssignReplica
    | NameVoters
    | NameWitnesses
    | AddSlots
    | Meet
    | Forget
    | DiscardFile
    | SaveSnapshot
    | ForceFailover
    | MigrateSlots
    | CancelMoves
    | SetConfig
    | PromoteSite
    | ResyncSite
    | LeaveSite
)
type Action = (
    ApplyObject
    | CreateSecret
    | StorePasswords
    | ReplacePassword
    | SignAuthority
    | RetainCa
    | RestoreCa
    | PublishConnection
    | StoreCertificate
    | RestoreCertificate
    | CreateClaim
    | CreatePod
    | DeletePod
    | DeleteClaim
    | DeleteBudget
    | DeleteService
    | LabelPod
    | AnnotatePod
    | ResizePod
    | PatchClaim
    | PatchMetadata
    | ServerAction
    | Handover
    | CloseSlot
    | FinishSlot
    | JoinSite
    | TrustMembers
    | SetPasswords
    | SetUser
    | DeleteUser
    | RecordEvent
)


@dataclass(frozen=True, slots=True)
class Plan:
    """The next safe actions, the status to write, and the time until the next reconcile.

    `status` is the whole new .status, or None if the status is unchanged. `requeue_after_s` is an upper
    bound: a watch event or the periodic resync can start a reconcile earlier.
    """

    actions: tuple[Action, ...]
    status: Mapping[str, Any] | None
    requeue_after_s: float
    users: UserReport | None = None
    """The decisions about RedoubtUsers, if there are any."""
    dry_run: Manifest | None = None
    """A Pod whose admitted form the next plans need as `Observation.admission`."""
