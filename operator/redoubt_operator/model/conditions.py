"""Every condition of a RedoubtCluster, with its reasons.

A rule builds a condition by calling a reason, as in `Evicting.NO_EVICTION("No keys are being evicted.")`. The
Events, the condition metric, the STATUS column and the kubectl plugin follow from these declarations.

To add a condition, declare it here, add its rule to `build_status`, and describe it in
docs/reference/status.md. Released types and reasons must keep their names.
"""

from typing import Final

from redoubt_operator.model.condition_type import FALSE, TRUE, UNKNOWN, ConditionType, Reason


class Ready(ConditionType):
    """Clients can use the cluster. A failed check of another condition supplies further reasons."""

    on_true = ("Normal", "Ready")
    on_false = ("Warning", "NotReady")
    has_initial_event = True
    is_exported = True

    SERVING = Reason("Serving", TRUE)
    AGREED = Reason("Agreed", TRUE)  # This and the next only mark a passed check, and never reach the status.
    REACHABLE = Reason("Reachable", TRUE)
    DISK_REFUSES_WRITES = Reason("DiskRefusesWrites", FALSE)
    SCRIPT_BLOCKS_SERVER = Reason("ScriptBlocksServer", FALSE)
    AWAITING_PRIMARY_SITE = Reason("AwaitingPrimarySite", FALSE)
    SITE_RESYNCING = Reason("SiteResyncing", FALSE)
    STANDBY_HAS_DATA = Reason("StandbyHasData", FALSE)
    SITE_PROMOTING = Reason("SitePromoting", FALSE)
    CLUSTER_DOWN_SEEN = Reason("ClusterDownSeen", FALSE)
    MEMBERS_MEETING = Reason("MembersMeeting", FALSE)
    PODS_NOT_READY = Reason("PodsNotReady", FALSE)
    ENDPOINTS_NOT_READY = Reason("EndpointsNotReady", FALSE)
    HIBERNATING = Reason("Hibernating", FALSE)
    HIBERNATED = Reason("Hibernated", FALSE)


class Reconciling(ConditionType):
    """The operator is changing the cluster."""

    healthy = FALSE

    REPAIRING = Reason("Repairing", TRUE)
    ROLLING = Reason("Rolling", TRUE)
    RESIZING = Reason("Resizing", TRUE)
    PLANS_MOVES = Reason("PlansMoves", TRUE)
    SLOTS_MOVE = Reason("SlotsMove", TRUE)
    SHARDS_CHANGE = Reason("ShardsChange", TRUE)
    MEMBERS_CHANGE = Reason("MembersChange", TRUE)
    CONFIG_CHANGES = Reason("ConfigChanges", TRUE)
    HIBERNATING = Reason("Hibernating", TRUE)
    PAUSED = Reason("Paused", TRUE)
    MAINTENANCE_PENDING = Reason("MaintenancePending", FALSE)
    SETTLED = Reason("Settled", FALSE)
    HIBERNATED = Reason("Hibernated", FALSE)
    INVALID_SPEC = Reason("InvalidSpec", FALSE)


class Stalled(ConditionType):
    """The operator needs manual action. Blockers supply further reasons."""

    healthy = FALSE
    is_exported = True

    INVALID_SPEC = Reason("InvalidSpec", TRUE)
    NOT_BLOCKED = Reason("NotBlocked", FALSE)


class SlotsCovered(ConditionType):
    """Every slot has a master."""

    ALL_SERVED = Reason("AllServed", TRUE)
    SLOTS_NOT_SERVED = Reason("SlotsNotServed", FALSE)
    NOT_SEEN = Reason("NotSeen", UNKNOWN)


class Writable(ConditionType):
    """Every master would accept a write. Absent at a standby site."""

    on_true = ("Normal", "WritesAccepted")
    on_false = ("Warning", "WritesRefused")
    is_exported = True

    ACCEPTING = Reason("Accepting", TRUE)
    OUT_OF_MEMORY = Reason("OutOfMemory", FALSE)
    TOO_FEW_REPLICAS = Reason("TooFewReplicas", FALSE)
    CLIENTS_PAUSED = Reason("ClientsPaused", FALSE)
    DISK_REFUSES_WRITES = Reason("DiskRefusesWrites", FALSE)
    SCRIPT_BLOCKS_SERVER = Reason("ScriptBlocksServer", FALSE)
    REFUSED = Reason("Refused", FALSE)
    NO_MASTER = Reason("NoMaster", UNKNOWN)


class ReplicationHealthy(ConditionType):
    """Every replica is in sync."""

    is_exported = True

    IN_SYNC = Reason("InSync", TRUE)
    REPLICAS_NOT_IN_SYNC = Reason("ReplicasNotInSync", FALSE)


