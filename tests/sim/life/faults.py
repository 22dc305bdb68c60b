"""The steps that cause faults of processes, machines and the operator. `steps.py` explains the arguments."""

from __future__ import annotations

from itertools import product
from typing import Any

from redoubt_operator.model.observation import HostNode
from tests.sim.kubernetes import Placed
from tests.sim.life.disturbances import Disturbance, Effect
from tests.sim.life.life import Life
from tests.sim.life.script import Step
from tests.sim.machines import CONTROL_PLANE, TAKEOVER_MS

# Faults of processes.


def kill(life: Life, step: Step, victim: Placed) -> None:
    """SIGKILL a member, its `shard` or `all` members. With `for`, the containers stay down that long.

    With `state=back-off`, the kubelet reports CrashLoopBackOff meanwhile.
    """
    pods = pods_in_scope(life, step, victim)
    disturbance = on_pods(Effect.PROCESS, pods, is_held="for" in step.arguments)
    begin(life, step, disturbance, step.number("for"))
    for placed in pods:
        life.cluster.kubernetes.kill(placed.pod.name)
        if step.word("state") == "back-off":
            life.cluster.kubernetes.back_off(placed)


def force_delete(life: Life, step: Step, victim: Placed) -> None:
    pods = pods_in_scope(life, step, victim)
    begin(life, step, on_pods(Effect.PROCESS, pods), 0)
    for placed in pods:
        life.cluster.kubernetes.delete(placed.pod.name, 0)


def freeze(life: Life, step: Step, victim: Placed) -> None:
    begin(life, step, on_pods(Effect.PROCESS, [victim], frozen_at=step.word("at", "idle")))


def lag(life: Life, step: Step, victim: Placed) -> None:
    """Halve the rate of the stream to one replica, or with `scope=shard` to every replica."""
    begin(life, step, on_pods(Effect.LAG, pods_in_scope(life, step, victim), is_lagging=True))


# Faults of machines.


def on_machines(
    life: Life, step: Step, victim: Placed, effect: Effect = Effect.MACHINE, **state: Any
) -> None:
    begin(life, step, Disturbance(effect, _machines(life, step, victim), **state))


def lose_packets(life: Life, step: Step, victim: Placed) -> None:
    on_machines(life, step, victim, loss_percent=step.number("percent", 30))


def drift(life: Life, step: Step, victim: Placed) -> None:
    if all(one.step.name != "switch-sites" for one in life.disturbances.history):  # See `switch_sites`.
        on_machines(life, step, victim, Effect.MILD, drift_percent=step.number("percent", 5))


def isolate(life: Life, step: Step, victim: Placed) -> None:
    """Cut machines off from all others and from the API server. `only=in` or `out` cuts one direction."""
    machines = _machines(life, step, victim)
    _cut(life, step, machines, {*life.cluster.zones, CONTROL_PLANE} - machines)


def cut_link(life: Life, step: Step, victim: Placed) -> None:
    """Cut machines off from one other machine: the `peer`th one that runs a member of the shard, or not."""
    machines = _machines(life, step, victim)
    partners = {one.pod.node for one in life.cluster.pods_of(victim.pod.shard or 0)}
    others = sorted(set(life.cluster.machines()) - machines, key=lambda one: (one not in partners, one))
    if others:
        _cut(life, step, machines, {others[step.number("peer") % len(others)]})


def blind_operator(life: Life, step: Step, victim: Placed) -> None:
    """Cut a member's machine off from the machine of the API server and the standby operator only."""
    _cut(life, step, _machines(life, step, victim), {CONTROL_PLANE})


def lose_node(life: Life, step: Step, victim: Placed, keeps_node: bool = False) -> None:
    """Remove a machine for good, and add an empty machine to its zone.

    With `keeps_node`, the machine is only shut down. Its Node is not ready, and its local volumes remain.
    """
    cluster, machine = life.cluster, victim.pod.node
    cluster.removed.add(machine)
    cluster.add_machine(cluster.zones[machine])
    begin(life, step, Disturbance(Effect.MACHINE, {machine}), 0)
    for placed in cluster.pods_on([machine]):
        if placed.address in life.world.hosts:
            cluster.kubernetes.lose_node(placed.pod.name)
        placed.is_held = True
        claim, _ = cluster.kubernetes.volumes.get(placed.pod.claim, (None, None))
        if claim is not None and claim.is_terminating and not keeps_node:
            life.world.discard(placed.disk)  # Kubernetes ends this Pod, and with it the deleted volume.
    if keeps_node:
        cluster.kubernetes.nodes[machine] = HostNode(machine, is_ready=False, zone=cluster.zones[machine])
        cluster.kubernetes.off_for_good.add(machine)
        return
    cluster.kubernetes.nodes.pop(machine, None)
    for claim, node in (cluster.kubernetes.pinned or {}).items():
        if node == machine:
            life.world.discard(cluster.kubernetes.volumes[claim][1])


