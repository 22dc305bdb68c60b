"""The end of every run: repair, recover, compare the data with the model, and expose hidden damage.

A cluster must recover without a person, apart from the cases in `hints.py`. Finally the members save and are
killed, and the data must not change. A cluster that reshards then deletes keys, shrinks to one shard, and is
killed again. The newest backup is restored and compared, and the schedule must still work.
A cluster whose spec may change is also recreated on its volumes, with the other persistence mode.
A standby site must have the same data, also after its promotion.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final

from redoubt.data.keyspace.digest import dataset_digest
from redoubt.persist.aof.log import AppendLog
from redoubt.persist.aof.rewrite import NEEDED_PAUSE_MS
from redoubt.resp.replies import ErrorReply
from tests.sim import linearizability, porcupine
from tests.sim.life.audit import NOTICE_MS
from tests.sim.life.backups import Backups
from tests.sim.life.changes import correct_mistakes
from tests.sim.life.hints import follow_hints, follow_standby_hint
from tests.sim.life.life import SAMPLE_MS, Life
from tests.sim.life.migration import RESULT_KEY
from tests.sim.life.model import SHORT_TTL_MS, Journal, Write
from tests.sim.life.scattered import PREFIX
from tests.sim.life.script import Step, Violation
from tests.sim.life.standby import Standby
from tests.sim.life.steps import perform

# The operator needs a minute to replace a replica without a link, and 40 s for the Pods of a deleted Node.
RECOVERY_MS_MAX: Final = 120_000
# A person follows a hint that loses data only after this time.
PATIENCE_MS: Final = 15_000
WRITE_MS_MAX: Final = 8_000
# A freeze within a command can cost its user a minute under a CPU limit.
THROTTLED_MS_MAX: Final = 120_000


def end(life: Life, uses_porcupine: bool = False) -> None:
    """Raise a `Violation` if a check fails. Print the losses into `life.output`."""
    perform(life, Step("repair"))
    if life.migration is not None:
        life.migration.finish(RECOVERY_MS_MAX, _patient_person(life))
    correct_mistakes(life)
    if life.standby is not None:
        _match_shards(life, life.standby)
    recover(life)
    if life.layout.may_change:
        _finish_changes(life)
    check_writable(life)
    histories = compare(life)
    lost = {journal: journal.check_history(history) for journal, history in histories.items()}
    for journal in histories:
        life.audit.check_one_master(journal)
    for journal, history in histories.items():
        life.audit.check_losses(journal, lost[journal])
        is_promised = life.synchronous is not None and life.synchronous.is_linearizable()
        if is_promised or (life.audit.layout.is_synchronous and not life.cluster.holds("DataLost")):
            _check_linearizable(life, journal, history, uses_porcupine)
    if life.synchronous is not None:
        life.synchronous.check()
    if life.copies is not None:
        check_copies_named(life, [write for writes in lost.values() for write in writes])
    if not life.scattered.has_lost:
        life.audit.check_no_false_alarm(histories)
    loss = life.cluster.condition("DataLost")
    life.output.append(f"acknowledged writes: {'some are lost' if any(lost.values()) else 'all are kept'}")
    life.output.append(f"DataLost: {loss['status']} ({loss['reason']})")
    if life.standby is not None:
        _await_standby(life, life.standby)
    expose_damage(life, histories)
    if life.layout.may_change:
        _finish_changes(life)
    if life.layout.may_change and life.layout.can_hibernate and life.standby is None:
        perform(life, Step("recreate", {"persistence": "rdb" if life.layout.persistence == "aof" else "aof"}))
        check_unchanged(life, histories, "the last recreation")
        _finish_changes(life)
    if life.layout.reshards and life.cluster.shards > 1:
        perform(life, Step("keys", {"do": "delete", "every": 2}))
        if life.layout.autoscaling != "off":
            life.capacity.release()
        perform(life, Step("scale", {"shards": 1}))
        check_unchanged(life, histories, "the last scale-in")
        expose_damage(life, histories, saves=False)
    if life.standby is not None:
        _await_standby(life, life.standby)
        _promote(life, life.standby)
    if life.backups is not None:
        _check_backups(life, life.backups, {write for writes in lost.values() for write in writes})


def reaches(life: Life, condition: Callable[[], bool], limit_ms: int) -> bool:
    end_ms = life.world.now_ms + limit_ms
    while not condition():
        if life.world.now_ms >= end_ms:
            return False
        life.run(SAMPLE_MS)
    return True


def recover(life: Life) -> None:
    cluster, ask_person = life.cluster, _patient_person(life)

    def has_recovered() -> bool:
        ask_person()
        is_calm = not life.disturbances.active() and life.disturbances.is_operator_working()
        return is_calm and cluster.has_recovered() and not life.capacity.unanswered_pressure()

    if not reaches(life, has_recovered, RECOVERY_MS_MAX):
        if pressure := life.capacity.unanswered_pressure():
            raise Violation("autoscaling", f"{pressure}, but the cluster does not grow: {cluster.describe()}")
        raise Violation("recovery", f"{cluster.describe()} {cluster.not_in_force()}")


def _patient_person(life: Life) -> Callable[[], None]:
    """Return a function that follows the hints, once the cluster has had time to recover by itself."""
    due_ms = life.world.now_ms + PATIENCE_MS
    return lambda: follow_hints(life) if life.world.now_ms > due_ms else None


def _finish_changes(life: Life) -> None:
    """Check that the verdict becomes Current, and wait until the promises of the last spec apply."""

    def has_finished() -> bool:
        return life.verdicts.is_done() and not life.verdicts.faults() and len(life.cluster.layouts) == 1

    if not reaches(life, has_finished, RECOVERY_MS_MAX):
        raise Violation("verdict", f"{life.verdicts.summary()} after the repair: {life.cluster.describe()}")


def check_writable(life: Life) -> None:
    """Check that `Ready` is true to its word, and then stop the clients."""
    since_ms, is_direct = life.world.now_ms, life.layout.topology != "Replicated"

    def has_write(journal: Journal) -> bool:
        recent = (one for one in reversed(journal.acknowledged[-8:]) if one.sent_ms >= since_ms)
        return any(is_direct or one.is_via_service for one in recent)

    life.clients.set_workload("busy", ["plain"])
    while not reaches(life, lambda: all(map(has_write, life.clients.journals)), WRITE_MS_MAX):
        now_ms, throttled_ms = life.world.now_ms, max(life.promises.throttled_ms.values(), default=0)
        if now_ms - throttled_ms >= WRITE_MS_MAX or now_ms - since_ms > THROTTLED_MS_MAX:
            raise Violation("status", f"Ready is true, but a shard has taken no write for {WRITE_MS_MAX} ms")
    life.clients.set_workload("idle", [])
    life.cluster.kubernetes.changes += 1
    life.world.run(SHORT_TTL_MS + SAMPLE_MS)
    recover(life)


def _has_other_clock(life: Life) -> bool:
    """A migrated key expires at a time that the source's clock has chosen."""
    has_drifted = any(one.drift_percent < 0 for one in life.disturbances.history)
    return life.world.steps_clocks or (life.migration is not None and has_drifted)


