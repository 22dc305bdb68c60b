"""Build Grafana panels and dashboards as JSON.

A panel has no position until `dashboard` lays it out. A panel's title names the metric, and its description
explains how to read it. Only fields that differ from Grafana's defaults are written.

Source: Grafana's documentation of the classic dashboard JSON model, which all versions since 9 read.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

Json = dict[str, Any]

SCHEMA_VERSION: Final = 39  # Grafana 10.3. Newer versions migrate the schema on load.
GRID_COLUMNS: Final = 24
TAG: Final = "redoubt"
DATA_SOURCE: Final = {"type": "prometheus", "uid": "${datasource}"}
TIME_RANGE: Final = "${__url_time_range}"

States = Mapping[int, tuple[str, str]]
"""The text and the colour for each value."""


def stat(
    title: str, text: str, query: str, unit: str = "short", colours: Mapping[float, str] | None = None
) -> Json:
    """Build a panel with one number. `colours` maps thresholds to colours, and 0 is the base."""
    steps = sorted((colours or {0: "text"}).items())
    found = _panel("stat", title, text, {query: ""})
    found["targets"][0] |= {"instant": True, "range": False}  # Show only the current value.
    found["fieldConfig"]["defaults"] |= {"unit": unit, "thresholds": _thresholds(steps)}
    found["options"] = {"reduceOptions": {"calcs": ["lastNotNull"]}, "graphMode": "none"}
    return found


def state(title: str, text: str, query: str, states: States) -> Json:
    """Build a panel that shows a value as a word."""
    found = stat(title, text, query)
    found["fieldConfig"]["defaults"]["mappings"] = _mappings(states)
    return found


def name(title: str, text: str, query: str, legend: str) -> Json:
    """Build a panel that shows a label instead of the value."""
    found = stat(title, text, query)
    found["targets"][0]["legendFormat"] = legend
    found["options"]["textMode"] = "name"
    return found


def timeline(
    title: str, text: str, query: str, legend: str, states: States, link: Json | None = None
) -> Json:
    """Build a state timeline panel."""
    found = _panel("state-timeline", title, text, {query: legend}, link)
    found["fieldConfig"]["defaults"] |= {
        "color": {"mode": "thresholds"},
        "custom": {"fillOpacity": 80, "lineWidth": 0},
        "mappings": _mappings(states),
    }
    found["options"] = {"mergeValues": True, "showValue": "never", "legend": {"showLegend": False}}
    return found


def graph(
    title: str,
    text: str,
    queries: Mapping[str, str],
    unit: str = "short",
    is_stacked: bool = False,
    link: Json | None = None,
) -> Json:
    """Build a time series panel. `queries` maps each query to its legend."""
    found = _panel("timeseries", title, text, queries, link)
    custom: Json = {"fillOpacity": 10, "showPoints": "never"}
    if is_stacked:
        custom = {"fillOpacity": 60, "lineWidth": 0, "showPoints": "never", "stacking": {"mode": "normal"}}
    found["fieldConfig"]["defaults"] |= {"unit": unit, "min": 0, "custom": custom}
    found["options"] = {"tooltip": {"mode": "multi", "sort": "desc"}}
    return found


def bars(title: str, text: str, queries: Mapping[str, str]) -> Json:
    """Build a panel with a vertical bar for the current value of each query, from 0 to 100%."""
    found = _panel("bargauge", title, text, queries)
    for target in found["targets"]:
        target |= {"instant": True, "range": False}
    scale = {"unit": "percentunit", "min": 0, "max": 1, "thresholds": _thresholds([(0, "blue")])}
    found["fieldConfig"]["defaults"] |= scale
    found["options"] = {
        "reduceOptions": {"calcs": ["lastNotNull"]},
        "orientation": "vertical",
        "displayMode": "basic",
    }
    return found


def link_to(title: str, uid: str, **variables: str) -> Json:
    """Link a series to another dashboard, and pass the series' labels as variables."""
    words = [f"var-{variable}=${{{value}}}" for variable, value in variables.items()]
    return {"title": title, "url": "&".join([f"/d/{uid}?var-datasource=${{datasource}}", *words, TIME_RANGE])}


