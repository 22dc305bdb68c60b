"""The table of steps. To add a fault or an operation, write its function and add a row to `KINDS`.

A function changes the cluster at once, or starts a `Disturbance`. No time passes in it, except in the steps
that wait or that write many keys.
Most steps take these arguments:

- `on` and `shard` name a member, as in `Life.victim`.
- `scope=zone` widens a fault from the member's machine to its zone.
- `in` names a site, as in `Group.site`.
- `for` ends a fault. Without `for`, the fault lasts until `repair`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import permutations
from typing import Final

from redoubt_operator.model.names import ANNOTATION_SWITCHOVER
from testbed.simulator.timed import POINTS
from testbed.simulator.world import NotInTime
from tests.sim.kubernetes import GRACE_MS, Placed
from tests.sim.life import changes, faults, orders, site_steps
from tests.sim.life.clients import Connection
from tests.sim.life.disturbances import NEVER, STANDBY, Disturbance, Effect
from tests.sim.life.faults import begin, on_pods, pods_in_scope
from tests.sim.life.layout import AMPLE_MEMORY, AMPLE_SIZE, TINY_MEMORY, TINY_SIZE, Layout
from tests.sim.life.life import Life
from tests.sim.life.migration import RESTART_MS
from tests.sim.life.model import SHAPES
from tests.sim.life.namespace import STORE
from tests.sim.life.not_ready import mark_not_ready
from tests.sim.life.scattered import KEYS
from tests.sim.life.script import Step
from tests.sim.machines import CONTROL_PLANE
from tests.sim.operator_model import META

EVICT_EVERY_MS: Final = 1_000
# The attempts of a slow write. redis-py repeats a command after a closed connection.
ATTEMPTS_MAX: Final = 3
# `observe` looks at the acknowledgments of this last period.
OBSERVED_MS: Final = 2_000
WAKE_POLL_MS: Final = 100
SWITCH_WAIT_MS: Final = 6_000
# The operator has scraped every member and has acted within this time.
SCRAPE_MS: Final = 11_000
NEED_OPEN_CLUSTER: Final = ("keys", "fill", "slow-write", "slow-command", "recreate", "await")
# These steps can destroy a copy without the exit of a process.
DESTRUCTIVE: Final = (
    *("power-off", "black-out", "lose-node", "shut-down-node"),
    *("force-delete", "delete-pod", "delete-claims"),
)


# Planned operations.


def switch_over(life: Life, step: Step, victim: Placed) -> None:
    """Ask the shard's master to hand over to a member. With `scope=all`, gather all masters in its domain.

    With `by=annotation`, ask the operator instead.
    """
    cluster = life.cluster
    targets = cluster.pods_on(cluster.domain_of(victim.pod.node)) if step.word("scope") == "all" else [victim]
    begin(life, step, Disturbance(Effect.PLANNED), 0)
    if step.word("by") == "annotation":
        cluster.annotate(ANNOTATION_SWITCHOVER, f"{victim.pod.shard}/{victim.pod.name} {life.world.now_ms}")
        return
    for target in {one.pod.shard or 0: one for one in targets}.values():
        master = cluster.master_of(target.pod.shard or 0)
        connection = life.clients.connect(master)
        if connection is not None and master != target.address and cluster.is_running(target.address):
            order = [b"REDOUBT", b"HANDOVER", cluster.node_id(target.address).encode()]
            connection.send(
                [[b"REDOUBT", b"RESERVE"], order], partial(lambda used, _: used.close(), connection)
            )


def delete_pod(life: Life, step: Step, victim: Placed) -> None:
    pods = pods_in_scope(life, step, victim)
    begin(life, step, on_pods(Effect.PLANNED if len(pods) == 1 else Effect.PROCESS, pods), 0)
    for placed in pods:
        life.cluster.kubernetes.delete(placed.pod.name, GRACE_MS)


def drain(life: Life, step: Step, victim: Placed) -> None:
    """Cordon a machine, and evict its Pods as their PodDisruptionBudgets allow."""
    cluster, machine = life.cluster, victim.pod.node
    pods = cluster.pods_on([machine])
    disturbance = begin(life, step, on_pods(Effect.PLANNED, pods, is_cordoned=True))

    def evict() -> None:
        if disturbance.ended_ms != NEVER:
            return
        life.world.after(EVICT_EVERY_MS, evict)
        is_api_up = not any(one.api for one in life.disturbances.active())
        for placed in pods:
            if is_api_up and not placed.is_gone and _may_evict(life, placed):
                cluster.kubernetes.delete(placed.pod.name)

    evict()


def save(life: Life, step: Step, victim: Placed) -> None:
    """Reach a save point on a member."""
    command = {"rdb": b"BGSAVE", "aof": b"BGREWRITEAOF"}.get(life.cluster.wanted.persistence)
    if command and (connection := life.clients.connect(victim.address)):
        connection.send([[command]], lambda _: connection.close())


def scale(life: Life, step: Step) -> None:
    assert life.layout.reshards, "The step `scale` needs `cluster resharding=on`."
    life.disturbances.begin(step, Disturbance(Effect.PLANNED), 0)
    life.cluster.edit(shards=step.number("shards"))  # The Replicated topology rejects more than one.
    if life.standby is not None:
        life.standby.site.edit(shards=step.number("shards"))


def scale_site(life: Life, step: Step) -> None:
    """Change the shards of only the `primary` or the `standby` site."""
    life.disturbances.begin(step, Disturbance(Effect.PLANNED), 0)
    site = life.cluster if step.word("site") == "primary" else life.standby.site
    site.edit(shards=step.number("shards"))


def cut_sites(life: Life, step: Step) -> None:
    cuts = {pair for one in life.cluster.zones for pair in ((one, STANDBY), (STANDBY, one))}
    life.disturbances.begin(step, Disturbance(Effect.MILD, cuts=cuts))


def hibernate(life: Life, step: Step) -> None:
    """Set spec.hibernate for a time."""
    if not life.cluster.wanted.can_hibernate:
        return
    pods = list(life.cluster.kubernetes.pods.values())
    disturbance = begin(life, step, on_pods(Effect.HIBERNATION, pods))
    life.cluster.edit(hibernate=True)

    def wake() -> None:
        if disturbance.ended_ms == NEVER:
            life.world.after(WAKE_POLL_MS, wake)
        elif not any(one.effect is Effect.HIBERNATION for one in life.disturbances.active()):
            life.cluster.edit(hibernate=False)

    wake()


# Backups.


def back_up(life: Life, step: Step) -> None:
    """Let the schedule fire."""
    life.backups.namespace.make_backup_due()


def restore(life: Life, step: Step) -> None:
    """Restore the newest or the `oldest` backup into a cluster with `shards`, if there is a backup.

    With `as=copy`, the new cluster runs beside the original. Otherwise the new cluster takes the name and the
    schedule of the original, which keeps running for the other checks.
    With `claim=wrong` the restore fails, and with `takes` its Pod starts late.
    """
    if backups := life.backups.restorable():
        backup = backups[0 if step.word("backup") == "oldest" else -1]
        name, claim = step.word("as", META.name), step.word("claim", STORE)
        life.backups.restore(name, backup, step.number("shards", 1), claim, step.number("takes"))


def evict_jobs(life: Life, step: Step) -> None:
    life.backups.evict_jobs()


def lose_job_node(life: Life, step: Step) -> None:
    """Let the next job Pod lose its node `at` its `start`, or at its `end` before the kubelet reports."""
    life.backups.next_node_loss = step.word("at", "start")


# Migrations.


def stop_migration(life: Life, step: Step) -> None:
    """Delete the migration Pod, whose process gets a `signal`.

    The next Pod can `start` late, and a person can delete the `marker` key meanwhile.
    """
    if step.word("marker") == "deleted":
        life.world.after(RESTART_MS, life.migration.delete_marker)
    if step.word("start") == "late":
        life.migration.delay_next_pod()
    life.migration.delete_pod(is_graceful=step.word("signal") == "term")


def kill_cutover(life: Life, step: Step) -> None:
    """Run a cutover, and kill the migration Pod `after` this many milliseconds of a closed source."""
    life.migration.kill_cutover(step.number("after"))


def promote_source(life: Life, step: Step) -> None:
    """Promote a replica of the source. Its master keeps its role until the link between them is back."""
    cut = Disturbance(Effect.MILD, cuts=set(permutations(life.migration.source.members[0])))
    life.migration.promote_source(lambda: life.disturbances.begin(step, cut))


def cut_source(life: Life, step: Step) -> None:
    cuts = {pair for one in life.migration.source.addresses() for pair in permutations((one, CONTROL_PLANE))}
    life.disturbances.begin(step, Disturbance(Effect.MILD, cuts=cuts))


# The workload.


def change_keys(life: Life, step: Step) -> None:
    """`set` or `delete` the scattered keys, or with `every=2` half of them, and make the change durable."""
    value = b"%d" % life.world.now_ms if step.word("do") == "set" else None
    life.scattered.change(KEYS[:: step.number("every", 1)], value)


def fill(life: Life, step: Step) -> None:
    """Fill each master to `percent` of its maxmemory. The autoscaler may then change the cluster."""
    life.disturbances.begin(step, Disturbance(Effect.PLANNED), SCRAPE_MS)
    life.capacity.fill(step.number("percent"))


def slow_write(life: Life, step: Step, victim: Placed) -> None:
    """Send one write that `takes` time, and repeat it after a closed connection."""
    journal, form = life.clients.journals[victim.pod.shard or 0], step.word("form", "script")
    write, takes_ms = journal.new_write(SHAPES[0]), step.number("takes")
    # The replicas need the same time again.
    begin(life, step, on_pods(Effect.LOAD, life.cluster.pods_of(journal.shard)), 2 * takes_ms)

    def finish(connection: Connection, _: bool) -> None:
        if connection.end.is_closed and write.attempts < ATTEMPTS_MAX and life.clients.mode != "idle":
            attempt(life.cluster.master_of(journal.shard))
        connection.close()

    def attempt(address: str) -> None:
        if (connection := life.clients.connect(address)) is None:
            write.is_refused = not write.attempts
            return
        if write.attempts:
            begin(life, step, on_pods(Effect.LOAD, life.cluster.pods_of(journal.shard)), 2 * takes_ms)
        connection.needs_library = True
        life.clients.submit(connection, journal, write, form, partial(finish, connection), takes_ms)

    attempt(victim.address)


def workload(life: Life, step: Step) -> None:
    """Set the clients' `mode` and `forms`. With `shard`, the other shards are idle."""
    life.clients.set_workload(step.word("mode", "busy"), step.word("forms", "plain").split(","))
    life.clients.only_shard = step.number("shard") if "shard" in step.arguments else None


