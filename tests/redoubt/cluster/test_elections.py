"""A failover candidate among fake peers: ranking, vote requests, retries and promotion."""

from __future__ import annotations

import pytest

from redoubt.cluster.bus.gossip_entries import DISCOVERY_MS
from redoubt.cluster.failover.claims import REORDERED_MS
from redoubt.cluster.wire import messages
from redoubt.resp.replies import ErrorReply, SimpleString
from tests.redoubt.cluster.movers import dialled_target
from tests.redoubt.cluster.peers import Peer, Stage

ME, MASTER, SECOND, THIRD, SIBLING = "a" * 40, "b" * 40, "c" * 40, "d" * 40, "e" * 40
FILE = (
    f"{ME} 10.0.0.1:6379@16379 myself,slave {MASTER} 0 0 1 connected\n"
    f"{MASTER} 10.0.0.2:6379@16379 master - 0 1 1 connected 0-5500\n"
    f"{SECOND} 10.0.0.3:6379@16379 master - 0 1 2 connected 5501-10000\n"
    f"{THIRD} 10.0.0.4:6379@16379 master - 0 1 3 connected 10001-16383\n"
    "vars currentEpoch 3 lastVoteEpoch 0\n"
)
WITH_SIBLING = FILE.replace("vars", f"{SIBLING} 10.0.0.5:6379@16379 slave {MASTER} 0 1 1 connected\nvars")


def of_the_master(text: str) -> str:
    """Return the same nodes.conf from the viewpoint of the replica's master."""
    return text.replace("myself,slave", "slave").replace(" master - 0 1 1", " myself,master - 0 1 1")


def stage(text: str = FILE, *words: str) -> Stage:
    """Return a synced replica whose discovery has ended, so only the test triggers pings."""
    made = Stage(text, "--cluster-node-timeout", "3000", *words)
    made.talk(DISCOVERY_MS + 350)
    made.cluster.state.replication.is_synced = True
    for peer in made.peers.values():
        peer.got.clear()
    return made


def fail(made: Stage) -> None:
    """Kill the master and send FAIL."""
    made.peers[MASTER].die()
    message = made.peers[SECOND].message(messages.FAIL)
    message.about = MASTER
    made.peers[SECOND].say(message)


def requests(voter: Peer) -> list[messages.Message]:
    return [message for message in voter.got if message.kind == messages.AUTH_REQUEST]


def vote(voter: Peer, epoch: int) -> None:
    message = voter.message(messages.AUTH_ACK)
    message.current_epoch = epoch
    voter.say(message)


def test_a_lone_replica_asks_in_the_moment_it_learns_of_the_failure() -> None:
    made = stage()
    fail(made)
    (request,) = requests(made.peers[SECOND])
    assert (request.current_epoch, request.config_epoch, request.mflags) == (4, 1, 0)
    assert request.slots == made.peers[MASTER].slots
    assert b"vars currentEpoch 4" in made.files["nodes.conf"]


def test_a_majority_of_votes_promotes_the_replica_which_announces_its_slots() -> None:
    made = stage()
    fail(made)
    vote(made.peers[SECOND], 4)
    myself = made.cluster.topology.myself
    assert myself.is_replica
    vote(made.peers[SECOND], 4)  # the same voter does not count twice
    assert myself.is_replica
    vote(made.peers[THIRD], 4)
    assert (myself.is_master, myself.config_epoch, myself.slots) == (True, 4, made.peers[MASTER].slots)
    told = made.peers[SECOND].got[-1]
    assert (told.kind, told.config_epoch, told.slots) == (messages.PONG, 4, myself.slots)
    assert made.connect().ask("SET", "bar", "1") == SimpleString(b"OK")


def test_votes_of_older_epochs_and_of_replicas_do_not_count() -> None:
    made = stage(WITH_SIBLING)
    made.peers[SIBLING].answers = False
    fail(made)
    made.talk(150)
    vote(made.peers[SECOND], 3)
    vote(made.peers[SIBLING], 4)
    vote(made.peers[THIRD], 4)
    assert made.cluster.topology.myself.is_replica


def test_a_vote_request_is_repeated_only_to_voters_that_have_not_answered() -> None:
    made = stage()
    fail(made)
    vote(made.peers[SECOND], 4)
    made.talk(350)
    assert [request.current_epoch for request in requests(made.peers[SECOND])] == [4]
    assert [request.current_epoch for request in requests(made.peers[THIRD])] == [4, 4, 4, 4]


