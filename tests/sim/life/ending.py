"""The end of every run: repair, recover, compare the data with the model, and expose hidden damage.

A cluster must recover without a person, apart from the cases in `hints.py`. Finally the members save and are
killed, and the data must not change. A cluster that reshards then deletes keys, shrinks to one shard, and is
killed again.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final

from redoubt.data.keyspace.digest import dataset_digest
from redoubt.resp.replies import ErrorReply
from tests.sim import linearizability, porcupine
from tests.sim.life.hints import follow_hints
from tests.sim.life.life import SAMPLE_MS, Life
from tests.sim.life.model import SHORT_TTL_MS, Journal
from tests.sim.life.scattered import PREFIX
from tests.sim.life.script import Step, Violation
from tests.sim.life.steps import perform

# The operator needs a minute to replace a replica without a link, and 40 s for the Pods of a deleted Node.
RECOVERY_MS_MAX: Final = 120_000
# A person follows a hint that loses data only after this time.
PATIENCE_MS: Final = 15_000
WRITE_MS_MAX: Final = 8_000


def end(life: Life, uses_porcupine: bool = False) -> None:
    """Raise a `Violation` if a check fails. Print the losses into `life.output`."""
    perform(life, Step("repair"))
    _recover(life)
    _check_writable(life)
    histories = _compare(life)
    lost = {journal: journal.check_history(history) for journal, history in histories.items()}
    for journal in histories:
        life.audit.check_one_master(journal)
    for journal, history in histories.items():
        life.audit.check_losses(journal, lost[journal])
        if life.layout.is_synchronous and not life.cluster.holds("DataLost"):
            _check_linearizable(life, journal, history, uses_porcupine)
    if not life.scattered.has_lost:
        life.audit.check_no_false_alarm(histories)
    loss = life.cluster.condition("DataLost")
    life.output.append(f"acknowledged writes: {'some are lost' if any(lost.values()) else 'all are kept'}")
    life.output.append(f"DataLost: {loss['status']} ({loss['reason']})")
    _expose_damage(life, histories)
    if life.layout.reshards and life.cluster.shards > 1:
        perform(life, Step("keys", {"do": "delete", "every": 2}))
        perform(life, Step("scale", {"shards": 1}))
        _check_unchanged(life, histories, "the last scale-in")
        _expose_damage(life, histories, saves=False)


def _reaches(life: Life, condition: Callable[[], bool], limit_ms: int) -> bool:
    end_ms = life.world.now_ms + limit_ms
    while not condition():
        if life.world.now_ms >= end_ms:
            return False
        life.world.run(SAMPLE_MS)
    return True


def _recover(life: Life) -> None:
    cluster, began_ms = life.cluster, life.world.now_ms

    def has_recovered() -> bool:
        if life.world.now_ms > began_ms + PATIENCE_MS:
            follow_hints(life)
        is_calm = not life.disturbances.active() and life.disturbances.is_operator_working()
        return is_calm and cluster.has_recovered()

    if not _reaches(life, has_recovered, RECOVERY_MS_MAX):
        status = cluster.kubernetes.status
        states = [(one["pod"], one["state"]) for shard in status["shards"] for one in shard["members"]]
        blockers = [(one["reason"], one["evidence"]) for one in cluster.blockers()]
        raise Violation("recovery", f"{status['message']} {states} {blockers} armed={cluster.is_armed()}")


def _check_writable(life: Life) -> None:
    """Check that `Ready` is true to its word, and then stop the clients."""
    since_ms, is_direct = life.world.now_ms, life.layout.topology != "Replicated"

    def has_write(journal: Journal) -> bool:
        recent = (one for one in reversed(journal.acknowledged[-8:]) if one.sent_ms >= since_ms)
        return any(is_direct or one.is_via_service for one in recent)

    life.clients.set_workload("busy", ["plain"])
    if not _reaches(life, lambda: all(map(has_write, life.clients.journals)), WRITE_MS_MAX):
        raise Violation("status", f"Ready is true, but a shard has taken no write for {WRITE_MS_MAX} ms")
    life.clients.set_workload("idle", [])
    life.cluster.kubernetes.changes += 1
    life.world.run(SHORT_TTL_MS + SAMPLE_MS)
    _recover(life)


def _compare(life: Life) -> dict[Journal, bytes]:
    """Compare each master with its replicas and with the model. Return the journals."""
    cluster, histories = life.cluster, {}

    def are_equal() -> bool:
        digests = [
            {dataset_digest(cluster.cluster(one).state.keyspaces) for one in at} for at in cluster.members
        ]
        return all(len(one) == 1 for one in digests)

    if not _reaches(life, lambda: cluster.is_healthy() and are_equal(), WRITE_MS_MAX):
        raise Violation("data", "a replica that is in sync differs from its master")
    life.clients.follow_slots()
    if life.layout.reshards:
        life.scattered.check()
    for journal in life.clients.journals:
        master = cluster.master_of(journal.shard)
        history, keys = life.clients.ask(master, [[b"GET", journal.key], [b"KEYS", b"*"]])
        assert isinstance(history, bytes | None) and isinstance(keys, list), (history, keys)
        histories[journal] = history or b""
        others = [one.prefix for one in life.clients.journals_of(journal.shard) if one is not journal]
        keys = [key for key in keys if not key.startswith((PREFIX, *others))]
        shapes = journal.check_keys(history or b"", set(keys), life.world.steps_clocks)
        reads = [[shape.read[0], key, *shape.read[1:]] for key, shape in shapes.items()]
        replies = life.clients.ask(master, reads, 60_000) if reads else []
        for (key, shape), reply in zip(shapes.items(), replies, strict=True):
            if not shape.accepts(reply):
                raise Violation("data", f"shard {journal.shard} has {reply!r} in {key!r}")
    return histories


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


def _expose_damage(life: Life, histories: dict[Journal, bytes], saves: bool = True) -> None:
    """Make the cluster depend on its files, or else on its replicas, and compare the data again."""
    layout, cluster = life.layout, life.cluster
    # Without `fsync`, the files of a synchronous shard are no proof.
    if layout.persistence != "none" and layout.durability in ("asynchronous", "fsync"):
        for address in cluster.addresses() if layout.persistence == "rdb" and saves else ():
            life.clients.ask(address, [[b"SAVE"]])
        perform(life, Step("kill", {"scope": "all"}))
    elif layout.replicas:
        perform(life, Step("kill"))
    else:
        return
    _check_unchanged(life, histories, "the last restart")


def _check_unchanged(life: Life, histories: dict[Journal, bytes], cause: str) -> None:
    cluster, was_lost = life.cluster, life.cluster.holds("DataLost")
    life.world.run(SAMPLE_MS)
    _recover(life)
    for journal, history in _compare(life).items():
        if history != histories[journal]:
            raise Violation("hidden damage", f"{cause} has changed the data of shard {journal.shard}")
    if cluster.holds("DataLost") and not was_lost and not life.world.steps_clocks:
        raise Violation("false alarm", f"{cause}: {cluster.condition('DataLost')['message']}")
