"""Lets a standby drop a shard that the primary site removed while the link was down.

A linked standby shard gets the deletions that follow a slot migration. After an outage, no node is left to
send them. The remaining primary masters therefore record the last history of each emptied shard, which proves
that they have received all its writes.
"""

from __future__ import annotations

import logging
from dataclasses import replace
from typing import Final

from redoubt.command_table.renaming import with_original_name
from redoubt.persist.replay.markers import UPSTREAM_FIELD
from redoubt.replication.history import History
from redoubt.resp.requests import RequestParser
from redoubt.sites.directory import Directory
from redoubt.sites.messages import Departure
from redoubt.sites.site import Site
from redoubt.sites.slots import SlotFollower
from redoubt.state.server import Session

log = logging.getLogger("redoubt")

# These bound the size of a record. A standby shard without its proof saves a diverged file.
DEPARTURES_MAX: Final = 32
STREAMS_MAX: Final = 6
# Without a proof, a primary shard that has no master may only be failing over.
ABSENCE_MS: Final = 30_000


def own_departure(site: Site) -> Departure | None:
    """Return the history of a primary shard that has neither slots nor keys."""
    record = site.record
    if record is None or not site.is_writer or record.slots or site.has_keys:
        return None
    history = site.stream.ancestors.extended(site.replication.replid, site.stream.written_offset)
    return Departure(record.lineage, History(history.ends[-STREAMS_MAX:]).text())


def record_departures(site: Site, directory: Directory) -> None:
    """Store the departures that the other primary masters report."""
    record = site.record
    if record is not None and site.may_append():
        # A shard that has received slots again reports no departure, which withdraws the earlier one.
        reported = {one.copy.lineage: one.departure for _, one in directory.others() if one.copy}
        earlier = [one for one in record.departures if one.lineage not in reported]
        departures = (*earlier, *filter(None, reported.values()))[-DEPARTURES_MAX:]
        if departures != record.departures:
            site.write(replace(record, departures=departures, recipients=()))


def earlier_departures(directory: Directory) -> tuple[Departure, ...]:
    """Return the departures for a new shard, to which the standby of a removed namesake will connect."""
    return next((one.departures for _, one in directory.others() if one.departures), ())


def is_superseded(site: Site, slots: SlotFollower) -> bool:
    """Return whether other shards of this standby have newer data for every slot that this shard had."""
    record = site.record
    if record is None or site.topology.myself.slots:
        return False
    return not slots.orphaned_by(replace(record, slots=0))


def has_stranded_keys(site: Site) -> bool:
    """Return whether other shards have got slots of this shard's data, and its stream has not confirmed that.

    Those shards lack the writes here that the former primary had lost, or never received. A writer deletes
    the keys of slots that it does not own.
    """
    record, term = site.record, site.term
    if record is None or term is None or record.term.epoch >= term.epoch:
        return False
    return site.has_keys and record.slots & ~site.topology.myself.slots != 0


def drop_dataset(site: Site) -> None:
    """Delete the keys of a superseded shard, on its replicas too."""
    state, record = site.state, site.record
    assert record is not None
    log.warning("Dropping the keys of shard %d, which the primary site has removed", site.shard())
    parser = RequestParser(state.config.stored_bulk_len)
    session = Session(state, 0, parser, "primary site", "", is_master_link=True)
    site.stream.put_field(UPSTREAM_FIELD, b"")  # If the shard returns, it needs a full sync.
    state.dispatcher.execute(session, with_original_name([b"FLUSHALL", b"ASYNC"]))
    site.write(replace(record, slots=0))