# The course of a run.


def wait(life: Life, step: Step) -> None:
    life.run(step.number("for"))


def await_switch(life: Life, step: Step) -> None:
    """Wait for the few milliseconds in which a slot or a site changes its writer, and then `for` longer."""

    def is_switching() -> bool:
        states = [one.node.state for one in life.world.turned.values() if one.node is not None]
        sites = [one.sites.site for one in states if one.config.site_name]
        is_moving = any(one.cluster.migrations.is_source_switching() for one in states)
        return is_moving or any(one.is_handing_over() for one in sites)

    with suppress(NotInTime):
        life.world.run_until(is_switching, SWITCH_WAIT_MS)
        life.world.run(step.number("for"))


def repair(life: Life, step: Step) -> None:
    """End every fault, or only the steps with the name in `only`."""
    for one in life.disturbances.active():
        if one.effect is not Effect.LOAD and step.word("only", one.step.name) == one.step.name:
            life.disturbances.end(one)


def observe(life: Life, step: Step) -> None:
    """Print who acknowledges writes, and what the status reports."""
    since_ms = life.world.now_ms - OBSERVED_MS
    for journal, first in zip(life.clients.journals, life.first_masters, strict=True):
        if step.number("shard", journal.shard) != journal.shard:
            continue
        recent = [one for one in journal.acknowledged if one.acknowledged_ms > since_ms]
        members = sorted({"the first master" if one.member == first else "a new master" for one in recent})
        line = f"shard {journal.shard}: {' and '.join(members) or 'no member'} acknowledges writes"
        if recent and life.layout.topology == "Replicated" and not any(one.is_via_service for one in recent):
            line += ", but not through the Service"
        if line not in life.output:  # A shard that reshards has several journals.
            life.output.append(line)
    for name in filter(None, step.word("conditions").split(",")):
        condition = life.cluster.condition(name)
        life.output.append(f"{name}: {condition['status']} ({condition['reason']})")
    if step.word("blockers"):
        reasons = sorted({one["reason"] for one in life.cluster.blockers()})
        life.output.append(f"blockers: {', '.join(reasons) or 'none'}")


