"""Replace outdated Pods without failing a client command.

A shard replaces one member at a time: the replicas first, and the master after a switchover. Each step
requires that all members are caught up and that the PodDisruptionBudget allows an eviction. A rolling update
and a node drain therefore never remove two members. Shards that are busy or migrating slots wait.

The first Pod of a new revision is a canary. After the canary has served for `MIN_READY_S`, a limited number
of shards proceed in parallel, with one container start at a time on each node.

An updated Pod that cannot start, crashes or never syncs halts the update, and a blocker names the Pod. After
the user corrects or reverts the spec, members/pod_repair.py or `_never_synced_member` replaces only that Pod.
Until then, last_working_spec.py restores the shard's redundancy. A Pod that syncs but could not serve as the
master halts the update too (member_proof.py).
"""

from dataclasses import replace
from typing import Final, NamedTuple

from redoubt_operator.model import names
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import Manifest, Role, Unknown
from redoubt_operator.plan.auth.passwords import is_record_ours
from redoubt_operator.plan.core.draft import SOON_S, WAITING_S, Blocker, Draft, pod_deletion
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.failover.candidates import (
    best_candidate,
    caught_up_replicas,
    is_known_to_masters,
    switch_over,
    why_not_caught_up,
)
from redoubt_operator.plan.manifests import objects, pods
from redoubt_operator.plan.members.member_count import (
    awaiting_stand_in,
    free_serial,
    is_outdated,
    is_resize_refused,
    members_wanted,
    must_be_replaced,
)
from redoubt_operator.plan.members.pod_repair import crash_reason, is_overdue, stuck_reason
from redoubt_operator.plan.network.external_access import lacks_external_address
from redoubt_operator.plan.owned.api_errors import REVERT, SECOND_BUDGET, hint_for, suspects_for
from redoubt_operator.plan.owned.disruption_budgets import (
    allows_eviction,
    eviction_blocked_for_s,
    is_eviction_pending,
    why_eviction_blocked,
)
from redoubt_operator.plan.owned.volumes import attainable_size
from redoubt_operator.plan.rollout.member_proof import (
    awaiting_trial,
    flaw_of,
    memory_shortage,
    replacements,
    run_trials,
)
from redoubt_operator.resource.maxmemory import maxmemory_bytes, memory_limit_bytes
from redoubt_operator.resource.spec import ClusterSpec

# Like minReadySeconds. Without this delay, a server that exits after its first command would reach a second
# shard.
MIN_READY_S: Final = 3.0
# A member that has not caught up after this long halts the update.
NEVER_READY_S: Final = 120.0
# The shard's data extends that time. A member may load its volume, and then wait while a snapshot is saved,
# sent and loaded. On a slow node, each of the four steps runs at 50 MB/s.
SYNCED_BYTES_PER_S: Final = 10 << 20
# A container start uses one CPU for a second. Masters next to three starting containers replied 0.2 s late. A
# Pod that takes longer than this no longer counts as starting.
START_S: Final = 10.0
BUDGET_TIMEOUT_S: Final = 15.0  # A budget that blocks for longer is not just waiting for a probe.


class _Halt(NamedTuple):
    """The updated Pod that halts the update."""

    server: Server
    reason: str
    is_reported: bool = True  # False while a healthy start could look the same, or the cause is about to end.
    hint: str = "Correct or revert the spec. The operator then replaces this Pod."
    suspects: tuple[str, ...] = ()


