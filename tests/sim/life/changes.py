"""The steps that change the spec or the namespace, for the runs with `changes=on`.

A step of `edit` names fields of `Layout`. An edit that the API server would reject does nothing.
`verdicts.py` judges what the status then reports.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import Final

from redoubt_operator.model.names import ANNOTATION_PAUSED
from testbed.simulator.world import NotInTime
from tests.sim.kubernetes import GRACE_MS
from tests.sim.life.cluster import Cluster
from tests.sim.life.disturbances import NEVER, Disturbance, Effect
from tests.sim.life.layout import AMPLE_MEMORY, AMPLE_SIZE, TINY_MEMORY, TINY_SIZE, Layout
from tests.sim.life.life import SAMPLE_MS, Life
from tests.sim.life.not_ready import mark_not_ready
from tests.sim.life.script import Step, Violation
from tests.sim.life.standby import PRIMARY, STANDBY
from tests.sim.life.verdicts import IN_PROGRESS

# An update waits 35 s for a full quota, and then replaces up to twelve members.
VERDICT_MS_MAX: Final = 120_000
# A fault or an outage can delay the verdict for as long as it lasts.
DISTURBED_WAIT_MS: Final = 5_000
SCALE_IN_MS_MAX: Final = 20_000  # Two scrapes, and a small migration.


def edit(life: Life, step: Step) -> None:
    before = life.cluster.wanted
    if _apply(life, step, replace(before, **step.arguments)):
        life.earlier_layouts.append(before)


def restart(life: Life, step: Step) -> None:
    """Change the Pod template."""
    edit(life, Step(step.name, {"template": life.cluster.wanted.template + 1}))


def revert(life: Life, step: Step) -> None:
    """Undo the latest edit, as `helm rollback` does."""
    if life.earlier_layouts and _apply(life, step, life.earlier_layouts[-1]):
        life.earlier_layouts.pop()


def limit_range(life: Life, step: Step) -> None:
    """Give new Pods without a limit this `memory`."""
    policy = Disturbance(Effect.PLANNED, is_change=True, default_memory=step.word("memory"))
    life.disturbances.begin(step, policy)


def quota(life: Life, step: Step) -> None:
    """Leave `room` for this many more Pods."""
    pods_max = max(1, len(life.cluster.kubernetes.pods) + step.number("room"))
    life.disturbances.begin(step, Disturbance(Effect.PLANNED, is_change=True, pods_max=pods_max))


def pause(life: Life, step: Step) -> None:
    """Pause reconciliation, as `kubectl redoubt pause` does."""

    def annotate() -> None:
        life.cluster.annotate(ANNOTATION_PAUSED, str(bool(_pauses(life))).lower())

    life.disturbances.begin(step, Disturbance(Effect.CONTROL, on_end=annotate))
    annotate()


def recreate(life: Life, step: Step) -> None:
    """Delete the resource, and create it again on its volumes, with the fields of this step.

    With `cascade=background`, the creation does not wait for the end of the Pods.
    The status ends with the resource, so a person first waits until it reports no fault and no loss.
    """
    cluster = life.cluster
    has_report = cluster.holds("DataLost") or cluster.holds("CopiesKept")
    is_retained = cluster.layout.can_hibernate and cluster.layout.reclaim != "Delete"
    if life.verdicts.faults() not in ([], _pauses(life)) or has_report or not is_retained:
        return
    if any(one.reclaim == "Delete" for one in cluster.layouts) and not _is_spec_applied(life):
        return
    _check_retained(cluster)
    pods = cluster.kubernetes.pods.values()
    machines, victims = {one.pod.node for one in pods}, {one.address for one in pods}
    closure = life.disturbances.begin(step, Disturbance(Effect.CLOSED, machines, victims))
    cluster.delete()
    if step.word("cascade") != "background":
        life.world.run_until(lambda: not cluster.kubernetes.pods, GRACE_MS + SAMPLE_MS, "the Pods are gone")
    life.audit.forget_observations()
    cluster.recreate()
    for one in (closure, *_pauses(life)):  # The annotation has ended with the resource.
        life.disturbances.end(one)
    edit(life, step.without("cascade"))


def calm_down(life: Life, step: Step) -> None:
    """Delete the ballast, and shorten the autoscaler's window for a time, so that the cluster shrinks."""
    cluster = life.cluster

    def set_window(window: str) -> None:
        cluster.edit(autoscaling={**cluster.manifest["autoscaling"], "scaleDownDelay": window})

    life.capacity.delete_ballast()
    life.disturbances.begin(step, Disturbance(Effect.PLANNED, on_end=lambda: set_window("24h")))
    set_window("2s")