def test_without_a_majority_a_new_epoch_begins_after_half_a_second() -> None:
    made = stage()
    fail(made)
    made.talk(1100)
    epochs = {request.current_epoch for request in requests(made.peers[THIRD])}
    assert epochs == {4, 5, 6}


def ask_for_itself(rival: Peer, epoch: int) -> None:
    message = rival.message(messages.AUTH_REQUEST)
    message.current_epoch = epoch
    rival.say(message)


def epochs_asked(made: Stage) -> set[int]:
    return {request.current_epoch for request in requests(made.peers[THIRD])}


def test_a_candidate_with_a_rival_in_its_epoch_soon_retries_in_the_next_epoch() -> None:
    """Two shards that fail over at once take turns instead of losing half a second."""
    made = stage(
        WITH_SIBLING.replace(f"slave {MASTER} 0 1 1 connected\nvars", f"slave {SECOND} 0 1 2 connected\nvars")
    )
    fail(made)
    ask_for_itself(made.peers[SIBLING], 3)  # a rival in an old epoch has no effect
    made.talk(200)
    assert epochs_asked(made) == {4}
    ask_for_itself(made.peers[SIBLING], 4)
    made.talk(50)
    assert epochs_asked(made) == {4, 5}
    made.talk(400)  # no rival in that epoch
    assert epochs_asked(made) == {4, 5}


def test_a_candidate_waits_for_slow_votes_although_a_rival_has_started_a_later_epoch() -> None:
    made = stage(
        WITH_SIBLING.replace(f"slave {MASTER} 0 1 1 connected\nvars", f"slave {SECOND} 0 1 2 connected\nvars")
    )
    fail(made)
    ask_for_itself(made.peers[SIBLING], 5)
    made.talk(300)
    assert epochs_asked(made) == {4}
    vote(made.peers[SECOND], 4)
    vote(made.peers[THIRD], 4)
    assert made.cluster.topology.myself.is_master


@pytest.mark.parametrize("is_forced", [False, True])
def test_a_candidate_lets_a_forced_sibling_have_the_next_epoch(is_forced: bool) -> None:
    made = stage(WITH_SIBLING)
    fail(made)
    made.talk(150)
    assert epochs_asked(made) == {4}
    request = made.peers[SIBLING].message(messages.AUTH_REQUEST)
    request.current_epoch, request.mflags = 4, messages.FORCE_ACK if is_forced else 0
    made.peers[SIBLING].say(request)
    made.talk(1_200)
    assert (epochs_asked(made) == {4}) == is_forced
    made.talk(600)
    assert 5 in epochs_asked(made)


def test_the_rival_with_the_smaller_id_goes_first() -> None:
    first = "0" * 40
    made = stage(FILE.replace("vars", f"{first} 10.0.0.5:6379@16379 slave {SECOND} 0 1 2 connected\nvars"))
    fail(made)
    ask_for_itself(made.peers[first], 4)
    made.talk(60)
    assert epochs_asked(made) == {4}
    made.talk(60)
    assert epochs_asked(made) == {4, 5}


def test_an_election_with_redis_voters_uses_the_retry_time_of_redis() -> None:
    made = stage()
    for peer in made.peers.values():
        peer.is_redoubt = False
    made.talk(2000)
    fail(made)
    made.talk(3000)
    assert epochs_asked(made) == {4}


def test_an_election_with_redis_voters_lasts_at_least_four_seconds() -> None:
    made = Stage(FILE, "--cluster-node-timeout", "500")
    made.cluster.state.replication.is_synced = True
    for peer in made.peers.values():
        peer.is_redoubt = False
    made.talk(2000)
    fail(made)
    made.talk(3900)
    assert epochs_asked(made) == {4}
    made.talk(200)
    assert epochs_asked(made) == {4, 5}


def test_the_sibling_with_newer_data_goes_first() -> None:
    made = stage(WITH_SIBLING)
    made.peers[SIBLING].offset = 100
    fail(made)
    made.talk(400)
    assert requests(made.peers[SECOND]) == []
    made.talk(200)
    assert len({request.current_epoch for request in requests(made.peers[SECOND])}) == 1


