"""The record of one cluster node: flags, address, slots and bus links.

`ClusterNode` and `BusLink` refer to each other, like clusterNode and clusterLink in Redis. Both only hold
state. `Topology` changes roles and slots, and `Bus` opens and closes the links.
"""

from __future__ import annotations

from random import Random
from typing import Final

from redoubt.cluster.slots import count
from redoubt.cluster.wire.framing import PacketReader
from redoubt.cluster.wire.greeting import Greeting
from redoubt.interfaces import LANE_BUS, Link, LinkOwner
from redoubt.state.offset_trail import OffsetTrail

# Node flags, with their values on the bus.
MASTER: Final = 1
REPLICA: Final = 2
PFAIL: Final = 4  # this node suspects a failure
FAILED: Final = 8  # a majority agrees on the failure
MYSELF: Final = 16
HANDSHAKE: Final = 32  # the first PONG is pending, and the ID is a placeholder
NOADDR: Final = 64
MEETING: Final = 128  # the next message to the node is a MEET
MIGRATE_TO: Final = 256  # may receive a replica from another master
NOFAILOVER: Final = 512
# The flags that are sent on the bus.
WIRE_FLAGS: Final = 0xFFFF

_FLAG_NAMES: Final = [
    (MYSELF, "myself"),
    (MASTER, "master"),
    (REPLICA, "slave"),
    (PFAIL, "fail?"),
    (FAILED, "fail"),
    (HANDSHAKE, "handshake"),
    (NOADDR, "noaddr"),
    (NOFAILOVER, "nofailover"),
]


class ClusterNode:
    """One node of the cluster, which may be the local node."""

    def __init__(self, node_id: str, flags: int, now_ms: int) -> None:
        # The fields that every tick reads come first, so that they are adjacent in memory.
        self.flags = flags
        self.link: BusLink | None = None  # the outbound link, which carries the PINGs
        self.master: ClusterNode | None = None
        self.ping_sent_ms = 0  # 0 if no PING is outstanding
        self.recheck_ms = 0  # if not 0, watch the node until it answers a PING sent after this time
        self.is_light = False  # the last message had MARK_LIGHT
        self.node_id = node_id
        self.shard_id = ""
        self.config_epoch = 0
        self.claimed_ms = 0  # when the node first appeared as a master under this epoch
        self.slots = 0  # a mask that only Topology changes
        # The slots not yet claimed under `config_epoch`, and the epoch of their last claim.
        self.unclaimed = 0
        self.unclaimed_epoch = 0
        self.replicas: list[ClusterNode] = []
        self.created_ms = now_ms
        self.ip = ""
        self.port = 0  # without TLS
        self.tls_port = 0
        self.bus_port = 0
        self.hostname = ""
        self.human_name = ""
        # Failure detection.
        self.pong_received_ms = 0
        self.heard_ms = 0
        self.contact_ms = 0  # the last time at which the node provably heard this node (`write_gate.py`)
        self.claims_slots = False  # in its latest header, which may lack the slots that its peers remember
        self.answered_ms = 0  # the send time of the last answered PING
        self.fail_ms = 0
        self.fail_epoch = 0  # the config epoch when FAIL was set
        self.is_refusing = False  # connections are refused, so the process is gone
        self.reports: dict[str, int] = {}  # failure reports: reporter ID -> time in ms
        # Witness leases (`witness_lease.py`).
        self.hung_up_ms = 0  # when the node closed the outbound link, or 0 if it has answered since
        self.exited_ms = 0  # the latest evidence of the node's exit, or 0 if the node may be running
        self.exit_covers_until_ms = 0  # that evidence holds for the clients that had connected by then
        self.is_exit_doubted = False  # a failure of the local proxy would explain that evidence too
        self.confirmed_ms = 0  # when the local node last renewed the node's lease
        self.bound_ms = 0  # since when the node is known to regard the local process as running
        # Elections.
        self.voted_ms = 0  # when the local node last voted for a replica of this master
        self.voted_for = ""
        self.voted_epoch = 0
        self.offset = 0
        self.offset_ms = 0
        # For `stale_copy.py`: the offsets in a serving master's recent messages, their config epoch, and when
        # that master came back from a restart or was last seen loading.
        self.served_offsets = OffsetTrail()
        self.served_epoch = 0
        self.returned_ms = 0
        self.restarted_ms = 0  # when that master's new process was first heard
        # Fields from the node's last message.
        self.is_redoubt = False
        self.is_terminating = False
        self.is_resigning = False
        self.is_synced = False
        self.understands_extensions = False
        self.data_epoch = 0
        self.sentinel_port = 0  # 0 if the node has no Sentinel port
        self.voters_version = -1  # -1 if the node has not been heard since startup
        # The node was sent MEET but has not dialled back, so it may have abandoned the handshake.
        self.is_invited = False
        self.inbound: BusLink | None = None  # the link that the node dialled

    def client_port(self, is_encrypted: bool) -> int:
        """Return the TLS or the plain client port, falling back to the other if unset."""
        return (self.tls_port or self.port) if is_encrypted else (self.port or self.tls_port)

    @property
    def is_master(self) -> bool:
        return self.flags & MASTER != 0

    @property
    def is_replica(self) -> bool:
        return self.flags & REPLICA != 0

    @property
    def is_failed(self) -> bool:
        return self.flags & FAILED != 0

    @property
    def is_gone(self) -> bool:
        """Return whether the node's process is dead, replaced, resigning or shutting down."""
        return self.is_refusing or self.is_resigning or self.is_terminating or self.flags & NOADDR != 0

    @property
    def is_suspected(self) -> bool:
        return self.flags & (PFAIL | FAILED) != 0

    @property
    def is_known(self) -> bool:
        """Return whether the handshake is complete, so that the ID is real."""
        return self.flags & HANDSHAKE == 0

    @property
    def owns_slots(self) -> bool:
        """Return whether the node is a master with slots."""
        return self.flags & MASTER != 0 and self.slots != 0

    @property
    def slot_count(self) -> int:
        return count(self.slots)

    def flag_names(self) -> str:
        """Format the flags as in CLUSTER NODES."""
        names = [name for bit, name in _FLAG_NAMES if self.flags & bit]
        return ",".join(names) or "noflags"


class BusLink(Link):
    """One bus connection. `node` is the dialled node, or the identified sender on an inbound link."""

    def __init__(self, owner: LinkOwner, node: ClusterNode | None, is_inbound: bool, now_ms: int) -> None:
        super().__init__(owner, LANE_BUS)
        self.node = node
        self.is_inbound = is_inbound
        self.is_connected = is_inbound
        self.created_ms = now_ms
        self.greeting: Greeting | None = None  # set until the handshake of an inbound link ends
        self.reader = PacketReader()
        self.pings_sent_ms: list[int] = []
        self.pongs_received = 0
        # Tracked per link, because the next process at the same address may run another version.
        self.reads_light = False
        self.sender_id = ""  # the sender's ID while that node is still unknown
        # Packets that arrived while a script ran.
        self.postponed: list[bytes] = []
        self.postponed_bytes = 0

    def buffered_bytes(self) -> int:
        """Count the bytes queued in this event-loop iteration and the unsent bytes from earlier
        iterations.
        """
        return sum([len(piece) for piece in self.out]) + self.unsent_bytes


def new_id(random: Random) -> str:
    """Return a random node or shard ID of 40 hexadecimal digits."""
    return f"{random.getrandbits(160):040x}"
