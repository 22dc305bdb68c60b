"""Compose the parts of cluster mode and drive them with time.

    bus -> `message_handler.py` -> membership, failure detector, claims, election, voting, manual failover
    tick()   -> gossip, failure detector, write gate, manual failover, election, managed role, migrations
    settle() -> cluster state, routing table, nodes.conf

`settle` runs once after each event, so a decision reaches nodes.conf before any resulting message is sent.

The rest of the server calls `Cluster` through `ClusterRouter`. Decisions belong in the parts, not here.
"""

from __future__ import annotations

from typing import Final

from redoubt.clients import holds, pubsub
from redoubt.cluster.bus.config_file import ConfigFile
from redoubt.cluster.bus.failure_detector import FailureDetector
from redoubt.cluster.bus.gossip import Gossip
from redoubt.cluster.bus.membership import Membership
from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.failover.availability import Availability
from redoubt.cluster.failover.claims import SlotClaims
from redoubt.cluster.failover.election import Election
from redoubt.cluster.failover.manual_failover import ManualFailover
from redoubt.cluster.failover.roles import Roles
from redoubt.cluster.failover.voting import Voter
from redoubt.cluster.failover.witness_lease import WitnessLease
from redoubt.cluster.failover.write_gate import WriteGate
from redoubt.cluster.health.sick_master import SickMaster
from redoubt.cluster.managed.notifications import Notifications
from redoubt.cluster.managed.role import ManagedRole
from redoubt.cluster.migration.context import MigrationContext
from redoubt.cluster.migration.manager import Migrations
from redoubt.cluster.migration.open_slots import OpenSlots
from redoubt.cluster.model import nodes_conf
from redoubt.cluster.model.nodes import MASTER, MYSELF, NOFAILOVER, ClusterNode, new_id
from redoubt.cluster.model.ports import own_bus_port, own_ports
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.model.witnesses import Witnesses
from redoubt.cluster.redirect_port import RedirectPort
from redoubt.cluster.routing import DOWN, Routing
from redoubt.cluster.sentinel.port import SentinelPort
from redoubt.cluster.slot_sweeper import SlotSweeper
from redoubt.cluster.slot_usage import SlotUsage
from redoubt.cluster.slots import ALL_SLOTS, key_slot, slots_of
from redoubt.cluster.standalone_clients import StandaloneClients
from redoubt.cluster.synchronous.member import Member
from redoubt.cluster.synchronous.shard import SynchronousShard
from redoubt.command_table.declare import WRITE, Row, flags_of
from redoubt.command_table.gates import GATE_CLUSTER, GATE_LOADING
from redoubt.config.safety_timers import FOREVER_MS, probe_ms, stall_ms
from redoubt.data.keyspace.database import Keyspace
from redoubt.interfaces import Link
from redoubt.resp.replies import NO_REPLY, Reply
from redoubt.state import wait_reasons
from redoubt.state.clients import Transaction
from redoubt.state.scheduler import sooner
from redoubt.state.server import ClusterRouter, ServerState, Session

BUS_PORT_OFFSET: Final = 10_000
# The directives that determine this node's announced address and names.
ANNOUNCED: Final = (
    "port",
    "cluster-announce-ip",
    "tls-port",
    "tls-cluster",
    "cluster-announce-port",
    "cluster-announce-tls-port",
    "cluster-announce-bus-port",
    "cluster-announce-hostname",
    "cluster-announce-human-nodename",
)


