"""Choose the spec that a cluster runs: the current one or, while that is invalid, the last valid one.

A typo in one field must not stop failovers or backups. The status keeps the last valid spec, so that it
survives a restart of the operator. It is stored as JSON text, because server-side apply would merge an object
field by field, and the CRD would need a second copy of the spec's schema.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec, read_spec

STATUS_FIELD: Final = "lastValidSpec"


@dataclass(frozen=True, slots=True)
class SpecOrigin:
    """Where the spec in effect comes from."""

    text: str = ""  # The spec in effect as JSON, for the status.
    faults: tuple[str, ...] = ()  # Why the resource's current spec is not the one in effect.


UNRECORDED: Final = SpecOrigin()


def spec_in_effect(manifest: Mapping[str, Any]) -> tuple[ClusterSpec | InvalidSpec, SpecOrigin]:
    """Return the spec to run. It is invalid only if the status has no valid spec either."""
    raw = manifest.get("spec") or {}
    spec = read_spec(raw)
    if isinstance(spec, ClusterSpec):
        return spec, SpecOrigin(json.dumps(raw, sort_keys=True, separators=(",", ":")))
    text = (manifest.get("status") or {}).get(STATUS_FIELD, "")
    with suppress(ValueError):
        stored = json.loads(text)
        if isinstance(stored, dict) and isinstance(last_valid := read_spec(stored), ClusterSpec):
            return last_valid, SpecOrigin(text, spec.messages)
    return spec, UNRECORDED