def test_a_sibling_with_older_data_or_a_silent_or_leaving_one_delays_little() -> None:
    for change in ("older", "silent", "leaving"):
        made = stage(WITH_SIBLING)
        sibling = made.peers[SIBLING]
        made.cluster.state.replication.offset = 50
        sibling.offset = 10 if change == "older" else 100
        sibling.answers = change != "silent"
        if change == "leaving":
            sibling.mark_flags |= messages.MARK_TERMINATING
        made.cluster.topology.nodes[SIBLING].offset = sibling.offset
        fail(made)
        made.talk(110)
        assert len(requests(made.peers[SECOND])) >= 1, change


def test_a_candidate_must_be_a_synced_voter_with_the_current_voter_list() -> None:
    for voters, is_synced, version, refusal in [
        ((MASTER, SECOND, THIRD), True, 3, "this node is not a voter"),
        ((ME, MASTER, SECOND), False, 3, "this replica has not completed a sync"),
        ((ME, MASTER, SECOND), True, 4, "the master may have a newer voter list"),
        ((ME, MASTER, SECOND), True, 3, ""),
    ]:
        made = stage(FILE, "--cluster-protocol", "no")
        made.cluster.state.replication.is_synced = is_synced
        made.cluster.topology.set_voters(list(voters), 3)
        made.cluster.topology.nodes[MASTER].voters_version = version
        fail(made)
        made.talk(110)  # until the master's address refuses connections
        assert made.cluster.election.refusal == refusal
        assert made.cluster.election.votes == ([] if refusal else [ME])


def test_old_data_and_the_directive_forbid_an_election() -> None:
    made = stage(FILE, "--cluster-replica-validity-factor", "1", "--repl-ping-replica-period", "1")
    made.talk(20_000)  # never linked to its master
    fail(made)
    made.talk(500)
    assert requests(made.peers[SECOND]) == []
    assert "validity" in made.cluster.election.refusal
    made = stage(FILE, "--cluster-replica-no-failover", "yes")
    fail(made)
    made.talk(500)
    assert requests(made.peers[SECOND]) == []
    assert made.connect().ask("CLUSTER", "FAILOVER", "FORCE") == SimpleString(b"OK")
    assert len(requests(made.peers[SECOND])) == 1


def test_force_joins_the_election_under_way_in_its_epoch() -> None:
    made = stage()
    fail(made)
    assert made.connect().ask("CLUSTER", "FAILOVER", "FORCE") == SimpleString(b"OK")
    found = requests(made.peers[THIRD])
    assert [(request.current_epoch, request.mflags) for request in found] == [(4, 0), (4, messages.FORCE_ACK)]


def test_a_forced_failover_does_not_wait_for_a_sibling_with_newer_data() -> None:
    made = stage(WITH_SIBLING)
    made.peers[SIBLING].offset = 100
    made.talk(1100)
    assert made.connect().ask("CLUSTER", "FAILOVER", "FORCE") == SimpleString(b"OK")
    made.talk(110)
    assert len(requests(made.peers[SECOND])) >= 1


def test_an_update_counts_by_its_epoch_and_its_slots() -> None:
    made = stage()
    third = made.cluster.topology.nodes[THIRD]
    for epoch, slots, expected in (
        (7, third.slots, (7, third.slots)),  # the same slots under a newer epoch
        (7, third.slots | 1, (7, third.slots)),  # of the master, whose epoch is older
        (6, 0, (7, third.slots)),
    ):
        message = made.peers[SECOND].message(messages.UPDATE)
        message.about, message.about_epoch, message.about_slots = THIRD, epoch, slots
        made.peers[SECOND].say(message)
        assert (third.config_epoch, third.slots & ~1) == expected
    assert third.slots & 1


def test_a_master_marks_its_data_with_the_epoch_under_which_it_serves() -> None:
    made = Stage(of_the_master(FILE).replace("myself,master - 0 1 1", "myself,master - 0 1 0"))
    assert made.connect().ask("CLUSTER", "BUMPEPOCH") == SimpleString(b"BUMPED 4")
    assert made.cluster.state.replication.data_epoch == 4


def test_takeover_requests_no_votes() -> None:
    made = stage()
    assert made.connect().ask("CLUSTER", "FAILOVER", "TAKEOVER") == SimpleString(b"OK")
    myself = made.cluster.topology.myself
    assert (myself.is_master, myself.config_epoch) == (True, 4)
    assert requests(made.peers[SECOND]) == []


# Planned failovers.


def paused(master: Peer, offset: int, mark_flags: int = 0) -> messages.Message:
    message = master.message(messages.PING)
    message.mflags = messages.MASTER_PAUSED
    message.offset = offset
    message.mark_flags |= mark_flags
    return message