def _may_evict(life: Life, placed: Placed) -> bool:
    budget = life.cluster.kubernetes.objects.get(("PodDisruptionBudget", f"demo-{placed.pod.shard}"))
    others = [one for one in life.cluster.pods_of(placed.pod.shard or 0) if one is not placed]
    return budget is None or sum(map(life.cluster.is_ready, others)) >= budget["spec"]["minAvailable"]


def _has_schedule(layout: Layout) -> bool:
    return layout.backups > 0


def _has_standby(layout: Layout) -> bool:
    return layout.standby > 0


def _is_autoscaled(layout: Layout) -> bool:
    return layout.autoscaling != "off"


def _may_change(layout: Layout) -> bool:
    return layout.may_change


def _may_weaken(layout: Layout) -> bool:
    """The checks of a standby site and of the copies need a cluster that keeps its files and its topology."""
    return layout.may_change and not layout.standby and layout.copies == "off"


def _may_lose_replicas(layout: Layout) -> bool:
    return layout.may_change and not layout.standby


def _has_administrator(layout: Layout) -> bool:
    return layout.administrator == "on"


def _has_sites(layout: Layout) -> bool:
    return layout.sites > 0


def _has_switches(layout: Layout) -> bool:
    return _has_administrator(layout) or _has_sites(layout)