class DurabilityHealthy(ConditionType):
    """Every shard meets `spec.durability`."""

    on_true = ("Normal", "DurabilityHealthy")

    SYNCHRONOUS = Reason("Synchronous", TRUE)
    BLOCKED = Reason("Blocked", FALSE)
    DEGRADED = Reason("Degraded", FALSE)
    ASYNCHRONOUS = Reason("Asynchronous", FALSE)
    PENDING = Reason("Pending", FALSE)


class MemoryHealthy(ConditionType):
    """No member is short of memory."""

    on_true = ("Normal", "MemoryRelieved")
    on_false = ("Warning", "MemoryNearlyFull")

    HEADROOM = Reason("Headroom", TRUE)
    CACHE = Reason("Cache", TRUE)
    NO_LIMIT = Reason("NoLimit", TRUE)
    NEARLY_FULL = Reason("NearlyFull", FALSE)
    HARD_LIMIT_REACHED = Reason("HardLimitReached", FALSE, ("Warning", "MemoryLimitReached"))
    NOT_SAMPLED = Reason("NotSampled", UNKNOWN)


class Evicting(ConditionType):
    """A member evicts keys."""

    on_true = ("Warning", "Evicting")
    on_false = ("Normal", "EvictionEnded")
    healthy = FALSE

    KEYS_EVICTED = Reason("KeysEvicted", TRUE)
    NO_EVICTION = Reason("NoEviction", FALSE)


class PersistenceHealthy(ConditionType):
    """Every member can write its files."""

    on_true = ("Normal", "PersistenceRecovered")
    on_false = ("Warning", "PersistenceFails")

    WRITTEN = Reason("Written", TRUE)
    LOG_FAILS = Reason("LogFails", FALSE)
    SAVE_FAILS = Reason("SaveFails", FALSE)
    NOT_SAMPLED = Reason("NotSampled", UNKNOWN)


class ConfigApplied(ConditionType):
    """Every member has the directives of the spec."""

    on_true = ("Normal", "ConfigApplied")

    APPLIED = Reason("Applied", TRUE)
    NOT_APPLIED = Reason("NotApplied", FALSE)
    UNKNOWN_DIRECTIVE = Reason("UnknownDirective", FALSE)
    NOT_SEEN = Reason("NotSeen", UNKNOWN)


class PasswordApplied(ConditionType):
    """Every member accepts the password in the Secret."""

    on_true = ("Normal", "PasswordApplied")
    tracks_spec = True
    healthy = None

    APPLIED = Reason("Applied", TRUE)
    AUTH_DISABLED = Reason("AuthDisabled", TRUE)
    AUTH_CHANGES = Reason("AuthChanges", FALSE)
    PASSWORD_CHANGES = Reason("PasswordChanges", FALSE)
    PASSWORD_MISSING = Reason("PasswordMissing", FALSE)
    NOT_SEEN = Reason("NotSeen", UNKNOWN)


class UsersApplied(ConditionType):
    """Every member has the ACL users of the spec."""

    on_true = ("Normal", "UsersApplied")
    tracks_spec = True

    APPLIED = Reason("Applied", TRUE)
    USERS_CHANGE = Reason("UsersChange", FALSE)
    NOT_SEEN = Reason("NotSeen", UNKNOWN)


class TLSApplied(ConditionType):
    """Every member runs in the TLS mode of the spec, with the current certificate."""

    on_true = ("Normal", "TLSApplied")
    tracks_spec = True

    ALLOWED = Reason("Allowed", TRUE)
    REQUIRED = Reason("Required", TRUE)
    CERTIFICATES_MISSING = Reason("CertificatesMissing", FALSE)
    MEMBERS_CHANGE = Reason("MembersChange", FALSE)
    CERTIFICATE_NOT_LOADED = Reason("CertificateNotLoaded", FALSE)
    TURNS_OFF = Reason("TurnsOff", FALSE)


class CertificateExpires(ConditionType):
    """The members' certificate needs a renewal."""

    on_true = ("Warning", "CertificateExpires")
    healthy = FALSE
    has_initial_event = True
    needs_pods = False

    SOON = Reason("Soon", TRUE)
    VALID = Reason("Valid", FALSE)
    NO_CERTIFICATE = Reason("NoCertificate", UNKNOWN)


class Archived(ConditionType):
    """Writes reach the archive. The archive job supplies the reasons."""

    on_true = ("Normal", "Archived")
    on_false = ("Warning", "ArchiveInterrupted")


class PrimarySiteApplied(ConditionType):
    """The site in `spec.sites.primary` is the primary."""

    is_exported = True
    is_in_summary = True

    APPLIED = Reason("Applied", TRUE)
    SWITCHOVER_PENDING = Reason("SwitchoverPending", FALSE)
    PROMOTING = Reason("Promoting", FALSE)
    STALE_REQUEST = Reason("StaleRequest", FALSE)
    SUPERSEDED = Reason("Superseded", FALSE)