class Cluster(ClusterRouter):
    """One node's cluster state and behaviour. Build an instance with `create_cluster`."""

    def __init__(self, state: ServerState, config_text: bytes, now_ms: int) -> None:
        """Parse nodes.conf, which is empty for a new node. Raise CorruptNodes if the file is invalid."""
        self.state = state
        self.topology = boot_topology(state, config_text, now_ms)
        self.bus = Bus(state, self.topology)
        self.file = ConfigFile(state, self.bus)
        self.gossip = Gossip(state, self.topology, self.bus)
        self.failures = FailureDetector(state, self.topology, self.bus, self.gossip, self.file)
        self.membership = Membership(state, self.topology, self.bus, self.file, self.failures)
        self.roles = Roles(state, self.topology, self.file)
        sweeper = SlotSweeper(state, self.topology, self._may_be_replaced)
        self.claims = SlotClaims(state, self.topology, self.bus, self.file, self.roles, sweeper)
        self.voter = Voter(state, self.topology, self.bus, self.file)
        self.lease = WitnessLease(self.topology, self.gossip, self.file, now_ms)
        self.notifications = Notifications(state, self.gossip.watchlist)
        self.election = Election(
            state,
            self.topology,
            self.bus,
            self.file,
            self.gossip,
            self.claims,
            self.roles,
            self.voter,
            self.lease,
        )
        self.manual_failover = ManualFailover(state, self.topology, self.bus, self.gossip, self.election)
        self.gate = WriteGate(state, self.topology, self.gossip, self.lease)
        member = Member(state, self.topology, self.file, self.settle)
        self.synchronous = SynchronousShard(member, self.manual_failover, self.gate, self.failures)
        self.election.guard = self.synchronous.takeover
        state.replication.quorum = self.synchronous
        self.availability = Availability(state, self.topology, self.bus, self.gate, now_ms)
        self.routing = Routing(state, self.topology, self.availability)
        self.redirect_port = RedirectPort(state, self.routing)
        self.is_cluster_mode = state.config.is_cluster_mode
        self.standalone_clients = StandaloneClients(
            state, self.topology, self.manual_failover, self.gate, self.availability
        )
        self.sentinel = SentinelPort(state, self.topology)
        self.usage = SlotUsage(state)
        # As in Redis, the bus port does not follow a change of `port`. Unlike Redis, this node announces the
        # real port.
        self.own_bus_port = own_bus_port(state.config, BUS_PORT_OFFSET)
        self.role = ManagedRole(
            state,
            self.topology,
            self.bus,
            self.file,
            self.gossip,
            self.roles,
            self.claims,
            self.manual_failover,
        )
        self.migrations = Migrations(self._migration_context(sweeper))
        self.open_slots = OpenSlots(state, self.topology, self.file)
        self.health = SickMaster(self.manual_failover, self.migrations, self.notifications)
        self._routed = (-1, False, False)
        self._ticked_ms = now_ms
        self._seen_changes = 0
        self._was_synced = False

    def _may_be_replaced(self) -> bool:
        return self.gate.is_closed

    def _migration_context(self, sweeper: SlotSweeper) -> MigrationContext:
        return MigrationContext(
            self.state,
            self.topology,
            self.bus,
            self.file,
            self.gossip,
            self.claims,
            self.manual_failover,
            self.gate,
            self.routing,
            self.role,
            sweeper,
            self.settle,
        )

    @property
    def is_loading(self) -> bool:
        return self.state.gates & GATE_LOADING != 0

    @property
    def is_terminating(self) -> bool:
        return self.bus.is_terminating

    # ClusterRouter.

    def start(self, now_ms: int) -> None:
        """Apply the announced address, choose the initial role, open the bus and enable routing."""
        self.state.set_gate(GATE_CLUSTER, self.is_cluster_mode)
        self.announce_self()
        for name in ANNOUNCED:
            self.state.config.on_change(name, self.announce_self)
        self.state.config.on_change("cluster-node-timeout", self._node_timeout_changed)
        self.state.config.on_change("dir", self._dir_changed)
        self.state.config.on_change("stable-addresses", self.redirect_port.addresses_changed)
        self.usage.start()
        self.role.boot(now_ms)
        self.migrations.resume_grants(now_ms)
        if self.role.is_assigned:
            self.gate.arm(now_ms)
        if self.role.may_listen():
            self.bus.listen()
        self.roles.align_replication()
        self.election.blocker = self._failover_blocker
        self.file.mark(is_urgent=True)
        self.settle(now_ms)

    def accepted(self, peer: str, local: str, now_ms: int) -> Link:
        return self.bus.accepted(peer, local, now_ms)

    def serve_as_sentinel(self, ctx: Session) -> None:
        self.sentinel.serve(ctx)

    def refusal(self, ctx: Session, row: Row, argv: list[bytes]) -> Reply:
        """Route a command. Postpone a write that arrives after the write gate's deadline.

        Each write checks the deadline, because the tick is late exactly when it matters: after a process
        stall.
        """
        if not self.is_cluster_mode:
            if self.standalone_clients.is_steady and self.gate.is_open_to(ctx):
                return None
            return self.standalone_clients.refusal(ctx, flags_of(ctx, row, argv), argv)
        if ctx.is_redirected:
            refusal: Reply = self.redirect_port.refusal(ctx, row, argv)
        else:
            refusal = self.routing.refusal(ctx, row, argv)
        if refusal is not None or self.gate.is_open_to(ctx):
            return refusal
        return self._refusal_of_late_command(ctx, flags_of(ctx, row, argv), argv)

    def _refusal_of_late_command(self, ctx: Session, flags: int, argv: list[bytes]) -> Reply:
        if not self.gate.stops(ctx, flags):
            return None
        if not self.availability.is_ok:
            # Routing has refused all commands with keys. Redis lets an administrator flush a failed cluster.
            return DOWN if flags & WRITE and self.role.is_managed else None
        holds.postpone(ctx, argv, wait_reasons.FAILOVER)
        return NO_REPLY

    def redirect_waiters(self) -> None:
        """Redirect clients that are blocked on keys that this node no longer serves."""
        if self.is_cluster_mode:
            self.routing.redirect_waiters()

    def became_replica(self) -> None:
        if not self.is_cluster_mode:
            self.standalone_clients.close_clients()

    def refusal_of_transaction(
        self, ctx: Session, row: Row, argv: list[bytes], transaction: Transaction
    ) -> Reply:
        """Route a transaction as a whole, with the same check of the write gate as `refusal`."""
        if not self.is_cluster_mode:
            return self.standalone_clients.refusal(ctx, transaction.flags, argv)
        refusal = self.routing.refusal_of_transaction(ctx, row, argv, transaction)
        return self._refusal_of_late_command(ctx, transaction.flags, argv) if refusal is None else refusal

    def may_full_sync(self, replid: str, replid2: str, offset: int) -> bool:
        return self.role.may_full_sync(replid, replid2)

    def link_bytes(self) -> int:
        return self.bus.buffered_bytes()

    def is_stream_frozen(self) -> bool:
        return self.manual_failover.successor is not None

    def is_confirmed_master(self) -> bool:
        is_confirmed = self.gate.is_confirmed(self.state.now_ms)
        return is_confirmed and self.role.is_assigned and self.topology.myself.is_master

    def hold_late_replies(self, now_ms: int) -> None:
        self.gate.check_replies(now_ms)

    def is_changing_owner(self, key: bytes) -> bool:
        return key_slot(key) in self.routing.held

    def note_replicated_deletion(self, first_key: bytes, count: int, is_expiry: bool) -> None:
        self.migrations.sweeper.follow(key_slot(first_key), count, is_expiry)

    def shard_slots(self) -> list[int]:
        return list(slots_of(self.topology.owned_by_shard()))

    def slot_import_closed(self, ctx: Session) -> None:
        self.migrations.stream_closed(ctx, self.state.now_ms)
        self.settle(self.state.now_ms)

    def is_replica(self) -> bool:
        return self.topology.myself.is_replica

    def is_importing(self) -> bool:
        return bool(self.migrations.imports)

    def imported_keyspaces(self) -> list[Keyspace]:
        imports = [one for one in self.migrations.imports.values() if one.save.has_begun]
        return [hidden for one in imports for hidden in one.staging.hidden.values()]

    def full_sync_started(self, now_ms: int) -> None:
        self.migrations.full_sync_started(now_ms)

    def dump_fields(self) -> list[tuple[bytes, bytes]]:
        return self.migrations.dump_fields()

    def full_sync_installed(self, fields: dict[bytes, bytes]) -> None:
        self.migrations.full_sync_installed(fields, self.state.now_ms)
        self.settle(self.state.now_ms)

    def leave(self, now_ms: int, deadline_ms: int) -> bool:
        self.role.announce_shutdown(now_ms)
        if self.role.is_assigned and self.role.final_switchover is None:
            self.migrations.abort_for_switchover(now_ms)
        is_busy = self.role.leave(now_ms, deadline_ms)
        self.settle(now_ms)
        return is_busy

    def master_link_ended(self, now_ms: int) -> None:
        self.election.tick_if_comparing(now_ms)
        self.settle(now_ms)

    def stream_applied(self, now_ms: int) -> None:
        if not self._was_synced:
            self._announce_synced(now_ms)
        if self.manual_failover.final_offset >= 0 or self.synchronous.takeover.term:
            self.manual_failover.check_offset(now_ms)
            self.settle(now_ms)

    def tick(self, now_ms: int) -> None:
        """Run the periodic work, every 100 ms or sooner if `next_tick_ms` requests that."""
        if now_ms - self._ticked_ms > stall_ms(self.state.config.cluster_node_timeout):
            self._restart_ping_timers(now_ms)
        self._ticked_ms = now_ms
        self.membership.expire_handshakes(now_ms)
        self.bus.expire_unidentified(now_ms)
        self.bus.limit_buffers()
        self.gossip.tick(now_ms)
        self.failures.check_timeouts(now_ms)
        self.lease.tick(self.role.may_listen() and not self.is_terminating, now_ms)
        self.notifications.tick(self.roles.changes, self.manual_failover.has_symptom, now_ms)
        if self.role.is_assigned:
            self.gate.tick(now_ms)
        self._update_failover_blocker()
        if self.role.is_managed and self.role.is_assigned:
            self.health.tick(now_ms)
        self.manual_failover.tick(now_ms)
        self.election.tick(now_ms)
        self.role.tick(now_ms)
        if self.role.is_assigned:
            self.roles.align_replication()
        self.availability.update(now_ms)
        self.migrations.tick(now_ms)
        self.settle(now_ms)

    def calm_until_ms(self, now_ms: int) -> int:
        is_moving = bool(self.migrations.exports or self.migrations.imports or self.role.switchovers)
        if (
            is_moving
            or not self.role.is_assigned
            or not self.availability.is_ok
            or self.state.blocking.pauses
        ):
            return 0
        timeout_ms = self.state.config.cluster_node_timeout
        quiet_ms = probe_ms(timeout_ms) if self.gate.needs_quorum() else timeout_ms // 2
        # A sleep must be far shorter than what the write gate takes for a stall.
        return min(self.gossip.next_ping_ms(quiet_ms, now_ms), now_ms + stall_ms(timeout_ms) // 4)

    def next_tick_ms(self) -> int:
        due_ms = sooner(self.migrations.next_tick_ms(self.state.now_ms), self.election.next_tick_ms())
        due_ms = sooner(due_ms, self.synchronous.next_tick_ms())
        return sooner(due_ms, self.manual_failover.next_tick_ms(self.state.now_ms))

    def _node_timeout_changed(self) -> str:
        """Apply a shorter timeout from the next write on."""
        if self.role.is_assigned:
            self.gate.tick(self.state.now_ms)
        return ""

    def _restart_ping_timers(self, now_ms: int) -> None:
        """Restart the PING timeouts after a stall of this process, so that peers have time to answer."""
        for node in self.topology.nodes.values():
            if node.ping_sent_ms:
                node.ping_sent_ms = now_ms

    def _failover_blocker(self) -> str:
        """Return why this replica may not start a failover, or an empty string."""
        if self.is_terminating:
            return "this node is shutting down"
        if self.state.replication.out_of_sync:
            return "this replica is out of sync"
        if self.state.config.await_role and not self.state.replication.is_synced:
            return "this replica has not completed a sync"
        return ""

    def _update_failover_blocker(self) -> None:
        """Reflect the failover blocker in the NOFAILOVER flag."""
        blocker = self._failover_blocker()
        if not self.state.replication.is_synced:
            self._was_synced = False
        myself = self.topology.myself
        is_blocked = bool(blocker) or self.state.config.cluster_replica_no_failover
        if is_blocked != bool(myself.flags & NOFAILOVER):
            myself.flags ^= NOFAILOVER
            self.file.mark()

    def _announce_synced(self, now_ms: int) -> None:
        """Announce a completed sync immediately, because a master picks its switchover target by that
        flag.
        """
        self._was_synced = self.state.replication.is_synced
        if self._was_synced and self.topology.myself.is_replica:
            self._update_failover_blocker()
            self.gossip.announce(now_ms)

    # Settling.

    def settle(self, now_ms: int) -> None:
        """Propagate changes to the role, the cluster state, the routing table and nodes.conf."""
        if self.roles.changes != self._seen_changes:
            self._seen_changes = self.roles.changes
            self.manual_failover.cancel()
            # An election is for one master's slots. Its epoch must not be reused for another master.
            self.election.stop()
            self._was_synced = False
            if self.topology.myself.is_master:
                self.open_slots.inherit()  # before the new master sweeps the slots of other shards
            self.migrations.role_changed(now_ms)
            self.voter.role_changed(now_ms)
            if self.topology.myself.is_replica:
                self.gate.open(FOREVER_MS)
            # Announce immediately. A voter that does not know this replica's master cannot elect the replica.
            self.gossip.announce(now_ms)
        if self.role.is_assigned:
            self.gate.arm(now_ms)
            if self.topology.myself.is_master and not self.is_stream_frozen():
                self.open_slots.update()
        if self.synchronous.is_used():
            self.synchronous.settle(now_ms)
        self.migrations.takings.prepare_master(now_ms)
        if self.state.sites.is_active:
            self.state.sites.settle()
        self.availability.update(now_ms)
        if not self.availability.is_ok:
            self.gate.release_writes()
        self._refresh_routing()
        if self.state.config.sentinel_port:
            self.sentinel.publish_changes()
        self.file.flush()

    def _refresh_routing(self) -> None:
        """Rebuild the routing table if the topology, the cluster state or the managed phase changed."""
        is_ok = self.availability.is_ok
        is_held = not self.role.is_assigned
        self.bus.hides_slots = is_held
        if not self.is_cluster_mode:
            self.standalone_clients.refresh()
            return
        seen = (self.topology.version, is_ok, is_held)
        if seen != self._routed:
            self._routed = seen
            self.routing.is_held = is_held
            self.routing.refresh()
            owned = self.topology.owned_by_shard()
            self.usage.follow(owned)
            pubsub.unsubscribe_unowned_slots(self.state.pubsub, owned)

    # Own address.

    def announce_self(self) -> str:
        """Copy the announced address, ports and names from the configuration."""
        config = self.state.config
        myself = self.topology.myself
        if config.cluster_announce_ip:
            myself.ip = config.cluster_announce_ip
        myself.port, myself.tls_port = own_ports(config)
        myself.bus_port = config.cluster_announce_bus_port or self.own_bus_port
        myself.hostname = config.cluster_announce_hostname
        myself.human_name = config.cluster_announce_human_nodename
        self.file.mark()
        return ""

    def _dir_changed(self) -> str:
        """Write nodes.conf to the new directory, where the next start reads it."""
        self.file.mark()
        return ""

    def reset(self, is_hard: bool, now_ms: int) -> None:
        """Perform CLUSTER RESET. A hard reset also replaces the node ID and zeroes the epochs."""
        topology = self.topology
        myself = topology.myself
        self.manual_failover.cancel()
        self.election.stop()
        if myself.is_replica:
            self.roles.become_master()
            for keyspace in self.state.keyspaces:
                keyspace.flush()
            if self.state.replication.is_feeding:
                self.state.replication.feed(0, [b"FLUSHALL"])
        self.state.search.forget()
        self.synchronous.leave()
        self.migrations.reset(now_ms)
        self.open_slots.forget()
        topology.set_owners(ALL_SLOTS, None)
        topology.set_voters([], 0)
        topology.witnesses = Witnesses(0, [], [])
        for node in list(topology.nodes.values()):
            if node is not myself:
                self.membership.remove(node)
        self.roles.start_new_shard()
        if is_hard:
            topology.current_epoch = 0
            topology.last_vote_epoch = 0
            myself.config_epoch = 0
            topology.rename(myself, new_id(self.state.random), now_ms)
        self.file.mark(is_urgent=True)
        self.settle(now_ms)

    def leave_shard(self, now_ms: int) -> None:
        """Perform CLUSTER REPLICATE NO ONE: turn this replica into the empty master of a new shard."""
        self.manual_failover.cancel()
        self.election.stop()
        self.roles.become_master()
        for keyspace in self.state.keyspaces:
            keyspace.flush(at_once=0)
        if self.state.replication.is_feeding:
            self.state.replication.feed(0, [b"FLUSHALL"])
        self.synchronous.leave()
        self.migrations.reset(now_ms)
        self.open_slots.forget()
        self.roles.start_new_shard()
        self.settle(now_ms)

    # Pub/Sub.

    def publish(self, channel: bytes, payload: bytes, is_sharded: bool, now_ms: int) -> None:
        """Forward a Pub/Sub message to every node, or only to this shard if `is_sharded`."""
        self.bus.publish(channel, payload, is_sharded)


def boot_topology(state: ServerState, config_text: bytes, now_ms: int) -> Topology:
    """Return the topology from nodes.conf, or a single-node topology with a new ID."""
    if config_text:
        topology = nodes_conf.parse(config_text.decode(errors="replace"), now_ms)
        # A node that exited while yielding saved itself as FAIL. The new process decides again.
        topology.set_health(topology.myself, 0)
    else:
        topology = Topology(ClusterNode(new_id(state.random), MYSELF | MASTER, now_ms))
    if not topology.myself.shard_id:
        topology.myself.shard_id = new_id(state.random)
    return topology
