"""Withhold a reduction of memory or of compression that the data would not fit.

With too little memory, a new replica never completes its full sync, or the new master rejects every write.
The memory fields then keep their values from `status.lastValidSpec`, and the rest of the spec takes effect.
A new cluster finds those values on its retained volumes (manifests/volume_memory.py).
Each reconcile checks again, so the reduction starts by itself after a scale-out or a deletion of keys.

A cache may shrink, because its members evict first (config/live_config.py).
"""

import json
import math
from dataclasses import replace
from typing import Final

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import Observation, Unknown
from redoubt_operator.plan.config import compression, member_memory
from redoubt_operator.plan.config.member_memory import (
    SHARE_MAX,
    data_bytes,
    exceeds_by_far,
    rounded_up,
    sufficient_limit_mib,
)
from redoubt_operator.plan.core.conditions import CACHE_POLICIES
from redoubt_operator.plan.core.draft import Blocker
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.core.view_builder import build_view
from redoubt_operator.plan.manifests.volume_memory import recorded_specs, with_memory_of
from redoubt_operator.plan.scaling.autoscaling import with_autoscaled_size
from redoubt_operator.plan.scaling.headroom import limit_bytes
from redoubt_operator.resource.encoding_values import COMPRESSION_DIRECTIVES
from redoubt_operator.resource.maxmemory import (
    BUFFERS_BYTES,
    MIB,
    PROCESS_BYTES,
    memory_limit_bytes,
)
from redoubt_operator.resource.memory import EvictionPolicy
from redoubt_operator.resource.raw_fields import changed_paths, field_name, with_field_of
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.spec_in_effect import STATUS_FIELD, SpecOrigin, spec_text, stored_spec

MEMORY_FIELDS: Final = (
    ("resources", "limits", "memory"),
    ("resources", "requests", "memory"),
    ("podTemplate", "resources", "limits", "memory"),
    ("podTemplate", "resources", "requests", "memory"),
    ("memory", "percentOfLimit"),
    ("config", "maxmemory"),
    ("autoscaling",),
)
COMPRESSION_FIELDS: Final = tuple(("config", name) for name in COMPRESSION_DIRECTIVES)
LIMIT_BYTES_MIN: Final = PROCESS_BYTES + BUFFERS_BYTES
EVICTION_WARNING: Final = (
    " Warning: an allkeys policy in spec.memory.evictionPolicy also permits the change, but the members "
    "then evict keys until the data fits, and a revert does not bring those keys back."
)


def with_enough_memory(
    spec: ClusterSpec, origin: SpecOrigin, seen: Observation
) -> tuple[ClusterSpec, SpecOrigin, Blocker | None]:
    """Return the spec to run with its origin, and the blocker if that spec has the previous memory fields."""
    previous = seen.status.get(STATUS_FIELD) or _spec_of_volumes(spec, origin, seen)
    earlier = None if origin.text in ("", previous) else stored_spec(previous)
    if earlier is None or isinstance(seen.pods, Unknown) or isinstance(seen.claims, Unknown):
        return spec, origin, None
    wanted = with_autoscaled_size(spec, seen)
    shrinks = _room_bytes(wanted) < _room_bytes(with_autoscaled_size(earlier, seen))
    expands = compression.compresses_less(spec, earlier)
    if not shrinks and not expands:
        return spec, origin, None
    before, asked = json.loads(previous), json.loads(origin.text)
    held = asked
    for path in (*(MEMORY_FIELDS if shrinks else ()), *(COMPRESSION_FIELDS if expands else ())):
        held = with_field_of(before, held, path)
    fields = ", ".join(map(field_name, changed_paths(held, asked)))
    view = build_view(wanted, seen, seen.pods, seen.claims)
    blocker = _objection_to_expansion(wanted, view, fields) if expands else None
    if blocker is None and shrinks:
        blocker = _objection(wanted, view, fields)
    if blocker is None:
        return spec, origin, None
    if (mixed := stored_spec(spec_text(held))) is None:  # Another new value contradicts the memory fields.
        return earlier, replace(origin, text=previous), blocker
    return mixed, replace(origin, text=spec_text(held)), blocker


