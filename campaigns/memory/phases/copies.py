"""Phases that copy the dataset under writes: snapshots, AOF rewrites, syncs, slot migrations and restarts.

The writes replace entries with others of the same size, so only the copy needs additional memory.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from campaigns.memory.dataset import RATES, Dataset
from campaigns.memory.round import ROOMY_LEVELS, Round
from redoubt.resp.replies import ErrorReply
from redoubt_operator.resource.storage import PersistenceMode
from testbed.pods.client import Violation
from testbed.pods.member import Member
from testbed.pods.shard import SLOT_LAST, Shard, wait_until

SMALL_BACKLOG_BYTES: Final = 16 * 1024
# These writes push a disconnected replica's offset out of the small backlog.
MISSED_BYTES: Final = 4 << 20
STARTING: Final = "Redoubt is starting"
DIVERGED: Final = "Saved the diverged dataset"
UNIDENTIFIED: Final = "Refusing a full sync until master"
FROZEN_S: Final = (1.0, 2.5)


def snapshot(round: Round) -> None:
    """Run BGSAVE on both members under writes."""
    _save(round, "BGSAVE", "rdb_last_bgsave_status")


def aof_rewrite(round: Round) -> None:
    """Run BGREWRITEAOF on both members under writes."""
    _save(round, "BGREWRITEAOF", "aof_last_bgrewrite_status")


def new_replica(round: Round) -> None:
    """Sync an empty replica under writes."""
    round.fill()
    syncs = round.shard.master.counter("sync_full")
    round.shard.replace_replica()
    _write_during_sync(round, syncs, is_new=True)


def stale_replica(round: Round) -> None:
    """Run a full sync under writes onto a replica that is full of old data."""
    round.fill()
    data, (master, replica) = round.data, round.shard.members
    round.shard.wait_for_replica()
    syncs = master.counter("sync_full")
    backlog = master.client.must("CONFIG", "GET", "repl-backlog-size")[1]
    replica.pause()
    master.client.must("CLIENT", "KILL", "TYPE", "replica")
    master.client.must("CONFIG", "SET", "repl-backlog-size", SMALL_BACKLOG_BYTES)
    round.fill()
    offset = int(master.status()["repl-offset"])
    data.make_room(0.97)
    data.overwrite_until(lambda: int(master.status()["repl-offset"]) > offset + MISSED_BYTES, "data changed")
    master.client.must("CONFIG", "SET", "repl-backlog-size", backlog)
    replica.resume()
    data.overwrite_until(lambda: master.counter("sync_full") > syncs, "the replica asks for a full sync")
    _write_during_sync(round, syncs)


def slow_replica(round: Round) -> None:
    """Freeze the replica for seconds at a time under writes."""
    round.fill()
    for frozen_s in FROZEN_S:
        with round.shard.replica.frozen_for(frozen_s):
            round.data.overwrite_for(frozen_s + 1)
        round.data.overwrite_until(round.shard.is_replica_linked, "the replica is in sync")


def restart(round: Round) -> None:
    """Run a rolling update, kill the replica, and restart both members from their files."""
    round.fill()
    shard = round.shard
    for stop in (Member.stop, Member.kill):
        stop(shard.replica)
        round.data.overwrite_for(0.3)
        syncs = shard.master.counter("sync_full")
        shard.replica.start()
        _write_during_sync(round, syncs)
        if stop is Member.stop:
            shard.switch_over()
            shard.wait_for_replica()
    if round.profile.spec.persistence_mode is not PersistenceMode.NONE:
        round.fill((1.0,))
        shard.restart()


def slot_migration(round: Round) -> None:
    """Move most slots to a new shard and back under writes."""
    round.fill(ROOMY_LEVELS)
    data, shard = round.data, round.shard
    neighbor = data.neighbor = Shard(round.start_member("server-2"), round.start_member("server-3"))
    neighbor.form(shard)
    last = int(SLOT_LAST * round.random.uniform(0.5, 0.98))
    _migrate(data, shard, neighbor, last)
    _migrate(data, neighbor, shard, last)
    data.neighbor = None
    for member in reversed(neighbor.members):
        node_id = member.status()["node-id"]
        if fault := member.fault():
            raise Violation(fault)
        round.remove_member(member)
        for remaining in shard.members:
            remaining.client.ask("CLUSTER", "FORGET", node_id)  # The master may have spread the news already.


def _save(round: Round, command: str, status_field: str) -> None:
    round.fill()
    members = round.shard.members
    for member in members:
        # A save point or the growth of the AOF may have started a save already.
        round.data.overwrite_until(partial(_accepts, member, command), f"{member.name} accepts {command}")
    # Automatic saves can follow each other, so the members may never be idle at the same time.
    for member in members:
        finished = f"{command} has finished on {member.name}"
        round.data.overwrite_until(partial(_has_finished, member, command), finished)
        if member.client.info("persistence")[status_field] != "ok":
            raise Violation(f"{command} failed on {member.name}")


def _accepts(member: Member, command: str) -> bool:
    return not isinstance(member.client.ask(command), ErrorReply)


def _has_finished(member: Member, command: str) -> bool:
    persistence = member.client.info("persistence")
    if command == "BGSAVE":
        return persistence["rdb_bgsave_in_progress"] == "0"
    return persistence["aof_rewrite_in_progress"] == persistence["aof_rewrite_scheduled"] == "0"


def _write_during_sync(round: Round, syncs_before: int, *, is_new: bool = False) -> None:
    """Write until the replica is in sync, which may take only one full sync."""
    replica = round.shard.replica

    def is_in_sync() -> bool:
        syncs = round.shard.master.counter("sync_full") - syncs_before
        if syncs > 1 and syncs > 1 + declined_offers(replica.log(), is_new=is_new):
            raise Violation(f"the replica needs {syncs} full syncs instead of one")
        return round.shard.is_replica_linked()

    round.data.overwrite_until(is_in_sync, "the replica is in sync")
    round.data.overwrite_for(1.0)
    round.shard.wait_for_replica()
    is_in_sync()


def declined_offers(log: str, *, is_new: bool) -> int:
    """Count the full syncs that a replica may decline before it reads any data. The master counts them too.

    A former master first saves its dataset. A new member's first offer can arrive before the PONG that
    identifies its master.
    """
    since_start = log.rpartition(STARTING)[2]
    return since_start.count(DIVERGED) + (is_new and UNIDENTIFIED in since_start)


def _migrate(data: Dataset, source: Shard, target: Shard, last_slot: int) -> None:
    node_id = target.master.status()["node-id"]
    slots = int(target.master.status()["slots"]) + last_slot + 1
    rate = data.random.choice(RATES)
    source.master.client.must("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 0, last_slot, "NODE", node_id)
    data.overwrite_until(lambda: source.master.status()["exports"] == "0", "the migration has ended", rate)
    if int(target.master.status()["slots"]) != slots:
        job = source.master.client.must("CLUSTER", "GETSLOTMIGRATIONS")[0]
        raise Violation(
            f"the slot migration failed at {rate / 1e6:.0f} MB/s: {job[job.index(b'message') + 1]}"
        )
    wait_until(
        lambda: not source.master.client.must("CLUSTER", "COUNTKEYSINSLOT", last_slot), "slots are empty"
    )
