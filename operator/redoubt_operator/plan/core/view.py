"""The planner's read-only view of a cluster: servers, shards and slot owners.

Rules query the view instead of the raw observation. view_builder.py builds one view per plan. Three concepts
matter:

- Each server has a `ServerState`. An unreachable server is not a dead server.
- A shard is complete when the operator has observed every copy of its data that may exist.
- A slot belongs to the claim with the highest config epoch (slot_ownership.py).
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Final

from redoubt_operator.model.observation import (
    Claim,
    HostNode,
    KnownNode,
    MemberStatus,
    Observation,
    Phase,
    Pod,
    Role,
    Seen,
    SlotMigration,
    SlotStats,
    Unknown,
)
from redoubt_operator.model.sample import Sample
from redoubt_operator.model.slot_migrations import MigrationJournal
from redoubt_operator.model.slots import SlotRange
from redoubt_operator.model.tie_breaker import Record
from redoubt_operator.resource.spec import ClusterSpec

# How long a drain waits for a replica's search indexes. Managed node pools force a drain after 15 minutes.
INDEX_WAIT_S: Final = 600


class ServerState(Enum):
    """The state of the process in a Pod. The values appear in `status.shards`."""

    REACHABLE = "seen"  # The server replied in this observation.
    STARTING = "starting"  # The container has never run.
    DEAD = "dead"  # The container exited and will restart in place.
    LOST = "lost"  # The Pod has finished, or its node is deleted or out of service.
    UNREACHABLE = "silent"  # Kubernetes reports a running container, but the server does not reply.

    @property
    def text(self) -> str:
        """The word for this state in messages."""
        words = {
            ServerState.REACHABLE: "running",
            ServerState.DEAD: "down",
            ServerState.LOST: "gone",
            ServerState.UNREACHABLE: "unreachable",
        }
        return words.get(self, self.value)


@dataclass(frozen=True, slots=True)
class DataVersion:
    """The age of a member's data. Versions are compared field by field, in this order."""

    data_epoch: int
    offset: int
    keys: int