def compare(life: Life) -> dict[Journal, bytes]:
    """Compare each master with its replicas and with the model. Return the journals."""
    cluster, histories = life.cluster, {}

    def are_equal() -> bool:
        digests = [
            {dataset_digest(cluster.cluster(one).state.keyspaces) for one in at} for at in cluster.members
        ]
        return all(len(one) == 1 for one in digests)

    # After a partition, TCP can take as long again to deliver an idle master's last writes.
    if not reaches(life, lambda: cluster.is_healthy() and are_equal(), RECOVERY_MS_MAX):
        raise Violation("data", "a replica keeps differing from its master")
    life.clients.follow_slots()
    if life.layout.reshards:
        life.scattered.check()
    for journal in life.clients.journals:
        master = cluster.master_of(journal.shard)
        history, keys = life.clients.ask(master, [[b"GET", journal.key], [b"KEYS", b"*"]])
        assert isinstance(history, bytes | None) and isinstance(keys, list), (history, keys)
        histories[journal] = history or b""
        others = [one.prefix for one in life.clients.journals_of(journal.shard) if one is not journal]
        keys = [key for key in keys if not key.startswith((PREFIX, RESULT_KEY, *others))]
        has_filled_up = bool(life.layout.policy) and journal in life.promises.throttled_ms
        shapes = journal.check_keys(history or b"", set(keys), _has_other_clock(life), has_filled_up)
        reads = [[shape.read[0], key, *shape.read[1:]] for key, shape in shapes.items()]
        replies = life.clients.ask(master, reads, 60_000) if reads else []
        for (key, shape), reply in zip(shapes.items(), replies, strict=True):
            if not shape.accepts(reply):
                raise Violation("data", f"shard {journal.shard} has {reply!r} in {key!r}")
    return histories


