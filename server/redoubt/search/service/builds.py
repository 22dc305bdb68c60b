"""The state of the indexes that are not built yet, as INFO and REDOUBT STATUS report it.

The operator delays planned work for any build. It takes a replica out of the read Service only for a rebuild.
"""

from __future__ import annotations

from typing import NamedTuple

from redoubt.hooks.search import build_fields


class Build(NamedTuple):
    """One unfinished build. A rebuild follows a restart or a full sync."""

    share: float
    is_rebuild: bool
    began_ms: int


def status_fields(builds: list[Build], now_ms: int) -> list[tuple[str, int]]:
    """Summarize the builds by the least complete one and the oldest one."""
    percent = int(100 * min([build.share for build in builds], default=1.0))
    began_ms = min([build.began_ms for build in builds], default=now_ms)
    rebuilding = sum(build.is_rebuild for build in builds)
    return build_fields(len(builds), rebuilding, percent, max(0, now_ms - began_ms))
