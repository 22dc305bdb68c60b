"""Choose the spec that a cluster runs: the current one or, while that is invalid, the last valid one.

A typo in one field must not stop failovers or backups. The status keeps the last valid spec, so that it
survives a restart of the operator. It is stored as JSON text, because server-side apply would merge an object
field by field, and the CRD would need a second copy of the spec's schema.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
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
        return spec, SpecOrigin(spec_text(raw))
    text = (manifest.get("status") or {}).get(STATUS_FIELD, "")
    last_valid = stored_spec(text)
    if last_valid is None:
        return spec, UNRECORDED
    # A promotion is a repair, so it must not wait for the correction of an unrelated field.
    sites, primary = last_valid.sites, (raw.get("sites") or {}).get("primary")
    if sites is not None and primary in [one.name for one in sites.members]:
        last_valid = replace(last_valid, sites=replace(sites, primary=str(primary)))
    return last_valid, SpecOrigin(text, spec.messages)


def spec_text(raw: Mapping[str, Any]) -> str:
    """Return a raw spec in the form that the status stores."""
    return json.dumps(raw, sort_keys=True, separators=(",", ":"))


def stored_spec(text: str) -> ClusterSpec | None:
    """Parse a spec from the status. Return None if the text is missing or invalid."""
    with suppress(ValueError):
        stored = json.loads(text)
        if isinstance(stored, dict) and isinstance(spec := read_spec(stored), ClusterSpec):
            return spec
    return None