def _spec_of_volumes(spec: ClusterSpec, origin: SpecOrigin, seen: Observation) -> str:
    """Return the spec of a new cluster with the most memory that its retained volumes have had, or ""."""
    recorded = max(recorded_specs(seen), key=_room_bytes, default=None)
    if recorded is None or not origin.text:
        return ""
    # The new bounds of the autoscaler could lower that memory again.
    raw = with_field_of({}, json.loads(origin.text), ("autoscaling",))
    return spec_text(with_memory_of(recorded, spec, raw))


def _room_bytes(spec: ClusterSpec) -> float:
    return member_memory.room_bytes(spec, memory_limit_bytes(spec))


def _shards_with_data(view: ClusterView) -> list[Shard]:
    return [one for one in view.shards if (one.was_formed and not one.is_empty) or _is_adopting(view, one)]


def _objection_to_expansion(spec: ClusterSpec, view: ClusterView, fields: str) -> Blocker | None:
    """Only the uncompressed size is known, so that size also stands for a weaker compression."""
    if _room_bytes(spec) == math.inf:
        return None
    for shard in _shards_with_data(view):
        sizes = [
            (data_bytes(one), one.sample.saved_bytes)
            for one in _loaded(shard)
            if not isinstance(one.sample, Unknown)
        ]
        if not sizes or not _is_size_known(shard):
            evidence = f"The change of {fields} waits for the metrics of shard {shard.index}."
            hint = "The operator checks the change when it has scraped a member that has loaded its data."
            return Blocker(BlockerReason.MEMORY_TOO_SMALL, evidence, hint)
        needed_bytes = int(max((used + saved for used, saved in sizes if saved), default=0) / SHARE_MAX)
        if needed_bytes > _room_bytes(spec):
            evidence, remedy = _shortage(spec, shard, fields, needed_bytes)
            evidence += " That is the size of its data without compression."
            hint = f"{remedy} Until then, the members keep their compression."
            return Blocker(BlockerReason.MEMORY_TOO_SMALL, evidence, hint, needs_action=True)
    return None


def _objection(spec: ClusterSpec, view: ClusterView, fields: str) -> Blocker | None:
    shards = _shards_with_data(view)
    room_bytes = _room_bytes(spec)
    if not shards:
        return None
    if (memory_limit_bytes(spec) or math.inf) < LIMIT_BYTES_MIN:
        evidence = f"With the change of {fields}, a server would lack the memory to start."
        return _refusal(evidence, f"Set a memory limit of at least {LIMIT_BYTES_MIN // MIB}Mi.")
    if spec.memory.eviction_policy in CACHE_POLICIES:
        return None
    sizes = {one.index: max(map(data_bytes, _loaded(one))) for one in shards if _loaded(one)}
    merged_bytes = sum(sizes.values()) // spec.shards if spec.shards < len(shards) else 0
    shrinking = [one for one in shards if _is_shrinking(one, sizes.get(one.index, 0), room_bytes)]
    for shard in sorted(shrinking, key=lambda one: -sizes.get(one.index, 0)):
        needed_bytes = int(max(sizes.get(shard.index, 0), merged_bytes) / SHARE_MAX)
        if needed_bytes > room_bytes:
            blocker = _refusal(*_shortage(spec, shard, fields, needed_bytes), EVICTION_WARNING)
            return replace(blocker, needs_action=not _is_spreading(spec, view, len(shards)))
        if not _is_size_known(shard) and (wait := _size_unknown(spec, view, shard, fields)):
            return wait
    return None


