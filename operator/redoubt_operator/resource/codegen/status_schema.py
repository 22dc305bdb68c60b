"""The schema of a cluster's status, for the CRD, `kubectl explain` and the API reference.

The schema must list every field that plan/status/ writes, because the API server prunes unknown fields.
"""

from typing import Any

from redoubt_operator.resource.codegen.autoscaling_schema import autoscaling_schema
from redoubt_operator.resource.codegen.member_moves_schema import member_moves_schema
from redoubt_operator.resource.codegen.scalar_schemas import number, text
from redoubt_operator.resource.codegen.sites_schema import sites_status_schema

Schema = dict[str, Any]


def status_of(properties: Schema) -> Schema:
    """Return a status schema with `observedGeneration` and the given properties."""
    return {
        "type": "object",
        "description": "Observed state. Only the operator writes the status.",
        # Without this default, tools that use kstatus (Flux, Helm) would consider the resource current before
        # the first reconcile. No real generation is -1.
        "default": {"observedGeneration": -1},
        "properties": {
            "observedGeneration": {
                "type": "integer",
                "format": "int64",
                "description": (
                    "Most recent `metadata.generation` that the operator has reconciled, or -1 before the "
                    "first reconcile."
                ),
            },
            **properties,
        },
    }


def status_schema() -> Schema:
    """Return the status schema of RedoubtCluster."""
    return status_of(
        {
            "phase": text(
                "Lifecycle phase: Creating, Running, Updating, FailingOver, Degraded, Hibernating, "
                "Hibernated, Waking, Paused or Invalid."
            ),
            "message": text("Human-readable summary of the current state."),
            "topology": text("Topology currently in effect: Cluster or Replicated."),
            "currentShards": number("Current number of shards, including shards that are being removed."),
            "targetShards": number("Number of shards after the migrations in `moves` complete."),
            "moves": _moves_schema(),
            "restore": journal_schema("Progress of `spec.bootstrap`."),
            "archive": _archive_schema(),
            "archivedUntil": text("Newest recoverable time in the archive. Updated once a minute."),
            "recoverable": _recoverable_schema(),
            "identity": _identity_schema(),
            "openSlots": _open_slots_schema(),
            "lastRebalance": _last_rebalance_schema(),
            "autoscaling": autoscaling_schema(),
            "cache": _cache_schema(),
            "sites": sites_status_schema(),
            "tieBreaker": _tie_breaker_schema(),
            "externalAddress": text(
                "`HOST:PORT` seed address for external clients. Present only with `spec.expose`."
            ),
            "selector": text("Label selector of the master Pods, for the scale subresource."),
            "members": text("Number of serving masters and of in-sync replicas, such as `3/3`."),
            "slots": number("Number of served hash slots, out of 16384."),
            "memory": text("Highest `maxmemory` usage of any member, such as `41%`."),
            "figuresChangedAt": text("Time of the member metrics in `shards`."),
            "conditions": {
                "type": "array",
                "description": (
                    "Conditions of the cluster. Ready, Reconciling and Stalled follow the kstatus "
                    "conventions."
                ),
                "items": condition_schema(),
                "x-kubernetes-list-type": "map",
                "x-kubernetes-list-map-keys": ["type"],
            },
            "shards": {
                "type": "array",
                "description": (
                    "State of each shard. Member metrics are updated only after a significant change, and "
                    "at most every 30 seconds."
                ),
                "items": _shard_schema(),
            },
            "blockers": _blockers_schema(),
            "auth": _auth_schema(),
            "users": _users_schema(),
            **_directive_schemas(),
            **_remark_schemas(),
            **_stored_spec_schemas(),
            "pausedUpdate": _paused_update_schema(),
            "memberMoves": member_moves_schema(),
            "surge": _surge_schema(),
            "keptCopies": _kept_copies_schema(),
            "replacedVolumes": _replaced_volumes_schema(),
            "maintenance": _maintenance_schema(),
            "lastFailover": _last_failover_schema(),
            "lastSwitchover": _last_switchover_schema(),
            "lastDataLossOverride": _last_override_schema(),
        }
    )


def _tie_breaker_schema() -> Schema:
    return {
        "type": "object",
        "description": "Failure domain and lease state of each member.",
        "x-kubernetes-preserve-unknown-fields": True,
    }


def _remark_schemas() -> Schema:
    return {
        "notes": {
            "type": "array",
            "description": "Non-blocking limitations, such as a missing optional permission.",
            "items": {"type": "string"},
        },
        "warnings": {
            "type": "array",
            "description": "Likely mistakes in the spec, each with its fix.",
            "items": {"type": "string"},
        },
    }