def test_a_planned_failover_waits_for_the_last_byte_of_the_master() -> None:
    made = stage()
    master = made.peers[MASTER]
    assert made.connect().ask("CLUSTER", "FAILOVER") == SimpleString(b"OK")
    assert messages.MFSTART in master.got_kinds()
    master.say(paused(master, 70))
    assert requests(made.peers[SECOND]) == []
    made.cluster.state.replication.offset = 70
    made.advance(20)
    (request,) = requests(made.peers[SECOND])
    assert request.mflags == messages.FORCE_ACK


def test_a_manual_failover_waits_for_the_full_sync() -> None:
    made = stage()
    made.cluster.state.replication.is_synced = False
    made.cluster.state.replication.offset = 90  # in a different replication stream
    assert made.connect().ask("CLUSTER", "FAILOVER") == SimpleString(b"OK")
    made.peers[MASTER].say(paused(made.peers[MASTER], 70))
    made.advance(20)
    assert requests(made.peers[SECOND]) == []
    made.cluster.state.replication.is_synced = True
    made.advance(20)
    assert len(requests(made.peers[SECOND])) == 1


def test_the_order_of_a_leaving_master_begins_the_same_without_being_asked() -> None:
    made = stage()
    master = made.peers[MASTER]
    made.cluster.state.replication.offset = 70
    master.offset = 70
    master.holds_writes = True
    master.say(paused(master, 70))
    made.exchange()
    assert requests(made.peers[SECOND]) == []
    master.say(paused(master, 70, messages.MARK_SUCCEED))
    assert requests(made.peers[SECOND]) == []  # the order may be old, so the replica pings the master first
    made.exchange()
    assert len(requests(made.peers[SECOND])) == 1


def test_an_outdated_switchover_request_is_ignored() -> None:
    made = stage()
    master = made.peers[MASTER]
    made.cluster.state.replication.offset = 70
    master.offset = 90  # the master accepts writes again
    master.say(paused(master, 70, messages.MARK_SUCCEED))
    made.exchange()
    assert requests(made.peers[SECOND]) == []
    assert not made.cluster.manual_failover.is_in_progress


@pytest.mark.parametrize("timeout_ms", [5000, 1000])
def test_a_manual_failover_ends_at_its_timeout(timeout_ms: int) -> None:
    made = stage()
    client = made.connect()
    client.ask("CONFIG", "SET", "cluster-manual-failover-timeout", timeout_ms)
    assert client.ask("CLUSTER", "FAILOVER") == SimpleString(b"OK")
    made.talk(timeout_ms + 100)
    made.cluster.state.replication.offset = 70
    made.peers[MASTER].say(paused(made.peers[MASTER], 70))
    assert requests(made.peers[SECOND]) == []


def test_the_master_holds_writes_while_it_stands_by_and_gives_up_in_time() -> None:
    made = stage(of_the_master(FILE))
    client = made.connect()
    replica = made.peers[ME]
    replica.say(replica.message(messages.MFSTART))
    told = replica.got[-1]
    assert (told.kind, told.mflags & messages.MASTER_PAUSED) == (messages.PING, messages.MASTER_PAUSED)
    client.send(b"SET bar 1\r\n")
    assert client.replies() == []
    assert made.connect().ask("GET", "bar") is None, "reads go on"
    made.talk(5100)
    assert client.replies() == [SimpleString(b"OK")]


def test_held_writes_are_moved_when_the_replica_has_taken_over() -> None:
    made = stage(of_the_master(FILE))
    client = made.connect()
    replica = made.peers[ME]
    replica.say(replica.message(messages.MFSTART))
    client.send(b"SET bar 1\r\n")
    replica.master_id, replica.config_epoch = "", 9
    replica.slots = made.cluster.topology.myself.slots
    replica.say(replica.message(messages.PONG))
    assert client.replies() == [ErrorReply(b"MOVED 5061 10.0.0.1:6379")]
    assert made.cluster.topology.myself.master is made.cluster.topology.nodes[ME]


def told_to_succeed(made: Stage) -> set[str]:
    """Return the replicas that received MARK_SUCCEED from the master."""
    orders = [(node_id, one) for node_id, peer in made.peers.items() for one in peer.got]
    return {node_id for node_id, one in orders if one.mark_flags & messages.MARK_SUCCEED}


