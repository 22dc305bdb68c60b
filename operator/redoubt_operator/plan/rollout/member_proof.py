"""Decide whether a replacement member could serve its shard, before a healthy member is given up.

A Pod that is in sync has the data, but may still fail every write as a master. The spec cannot show that:
a LimitRange or a webhook sets the real memory limit, and only a save shows whether a snapshot fits a volume.
This module therefore checks the member that Kubernetes has created.

`Shard.proven_members` is the standard. A member that is no worse passes, so a full shard can be updated, and
an update that corrects or reverts a mistake is never halted by that mistake. A failover can promote a member
that has failed the proof, so the proof ignores a member's role.
"""

from typing import Final, NamedTuple

from redoubt_operator.model.file_actions import SaveSnapshot
from redoubt_operator.plan.config.member_memory import (
    SHARE_MAX,
    data_bytes,
    exceeds_by_far,
    room_bytes,
    rounded_up,
    sufficient_limit_mib,
)
from redoubt_operator.plan.core.conditions import CACHE_POLICIES
from redoubt_operator.plan.core.draft import WAITING_S, Draft, target
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.failover.unwritable_master import FREE_BYTES_MIN, gets_room
from redoubt_operator.plan.members.member_count import is_outdated
from redoubt_operator.plan.owned.volumes import is_on_trial
from redoubt_operator.resource.directives import has_save_points
from redoubt_operator.resource.maxmemory import MIB, memory_limit_bytes
from redoubt_operator.resource.spec import ClusterSpec

# A volume holds the base of an AOF, a snapshot, and the next snapshot while it is written. With that much
# free space, one save is enough. Less can suffice, because snapshots are compressed.
COPIES_ON_VOLUME: Final = 3
TRIAL_SAVES: Final = 2  # The second save needs room beside the first snapshot, like every later save.


class Flaw(NamedTuple):
    """Why a member could not serve, as a phrase that follows the Pod's name, and what the user can do."""

    phrase: str
    hint: str
    suspects: tuple[str, ...] = ()  # See `Blocker.suspects`.
    will_pass: bool = False  # The spec has the remedy already.


def replacements(view: ClusterView, shard: Shard) -> list[Server]:
    """Return the master and the synced replicas, if they have the wanted revision and volume."""
    members = (one for one in (shard.master, *shard.replicas) if one is not None)
    return [one for one in members if one.pod.revision == view.revision and not is_outdated(view, one)]


def flaw_of(spec: ClusterSpec, view: ClusterView, shard: Shard, member: Server) -> Flaw | None:
    """Return why a member would reject the writes that a proven member accepts."""
    if shortage := memory_flaw(spec, view, member):
        return shortage
    is_shared = all(one.refuses_writes_for_disk for one in shard.proven_members if one is not member)
    if shard.master is None or is_shared or member.status is None:
        return None
    error = member.status.write_error
    if member.refuses_writes_for_disk or (error and is_on_trial(view, shard, member)):
        hint = "If the volume is too small, raise spec.storage.size. Otherwise correct or revert the spec."
        return Flaw(
            f"cannot save its data: {error}", hint, will_pass=gets_room(spec, view, shard, member, error)
        )
    return None


def has_unproven_master(spec: ClusterSpec, view: ClusterView, shard: Shard) -> bool:
    """Return whether a failover or a person has promoted a member that fails or awaits its proof."""
    master = shard.master
    return master is not None and (
        flaw_of(spec, view, shard, master) is not None or master in awaiting_trial(spec, view, shard)
    )


def memory_flaw(spec: ClusterSpec, view: ClusterView, member: Server) -> Flaw | None:
    """Return the memory shortage of a member, unless a resize is about to change its limit."""
    limit = member.pod.memory_limit_bytes
    shortage = memory_shortage(spec, view.shards[member.shard], limit)
    if shortage is None or member.pod.name in view.pods_resizable:
        return None
    return shortage if limit == memory_limit_bytes(spec) else _of_admitted_pod(shortage, member)


def overflow(spec: ClusterSpec, view: ClusterView, member: Server) -> Flaw | None:
    """Return the flaw of a member that was admitted with far less memory than its shard's data takes.

    After a drain, no larger member may be left to compare with.
    """
    if member.pod.name not in view.pods_admitted_small:
        return None
    shortage = outgrown(spec, view.shards[member.shard], member)
    return shortage and _of_admitted_pod(shortage, member)


