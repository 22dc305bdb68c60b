"""Votes: one per epoch, durable before they are sent, and resent to the same candidate."""

from __future__ import annotations

from redoubt.cluster.wire import messages
from redoubt.cluster.wire.messages import Message
from tests.redoubt.cluster.peers import Peer, Stage

ME, FAILED, THIRD, COPY, RIVAL = "a" * 40, "b" * 40, "c" * 40, "d" * 40, "e" * 40
FILE = (
    f"{ME} 10.0.0.1:6379@16379 myself,master - 0 0 1 connected 0-5000\n"
    f"{FAILED} 10.0.0.2:6379@16379 master - 0 1 2 connected 5001-10000\n"
    f"{THIRD} 10.0.0.3:6379@16379 master - 0 1 3 connected 10001-16383\n"
    f"{COPY} 10.0.0.4:6379@16379 slave {FAILED} 0 1 2 connected\n"
    f"{RIVAL} 10.0.0.5:6379@16379 slave {FAILED} 0 1 2 connected\n"
    "vars currentEpoch 3 lastVoteEpoch 0\n"
)


def stage() -> Stage:
    """Return a voter that has heard all peers, after the master FAILED died and was flagged FAIL."""
    made = Stage(FILE)
    made.talk(300)
    made.peers[FAILED].die()
    made.exchange()
    fail(made)
    return made


def silent_stage() -> Stage:
    """Like `stage`, but the master is frozen, so its kernel still accepts connections."""
    made = Stage(FILE)
    made.talk(300)
    made.peers[FAILED].answers = False
    made.talk(14_000)
    fail(made)
    return made


def fail(made: Stage) -> None:
    message = made.peers[THIRD].message(messages.FAIL)
    message.about = FAILED
    made.peers[THIRD].say(message)


def request(candidate: Peer, epoch: int) -> Message:
    message = candidate.message(messages.AUTH_REQUEST)
    message.current_epoch = epoch
    message.slots = candidate.stage.peers[FAILED].slots
    message.config_epoch = 2
    return message


def votes(candidate: Peer) -> int:
    return candidate.got_kinds().count(messages.AUTH_ACK)


def test_a_replica_of_a_failed_master_gets_the_vote_and_the_file_remembers_it() -> None:
    made = stage()
    copy = made.peers[COPY]
    copy.say(request(copy, 4))
    assert votes(copy) == 1
    assert b"vars currentEpoch 4 lastVoteEpoch 4" in made.files["nodes.conf"]


def test_a_vote_that_cannot_be_remembered_does_not_leave() -> None:
    made = stage()
    copy = made.peers[COPY]
    made.disk_error = "No space left on device"
    copy.say(request(copy, 4))
    assert votes(copy) == 0
    assert made.exit_code == 1


def test_a_rival_gets_no_second_vote_in_the_same_epoch() -> None:
    made = stage()
    copy, rival = made.peers[COPY], made.peers[RIVAL]
    copy.say(request(copy, 4))
    rival.say(request(rival, 4))
    assert (votes(copy), votes(rival)) == (1, 0)
    assert made.cluster.voter.refusal == "already voted in this epoch"


def test_a_rival_waits_half_a_second_and_the_same_candidate_does_not() -> None:
    made = stage()
    copy, rival = made.peers[COPY], made.peers[RIVAL]
    copy.say(request(copy, 4))
    rival.say(request(rival, 5))
    assert votes(rival) == 0
    copy.say(request(copy, 6))
    assert votes(copy) == 2
    made.talk(500)
    rival.say(request(rival, 7))
    assert votes(rival) == 1


def test_a_real_redis_waits_two_node_timeouts_as_it_does_itself() -> None:
    made = stage()
    copy = made.peers[COPY]
    copy.is_redoubt = False
    copy.say(request(copy, 4))
    copy.say(request(copy, 5))
    assert votes(copy) == 1
    made.peers[FAILED].die()
    made.talk(29_900)
    copy.say(request(copy, 6))
    assert votes(copy) == 1
    made.talk(100)
    copy.say(request(copy, 7))
    assert votes(copy) == 2


def test_the_vote_is_repeated_to_a_redoubt_node_that_asks_again() -> None:
    made = stage()
    copy = made.peers[COPY]
    copy.say(request(copy, 4))
    copy.say(request(copy, 4))
    assert votes(copy) == 2
    copy.is_redoubt = False  # a real Redis would count the second packet as a second voter
    copy.say(request(copy, 4))
    assert votes(copy) == 2


def test_a_request_that_comes_before_the_failure_is_answered_with_it() -> None:
    made = Stage(FILE)
    made.talk(300)
    copy = made.peers[COPY]
    copy.say(request(copy, 4))
    assert votes(copy) == 0
    made.peers[FAILED].die()
    made.exchange()
    fail(made)
    assert votes(copy) == 1


def test_force_needs_no_failure() -> None:
    made = Stage(FILE)
    made.talk(300)
    copy = made.peers[COPY]
    forced = request(copy, 4)
    forced.mflags = messages.FORCE_ACK
    copy.say(forced)
    assert votes(copy) == 1


def test_old_epochs_old_claims_and_leaving_candidates_are_refused() -> None:
    made = stage()
    copy = made.peers[COPY]
    copy.say(request(copy, 2))
    assert made.cluster.voter.refusal == "the request's epoch is outdated"
    stale = request(copy, 4)
    stale.slots |= made.peers[THIRD].slots
    copy.say(stale)
    assert made.cluster.voter.refusal == "a claimed slot has an owner with a higher config epoch"
    leaving = request(copy, 5)
    leaving.mark_flags |= messages.MARK_TERMINATING
    copy.say(leaving)
    assert made.cluster.voter.refusal == "the candidate is shutting down"
    assert votes(copy) == 0