@dataclass(frozen=True, slots=True)
class Server:
    """One Pod of the cluster, with its server's replies."""

    pod: Pod
    shard: int
    serial: int
    state: ServerState
    answer: Seen[MemberStatus]
    status: MemberStatus | None  # `answer`, or None if there was no reply.
    nodes: Seen[tuple[KnownNode, ...]]
    config: Seen[Mapping[str, str]]
    sample: Seen[Sample]
    migrations: Seen[tuple[SlotMigration, ...]]
    slot_stats: Seen[tuple[SlotStats, ...]]
    recorded_id: str  # Node ID from the previous status, for a server that did not reply.
    recorded_restarts: int | None

    @property
    def known_nodes(self) -> tuple[KnownNode, ...]:
        return () if isinstance(self.nodes, Unknown) else self.nodes

    @property
    def node_id(self) -> str:
        return self.status.node_id if self.status else self.recorded_id

    @property
    def store(self) -> str:
        """The name of the object that holds the member's files: its claim, or else its Pod."""
        return self.pod.claim or self.pod.name

    @property
    def is_staying(self) -> bool:
        """Whether the server is neither terminating nor lost."""
        return (
            not self.pod.is_terminating
            and self.state is not ServerState.LOST
            and not (self.status is not None and self.status.terminating)
        )

    @property
    def is_serving_master(self) -> bool:
        return self.status is not None and self.status.is_serving

    @property
    def is_idle_master(self) -> bool:
        """Whether the server is a master without slots, as in a new or drained shard."""
        status = self.status
        return (
            status is not None
            and status.phase is Phase.ASSIGNED
            and status.role is Role.MASTER
            and status.slots == 0
        )

    @property
    def exports(self) -> tuple[SlotMigration, ...]:
        """The active outgoing slot migrations."""
        if isinstance(self.migrations, Unknown):
            return ()
        return tuple(one for one in self.migrations if one.is_export and one.is_active)

    @property
    def is_busy(self) -> bool:
        """Whether a script blocks the server. An older server shows this only by its error code."""
        is_refused = isinstance(self.nodes, Unknown) and self.nodes.reason.partition(" ")[0] == "BUSY"
        return is_refused or (self.status is not None and self.status.busy)

    @property
    def may_be_sick(self) -> bool:
        """Whether the server has packet loss or a slow disk, or has recently handed over for that reason."""
        return self.status is not None and bool(self.status.symptom or self.status.handed_over)

    @property
    def is_building_indexes(self) -> bool:
        """Whether the server has its data, but still has to index the data before it can answer queries."""
        status = self.status
        has_data = status is not None and (status.synced or status.role is Role.MASTER)
        return has_data and status is not None and status.indexes_building > 0

    @property
    def delays_drains(self) -> bool:
        """Whether the server builds indexes, and has not yet done so for `INDEX_WAIT_S`."""
        if self.status is None or not self.is_building_indexes:
            return False
        building_ms = self.status.indexing_ms if self.status.indexing_ms >= 0 else self.status.uptime_ms
        return building_ms < INDEX_WAIT_S * 1000

    @property
    def refuses_writes_for_disk(self) -> bool:
        """Whether writes fail with MISCONF. For an older server, only an AOF error is certain."""
        status = self.status
        if status is None or status.disk_refuses_writes >= 0:
            return status is not None and status.disk_refuses_writes == 1
        return bool(status.write_error) and not isinstance(self.sample, Unknown) and self.sample.is_aof_failed

    @property
    def write_refusal(self) -> str:
        """The code of the error that a write would get, or "". An older server reports only three causes."""
        if self.status is not None and self.status.write_refusal:
            return self.status.write_refusal.partition(" ")[0]
        if self.status is not None and self.status.is_blocked:
            return "NOREPLICAS"
        return "MISCONF" if self.refuses_writes_for_disk else "BUSY" if self.is_busy else ""

    @property
    def is_synced_replica(self) -> bool:
        """Whether the server is a replica that has completed a full sync and is not in another."""
        status = self.status
        return (
            status is not None
            and status.phase is Phase.ASSIGNED
            and status.role is Role.REPLICA
            and status.synced
            and not status.syncing
            and not status.loading
        )

    @property
    def data_version(self) -> DataVersion | None:
        """The version of the server's data, or None if the data is absent or unknown."""
        status = self.status
        if status is None or status.loading:
            return None
        if status.data_epoch == 0 and status.keys == 0:
            return None
        return DataVersion(status.data_epoch, status.repl_offset, status.keys)

    def knows(self, node_id: str) -> KnownNode | None:
        """Return the CLUSTER NODES entry of a node, or None until the handshake has completed."""
        for node in self.known_nodes:
            if node.node_id == node_id and not node.is_handshaking:
                return node
        return None

    @property
    def known_ids(self) -> set[str]:
        """The IDs of the nodes that have completed the handshake, including the server's own ID."""
        return {node.node_id for node in self.known_nodes if not node.is_handshaking}

    @property
    def knows_others(self) -> bool:
        return any("myself" not in node.flags for node in self.known_nodes)


