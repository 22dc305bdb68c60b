"""Record on each volume how much memory and which compression its data has had.

A resource that is deleted and applied again has lost its status, and with it the previous spec and the
autoscaled size. The record replaces both, so a new cluster on retained volumes passes the same check as a
reduction of memory (scaling/memory_fit.py). Volumes of earlier operator versions have no record.
"""

from typing import Final

from redoubt_operator.model.observation import Observation, Unknown
from redoubt_operator.resource.encoding_values import COMPRESSION_DIRECTIVES
from redoubt_operator.resource.raw_fields import Raw, leaves, with_field_of
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.spec_in_effect import spec_text, stored_spec

POD_TEMPLATE: Final = "podTemplate"


def memory_record(spec: ClusterSpec) -> str:
    """Return the memory fields of a spec as a raw spec in JSON."""
    return spec_text(_memory_fields(spec))


def recorded_specs(seen: Observation) -> list[ClusterSpec]:
    """Return the records of the volumes, each as a spec with only memory fields."""
    claims = () if isinstance(seen.claims, Unknown) else seen.claims
    texts = {one.memory for one in claims if one.memory and not one.is_retired and not one.is_blank}
    return [spec for text in sorted(texts) if (spec := stored_spec(text)) is not None]


def with_memory_of(recorded: ClusterSpec, spec: ClusterSpec, raw: Raw) -> Raw:
    """Return `raw`, which is the raw form of `spec`, with each memory field that differs in the record."""
    source = _memory_fields(recorded)
    old, new = dict(leaves(source)), dict(leaves(_memory_fields(spec)))
    for path in sorted(old.keys() | new.keys()):
        if old.get(path) != new.get(path):
            raw = with_field_of(source, raw, path)
            if path[0] == "resources":
                raw = with_field_of({}, raw, (POD_TEMPLATE, *path))
    return raw


def _memory_fields(spec: ClusterSpec) -> Raw:
    template = spec.pod_template.resources
    limits = {**spec.resources.limits, **(template.limits if template else {})}
    requests = {**spec.resources.requests, **(template.requests if template else {})}
    fields = {
        "resources": {
            "limits": {"memory": limits.get("memory")},
            "requests": {"memory": requests.get("memory")},
        },
        "memory": {"percentOfLimit": spec.memory.percent_of_limit},
        "config": {name: spec.config.get(name) for name in ("maxmemory", *COMPRESSION_DIRECTIVES)},
    }
    raw: Raw = {}
    for path, _ in leaves(fields):
        raw = with_field_of(fields, raw, path)  # This drops the unset fields.
    return raw
