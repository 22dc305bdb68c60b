"""A master and its replica.

The servers run in managed mode, so the campaign assigns their roles with the commands that the operator uses.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable
from typing import Final

from campaigns.memory.client import Violation
from campaigns.memory.member import POLL_S, Member

SLOT_LAST: Final = 16383
# This timeout only catches work that never ends, such as a full sync that loops. It must outlast two saves of
# a full 1Gi server that gets a tenth of a core.
WAIT_S_MAX: Final = 900.0


def wait_until(condition: Callable[[], object], what: str, timeout_s: float = WAIT_S_MAX) -> None:
    """Poll until a condition holds. A timeout is a violation."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            raise Violation(f"waited {timeout_s:.0f} s in vain until {what}")
        time.sleep(POLL_S)


class Shard:
    """Two running members. A switchover exchanges `master` and `replica`."""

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
            self.master.client.must("REDOUBT", "ROLE", "master", 0, 0)
            for member in cluster.members:
                _introduce(self.master, member)
        self._attach_replica()
        self.wait_for_replica()

    def is_replica_linked(self) -> bool:
        status = self.replica.status()
        return (
            all(status[name] == "1" for name in ("link-up", "synced", "cluster-ok"))
            and status["syncing"] == "0"
        )

    def wait_for_replica(self) -> None:
        """Wait until the replica has applied every write so far."""
        offset = int(self.master.status()["repl-offset"])
        wait_until(
            lambda: self.is_replica_linked() and int(self.replica.status()["repl-offset"]) >= offset,
            "the replica has caught up",
        )

    def replace_replica(self) -> None:
        """Replace the replica with an empty server, as after the loss of its volume."""
        node_id = self.replica.status()["node-id"]
        self.replica.kill()
        shutil.rmtree(self.replica.data)
        self.master.client.must("CLUSTER", "FORGET", node_id)
        self.replica.start()
        self._attach_replica()

    def switch_over(self) -> None:
        self.wait_for_replica()
        self.master.client.must("REDOUBT", "HANDOVER")
        self.master, self.replica = self.replica, self.master
        self._wait_for_master()

    def restart(self) -> None:
        """Shut both members down, and start them from their files."""
        self.wait_for_replica()
        self.replica.stop()
        self.master.stop()
        for member in self.members:
            member.start()
        epoch = self.master.status()["current-epoch"]
        self.master.client.must("REDOUBT", "ROLE", "master", epoch, 0, "FORCE-NEWEST")
        self._wait_for_master()

    def _attach_replica(self) -> None:
        _introduce(self.replica, self.master)
        status = self.master.status()
        self.replica.client.must("REDOUBT", "ROLE", "replica", status["current-epoch"], 0, status["node-id"])

    def _wait_for_master(self) -> None:
        wait_until(lambda: _is_serving(self.master), "the master serves")


def serve_all_slots(member: Member) -> None:
    """Make a new member the master of a new cluster."""
    member.client.must("REDOUBT", "ROLE", "master", 0, 0)
    member.client.must("CLUSTER", "SET-CONFIG-EPOCH", 1)
    member.client.must("CLUSTER", "ADDSLOTSRANGE", 0, SLOT_LAST)
    wait_until(lambda: _is_serving(member), "the master serves")


def _is_serving(member: Member) -> bool:
    status = member.status()
    return status["role"] == "master" and status["cluster-ok"] == "1"


def _introduce(new: Member, known: Member) -> None:
    def have_met() -> bool:
        if _knows(new, known) and _knows(known, new):
            return True
        # A handshake with a busy server expires after the node timeout, so the operator also repeats it.
        if b"handshake" not in new.client.must("CLUSTER", "NODES"):
            new.client.must("CLUSTER", "MEET", "127.0.0.1", known.port)
        return False

    wait_until(have_met, f"{new.name} and {known.name} have met")


def _knows(member: Member, other: Member) -> bool:
    return other.status()["node-id"].encode() in member.client.must("CLUSTER", "NODES")