def delete_claims(life: Life, step: Step) -> None:
    """Run `kubectl delete pvc --all --wait=false`. Each volume lasts as long as its Pod."""
    cluster, kubernetes = life.cluster, life.cluster.kubernetes
    cluster.has_deleted_claims = True
    life.disturbances.begin(step, Disturbance(Effect.PLANNED), 0)
    for placed in kubernetes.pods.values():
        if placed.pod.claim and (not cluster.is_running(placed.address) or placed.pod.is_terminating):
            life.world.discard(placed.disk)  # No server is left to rescue this volume.
    for name in list(kubernetes.volumes):
        kubernetes.delete_claim(name)
    if life.copies is not None:
        life.copies.excuse_normal_losses()  # The operator may delete a Pod before the next sample.


# Faults of the operator.


def on_operator(life: Life, step: Step, **state: Any) -> None:
    life.disturbances.begin(step, Disturbance(Effect.CONTROL, **state))


def outdate_status(life: Life, step: Step) -> None:
    on_operator(life, step, outdated_status=dict(life.cluster.kubernetes.status))


def replace_leader(life: Life, step: Step) -> None:
    """Kill the leader. The standby waits for the leader Lease to expire."""
    life.cluster.operator.stop()
    life.disturbances.replace_leader()
    life.disturbances.begin(step, Disturbance(Effect.CONTROL), TAKEOVER_MS)


def double_leader(life: Life, step: Step) -> None:
    """Start a new leader while the old one keeps running. The servers must refuse the old one."""
    if life.disturbances.is_operator_working():
        life.cluster.lead()
        life.disturbances.begin(step, Disturbance(Effect.CONTROL), 0)


def pause_leader(life: Life, step: Step) -> None:
    """Freeze the leader between its next plan and the actions, which it performs beside its successor."""
    life.cluster.operator.pause_before_next_write(TAKEOVER_MS + step.number("takes"))
    life.disturbances.replace_leader()
    life.disturbances.begin(step, Disturbance(Effect.CONTROL), TAKEOVER_MS)


def move_leader(life: Life, step: Step, victim: Placed) -> None:
    """Let an operator on a member's machine lead, as after a rolling update of the operator."""
    if life.disturbances.is_operator_working():
        life.cluster.operator.stop()
        life.cluster.leader_machine = victim.pod.node
        life.cluster.lead()
        life.disturbances.enforce()


def pods_in_scope(life: Life, step: Step, victim: Placed) -> list[Placed]:
    pods = [one for one in life.cluster.kubernetes.pods.values() if one.pod.node]
    by_scope = {"all": pods, "shard": [one for one in pods if one.pod.shard == victim.pod.shard]}
    return by_scope.get(step.word("scope"), [victim])


def _machines(life: Life, step: Step, victim: Placed) -> set[str]:
    if step.word("scope") == "all":
        return set(life.cluster.machines())
    return life.cluster.domain_of(victim.pod.node) if step.word("scope") == "zone" else {victim.pod.node}


def on_pods(effect: Effect, pods: list[Placed], **state: Any) -> Disturbance:
    return Disturbance(effect, {one.pod.node for one in pods}, {one.address for one in pods}, **state)


def _cut(life: Life, step: Step, machines: set[str], others: set[str]) -> None:
    cuts = set(product(machines, others)) if step.word("only") != "in" else set()
    cuts |= set(product(others, machines)) if step.word("only") != "out" else set()
    begin(life, step, Disturbance(Effect.MACHINE, machines, cuts=cuts))


def begin(life: Life, step: Step, disturbance: Disturbance, duration_ms: int | None = None) -> Disturbance:
    cluster = life.cluster
    is_replicated = life.layout.topology == "Replicated"
    voters = (
        cluster.addresses() if is_replicated else [cluster.master_of(one) for one in range(cluster.shards)]
    )
    outside = {one.address for one in cluster.pods_on(set(cluster.zones) - disturbance.machines)}
    is_total = step.name not in ("cut-link", "blind-operator", "lose-packets")
    disturbance.has_majority_outside = is_total and 2 * len(outside.intersection(voters)) > len(voters)
    pods = cluster.kubernetes.pods.values()
    masters = {cluster.master_of(shard) for shard in range(len(cluster.members))}
    disturbance.masters = {one.address: one.pod.node for one in pods if one.address in masters}
    disturbance.hits_master = any(map(cluster.is_serving_master, disturbance.victims))
    if disturbance.effect in (Effect.PROCESS, Effect.MACHINE):
        ending = (one for one in cluster.kubernetes.pods.values() if one.pod.is_terminating)
        disturbance.leaving = {one.address for one in ending if one.pod.role_label == "replica"}
    return life.disturbances.begin(step, disturbance, duration_ms)
