"""Neither an election nor the operator promotes a replica that could not apply a command."""

from __future__ import annotations

import pytest

from redoubt.resp.replies import OK, ErrorReply
from tests.sim.managed import Managed
from tests.sim.shards import Shards, Stage, fields_of

REASON = "NEWSET failed: ERR unknown command 'NEWSET'"


def break_replica(stage: Stage) -> tuple[str, str]:
    """Have the master of shard 0 send an unknown command. Return the master and its replica."""
    stage.write(0, wait=1)
    master, (replica,) = stage.master_of(0), stage.replicas_of(0)
    stage.cluster(master).state.replication.feed(0, [b"NEWSET", b"key"])
    stage.client.ask(master, "PING")
    replication = stage.cluster(replica).state.replication
    stage.world.run_until(lambda: not replication.link_is_up, 1000, "the replica drops its link")
    return master, replica


@pytest.mark.parametrize("await_role", ["yes", "no"])
def test_only_takeover_promotes_an_out_of_sync_replica(await_role: str) -> None:
    stage = Shards(1, 3, 1, await_role=await_role)
    master, replica = break_replica(stage)
    stage.world.kill(master)
    stage.world.run(8000)
    status = fields_of(stage.client.ask(replica, "REDOUBT", "STATUS"))
    assert (status["role"], status["synced"], status["out-of-sync"]) == ("replica", "0", REASON)
    refusal = ErrorReply(
        f"NOTSYNCED this replica is out of sync ({REASON}). "
        "To promote it and lose writes, send CLUSTER FAILOVER TAKEOVER".encode()
    )
    for line in ("CLUSTER FAILOVER", "CLUSTER FAILOVER FORCE", "REDOUBT ROLE MASTER 99 1 FORCE-NEWEST"):
        assert stage.client.ask(replica, *line.split()) == refusal
    stage.invariants.note_order(replica)
    assert stage.client.ask(replica, "CLUSTER", "FAILOVER", "TAKEOVER") == OK
    stage.write(0)
    assert (stage.master_of(0), stage.lost()) == (replica, [])


def test_an_out_of_sync_replica_can_be_elected_again_after_its_full_sync() -> None:
    stage = Shards(1, 3, 1)
    master, replica = break_replica(stage)
    stage.wait_healthy()
    stage.world.kill(master)
    stage.write(0)
    assert (stage.master_of(0), stage.lost()) == (replica, [])


def test_the_operator_neither_promotes_nor_empties_an_out_of_sync_replica() -> None:
    stage = Managed(1, 1, 1)
    master, replica = break_replica(stage)
    stage.world.kill(master)
    stage.world.run(20_000)
    status = fields_of(stage.client.ask(replica, "REDOUBT", "STATUS"))
    assert (stage.master_of(0), status["out-of-sync"], status["keys"]) == ("", REASON, "1")
    [blocker] = [one for one in stage.kubernetes.status["blockers"] if one["reason"] == "ReplicaOutOfSync"]
    assert REASON in blocker["evidence"] and "CLUSTER FAILOVER TAKEOVER" in blocker["hint"]
    stage.invariants.note_order(replica)
    assert stage.client.ask(replica, "CLUSTER", "FAILOVER", "TAKEOVER") == OK
    stage.wait_healthy()
    assert (stage.master_of(0), stage.lost()) == (replica, [])