def variable(label: str, query: str, is_many: bool = False) -> Json:
    """Build a variable from a label's values. `is_many` allows selecting several values or all."""
    found: Json = {
        "name": label,
        "type": "query",
        "datasource": DATA_SOURCE,
        "query": {"query": f"label_values({query}, {label})", "refId": label},
        "refresh": 2,  # When the time range changes.
        "sort": 1,  # Alphabetically.
    }
    if is_many:
        # All is `.*`, which also matches series without the label.
        all_chosen = {"text": ["All"], "value": ["$__all"]}
        found |= {"multi": True, "includeAll": True, "allValue": ".*", "current": all_chosen}
    return found


def dashboard(
    uid: str, title: str, text: str, variables: Sequence[Json], rows: Sequence[Sequence[Json]], outages: str
) -> Json:
    """Lay out rows of equally wide panels. `outages` selects the shards whose outages are annotated."""
    panels: list[Json] = []
    top = 0
    for row in rows:
        height = 4 if row[0]["type"] == "stat" else 8
        width = GRID_COLUMNS // len(row)
        for place, panel in enumerate(row):
            position = {"x": place * width, "y": top, "w": width, "h": height}
            panels.append({"id": len(panels) + 1, **panel, "gridPos": position})
        top += height
    source = {"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus"}
    return {
        "uid": uid,
        "title": title,
        "description": text,
        "tags": [TAG],
        "schemaVersion": SCHEMA_VERSION,
        "refresh": "30s",
        "time": {"from": "now-3h", "to": "now"},
        "graphTooltip": 1,  # A shared crosshair across panels.
        "links": [_others(any(one.get("multi") for one in variables))],
        "annotations": {"list": [_outages(outages)]},
        "templating": {"list": [source, *variables]},
        "panels": panels,
    }


def rate(metric: str, labels: str) -> str:
    """Return the query for a counter's per-second rate."""
    return f"rate({metric}{{{labels}}}[$__rate_interval])"


def hit_rate(labels: str) -> str:
    """Return the query for keyspace hits as a fraction of lookups."""
    hits, misses = (f"sum({rate(f'redis_keyspace_{one}_total', labels)})" for one in ("hits", "misses"))
    return f"{hits} / ({hits} + {misses})"


def _panel(kind: str, title: str, text: str, queries: Mapping[str, str], link: Json | None = None) -> Json:
    targets = [
        {"refId": chr(ord("A") + place), "datasource": DATA_SOURCE, "expr": query, "legendFormat": legend}
        for place, (query, legend) in enumerate(queries.items())
    ]
    return {
        "type": kind,
        "title": title,
        "description": text,
        "datasource": DATA_SOURCE,
        "fieldConfig": {"defaults": {"links": [link]} if link else {}, "overrides": []},
        "targets": targets,
    }


def _thresholds(steps: Sequence[tuple[float, str]]) -> Json:
    """Build thresholds. In Grafana, the base step has no value."""
    (_, lowest), *others = steps
    further = [{"value": value, "color": colour} for value, colour in others]
    return {"mode": "absolute", "steps": [{"value": None, "color": lowest}, *further]}


def _mappings(states: States) -> list[Json]:
    options = {str(value): {"text": text, "color": colour} for value, (text, colour) in states.items()}
    return [{"type": "value", "options": options}]


def _others(has_several: bool) -> Json:
    """Link the other dashboards. Variables are not passed if they can hold several values."""
    return {
        "type": "dashboards",
        "title": "Redoubt",
        "tags": [TAG],
        "keepTime": True,
        "includeVars": not has_several,
    }


def _outages(labels: str) -> Json:
    """Build the annotation that marks the end of each outage."""
    return {
        "name": "Shard outages",
        "datasource": DATA_SOURCE,
        "enable": True,
        "iconColor": "red",
        "expr": f"redoubt_operator_last_outage_timestamp_seconds{{{labels}}} * 1000",
        "useValueForTime": True,
        "titleFormat": "Shard {{shard}} of {{cluster}} recovered",
    }
