"""`kubectl redoubt status CLUSTER`: render the status page of one cluster.

    cache (namespace shop)   Running   16384 slots, 3/3 masters/replicas
    All 16384 slots are served. 3 of 3 replicas are in sync.
    SHARD  SLOTS    POD          ROLE     STATE    NODE    ZONE     MEMORY  MEM%  KEYS ...
    0      0-5460   cache-0-0    master   Serving  node-1  a     12Mi/51Mi   23%  1000 ...
                    └ cache-0-1  replica  InSync   node-2  b     ...

Blockers and unhealthy conditions come first, followed by the overview (overview/) and by each shard's master
and replicas. A Pod that could not be scraped shows the metrics from the status, which are up to 30 seconds
old, and a note says so.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from textwrap import wrap
from typing import Final

from rich.text import Text

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.cluster_snapshot import ClusterSnapshot, members_of
from redoubt_operator.kubectl.overview.entry import Tone
from redoubt_operator.kubectl.overview.related_entries import related_entries
from redoubt_operator.kubectl.overview.status_entries import COVERED_CONDITIONS, status_entries
from redoubt_operator.kubectl.table import Column, Row, hidden_columns_line, lay_out
from redoubt_operator.model.conditions import CONDITIONS
from redoubt_operator.model.durability import durability_by_shard
from redoubt_operator.model.slots import parse_slots, slots_in
from redoubt_operator.observe.samples import EVICTED, HITS, KEYS, LIMIT, MISSES, USED
from redoubt_operator.plan.core.messages import named

MIB: Final = 1024 * 1024
# The conditions of a healthy cluster. The page shows any deviation.
EXPECTED: Final = {name: one.healthy for name, one in CONDITIONS.items() if one.healthy}
# In these phases, unhealthy conditions are expected.
ASLEEP: Final = ("Hibernating", "Hibernated")
STYLES: Final = {Tone.WAITING: "yellow", Tone.BAD: "red"}


def page(snapshot: ClusterSnapshot, width: int | None) -> list[Text]:
    """Render the page. `width` is the terminal's width, or None for no limit."""
    metadata, status = snapshot.manifest["metadata"], snapshot.manifest.get("status") or {}
    lines = [
        headline(metadata, status),
        Text(str(status.get("message", "Not reconciled yet"))),
        *(Text(line, style="yellow") for line in problems(status)),
    ]
    if snapshot.staleness.warning:
        lines.insert(1, Text(snapshot.staleness.warning, style="bold red"))
    lines += [Text(f"Warning: {one}", style="yellow") for one in status.get("warnings") or ()]
    waiting = (status.get("maintenance") or {}).get("message")
    if waiting and waiting != status.get("message"):
        lines.append(Text(waiting))
    if durability := durability_line(status):
        lines.append(Text(durability))
    if failover := failover_line(status):
        lines.append(Text(failover))
    lines += [Text(line) for line in move_lines(status)]
    lines += _overview(snapshot, status, width)
    lines += _table(snapshot, status.get("shards") or [], width)
    pods = [str(member["pod"]) for member in members_of(snapshot.manifest)]
    unscraped = [pod for pod in pods if not snapshot.metrics.get(pod)]
    if unscraped:
        note = f"Could not scrape {len(unscraped)} of {len(pods)} Pods. Their metrics come from the status."
        lines.append(Text(note, style="dim"))
    if status.get("observedGeneration") != metadata.get("generation"):
        lines.append(Text("The operator has not reconciled the latest spec yet.", style="yellow"))
    return lines


def headline(metadata: Json, status: Json) -> Text:
    """Render the cluster's name, phase and size."""
    phase = str(status.get("phase", "Unknown"))
    style = "bold green" if phase == "Running" else "bold yellow"
    where = f" (namespace {metadata['namespace']})"
    is_replicated = status.get("topology") == "Replicated"
    slots = "Replicated topology" if is_replicated else f"{status.get('slots', 0)} slots"
    return Text.assemble(
        (metadata["name"], "bold"),
        where,
        "   ",
        (phase, style),
        f"   {slots}, {status.get('members', '0/0')} masters/replicas",
    )


def problems(status: Json) -> list[str]:
    """Return lines for the blockers with their hints, and then for the unhealthy conditions."""
    lines = []
    for blocker in status.get("blockers") or []:
        shard = f"shard {blocker['shard']}: " if "shard" in blocker else ""
        lines.append(f"! {shard}{blocker['reason']}: {blocker['evidence']}")
        if blocker.get("hint"):
            lines.append(f"  {blocker['hint']}")
    if status.get("phase") in ASLEEP:
        return lines
    for condition in status.get("conditions") or []:
        if condition["type"] in COVERED_CONDITIONS:
            continue
        expected = EXPECTED.get(condition["type"])
        if expected is not None and condition["status"] != expected:
            lines.append(f"! {condition['type']} is {condition['status']}: {condition.get('message', '')}")
    return lines


def durability_line(status: Json) -> str:
    """Group the shards by their durability, or return an empty string for an asynchronous cluster."""
    shards: dict[str, list[int]] = {}
    for index, state in durability_by_shard(status).items():
        shards.setdefault(state, []).append(index)
    groups = [f"{state} ({named('shard', indexes)})" for state, indexes in sorted(shards.items())]
    return f"Durability: {', '.join(groups)}" if groups else ""


def failover_line(status: Json) -> str:
    """Describe the last failover, or return an empty string if there was none."""
    last = status.get("lastFailover") or {}
    if not last:
        return ""
    return (
        f"Last failover: shard {last.get('shard')} from {last.get('from', '?')} to {last.get('to', '?')} "
        f"at {last.get('at')}, {last.get('unavailableSeconds')} s without a master"
    )


