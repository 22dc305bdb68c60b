"""A restarted master in managed mode: which successor it follows, and when it resumes by itself."""

from __future__ import annotations

from redoubt.cluster.managed.role import ASSIGNED, RESUMING, YIELDING
from redoubt.cluster.managed.yielding import SIBLINGS_FIRST_MS
from redoubt.cluster.wire import messages
from tests.redoubt.cluster.peers import Peer, Stage

ME, COPY, THIRD, FOURTH = "a" * 40, "b" * 40, "c" * 40, "d" * 40
MASTERS = (
    f"{ME} 10.0.0.1:6379@16379 myself,master - 0 0 4 connected 0-5000\n"
    f"{THIRD} 10.0.0.3:6379@16379 master - 0 1 2 connected 5001-10000\n"
    f"{FOURTH} 10.0.0.4:6379@16379 master - 0 1 3 connected 10001-16383\n"
)
EPOCHS = "vars currentEpoch 4 lastVoteEpoch 0\n"
FILE = MASTERS + f"{COPY} 10.0.0.2:6379@16379 slave {ME} 0 1 4 connected\n" + EPOCHS


def yielding() -> Stage:
    made = Stage(FILE, "--await-role", "yes")
    made.talk(300)
    assert made.cluster.role.phase == YIELDING
    return made


def claim(peer: Peer, slots: int, epoch: int) -> None:
    """Have a peer answer the next pings as a master with these slots."""
    peer.master_id, peer.slots, peer.config_epoch, peer.current_epoch = "", slots, epoch, epoch
    peer.stage.talk(300)


def test_a_restarted_master_replicates_the_new_owner_of_its_slots() -> None:
    made = yielding()
    claim(made.peers[COPY], 0b11, 5)
    myself = made.cluster.topology.myself
    assert myself.master is not None
    assert (made.cluster.role.phase, myself.master.node_id) == (ASSIGNED, COPY)


def test_a_yielding_master_does_not_replicate_a_later_migration_target() -> None:
    made = yielding()
    claim(made.peers[THIRD], 0b10, 9)
    assert made.cluster.role.phase == YIELDING
    claim(made.peers[COPY], 0b01, 5)
    myself = made.cluster.topology.myself
    assert myself.master is not None and myself.master.node_id == COPY


def test_a_master_follows_another_shard_only_when_all_its_slots_have_gone() -> None:
    made = yielding()
    myself = made.cluster.topology.myself
    claim(made.peers[FOURTH], made.peers[FOURTH].slots | 0b11, 8)
    made.talk(SIBLINGS_FIRST_MS)
    assert made.cluster.role.phase == YIELDING, "it may have the only copy of the other slots"
    claim(made.peers[THIRD], made.peers[THIRD].slots | myself.slots, 9)
    assert myself.master is not None and myself.master.node_id == THIRD


def test_a_claim_with_an_equal_epoch_does_not_end_yielding() -> None:
    made = yielding()
    claim(made.peers[COPY], 0b11, 4)
    assert made.cluster.role.phase == YIELDING


def test_a_claim_to_other_slots_does_not_end_yielding() -> None:
    made = yielding()
    claim(made.peers[THIRD], made.peers[THIRD].slots, 9)
    assert made.cluster.role.phase == YIELDING


def test_a_yielding_master_does_not_bump_its_epoch_on_a_collision() -> None:
    made = yielding()
    claim(made.peers[THIRD], made.peers[THIRD].slots, 4)
    assert made.cluster.topology.myself.config_epoch == 4
    claim(made.peers[COPY], 0b11, 5)
    assert made.cluster.role.phase == ASSIGNED


def test_a_yielding_master_announces_its_failure_right_after_the_first_ping() -> None:
    made = yielding()
    for peer in made.peers.values():
        kinds = peer.got_kinds()[:2]
        assert kinds == [messages.PING, messages.FAIL]
        assert peer.got[1].about == ME


def test_a_lone_master_does_not_resume_on_its_own_word() -> None:
    made = Stage(MASTERS + EPOCHS, "--await-role", "yes")
    made.talk(2_000)
    assert made.cluster.role.phase == RESUMING
    assert made.cluster.role.needs() == "confirmation of its slots: 1 of 3 masters answered, 2 needed"
