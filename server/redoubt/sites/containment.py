"""Decides whether another site's data contains the data of this shard.

Every step that replaces or drops a standby's dataset depends on the verdict:

    CONTAINS   The dataset is replaced.
    LACKS      The standby refuses, unless a person has accepted the loss by a forced promotion or a resync.
    UNKNOWN    The dataset is saved as a diverged file first, as it is after an accepted loss.
"""

from __future__ import annotations

from redoubt.replication.history import History, Point, Verdict, parse_history
from redoubt.sites.messages import Answer, Copy, Record
from redoubt.sites.site import Site


def judge(site: Site, answer: Answer) -> Verdict:
    """Return whether the primary site has the last write of this dataset."""
    record, source, write = site.record, answer.record, last_write(site)
    if record is None or write is None:
        return Verdict.UNKNOWN
    if source is None or source.lineage != record.lineage:
        known = answer.departures if source is None else (*answer.departures, *source.departures)
        texts = [one.history for one in known if one.lineage == record.lineage]
        return parse_history(texts[0]).judge(write) if texts else Verdict.UNKNOWN
    if record.seal and source.origin is not None and source.origin.seal == record.seal:
        return Verdict.CONTAINS
    # After a further term, a full sync may have replaced the source's data under the same stream.
    is_adjacent = source.term.epoch - record.term.epoch <= 1
    if record.term.primary == source.term.primary and is_adjacent:
        return history_of(answer).judge(write)
    inherited = parse_history(source.inherited)
    if record.term.primary == site.name and inherited.ends:
        end = inherited.ends[-1]
        if site.stream.history().judge(end) is Verdict.CONTAINS and write.offset <= end.offset:
            return Verdict.CONTAINS
    verdict = inherited.judge(write)
    return verdict if is_adjacent or verdict is Verdict.CONTAINS else Verdict.UNKNOWN


def is_loss(site: Site, verdict: Verdict) -> bool:
    """Return whether the end of this dataset counts as a loss of acknowledged writes.

    A former primary that never handed over needs a proof. The new primary has none for a shard that was added
    while their link was down.
    """
    return verdict is Verdict.LACKS or (verdict is Verdict.UNKNOWN and site.is_writer)


def has_lost_writes(record: Record, source: Record, verdict: Verdict) -> bool:
    """Return whether the primary lacks writes of a related dataset, and no user has accepted that."""
    was_forced = not source.term.previous and not source.term.is_same(record.term)
    is_missing = verdict is Verdict.LACKS or (record.is_refusing and verdict is Verdict.UNKNOWN)
    return is_missing and not was_forced


def is_outlived(record: Record, source: Record) -> bool:
    """Return whether the source is a shard that a scale-out has added, and a later term has ended this data.

    Both sites can add a shard with the same number while their link is down. The lineages then differ
    although no shard has lost its data, and the promotion has decided which data stays.
    """
    is_later = source.term.group == record.term.group and source.term.order()[:-1] > record.term.order()[:-1]
    return source.is_added and is_later


def history_of(answer: Answer) -> History:
    """Return the history of the master that has answered. An older release names only its last stream."""
    if answer.history or not answer.replid:
        return parse_history(answer.history)
    return History([Point("unknown", answer.inherited_offset), Point(answer.replid, answer.offset)])


def last_write(site: Site) -> Point | None:
    """Return the last write of this dataset, in the stream of the site that has accepted that write."""
    if site.record is not None and site.record.term.primary == site.name:
        return site.stream.last_write()
    position = site.stream.upstream_position()
    return None if position is None else position.written


def inheritance(site: Site) -> str:
    """Return what this dataset has of its writer's history, for the first record of a new term."""
    if site.record is not None and site.record.term.primary == site.name:
        return site.stream.history().text()
    position = site.stream.upstream_position()
    if position is None:
        return ""
    return History([position.written]).extended(position.replid, position.offset).text()


def describe_copy(site: Site) -> Copy:
    """Describe this master's data for the other sites."""
    record, write = site.record, last_write(site)
    lineage, epoch = ("", 0) if record is None else (record.lineage, record.term.epoch)
    has_keys = site.has_keys and site.topology.myself.slots != 0
    return Copy(site.shard(), lineage, epoch, write.offset if write else 0, has_keys)