def switch_sites(life: Life, step: Step) -> None:
    """Make the standby the primary site for a time. The failback may interrupt the switchover."""
    standby = life.standby
    assert standby is not None
    # A drift leaves the clocks apart for good, and a switchover needs clocks that agree within a second.
    if standby.primary == PRIMARY and not any(one.drift_percent for one in life.disturbances.history):
        life.disturbances.begin(step, Disturbance(Effect.CLOSED, on_end=lambda: standby.choose(PRIMARY)))
        standby.choose(STANDBY)


def await_verdict(life: Life, step: Step) -> None:
    """Wait as `helm upgrade --wait` does, and print the verdict."""
    verdicts, began_ms = life.verdicts, life.world.now_ms
    while verdicts.verdict() == IN_PROGRESS:
        waited_ms = life.world.now_ms - began_ms
        if waited_ms >= DISTURBED_WAIT_MS and not verdicts.must_decide():
            break
        if waited_ms >= VERDICT_MS_MAX:
            raise Violation("verdict", f"the change neither finishes nor fails: {life.cluster.describe()}")
        life.run(SAMPLE_MS)
    verdicts.check()
    life.output.append(verdicts.summary())


def await_scale_in(life: Life, step: Step) -> None:
    """Wait until the last shard has given its slots away, and is not removed yet."""
    cluster, last = life.cluster, len(life.cluster.members) - 1

    def is_drained() -> bool:
        master = len(cluster.members) > last and cluster.master_of(last)
        return not master or not cluster.cluster(master).topology.myself.slots

    with suppress(NotInTime):
        life.world.run_until(is_drained, SCALE_IN_MS_MAX if last else 0)


def await_growth(life: Life, step: Step) -> None:
    """Check that the autoscaler answers memory pressure although one machine is still powered off."""
    cluster, end_ms = life.cluster, life.world.now_ms + VERDICT_MS_MAX
    # After an earlier fault that has not settled, the lost machine may have had a shard's only current copy.
    faults = [one for one in life.disturbances.unsettled() if one.effect is not Effect.PLANNED]
    is_one_machine = [(one.is_off, len(one.machines), one.ended_ms) for one in faults] == [(True, 1, NEVER)]
    is_plain = len(cluster.layouts) == 1 and cluster.replicas and cluster.layout.durability == "asynchronous"
    has_quota = any(one.pods_max for one in life.disturbances.active())
    if has_quota or not (is_one_machine and is_plain):
        return
    mark_not_ready(life, step)
    while faults[0].ended_ms == NEVER and (pressure := life.capacity.unanswered_pressure()):
        if life.world.now_ms >= end_ms:
            raise Violation("autoscaling", f"{pressure}, but the cluster does not grow: {cluster.describe()}")
        life.run(SAMPLE_MS)


def correct_mistakes(life: Life) -> None:
    """Let a person withdraw the values that are too small, or else raise them."""
    step, cluster = Step("revert"), life.cluster
    if cluster.wanted.memory == TINY_MEMORY:
        _apply(life, step, replace(cluster.wanted, memory=AMPLE_MEMORY))
    if cluster.wanted.size == TINY_SIZE:
        corrected = replace(cluster.wanted, size=AMPLE_SIZE)
        if not _apply(life, step, replace(corrected, volumes="none")):
            _apply(life, step, corrected)


def _pauses(life: Life) -> list[Disturbance]:
    return [one for one in life.disturbances.active() if one.step.name == "pause"]


def _is_spec_applied(life: Life) -> bool:
    """The manual asks to wait for Current. A paused cluster shows only its observed generation."""
    cluster = life.cluster
    is_observed = cluster.kubernetes.status.get("observedGeneration") == cluster.meta.generation
    return life.verdicts.is_done() or (is_observed and cluster.holds("Paused"))


def _check_retained(cluster: Cluster) -> None:
    """The garbage collector deletes each object that the resource owns."""
    claims = [one for one, _ in cluster.kubernetes.volumes.values() if not one.is_retired]
    owned = [f"claim {one.name}" for one in claims if one.owner_uid and not one.is_terminating]
    if cluster.kubernetes.passwords is not None and cluster.kubernetes.passwords.owner_uid:
        owned.append("the Secret with the password")
    if owned:
        raise Violation("retention", f"the deletion takes {owned[0]} with it, although the spec retains it")


def _apply(life: Life, step: Step, layout: Layout) -> bool:
    if layout == life.cluster.wanted or not life.cluster.change(layout):
        return False
    life.disturbances.begin(step, Disturbance(Effect.PLANNED, is_change=True), 0)
    return True