@dataclass(frozen=True, slots=True)
class Shard:
    """One shard, with its servers in order of serial, its volumes and its slots."""

    index: int
    servers: tuple[Server, ...]
    claims: tuple[Claim, ...]  # Excludes retired volumes.
    retired: tuple[Claim, ...]  # Replaced volumes, and those of an earlier shard with this index.
    foreign_pods: tuple[Pod, ...]  # Have the cluster's labels but belong to an earlier resource.
    slots: tuple[SlotRange, ...]  # Empty in a new or drained shard.
    awaits_initial_slots: bool  # `slots` is from the initial split and has never been assigned.
    is_leaving: bool  # The spec wants fewer shards.
    is_being_removed: bool  # The previous status says that the shard is empty and being removed.
    owner_ids: tuple[str, ...]  # Nodes that own any of the slots, highest config epoch first.
    epoch_seen: int  # The highest config epoch observed for the slots.
    was_formed: bool  # The slots are known to have been assigned before.
    loss_recorded: bool  # The previous status already reports that the shard's data is lost.
    losses_reported: tuple[str, ...]  # Pods whose own data loss report is in the previous status.
    unseen: tuple[str, ...]  # One sentence for each server whose data is unknown.
    unmounted: tuple[Claim, ...]  # Volumes that no running Pod mounts.
    last_master: str = ""  # The master's Pod in the previous status.
    last_master_epoch: int = 0  # The config epoch of that master.
    has_guessed_slots: bool = False  # `slots` may belong to another shard (orphaned_slots.py).
    is_synchronous: bool = False  # The spec wants synchronous replication, and the shard has started it.
    ledger: Mapping[str, Any] = field(default_factory=dict)  # `copies` of the shard in the previous status.
    kept: tuple[Mapping[str, Any], ...] = ()  # The shard's rows of the previous `status.keptCopies`.

    @property
    def is_complete(self) -> bool:
        """Whether every copy of the shard's data that may exist has been observed."""
        return not self.unseen and not self.unmounted

    @property
    def is_complete_except_terminating(self) -> bool:
        """Whether the shard is complete except for terminating replicas that still reply."""
        leaving = (
            one
            for one in self.servers
            if one.pod.is_terminating
            and one.state is ServerState.REACHABLE
            and one.status is not None
            and one.status.role is Role.REPLICA
        )
        return not self.unmounted and len(self.unseen) == len(list(leaving))

    @property
    def missing_copies(self) -> tuple[str, ...]:
        """One sentence for each reason why the shard is not complete."""
        volumes = (f"Volume {claim.name} is not mounted by a running Pod." for claim in self.unmounted)
        return (*self.unseen, *volumes)

    @property
    def is_empty(self) -> bool:
        """Whether the shard has no slots, because it is new or drained."""
        return not self.slots

    @property
    def master(self) -> Server | None:
        """The serving master with the highest config epoch, or the idle master of an empty shard."""
        serving = [server for server in self.servers if server.is_serving_master]
        if not serving and self.is_empty:
            serving = [server for server in self.servers if server.is_idle_master]
        return max(serving, key=_config_epoch, default=None)

    @property
    def has_proven_master(self) -> bool:
        """Whether a master exists, and no other member can hold the only copy of a synchronous write.

        A blocked master qualifies only if it has recorded that too few replicas remain.
        """
        master = self.master
        if master is None or master.status is None:
            return False
        status = master.status
        if not status.is_blocked:
            return True
        is_waiting = bool(status.missing_ids or status.synchronous_successor)
        return not is_waiting and 0 < len(status.roster_ids) <= status.synchronous_replicas

    @property
    def replicas_required(self) -> int:
        """The number of replicas that must confirm the master's writes. 0 in an asynchronous shard."""
        master = self.master
        return 0 if master is None or master.status is None else master.status.synchronous_replicas

    @property
    def replicas(self) -> tuple[Server, ...]:
        """The staying, synced replicas. If there is a master, only the replicas of that master."""
        master = self.master
        return tuple(
            server
            for server in self.servers
            if server.is_synced_replica
            and server.is_staying
            and (master is None or (server.status is not None and server.status.master_id == master.node_id))
        )

    @property
    def healthy_replicas(self) -> tuple[Server, ...]:
        """The replicas that are in sync. The status and every planned change depend on this definition.

        A synchronous master must also count the replicas' confirmations.
        """
        linked = self.confirming_replicas
        master = self.master if self.is_synchronous else None
        if master is None or master.status is None or not master.status.synchronous_replicas:
            return linked
        counted = master.status.roster_ids if self.has_proven_master else ()
        return tuple(one for one in linked if one.node_id in counted)

    @property
    def confirming_replicas(self) -> tuple[Server, ...]:
        """The linked replicas that their master reports as in sync: at most 5 s behind its writes.

        Reads need no more than that. Only a synchronous shard has fewer `healthy_replicas`.

        A blocked or cut-off replica notices the end of its link only after a timeout. An older master reports
        just a count, so the replicas that are furthest behind are taken to be the missing ones.
        """
        master = self.master
        status = None if master is None else master.status
        ids, count = (None, None) if status is None else (status.confirming_ids, status.confirming_count)
        offsets = {
            one.pod.uid: one.status.repl_offset
            for one in self.replicas
            if one.status is not None
            and one.status.link_up
            and not one.is_busy
            and (ids is None or one.node_id in ids)
        }
        linked = sorted(offsets, key=lambda uid: -offsets[uid])[:count]
        return tuple(one for one in self.replicas if one.pod.uid in linked)

    @property
    def proven_members(self) -> tuple[Server, ...]:
        """The standard for a replacement: the master, and the oldest member, which no failover changes."""
        started = (one for one in self.staying if one.state is not ServerState.STARTING)
        oldest = min(started, key=lambda one: (one.pod.created_at_s, one is not self.master), default=None)
        return tuple(one for one in self.servers if one is self.master or one is oldest)

    @property
    def unreachable(self) -> tuple[Server, ...]:
        return tuple(server for server in self.servers if server.state is ServerState.UNREACHABLE)

    @property
    def staying(self) -> tuple[Server, ...]:
        return tuple(server for server in self.servers if server.is_staying)


