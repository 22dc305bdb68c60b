"""The results of a search benchmark, and their table."""

from __future__ import annotations

from typing import Final, NamedTuple

from bench.support.ratios import ratio_cell, ratio_of
from bench.support.report import row_of, table_of

HEAD: Final = ("Work", "Redoubt", "Reference", "Ratio")


class Row(NamedTuple):
    """A value, and the value of a reference from the same run."""

    work: str
    value: float
    reference: float
    unit: str
    reference_name: str
    # Only the cost of another product gives a ratio. Other references are limits, or Redoubt's own results.
    has_peer: bool = False

    def cells(self) -> list[str]:
        value, reference = (f"{_rounded(one)} {self.unit}".strip() for one in (self.value, self.reference))
        ratio = ratio_cell(ratio_of(value, reference)) if self.has_peer else ""
        return [self.work, value, f"{reference} ({self.reference_name})", ratio]


def table(rows: list[Row]) -> list[str]:
    """Return the lines of a table, without the last column if no row has a ratio."""
    end = None if any(row.has_peer for row in rows) else -1
    return table_of(row_of(HEAD[:end]), [row_of(row.cells()[:end]) for row in rows])


def _rounded(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
