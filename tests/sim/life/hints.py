"""A person who follows the hints of the blockers, in the cases for which the manual asks for one.

- A synchronous shard without a proof needs the annotation that accepts a loss.
- A shard whose only copies were on the local volumes of lost nodes needs those volumes retired.
- A scale-in without headroom is withdrawn, but only after the autoscaler has answered all memory pressure.
- A shard that loses all its Pods while `spec.storage` is being removed needs that field again.
- A diverged file with writes that `DataLost` reports is fetched and deleted, if its Pod must go.
- A standby with the only copy of a write that the primary site has lost needs a resync.

The audit judges the result, so a hint that destroys a last copy fails the run.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from redoubt_operator.model.names import ANNOTATION_ACCEPT_DATA_LOSS, ANNOTATION_RESYNC
from tests.sim.life.layout import AMPLE_SIZE
from tests.sim.life.life import Life
from tests.sim.life.model import tokens_of
from tests.sim.life.standby import Standby

RETIRE: Final = re.compile(r"kubectl label pvc (\S+) redoubt.dev/retired=true")
REMOVE: Final = re.compile(r"kubectl exec (\S+) -- rm /data/([\w.-]+)")
# A person reads the status again after this time.
READ_AGAIN_MS: Final = 5_000


def follow_hints(life: Life) -> None:
    cluster, volumes = life.cluster, life.cluster.kubernetes.volumes
    may_be_synchronous = any(one.durability != "asynchronous" for one in cluster.layouts)
    for blocker in cluster.blockers():
        claims = [one for one in RETIRE.findall(blocker["hint"]) if one in volumes]
        is_kept = blocker["reason"] == "LastCopy" and life.copies is None and cluster.holds("DataLost")
        if ANNOTATION_ACCEPT_DATA_LOSS in blocker["hint"] and may_be_synchronous:
            cluster.annotate(ANNOTATION_ACCEPT_DATA_LOSS, f"{blocker['shard']} {life.world.now_ms}")
            life.audit.is_loss_accepted = True
        elif claims and all(volumes[one][0].uid in cluster.kubernetes.stranded() for one in claims):
            for name in claims:
                volumes[name] = (replace(volumes[name][0], is_retired=True), volumes[name][1])
            cluster.kubernetes.changes += 1
        elif blocker["reason"] == "NoHeadroom" and not life.capacity.unanswered_pressure():
            if cluster.wanted.topology == "Replicated":
                cluster.change(replace(cluster.wanted, topology="Cluster"))
            cluster.edit(shards=len(cluster.members))
        elif blocker["reason"] == "StorageMissing" and cluster.wanted.volumes == "none":
            earlier = [one for one in cluster.all_layouts if one.volumes != "none"][-1]
            cluster.change(replace(cluster.wanted, volumes=earlier.volumes, size=AMPLE_SIZE))
        elif is_kept and (found := REMOVE.search(blocker["hint"])) and found[1] in cluster.kubernetes.pods:
            disk = cluster.kubernetes.pods[found[1]].disk
            for path in [one for one in disk if one.endswith(f"/{found[2]}")]:
                del disk[path]
        elif blocker["reason"] == "MoveWaits" and life.standby is not None:
            follow_standby_hint(life, life.standby)  # Slots do not move into a shard that a standby refuses.
            continue
        else:
            continue
        life.output.append(f"a person follows the hint of {blocker['reason']}")
        life.world.run(READ_AGAIN_MS)
        return


def follow_standby_hint(life: Life, standby: Standby) -> None:
    if "SiteDifferentData" in standby.site.blockers() and _has_only_copy(life, standby):
        standby.site.annotate(ANNOTATION_RESYNC, str(life.world.now_ms))
        life.output.append("a person follows the hint of SiteDifferentData")
        life.world.run(READ_AGAIN_MS)


def _has_only_copy(life: Life, standby: Standby) -> bool:
    for journal in life.clients.journals:
        at_primary = set(tokens_of(life.audit.history_of(life.cluster.master_of(journal.shard), journal)))
        histories = (life.audit.history_of(address, journal) for address in standby.site.states())
        if any(set(tokens_of(history)) - at_primary for history in histories):
            return True
    return False