@dataclass(frozen=True, slots=True)
class Fallback:
    """The last working Pod template, which is in use while a rolling update is halted."""

    spec: ClusterSpec
    revision: str
    pods_failing: frozenset[str]  # Names of the updated Pods that cannot start or that crash.
    shards: frozenset[int]  # The shards whose new Pods get this template.
    is_paused: bool = False  # The update must replace no Pod.


@dataclass(frozen=True, slots=True)
class Surge:
    """The additional members of a rolling update with `spec.update.surge`."""

    shards: frozenset[int] = frozenset()  # The shards that should have an additional member now.
    queued: frozenset[int] = frozenset()  # The shards that wait for other Pods to start first.
    respreading: frozenset[int] = frozenset()  # The shards that also replace their last outdated member.
    pending_uids: frozenset[str] = frozenset()  # The additional Pods for which no node has room.
    shortage: str = ""  # Why an additional member cannot start.
    shortage_since: str = ""  # Set while no other shard is about to make room.
    is_skipped: bool = False  # The rest of this update adds no members.


@dataclass(frozen=True, slots=True)
class MemberMove:
    """The next step of the move that restores a shard's spread."""

    shard: int
    hostnames: tuple[str, ...] = ()  # Set while the shard should have an additional member on such a node.
    added_uid: str = ""  # The additional Pod. Its failure ends the move, and needs no person.
    leaving_uid: str = ""  # The Pod to remove: the replaced replica or, after a failure, the additional one.
    failure: str = ""


