"""Name the spec fields that can be the cause of a blocker.

Kubernetes describes a failure in the terms of a Pod or a Service, but the user must correct the
RedoubtCluster. During an update, the suspects are the fields that the update changes. Otherwise they are the
fields whose values the evidence quotes or, in a new cluster, all fields that shape the Pods.
The archive Pod has no earlier spec to compare with, so it is treated like a new cluster.
A LimitRange or a quota also stops an update of unrelated fields, so such a blocker narrows its suspects.
"""

import json
import re
from dataclasses import replace
from itertools import takewhile
from typing import Any, Final

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.resource.raw_fields import Path, Raw, changed_paths, field_name, leaves

POD_FAILURES: Final = frozenset(
    {
        BlockerReason.POD_CANNOT_START,
        BlockerReason.CONTAINER_CRASHES,
        BlockerReason.SIDECAR_FAILING,
        BlockerReason.ROLL_HALTED,
        BlockerReason.REQUEST_REFUSED,
    }
)
POD_FIELDS: Final = ("image", "podTemplate", "placement", "storage", "resources", "replicasPerShard")
# The fields that can explain a reason of the Archived condition, by the beginning of that reason.
ARCHIVE_FIELDS: Final = {
    "PodRefused": ("jobPodTemplate", "archive"),
    "PodWaits": ("jobPodTemplate", "archive"),
    "Store": ("archive",),
}
NAMED_MAX: Final = 8
DEPTH_MAX: Final = 3  # Enough for spec.resources.limits.memory.


def name_suspect_fields(draft: Draft, text: str, working: str, *, is_new: bool) -> None:
    """Extend the hints. `text` is the spec in effect, and `working` the spec before an update, as JSON."""
    for at, blocker in enumerate(draft.blockers):
        if blocker.reason in POD_FAILURES and text:
            before = json.loads(working) if working else {} if is_new else None
            paths = _suspects(blocker.evidence, json.loads(text), before, POD_FIELDS)
            if blocker.suspects:
                paths = [one for one in paths if not set(one).isdisjoint(blocker.suspects)]
            if cause := _cause(paths):
                draft.blockers[at] = replace(blocker, hint=f"{cause} {blocker.hint}")
    row = (draft.archive or {}).get("archive", {})
    for reason, fields in ARCHIVE_FIELDS.items():
        if text and row.get("reason", "").startswith(reason):
            raw = {name: value for name, value in json.loads(text).items() if name in fields}
            draft.archive_hint = _cause(_suspects(row["message"], raw, {}, fields))


def _cause(paths: list[Path]) -> str:
    names = list(dict.fromkeys(field_name(_plain(one)) for one in paths))
    return f"The cause may be in {', '.join(names[:NAMED_MAX])}." if names else ""


def _plain(path: Path) -> Path:
    """Cut a path before a free-form key. Administrators copy commands from hints."""
    depth = len(path) if path[0] == "archive" else DEPTH_MAX
    return tuple(takewhile(re.compile(r"[\w./-]{1,63}").fullmatch, path[:depth]))


def _suspects(evidence: str, raw: Raw, before: Raw | None, fields: tuple[str, ...]) -> list[Path]:
    quoted = set(re.findall(r'"([^"]+)"', evidence))
    found = [path for path, value in leaves(raw) if not quoted.isdisjoint((path[-1], *_texts(value)))]
    changed = [] if before is None else [one for one in changed_paths(before, raw) if one[0] in fields]
    return [*found, *changed] if before else found or changed


def _texts(value: Any) -> list[str]:
    if isinstance(value, dict | list):
        return [
            text for one in (value.values() if isinstance(value, dict) else value) for text in _texts(one)
        ]
    return [value] if isinstance(value, str) else []
