"""One result of a search benchmark, and its line in a table."""

from __future__ import annotations

from typing import Final, NamedTuple

from bench.support.report import row_of

HEAD: Final = row_of(["Work", "Redoubt", "Reference", "Ratio"])


class Row(NamedTuple):
    """A value, and the value of a reference from the same run."""

    work: str
    value: float
    reference: float
    unit: str
    reference_name: str

    def line(self, prefix: str) -> str:
        value, reference = (f"{_rounded(one)} {self.unit}".strip() for one in (self.value, self.reference))
        ratio = f"{self.value / self.reference:.2f}"
        return row_of([prefix + self.work, value, f"{reference} ({self.reference_name})", ratio])


def _rounded(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
