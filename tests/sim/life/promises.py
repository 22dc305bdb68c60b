"""The promises of the manual that hold during a run, and the conditions under which each one applies.

- Without a fault, no client sees a closed connection or an error.
- Writes continue while only the operator, a clock, a slow disk or a lagging replica has a fault, and
  after the crash of one replica. They also continue through any changes of the spec and the namespace.
- Writes return after the loss of one failure domain, in every shard that has a current copy elsewhere, if
  most shards have one. They need not return at the cost of another shard's writes, or with `degrade` after
  the loss of half of the masters.
- `ReplicationHealthy` is false while a replica is far behind.

The limits that a user has configured take precedence: the rate limits of a full dataset, a memory limit that
the data has grown into, and the timeout of synchronous replication.
"""

from __future__ import annotations

from typing import Final

from redoubt.state.wait_reasons import RATE_LIMIT
from redoubt_operator.plan.failover.quorum import VOTERS_MIN
from tests.sim.life.audit import NOTICE_MS, Audit
from tests.sim.life.clients import Clients
from tests.sim.life.disturbances import NEVER, Disturbance, Disturbances, Effect
from tests.sim.life.layout import TINY_SIZE, Layout
from tests.sim.life.links import has_sole_writer, leased_masters
from tests.sim.life.model import Journal
from tests.sim.life.script import Violation
from tests.sim.life.small_pods import has_filled_up
from tests.sim.machines import CONTROL_PLANE

# The longest pause of a switchover, with the timeout of a client that waits for the Service.
SWITCHOVER_PAUSE_MS_MAX: Final = 6_000
PAUSE_MS_MAX: Final = 3_000
# The goals for a lost node are 6 to 12 s, and 30 s under packet loss.
RETURN_MS_MAX: Final = 13_000
RETURN_UNDER_LOSS_MS_MAX: Final = 30_000
# A replica needs as long for a slow write as its master did. The default of synchronous-timeout is 10 s.
CONFIRMABLE_MS_MAX: Final = 9_900
GENTLE: Final = (Effect.CONTROL, Effect.MILD)