def _size_unknown(spec: ClusterSpec, view: ClusterView, shard: Shard, fields: str) -> Blocker | None:
    """Permit an unchecked reduction only if it is the remedy, and a full member would keep its keys."""
    evidence = f"The change of {fields} waits until shard {shard.index} reports the size of its data."
    if not _lacks_capacity(view, shard):
        hint = "The operator checks the change when a member of the shard has loaded its data."
        return Blocker(BlockerReason.MEMORY_TOO_SMALL, evidence, hint)
    if spec.memory.eviction_policy is EvictionPolicy.NOEVICTION:
        return None
    remedy = (
        "Make room for the Pods, or permit the change without a check: set spec.memory.evictionPolicy to "
        "noeviction until the data is known to fit."
    )
    return _refusal(evidence, remedy)


def _is_adopting(view: ClusterView, shard: Shard) -> bool:
    """Return whether a shard has the volumes of an earlier cluster, whose data no master serves yet."""
    retained = (one for one in shard.claims if one.created_at_s < view.seen.meta.created_at_s)
    return shard.master is None and any(not one.is_blank for one in retained)


def _is_spreading(spec: ClusterSpec, view: ClusterView, shards: int) -> bool:
    """Return whether a scale-out may still make the shards smaller. One that fails has its own blocker."""
    is_sweeping = any(one.status is not None and one.status.sweeping for one in view.servers)
    return spec.shards > shards or (spec.shards == shards and (bool(view.journal.moves) or is_sweeping))


def _is_shrinking(shard: Shard, size_bytes: int, room_bytes: float) -> bool:
    """The revert of an increase that never reached a master takes nothing away from a full shard.

    After a failover to a member with the old limit, only the data shows that an earlier master was larger.
    """
    if exceeds_by_far(size_bytes, room_bytes):
        return True
    members = shard.staying if shard.master is None else [shard.master]
    return all((limit_bytes(one) or math.inf) > room_bytes for one in members)


def _loaded(shard: Shard) -> list[Server]:
    """Return the members that show the size of the data. A restarted master may wait for another shard."""
    current = [one for one in shard.servers if one.is_serving_master or one.is_synced_replica]
    return current or [one for one in shard.servers if one.data_version is not None]


def _is_size_known(shard: Shard) -> bool:
    """Without a current member, a copy that has not been seen may be larger than the loaded ones."""
    return any(shard.is_complete or one.is_serving_master or one.is_synced_replica for one in _loaded(shard))


def _lacks_capacity(view: ClusterView, shard: Shard) -> bool:
    """Return whether only a lower limit can let another member show the size of the data.

    An accepted reduction is never checked again, so the members that have a node report their sizes first.
    """
    scheduled = (one for one in shard.staying if not one.pod.unschedulable)
    if any(one.status is None or one.status.loading for one in scheduled):
        return False
    refusals = [one.text for one in view.seen.api_refusals if one.shard == shard.index]
    return any("memory" in text for text in (*refusals, *(one.pod.unschedulable for one in shard.servers)))


def _shortage(spec: ClusterSpec, shard: Shard, fields: str, needed_bytes: int) -> tuple[str, str]:
    """Return the evidence and the remedy."""
    needed_bytes = rounded_up(needed_bytes)
    limit_mib = sufficient_limit_mib(spec, needed_bytes)
    remedy = (
        "Raise maxmemory" if "maxmemory" in spec.config else f"Set a memory limit of {limit_mib}Mi or more"
    )
    evidence = (
        f"The change of {fields} would leave {int(_room_bytes(spec)) // MIB} MiB for data, but shard "
        f"{shard.index} needs {needed_bytes // MIB} MiB."
    )
    return evidence, f"{remedy}, or delete keys."


def _refusal(evidence: str, remedy: str, warning: str = "") -> Blocker:
    hint = f"{remedy} Until then, the members keep their memory.{warning}"
    return Blocker(BlockerReason.MEMORY_TOO_SMALL, evidence, hint, needs_action=True)
