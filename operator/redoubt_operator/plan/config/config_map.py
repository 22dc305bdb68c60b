"""Reconcile the ConfigMap that holds redis.conf.

A server does not start with a directive that it rejects or does not know. The file therefore gets a directive
only after a running server has accepted it, or if the directive cannot be tried at run time. The encodings
that a server needs to load its volume are checked by `encoding_values.py` instead.
"""

from redoubt_operator.model import names
from redoubt_operator.model.actions import ApplyObject
from redoubt_operator.model.conditions import ConfigApplied
from redoubt_operator.model.observation import Manifest, Unknown
from redoubt_operator.plan.config.live_config import (
    TRIAL_S,
    refused_directives,
    unknown_directives,
    unsettled_directives,
)
from redoubt_operator.plan.config.standalone import standalone_directives
from redoubt_operator.plan.config.user_limits import user_limit_directives
from redoubt_operator.plan.core.conditions import age_s
from redoubt_operator.plan.core.draft import WAITING_S, Draft
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.durability.settings import durability_directives
from redoubt_operator.plan.manifests import objects
from redoubt_operator.plan.network.external_access import external_directives
from redoubt_operator.plan.network.sentinel import unsupported_sentinel_directives
from redoubt_operator.plan.network.stable_addresses import stable_directives
from redoubt_operator.plan.owned.apply import apply_missing
from redoubt_operator.resource.encoding_values import valid_encodings
from redoubt_operator.resource.spec import ClusterSpec


def reconcile_config_map(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Apply redis.conf without the directives that servers reject, do not know or have not yet accepted."""
    if spec.tls.phase is None:
        return
    meta, maps = view.seen.meta, view.seen.config_maps
    live: Manifest = {}
    if not isinstance(maps, Unknown):
        name = names.config_map_name(meta.name)
        live = next((one for one in maps if one["metadata"]["name"] == name), {})
    lines = objects.redis_conf_lines(view.seen)
    refused = (
        one.directive
        for one in refused_directives(spec, view)
        if f"{one.directive} {one.value}" in lines or not live
    )
    is_tried = age_s(view.seen, ConfigApplied.name, "False", now_s) >= TRIAL_S
    unsettled = unsettled_directives(spec, view, is_tried=is_tried)
    if any(not one.is_blank for shard in view.shards if shard.master is None for one in shard.claims):
        unsettled -= valid_encodings(spec.config)  # A server must load such a volume before any trial.
    left_out = {*unknown_directives(spec, view), *refused, *unsupported_sentinel_directives(view, lines)}
    durability = durability_directives(spec, view)
    limits = user_limit_directives(spec, view, draft)
    further = {
        **external_directives(spec, view, lines),
        **stable_directives(spec, view, lines),
        **durability,
        **limits,
    }
    standalone = standalone_directives(spec, view)
    further |= standalone
    own = durability.keys() | limits.keys() | standalone.keys()
    wanted = objects.config_map(spec, meta, left_out - own, unsettled - own, live, further)
    if objects.TLS_CONFIG_FILE in (live.get("data") or {}).keys() - wanted["data"].keys():
        draft.do(
            ApplyObject(wanted, "Removing the TLS configuration because no Pod has a certificate."), WAITING_S
        )
        return
    apply_missing((wanted,), maps, view, draft)
