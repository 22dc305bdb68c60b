"""The cluster dashboard's rows for replication between sites. A cluster without sites has no series.

The role and the link come from the operator. The other panels use the masters' exact metrics, grouped by
shard so that a line continues through a failover.
"""

from typing import Final

from redoubt_operator.dashboards.panels import Json, States, graph, rate, timeline

SHARD: Final = "shard {{redoubt_dev_shard}}"
BY_SHARD: Final = "by (redoubt_dev_shard)"
ROLES: Final = {0: ("Promoting", "red"), 1: ("Standby", "blue"), 2: ("Primary", "purple")}
LINKS: Final = {0: ("Down", "red"), 1: ("Syncing", "orange"), 2: ("Up", "green")}


def site_rows(operator_labels: str, pod_labels: str) -> list[list[Json]]:
    """Build the rows from the selectors of the operator's and the members' metrics."""
    return [_states(operator_labels), _replication(pod_labels)]


def _states(selector: str) -> list[Json]:
    return [
        timeline(
            "Site role",
            "Role of this cluster in spec.sites. While it is Promoting, no site accepts writes.",
            _numbered("role", ROLES, selector),
            "role",
            ROLES,
        ),
        timeline(
            "Site link",
            "Link of the worst shard. At the primary site, Up means that every standby has every shard.",
            _numbered("link", LINKS, selector),
            "link",
            LINKS,
        ),
    ]


def _numbered(label: str, states: States, selector: str) -> str:
    """Return a query that turns a state label into the number that a timeline needs."""
    return " or ".join(
        f'{number} * group(redoubt_operator_site_{label}{{{selector},{label}="{text}"}})'
        for number, (text, _) in states.items()
    )


def _replication(selector: str) -> list[Json]:
    full_syncs = f"increase(redoubt_site_full_syncs_total{{{selector}}}[$__rate_interval])"
    return [
        graph(
            "Site lag",
            "At a standby site, the age of each shard's data. A forced promotion loses the newer writes.",
            {f"max {BY_SHARD} (redoubt_site_lag_seconds{{{selector}}})": SHARD},
            unit="s",
        ),
        graph(
            "Site backlog",
            "At the primary site, the longest link outage that needs no full sync, at the recent write rate. "
            "To cover a longer outage, raise repl-backlog-size.",
            {f"min {BY_SHARD} (redoubt_site_backlog_seconds{{{selector}}})": SHARD},
            unit="s",
        ),
        graph(
            "Site traffic",
            "Bytes per second that a standby site receives from the primary site, before decompression.",
            {f"sum {BY_SHARD} ({rate('redoubt_site_received_bytes_total', selector)})": SHARD},
            unit="Bps",
        ),
        graph(
            "Site full syncs",
            "Full syncs from the primary site. If they repeat, raise repl-backlog-size at the primary site.",
            {f"sum {BY_SHARD} ({full_syncs})": SHARD},
        ),
    ]
