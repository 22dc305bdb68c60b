"""Tells apart the timelines of archivers that have the same source identity.

A cluster that is restored into another Kubernetes cluster keeps its namespace, its name and its bucket. The
operator therefore gives each archiver an `Owner`. An archiver resumes and prunes only its owner's timelines.

The owner is a prefix of the manifest's ID, because older releases refuse a manifest with an unknown field.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from redoubt.backup.format.manifest import Manifest

_OWNER: Final = re.compile(r"([A-Za-z0-9-]{1,64})\.([0-9]{1,12})")


@dataclass(frozen=True, slots=True)
class Owner:
    """The place where a source runs, and the Unix time at which the source was created there."""

    name: str = ""
    since_s: int = 0

    def timeline_id(self, unique: str) -> str:
        """Return the ID of a new timeline."""
        return f"{self.name}.{self.since_s}.{unique}" if self.name else unique


NO_OWNER: Final = Owner()


def parse_owner(text: str) -> Owner:
    """Parse NAME.SECONDS. Return NO_OWNER for any other text."""
    found = _OWNER.fullmatch(text)
    return Owner(found[1], int(found[2])) if found else NO_OWNER


def recorded_owner(manifest: Manifest) -> Owner:
    """Return the owner that wrote a timeline, or NO_OWNER."""
    return parse_owner(manifest.id.rpartition(".")[0])


def owned_by(owner: Owner, manifests: Sequence[Manifest]) -> list[Manifest]:
    """Return an owner's share of the timelines of one source, in their order.

    Older releases recorded no owner. Such a timeline counts if it began after the source was created and
    before the owner's first timeline. That holds for an upgraded cluster, but not for a copy.
    """
    recorded = [(one, recorded_owner(one).name) for one in manifests]
    first_ms = min((one.created_at_ms for one, name in recorded if name == owner.name), default=float("inf"))
    return [
        one
        for one, name in recorded
        if name == owner.name or (not name and owner.since_s * 1000 <= one.created_at_ms < first_ms)
    ]
