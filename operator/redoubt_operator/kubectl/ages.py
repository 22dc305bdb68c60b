"""Format durations and the age of timestamps.

`kubectl redoubt why` and the overview use these short forms, which resemble the AGE column of `kubectl get`.
"""

from redoubt_operator.model.timestamps import seconds


def format_duration(duration_s: float) -> str:
    """Format a duration with a single unit: `45s`, `3m`, `2h` or `5d`."""
    whole_s = max(0, int(duration_s))
    for unit, unit_s in (("d", 86400), ("h", 3600), ("m", 60)):
        if whole_s >= 2 * unit_s:
            return f"{whole_s // unit_s}{unit}"
    return f"{whole_s}s"


def format_age(timestamp: str, now_s: float) -> str:
    """Format an RFC 3339 timestamp as in `3m ago`."""
    at_s = seconds(timestamp)
    return "at an unknown time" if at_s is None else f"{format_duration(now_s - at_s)} ago"