def test_a_replica_that_does_not_take_over_is_followed_by_the_next_after_two_seconds() -> None:
    made = stage(of_the_master(WITH_SIBLING))
    made.connect().send(b"REDOUBT HANDOVER\r\n")
    made.talk(1900)
    assert told_to_succeed(made) == {SIBLING}
    made.talk(200)
    assert told_to_succeed(made) == {SIBLING, ME}


def test_a_switchover_to_a_redis_replica_sends_cluster_failover() -> None:
    made = stage(of_the_master(FILE))
    made.peers[ME].is_redoubt = False
    made.talk(2000)
    made.connect().send(b"REDOUBT HANDOVER\r\n")
    assert dialled_target(made, "10.0.0.1").got == [[b"CLUSTER", b"FAILOVER"]]
    assert told_to_succeed(made) == set()


def test_only_a_replica_of_the_master_can_pause_it_for_a_failover() -> None:
    made = stage(of_the_master(FILE))
    second = made.peers[SECOND]
    second.say(second.message(messages.MFSTART))
    assert made.connect().ask("SET", "bar", "1") == SimpleString(b"OK")


def test_the_history_stands_still_while_a_replica_waits_for_its_end() -> None:
    made = stage(of_the_master(FILE))
    replica = made.peers[ME]
    assert not made.cluster.is_stream_frozen()
    replica.say(replica.message(messages.MFSTART))
    assert made.cluster.is_stream_frozen()
    made.talk(5100)
    assert not made.cluster.is_stream_frozen()


def test_a_delayed_ping_from_before_a_promotion_does_not_undo_the_promotion() -> None:
    made = stage(WITH_SIBLING)
    myself, sibling = made.cluster.topology.myself, made.peers[SIBLING]
    before = sibling.message(messages.PING)
    sibling.slots, sibling.master_id, sibling.config_epoch = made.peers[MASTER].slots, "", 4
    sibling.say(sibling.message(messages.PONG))
    sibling.say(before)
    successor = made.cluster.topology.nodes[SIBLING]
    assert (myself.master, successor.slots) == (successor, sibling.slots)
    made.talk(REORDERED_MS)
    sibling.say(before)
    assert successor.is_replica, "by now it means it"


def test_an_election_without_result_is_held_again_soon_where_the_restarted_master_votes() -> None:
    made = stage("".join(line for line in FILE.splitlines(keepends=True) if not line.startswith(THIRD)))
    fail(made)
    master = made.peers[MASTER]
    master.say(master.message(messages.PING))
    made.talk(600)
    assert {request.current_epoch for request in requests(made.peers[SECOND])} == {4, 5}


def test_the_operators_order_is_refused_while_the_master_serves() -> None:
    made = stage()
    refusal = ErrorReply(b"STALE the master of this replica is serving")
    assert made.connect().ask("REDOUBT", "FAILOVER", MASTER) == refusal
    assert requests(made.peers[SECOND]) == []


def test_the_operators_command_runs_if_the_master_answers_without_its_slots() -> None:
    made = stage()
    master = made.peers[MASTER]
    master.slots = 0
    master.say(master.message(messages.PING))
    assert not isinstance(made.connect().ask("REDOUBT", "FAILOVER", MASTER), ErrorReply)
    assert requests(made.peers[SECOND])


@pytest.mark.parametrize(("has_returned", "is_promoted"), [(False, True), (True, False)])
def test_the_operators_order_is_void_once_the_master_serves_again(
    has_returned: bool, is_promoted: bool
) -> None:
    made = stage()
    master = made.peers[MASTER]
    master.die()
    made.exchange()
    assert made.connect().ask("REDOUBT", "FAILOVER", MASTER) == SimpleString(b"OK")
    if has_returned:
        master.say(master.message(messages.PING))
    for voter in (SECOND, THIRD):
        vote(made.peers[voter], 4)
    assert made.cluster.topology.myself.is_master == is_promoted


@pytest.mark.parametrize(("known_epoch", "is_granted"), [(1, True), (0, False)])
def test_a_serving_master_grants_no_forced_vote_against_an_earlier_term(
    known_epoch: int, is_granted: bool
) -> None:
    made = stage(of_the_master(FILE))
    candidate = made.peers[ME]
    request = candidate.message(messages.AUTH_REQUEST)
    request.current_epoch, request.config_epoch, request.mflags = 4, known_epoch, messages.FORCE_ACK
    candidate.say(request)
    assert (messages.AUTH_ACK in candidate.got_kinds()) == is_granted
