"""A master and its replica.

Redoubt runs in managed mode, so a shard assigns the roles with the commands that the operator uses. Reference
servers get the equivalent commands of Redis.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import combinations
from typing import Final

from testbed.pods.client import Violation
from testbed.pods.member import HOST, Member
from testbed.pods.profile import PodProfile

SLOT_LAST: Final = 16383
ALL_SLOTS: Final = range(SLOT_LAST + 1)
POLL_S: Final = 0.05
# This timeout only catches work that never ends, such as a full sync that loops. It must outlast two saves of
# a full 1Gi server that gets a tenth of a core.
WAIT_S_MAX: Final = 900.0


@contextmanager
def running_shard(profile: PodProfile, port: int = 0, replica_port: int = 0) -> Iterator[Shard]:
    """Run a master that serves all slots, and its replica. The default ports are free ports."""
    with Member("server-0", profile, port) as master, Member("server-1", profile, replica_port) as replica:
        master.start()
        replica.start()
        shard = Shard(master, replica)
        shard.form()
        yield shard


@contextmanager
def running_cluster(profile: PodProfile, master_ports: Sequence[int] = ()) -> Iterator[list[Shard]]:
    """Run as many shards as the spec has, with equal shares of the slots and one replica each."""
    count = profile.spec.shards
    ports = dict(enumerate(master_ports))
    with ExitStack() as stack:
        members = [
            stack.enter_context(Member(f"server-{at}", profile, ports.get(at, 0))) for at in range(2 * count)
        ]
        for member in members:
            member.start()
        yield form_cluster(members)


def form_cluster(members: Sequence[Member]) -> list[Shard]:
    """Make the first half of these running members the masters, and the second half their replicas."""
    count = len(members) // 2
    shards = [Shard(members[at], members[count + at]) for at in range(count)]
    for at, shard in enumerate(shards):
        first, past = (len(ALL_SLOTS) * edge // count for edge in (at, at + 1))
        _assign_slots(shard.master, ALL_SLOTS[first:past], epoch=at + 1)
    if members[0].profile.has_cluster_bus:
        for new, known in combinations(members, 2):
            _introduce(new, known)
    for shard in shards:
        shard.attach_replica()
    for shard in shards:
        shard.wait_for_master()
        shard.wait_for_replica()
    wait_until(lambda: all(map(_is_cluster_ok, members)), "every member knows the owners of all slots")
    return shards


def wait_until(condition: Callable[[], object], what: str, timeout_s: float = WAIT_S_MAX) -> None:
    """Poll until a condition holds. A timeout is a violation."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            raise Violation(f"waited {timeout_s:.0f} s in vain until {what}")
        time.sleep(POLL_S)