class SitesLinked(ConditionType):
    """The standby sites replicate every shard."""

    on_true = ("Normal", "SitesLinked")
    on_false = ("Warning", "SiteLinkInterrupted")
    is_exported = True
    is_in_summary = True

    LINKED = Reason("Linked", TRUE)
    LINK_DOWN = Reason("LinkDown", FALSE)
    SYNCING = Reason("Syncing", FALSE)
    SLOTS_MISSING = Reason("SlotsMissing", FALSE)
    LAGGING = Reason("Lagging", FALSE)
    UNSUPPORTED = Reason("Unsupported", FALSE)


class SwitchoverReady(ConditionType):
    """A switchover between sites would succeed now. The reasons are the codes of the servers' checks."""

    is_exported = True

    READY = Reason("Ready", TRUE)
    NOT_CAUGHT_UP = Reason("NotCaughtUp", FALSE)
    REPLICA_UNRESPONSIVE = Reason("ReplicaUnresponsive", FALSE)
    TOO_LITTLE_MEMORY = Reason("TooLittleMemory", FALSE)
    WRITES_REFUSED = Reason("WritesRefused", FALSE)
    REVERSE_LINK_DOWN = Reason("ReverseLinkDown", FALSE)
    SLOTS_MOVE = Reason("SlotsMove", FALSE)
    BACKED_OUT = Reason("BackedOut", FALSE, ("Warning", "SiteSwitchoverBackedOut"))
    NOT_SEEN = Reason("NotSeen", UNKNOWN)


class SearchReady(ConditionType):
    """No member is building a search index."""

    on_true = ("Normal", "IndexesBuilt")
    is_in_summary = True

    INDEXES_BUILT = Reason("IndexesBuilt", TRUE)
    INDEXES_BUILDING = Reason("IndexesBuilding", FALSE)


class MembersAuthenticated(ConditionType):
    """The members accept only peers that have the cluster's key. Absent until a member has replied."""

    healthy = None

    ENFORCED = Reason("Enforced", TRUE)
    OLDER_MEMBERS = Reason("OlderMembers", FALSE)
    ENABLING = Reason("Enabling", FALSE)


class DataRestored(ConditionType):
    """`spec.bootstrap` has completed. The bootstrap job supplies further reasons."""

    healthy = None
    needs_pods = False

    COMPLETE = Reason("Complete", TRUE)


class DataLost(ConditionType):
    """The cluster lacks acknowledged writes, and no user has acknowledged the loss."""

    healthy = FALSE
    needs_pods = False

    NO_COPY_LEFT = Reason("NoCopyLeft", TRUE)
    WRITES_DISCARDED = Reason("WritesDiscarded", TRUE)
    LOST_AT_THIS_SITE = Reason("LostAtThisSite", TRUE)
    NO_LOSS = Reason("NoLoss", FALSE)


class FaultTolerant(ConditionType):
    """Every shard has a current copy outside any one node, and outside any one zone if that is requested."""

    is_exported = True

    SPREAD = Reason("Spread", TRUE)
    SHARED_NODE = Reason("SharedNode", FALSE)
    SHARED_ZONE = Reason("SharedZone", FALSE)
    SINGLE_NODE = Reason("SingleNode", FALSE)
    SPREAD_OFF = Reason("SpreadOff", FALSE)
    NO_SPARE_COPY = Reason("NoSpareCopy", FALSE)
    NO_REPLICAS = Reason("NoReplicas", FALSE)


class CopiesKept(ConditionType):
    """A volume or a file may have writes that the cluster lacks. Absent until the first such copy."""

    healthy = FALSE
    is_exported = True
    needs_pods = False

    UNRESOLVED = Reason("Unresolved", TRUE)
    LIMIT_REACHED = Reason("LimitReached", TRUE, ("Warning", "CopyLimitReached"))
    NONE_KEPT = Reason("NoneKept", FALSE)


class Hibernated(ConditionType):
    """All Pods are stopped on request."""

    on_true = ("Normal", "Hibernated")
    on_false = ("Normal", "Waking")
    healthy = None

    HIBERNATED = Reason("Hibernated", TRUE)
    HIBERNATING = Reason("Hibernating", FALSE)
    AWAKE = Reason("Awake", FALSE)


class Paused(ConditionType):
    """The operator only updates the status."""

    on_true = ("Normal", "Paused")
    on_false = ("Normal", "Resumed")
    healthy = FALSE

    ANNOTATED = Reason("Annotated", TRUE)
    NOT_PAUSED = Reason("NotPaused", FALSE)


CONDITIONS: Final = {one.name: one for one in ConditionType.__subclasses__()}
"""All types by name. The STATUS column prefers an earlier type."""