def _stored_spec_schemas() -> Schema:
    return {
        "lastValidSpec": text("The last valid spec as JSON, in effect while `spec` is invalid."),
        "volumeSize": text("Size of the smallest volume, or `0` until every member has a volume.")
        | {"maxLength": 64},
        "lastPodRemovedAt": text("Time of the last Pod removal."),
        "lastWorkingSpec": text(
            "The spec before a rolling update as JSON. New Pods use its template if the update halts."
        ),
    }


def _paused_update_schema() -> Schema:
    properties = {
        "revision": text("Revision that failed."),
        "message": text("Last failure."),
        "since": text("Time of the first failure."),
        "retryAt": text("Time of the next attempt."),
    }
    return {
        "type": "object",
        "description": "Rolling update that waits for a retry.",
        "properties": properties,
    }


def _surge_schema() -> Schema:
    properties = {
        "revision": text("Target revision."),
        "message": text("Why a member has no room."),
        "since": text("Start of the wait."),
        "skipped": {"type": "boolean", "description": "The wait has ended without room."},
        "pendingPods": {"type": "array", "description": "UIDs of waiting Pods.", "items": {"type": "string"}},
        "respreading": {
            "type": "array",
            "description": "Shards that restore their spread.",
            "items": {"type": "integer"},
        },
    }
    return {"type": "object", "description": "State of `update.surge`.", "properties": properties}


def _replaced_volumes_schema() -> Schema:
    properties = {
        "claim": text("Name of the old PersistentVolumeClaim."),
        "shard": number("Index of the shard."),
        "reason": text("Reason: NodeLost or FilesDamaged."),
        "at": text("Time of the replacement."),
    }
    row = {"type": "object", "properties": properties}
    return {"type": "array", "description": "Most recent automatic volume replacements.", "items": row}


def _maintenance_schema() -> Schema:
    properties = {
        "nextWindowAt": text("Time when the next window opens. Absent while a window is open."),
        "message": text("The work that waits for the next window."),
        "updating": {"type": "boolean", "description": "Whether a rolling update has started."},
    }
    description = "State of `spec.maintenanceWindow`."
    return {"type": "object", "description": description, "properties": properties}


def _directive_schemas() -> Schema:
    return {
        "originalDirectives": {
            "type": "object",
            "description": "Values that directives return to when you remove them from `spec.config`.",
            "additionalProperties": {"type": "string"},
        },
        "unknownDirectives": {
            "type": "array",
            "description": (
                "Directives in `spec.config` that are ignored because the server does not support "
                "them or the operator withholds them."
            ),
            "items": {"type": "string"},
        },
        "refusedDirectives": {
            "type": "array",
            "description": (
                "Directives in `spec.config` whose value a server rejected. The operator omits these "
                "directives from `redis.conf`."
            ),
            "items": {
                "type": "object",
                "properties": {
                    "directive": text("Name of the directive."),
                    "value": text("Rejected value."),
                    "message": text("Error that the server returned."),
                },
            },
        },
    }


def _auth_schema() -> Schema:
    return {
        "type": "object",
        "description": "Password of the `default` user that is in effect on every member.",
        "properties": {
            "secretName": text("Name of the Secret that holds the password."),
            "resourceVersion": text("`resourceVersion` of the Secret that is in effect."),
            "previousValidUntil": text("Time when the previous password expires."),
            "nextChangeAt": text(
                "Time of the next automatic rotation. Present only with `spec.auth.rotateEvery`."
            ),
        },
    }


def _users_schema() -> Schema:
    row = {
        "type": "object",
        "properties": {
            "name": text("Name of the ACL user."),
            "secretName": text("Name of the Secret that holds the user's passwords."),
            "resourceVersion": text("`resourceVersion` of the Secret that is in effect on every member."),
        },
    }
    return {
        "type": "array",
        "description": "ACL users from `spec.users` that the operator has applied.",
        "items": row,
    }


def journal_schema(description: str) -> Schema:
    """Return the schema of a `JobStatus`."""
    return {
        "type": "object",
        "description": description,
        "properties": {
            "phase": text("Pending, Running, Complete or Failed."),
            "attempts": number("Number of attempts."),
            "reason": text("Reason for the phase."),
            "message": text("Summary of the state."),
            "startedAt": text("Start of the first attempt."),
            "finishedAt": text("Time of completion or failure."),
            "retryAt": text("Time of the next attempt."),
        },
    }


def _archive_schema() -> Schema:
    schema = journal_schema("State of the archive Pod.")
    schema["properties"]["warning"] = text(
        "Problem that does not stop archiving, such as a denied delete request."
    )
    return schema