@dataclass(frozen=True, slots=True)
class ClusterView:
    """The whole cluster as the planner sees it."""

    seen: Observation
    shards: tuple[Shard, ...]
    nodes: Mapping[str, HostNode] | None  # None if Nodes are forbidden or could not be read.
    owned: Mapping[str, tuple[SlotRange, ...]]  # Slots by the ID of the owning node.
    revision: str  # The Pod revision that the spec requires.
    template_min: int  # The oldest Pod template version that supports the spec.
    pods_with_wrong_volume: frozenset[str]  # Names of Pods whose storage does not match the spec.
    pods_with_old_topology: frozenset[str]  # Names of Pods that serve clients in the other topology.
    pods_resizable: frozenset[str]  # Names of Pods that an in-place resize brings to `revision`.
    unseen: tuple[str, ...]  # One sentence for each failed read.
    current_epoch: int
    shards_recorded: int | None  # status.currentShards: shards that have slots or members.
    journal: MigrationJournal  # The slot migrations in the previous status.
    tie_breaker: Record  # The record in the previous status, not the one that this plan will write.
    was_planning: bool  # This reconcile fetched slot statistics.
    is_window_closed: bool = False  # Planned work waits for the maintenance window.
    next_window_at: str = ""  # Set while a valid maintenance window is closed.
    pods_deferred: frozenset[str] = frozenset()  # Names of Pods whose replacement waits for the window.
    pods_admitted_small: frozenset[str] = frozenset()  # Names of Pods whose admitted limit is too low.
    pods_undersized: frozenset[str] = frozenset()  # Those of them for which a new Pod gets more memory.
    pods_irreplaceable: frozenset[str] = frozenset()  # Crashed Pods with memory that a new Pod may lack.
    fallback: Fallback | None = None
    memory_limit_held: int | None = None  # The earlier limit, until all Pods are admitted with a higher one.
    update_pause: Mapping[str, Any] | None = None  # status.pausedUpdate
    surge: Surge = Surge()
    member_move: MemberMove | None = None

    @property
    def servers(self) -> tuple[Server, ...]:
        return tuple(server for shard in self.shards for server in shard.servers)

    @property
    def reachable_servers(self) -> tuple[Server, ...]:
        return tuple(server for server in self.servers if server.state is ServerState.REACHABLE)

    @property
    def is_complete(self) -> bool:
        """Whether every Pod, volume and server of the cluster was observed."""
        return not self.unseen and all(shard.is_complete for shard in self.shards)

    def is_moving(self, index: int) -> bool:
        """Return whether a shard has a planned or running slot migration, including a manual one."""
        if any(index in (move.source, move.target) for move in self.journal.unfinished):
            return True
        statuses = (one.status for one in self.servers if one.shard == index)
        return any(status is not None and (status.exports or status.imports) for status in statuses)

    def move_in(self, shard: int) -> MemberMove:
        """Return the move of a shard's member. All its fields are empty if no member moves."""
        move = self.member_move
        return move if move is not None and move.shard == shard else MemberMove(shard)

    def fallback_for(self, shard: int) -> Fallback | None:
        """Return the template for a shard's new Pods, if that is not the template of the spec."""
        return self.fallback if self.fallback is not None and shard in self.fallback.shards else None

    def failing_members(self, shard: Shard) -> tuple[Server, ...]:
        """Return the updated members of a shard for which other members must stand in."""
        fallback = self.fallback_for(shard.index)
        return tuple(one for one in shard.staying if fallback and one.pod.name in fallback.pods_failing)

    def is_superseded(self, server: Server) -> bool:
        """Return whether a Pod is outdated, and a new Pod in its place would have another revision."""
        fallback = self.fallback_for(server.shard)
        return server.pod.revision not in (self.revision, fallback and fallback.revision)

    def host(self, server: Server) -> HostNode | None:
        return None if self.nodes is None else self.nodes.get(server.pod.node)

    def is_on_unreachable_node(self, server: Server) -> bool:
        """Return whether neither the server nor its node responds."""
        host = self.host(server)
        return server.state is not ServerState.REACHABLE and host is not None and not host.is_ready

    def must_wait_for(self, server: Server) -> bool:
        """Return whether to wait for an unreachable member, because other members may still talk to it.

        A terminating Pod ends within its grace period, so only a terminating Pod on an unready node is
        ignored.
        """
        host = self.host(server)
        is_cut_off = host is not None and not host.is_ready
        return server.state is ServerState.UNREACHABLE and not (server.pod.is_terminating and is_cut_off)


def matches_storage(spec: ClusterSpec, claim: Claim | None) -> bool:
    """Return whether a member's volume matches `spec.storage`."""
    if spec.storage is None:
        return claim is None
    # A deleted claim lasts only as long as its Pod.
    return (
        claim is not None and not claim.is_terminating and spec.storage.class_name in (None, claim.class_name)
    )


def _config_epoch(server: Server) -> int:
    return server.status.config_epoch if server.status is not None else 0
