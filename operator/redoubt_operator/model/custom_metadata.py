"""Add a user's labels and annotations to an object, and remove them when they leave the spec.

An annotation on the object records the additions. The operator therefore never removes an entry that another
tool has set. An object without additions has no record.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from redoubt_operator.model.names import GROUP

RECORD: Final = f"{GROUP}/customized"
PARTS: Final = ("labels", "annotations")

type CustomMetadata = Mapping[str, Mapping[str, Any]]
"""Entries by part. Any part besides `PARTS` is only recorded, and the caller applies that part."""


@dataclass(frozen=True, slots=True)
class GeneratedSecret:
    """The identity of a Secret that the operator created, and the result of `live_metadata`."""

    name: str
    uid: str
    metadata: CustomMetadata


def with_metadata(manifest: Mapping[str, Any], custom: CustomMetadata) -> dict[str, Any]:
    """Return a manifest with the additions and their record. The manifest's own entries take precedence."""
    metadata = dict(manifest["metadata"])
    for part, entries in _with_record(custom).items():
        if entries:
            metadata[part] = {**entries, **(metadata.get(part) or {})}
    return {**manifest, "metadata": metadata}


def live_metadata(metadata: Mapping[str, Any]) -> CustomMetadata:
    """Project the labels and annotations of a customized object. Other objects cost no memory."""
    return {part: metadata.get(part) or {} for part in PARTS} if recorded(metadata) else {}


def recorded(metadata: Mapping[str, Any]) -> CustomMetadata:
    """Return the additions that an object's metadata records. A malformed record counts as empty."""
    try:
        record = json.loads((metadata.get("annotations") or {})[RECORD])
        return {part: dict(entries) for part, entries in record.items()}
    except KeyError, ValueError, TypeError, AttributeError:
        return {}


def is_record_outdated(live: Mapping[str, Any], wanted: Mapping[str, Any]) -> bool:
    """Return whether two manifests record different additions, as they do after a removal from the spec."""
    return recorded(live["metadata"]) != recorded(wanted["metadata"])


def metadata_patch(live: CustomMetadata, custom: CustomMetadata) -> CustomMetadata:
    """Return the merge patch that brings live metadata up to date. The patch is empty if nothing differs."""
    before, patch = _with_record(recorded(live)), {}
    for part, entries in _with_record(custom).items():
        wanted = {**dict.fromkeys(before[part]), **entries}
        if changed := {key: value for key, value in wanted.items() if live.get(part, {}).get(key) != value}:
            patch[part] = changed
    return patch


def _with_record(custom: CustomMetadata) -> CustomMetadata:
    entries = {part: dict(custom.get(part, {})) for part in PARTS}
    if record := {part: values for part, values in custom.items() if values}:
        entries["annotations"][RECORD] = json.dumps(record, sort_keys=True, separators=(",", ":"))
    return entries
