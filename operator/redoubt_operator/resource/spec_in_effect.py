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
    last_valid = stored_spec(text)
    return (spec, UNRECORDED) if last_valid is None else (last_valid, SpecOrigin(text, spec.messages))


def stored_spec(text: str) -> ClusterSpec | None:
    """Parse a spec from the status. Return None if the text is missing or invalid."""
    with suppress(ValueError):
        stored = json.loads(text)
        if isinstance(stored, dict) and isinstance(spec := read_spec(stored), ClusterSpec):
            return spec
    return None
