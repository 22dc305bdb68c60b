"""Format sizes and times for the output of the command-line tools.

Sizes use binary units. Times are whole seconds in UTC, as in Kubernetes.
"""

from __future__ import annotations

from datetime import UTC, datetime


def size_text(size: int) -> str:
    """Format a size such as `1.5 MiB`."""
    if size < 1024:
        return f"{size} B"
    number = float(size)
    for unit in ("KiB", "MiB", "GiB"):
        number /= 1024
        if number < 1024:
            return f"{number:.1f} {unit}"
    return f"{number / 1024:.1f} TiB"


def time_text(time_ms: int) -> str:
    """Format a time as RFC 3339 in UTC."""
    return datetime.fromtimestamp(time_ms // 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