class Shard:
    """Two running members. A switchover exchanges `master` and `replica`.

    `replace_replica` and `switch_over` need Redoubt.
    """

    def __init__(self, master: Member, replica: Member) -> None:
        self.master = master
        self.replica = replica

    @property
    def members(self) -> tuple[Member, Member]:
        return self.master, self.replica

    def form(self, cluster: Shard | None = None) -> None:
        """Assign the roles. The shard joins `cluster` without slots, or else serves all slots."""
        if cluster is None:
            serve_all_slots(self.master)
        else:
            _make_master(self.master)
            for member in cluster.members:
                _introduce(self.master, member)
        self.attach_replica()
        self.wait_for_replica()

    def is_replica_linked(self) -> bool:
        if self.replica.profile.is_reference:
            is_up = self.replica.client.info("replication").get("master_link_status") == "up"
            return is_up and _is_cluster_ok(self.replica)
        status = self.replica.status()
        return (
            all(status[name] == "1" for name in ("link-up", "synced", "cluster-ok"))
            and status["syncing"] == "0"
            # With an overdue PING, the replica may be about to suspect its master.
            and status["master-id"] not in status.get("unanswered", "")
        )

    def wait_for_replica(self, timeout_s: float = WAIT_S_MAX) -> None:
        """Wait until the replica has applied every write so far."""
        offset = _offset(self.master)
        wait_until(
            lambda: self.is_replica_linked() and _offset(self.replica) >= offset,
            "the replica has caught up",
            timeout_s,
        )

    def replace_replica(self) -> None:
        """Replace the replica with an empty server, as after the loss of its volume."""
        node_id = self.replica.status()["node-id"]
        self.replica.kill()
        shutil.rmtree(self.replica.data)
        self.master.client.must("CLUSTER", "FORGET", node_id)
        self.replica.start()
        self.attach_replica()

    def switch_over(self) -> None:
        self.wait_for_replica()
        self.master.client.must("REDOUBT", "HANDOVER")
        self.master, self.replica = self.replica, self.master
        self.wait_for_master()

    def restart(self) -> None:
        """Shut both members down, and start them from their files."""
        self.wait_for_replica()
        self.replica.stop()
        self.master.stop()
        for member in self.members:
            member.start()
        if not self.master.profile.is_reference:
            resume_as_master(self.master)
        elif not self.master.profile.has_cluster_bus:
            self.attach_replica()
        self.wait_for_master()

    def attach_replica(self) -> None:
        profile, client = self.replica.profile, self.replica.client
        if not profile.has_cluster_bus:
            client.must("REPLICAOF", HOST, self.master.port)
            return
        _introduce(self.replica, self.master)
        if profile.is_reference:
            client.must("CLUSTER", "REPLICATE", _node_id(self.master))
        else:
            status = self.master.status()
            client.must("REDOUBT", "ROLE", "replica", status["current-epoch"], 0, status["node-id"])

    def wait_for_master(self) -> None:
        wait_until(lambda: _is_serving(self.master), "the master serves")


def serve_all_slots(member: Member) -> None:
    """Make a new member the master of a new cluster."""
    _assign_slots(member, ALL_SLOTS, epoch=1)
    wait_until(lambda: _is_serving(member), "the master serves")


def resume_as_master(member: Member) -> None:
    """Confirm the role of a restarted master, as the operator does for the newest dataset of a shard."""
    member.client.must("REDOUBT", "ROLE", "master", member.status()["current-epoch"], 0, "FORCE-NEWEST")
    wait_until(lambda: _is_serving(member), "the master serves")


def _make_master(member: Member) -> None:
    if not member.profile.is_reference:
        member.client.must("REDOUBT", "ROLE", "master", 0, 0)


def _assign_slots(member: Member, slots: range, epoch: int) -> None:
    _make_master(member)
    if member.profile.has_cluster_bus:
        member.client.must("CLUSTER", "SET-CONFIG-EPOCH", epoch)
        member.client.must("CLUSTER", "ADDSLOTSRANGE", slots[0], slots[-1])


def _offset(member: Member) -> int:
    if member.profile.is_reference:
        return int(member.client.info("replication")["master_repl_offset"])
    return int(member.status()["repl-offset"])


def _node_id(member: Member) -> bytes:
    if member.profile.is_reference:
        return bytes(member.client.must("CLUSTER", "MYID"))
    return member.status()["node-id"].encode()


def _is_cluster_ok(member: Member) -> bool:
    if not member.profile.has_cluster_bus:
        return True
    info = member.client.must("CLUSTER", "INFO")
    return b"cluster_state:ok" in info and b"cluster_slots_assigned:%d" % len(ALL_SLOTS) in info


def _is_serving(member: Member) -> bool:
    if member.profile.is_reference:
        return _is_cluster_ok(member)
    status = member.status()
    return status["role"] == "master" and status["cluster-ok"] == "1"


def _introduce(new: Member, known: Member) -> None:
    def have_met() -> bool:
        if _knows(new, known) and _knows(known, new):
            return True
        # A handshake with a busy server expires after the node timeout, so the operator also repeats it.
        if b"handshake" not in new.client.must("CLUSTER", "NODES"):
            new.client.must("CLUSTER", "MEET", known.host, known.port)
        return False

    wait_until(have_met, f"{new.name} and {known.name} have met")


def _knows(member: Member, other: Member) -> bool:
    return _node_id(other) in member.client.must("CLUSTER", "NODES")
