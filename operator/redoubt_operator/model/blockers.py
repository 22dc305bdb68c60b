"""Declare every blocker, with its priority, grace period, meaning and remedy.

A rule reports a blocker with `draft.block(Blocker(BlockerReason.NAME, evidence, hint))`.
docs/reference/blockers.md is generated from this table, so links are relative to that page. Released reasons
must keep their names.
"""

# A missing comma in a row fails at import.
# ruff: noqa: ISC004

from enum import unique

from redoubt_operator.model.blocker_type import BlockerType, DeclaredBlocker, Priority, Stalls


@unique
class BlockerReason(DeclaredBlocker):
    """The values of `status.blockers[].reason`."""

    DISK_REFUSES_WRITES = (
        BlockerType("DiskRefusesWrites", Priority.OUTAGE, Stalls.SOMETIMES, grace_s=5),
        "A master rejects writes with `MISCONF`, and no replica with a working disk and enough free space "
        "can take over.",
        "See [RedoubtPersistenceFails](../troubleshooting/alerts.md#redoubtpersistencefails).",
    )
    MASTER_SILENT = (
        BlockerType("MasterSilent", Priority.OUTAGE, Stalls.NO, grace_s=5),
        "A master is unreachable, and the cluster has too few reachable voters to rule out a network "
        "partition. The [tie-breaker](../concepts/high-availability.md#the-tie-breaker) has not fenced the "
        "master.",
        "Recover the master. If its node is shut down, apply the taint in the hint.",
    )
    LINKS_BROKEN = (
        BlockerType("LinksBroken", Priority.OUTAGE, Stalls.NO, grace_s=5),
        "Broken links separate a shard from the majority. The tie-breaker could end that outage only by "
        "giving up the writes of another shard.",
        "Repair the network between the nodes in the evidence.",
    )
    COPIES_NOT_SEEN = (
        BlockerType("CopiesNotSeen", Priority.OUTAGE, Stalls.NO, grace_s=5),
        "A shard has no master and no replica in sync. An unavailable Pod or volume may have the newest "
        "data.",
        "Wait for the Pods to start, or recover the Pod or volume in the evidence.",
    )
    NEWER_COPY_AWAITED = (
        BlockerType("NewerCopyAwaited", Priority.OUTAGE, Stalls.NO, grace_s=5),
        "A shard's replicas are [stale](../concepts/high-availability.md#stale-replicas), and its master "
        "may return with newer data.",
        "Recover the master's Pod or node, or wait up to 5 minutes for the failover.",
    )
    REPLICA_OUT_OF_SYNC = (
        BlockerType("ReplicaOutOfSync", Priority.OUTAGE, Stalls.YES),
        "A shard has no master, and the replica with the newest data is [out of "
        "sync](../concepts/replication.md).",
        "To accept the loss of the missing writes, send that replica `CLUSTER FAILOVER TAKEOVER`.",
    )
    PROMOTION_UNPROVEN = (
        BlockerType("PromotionUnproven", Priority.OUTAGE, Stalls.SOMETIMES, grace_s=5),
        "No member of a synchronous shard can prove that it has every acknowledged write.",
        "[Recover the missing members, or accept the "
        "loss](../how-to/node-failure.md#recover-a-blocked-shard).",
    )
    WRITES_BLOCKED = (
        BlockerType("WritesBlocked", Priority.OUTAGE, Stalls.NO, grace_s=5),
        "A synchronous master has too few replicas.",
        "Recover the replicas, or [mark a lost node as out of "
        "service](../how-to/node-failure.md#recover-a-blocked-shard).",
    )
    SITE_STANDBY_HAS_DATA = (
        BlockerType("SiteStandbyHasData", Priority.OUTAGE, Stalls.YES),
        "A shard of this primary restarted empty, and a standby has its data.",
        "Force the promotion of the standby. To continue empty, force the promotion of this site.",
    )

    INVALID_REFERENCE = (
        BlockerType("InvalidReference", Priority.SPEC, Stalls.YES),
        "A field has a malformed name, such as `shared/password`. The object counts as missing, and the "
        "cluster keeps serving.",
        "Correct the name. A Secret must be in the cluster's namespace.",
    )
    INVALID_SPEC = (
        BlockerType("InvalidSpec", Priority.SPEC, Stalls.YES),
        "The spec is invalid, so the [last valid spec](status.md#invalid-specs) stays in effect.",
        "Correct the fields that the evidence names.",
    )

    STORAGE_MISSING = (
        BlockerType("StorageMissing", Priority.SETUP, Stalls.YES, grace_s=5),
        "Volumes of an earlier spec or cluster exist, but the spec has no `storage`.",
        "Restore `spec.storage` and `spec.persistence`, or [delete the "
        "volumes](../how-to/storage.md#retain-or-delete-volumes).",
    )
    REQUEST_REFUSED = (
        BlockerType("RequestRefused", Priority.SETUP, Stalls.YES),
        "A quota, Pod Security, LimitRange, webhook, StorageClass or RBAC rule rejects an object, or a "
        "second PodDisruptionBudget prevents an eviction.",
        "Fix the cause that the evidence quotes from the API server.",
    )
    NAME_TAKEN = (
        BlockerType("NameTaken", Priority.SETUP, Stalls.SOMETIMES, grace_s=5),
        "An object with a required name exists and belongs to something else.",
        "Rename the cluster or delete that object.",
    )
    DIRECTIVE_IGNORED = (
        BlockerType("DirectiveIgnored", Priority.SETUP, Stalls.YES),
        "A directive is malformed or unknown, or conflicts with the operator.",
        "Remove the directive from `spec.config`. Replace `rename-command` with an [ACL "
        "rule](../how-to/server-configuration.md#disable-commands).",
    )
    DURABILITY_UNSUPPORTED = (
        BlockerType("DurabilityUnsupported", Priority.SETUP, Stalls.SOMETIMES),
        "A server image does not support `spec.durability`.",
        "Use a newer image.",
    )
    LIMITS_UNSUPPORTED = (
        BlockerType("LimitsUnsupported", Priority.SETUP, Stalls.SOMETIMES),
        "The spec sets [limits for users](../how-to/share-a-cluster.md), and a server image does not "
        "support limits.",
        "Use a newer image.",
    )
    REDIRECT_UNSUPPORTED = (
        BlockerType("RedirectUnsupported", Priority.SETUP, Stalls.NO),
        "The spec sets `sites.redirectClients`, and a server image does not support that field.",
        "Use a newer image.",
    )
    STANDALONE_UNSUPPORTED = (
        BlockerType("StandaloneUnsupported", Priority.SETUP, Stalls.SOMETIMES),
        "The spec sets `standalone`, and a server image does not support that field.",
        "Use a newer image.",
    )
    CONFIG_REFUSED = (
        BlockerType("ConfigRefused", Priority.SETUP, Stalls.YES),
        "A server rejects the value of a directive.",
        "Correct `spec.config`.",
    )
    PASSWORD_MISSING = (
        BlockerType("PasswordMissing", Priority.SETUP, Stalls.YES),
        "The Secret of `default` or of another user is missing or has no usable password.",
        "Create or correct the Secret.",
    )
    PASSWORD_UNKNOWN = (
        BlockerType("PasswordUnknown", Priority.SETUP, Stalls.YES),
        "A server rejects every password that the operator knows.",
        "Run the command in the hint.",
    )
    USER_REFUSED = (
        BlockerType("UserRefused", Priority.SETUP, Stalls.YES),
        "A server rejects the ACL rules of a user.",
        "Correct `spec.users`, or use a newer image if the hint says so.",
    )
    CERTIFICATE_UNUSABLE = (
        BlockerType("CertificateUnusable", Priority.SETUP, Stalls.YES),
        "The Secret that you or cert-manager provided has no usable certificate.",
        "Fix the problem in the evidence. The members keep their current certificate.",
    )
    CERTIFICATE_NOT_ISSUED = (
        BlockerType("CertificateNotIssued", Priority.SETUP, Stalls.SOMETIMES),
        "cert-manager has not issued or renewed the certificate.",
        "Install cert-manager, or fix the issuer in `spec.tls.issuerRef`.",
    )
    TLS_REFUSED = (
        BlockerType("TLSRefused", Priority.SETUP, Stalls.YES),
        "A server rejects a TLS setting, or has not loaded a new certificate after 5 minutes.",
        "Check the server log.",
    )
    SITE_SECRET_UNUSABLE = (
        BlockerType("SiteSecretUnusable", Priority.SETUP, Stalls.YES),
        "A Secret in `spec.sites` is missing or has no usable value.",
        "Correct the Secret.",
    )
    SITES_UNSUPPORTED = (
        BlockerType("SitesUnsupported", Priority.SETUP, Stalls.SOMETIMES),
        "A server image does not support `spec.sites`.",
        "Use a newer image.",
    )

    POD_CANNOT_START = (
        BlockerType("PodCannotStart", Priority.MEMBER, Stalls.SOMETIMES, grace_s=60),
        "An image, scheduling, volume or mount problem keeps a Pod from starting.",
        "Fix the cause that the evidence quotes from Kubernetes.",
    )
    SIDECAR_FAILING = (
        BlockerType("SidecarFailing", Priority.MEMBER, Stalls.NO),
        "A sidecar fails, so the Pod of a running server is not ready.",
        "Correct the container that the evidence names.",
    )
    CONTAINER_CRASHES = (
        BlockerType("ContainerCrashes", Priority.MEMBER, Stalls.YES),
        "The server exits soon after each start. The evidence quotes the log or the failed probe.",
        "Correct the spec or raise the memory limit. The operator then replaces the Pod.",
    )
    VOLUME_UNUSABLE = (
        BlockerType("VolumeUnusable", Priority.MEMBER, Stalls.YES),
        "A volume is pinned to a lost node or has damaged files. The evidence says why the operator does "
        "not [replace the volume](../how-to/node-failure.md#replace-a-failed-volume).",
        "Run the command in the hint.",
    )
    SCRIPT_BLOCKS_SERVER = (
        BlockerType("ScriptBlocksServer", Priority.MEMBER, Stalls.NO),
        "A script has run for longer than `busy-reply-threshold`. A replica leaves the Service "
        "`<cluster>-replicas` meanwhile.",
        "Wait, or send `SCRIPT KILL` or `FUNCTION KILL`.",
    )
    NOT_ANSWERING = (
        BlockerType("NotAnswering", Priority.MEMBER, Stalls.NO, grace_s=30),
        "A running server is unreachable, or a container waits on a node that is not ready.",
        "Check the node, the network or the server log, as the hint says.",
    )
    MASTER_SICK = (
        BlockerType("MasterSick", Priority.MEMBER, Stalls.NO),
        "A master has [packet loss or a slow disk](../concepts/high-availability.md#sick-masters), and has "
        "not switched over yet.",
        "Check the network and the storage of the shard's nodes.",
    )
    MEMBER_NOT_JOINED = (
        BlockerType("MemberNotJoined", Priority.MEMBER, Stalls.NO),
        "A member has had no role, the wrong master or no replication link for 15 seconds.",
        "Check its log, and ports 6379 and 16379 between the Pods.",
    )

    VOLUME_DELETED = (
        BlockerType("VolumeDeleted", Priority.OPERATION, Stalls.NO),
        "A claim that a Pod still uses is deleted, by a user or because the new volume was too small.",
        "Do not delete the Pod. A rolling update moves the data to a new volume.",
    )
    LAST_COPY = (
        BlockerType("LastCopy", Priority.OPERATION, Stalls.SOMETIMES, grace_s=5),
        "Deleting a Pod would destroy data that no other member provably has.",
        "[Fetch and delete the file](../how-to/node-failure.md#recover-writes-from-a-kept-copy), or wait "
        "until the member is in sync.",
    )
    ROLL_WAITS = (
        BlockerType("RollWaits", Priority.OPERATION, Stalls.NO, grace_s=5),
        "Too few replicas are in sync to replace the next Pod, or a replica is testing its new volume.",
        "Wait. If the blocker persists, check the Pods in the evidence.",
    )
    SURGE_WAITS = (
        BlockerType("SurgeWaits", Priority.OPERATION, Stalls.NO),
        "No node or quota has room for the additional member of `update.surge`.",
        "Add capacity, or wait for the "
        "[fallback](../how-to/maintenance.md#keep-every-copy-during-an-update).",
    )
    ROLL_HALTED = (
        BlockerType("RollHalted", Priority.OPERATION, Stalls.YES),
        "An updated Pod cannot start, crashes, does not sync, or lacks the memory or the disk space for the "
        "data. [No other Pod is updated](../how-to/maintenance.md#roll-back-a-failed-update).",
        "Correct or revert the spec.",
    )
    MEMBER_TOO_SMALL = (
        BlockerType("MemberTooSmall", Priority.OPERATION, Stalls.YES),
        "A member has [too little memory](../how-to/maintenance.md#roll-back-a-failed-update) for the data "
        "of its shard. Even as a replica, the member limits the data that the shard accepts.",
        "Set the limit in the hint, or correct the LimitRange.",
    )
    BUDGET_REFUSES = (
        BlockerType("BudgetRefuses", Priority.OPERATION, Stalls.NO),
        "The shard's PodDisruptionBudget allows no eviction, although all members are in sync.",
        "Check the failing readiness probes and pending evictions in the evidence.",
    )
    DRAIN_WAITS = (
        BlockerType("DrainWaits", Priority.OPERATION, Stalls.NO, grace_s=5),
        "A master is on a cordoned or unready node, and no replica on another node is in sync and has built"
        " its search indexes.",
        "Provide capacity for a replica on another node, or wait for the indexes.",
    )
    REPLICA_NOT_REMOVED = (
        BlockerType("ReplicaNotRemoved", Priority.OPERATION, Stalls.NO, grace_s=5),
        "Too few of the remaining replicas are in sync to remove a member.",
        "Wait for the replicas to sync.",
    )
    MEMORY_TOO_SMALL = (
        BlockerType("MemoryTooSmall", Priority.OPERATION, Stalls.SOMETIMES),
        "The spec [reduces the memory](../how-to/scaling.md#reduce-memory) or the compression, but the data "
        "would not fit or its size is unknown. The members keep both.",
        "Revert the change, use the limit in the hint, delete keys, or add shards.",
    )
    AOF_NOT_WRITTEN = (
        BlockerType("AofNotWritten", Priority.OPERATION, Stalls.SOMETIMES),
        "A member cannot write the first file of its AOF.",
        "Raise `storage.size`, or revert `persistence.mode`.",
    )
    SNAPSHOT_NOT_WRITTEN = (
        BlockerType("SnapshotNotWritten", Priority.OPERATION, Stalls.SOMETIMES),
        "A member cannot write the first snapshots of a new persistence mode or standby site.",
        "Raise `storage.size`, or revert `persistence.mode`.",
    )
    VOLUME_NOT_EXPANDED = (
        BlockerType("VolumeNotExpanded", Priority.OPERATION, Stalls.YES),
        "A volume has not reached `storage.size` after 5 minutes.",
        "Read the Events of the PersistentVolumeClaim, or revert the size.",
    )
    NO_HEADROOM = (
        BlockerType("NoHeadroom", Priority.OPERATION, Stalls.YES),
        "The slots would not fit into the memory or the volumes of their target shard.",
        "Delete keys, raise the memory limit or `storage.size`, or keep more shards.",
    )
    SCALE_IN_WAITS = (
        BlockerType("ScaleInWaits", Priority.OPERATION, Stalls.NO),
        "A member is unreachable, or does not agree that the shard to remove is empty.",
        "Recover the member in the evidence.",
    )
    MOVE_WAITS = (
        BlockerType("MoveWaits", Priority.OPERATION, Stalls.NO, grace_s=5),
        "A slot migration waits for a master, for replicas, for an open slot, for a cache to evict keys, or "
        "for the new shard at a standby site.",
        "Wait, or raise `spec.shards` at the standby. The migration starts automatically.",
    )
    MOVE_FAILS = (
        BlockerType("MoveFails", Priority.OPERATION, Stalls.NO),
        "A slot migration has failed three times or more. The operator keeps retrying.",
        "Check the logs of both masters and the network between them.",
    )
    SLOTS_OPEN = (
        BlockerType("SlotsOpen", Priority.OPERATION, Stalls.NO),
        "`CLUSTER SETSLOT` left slots open for a minute. The operator finishes or undoes their migration.",
        "If the blocker persists, run `redis-cli --cluster check`.",
    )
    TOPOLOGY_WAITS = (
        BlockerType("TopologyWaits", Priority.OPERATION, Stalls.NO, grace_s=5),
        "A [topology change](../concepts/topologies.md) waits for slot migrations or for every member to "
        "respond.",
        "Wait. For `Replicated`, shard 0 needs memory for all keys.",
    )
    DATABASES_IN_USE = (
        BlockerType("DatabasesInUse", Priority.OPERATION, Stalls.YES),
        "The spec leaves out a database that has keys.",
        "Raise `cluster-databases` or `databases` in `spec.config`, move the keys with `MOVE`, or delete "
        "the keys.",
    )
    DATABASES_UNSUPPORTED = (
        BlockerType("DatabasesUnsupported", Priority.OPERATION, Stalls.NO),
        "`spec.config` sets `cluster-databases`, and some members run an older image.",
        "Upgrade the image, or remove the directive.",
    )
    RESTORE_FAILED = (
        BlockerType("RestoreFailed", Priority.OPERATION, Stalls.YES),
        "The restore or migration in `spec.bootstrap` failed and is not retried.",
        "Fix the error, then delete the cluster and create it again. For `TargetNotEmpty`, follow the hint.",
    )
    VOLUMES_INCOMPLETE = (
        BlockerType("VolumesIncomplete", Priority.OPERATION, Stalls.YES),
        "The retained volumes hold only part of the bootstrapped data.",
        "Restore the missing volumes, or [acknowledge the loss](status.md#datalost).",
    )
    BOOTSTRAP_MARKER_FOUND = (
        BlockerType("BootstrapMarkerFound", Priority.OPERATION, Stalls.YES),
        "The retained volumes hold a completed bootstrap and the marker key of an unfinished bootstrap.",
        "To keep the data, delete the key that the hint names.",
    )
    CANNOT_HIBERNATE = (
        BlockerType("CannotHibernate", Priority.OPERATION, Stalls.SOMETIMES, grace_s=5),
        "Hibernation would lose data, interrupt a site switchover, or leave a shard unable to wake.",
        "Correct the storage or persistence settings, finish the switchover, or recover the member.",
    )
    HIBERNATION_WAITS = (
        BlockerType("HibernationWaits", Priority.OPERATION, Stalls.YES),
        "A member is down, is unreachable or cannot save its data, so its shard keeps running.",
        "Recover the Pod, or free up space on its volume.",
    )

    SITE_UNREACHABLE = (
        BlockerType("SiteUnreachable", Priority.SITE, Stalls.NO),
        "The other site does not answer, or the TLS handshake fails.",
        "Check the site, its addresses and the CA. If the primary is lost, force a promotion.",
    )
    SITE_REFUSED = (
        BlockerType("SiteRefused", Priority.SITE, Stalls.NO),
        "The other site rejects the link or lacks the shard.",
        "Give the sites the same members, password and shards.",
    )
    SITE_MISCONFIGURED = (
        BlockerType("SiteMisconfigured", Priority.SITE, Stalls.NO),
        "The volumes belong to a site with another name.",
        "Restore `spec.sites.self`.",
    )
    SITE_WAITING_FOR_SHARD = (
        BlockerType("SiteWaitingForShard", Priority.SITE, Stalls.NO),
        "The primary has moved slots to a shard that this site lacks.",
        "Raise `spec.shards`.",
    )
    SITE_SYNC_FAILED = (
        BlockerType("SiteSyncFailed", Priority.SITE, Stalls.NO),
        "The dataset does not fit, or a replicated command failed.",
        "Use the image, configuration and memory limit of the primary.",
    )
    SITE_SAVE_FAILED = (
        BlockerType("SiteSaveFailed", Priority.SITE, Stalls.YES),
        "The old dataset could not be saved before a full sync.",
        "Free disk space, or [resync](../how-to/disaster-recovery.md#troubleshooting).",
    )
    SITE_DIFFERENT_DATA = (
        BlockerType("SiteDifferentData", Priority.SITE, Stalls.YES),
        "The primary has lost a shard's data or latest writes, or this site had keys of its own.",
        "Promote this site, or resync.",
    )
    SITE_DIFFERENT_GROUP = (
        BlockerType("SiteDifferentGroup", Priority.SITE, Stalls.YES),
        "The other site has never shared data with this site.",
        "Correct the address or the primary, or resync.",
    )

    CANNOT_EXPOSE = (
        BlockerType("CannotExpose", Priority.ACCESS, Stalls.SOMETIMES),
        "The server image does not support [external access](../how-to/external-access.md), or the TLSRoute"
        " API is missing.",
        "Use a newer image, or install Gateway API 1.5 or later.",
    )
    NO_STABLE_ADDRESS = (
        BlockerType("NoStableAddress", Priority.ACCESS, Stalls.NO),
        "A server image is too old, a sidecar uses port 6381, or the certificate lacks the name of a "
        "[stable address](../how-to/connect.md#stable-addresses).",
        "Update the image, move the sidecar, or add the name.",
    )
    NO_EXTERNAL_ADDRESS = (
        BlockerType("NoExternalAddress", Priority.ACCESS, Stalls.NO),
        "A Service has had no load balancer for a minute, a node has no ExternalIP, or a Gateway rejects a "
        "route.",
        "Describe the Service or TLSRoute, or correct `spec.expose`.",
    )