def outgrown(spec: ClusterSpec, shard: Shard, member: Server) -> Flaw | None:
    """Return the flaw of a member that has far less room than its shard's data takes.

    That happens if a quota stops a resize halfway. A shard that has merely filled up has no such flaw.
    """
    limit = member.pod.memory_limit_bytes
    if shard.master is None or limit is None or not lacks_room(spec, shard, limit):
        return None
    room = room_bytes(spec, limit)
    is_far_less = exceeds_by_far(data_bytes(shard.master), room) and room < room_bytes(spec, None)
    return _shortage(spec, shard.master, limit) if is_far_less else None


def memory_shortage(spec: ClusterSpec, shard: Shard, limit: int | None) -> Flaw | None:
    """Return the flaw of a member with this limit, if it lacks room that a proven member has."""
    if shard.master is None or limit is None or not lacks_room(spec, shard, limit):
        return None
    room = room_bytes(spec, limit)
    if all(room >= room_bytes(spec, one.pod.memory_limit_bytes) for one in shard.proven_members):
        return None
    return _shortage(spec, shard.master, limit)


def lacks_room(spec: ClusterSpec, shard: Shard, limit: int | None) -> bool:
    """Return whether a shard's data is too large for a member with this memory limit.

    A cache evicts keys instead. The autoscaler corrects its own choice, but only after the update.
    """
    is_autoscaled = spec.autoscaling is not None and limit == memory_limit_bytes(spec)
    if shard.master is None or is_autoscaled or spec.memory.eviction_policy in CACHE_POLICIES:
        return False
    return room_bytes(spec, limit) < int(data_bytes(shard.master) / SHARE_MAX)


def awaiting_trial(spec: ClusterSpec, view: ClusterView, shard: Shard) -> list[Server]:
    """Return the replacements that must still show that their new volumes can hold a snapshot."""
    if not has_save_points(spec):
        return []
    return [one for one in replacements(view, shard) if is_on_trial(view, shard, one) and _must_save(one)]


def run_trials(spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft) -> None:
    """Request the next trial saves. A failed save is repeated, because the volume may have grown."""
    for one in awaiting_trial(spec, view, shard):
        if one.status is not None and not one.status.saving:
            because = f"Saving a snapshot on Pod {one.pod.name} to test its new volume."
            draft.do(SaveSnapshot(target(one), because, shard.index), WAITING_S)


def _shortage(spec: ClusterSpec, master: Server, limit: int) -> Flaw:
    room, needed_bytes = room_bytes(spec, limit), rounded_up(int(data_bytes(master) / SHARE_MAX))
    enough = f"{sufficient_limit_mib(spec, needed_bytes)}Mi or more"
    return Flaw(
        f"has a memory limit of {limit // MIB}Mi, which leaves {max(int(room), 0) // MIB} MiB for data, but "
        f"shard {master.shard} needs {needed_bytes // MIB} MiB.",
        f"Set spec.resources.limits.memory to {enough}."
        if limit == memory_limit_bytes(spec)
        else f"A LimitRange or a webhook sets this limit. Raise that limit to {enough}, or set "
        "spec.resources.limits.memory.",
        ("memory",),
    )


def _of_admitted_pod(shortage: Flaw, member: Server) -> Flaw:
    """A full quota refuses the dry run that would show the correction."""
    removal = f"If a full ResourceQuota then keeps Pod {member.pod.name} from being replaced, delete the Pod."
    return shortage._replace(hint=f"{shortage.hint} {removal}")


def _must_save(server: Server) -> bool:
    status = server.status
    if status is None or status.saves < 0:  # An older server offers no trial.
        return False
    has_ample_space = status.disk_free_bytes >= COPIES_ON_VOLUME * status.dataset_bytes + FREE_BYTES_MIN
    is_unknown = status.disk_free_bytes < 0
    # An older server saves nothing after a full sync, so a finished move would leave the volumes empty.
    saves_wanted = 1 if has_ample_space or is_unknown else TRIAL_SAVES
    return bool(status.write_error) or status.saves < saves_wanted