def check_copies_named(life: Life, lost: list[Write]) -> None:
    if not reaches(life, lambda: not life.copies.unnamed(lost), NOTICE_MS):
        write = min(life.copies.unnamed(lost), key=str)
        raise Violation("unreported loss", f"status.keptCopies names no copy of the lost {write}")


def _check_linearizable(life: Life, journal: Journal, history: bytes, uses_porcupine: bool) -> None:
    operations = list(life.clients.reads[journal])
    for write in journal.writes.values():
        if write.attempts > 1:
            return  # A repeated write has no single place in the order.
        reply = ErrorReply(b"refused") if write.is_refused else write.position or None
        ended_ms = write.acknowledged_ms or math.inf
        operations.append(linearizability.Operation(write.token, write.sent_ms, ended_ms, reply))
    try:
        linearizability.check(operations, history)
        if uses_porcupine:
            porcupine.check_appends(operations, history)
    except linearizability.NotLinearizable as error:
        raise Violation("linearizability", str(error)) from error


def expose_damage(life: Life, histories: dict[Journal, bytes], saves: bool = True) -> None:
    """Make the cluster depend on its files, or else on its replicas, and compare the data again."""
    layout, cluster = life.layout, life.cluster
    # Without `fsync`, the files of a synchronous shard are no proof.
    if layout.persistence != "none" and layout.durability in ("asynchronous", "fsync"):
        for address in cluster.addresses() if layout.persistence == "rdb" and saves else ():
            life.clients.ask(address, [[b"SAVE"]])
        # Writes wait in memory during an fsync, and one that began on a slow disk can still be running.
        # A first rewrite that has failed on a full volume is repeated after a pause.
        limit_ms = NOTICE_MS + NEEDED_PAUSE_MS
        reaches(life, lambda: not any(_has_unwritten_log(life, one) for one in cluster.addresses()), limit_ms)
        perform(life, Step("kill", {"scope": "all"}))
    elif layout.replicas:
        perform(life, Step("kill"))
    else:
        return
    check_unchanged(life, histories, "the last restart")


def _has_unwritten_log(life: Life, address: str) -> bool:
    host = life.world.hosts.get(address)
    log = host.node.state.log if host is not None and host.node is not None else None
    return isinstance(log, AppendLog) and (log.writer.pending_bytes > 0 or log.is_outdated())


def check_unchanged(life: Life, histories: dict[Journal, bytes], cause: str) -> None:
    cluster, was_lost = life.cluster, life.cluster.holds("DataLost")
    life.world.run(SAMPLE_MS)
    recover(life)
    for journal, history in compare(life).items():
        if history != histories[journal]:
            raise Violation("hidden damage", f"{cause} has changed the data of shard {journal.shard}")
    if cluster.holds("DataLost") and not was_lost and not life.world.steps_clocks:
        raise Violation("false alarm", f"{cause}: {cluster.condition('DataLost')['message']}")