def replace_outdated_pods(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Take the next step of the rolling update in every eligible shard."""
    outdated = outdated_shards(view)
    if not outdated or not draft.can_create_pods or (view.fallback and view.fallback.is_paused):
        return
    draft.requeue(WAITING_S)
    for shard in outdated:
        run_trials(spec, view, shard, draft)
    if halt := _halted_by(spec, view, now_s):
        if halt.is_reported:
            draft.block(_roll_halted(halt))
        return
    starting = nodes_with_starts(spec, view, now_s)
    if not _is_canary_ready(view, now_s) and any(not is_outdated(view, one) for one in view.servers):
        draft.requeue(SOON_S)
    for shard in _shards_to_update(spec, view, outdated, now_s):
        if not (
            draft.is_busy(shard.index) or view.is_moving(shard.index) or shard.index in view.surge.queued
        ):
            _update_shard(spec, view, shard, draft, now_s, starting)


def outdated_shards(view: ClusterView) -> list[Shard]:
    """Return the shards that have a member to replace."""
    return [shard for shard in view.shards if any(is_outdated(view, one) for one in shard.staying)]


def shards_in_update(spec: ClusterSpec, view: ClusterView, now_s: float) -> list[Shard]:
    """Return the shards in which `replace_outdated_pods` may take a step now."""
    outdated = outdated_shards(view)
    if not outdated or (view.fallback and view.fallback.is_paused) or _halted_by(spec, view, now_s):
        return []
    return [one for one in _shards_to_update(spec, view, outdated, now_s) if not view.is_moving(one.index)]


def nodes_with_starts(spec: ClusterSpec, view: ClusterView, now_s: float) -> set[str]:
    """Return the nodes on which a replacement is in progress and has not caught up yet."""
    nodes = set()
    for shard in view.shards:
        ready = (shard.master, *caught_up_replicas(shard))
        if len(ready) >= members_wanted(spec, view, shard):
            continue
        for one in shard.servers:
            since_s = one.pod.created_at_s if one.is_staying else one.pod.deleting_since_s
            if one not in ready and since_s is not None and now_s - since_s < START_S:
                nodes.add(one.pod.node)
    return nodes


def _update_shard(
    spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft, now_s: float, starting: set[str]
) -> None:
    master = shard.master
    wanted = members_wanted(spec, view, shard)
    ready = caught_up_replicas(shard)
    if (
        master is None
        or not shard.is_complete_except_terminating
        or len(ready) < wanted - 1
        or not master.is_staying
    ):
        never_synced = _never_synced_member(view, shard, wanted)
        if never_synced is None:
            draft.block(_roll_waits(view, shard, wanted, now_s))
        elif _is_replaceable(spec, view, never_synced, draft):
            _remove(view, never_synced, draft)
        return
    if shard.index in view.surge.shards and lacks_external_address(spec, view, shard):
        return  # The load balancer of the additional member can take minutes.
    if unproven := awaiting_trial(spec, view, shard):
        draft.block(_trial_runs(unproven[0], now_s))
        return
    replicas = [one for one in ready if is_outdated(view, one)]
    if not replicas and shard.is_empty and is_outdated(view, master):
        replicas = [master]  # Without slots, a master cannot switch over. The slots wait for its update.
    if replicas:
        granted = next((one for one in replicas if is_eviction_pending(view, shard, one)), None)
        victim = max(replicas, key=lambda one: (flaw_of(spec, view, shard, one) is not None, one.serial))
        if allows_eviction(spec, view, shard):
            if victim.pod.node not in starting and _is_replaceable(spec, view, victim, draft):
                starting.add(victim.pod.node)
                is_spare = len(ready) > spec.replicas_per_shard
                claim = None if is_spare else _first_claim(spec, view, victim)
                _remove(view, victim, draft, replacement_of(spec, view, victim), claim, is_spare=is_spare)
        elif granted is not None:  # Complete an interrupted eviction, which the budget already counts.
            _remove(view, granted, draft)
        elif unready := [one for one in replicas if one.pod.is_sidecar_unready]:
            # The budget already counts this replica as unavailable, and may never allow its eviction.
            _remove(view, unready[0], draft)
        else:
            _wait_for_budget(view, shard, draft, now_s)
        return
    candidate = best_candidate(
        view, (one for one in ready if not must_be_replaced(view, one) and is_known_to_masters(view, one))
    )
    if must_be_replaced(view, master) and candidate is not None:
        because = (
            f"Switching over from Pod {master.pod.name} to Pod {candidate.pod.name} for the rolling update."
        )
        switch_over(shard, candidate, because, draft, is_leaving=True)


def may_add_member(spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft) -> bool:
    """Return False while a shard that has all its Pods must wait for an additional member.

    That member would lack memory, or could take the quota that a shard without members needs.
    """
    is_additional = spec.members_per_shard <= len(shard.staying) < members_wanted(spec, view, shard)
    needs_volume = not shard.has_proven_master and bool(shard.unmounted)  # It may hold the only copy.
    if shard.master is None or needs_volume or view.fallback_for(shard.index):
        return True
    if is_additional:
        is_outranked = any(one.was_formed and not one.is_empty and not one.staying for one in view.shards)
        return not is_outranked and _is_replaceable(spec, view, shard.master, draft)
    lost = awaiting_stand_in(spec, view, shard)
    return not lost or has_large_successor(spec, view, lost[0], draft, BlockerReason.MEMBER_TOO_SMALL)


def _is_replaceable(spec: ClusterSpec, view: ClusterView, member: Server, draft: Draft) -> bool:
    """Return whether a rolling update may delete a member. A spare member gets no successor."""
    is_spare = len(view.shards[member.shard].staying) > spec.members_per_shard
    return is_spare or has_large_successor(spec, view, member, draft, BlockerReason.ROLL_HALTED)


def has_large_successor(
    spec: ClusterSpec, view: ClusterView, member: Server, draft: Draft, reason: BlockerReason
) -> bool:
    """Return whether a member's successor would have the memory for the data. Otherwise block with `reason`.

    A master accepts only the writes that fit into its replicas, and a revert does not change a LimitRange.
    A successor that is too small would therefore stop the writes or crash, until a person acts.
    """
    shard, admission = view.shards[member.shard], view.seen.admission
    if memory_limit_bytes(spec) is not None:
        return True
    # Keep the answer while it is needed. A plan that waits for a new one would not repeat a refused request,
    # and the next plan would take the refusal for ended.
    draft.dry_run = replacement_of(spec, view, member)
    if isinstance(admission, Unknown):
        return True
    if admission is None or admission.revision != view.revision:
        draft.requeue(SOON_S)
    elif flaw := memory_shortage(spec, shard, admission.memory_limit_bytes):
        is_running = member.is_staying and not view.is_on_unreachable_node(member)
        state = "keeps running" if is_running else "is lost and not replaced"
        evidence = f"Pod {member.pod.name} {state}, because its replacement {flaw.phrase}"
        draft.block(
            Blocker(reason, evidence, flaw.hint, member.shard, needs_action=True, suspects=flaw.suspects)
        )
        draft.requeue(WAITING_S)
    else:
        return True
    return False


def replacement_of(spec: ClusterSpec, view: ClusterView, server: Server) -> Manifest:
    """Return the Pod that would replace a member, for a dry run."""
    meta = view.seen.meta
    claim = "" if spec.storage is None else names.volume_name(meta.name, server.shard, server.serial)
    return pods.pod(spec, meta, server.shard, server.serial, claim, mounts_record=is_record_ours(view.seen))


def _first_claim(spec: ClusterSpec, view: ClusterView, server: Server) -> Manifest | None:
    """Return the claim that the successor of a member without a volume would add, for a dry run."""
    shard = view.shards[server.shard]
    if spec.storage is None or server.pod.claim or shard.unmounted:
        return None
    serial = free_serial(one.serial or 0 for one in (*shard.claims, *shard.retired))
    return objects.claim(spec, view.seen.meta, shard.index, serial, attainable_size(view, shard))


def _wait_for_budget(view: ClusterView, shard: Shard, draft: Draft, now_s: float) -> None:
    """Wait for the kubelet and the budget to report all members as ready. Add a blocker after a timeout."""
    draft.requeue(SOON_S)
    refused_s = eviction_blocked_for_s(view, shard, now_s)
    if refused_s >= BUDGET_TIMEOUT_S:
        name = names.budget_name(view.seen.meta.name, shard.index)
        draft.block(
            Blocker(
                BlockerReason.BUDGET_REFUSES,
                f"PodDisruptionBudget {name} allows no eviction, although all members of shard "
                f"{shard.index} are in sync. {why_eviction_blocked(view, shard)}",
                "Run `kubectl describe pod` to see why a Pod is not ready.",
                shard.index,
            )
        )


def _remove(
    view: ClusterView,
    victim: Server,
    draft: Draft,
    replacement: Manifest | None = None,
    claim: Manifest | None = None,
    *,
    is_spare: bool = False,
) -> None:
    """Delete a member. A healthy member is evicted instead, and only if its `replacement` is admissible."""
    pod = victim.pod
    if pod.revision != view.revision:
        because = f"Replacing Pod {pod.name} to update it from revision {pod.revision} to {view.revision}."
    elif pod.name in view.pods_with_wrong_volume:
        because = f"Replacing Pod {pod.name} because its volume is deleted or does not match spec.storage."
    elif pod.name in view.pods_with_old_topology:
        because = f"Replacing Pod {pod.name} because it still runs with the previous topology."
    elif pod.name in view.pods_undersized:
        because = f"Replacing Pod {pod.name} because it lacks memory, and a new Pod gets more."
    elif is_resize_refused(view, victim):
        because = f"Replacing Pod {pod.name} because it cannot be resized in place."
    elif pod.template < view.template_min:
        because = (
            f"Replacing Pod {pod.name} because the spec requires a Pod template newer than version "
            f"{pod.template}."
        )
    else:
        because = (
            f"Replacing Pod {pod.name} because a Pod template newer than version {pod.template} is approved."
        )
    deletion = pod_deletion(victim, because, uses_eviction=replacement is not None)
    draft.do(
        replace(deletion, replacement=replacement, replacement_claim=claim, is_spare=is_spare), WAITING_S
    )
    for refusal in view.seen.api_refusals:
        if refusal.subject == f"Pod {pod.name}" and SECOND_BUDGET not in refusal.text:
            evidence = f"Pod {pod.name} keeps running, because its replacement is rejected: {refusal.text}"
            hint, suspects = hint_for(refusal.text, REVERT), suspects_for(refusal.text)
            draft.block(Blocker(BlockerReason.ROLL_HALTED, evidence, hint, victim.shard, suspects=suspects))


def _never_synced_member(view: ClusterView, shard: Shard, wanted: int) -> Server | None:
    """Return the outdated member that has never synced, if all other members are caught up.

    Waiting for that member would mean waiting for a revision that the spec no longer wants.
    """
    master = shard.master
    others = len(shard.staying) - 1
    if (
        master is None
        or not master.is_staying
        or not shard.has_proven_master
        or others != wanted - 1
        or len(caught_up_replicas(shard)) != others - 1
    ):
        return None
    for one in shard.staying:
        if one is not master and is_outdated(view, one) and one.status is not None and not one.status.synced:
            # A former master that is about to sync may be the last member that can save.
            can_relieve = master.refuses_writes_for_disk and not one.refuses_writes_for_disk
            return None if can_relieve and one.status.data_epoch else one
    return None


def _halted_by(spec: ClusterSpec, view: ClusterView, now_s: float) -> _Halt | None:
    for shard in view.shards:
        # A replica that only lags delays its shard. In a long update, any burst of writes can cause that.
        synced = (shard.master, *shard.healthy_replicas)
        timeout_s = _sync_timeout_s(spec, shard)
        for one in shard.servers:
            if is_outdated(view, one) or not one.is_staying or one.pod.uid in view.surge.pending_uids:
                continue
            age_s = now_s - one.pod.created_at_s
            if reason := stuck_reason(one):
                return _Halt(one, reason, is_overdue(one, now_s))
            if reason := crash_reason(view, one, now_s):
                return _Halt(one, reason)
            if one.pod.is_sidecar_unready:  # As a master, this Pod would get no traffic from the Services.
                return _Halt(one, "has a sidecar that is not ready", age_s >= timeout_s)
            if one.is_building_indexes:  # A large index takes long, and no change of the spec would help.
                continue
            if one not in synced and shard.master is not None and age_s >= timeout_s:
                return _Halt(one, f"{why_not_caught_up(shard, one)} after {int(timeout_s)} s")
    for shard in outdated_shards(view):
        for one in replacements(view, shard):
            if flaw := flaw_of(spec, view, shard, one):
                return _Halt(one, flaw.phrase, not flaw.will_pass, flaw.hint, flaw.suspects)
    return None


def _sync_timeout_s(spec: ClusterSpec, shard: Shard) -> float:
    """Return the time for a new member to sync, in whole minutes so that the blocker's text is stable."""
    master = shard.master
    if master is None or master.status is None or not master.status.keys:
        return NEVER_READY_S
    sample = master.sample
    size_bytes = (maxmemory_bytes(spec) or 0) if isinstance(sample, Unknown) else sample.used_memory_bytes
    return NEVER_READY_S + size_bytes // SYNCED_BYTES_PER_S // 60 * 60


def _roll_halted(halt: _Halt) -> Blocker:
    return Blocker(
        BlockerReason.ROLL_HALTED,
        f"Updated Pod {halt.server.pod.name} {halt.reason}",
        f"{halt.hint} No other Pod is updated until then.",
        halt.server.shard,
        suspects=halt.suspects,
    )


def _trial_runs(server: Server, now_s: float) -> Blocker:
    return Blocker(
        BlockerReason.ROLL_WAITS,
        f"Pod {server.pod.name} is saving a snapshot to test its new volume.",
        "The rolling update continues when the snapshot is saved.",
        server.shard,
        is_transient=now_s - server.pod.created_at_s < NEVER_READY_S,
    )


def _roll_waits(view: ClusterView, shard: Shard, wanted: int, now_s: float) -> Blocker:
    ready = caught_up_replicas(shard)
    lacking = [one for one in shard.servers if one is not shard.master and one not in ready]
    slow = [one for one in shard.servers if one.is_building_indexes]
    slow += [one for one in lacking if one.is_staying and not is_outdated(view, one)]
    why = "".join(f" Pod {one.pod.name} {why_not_caught_up(shard, one)}." for one in lacking)
    return Blocker(
        BlockerReason.ROLL_WAITS,
        f"Shard {shard.index} has {len(ready)} of {wanted - 1} replicas in sync.{why}",
        "The rolling update continues when all members are in sync.",
        shard.index,
        is_transient=all(now_s - one.pod.created_at_s < NEVER_READY_S for one in slow),
    )


def _shards_to_update(
    spec: ClusterSpec, view: ClusterView, outdated: list[Shard], now_s: float
) -> list[Shard]:
    """Return the eligible shards: only the canary's shard at first, and then up to the concurrency limit."""
    begun = [shard for shard in outdated if any(not is_outdated(view, one) for one in shard.staying)]
    if not _is_canary_ready(view, now_s):
        if any(not is_outdated(view, one) for one in view.servers):
            return [shard for shard in begun if len(caught_up_replicas(shard)) < len(shard.staying) - 1]
        return _canary_shard(spec, outdated)
    waiting = [shard for shard in outdated if shard not in begun]
    return [*begun, *waiting][: max(spec.update.shards_at_once, len(begun))]


def _is_canary_ready(view: ClusterView, now_s: float) -> bool:
    """Return whether a Pod of the wanted revision is serving and has run for `MIN_READY_S`."""
    for shard in view.shards:
        for one in (shard.master, *caught_up_replicas(shard)):
            if one is not None and not is_outdated(view, one):
                started_s = one.pod.container.started_at_s
                if started_s is not None and now_s - started_s >= MIN_READY_S:
                    return True
    return False


def _canary_shard(spec: ClusterSpec, outdated: list[Shard]) -> list[Shard]:
    """Choose the first shard to update. Prefer a shard whose members are already changing."""
    changing = [
        shard
        for shard in outdated
        if len(shard.staying) < spec.members_per_shard or len(shard.staying) < len(shard.servers)
    ]
    unsynced = [shard for shard in outdated if any(_is_unsynced(one) for one in shard.staying)]
    able = [shard for shard in outdated if shard.is_complete and shard.master is not None]
    # The volume of an additional member exists before its Pod, and makes the shard incomplete.
    surging = [
        shard
        for shard in outdated
        if spec.uses_surge
        and shard.master is not None
        and (shard.unmounted or len(shard.staying) > spec.members_per_shard)
    ]
    return [*changing, *surging, *unsynced, *able][:1]


def _is_unsynced(server: Server) -> bool:
    status = server.status
    return server.state is ServerState.STARTING or (
        status is not None and status.role is Role.REPLICA and not status.synced
    )
