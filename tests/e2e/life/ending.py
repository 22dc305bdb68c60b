"""End a run: repair, compare the data, and then expose hidden damage.

The cluster reaches a save point, loses all processes, scales to one shard, and loses all processes again.
The newest backup is then restored, and the standby is promoted. The data is compared after each of these.
"""

from __future__ import annotations

import time
from contextlib import closing

from redoubt_operator.model import names
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.plan.backup.lost_result import KEEP
from redoubt_operator.plan.core.conditions import ANNOTATION_ACKNOWLEDGE_LOSS
from tests.e2e.life import steps
from tests.e2e.life.backups import Restore
from tests.e2e.life.clients import Client, read_all
from tests.e2e.life.life import Life
from tests.e2e.life.members import Members, name_of
from tests.e2e.life.model import Value, Values, compare, difference, or_missing
from tests.sim.life.layout import SITES
from tests.sim.life.script import Step, Violation


def end(life: Life) -> None:
    """Raise a `Violation` if a check fails."""
    cluster = life.cluster
    life.repair()
    if life.standby is not None:
        _match_shards(life, life.standby)
    cluster.expect("recovery", "it recovers", lambda: _has_recovered(life))
    life.writer.stop()
    cluster.expect("backup", "its backups end", life.schedule.is_idle)
    was_lost = cluster.holds("DataLost")
    if was_lost and not life.was_at_risk:
        raise Violation("false alarm", cluster.condition_and_message("DataLost")[1])
    values = or_missing(life.model.now()) if was_lost and life.may_be_emptied else life.model.now()
    found = _read(cluster, values)
    compare("data", f"DataLost is {was_lost}", found, values)
    life.model.replace({key: frozenset({found[key]}) for key in values})

    _crash(life, was_lost)
    if cluster.resource()["spec"]["shards"] > 1:
        steps.scale(life, Step("scale", {"shards": 1}))
        _check_unchanged(life, was_lost, "the scale-in")
        _crash(life, was_lost, saves=False)
    _check_backups(life)
    if life.standby is not None:
        _promote(life, life.standby)


def _match_shards(life: Life, standby: Members) -> None:
    """Check what the standby reports, and then let a person give it the primary site's size."""
    life.writer.mode = "idle"

    def is_truthful() -> bool:
        return not standby.holds("SitesLinked") or _has_data(standby, life.model.now())

    standby.expect("status", "it has all data, or SitesLinked is false", is_truthful)
    standby.patch(spec={"shards": life.cluster.resource()["spec"]["shards"]})


def _has_recovered(life: Life) -> bool:
    """Act as the person who repeats the cutover, and who follows a hint after a fault."""
    if life.source is not None and life.cluster.resource().get("status", {}).get("restore"):
        steps.cut_over(life, Step("cut-over"))
    if life.restore is not None and _correct(life, life.restore):
        life.model.replace(life.restore.values)
    hints = [one["hint"] for one in life.cluster.blockers()]
    if life.layout.source and KEEP in hints and life.cluster.holds("DataLost"):
        life.cluster.annotate(ANNOTATION_ACKNOWLEDGE_LOSS, rfc3339(time.time()))
    life.follow()
    return life.is_calm()


def _correct(life: Life, restore: Restore) -> bool:
    """Create the cluster of a failed restore again, with the right store. Return whether it had failed."""
    status = restore.cluster.resource().get("status", {}).get("restore", {})
    if status.get("phase") != "Failed":
        return False
    if not restore.may_fail:
        raise Violation("backup", f"the restore of {restore.cluster.name} fails: {status}")
    restore.may_fail = False
    restore.spec["bootstrap"]["backup"]["store"] = life.store.spec
    steps.recreate(restore.cluster, restore.spec)
    return True


def _crash(life: Life, was_lost: bool, saves: bool = True) -> None:
    """Make the cluster depend on its files, or else on the replicas of its first shard."""
    cluster = life.cluster
    if saves:
        cluster.reach_save_point()
    if life.layout.can_hibernate:
        steps.kill_pods(life, cluster.pods())
    elif life.layout.replicas:
        steps.kill_pods(life, [cluster.master_of(0)])
    _check_unchanged(life, was_lost, "the last crash")


def _check_unchanged(life: Life, was_lost: bool, cause: str) -> None:
    cluster, values = life.cluster, life.model.now()
    cluster.expect("recovery", f"it recovers from {cause}", cluster.is_calm)
    compare("hidden damage", f"after {cause}", _read(cluster, values), values)
    if cluster.holds("DataLost") and not was_lost:
        raise Violation("false alarm", f"after {cause}: {cluster.condition_and_message('DataLost')[1]}")


def _check_backups(life: Life) -> None:
    """Finish every restore, restore the newest backup, and check what retention has left."""
    schedule = life.schedule
    if not schedule.complete():
        schedule.fire()
        life.cluster.expect("backup", "a backup ends", schedule.is_idle)
    if not steps.restore(life, Step("restore", {"as": "copy"})):
        raise Violation("backup", f"no backup completes: {[one['status'] for one in schedule.backups()]}")
    for copy in life.copies:
        _check_copy(life, copy)
    kept = schedule.complete()
    if missing := {*map(name_of, kept), schedule.newest_unmarked} - {"", *schedule.stored()}:
        raise Violation("retention", f"the store lacks the backups {sorted(missing)}")
    if not life.was_at_risk and any(one["status"].get("dataLost") for one in kept):
        raise Violation("false alarm", "a backup has the mark dataLost")


def _check_copy(life: Life, copy: Restore) -> None:
    cluster = copy.cluster
    cluster.expect("backup", "its restore ends", lambda: not _correct(life, copy) and cluster.is_calm())
    backup = copy.spec["bootstrap"]["backup"]["name"]
    compare("backup", f"backup {backup}", _read(cluster, copy.values), copy.values)


def _promote(life: Life, standby: Members) -> None:
    """Wait until the standby has all data, delete the primary site, and force a promotion."""
    values = life.model.now()

    def is_following() -> bool:
        if life.was_at_risk and standby.blockers("SiteDifferentData"):  # The primary has lost unsaved writes.
            standby.annotate(names.ANNOTATION_RESYNC, rfc3339(time.time()))
        return standby.is_calm() and standby.holds("SitesLinked") and _has_data(standby, values)

    standby.expect("standby", "it has the data of the primary site", is_following)
    life.cluster.delete()
    annotations = {names.ANNOTATION_FORCE_PROMOTION: str(standby.status("sites")["epoch"])}
    standby.patch(metadata={"annotations": annotations}, spec={"sites": {"primary": SITES[1]}})
    with closing(Client(standby.servers())) as client:
        standby.expect("standby", "it accepts writes", lambda: client.ask("DEL", "missing") == 0)
    compare("hidden damage", "after the promotion", _read(standby, values), values)


def _has_data(cluster: Members, values: Values) -> bool:
    found = read_all(cluster.servers(), values)
    return found is not None and not difference(found, values)


def _read(cluster: Members, values: Values) -> dict[bytes, Value]:
    found: dict[bytes, Value] = {}

    def read() -> bool:
        found.update(read_all(cluster.servers(), values) or {})
        return bool(found)

    cluster.expect("recovery", "it serves every key", read)
    return found