def _is_audited(layout: Layout) -> bool:
    return layout.copies == "on"


def _has_own_size(layout: Layout) -> bool:
    return layout.may_change and layout.autoscaling == "off" and layout.copies == "off" and not layout.source


def _may_resize(layout: Layout) -> bool:
    return _has_own_size(layout) or (layout.copies == "on" and layout.policy != "")


def _has_source(layout: Layout) -> bool:
    return layout.source > 0


def _is_reinstalled(layout: Layout) -> bool:
    return layout.reinstalls == "on"


# The table.

Choices = Mapping[str, Sequence[str | int | None]]


@dataclass(frozen=True, slots=True)
class Kind:
    """One kind of step. A seed draws each argument from its `choices`, where None leaves the argument out."""

    run: Callable[..., None]
    choices: Choices = field(default_factory=dict)
    weight: int = 1  # A seed never draws a kind with the weight 0.
    is_fault: bool = True
    # The time in which the cluster reacts fully. A seed often waits this long before its next step.
    reaction_ms: int = 8_000
    applies: Callable[[Layout], bool] = lambda layout: True

    @property
    def has_victim(self) -> bool:
        return "on" in self.choices


def _change(
    run: Callable[..., None], choices: Choices, applies: Callable[[Layout], bool] = _may_change
) -> Kind:
    return Kind(run, choices, 0, False, applies=applies)