def test_by_a_list_of_voters_a_sibling_votes_unless_its_own_data_or_list_are_newer() -> None:
    ids = "".join(f" redoubt-voter {int(one, 16)}" for one in (ME, FAILED, COPY))
    text = (
        f"{ME} 10.0.0.1:6379@16379 myself,slave {FAILED} 0 0 2 connected\n"
        f"{FAILED} 10.0.0.2:6379@16379 master - 0 1 2 connected 0-16383\n"
        f"{COPY} 10.0.0.4:6379@16379 slave {FAILED} 0 1 2 connected\n"
        f"vars currentEpoch 3 lastVoteEpoch 0 redoubt-voters-version 3{ids}\n"
    )
    for offset, version, refusal in [
        (99, 3, "this node has newer data than the candidate"),
        (100, 2, "the candidate's voter list is outdated"),
        (100, 3, ""),
    ]:
        made = Stage(text, "--cluster-protocol", "no")
        made.talk(300)
        replication = made.cluster.state.replication
        replication.is_synced, replication.offset = True, 100
        made.peers[FAILED].die()
        made.cluster.failures.fail(made.cluster.topology.nodes[FAILED], made.now_ms)
        made.exchange()
        candidate = made.peers[COPY]
        request = candidate.message(messages.AUTH_REQUEST)
        request.current_epoch, request.offset, request.voters_version = 9, offset, version
        candidate.say(request)
        assert made.cluster.voter.refusal == refusal
        assert (messages.AUTH_ACK in candidate.got_kinds()) is (refusal == "")


def test_no_vote_is_granted_in_the_config_epoch_of_another_master() -> None:
    made = stage()
    copy, third = made.peers[COPY], made.peers[THIRD]
    third.config_epoch = third.current_epoch = 5  # by an election or an epoch bump
    third.say(third.message(messages.PING))
    copy.say(request(copy, 5))
    assert made.cluster.voter.refusal == "another node was already elected in this epoch"
    assert votes(copy) == 0
    copy.say(request(copy, 6))
    assert votes(copy) == 1


def test_a_later_claim_of_the_dead_master_is_the_candidates_inheritance() -> None:
    made = Stage(FILE)
    made.talk(300)
    copy, dead = made.peers[COPY], made.peers[FAILED]
    dead.config_epoch = dead.current_epoch = 5  # its replica has not heard of this claim
    dead.say(dead.message(messages.PING))
    dead.die()
    made.exchange()
    fail(made)
    copy.say(request(copy, 6))
    kinds = [kind for kind in copy.got_kinds() if kind in (messages.UPDATE, messages.AUTH_ACK)]
    assert kinds == [messages.UPDATE, messages.AUTH_ACK]


def test_a_newer_epoch_without_a_claim_to_the_slots_does_not_block_a_vote() -> None:
    made = stage()
    third, copy = made.peers[THIRD], made.peers[COPY]
    made.cluster.topology.nodes[THIRD].config_epoch = 1
    third.slots, third.config_epoch = third.slots & ~(1 << 10_001), 3
    third.say(third.message(messages.PING))
    asked = request(copy, 4)
    asked.slots |= 1 << 10_001
    copy.say(asked)
    assert votes(copy) == 1


def test_fail_and_update_from_unknown_nodes_are_ignored() -> None:
    made = Stage(FILE)
    made.talk(300)
    third = made.peers[THIRD]
    third.node_id = "f" * 40
    about = third.message(messages.FAIL)
    about.about = FAILED
    third.say(about)
    update = third.message(messages.UPDATE)
    update.about, update.about_epoch, update.about_slots = THIRD, 99, 1
    third.say(update)
    assert not made.cluster.topology.nodes[FAILED].is_failed
    assert made.cluster.topology.current_epoch == 3


def claim(master: Peer) -> Message:
    """Return the PING of a thawed master that still claims its slots."""
    message = master.message(messages.PING)
    message.slots, message.config_epoch = master.slots, 2
    return message


def assurances(master: Peer) -> list[bool]:
    """Return, for each PONG to the master, whether the PONG confirms its claim."""
    return [not one.mark_flags & messages.MARK_STALE_CLAIM for one in master.got if one.kind == messages.PONG]


def test_a_master_that_returns_after_our_vote_gets_no_assurance() -> None:
    made = silent_stage()
    copy, master = made.peers[COPY], made.peers[FAILED]
    copy.say(request(copy, 4))
    master.say(claim(master))
    assert (votes(copy), assurances(master)) == (1, [False])
    made.talk(2 * 15_000)  # no replica has taken the slots
    master.say(claim(master))
    assert assurances(master)[-1]


def test_a_master_that_wakes_up_before_our_vote_is_not_replaced_while_it_speaks() -> None:
    made = silent_stage()
    copy, master = made.peers[COPY], made.peers[FAILED]
    master.say(claim(master))
    copy.say(request(copy, 4))
    assert (votes(copy), assurances(master)) == (0, [True])
    master.die()
    made.exchange()
    assert votes(copy) == 1  # the waiting request is granted once the master refuses connections


def test_a_cleared_voter_list_excludes_no_member_that_joined_later() -> None:
    for version, count in [(0, 1), (1, 0), (2, 1)]:
        made = stage()
        made.cluster.topology.voters_version = 2
        message = request(made.peers[COPY], 4)
        message.voters_version = version
        made.peers[COPY].say(message)
        assert votes(made.peers[COPY]) == count, version
