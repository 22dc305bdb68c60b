"""Print a memory report: the findings first, and then the tables behind them.

A tilde marks each estimate. Names are in the last columns, because they can be long.
"""

from __future__ import annotations

from typing import Final

from rich.text import Text

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.ages import format_duration
from redoubt_operator.kubectl.memory.findings import PARTS, format_size, used_percent
from redoubt_operator.kubectl.table import Column, Row, hidden_columns_line, lay_out

SHARD_COLUMNS: Final = (
    Column("SHARD"),
    Column("POD", hide_order=1),
    Column("KEYS", is_right=True, hide_order=2),
    *(
        Column(title, is_right=True)
        for title in ("MEM%", "DATA", "INDEXES", "CLIENTS", "REPL", "FRAG", "GROWTH/H", "FULL IN")
    ),
)

EMPTY: Final = '""'  # The empty key would be a blank cell.


def memory_page(report: Json, width: int | None) -> list[Text]:
    """Render the report. `width` is the terminal's width, or None for no limit."""
    shards = report["shards"]
    errors = [Text(f"Shard {one['shard']}: {one['message']}", style="red") for one in report["errors"]]
    if not shards:
        return errors
    keys, used = (sum(one[name] for one in shards) for name in ("keys", "datasetBytes"))
    headline = (
        f"{report['cluster']}: {keys:,} keys use {format_size(used)} on {len(shards)} of "
        f"{report['shardCount']} shards. Skew: {report['skew']:.2f}"
    )
    table = lay_out(SHARD_COLUMNS, [_shard_row(one) for one in shards], width)
    prefixes = [_prefix_row(one) for one in report["prefixes"]]
    lines = [
        Text(headline, style="bold"),
        *errors,
        *(Text(f"- {one}") for one in report["findings"]),
        Text(),
        *table.lines,
        *hidden_columns_line(table, width),
        *_table("MEMORY|SHARE|KEYS|NO TTL|PATTERN|PREFIX|EXAMPLE", prefixes, names=3),
        *_table("MEMORY|SHARD|DB|TYPE|TTL|LARGEST KEYS", [_key_row(one) for one in report["largestKeys"]]),
        *_table("CPU|OF SHARD|SHARD|BUSIEST KEYS", [_hot_row(one) for one in report["busiestKeys"]]),
    ]
    if any(one["estimated"] for one in report["prefixes"]):
        note = f"~ marks an estimate. The prefixes come from a sample of {report['sampledKeys']:,} keys."
        lines += [Text(), Text(note, style="dim")]
    return lines


def _table(titles: str, rows: list[Row], names: int = 1) -> list[Text]:
    """Lay out a table whose last columns hold names, and whose other columns hold numbers."""
    words = titles.split("|")
    columns = [Column(title, is_right=index < len(words) - names) for index, title in enumerate(words)]
    return [Text(), *lay_out(columns, rows, None).lines] if rows else []


def _shard_row(shard: Json) -> Row:
    growth, left_s = shard["growthBytesPerHour"], shard["secondsUntilFull"]
    cells = [str(shard["shard"]), shard["pod"], f"{shard['keys']:,}"]
    cells.append(f"{used_percent(shard):.0f}%" if shard["maxmemoryBytes"] else "-")
    cells += [format_size(shard[name]) for name in ("dataBytes", *PARTS)]
    cells.append("-" if growth is None else f"~{format_size(growth)}")
    return Row([*cells, "-" if left_s is None else f"~{format_duration(left_s)}"])


def _prefix_row(row: Json) -> Row:
    size, share = format_size(row["bytes"]), f"{row['memoryPercent']:.0f}%"
    cells = (size, share, f"{row['keys']:,}", f"{row['noTtlPercent']:.0f}%")
    names = (row["prefix"] or EMPTY, row["keyPrefix"] or "-", row["exampleKey"] or "-")
    return Row([*("~" * row["estimated"] + cell for cell in cells), *names])


def _key_row(key: Json) -> Row:
    name, ttl = (key["key"] or EMPTY) + "..." * key["truncated"], "yes" if key["hasTtl"] else "no"
    return Row([format_size(key["bytes"]), str(key["shard"]), str(key["database"]), key["type"], ttl, name])


def _hot_row(key: Json) -> Row:
    time = f"~{key['cpuMicroseconds'] / 1000:.1f}ms"
    return Row([time, f"~{key['shardPercent']:.0f}%", str(key["shard"]), key["key"] or EMPTY])