def move_lines(status: Json) -> list[str]:
    """Describe the slot migrations and the result of the last requested rebalance."""
    lines = []
    for move in status.get("moves") or []:
        keys = f", {move['keys']} keys" if "keys" in move else ""
        failed = f". Failure {move['failures']}: {move.get('message')}" if move.get("failures") else ""
        again = f", next attempt at {move['retryAt']}" if move.get("retryAt") else ""
        lines.append(
            f"Migration: {move['count']} slots{keys} from shard {move['from']} to shard {move['to']}: "
            f"{move['state']}{again}{failed}"
        )
    last = status.get("lastRebalance") or {}
    if last:
        lines.append(f"Last rebalance: {last.get('result')}: {last.get('message')}")
    return lines


def _overview(snapshot: ClusterSnapshot, status: Json, width: int | None) -> list[Text]:
    now_s = time.time()
    related = [] if snapshot.related is None else related_entries(snapshot.related, now_s)
    lines = []
    for entry in (*status_entries(status, now_s), *related):
        mark = "! " if entry.tone is Tone.BAD else ""
        lines += _wrapped(f"{mark}{entry.title}: {entry.summary}", entry.tone, width)
        lines += [line for one in entry.details for line in _wrapped(f"  {one.text}", one.tone, width)]
    return lines


def _wrapped(text: str, tone: Tone, width: int | None) -> list[Text]:
    """Break a line between words only, so that a name or a time can be copied whole."""
    parts = [text]
    if width is not None:
        parts = wrap(text, width, subsequent_indent="    ", break_long_words=False, break_on_hyphens=False)
    return [Text(part, style=STYLES.get(tone, "")) for part in parts]


def _slot_count(slots: str) -> str:
    """Abbreviate several slot ranges to the number of slots."""
    ranges = parse_slots(slots)
    return slots if len(ranges) < 2 else f"{len(slots_in(ranges))} slots"


# ROLE is hidden first, because nesting also shows the roles. MEM% is more useful than MEMORY.
COLUMNS: Final = (
    Column("SHARD"),
    Column("SLOTS", shorten=_slot_count),
    Column("POD"),
    Column("ROLE", hide_order=1),
    Column("STATE"),
    Column("NODE", hide_order=7),
    Column("ZONE", hide_order=2),
    Column("MEMORY", is_right=True, hide_order=4),
    Column("MEM%", is_right=True, hide_order=9),
    Column("KEYS", is_right=True, hide_order=6),
    Column("HITS", is_right=True, hide_order=5),
    Column("EVICTED", is_right=True, hide_order=3),
    Column("RESTARTS", is_right=True, hide_order=8),
)


def _table(snapshot: ClusterSnapshot, shards: Sequence[Json], width: int | None) -> list[Text]:
    rows = [
        Row(cells, "" if cells[4] in ("Serving", "InSync") else "yellow")
        for shard in shards
        for cells in shard_lines(snapshot, shard)
    ]
    table = lay_out(COLUMNS, rows, width)
    return [*table.lines, *hidden_columns_line(table, width)]


def shard_lines(snapshot: ClusterSnapshot, row: Json) -> list[list[str]]:
    """Return the cells of a shard's rows: the master first, with the other members nested below."""
    members = sorted(row.get("members") or [], key=lambda member: member["pod"] != row.get("master"))
    lines = []
    for number, member in enumerate(members):
        head = [str(row["shard"]), str(row.get("slots", ""))] if number == 0 else ["", ""]
        is_nested = number > 0 or member["pod"] != row.get("master")
        is_deleted = member["pod"] in snapshot.staleness.deleted_pods
        node = str(member.get("node", ""))
        lines.append(
            [
                *head,
                f"{'└ ' if is_nested else ''}{member['pod']}",
                str(member.get("role", "")),
                "Deleted" if is_deleted else _state(row, member),
                node,
                snapshot.zones.get(node, ""),
                *metric_cells(snapshot.metrics.get(member["pod"]) or {}, member),
                str(member.get("restarts", "")),
            ]
        )
    return lines


def _state(shard: Json, member: Json) -> str:
    """Return a member's state, with the progress of its index rebuild."""
    state = str(member.get("state", ""))
    if state == "Serving" and shard.get("state") == "ClusterDown":
        state = "ClusterDown"  # For a member, Serving only means that the member is the master.
    return f"{state}, indexing {member['indexedPercent']}%" if "indexedPercent" in member else state


def metric_cells(live: Mapping[str, float], member: Json) -> list[str]:
    """Return the cells for memory, usage, keys, hit rate and evictions, from a scrape or else the status."""
    if not live:
        share, hits = member.get("memory"), member.get("hitRate")
        return [
            str(member.get("memoryUsed", "")),
            "" if share is None else f"{share}%",
            str(member.get("keys", "")),
            "" if hits is None else f"{hits}%",
            "" if "evictedPerSecond" not in member else f"{member['evictedPerSecond']}/s",
        ]
    used, limit = live.get(USED, 0.0), live.get(LIMIT, 0.0)
    lookups = live.get(HITS, 0.0) + live.get(MISSES, 0.0)
    return [
        f"{used / MIB:.0f}Mi/{limit / MIB:.0f}Mi" if limit else f"{used / MIB:.0f}Mi",
        f"{100 * used / limit:.0f}%" if limit else "",
        f"{live.get(KEYS, 0.0):.0f}",
        f"{100 * live.get(HITS, 0.0) / lookups:.0f}%" if lookups else "",
        f"{live.get(EVICTED, 0.0):.0f}",
    ]
