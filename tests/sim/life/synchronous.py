"""The clients and checks of a synchronous cluster that an administrator interferes with (`orders.py`).

- The history is linearizable, whichever member the administrator promotes, and also while the mode ends.
  With `Degrade`, that holds until a member loses its memory.
- An evicted or expired key never returns.
- A shard needs the override only if two of its members have lost their data, and never with fsync.

The clients of `clients.py` wait for their writes, so they rarely read from a master that was replaced.
The readers here give up after a second, and pick any member that believes that it is the master.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from redoubt.cluster.slots import key_slot
from tests.sim import porcupine
from tests.sim.life.audit import Audit
from tests.sim.life.clients import Clients
from tests.sim.life.scattered import PREFIX
from tests.sim.life.script import Violation
from tests.sim.linearizability import NotLinearizable, Operation, Recorder, VolatileRecorder

ENDING_STEPS: Final = ("kill", "force-delete", "power-off", "black-out", "lose-node", "delete-pod", "drain")


class Synchronous:
    """Follows which promises the faults so far leave in force."""

    def __init__(self, clients: Clients, audit: Audit) -> None:
        self.clients, self.audit = clients, audit
        self.cluster, self.world, self.disturbances = audit.cluster, audit.world, audit.disturbances
        self._recorders: list[Recorder] = []
        self._volatile: list[Operation] = []
        self._may_lose = self._may_need_override = False

    def sample(self) -> None:
        if self.clients.mode == "idle":
            while self._recorders:
                self._recorders.pop().is_stopped = True
        elif not self._recorders:
            self._start_recorders()
        modes = {one.durability for one in self.cluster.layouts}
        unsettled = self.disturbances.unsettled()
        self._may_lose |= "asynchronous" in modes and not all(one.is_change for one in unsettled)
        is_fsynced = modes == {"fsync"} and self.cluster.layout.volumes == "network"
        for shard, members in enumerate(self.cluster.members):
            ended = [
                address
                for one in unsettled
                for address in one.victims
                if one.step.name in ENDING_STEPS and int(address.split(".")[2]) == shard
            ]
            if not ended:
                continue
            self._may_lose |= "degrade" in modes
            # An update replaces members, and a full sync takes the position of a member.
            is_second = any(one.is_change for one in unsettled) or any(
                self._is_resyncing(one) for one in members if one not in ended
            )
            self._may_need_override |= is_second or (len(ended) > 1 and not is_fsynced)

    def is_linearizable(self) -> bool:
        """Return whether the history must be linearizable."""
        return not self._may_lose and not self.audit.is_loss_accepted

    def check(self) -> None:
        if self.audit.is_loss_accepted and not (self._may_need_override or self._may_lose):
            raise Violation("override", "a shard has waited for the override, although a proof must exist")
        if self._volatile and self.is_linearizable():
            try:
                porcupine.check_volatile(self._volatile)
            except NotLinearizable as error:
                raise Violation("linearizability", str(error)) from error

    def any_master(self, key: bytes) -> str:
        """Return any member that believes that it owns a key, including a master that was replaced."""
        cluster, slot = self.cluster, key_slot(key)
        masters = filter(cluster.is_serving_master, cluster.addresses())
        owners = [one for one in masters if cluster.cluster(one).topology.myself.slots >> slot & 1]
        return self.clients.random.choice(owners or [""])

    def _start_recorders(self) -> None:
        journals = self.clients.journals
        for journal in (journals[0], journals[-1]):  # A scale-out moves the last journal.
            find = partial(self.any_master, journal.key)
            self._recorders.append(Recorder(self.world, find, journal.key, self.clients.reads[journal], 0))
        if self.cluster.layout.volatile == "on":
            key = PREFIX + journals[0].prefix
            for share in (0, 0.3):
                find = partial(self.any_master, key)
                self._recorders.append(VolatileRecorder(self.world, find, key, self._volatile, share))

    def _is_resyncing(self, address: str) -> bool:
        if not self.cluster.is_running(address):
            return False
        report = self.cluster.cluster(address).synchronous.member.report()
        is_member = report.roster is not None and report.node_id in report.roster.members()
        return is_member and not report.data_term
