"""The faults and operations in progress, and their combined effect on the cluster.

A step describes its `Disturbance`, and `Disturbances.enforce` derives the state of every link, disk, process
and operator from all current descriptions. Faults can therefore overlap and end in any order.

A disturbance is *settled* once it has ended and the cluster is healthy again. Until then, the checks accept
it as a cause of what the manual allows for its `Effect`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import product
from typing import Any, Final

from tests.sim.kubernetes import Placed
from tests.sim.life.cluster import Cluster, Leader
from tests.sim.life.script import Step
from tests.sim.machines import CONTROL_PLANE, TAKEOVER_MS

NEVER: Final = 1 << 62
# Delayed packets and the last messages of an election arrive within this time.
SETTLE_MS: Final = 3_000
SLOW_FSYNC_MS: Final = 4_000
STANDBY: Final = "standby"  # In a cut, this name stands for all machines of the standby site.


class Effect(Enum):
    PROCESS = auto()  # A server stops. The bytes that it has sent still arrive.
    MACHINE = auto()  # A machine, its disk or its links fail.
    LAG = auto()  # Replicas fall behind.
    CONTROL = auto()  # The operator cannot work.
    MILD = auto()  # No server stops working.
    PLANNED = auto()  # A person asks for a change.
    HIBERNATION = auto()  # All servers save their data and stop.
    CLOSED = auto()  # A person closes the cluster to writes, to recreate it or to use another site.
    LOAD = auto()  # A client runs a slow command, which is no fault.


@dataclass(eq=False)
class Disturbance:
    """What one step does to the cluster until `ended_ms`."""

    effect: Effect
    # The affected machines, and the addresses of the affected members.
    machines: set[str] = field(default_factory=set)
    victims: set[str] = field(default_factory=set)
    # The state of all members on `machines`.
    cuts: set[tuple[str, str]] = field(default_factory=set)  # by sender and receiver
    is_off: bool = False
    has_no_proxy: bool = False
    is_cordoned: bool = False
    disk: str = ""  # slow or stalled
    loss_percent: int = 0
    drift_percent: int = 0
    # The state of the `victims`.
    is_held: bool = False  # The container does not restart.
    frozen_at: str = ""  # One of `timed.POINTS`.
    is_lagging: bool = False
    directives: dict[str, str] = field(default_factory=dict)  # from the next start on
    # The state of the operator.
    api: str = ""  # down or read-only
    has_no_leader: bool = False
    outdated_status: Mapping[str, Any] | None = None
    # The state of the spec and the namespace.
    is_change: bool = False
    default_memory: str = ""
    pods_max: int = 0

    on_end: Callable[[], object] = lambda: None
    step: Step = field(default_factory=lambda: Step(""))
    began_ms: int = 0
    ended_ms: int = NEVER
    settled_ms: int = NEVER
    hits_master: bool = False
    # The replicas that were terminating at a crash. They can neither cancel their exit nor be elected.
    leaving: set[str] = field(default_factory=set)
    has_majority_outside: bool = False  # Most voters were outside the failure domain at the start.
    masters: dict[str, str] = field(default_factory=dict)  # The machine of each master at the start.


class Disturbances:
    """All disturbances of one run."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.world = cluster.world
        self.history: list[Disturbance] = []
        self.changed_ms = self.world.now_ms
        self._unmanaged_ms = 0
        self._frozen: set[str] = set()
        self._held: set[Placed] = set()
        self._takeover_ms = 0  # When the next leader starts, or 0.
        self.standby_addresses: Callable[[], list[str]] = list
        self.peers = [self]  # The disturbances of all sites, which share the network.
        cluster.kubernetes.on_new_pod = self.enforce

    def active(self) -> list[Disturbance]:
        return [one for one in self.history if one.ended_ms == NEVER]

    def unsettled(self) -> list[Disturbance]:
        return [one for one in self.history if one.settled_ms == NEVER]

    def begin(self, step: Step, disturbance: Disturbance, duration_ms: int | None = None) -> Disturbance:
        """Start a disturbance. Its default duration is the step's `for`, or else until `repair`."""
        disturbance.step, disturbance.began_ms = step, self.world.now_ms
        self.history.append(disturbance)
        self.changed_ms = self.world.now_ms
        self.enforce()
        if duration_ms is not None or "for" in step.arguments:
            delay_ms = step.number("for") if duration_ms is None else duration_ms
            self.world.after(delay_ms, lambda: self.end(disturbance))
        return disturbance

    def end(self, disturbance: Disturbance) -> None:
        if disturbance.ended_ms == NEVER:
            disturbance.ended_ms = self.changed_ms = self.world.now_ms
            self.enforce()
            disturbance.on_end()
            if disturbance.effect is Effect.CONTROL:
                self.cluster.kubernetes.changes += 1  # The operator retries its failed requests.

    def settle(self) -> None:
        """Mark the ended disturbances as settled if the cluster has recovered."""
        now_ms = self.world.now_ms
        pending = [one for one in self.unsettled() if not one.drift_percent]
        if not self.is_operator_working():
            self._unmanaged_ms = now_ms  # Clients reach a replaced master until the operator has returned.
        ends_ms = [self._unmanaged_ms, *[one.ended_ms for one in pending]]
        if pending and max(ends_ms) + SETTLE_MS <= now_ms and self.cluster.has_recovered():
            for one in pending:
                one.settled_ms = now_ms
            self.cluster.finish_change()

    def is_operator_working(self) -> bool:
        leader = self.cluster.operator
        is_disturbed = any(one.effect is Effect.CONTROL for one in self.active())
        return leader.has_api and not (leader.is_stopped or is_disturbed or self._takeover_ms)

    def is_reachable(self, placed: Placed, origin: str) -> bool:
        """Return whether a machine has a working connection to a member."""
        here = [one for one in self.active() if {placed.pod.node, origin} & one.machines]
        is_impaired = any(one.has_no_proxy or one.loss_percent for one in here)
        return not is_impaired and self.world.are_linked(origin, placed.address)

    def replace_leader(self, delay_ms: int = TAKEOVER_MS) -> None:
        """Let the standby operator, which runs beside the API server, lead after a delay."""

        def take_over() -> None:
            self._takeover_ms = 0
            if not any(one.has_no_leader or one.api == "down" for one in self.active()):
                self.cluster.leader_machine = CONTROL_PLANE
                self.cluster.lead()
                self.enforce()

        if not self._takeover_ms:
            self._takeover_ms = self.world.now_ms + delay_ms
            self.world.after(delay_ms, take_over)

    # Enforcing.

    def enforce(self) -> None:
        """Bring the world into the state that the active disturbances describe."""
        active = self.active()
        pods = list(self.cluster.kubernetes.pods.values())
        for one in active:
            if one.effect is Effect.MACHINE:
                one.victims |= {placed.address for placed in self.cluster.pods_on(one.machines)}
        self._enforce_links([one for peer in self.peers for one in peer.active()])
        for placed in pods:
            self._enforce_machine(placed, [one for one in active if placed.pod.node in one.machines])
            self._enforce_process(placed, active)
        self.cluster.cordon({machine for one in active if one.is_cordoned for machine in one.machines})
        self._enforce_operator(active)
        kubernetes = self.cluster.kubernetes
        kubernetes.default_memory = next(
            (one.default_memory for one in active[::-1] if one.default_memory), ""
        )
        kubernetes.pods_max = min((one.pods_max for one in active if one.pods_max), default=0)
        kubernetes.overrides = {}
        for one in active:
            for address in one.victims:
                kubernetes.overrides.setdefault(address, {}).update(one.directives)

    def _addresses(self, machines: set[str]) -> list[str]:
        """An operator's address is the name of its machine."""
        remote = self.standby_addresses() if STANDBY in machines else []
        pods = [one for peer in self.peers for one in peer.cluster.pods_on(machines)]
        return [*sorted(machines), *(one.address for one in pods), *remote]

    def _enforce_links(self, active: list[Disturbance]) -> None:
        cuts = {pair for one in active for pair in one.cuts}
        sides = (product(self._addresses({sender}), self._addresses({receiver})) for sender, receiver in cuts)
        self.world.set_cuts({pair for pairs in sides for pair in pairs})
        lossy = [one for one in active if one.loss_percent]
        self.world.losses = {
            at: one.loss_percent / 100 for one in lossy for at in self._addresses(one.machines)
        }
        self.world.set_lagging({at for one in active if one.is_lagging for at in one.victims})
        self.world.set_proxies_down(
            {at for one in active if one.has_no_proxy for at in self._addresses(one.machines)}
        )

    def _enforce_machine(self, placed: Placed, here: list[Disturbance]) -> None:
        host = self.world.hosts.get(placed.address)
        if host is None:
            return
        if any(one.is_off for one in here) and not host.is_off:
            self.world.power_off(placed.address)
        host.fsync_ms = SLOW_FSYNC_MS if any(one.disk == "slow" for one in here) else 0
        if any(one.disk == "stalled" for one in here):
            self.world.stall_disk(placed.address)
        elif host.is_disk_stalled:
            self.world.resume_disk(placed.address)
        if any(one.drift_percent for one in self.history):
            percent = next((one.drift_percent for one in here if one.drift_percent), 0)
            host.clock.drift(percent, self.world.now_ms)

    def _enforce_process(self, placed: Placed, active: list[Disturbance]) -> None:
        address, kubernetes = placed.address, self.cluster.kubernetes
        own = [one for one in active if address in one.victims]
        if placed.pod.node in self.cluster.removed:  # The Node of a machine that is shut down still exists.
            placed.is_held = True
        elif any(one.is_held or one.is_off for one in own):
            placed.is_held = True
            self._held.add(placed)
        elif placed in self._held and placed.pod.node in kubernetes.nodes:
            self._held.remove(placed)
            if address in self.world.hosts and self.world.hosts[address].is_off:
                kubernetes.reboot(placed)
            if not placed.is_gone:
                kubernetes.release(placed.pod.name)
        point = next((one.frozen_at for one in own if one.frozen_at), "")
        if point and address not in self._frozen and self.cluster.is_running(address):
            self._frozen.add(address)
            self.world.freeze(address, point)
        elif not point and address in self._frozen:
            self._frozen.remove(address)
            if self.cluster.is_running(address):
                self.world.thaw(address)

    def _enforce_operator(self, active: list[Disturbance]) -> None:
        has_no_leader = any(one.has_no_leader for one in active)
        is_api_down = any(one.api == "down" for one in active)
        for leader in self.cluster.operators:
            assert isinstance(leader, Leader)
            here = [one for one in active if leader.address in one.machines]
            if has_no_leader or leader.address in self.cluster.removed or any(one.is_off for one in here):
                leader.stop()
            if is_api_down or not self.world.are_linked(leader.address, CONTROL_PLANE):
                leader.has_api = False
            leader.can_write_status = not any(one.api for one in active)
            leader.outdated_status = next(
                (one.outdated_status for one in active if one.outdated_status), None
            )
        leader = self.cluster.operator
        if (leader.is_stopped or not leader.has_api) and not (has_no_leader or is_api_down):
            is_machine_lost = any(leader.address in one.machines for one in active)
            self.replace_leader(TAKEOVER_MS if is_machine_lost else 1)