def _recoverable_schema() -> Schema:
    def spans(description: str) -> Schema:
        row = {"type": "object", "properties": {"from": text("Start time."), "until": text("End time.")}}
        return {"type": "array", "description": description, "items": row}

    return {
        "type": "object",
        "description": "Recovery window of the archive. Updated once a minute.",
        "properties": {
            "source": text("Source identity of the archive, for use in `spec.bootstrap.backup.source`."),
            "store": text("Store that holds the archive."),
            "ranges": spans("The newest 20 recoverable ranges, oldest first. Both ends are recoverable."),
            "gaps": spans("Unrecoverable periods between the ranges."),
            "unidentifiedUntil": text("Latest time that timelines without a source identity may cover."),
        },
    }


def _moves_schema() -> Schema:
    row = {
        "type": "object",
        "properties": {
            "from": number("Source shard."),
            "to": number("Target shard."),
            "slots": text("Slot ranges to migrate."),
            "count": number("Number of slots."),
            "keys": number("Number of keys in the slots when the migration was planned."),
            "state": text("State: Waiting, Moving or Moved."),
            "failures": number("Number of failed attempts."),
            "message": text("Error of the last failed attempt."),
            "retryAt": text("Time of the next attempt."),
        },
    }
    return {
        "type": "array",
        "description": (
            "Slot migrations of the current resharding or rebalance, with one entry for each pair of shards."
        ),
        "items": row,
    }


def _open_slots_schema() -> Schema:
    row = {
        "type": "object",
        "properties": {
            "pod": text("Pod of the master on which the slot is open."),
            "slot": number("Slot number."),
            "since": text("Time when the operator first observed the open slot."),
        },
    }
    return {
        "type": "array",
        "description": ("Slots that a manual `CLUSTER SETSLOT` left in the importing or migrating state."),
        "items": row,
    }


def _identity_schema() -> Schema:
    return {
        "type": "object",
        "description": "Whether the cluster is an original or a restored copy.",
        "x-kubernetes-preserve-unknown-fields": True,  # For the records that only the operator reads.
        "properties": {
            "uid": text("UID of the described resource."),
            "installation": text("UID of the operator's Lease at the first reconcile."),
            "copiedFrom": text("In a copy, the original's `NAMESPACE/INSTALLATION`, or `unknown`."),
        },
    }


def _last_rebalance_schema() -> Schema:
    return {
        "type": "object",
        "description": "Most recent request through the `redoubt.dev/rebalance` annotation.",
        "properties": {
            "request": text("Value of the annotation."),
            "result": text("Result: Deferred, Accepted, Done or Refused."),
            "message": text("Human-readable details of the result."),
            "at": text("Time when `result` last changed."),
        },
    }


def condition_schema() -> Schema:
    """Return the schema of one condition."""
    return {
        "type": "object",
        "required": ["type", "status", "lastTransitionTime", "reason", "message"],
        "properties": {
            "type": text("Type of the condition."),
            "status": {**text("Status of the condition."), "enum": ["True", "False", "Unknown"]},
            "reason": text("Machine-readable reason for the status."),
            "message": text("Human-readable details."),
            "observedGeneration": number("`metadata.generation` on which the condition is based."),
            "lastTransitionTime": {**text("Time when `status` last changed."), "format": "date-time"},
        },
    }


def _cache_schema() -> Schema:
    point = {
        "memory": text("Memory limit of each member."),
        "hitRatioPercent": number("Percentage of key lookups that hit at this size."),
    }
    return {
        "type": "object",
        "description": "Hit ratio of a cluster that has an eviction policy.",
        "properties": {
            "message": text("Human-readable summary, or a note that there is no estimate yet."),
            **point,
            "curve": {
                "type": "array",
                "description": "Estimated hit ratio at smaller and larger sizes.",
                "items": {"type": "object", "properties": point},
            },
            "changedAt": text("Time when the curve was last updated."),
        },
    }


def _blockers_schema() -> Schema:
    return {
        "type": "array",
        "description": "Problems that prevent the operator from making progress.",
        "items": {
            "type": "object",
            "properties": {
                "reason": text("Machine-readable reason."),
                "evidence": text("Human-readable description of the problem."),
                "hint": text("Suggested action."),
                "shard": number("Index of the affected shard."),
            },
        },
    }


def _last_failover_schema() -> Schema:
    return {
        "type": "object",
        "description": "Most recent change of master, by failover or switchover.",
        "properties": {
            "shard": number("Index of the shard."),
            "at": text("Time when the new master started serving."),
            "from": text("Pod of the old master."),
            "to": text("Pod of the new master."),
            "unavailableSeconds": text(
                "Time in seconds without a serving master. An estimate if the master froze or was cut off."
            ),
        },
    }