ON: Final[Choices] = {"on": ("master", "master", "master", "replica", "replica", "replica2")}
LASTING: Final[Choices] = {"for": (None, None, None, None, 500, 2_000, 5_000, 9_000, 20_000)}
MACHINES: Final[Choices] = {**ON, "scope": (None, None, "zone"), **LASTING}
PODS: Final[Choices] = {**ON, "scope": (None, None, None, None, "shard", "all")}
DIRECTION: Final[Choices] = {"only": (None, None, None, "in", "out")}
RESTORES: Final[Choices] = {
    "backup": (None, "oldest"),
    "as": (None, None, "copy"),
    "shards": (None, 2),
    "claim": (None, None, "wrong"),
    "takes": (None, 12_000),
}

ANY: Final[Choices] = {"on": ("master", "replica", "replica", "replica2", "replica2")}
MISTAKES: Final[Choices] = {
    **ANY,
    "scope": (None, "shard"),
    "replicas": (None, None, None, 1),
    "others": (None, "default"),
    "live": (None, "yes", "yes"),
}
# Without `in`, these steps apply to all sites.
SHARED: Final = ("workload", "repair", "scale")
MODES: Final = ("none", "rdb", "rdb", "aof", "aof")
STORAGE: Final[Choices] = {
    "volumes": ("network",),
    "size": (TINY_SIZE, TINY_SIZE, AMPLE_SIZE, "2Gi"),
    "storageclass": (None, None, "fast"),
}
RECREATIONS: Final[Choices] = {"persistence": (None, "rdb", "aof", "aof"), "cascade": (None, "background")}
DURABILITIES: Final = ("asynchronous", "asynchronous", "synchronous", "synchronous", "degrade", "fsync")

