"""The state of a modeled server and its disk, and the conversions to the operator's types.

`model.py` has the rules that change this state.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cache

from redoubt_operator.model.observation import KnownNode, Phase, Pod, Role, SlotMigration
from redoubt_operator.model.password_record import AclUser
from redoubt_operator.model.sample import Sample
from redoubt_operator.model.slots import SLOTS, SlotRange
from testbed.data_plane.witnesses import Leases, Witnesses

Slots = int
"""A set of slots as a bitmap, as on the cluster bus."""

ALL_SLOTS: Slots = (1 << SLOTS) - 1


@dataclass
class Line:
    """One server's view of another node, like a line of CLUSTER NODES."""

    ip: str
    master_id: str = ""
    config_epoch: int = 0
    slots: Slots = 0
    is_failed: bool = False


@dataclass
class Disk:
    """The contents of /data, on a volume or an emptyDir."""

    node_id: str = ""
    config_epoch: int = 0
    current_epoch: int = 0
    lease: int = 0
    master_id: str = ""
    slots: Slots = 0
    lines: dict[str, Line] = field(default_factory=dict)
    data_epoch: int = 0
    offset: int = 0
    table: dict[int, int] = field(default_factory=dict)  # Key counts by slot.
    voters_version: int = 0
    voters: tuple[str, ...] = ()
    witnesses: Witnesses = field(default_factory=Witnesses)

    @property
    def keys(self) -> int:
        return sum(self.table.values())


@dataclass
class Export:
    """An outgoing slot migration."""

    name: str
    slots: Slots
    target_id: str
    steps_left: int
    state: str = "replicating"
    message: str = ""

    @property
    def is_active(self) -> bool:
        return self.state == "replicating"


@dataclass
class Server:
    """One running server."""

    node_id: str
    ip: str
    phase: Phase = Phase.AWAITING
    role: Role = Role.MASTER
    config_epoch: int = 0
    current_epoch: int = 0
    lease: int = 0
    master_id: str = ""
    slots: Slots = 0
    boot_slots: Slots = 0
    lines: dict[str, Line] = field(default_factory=dict)
    data_epoch: int = 0
    offset: int = 0
    table: dict[int, int] = field(default_factory=dict)
    open_slots: dict[int, str] = field(default_factory=dict)  # By slot, `->-id` or `-<-id`.
    forgotten: set[str] = field(default_factory=set)  # Node IDs that CLUSTER FORGET has banned.
    exports: list[Export] = field(default_factory=list)  # Newest last.
    synced: bool = False
    link_up: bool = False
    config: dict[str, str] = field(default_factory=dict)
    sample: Sample | None = None
    data_lost: bool = False
    bootstrap_marker: str = "none"
    cluster_ok: bool = True
    write_error: str = ""
    disk_refuses_writes: bool = False
    disk_free_bytes: int = 2**30
    dataset_bytes: int = 0
    is_busy: bool = False
    linked_replicas: int = -1
    indexes_building: int = 0
    indexes_rebuilding: int = 0
    indexed_percent: int = -1
    indexing_ms: int = -1
    voters_version: int = 0
    voters: tuple[str, ...] = ()
    leases: Leases | None = None  # None for a release without the tie-breaker.
    accepted: set[str] = field(default_factory=lambda: {"pw"})  # Password digests.
    sent: str = "pw"  # masterauth
    sent_as: str = ""  # masteruser
    is_on: bool = True  # Whether `default` may log in.
    users: dict[str, AclUser] = field(default_factory=dict)  # Users other than `default`.

    def accepts_replica(self, replica: Server) -> bool:
        """Return whether the replica's masteruser has the replica's masterauth as a password."""
        user = self.users.get(replica.sent_as)
        return replica.sent in (self.accepted if user is None else user.digests)

    @property
    def keys(self) -> int:
        return sum(self.table.values())

    @property
    def claimed(self) -> Slots:
        """The slots that the server serves, or the slots in its nodes.conf while it awaits a role."""
        return self.slots if self.phase is Phase.ASSIGNED else self.boot_slots

    def gossip_state(self) -> object:
        """Return a comparable copy of all state that gossip can change."""
        lines = [
            (name, line.ip, line.master_id, line.config_epoch, line.slots, line.is_failed)
            for name, line in self.lines.items()
        ]
        roles = (self.phase, self.role, self.master_id, self.synced)
        return self.slots, self.boot_slots, self.current_epoch, roles, lines

    @property
    def leads(self) -> bool:
        """Whether the server is an assigned master, with or without slots."""
        return self.phase is Phase.ASSIGNED and self.role is Role.MASTER

    @property
    def is_serving(self) -> bool:
        return self.phase is Phase.ASSIGNED and self.role is Role.MASTER and bool(self.slots)


@dataclass
class Host:
    """A Pod with its disk and server."""

    pod: Pod
    disk: Disk
    server: Server | None = None
    is_silent: bool = False  # Running, but unreachable for the operator.
    age: int = 0
    down_for: int = 0  # Steps until a dead container restarts.
    secret: str = ""  # The name of the mounted Secret. `mounted` is the password in it.
    mounted: str = ""
    told_name: str = ""  # cluster-announce-hostname in the container's arguments.
    start: str = ""  # The file that the server starts with.


@cache
def ranges(slots: Slots) -> tuple[SlotRange, ...]:
    """Convert a slot bitmap to ranges."""
    found = []
    while slots:
        first = (slots & -slots).bit_length() - 1
        rest = slots >> first
        length = (~rest & (rest + 1)).bit_length() - 1
        found.append(SlotRange(first, first + length - 1))
        slots &= ~(((1 << length) - 1) << first)
    return tuple(found)


def export_row(server: Server, one: Export) -> SlotMigration:
    return SlotMigration(
        one.name, "EXPORT", ranges(one.slots), server.node_id, one.target_id, one.state, one.message
    )


def known_node(node_id: str, line: Line) -> KnownNode:
    """Return the CLUSTER NODES entry for another node."""
    role = "slave" if line.master_id else "master"
    flags = (role, "fail") if line.is_failed else (role,)
    return KnownNode(
        node_id,
        line.ip,
        6379,
        16379,
        flags,
        line.master_id,
        line.config_epoch,
        not line.is_failed,
        ranges(line.slots),
    )


def mask(slots: Iterable[SlotRange]) -> Slots:
    return sum(((1 << len(one)) - 1) << one.first for one in slots)


def count(slots: Slots) -> int:
    return slots.bit_count()