def _last_switchover_schema() -> Schema:
    return {
        "type": "object",
        "description": "Most recent request through the `redoubt.dev/switchover` annotation.",
        "properties": {
            "request": text("Value of the annotation."),
            "result": text("Result: Accepted, Done, Refused or Failed."),
            "message": text("Human-readable details of the result."),
            "at": text("Time when `result` last changed."),
            "shard": number("Index of the shard."),
            "from": text("Pod that was the master at the time of the request."),
            "to": text("Pod selected for promotion."),
        },
    }


def _last_override_schema() -> Schema:
    shared = _last_switchover_schema()["properties"]
    return {
        "type": "object",
        "description": "Most recent request through the `redoubt.dev/accept-data-loss` annotation.",
        "properties": {name: shared[name] for name in ("request", "result", "message", "at", "shard")},
    }


def _kept_copies_schema() -> Schema:
    properties = {
        "shard": number("Index of the shard."),
        "claim": text("Name of the PersistentVolumeClaim."),
        "pod": text("Pod that has the file."),
        "file": text("Diverged file in `/data`. Absent if the whole volume is kept."),
        "since": text("Start of the retention period."),
        "writes": text("`InFlight` or `Recent` if the file has only the normal loss of a failover."),
    }
    return {
        "type": "array",
        "description": "Volumes and files that may have writes which the cluster lacks.",
        "items": {"type": "object", "properties": properties},
    }


def _ledger_schema() -> Schema:
    def listed(description: str) -> Schema:
        return {"type": "array", "description": description, "items": {"type": "string"}}

    write = {
        "position": text("Replication stream and offset."),
        "holder": text("Volume or Pod of the master."),
        "at": text("Time of the observation."),
        "claim": text("PersistentVolumeClaim of the master, if any."),
        "since": text("Time of the first observation at which a replica was not in sync."),
        "missedBy": listed("Pods that were not in sync."),
    }
    properties = {
        "stream": text("The master's current replication stream."),
        "source": text("Volume of that master, or its Pod if it has no volume."),
        "contained": listed("Volumes, or Pods without a volume, whose data that stream contains."),
        "released": listed("Retired volumes that have no writes of their own."),
        "unreplicated": {
            "type": "object",
            "description": "A recent write that a replica may lack.",
            "properties": write,
        },
    }
    return {
        "type": "object",
        "description": "Evidence that the operator needs to delete a copy.",
        "properties": properties,
    }


def _shard_schema() -> Schema:
    member = {
        "type": "object",
        "properties": {
            "pod": text("Name of the Pod."),
            "state": text(
                "State of the member. A healthy master is Serving and a healthy replica is InSync. "
                "Other states include Syncing, Loading, LinkDown, Astray (not replicating from the "
                "shard's master), Awaiting (no role yet), Yielding (restarted master that waits for a "
                "failover) and Terminating."
            ),
            "role": text("Role: `master` or `replica`."),
            "node": text("Name of the Kubernetes node."),
            "nodeId": text("Cluster node ID, as in `CLUSTER MYID`."),
            "restarts": number("Last observed restart count of the container."),
            "memory": number("Used memory as a percentage of `maxmemory`."),
            "memoryUsed": text("Used memory, such as `40Mi`."),
            "hitRate": number("Keyspace hit rate in percent."),
            "evictedPerSecond": number("Keys evicted per second."),
            "keys": number("Number of keys."),
            "indexedPercent": number("Progress of the search indexes. Present only during a build."),
            "resumedEmpty": {
                "type": "boolean",
                "description": "Whether the member restarted with missing data.",
            },
            "discardedAt": text("Time when the member last gave up writes in a full sync."),
            "handedOver": text("Why the member recently gave up the master role: packet-loss or slow-disk."),
            "divergedCopy": text(
                "File that preserves a former master's data, including writes lost in a failover."
            ),
        },
    }
    return {
        "type": "object",
        "properties": {
            "shard": number("Index of the shard."),
            "state": text(
                "State: Serving, ClusterDown, NoMaster, Forming, Joining, Draining, Leaving or Hibernated."
            ),
            "slots": text("Slot ranges that the shard owns."),
            "master": text("Pod of the master, or of the last master if the shard has no master."),
            "masterEpoch": {"type": "integer", "description": "Config epoch of that master."},
            "durability": text(
                "Current guarantee: Synchronous, Pending, Asynchronous, Degraded or Blocked. Present only "
                "with `spec.durability.mode: Synchronous`."
            ),
            "copies": _ledger_schema(),
            "dataLost": {
                "type": "boolean",
                "description": (
                    "Whether all copies of the shard's data are lost. The operator then recreates the "
                    "shard empty."
                ),
            },
            "members": {
                "type": "array",
                "description": "State of each member of the shard.",
                "items": member,
            },
        },
    }
