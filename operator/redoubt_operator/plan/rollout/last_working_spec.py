"""Restore redundancy with the last working Pod template while a rolling update is halted.

The updated Pod that fails stays, so the update resumes by itself if the image or the capacity appears. Its
shard gets an additional member with the earlier template, and Pods that are recreated meanwhile get that
template too. Once the updated Pod works or is replaced, the additional member is removed as surplus.

A revision is only a hash, so the status keeps the earlier spec for as long as outdated Pods exist.
"""

from dataclasses import replace
from typing import Final

from redoubt_operator.plan.core.view import ClusterView, Fallback, Server
from redoubt_operator.plan.manifests.pods import image_of, revision, revision_with_image
from redoubt_operator.plan.members.pod_repair import crash_reason, stuck_reason
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.spec_in_effect import STATUS_FIELD, stored_spec

WORKING_FIELD: Final = "lastWorkingSpec"
# Only these fields belong to one Pod alone. All Pods share the ConfigMap and the Secrets.
POD_FIELDS: Final = ("image", "resources", "pod_template", "placement")
# A shorter failure, such as one failed image pull, is not worth a full sync.
HALTED_S: Final = 30.0


def last_working_spec(user_spec: ClusterSpec, effective: ClusterSpec, view: ClusterView, text: str) -> str:
    """Return `status.lastWorkingSpec`, or "" without outdated Pods. `text` is the spec in effect as JSON."""
    if all(one.pod.revision == view.revision for one in view.servers):
        return ""
    recorded: str = view.seen.status.get(WORKING_FIELD, "")
    previous: str = view.seen.status.get(STATUS_FIELD, "")
    if previous == text:
        return recorded
    # The spec has just changed. If it changed during an update, the previous spec counts only if it serves.
    earlier = _with_pod_fields(user_spec, effective, previous)
    serving = {shard.master.pod.revision for shard in view.shards if shard.master is not None}
    return (
        previous if not recorded or (earlier and _revision(earlier, effective, view) in serving) else recorded
    )


def with_fallback(
    user_spec: ClusterSpec, effective: ClusterSpec, view: ClusterView, working: str, now_s: float
) -> ClusterView:
    """Return the view with its `fallback`, if an updated Pod fails and the earlier template differs."""
    if not working:
        return view
    updated = [one for one in view.servers if one.is_staying and one.pod.revision == view.revision]
    failing = frozenset(one.pod.name for one in updated if _is_failing(view, one, now_s))
    earlier = _with_pod_fields(user_spec, effective, working) if failing else None
    if earlier is None:
        return view
    # An older server may be unable to replicate from a newer master, or to load the files of a newer server.
    has_worked = any(one.is_serving_master or one.is_synced_replica for one in updated)
    shards = frozenset(
        shard.index
        for shard in view.shards
        if (shard.master.pod.revision != view.revision if shard.master is not None else not has_worked)
    )
    return replace(view, fallback=Fallback(earlier, _revision(earlier, effective, view), failing, shards))


def _is_failing(view: ClusterView, server: Server, now_s: float) -> bool:
    is_due = now_s - server.pod.created_at_s >= HALTED_S
    return is_due and bool(stuck_reason(server) or crash_reason(view, server, now_s))


def _with_pod_fields(user_spec: ClusterSpec, effective: ClusterSpec, text: str) -> ClusterSpec | None:
    """Undo the user's changes of `POD_FIELDS` since a stored spec. Return None if there are none.

    The other fields keep their effective values, such as an autoscaled memory limit.
    """
    stored = stored_spec(text)
    if stored is None:
        return None
    changed = {
        name: getattr(stored, name)
        for name in POD_FIELDS
        if getattr(stored, name) != getattr(user_spec, name)
    }
    return replace(effective, **changed) if changed else None


def _revision(earlier: ClusterSpec, effective: ClusterSpec, view: ClusterView) -> str:
    return revision_with_image(effective, revision(earlier), image_of(earlier, view.seen.meta))
