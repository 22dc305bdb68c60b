"""A model of the servers: persisted state, gossip, elections, replication and slot migration.

Timing is simplified. Gossip converges within one step, a full sync takes one step, and a slot migration takes
a few. The rules that the planner relies on are exact:

- Role assignments are compare-and-set.
- A replica that is not synced cannot be promoted.
- A voter is a master that has slots or has kept its slot map.
- The claim with the higher config epoch owns a slot.

`state.py` has the records that these rules change.
`tests/redoubt_operator/world.py` adds a model of Kubernetes.
"""

from __future__ import annotations

from dataclasses import replace

from redoubt_operator.model import actions as do
from redoubt_operator.model.observation import Phase, Role
from redoubt_operator.model.slots import SlotRange
from testbed.data_plane.state import Export, Host, Line, Server, Slots, mask
from testbed.data_plane.witnesses import Witnesses


class Refusal(Exception):
    """A server or the API refused an action, which ends the action's lane."""


class DataPlane:
    """All servers, in a dictionary of hosts that the caller owns."""

    def __init__(self, hosts: dict[str, Host]) -> None:
        self.hosts = hosts

    def save_map(self, host: Host) -> None:
        server, disk = host.server, host.disk
        if server is None:
            return
        disk.node_id, disk.config_epoch, disk.current_epoch = (
            server.node_id,
            server.config_epoch,
            server.current_epoch,
        )
        disk.lease, disk.master_id = server.lease, server.master_id
        disk.slots = server.claimed
        disk.lines = {one: replace(line) for one, line in server.lines.items()}
        disk.data_epoch, disk.offset, disk.table = server.data_epoch, server.offset, dict(server.table)
        disk.voters_version, disk.voters = server.voters_version, server.voters
        disk.witnesses = Witnesses() if server.leases is None else server.leases.witnesses

    def running(self) -> list[Server]:
        return [host.server for host in self.hosts.values() if host.server is not None]

    def by_id(self, node_id: str) -> Server:
        return next(one for one in self.running() if one.node_id == node_id)

    def gossip(self) -> None:
        """Exchange node tables until they converge. The highest config epoch wins each slot."""
        running = {server.node_id: server for server in self.running()}
        before: list[object] = []
        for _ in range(4):
            current = [server.gossip_state() for server in running.values()]
            if current == before:
                return
            before = current
            for server in running.values():
                knows_all = all(
                    node_id in server.lines and server.lines[node_id].ip == one.ip
                    for node_id, one in running.items()
                    if one is not server
                )
                for node_id in list(server.lines):
                    other = running.get(node_id)
                    line = server.lines[node_id]
                    line.is_failed = other is None
                    if other is None or line.ip != other.ip:
                        continue
                    if server.node_id in other.forgotten:
                        continue
                    mine = other.lines.setdefault(server.node_id, Line(server.ip))
                    mine.ip = server.ip
                    for known, its in () if knows_all else other.lines.items():
                        if known in server.forgotten:
                            continue
                        if known != server.node_id and known in running and its.ip == running[known].ip:
                            server.lines.setdefault(known, Line(its.ip)).ip = its.ip
                    self._hear(server, other)

    def pass_time(self, duration_ms: int) -> None:
        for server in self.running():
            if server.leases is not None:
                stopped_ids = [node_id for node_id, line in server.lines.items() if line.is_failed]
                server.leases.pass_time(duration_ms, stopped_ids)

    def _hear(self, server: Server, other: Server) -> None:
        """Apply a PING from `other` to `server`."""
        line = server.lines[other.node_id]
        line.config_epoch = other.config_epoch
        line.master_id = other.master_id if other.role is Role.REPLICA else ""
        server.current_epoch = max(server.current_epoch, other.current_epoch, other.config_epoch)
        if not other.is_serving:
            if other.phase is Phase.ASSIGNED:  # A node that awaits its role keeps its slots.
                line.slots = 0
            return
        won = other.slots
        for node_id, one in server.lines.items():
            if node_id != other.node_id and one.config_epoch < other.config_epoch:
                one.slots &= ~other.slots
            elif node_id != other.node_id:  # A claim with an equal epoch does not win.
                won &= ~one.slots
        line.slots = won
        lost = server.claimed & other.slots
        if lost and other.config_epoch > server.config_epoch:
            server.slots &= ~lost
            server.boot_slots &= ~lost
            if not server.claimed:
                server.phase, server.role, server.master_id = Phase.ASSIGNED, Role.REPLICA, other.node_id
                server.synced = False
        follows_loser = server.role is Role.REPLICA and server.master_id in server.lines
        if follows_loser and other.node_id != server.master_id:
            master = server.lines[server.master_id]
            is_sibling = self._shard_of(server) == self._shard_of(other)
            if is_sibling and not master.slots and other.config_epoch > master.config_epoch:
                server.master_id = other.node_id

    def _shard_of(self, server: Server) -> int | None:
        return next(host.pod.shard for host in self.hosts.values() if host.server is server)

    def elect(self) -> None:
        for index in {host.pod.shard for host in self.hosts.values() if host.pod.shard is not None}:
            if self.master(index) is None:
                candidates = [host.server for host in self.synced(index) if not host.pod.is_terminating]
                had_slots = [
                    one
                    for one in candidates
                    if one and one.master_id in one.lines and one.lines[one.master_id].slots
                ]
                if had_slots and had_slots[0] is not None:
                    self.force(had_slots[0])

    def promote(self, server: Server) -> None:
        old = server.lines[server.master_id]
        server.current_epoch += 1
        server.config_epoch = server.data_epoch = server.current_epoch
        server.role, server.slots = Role.MASTER, old.slots
        old.slots = 0
        server.phase, server.master_id = Phase.ASSIGNED, ""

    def hand_over_from(self, host: Host) -> None:
        if host.server is None or not host.server.is_serving:
            return
        candidates = [
            one.server
            for one in self.synced(host.pod.shard or 0)
            if not one.pod.is_terminating and one.server is not None
        ]
        if candidates:
            self.promote(candidates[0])
            self.gossip()

    def follow(self) -> None:
        """Sync the replicas of running masters, and let restarted replicas confirm their master."""
        running = {server.node_id: server for server in self.running()}
        for server in running.values():
            master = running.get(server.master_id)
            serves = master is not None and master.leads and server.master_id in server.lines
            if server.phase is Phase.AWAITING and serves:
                server.phase, server.role = Phase.ASSIGNED, Role.REPLICA
            if server.role is Role.REPLICA and server.phase is Phase.ASSIGNED:
                serves = serves and (
                    server.link_up or (master is not None and master.accepts_replica(server))
                )
                server.link_up = serves
                if serves and master is not None:
                    server.synced = True
                    server.data_epoch, server.offset = master.data_epoch, master.offset
                    server.table = dict(master.table)
        for host in self.hosts.values():
            if host.server is not None:
                self.save_map(host)

    def give_role(
        self, server: Server, action: do.AssignMaster | do.AssignReplica | do.NameVoters | do.NameWitnesses
    ) -> None:
        match action:
            case do.AssignMaster():
                self.assign_master(server, action)
            case do.AssignReplica():
                self.assign_replica(server, action)
            case do.NameVoters():
                self.name_voters(server, action)
            case do.NameWitnesses():
                self.name_witnesses(server, action)

    def assign_master(self, server: Server, action: do.AssignMaster) -> None:
        if server.is_serving:
            return
        taken = server.claimed
        if server.master_id in server.lines:
            taken = taken or server.lines[server.master_id].slots
        self._check_fence(server, action.config_epoch_seen, action.lease_transitions, taken)
        if server.role is Role.REPLICA and not server.synced and not action.is_newest:
            raise Refusal("NOTSYNCED")
        server.phase, server.role, server.master_id = Phase.ASSIGNED, Role.MASTER, ""
        if taken:
            server.current_epoch += 1
            server.config_epoch = server.data_epoch = server.current_epoch
            server.slots = taken
            for line in server.lines.values():
                line.slots &= ~taken
        if server.voters:
            server.voters_version, server.voters = server.voters_version + 1, ()

    def name_voters(self, server: Server, action: do.NameVoters) -> None:
        if action.lease_transitions < server.lease or action.version < server.voters_version:
            raise Refusal("STALE")
        if not set(action.node_ids) <= {server.node_id, *server.lines}:
            raise Refusal("ERR Unknown node")
        server.voters_version, server.voters = action.version, action.node_ids

    def name_witnesses(self, server: Server, action: do.NameWitnesses) -> None:
        assert server.leases is not None, "An older server does not know the command."
        if action.lease_transitions < server.lease or action.version < server.leases.witnesses.version:
            raise Refusal("STALE")
        server.leases.witnesses = Witnesses(action.version, action.node_ids, action.excluded_ids)

    def assign_replica(self, server: Server, action: do.AssignReplica) -> None:
        if action.master_id not in server.lines:
            raise Refusal("UNKNOWNNODE")
        followed = server.lines.get(server.master_id)
        slots = server.slots if followed is None else followed.slots
        self._check_fence(server, action.config_epoch_seen, action.lease_transitions, slots)
        server.phase, server.role = Phase.ASSIGNED, Role.REPLICA
        server.slots = 0
        if server.master_id != action.master_id:
            server.synced = server.link_up = False
        server.master_id = action.master_id

    def _check_fence(self, server: Server, epoch_seen: int, lease: int, slots: Slots) -> None:
        owners = [line.config_epoch for line in server.lines.values() if line.slots & slots]
        if lease < server.lease or max(owners, default=0) > epoch_seen:
            raise Refusal("STALE")
        server.lease = lease

    def add_slots(self, server: Server, slots: tuple[SlotRange, ...]) -> None:
        wanted = mask(slots)
        if server.phase is not Phase.ASSIGNED or any(line.slots & wanted for line in server.lines.values()):
            raise Refusal("ERR Slot is already busy")
        server.slots |= wanted
        server.data_epoch = max(server.config_epoch, 1)

    def migrate_slots(self, server: Server, slots: Slots, target_id: str, steps: int) -> None:
        active = [one for one in server.exports if one.is_active]
        if not server.is_serving or slots & ~server.slots or any(one.slots & slots for one in active):
            raise Refusal("ERR slots are not served by this node, or move already")
        if target_id not in server.lines or server.lines[target_id].master_id:
            raise Refusal("ERR unknown target node")
        server.exports.append(Export(f"move-{len(server.exports)}", slots, target_id, steps))

    def cancel_exports(self, server: Server) -> None:
        for one in server.exports:
            if one.is_active:
                one.state = "cancelled"

    def advance_moves(self, *, fail: bool = False) -> None:
        """Advance every slot migration by one step. It fails, continues or completes."""
        running = {server.node_id: server for server in self.running()}
        for server in list(running.values()):
            for one in [one for one in server.exports if one.is_active]:
                sink = running.get(one.target_id)
                if (
                    fail
                    or sink is None
                    or not sink.leads
                    or not server.is_serving
                    or one.slots & ~server.slots
                ):
                    one.state, one.message = "failed", "the connection to the target ended"
                    continue
                one.steps_left -= 1
                if one.steps_left <= 0:
                    one.state = "success"
                    self.switch(server, sink, one.slots)

    def is_moving(self) -> bool:
        return any(one.is_active for server in self.running() for one in server.exports)

    def switch(self, server: Server, sink: Server, slots: Slots) -> None:
        """Move the slots and their keys to the target, under a new config epoch."""
        moved = {slot: keys for slot, keys in server.table.items() if slots >> slot & 1}
        sink.table.update(moved)
        server.table = {slot: keys for slot, keys in server.table.items() if slot not in moved}
        sink.current_epoch = max(sink.current_epoch, server.current_epoch) + 1
        sink.config_epoch = sink.data_epoch = sink.current_epoch
        sink.offset += 1
        server.offset += 1
        sink.slots |= slots
        server.slots &= ~slots
        for line in sink.lines.values():
            line.slots &= ~slots
        server.lines[sink.node_id].slots |= slots
        server.lines[sink.node_id].config_epoch = sink.config_epoch
        server.current_epoch = sink.current_epoch
        self.follow()  # The target's synced replicas have the keys before the target serves them.

    def meet(self, server: Server, ip: str) -> None:
        other = next((one for one in self.running() if one.ip == ip), None)
        if other is not None and other is not server:
            server.forgotten.discard(other.node_id)
            other.forgotten.discard(server.node_id)
            server.lines.setdefault(other.node_id, Line(ip)).ip = ip
            other.lines.setdefault(server.node_id, Line(server.ip)).ip = server.ip

    def force(self, server: Server) -> None:
        if server.role is Role.MASTER:
            return
        if not server.synced:
            raise Refusal("NOTSYNCED")
        old = server.lines.get(server.master_id)
        if old is None or not old.slots:
            raise Refusal("ERR my master serves no slots")
        wanted = set(server.voters) or {one for one, line in server.lines.items() if line.slots}
        voters = [
            one
            for one in self.running()
            if one.node_id in wanted and (server.voters or one.is_serving or one.claimed)
        ]
        if len(voters) > len(wanted) // 2:
            self.promote(server)

    def shard(self, index: int) -> list[Host]:
        return [host for host in self.hosts.values() if host.pod.shard == index]

    def master(self, index: int) -> Host | None:
        serving = [host for host in self.shard(index) if host.server is not None and host.server.is_serving]
        return max(serving, key=lambda host: host.server.config_epoch if host.server else 0, default=None)

    def synced(self, index: int) -> list[Host]:
        return [
            host
            for host in self.shard(index)
            if host.server is not None and host.server.role is Role.REPLICA and host.server.synced
        ]
