"""Checks continuously whether a switchover would succeed.

A standby master checks that it could serve, and sends the result with each acknowledgement. The primary
master adds its own shard and both directions of the link. It keeps accepting writes while any check fails.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.gates import GATE_REPLICA
from redoubt.data.keyspace.memory import used_memory
from redoubt.dispatch.write_probe import write_refusal
from redoubt.persist.dump.file import TRIAL_SAVES
from redoubt.sites.downstream import REPLICA_SILENT_MS, SWITCHOVER_LAG_MS_MAX, Downstream
from redoubt.sites.messages import Obstacle
from redoubt.sites.probes import TRIAL_INTERVAL_MS, Probes
from redoubt.sites.site import Site

# Two full caches with the same limit differ by a few percent.
CACHE_EXCESS_PERCENT: Final = 5
# Each attempt that is backed out has stopped the writes for a moment.
RETRY_MS: Final = 30_000


def obstacle_to_serving(site: Site) -> Obstacle | None:
    """Return why this standby master could not take over."""
    state = site.state
    limits = [one for one in (site.config.dataset_bytes_max(), state.memory.dataset_limit_bytes) if one]
    percent = 100 if site.config.maxmemory_policy == "noeviction" else 100 + CACHE_EXCESS_PERCENT
    if limits and used_memory(state.keyspaces) * 100 > min(limits) * percent:
        return Obstacle("TooLittleMemory", f"the data exceeds maxmemory at site {site.name}")
    if refusal := write_refusal(state, GATE_REPLICA):
        return Obstacle("WritesRefused", f"site {site.name} would refuse writes ({refusal.split()[0]})")
    if state.persistence.is_on_trial():
        return Obstacle("NotCaughtUp", f"site {site.name} is saving snapshots to test its volume")
    return _silent_replica(site)


def try_volume(site: Site) -> None:
    """Let a standby master that is asked to take over save first, unless its volume certainly has room.

    A promoted master saves at once, and stops its writes if the volume or the data has changed too much
    since the last save.
    """
    state = site.state
    is_asked = site.config.site_primary == site.name and site.is_master and state.replication.is_standby
    if is_asked and 0 <= state.process.disk_free_bytes() < TRIAL_SAVES * used_memory(state.keyspaces):
        state.persistence.start_trial_saves()


def obstacle_to_handover(site: Site, name: str, downstream: Downstream, probes: Probes) -> Obstacle | None:
    """Return why this primary master could not hand over to a site."""
    standby, now_ms = downstream.online(name), site.state.now_ms
    if standby is None or standby.progress is None or standby.lag_ms(now_ms) > SWITCHOVER_LAG_MS_MAX:
        return not_caught_up(name)
    if obstacle := standby.progress.obstacle or _silent_replica(site):
        return obstacle
    if not site.are_members_connected():
        return Obstacle("ReplicaUnresponsive", f"a replica at site {site.name} is not connected")
    if failure := probes.trial_failure(name):
        return Obstacle("ReverseLinkDown", f"site {site.name} could not replicate afterwards: {failure}")
    migrations, topology = site.cluster.migrations, site.topology
    if (
        migrations.exports
        or migrations.imports
        or topology.grants
        or topology.migrating
        or topology.importing
    ):
        return Obstacle("SlotsMove", "slots are migrating")
    return _recent_back_out(site)


def obstacle_at_primary(site: Site) -> Obstacle | None:
    """Return what a standby master can tell of the primary's checks."""
    if site.term is not None and site.state.now_ms - site.tried_ms > 3 * TRIAL_INTERVAL_MS:
        return Obstacle("ReverseLinkDown", f"site {site.term.primary} does not reach site {site.name}")
    return _recent_back_out(site)


def not_caught_up(name: str) -> Obstacle:
    """Return the obstacle of a standby that lacks recent writes."""
    return Obstacle("NotCaughtUp", f"site {name} has no link, or lags by more than a second")


def refusing(name: str) -> Obstacle:
    """Return the obstacle of a standby in which a shard keeps slots that the primary has moved."""
    return Obstacle("NotCaughtUp", f"a shard of site {name} has writes that the primary has lost")


def _recent_back_out(site: Site) -> Obstacle | None:
    if site.term and site.term.is_backed_out and site.state.now_ms - site.term_since_ms < RETRY_MS:
        return Obstacle("BackedOut", "the last switchover stalled and was backed out")
    return None


def have_replicas_answered(site: Site) -> bool:
    """Return whether every online replica has shown a sign of life since site-primary changed."""
    return not site.replication.master.silent_replicas(site.wanted_since_ms)


def _silent_replica(site: Site) -> Obstacle | None:
    if site.replication.master.silent_replicas(site.state.now_ms - REPLICA_SILENT_MS):
        return Obstacle("ReplicaUnresponsive", f"a replica at site {site.name} does not acknowledge")
    return None
