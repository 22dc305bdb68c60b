"""Decides which site a standby master replicates, and whether the data of that site may replace its own.

A standby normally replicates the primary site. During a switchover, it first gets the end of the previous
term from the site that hands over. `upstream.py` acts on these decisions.
"""

from __future__ import annotations

from typing import Final

from redoubt.replication.upstream_position import Position
from redoubt.sites.messages import Record
from redoubt.sites.site import Site

# How long a third site tries to get the end of the previous term, which spares it a full sync.
DRAIN_MS: Final = 10_000


def source_site(site: Site) -> str:
    """Return the site that this node should replicate now, or an empty string."""
    term, record = site.term, site.record
    if not site.name or not site.is_master or site.is_handing_over():
        return ""
    if term is None:
        return "" if site.config.site_primary == site.name else site.config.site_primary
    is_drained = record is not None and (bool(record.seal) or term.is_same(record.term))
    if term.primary == site.name:
        return "" if term.is_active or is_sealed_for_term(site) else term.previous
    is_recent = site.state.now_ms - site.term_since_ms < DRAIN_MS
    if term.previous not in ("", site.name) and not is_drained and is_recent and stored_position(site):
        return term.previous
    return term.primary


def is_sealed_for_term(site: Site) -> bool:
    """Return whether the data has every write from before the current term."""
    record = site.record
    return record is not None and bool(record.seal) and record.known.is_same(site.term)


def stored_position(site: Site) -> Position | None:
    """Return the position up to which this node has applied another site's stream."""
    record = site.record
    if record is None or record.seal or record.term.primary == site.name:
        return None
    return site.stream.upstream_position()


def position_in(site: Site, source: Record) -> Position | None:
    """Return the position from which a partial resync with a source could continue."""
    record, origin = site.record, source.origin
    if record is None or record.lineage != source.lineage or site.replication.is_dataset_dropped:
        return None
    if record.seal and origin is not None and origin.seal == record.seal:
        return Position(origin.replid, origin.offset, origin.database, site.state.unix_ms())
    return stored_position(site)


def is_authoritative(site: Site, name: str, source: Record) -> bool:
    """Return whether a site has the newest data of the shard, and may therefore send a snapshot."""
    term = site.term
    if term is None or source.term.primary != name or source.term.group != term.group:
        return False
    if term.is_same(source.term):
        return True
    return not term.is_active and name == term.previous and source.term.epoch == term.epoch - 1
