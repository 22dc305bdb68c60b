"""Decide whether a replacement member could serve its shard, before a healthy member is given up.

A Pod that is in sync has the data, but may still fail every write as a master. The spec cannot show that:
a LimitRange or a webhook sets the real memory limit, and only a save shows whether a snapshot fits a volume.
This module therefore checks the member that Kubernetes has created.

The master is the standard. A member that is no worse than its master passes, so a full shard can be updated,
and an update that corrects or reverts a mistake is never halted by that mistake.
"""

from typing import Final, NamedTuple

from redoubt_operator.model.file_actions import SaveSnapshot
from redoubt_operator.plan.config.directive_values import is_applied
from redoubt_operator.plan.config.member_memory import (
    SHARE_MAX,
    data_bytes,
    room_bytes,
    rounded_up,
    sufficient_limit_mib,
)
from redoubt_operator.plan.core.conditions import CACHE_POLICIES
from redoubt_operator.plan.core.draft import WAITING_S, Draft, target
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.failover.unwritable_master import FREE_BYTES_MIN
from redoubt_operator.plan.members.member_count import is_outdated
from redoubt_operator.plan.owned.volumes import is_on_trial
from redoubt_operator.resource.directives import live_directives
from redoubt_operator.resource.maxmemory import MIB, memory_limit_bytes
from redoubt_operator.resource.spec import ClusterSpec

# A volume holds the base of an AOF, a snapshot, and the next snapshot while it is written. With that much
# free space, a member needs no trial. Less can suffice, because snapshots are compressed.
COPIES_ON_VOLUME: Final = 3
TRIAL_SAVES: Final = 2  # The second save needs room beside the first snapshot, like every later save.


class Flaw(NamedTuple):
    """Why a member could not serve, as a phrase that follows the Pod's name, and what the user can do."""

    phrase: str
    hint: str


def replacements(view: ClusterView, shard: Shard) -> list[Server]:
    """Return the synced replicas that have the wanted revision and volume."""
    return [one for one in shard.replicas if one.pod.revision == view.revision and not is_outdated(view, one)]


def flaw_of(spec: ClusterSpec, view: ClusterView, shard: Shard, replica: Server) -> Flaw | None:
    """Return why a replica would reject the writes that its master accepts."""
    if shortage := memory_shortage(spec, shard, replica.pod.memory_limit_bytes):
        retry = f"If you correct a LimitRange or a webhook instead, delete Pod {replica.pod.name} afterwards."
        return Flaw(shortage.phrase, f"{shortage.hint} {retry}")
    if shard.master is None or shard.master.refuses_writes_for_disk or replica.status is None:
        return None
    error = replica.status.write_error
    if replica.refuses_writes_for_disk or (error and is_on_trial(view, shard, replica)):
        hint = "If the volume is too small, raise spec.storage.size. Otherwise correct or revert the spec."
        return Flaw(f"cannot save its data: {error}", hint)
    return None


def memory_shortage(spec: ClusterSpec, shard: Shard, limit: int | None) -> Flaw | None:
    """Return the flaw of a member with this memory limit, if it has less room than the master and needs more.

    A cache evicts keys instead. The autoscaler corrects its own choice, but only after the update.
    """
    master = shard.master
    is_autoscaled = spec.autoscaling is not None and limit == memory_limit_bytes(spec)
    if master is None or limit is None or is_autoscaled or spec.memory.eviction_policy in CACHE_POLICIES:
        return None
    room, needed_bytes = room_bytes(spec, limit), int(data_bytes(master) / SHARE_MAX)
    if room >= min(needed_bytes, room_bytes(spec, master.pod.memory_limit_bytes)):
        return None
    needed_bytes = rounded_up(needed_bytes)
    return Flaw(
        f"has a memory limit of {limit // MIB}Mi, which leaves {max(int(room), 0) // MIB} MiB for data, but "
        f"shard {shard.index} needs {needed_bytes // MIB} MiB.",
        f"Set spec.resources.limits.memory to {sufficient_limit_mib(spec, needed_bytes)}Mi or more.",
    )


def awaiting_trial(spec: ClusterSpec, view: ClusterView, shard: Shard) -> list[Server]:
    """Return the replacements that must still show that their new volumes can hold a snapshot."""
    if is_applied("save", live_directives(spec)["save"], ""):
        return []
    return [one for one in replacements(view, shard) if is_on_trial(view, shard, one) and _must_save(one)]


def run_trials(spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft) -> None:
    """Request the next trial saves. A failed save is repeated, because the volume may have grown."""
    for one in awaiting_trial(spec, view, shard):
        if one.status is not None and not one.status.saving:
            because = f"Saving a snapshot on Pod {one.pod.name} to test its new volume."
            draft.do(SaveSnapshot(target(one), because, shard.index), WAITING_S)


def _must_save(server: Server) -> bool:
    status = server.status
    if status is None or status.saves < 0:  # An older server offers no trial.
        return False
    has_ample_space = status.disk_free_bytes >= COPIES_ON_VOLUME * status.dataset_bytes + FREE_BYTES_MIN
    is_unknown = status.disk_free_bytes < 0
    return bool(status.write_error) or not (has_ample_space or is_unknown or status.saves >= TRIAL_SAVES)
