"""The end of a run with several sites: repair, compare all sites with the model, and expose hidden damage.

- A switchover loses nothing. A failover at the primary site loses at most its master's last writes, unless
  the faults have exposed a whole shard.
- A forced promotion keeps a prefix of each shard's writes. `copies.py` checks that the rest stays in a file.
- A standby that reports a link without a lag has the writes of the primary.
"""

from __future__ import annotations

from tests.sim.life import ending
from tests.sim.life.audit import NOTICE_MS
from tests.sim.life.group import Group, Promotion, Site
from tests.sim.life.hints import follow_hints
from tests.sim.life.life import Life
from tests.sim.life.model import Journal, Write
from tests.sim.life.script import Step, Violation
from tests.sim.life.steps import perform


def end_group(life: Life, group: Group) -> None:
    """Raise a `Violation` if a check fails. Print the losses into `life.output`."""
    perform(life, Step("repair"))
    perform(life, Step("workload", {"mode": "idle"}))
    _match_shards(life, group)
    _settle(group)
    ending.check_writable(group.primary)
    histories = _compare(group)
    lost = {journal: journal.check_history(history) for journal, history in histories.items()}
    writes = [write for own in lost.values() for write in own]
    _check_losses(group, writes)
    for promotion in group.promotions:
        _check_prefix(promotion)
    ending.check_copies_named(group.primary, writes)
    for site in [one for one in group.sites if one not in group.have_lacked]:
        site.audit.check_no_false_alarm(histories)
    life.output.append(f"acknowledged writes: {'some are lost' if writes else 'all are kept'}")
    life.output.append(f"primary site: {group.primary.name}")
    ending.expose_damage(group.primary, histories)
    group.name_primary(group.site("standby"))
    _settle(group)
    if _compare(group) != histories:
        raise Violation("hidden damage", "the last switchover has changed the data")


def _match_shards(life: Life, group: Group) -> None:
    """Check what sites of unequal size report, and then let a person give all sites the primary's size."""
    primary = group.primary

    def is_wrong(site: Site) -> bool:
        is_linked = site.cluster.holds("SitesLinked") and site.status.get("lagSeconds") == 0
        is_following = site.status.get("primary") == primary.name
        return is_linked and is_following and not primary.stored() <= site.stored()

    if len({one.cluster.shards for one in group.sites}) > 1:
        life.run(NOTICE_MS)
        if not ending.reaches(life, lambda: not any(map(is_wrong, group.standbys())), NOTICE_MS):
            raise Violation("status", "SitesLinked is true without a lag, but the standby lacks data")
        perform(life, Step("scale", {"shards": primary.cluster.shards}))


def _settle(group: Group) -> None:
    began_ms = group.world.now_ms

    def is_settled() -> bool:
        for site in group.sites if group.world.now_ms > began_ms + ending.PATIENCE_MS else ():
            follow_hints(site)
            group.end_stuck_switchover()
        if group.is_forcing() or not group.has_one_primary():
            return False
        is_calm = all(one.cluster.has_recovered() and not one.disturbances.active() for one in group.sites)
        return is_calm and all(one.digests() == group.primary.digests() for one in group.standbys())

    if not ending.reaches(group.primary, is_settled, ending.RECOVERY_MS_MAX):
        states = [
            f"{one.name}: {one.cluster.describe()} {one.cluster.condition('PrimarySiteApplied')['message']}"
            for one in group.sites
        ]
        raise Violation("recovery", f"the sites do not follow {group.primary.name}: {' '.join(states)}")


def _compare(group: Group) -> dict[Journal, bytes]:
    _settle(group)
    for site in group.standbys():
        ending.compare(site)
    return ending.compare(group.primary)


def _check_losses(group: Group, lost: list[Write]) -> None:
    for write in lost:
        site = group.site_of(write)
        is_passed_over = any(
            write not in one.safe and write.sent_ms <= (one.began_ms if site is one.site else one.ended_ms)
            for one in group.promotions
        )
        if not (is_passed_over or write.sent_ms <= group.exposed_ms or site.audit.may_lose(write)):
            raise Violation("loss", f"{write} is lost, although no fault and no promotion allows that")
        if site.audit.has_witnessed(write) and not any(one.cluster.holds("DataLost") for one in group.sites):
            raise Violation("unreported loss", f"DataLost is false at every site without {write}")


def _check_prefix(promotion: Promotion) -> None:
    """Compare the journals that one process has written, and that one shard of the new primary has got."""
    last_kept_ms: dict[object, int] = {}
    missing = []
    for journal, owner in promotion.owners.items():
        for write in promotion.at_stake.intersection(journal.acknowledged):
            if int(write.member.split(".")[2]) != owner:
                continue
            if write not in promotion.kept:
                missing.append(write)
            else:
                last_kept_ms[write.process] = max(write.sent_ms, last_kept_ms.get(write.process, 0))
    for write in sorted(missing, key=str):
        if write.acknowledged_ms < last_kept_ms.get(write.process, 0):
            raise Violation("loss", f"the promotion has lost {write}, but kept a later write of its shard")