class Promises:
    """Raises a `Violation` as soon as a promise is broken."""

    def __init__(self, disturbances: Disturbances, clients: Clients, audit: Audit) -> None:
        self.disturbances, self.clients, self.audit = disturbances, clients, audit
        self.cluster, self.world = audit.cluster, audit.world
        self._gentle_since_ms = self._operator_since_ms = self.world.now_ms
        self._topology = self.layout.topology
        self.throttled_ms: dict[Journal, int] = {}  # When a client last met such a limit.

    @property
    def layout(self) -> Layout:
        return self.cluster.layout

    def note_failure(self, what: str, sent_ms: int) -> None:
        """Judge a closed connection or an error. A server may decide on it some time before it tells."""
        causes = [one for one in self.disturbances.history if one.settled_ms > sent_ms]
        load_ms = sum(one.step.number("takes") for one in causes if one.effect is Effect.LOAD)
        if self.layout.is_synchronous and load_ms > CONFIRMABLE_MS_MAX:
            return
        if "answered OOM" in what and has_filled_up(self.cluster, what.split()[0]):
            return
        if all(one.effect in (Effect.LOAD, Effect.CONTROL) or one.drift_percent for one in causes):
            raise Violation("no fault", what)

    def check(self) -> None:
        now_ms = self.world.now_ms
        is_working = self.disturbances.is_operator_working()
        self._operator_since_ms = min(self._operator_since_ms, now_ms) if is_working else NEVER
        self._gentle_since_ms = min(self._gentle_since_ms, now_ms) if self._is_gentle() else NEVER
        if self._topology != self.layout.topology:  # The Service's client starts or ends.
            self._topology, self._gentle_since_ms = self.layout.topology, NEVER
        for journal in self.clients.journals:
            self._note_throttling(journal)
            self._check_replication_healthy(journal)
            if self.clients.mode != "idle":
                self._check_writes_continue(journal)
                self._check_writes_return(journal)

    def _note_throttling(self, journal: Journal) -> None:
        master = self.cluster.master_of(journal.shard) if journal.shard < len(self.cluster.members) else ""
        if master and has_filled_up(self.cluster, master):
            self.throttled_ms[journal] = self.world.now_ms
        if self.layout.dataset == "full" and master:
            sessions = self.cluster.cluster(master).state.sessions.values()
            if any(one.holds & RATE_LIMIT.bit for one in sessions):
                self.throttled_ms[journal] = self.world.now_ms

    def _check_replication_healthy(self, journal: Journal) -> None:
        old = next((one for one in reversed(journal.acknowledged) if self._is_noticed(one)), None)
        if old is None or not self.cluster.holds("ReplicationHealthy"):
            return
        pods = self.cluster.pods_of(journal.shard)
        copies = sum(old.is_in(self.audit.history_of(one.address, journal)) for one in pods)
        changed_ms = max(self.disturbances.changed_ms, self.cluster.kubernetes.operator_deletion_ms)
        is_recent = self.world.now_ms - changed_ms < NOTICE_MS // 2
        if (
            copies <= self.layout.replicas
            and not is_recent
            and old.member == self.cluster.master_of(journal.shard)
            and old.is_in(self.audit.history_of(old.member, journal))  # The audit checks a lost write.
        ):
            raise Violation("status", f"ReplicationHealthy is true, but a replica still lacks {old}")

    def _is_noticed(self, write) -> bool:
        return self.audit.observed_ms(write) >= NOTICE_MS

    def _silence_ms(self, journal: Journal, since_ms: int, is_via_service: bool) -> int:
        """Return the time without an acknowledgment that an application outside the fault could receive."""
        since_ms = max(since_ms, self.clients.active_since_ms, self.throttled_ms.get(journal, 0))
        for write in reversed(journal.acknowledged):
            if write.acknowledged_ms < since_ms:
                break
            if write.is_via_service if is_via_service else self._has_clients(write.member):
                return self.world.now_ms - write.acknowledged_ms
        return self.world.now_ms - since_ms

    def _has_clients(self, member: str) -> bool:
        """Return whether a machine outside the faults reaches a member, as after a cut of only the API."""
        if self.world.are_linked(CONTROL_PLANE, member):
            return True
        faulty = {machine for one in self.disturbances.active() for machine in one.machines}
        return any(self.world.are_linked(one, member) for one in set(self.cluster.machines()) - faulty)

    # Writes continue.

    def _is_gentle(self) -> bool:
        causes, layout = self.disturbances.unsettled(), self.layout
        if any(one.durability != "asynchronous" for one in self.cluster.layouts):
            return all(one.effect is Effect.CONTROL or one.drift_percent for one in causes)
        if self._names_unused_volume():
            return False
        if causes and all(one.is_change for one in causes):
            return True
        if len(causes) == 1 and causes[0].effect is Effect.PLANNED:
            return layout.replicas > 0
        is_service_stuck = layout.topology == "Replicated" and any(one.api == "read-only" for one in causes)
        if is_service_stuck and any(one.disk for one in causes):
            return False  # The Service cannot follow the switchover of a sick master.
        faults = [one for one in causes if one.effect is not Effect.CONTROL]
        if len(faults) == 1 and faults[0].step.name == "kill" and not faults[0].hits_master:
            return len(faults[0].victims) == 1
        return all(one.effect in (*GENTLE, Effect.LAG) for one in causes)

    def _names_unused_volume(self) -> bool:
        """Return whether the status blames a tiny volume that was accepted while no member saved on it.

        Persistence is turned on in place, so no replacement member can prove that volume first.
        """
        cluster = self.cluster
        was_unused = any((one.size, one.persistence) == (TINY_SIZE, "none") for one in cluster.all_layouts)
        return was_unused and any(
            one["reason"] == "DiskRefusesWrites" and "spec.storage.size" in one["hint"]
            for one in cluster.blockers()
        )

    def _check_writes_continue(self, journal: Journal) -> None:
        silence_ms = self._silence_ms(journal, self._gentle_since_ms, self.layout.topology == "Replicated")
        causes = self.disturbances.unsettled()
        may_switch_over = any(one.effect is Effect.PLANNED or one.disk for one in causes)
        if silence_ms > (SWITCHOVER_PAUSE_MS_MAX if may_switch_over else PAUSE_MS_MAX):
            raise Violation(
                "writes continue", f"shard {journal.shard} has taken no write for {silence_ms} ms"
            )

    # Writes return.

    def _check_writes_return(self, journal: Journal) -> None:
        faults = [one for one in self.disturbances.unsettled() if one.effect not in GENTLE]
        if not faults or not self._has_current_copy(journal, faults):
            return
        journals = self.clients.journals
        serving = {one.shard for one in journals if self._has_current_copy(one, faults)}
        if 2 * len(serving) <= len({one.shard for one in journals}):
            return
        if self._may_wait(journal, faults):
            return
        since_ms, is_via_service = self.disturbances.changed_ms, self.layout.topology == "Replicated"
        if self._operator_since_ms != NEVER and self.layout.tiebreaker == "on":
            since_ms = max(since_ms, self._operator_since_ms)
        elif len(faults) == 1 and faults[0].has_majority_outside and len(set(self.layout.zones)) != 2:
            is_via_service = False  # Only the operator updates the Service.
        else:
            return
        silence_ms = self._silence_ms(journal, since_ms, is_via_service)
        if silence_ms > (
            RETURN_UNDER_LOSS_MS_MAX if any(one.loss_percent for one in faults) else RETURN_MS_MAX
        ):
            blockers = [one["reason"] for one in self.cluster.blockers()]
            message = (
                f"shard {journal.shard} has taken no write for {silence_ms} ms, with blockers {blockers}"
            )
            raise Violation("writes return", message)

    def _may_wait(self, journal: Journal, faults: list[Disturbance]) -> bool:
        """Return whether the manual lets a shard wait, because a promotion could lose writes."""
        if self.layout.durability == "degrade":
            lost = {machine for one in faults if one.effect is Effect.MACHINE for machine in one.machines}
            machines = faults[0].masters.values()
            return len(machines) >= VOTERS_MIN and 2 * sum(one in lost for one in machines) >= len(machines)
        is_leased = self.cluster.master_of(journal.shard) in leased_masters(self.cluster, faults)
        if is_leased or self.layout.is_synchronous or self.cluster.shards < VOTERS_MIN:
            return False
        return has_sole_writer(self.cluster, faults)

    def _has_current_copy(self, journal: Journal, faults: list[Disturbance]) -> bool:
        """Return whether the faults, apart from restarts of containers, spare all but one failure domain."""
        if any(one.effect not in (Effect.PROCESS, Effect.MACHINE) for one in faults):
            return False
        lasting = [one for one in faults if one.step.name != "kill" or one.ended_ms == NEVER]
        machines = {machine for one in lasting for machine in one.machines}
        domain = self.cluster.domain_of(min(machines)) if machines else set()
        if not machines <= domain:
            return False
        victims = {address for one in faults for address in one.victims}
        pods = self.cluster.pods_of(journal.shard)
        began_s = faults[0].began_ms / 1000
        spared = [
            one
            for one in pods
            if one.address not in victims and one.pod.node not in domain and one.pod.created_at_s < began_s
        ]
        acks = self.layout.acks  # The proof needs all members but that many, and a write needs one more.
        needed = max(acks + 1, self.layout.replicas + 1 - acks)
        return len(spared) >= (1 if self.layout.durability == "asynchronous" else needed)
