"""Stop any action that would destroy data without a proof that another copy contains it.

`Draft.do` passes every action through `guard`, so no rule can forget the check. A volume without a proof is
retired instead of deleted, which lets the shard recover. A Pod whose data would end with it keeps running.
The servers apply the same rule to full syncs.
"""

from typing import Final

from redoubt_operator.model import names
from redoubt_operator.model.actions import Action, DeleteClaim, DeletePod, PatchClaim
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.plan.copies.ledger import has_unrecorded_loss
from redoubt_operator.plan.copies.normal_loss import normal_writes
from redoubt_operator.plan.core.conditions import CACHE_POLICIES
from redoubt_operator.plan.core.containment import contained_stores, diverged_files, is_redundant
from redoubt_operator.plan.core.deletion_hints import deletion_hint, kept_files_hint
from redoubt_operator.plan.core.draft import Blocker
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import PersistenceMode

UNPROVEN: Final = "Unproven"


def guard(spec: ClusterSpec, view: ClusterView, now_s: float, action: Action) -> Action | Blocker | None:
    """Return the action if it is safe. Otherwise return a substitute, a blocker or nothing."""
    if not isinstance(action, DeleteClaim | DeletePod) or action.shard is None:
        return action
    shard = view.shards[action.shard]
    if isinstance(action, DeleteClaim):
        is_blank = any(one.name == action.claim and one.is_blank for one in shard.claims)
        return action if is_blank or is_redundant(shard, action.claim) else _retirement(shard, action, now_s)
    server = next(one for one in shard.servers if one.pod.uid == action.uid)
    if has_unrecorded_loss(view, shard, server):
        return None  # Only this process knows of the loss, and this reconcile may fail to write the status.
    return _objection(spec, view, shard, server) or action


def _retirement(shard: Shard, action: DeleteClaim, now_s: float) -> PatchClaim | None:
    if any(one.name == action.claim for one in shard.retired):
        return None
    metadata = {
        "labels": {names.LABEL_RETIRED: "true"},
        "annotations": {names.ANNOTATION_REPLACED: f"{UNPROVEN} {rfc3339(now_s)}"},
    }
    because = f"Keeping volume {action.claim}, which may have writes that shard {shard.index} lacks."
    patch = {"metadata": metadata}
    return PatchClaim(action.claim, action.uid, action.resource_version, patch, because, shard.index)


def _objection(spec: ClusterSpec, view: ClusterView, shard: Shard, server: Server) -> Blocker | None:
    pod = server.pod
    is_claim_deleted = any(one.name == pod.claim and one.is_terminating for one in shard.claims)
    keeps_files = bool(pod.claim) and not is_claim_deleted
    is_persistent = bool(pod.claim) and spec.persistence_mode is not PersistenceMode.NONE
    if (keeps_files and is_persistent) or server.state in (ServerState.LOST, ServerState.STARTING):
        return None
    files = () if keeps_files else diverged_files(shard, server.store)
    files = tuple(one for one in files if not normal_writes(view, shard, server.store, one))
    # A cache may drop any key, and a synchronous shard never acknowledged what a failover has left behind.
    is_disposable = spec.memory.eviction_policy in CACHE_POLICIES or (shard.is_synchronous and not spec.sites)
    if files and not is_disposable:
        what = named("file", files)
        hint = kept_files_hint(pod.name, files) if server.status else deletion_hint(shard, [server])
    elif (is_persistent or server.state is not ServerState.DEAD) and _may_have_own_writes(shard, server):
        what, hint = "its dataset", deletion_hint(shard, [server])
    else:
        return None
    evidence = f"Deleting Pod {pod.name} would destroy {what}, which may have writes that exist nowhere else."
    return Blocker(
        BlockerReason.LAST_COPY, evidence, hint, shard.index, is_transient=not files, needs_action=bool(files)
    )


def _may_have_own_writes(shard: Shard, server: Server) -> bool:
    if not server.node_id or not shard.was_formed:
        return False
    return server.store not in contained_stores(shard) and not is_redundant(shard, server.store)
