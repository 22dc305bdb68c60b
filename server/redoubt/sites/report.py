"""The INFO fields and metrics of site replication. Importing this module registers them.

A node without a site name reports nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.reports import info, metrics
from redoubt.sites.loader import running_service

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

_PRIMARY: Final = metrics.gauge("redoubt_site_primary", "1 if this node's site accepts writes, otherwise 0.")
_EPOCH: Final = metrics.gauge(
    "redoubt_site_epoch", "Site epoch, which each change of the primary site raises."
)
_LINK_UP: Final = metrics.gauge(
    "redoubt_site_link_up", "On a standby master, 1 if the primary site's stream is flowing, otherwise 0."
)
_LAG: Final = metrics.gauge(
    "redoubt_site_lag_seconds",
    "On a standby master, the age of the newest heartbeat of the primary site whose writes are applied.",
)
_FULL_SYNCS: Final = metrics.counter("redoubt_site_full_syncs_total", "Full syncs from the primary site.")
_RECEIVED: Final = metrics.counter(
    "redoubt_site_received_bytes_total", "Bytes received from the primary site, before decompression."
)
_STANDBY_UP: Final = metrics.gauge(
    "redoubt_site_standby_up", "On a primary master, 1 if the standby site in the label replicates it."
)
_BACKLOG: Final = metrics.gauge(
    "redoubt_site_backlog_seconds",
    "On a primary master, the outage of a standby that the backlog covers at the last minute's write rate.",
)


def site_fields(state: ServerState) -> info.Fields:
    """Return the fields for INFO replication."""
    return [(name.replace("-", "_"), value) for name, value in state.sites.status()]


def site_samples(state: ServerState) -> list[metrics.Sample]:
    """Return the metrics."""
    service = running_service(state)
    if service is None:
        return []
    site, upstream = service.site, service.upstream
    is_primary = site.accepts_writes()
    samples = [
        _PRIMARY.sample(int(is_primary)),
        _EPOCH.sample(site.term.epoch if site.term else 0),
        _FULL_SYNCS.sample(upstream.full_syncs),
        _RECEIVED.sample(upstream.received_bytes),
    ]
    # A shard without slots is being added or removed, and the other site may lack that shard.
    if not site.is_master or not site.topology.myself.slots:
        return samples
    if is_primary:
        if (seconds := service.write_rate.seconds_covered(site.stream.backlog)) >= 0:
            samples.append(_BACKLOG.sample(seconds))
        linked = service.downstream.linked_sites()
        for name in site.other_sites():
            samples.append(_STANDBY_UP.sample(int(name in linked), metrics.labels([("site", name)])))
    else:
        samples.append(_LINK_UP.sample(int(upstream.stream is not None)))
        if upstream.lag_ms() >= 0:
            samples.append(_LAG.sample(upstream.lag_ms() / 1000))
    return samples


info.register("replication", site_fields)
metrics.register(
    site_samples, [_PRIMARY, _EPOCH, _LINK_UP, _LAG, _FULL_SYNCS, _RECEIVED, _STANDBY_UP, _BACKLOG]
)