def _match_shards(life: Life, standby: Standby) -> None:
    """Check what sites of unequal size report, and then let a person give the standby the primary's size."""
    if standby.site.fields["shards"] == life.cluster.shards:
        return
    life.clients.set_workload("idle", [])
    life.run(NOTICE_MS)
    if not reaches(life, lambda: not standby.is_linked() or standby.is_complete(), NOTICE_MS):
        raise Violation("status", "SitesLinked is true without a lag, but the standby lacks data")
    perform(life, Step("scale", {"shards": life.cluster.shards}))


def _await_standby(life: Life, standby: Standby) -> None:
    def is_following() -> bool:
        follow_standby_hint(life, standby)
        return standby.is_linked(is_skewed) and standby.is_complete()

    is_skewed = any(one.drift_percent for one in life.disturbances.history)
    if not reaches(life, is_following, RECOVERY_MS_MAX):
        raise Violation("standby", f"the standby does not follow: {standby.describe()}")


def _promote(life: Life, standby: Standby) -> None:
    """Lose the link, and force a promotion. The new primary must have exactly the data of the old one."""
    perform(life, Step("cut-sites"))
    standby.force_promotion()
    if not reaches(life, standby.site.accepts_writes, RECOVERY_MS_MAX):
        raise Violation("standby", f"the promotion does not finish: {standby.describe()}")
    if not reaches(life, standby.is_complete, WRITE_MS_MAX):
        raise Violation("hidden damage", "the promoted standby differs from the former primary site")


def _check_backups(life: Life, backups: Backups, lost: set[Write]) -> None:
    """Restore the newest backup of the run, and then take one more backup."""
    _finish_jobs(life, backups)
    if stored := backups.restorable():
        backups.restore("last", stored[-1])
        _finish_jobs(life, backups)
    if missing := sorted(backups.missing.keys() - lost, key=str):
        raise Violation("backup", f"backup {backups.missing[missing[0]]} lacks {missing[0]}")
    before = len(backups.completed)
    perform(life, Step("back-up"))
    if not reaches(life, lambda: len(backups.completed) > before and backups.is_idle(), RECOVERY_MS_MAX):
        raise Violation("backup", f"the schedule completes no backup: {_job_messages(backups)}")
    # The newest unmarked backup may be older than the others, and so may the last one before a further loss.
    losses = {one.get("dataLostAt") for one in backups.completed.values() if one.get("dataLost")}
    if len(stored := backups.restorable()) > life.layout.backups + max(1, len(losses)):
        raise Violation("retention", f"the store still has the backups {stored}")


def _finish_jobs(life: Life, backups: Backups) -> None:
    """Wait for all jobs. A person corrects each failed restore once, and creates its cluster again."""

    def have_ended() -> bool:
        backups.follow_hints()
        return all(one.phase == "Failed" for one in backups.unfinished_restores().values())

    backups.next_node_loss = ""
    reaches(life, have_ended, RECOVERY_MS_MAX)
    for name, restored in backups.unfinished_restores().items():
        if restored.phase == "Failed":
            backups.restore(name, restored.backup)
    if not reaches(life, lambda: not backups.unfinished_restores() and backups.is_idle(), RECOVERY_MS_MAX):
        raise Violation("backup", f"a job does not finish: {_job_messages(backups)}")


def _job_messages(backups: Backups) -> list[str]:
    restores = [one.kubernetes.status.get("restore", {}) for one in backups.unfinished_restores().values()]
    statuses = [one.get("status", {}) for one in backups.namespace.backups.values()]
    return [f"{one.get('reason')}: {one.get('message')}" for one in (*restores, *statuses)]
