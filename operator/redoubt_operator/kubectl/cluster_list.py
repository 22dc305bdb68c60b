"""`kubectl redoubt status` without a name: one line for each cluster, from its status.

NAME    PHASE     MEMBERS  SLOTS  MEMORY  MESSAGE
basket  Updating  3/3      16384  41%     Migrating 1365 slots from shard 0 to shard 3 ...
cache   Running   3/3      16384  88%     All 16384 slots are served. 3 of 3 replicas are in sync.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rich.text import Text

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.overview.sites import site_cell
from redoubt_operator.kubectl.table import Column, Row, hidden_columns_line, lay_out

COLUMNS: Final = (
    Column("NAMESPACE"),
    Column("NAME"),
    Column("PHASE"),
    Column("MEMBERS", hide_order=2),
    Column("SLOTS", is_right=True, hide_order=1),
    Column("MEMORY", is_right=True, hide_order=3),
    Column("MESSAGE", wraps=True),
)
SITE: Final = Column("SITE", shorten=lambda cell: cell.partition(",")[0], hide_order=4)
"""Precedes MESSAGE if some cluster has sites. A narrow terminal shows only the role."""


def list_page(manifests: Sequence[Json], is_of_all: bool, width: int | None) -> list[Text]:
    """Render the table. `is_of_all` adds the namespaces. `width` is the terminal's width, or None."""
    first = 0 if is_of_all else 1
    has_sites = any(site_cell(one.get("status") or {}) for one in manifests)
    columns = (*COLUMNS[:-1], SITE, COLUMNS[-1]) if has_sites else COLUMNS
    rows = []
    for manifest in manifests:
        metadata, status = manifest["metadata"], manifest.get("status") or {}
        phase = str(status.get("phase", "Unknown"))
        cells = [
            str(metadata["namespace"]),
            str(metadata["name"]),
            phase,
            *(str(status.get(field, "")) for field in ("members", "slots", "memory")),
            *([site_cell(status)] if has_sites else []),
            str(status.get("message", "Not reconciled yet")),
        ]
        rows.append(Row(cells[first:], "" if phase == "Running" else "yellow"))
    table = lay_out(columns[first:], rows, width)
    return [*table.lines, *hidden_columns_line(table, width)]
