"""The ratio of Redoubt to the best reference server, for the tables and the goals of the benchmarks.

A ratio above 1 always means that Redoubt is better. A ratio is computed from the formatted cells of its row,
so a reader who divides those cells gets the same number.
"""

from __future__ import annotations


def ratio_of(ours: str, *references: str, is_rate: bool = False) -> float:
    """Compare cells such as "1,002.4 µs". The cells are costs, unless `is_rate` says that more is better."""
    own, *others = (float(cell.split()[0].replace(",", "")) for cell in (ours, *references))
    dividend, divisor = (own, max(others)) if is_rate else (min(others), own)
    # A very short trial run can round a cell to zero.
    return dividend / divisor if divisor else float("nan")


def ratio_cell(ratio: float) -> str:
    """Format a ratio. No other result has this notation."""
    return f"**{ratio:.2f}x**"


def cost_cell(cost: float) -> str:
    """Format a cost with enough digits for a ratio."""
    return f"{cost:,.{2 if cost < 10 else 1}f}"
