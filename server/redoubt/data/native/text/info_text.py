"""Format the text of INFO, for `redoubt.reports.info` and its sections.

Formatting 260 fields in Python takes longer than collecting them.
"""

from __future__ import annotations


def joined_fields(parts: list[str | list[tuple[str, str | int]]]) -> bytes:
    """Join literal texts and lists of fields. Each field becomes a `name:value` line."""
    texts = [
        part if isinstance(part, str) else "".join([f"{name}:{value}\r\n" for name, value in part])
        for part in parts
    ]
    return "".join(texts).encode("utf-8", "surrogateescape")


def fixed_point(number: float, places: int) -> str:
    """Format a number with this many decimal places."""
    return f"{number:.{places}f}"
