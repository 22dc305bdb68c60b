"""`kubectl redoubt backups CLUSTER`: lists a cluster's backups and recoverable ranges, the newest last.

    BACKUP            TAKEN                 SHARDS     KEYS      SIZE  MESSAGE
    nightly-20260130  2026-01-30T02:00:04Z       3  1204011  81.4 MiB  1204011 keys of 3 shards
    archive           2026-01-31T14:05:12Z                             recoverable from ... to ...

For the archive, TAKEN is the end of a range. The backups of a deleted cluster are listed, too.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from rich.text import Text

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import BACKUPS, CLUSTERS, Json
from redoubt_operator.kubectl.table import Column, Row, hidden_columns_line, lay_out
from redoubt_operator.kubectl.untrusted_text import readable
from redoubt_operator.plan.core.jobs import Phase

MIB: Final = 1024 * 1024
COLUMNS: Final = (
    Column("BACKUP"),
    Column("TAKEN"),
    Column("SHARDS", is_right=True, hide_order=1),
    Column("KEYS", is_right=True, hide_order=2),
    Column("SIZE", is_right=True, hide_order=3),
    Column("MESSAGE", wraps=True),
)


async def read_backups(kube: Kube, namespace: str, cluster: str) -> list[Row]:
    """Return a row for each backup of a cluster and each range of its archive. Raises ApiError."""
    manifest, found = await asyncio.gather(
        kube.get(CLUSTERS, namespace, cluster), kube.list_objects(BACKUPS, namespace, {})
    )
    own = [one for one in readable(found) if one["spec"].get("clusterName") == cluster]
    rows = sorted((_row(one) for one in own), key=lambda row: row.cells[1])
    return [*rows, *_archive_rows(readable((manifest or {}).get("status") or {}))]


def _archive_rows(status: Json) -> list[Row]:
    def row(name: str, until: str, message: str, style: str = "") -> Row:
        return Row([name, until, "", "", "", message], style)

    recoverable = status.get("recoverable") or {}
    rows = [
        row(name, one["until"], f"{what} from {one['from']} to {one['until']}", style)
        for field, name, what, style in (
            ("ranges", "archive", "recoverable", ""),
            ("gaps", "gap", "not recoverable", "yellow"),
        )
        for one in recoverable.get(field) or ()
    ]
    if not rows and status.get("archivedUntil"):
        rows.append(row("archive", status["archivedUntil"], "recoverable up to this time"))
    elif until := recoverable.get("unidentifiedUntil"):
        rows.append(row("unidentified", until, "timelines without a source may cover earlier times"))
    # A gap comes before the range that follows it, even if that range lasts a single second.
    return sorted(rows, key=lambda one: (one.cells[1], one.cells[0] != "gap"))


def _row(backup: Json) -> Row:
    status = backup.get("status") or {}
    size = status.get("storedBytes")
    cells = [
        str(backup["metadata"]["name"]),
        str(status.get("createdAt", "")),
        *(str(status.get(field, "")) for field in ("shards", "keys")),
        "" if size is None else f"{int(size) / MIB:.1f} MiB",
        str(status.get("message", "Not reconciled yet")),
    ]
    return Row(cells, "" if status.get("phase") == Phase.COMPLETE else "yellow")


def backups_page(rows: Sequence[Row], width: int | None) -> list[Text]:
    """Render the table. `width` is the terminal's width, or None for no limit."""
    table = lay_out(COLUMNS, rows, width)
    return [*table.lines, *hidden_columns_line(table, width)]