KINDS: Final[dict[str, Kind]] = {
    "kill": Kind(faults.kill, {**PODS, "for": (None, None, 1_500, 4_000, 9_000)}, 7),
    "force-delete": Kind(faults.force_delete, PODS),
    "freeze": Kind(
        faults.freeze, {**ON, "at": ("idle", *POINTS), "for": (1_000, 2_500, 5_000, 9_000, None)}, 5
    ),
    "power-off": Kind(partial(faults.on_machines, is_off=True), MACHINES, 7),
    "lose-node": Kind(faults.lose_node, ON),
    "isolate": Kind(faults.isolate, {**MACHINES, **DIRECTION}, 7),
    "cut-link": Kind(faults.cut_link, {**MACHINES, **DIRECTION, "peer": (None, None, 1, 2)}, 2),
    "blind-operator": Kind(faults.blind_operator, MACHINES),
    "lose-packets": Kind(faults.lose_packets, {**ON, "percent": (10, 30, 30), **LASTING}, reaction_ms=22_000),
    "stop-proxy": Kind(partial(faults.on_machines, has_no_proxy=True), {**ON, **LASTING}, 2),
    "lag": Kind(
        faults.lag,
        {"on": ("replica",), "scope": (None, "shard", "shard"), "for": (None, None, 20_000)},
        2,
        reaction_ms=30_000,
        applies=lambda layout: layout.replicas > 0,
    ),
    "slow-disk": Kind(
        partial(faults.on_machines, effect=Effect.MILD, disk="slow"),
        {**ON, "for": (None, 25_000)},
        5,
        reaction_ms=22_000,
        applies=lambda layout: layout.persistence == "aof",
    ),
    "stall-disk": Kind(partial(faults.on_machines, disk="stalled"), MACHINES, 2),
    # A drift leaves the clocks apart for good, and sites need clocks that agree within a second.
    "drift": Kind(faults.drift, {**ON, "percent": (-5, 5)}, applies=lambda layout: not layout.sites),
    "stop-operator": Kind(partial(faults.on_operator, has_no_leader=True), LASTING, 2),
    "stop-api": Kind(partial(faults.on_operator, api="down"), LASTING),
    "refuse-api-writes": Kind(partial(faults.on_operator, api="read-only"), LASTING),
    "outdate-status": Kind(faults.outdate_status, LASTING),
    "replace-leader": Kind(faults.replace_leader),
    "pause-leader": Kind(faults.pause_leader, {"takes": (500, 3_000, 6_000)}),
    "move-leader": Kind(faults.move_leader, ON, is_fault=False),
    "switch-over": Kind(switch_over, {"on": ("replica", "same"), "scope": (None, "all")}, 2, is_fault=False),
    "delete-pod": Kind(delete_pod, PODS, 2, is_fault=False),
    "drain": Kind(drain, {**ON, "for": (5_000, 20_000)}, is_fault=False),
    "save": Kind(save, ON, is_fault=False),
    "slow-write": Kind(
        slow_write,
        {"on": ("master",), "form": ("script", "function", "transaction"), "takes": (600, 3_000, 8_000)},
        3,
        is_fault=False,
    ),
    "slow-command": Kind(
        slow_write, {"on": ("master",), "form": ("plain",), "takes": (800,)}, is_fault=False
    ),
    "double-leader": Kind(faults.double_leader),
    "repair": Kind(repair, weight=2, is_fault=False),
    # Only the seeds that reshard draw the kinds from here to `workload`.
    "scale": Kind(scale, {"shards": (1, 2, 2, 3, 3, 4)}, 0, is_fault=False),
    "hibernate": Kind(
        hibernate, {"for": (1_000, 4_000, 4_000)}, 0, False, applies=lambda layout: layout.can_hibernate
    ),
    "keys": Kind(
        change_keys,
        {"do": ("delete", "delete", "set"), "every": (None, 2)},
        0,
        False,
        applies=lambda layout: not layout.sites,
    ),
    "fill": Kind(fill, {"percent": (55, 55, 88, 88)}, 0, False, applies=_is_autoscaled),
    "back-up": Kind(back_up, {}, 0, False, applies=_has_schedule),
    "restore": Kind(restore, RESTORES, 0, False, applies=_has_schedule),
    "evict-jobs": Kind(evict_jobs, {}, 0, False, applies=_has_schedule),
    "scale-site": Kind(
        scale_site, {"site": ("primary", "standby"), "shards": (1, 2, 3)}, 0, False, applies=_has_standby
    ),
    "cut-sites": Kind(cut_sites, {"for": (2_000, 9_000, 20_000)}, 0, applies=_has_standby),
    # Only the seeds with `changes=on` draw the kinds from here to `workload`.
    "set-persistence": _change(changes.edit, {"persistence": MODES}, _may_weaken),
    "set-storage": _change(changes.edit, STORAGE, _has_own_size),
    "set-topology": _change(changes.edit, {"topology": ("Cluster", "Replicated")}, _may_weaken),
    "set-durability": _change(changes.edit, {"durability": DURABILITIES}, _may_weaken),
    "set-replicas": _change(changes.edit, {"replicas": (0, 1, 1, 2)}, _may_lose_replicas),
    "set-memory": _change(changes.edit, {"memory": (TINY_MEMORY, "128Mi", "512Mi", "none")}, _may_resize),
    "restart": _change(changes.restart, {}),
    "revert": _change(changes.revert, {}),
    "recreate": _change(changes.recreate, RECREATIONS, _may_weaken),
    "limit-range": _change(
        changes.limit_range,
        {"memory": (TINY_MEMORY, TINY_MEMORY, AMPLE_MEMORY), "for": (None, None, 20_000)},
        _has_own_size,
    ),
    "quota": _change(changes.quota, {"room": (0, 0, 1), "for": (None, None, 20_000)}),
    "calm-down": _change(changes.calm_down, {"for": (15_000, 25_000)}, _is_autoscaled),
    "switch-sites": _change(changes.switch_sites, {"for": (1_000, 6_000, 12_000)}, _has_standby),
    # Only the seeds from 4,000,000 draw the kinds from here to `pause`.
    "promote": _change(
        orders.promote, {**ANY, "by": (None, None, "vote", "forced-vote")}, _has_administrator
    ),
    "misconfigure": _change(orders.misconfigure, MISTAKES, _has_administrator),
    "unmanage": _change(orders.unmanage, {}, _has_administrator),
    "evict": _change(orders.evict, {}, lambda layout: layout.volatile == "on"),
    "await-switch": _change(await_switch, {"for": (0, 2, 5, 9)}, _has_switches),
    "black-out": Kind(
        partial(faults.on_machines, is_off=True),
        {"on": ("master",), "scope": ("all",), "for": (10, 500, 2_000)},
        0,
        applies=_has_administrator,
    ),
    "shut-down-node": Kind(partial(faults.lose_node, keeps_node=True), ON, 0, applies=_is_audited),
    "delete-claims": Kind(faults.delete_claims, {}, 0, applies=lambda layout: layout.reclaim != ""),
    "flood": _change(site_steps.flood, {}, _is_audited),
    "cut-site": Kind(
        site_steps.cut_site,
        {"on": ("master",), "scope": (None, None, "member"), **LASTING},
        0,
        applies=_has_sites,
    ),
    "delay-sites": _change(site_steps.delay_sites, {"ms": (1, 40, 150)}, _has_sites),
    "name-primary": _change(site_steps.name_primary, {"takes": (None, 400, 3_000)}, _has_sites),
    "force-promotion": _change(site_steps.force_promotion, {}, _has_sites),
    "cut-over": _change(lambda life, _: life.migration.cut_over(), {}, _has_source),
    "stop-migration": _change(stop_migration, {"signal": ("term", "kill")}, _has_source),
    "kill-cutover": _change(kill_cutover, {"after": (0, 2, 5, 10, 15, 20, 30)}, _has_source),
    "promote-source": _change(promote_source, {"for": (4_000, 9_000, 20_000)}, _has_source),
    "cut-source": _change(cut_source, {"for": (500, 4_000, 9_000)}, _has_source),
    "switch-source": _change(lambda life, _: life.migration.switch_source(), {}, _has_source),
    "kill-source": _change(lambda life, _: life.migration.kill_source(), {}, _has_source),
    # Only the seeds from 5,000,000 draw the kinds from here to `await`.
    "pause": _change(changes.pause, {"for": (None, 4_000, 9_000, 20_000)}, _is_reinstalled),
    "set-reclaim": _change(changes.edit, {"reclaim": ("Retain", "Retain", "Delete")}, _is_reinstalled),
    "lose-job-node": _change(
        lose_job_node, {"at": (None, "end")}, lambda layout: _is_reinstalled(layout) and _has_schedule(layout)
    ),
    "await-scale-in": _change(changes.await_scale_in, {}, _is_autoscaled),
    "await-growth": _change(changes.await_growth, {}, _is_autoscaled),
    "mark-not-ready": Kind(mark_not_ready, weight=0, is_fault=False),
    "await": Kind(changes.await_verdict, weight=0, is_fault=False),
    "workload": Kind(workload, weight=0, is_fault=False),
    "wait": Kind(wait, weight=0, is_fault=False),
    "observe": Kind(observe, weight=0, is_fault=False),
}


def perform(life: Life, step: Step) -> None:
    """Run one step. A step whose victim does not exist does nothing."""
    sites = [life]
    if life.group is not None and (step.word("in") or step.name in SHARED):
        sites = [life.group.site(step.word("in"))] if step.word("in") else life.group.sites
    for site in sites:
        site.output = life.output
        _perform_at(site, step.without("in"))


def _perform_at(life: Life, step: Step) -> None:
    kind = KINDS[step.name]
    if life.is_migrating and step.name in NEED_OPEN_CLUSTER:
        return
    life.clients.follow_slots()
    life.audit.sample()
    with life.copies.excused() if life.copies is not None and kind.is_fault else nullcontext():
        if not kind.has_victim:
            kind.run(life, step)
        elif victim := life.victim(step):
            kind.run(life, step, victim)
    if step.name in DESTRUCTIVE:
        life.audit.note_destruction()
