"""The witness lease of a master with one replica, and the testimony of that replica."""

from __future__ import annotations

import pytest

from redoubt.cluster.model import nodes_conf
from redoubt.cluster.wire import messages
from redoubt.config.safety_timers import REVOKED_MS, WITNESS_LEASE_MS
from tests.redoubt.cluster.peers import Stage

ME, PEER = "a" * 40, "0" + "b" * 39
FILE = (
    f"{ME} 10.0.0.1:6379@16379 myself,master - 0 0 1 connected 0-16383\n"
    f"{PEER} 10.0.0.2:6379@16379 slave {ME} 0 1 1 connected\n"
    "vars currentEpoch 1 lastVoteEpoch 0\n"
)


def send(stage: Stage, arguments: str) -> bytes:
    return stage.connect().send(f"REDOUBT {arguments}\r\n".encode())


def armed() -> Stage:
    stage = Stage(FILE, "--cluster-node-timeout", "3000")
    assert send(stage, f"WITNESSES 2 2 {PEER}") == b"+OK\r\n"
    stage.talk(1_000)
    return stage


@pytest.mark.parametrize(("silence_ms", "keeps_writing"), [(0, True), (WITNESS_LEASE_MS + 100, False)])
def test_only_an_exit_within_the_lease_releases_the_master(silence_ms: int, keeps_writing: bool) -> None:
    stage = armed()
    stage.peers[PEER].answers = False
    stage.talk(silence_ms)
    stage.peers[PEER].die()
    stage.talk(2 * WITNESS_LEASE_MS)
    assert stage.cluster.is_confirmed_master() == keeps_writing


def test_a_firewall_that_only_rejects_new_connections_proves_no_exit() -> None:
    stage = armed()
    stage.talk(3_000)
    stage.peers[PEER].answers = stage.peers[PEER].listens = False
    stage.talk(WITNESS_LEASE_MS + 100)
    assert stage.cluster.topology.nodes[PEER].is_refusing
    assert not stage.cluster.is_confirmed_master()


def test_an_excluded_node_gets_no_renewal_and_is_revoked_when_its_last_one_has_ended() -> None:
    stage = armed()
    peer = stage.peers[PEER]
    peer.say(peer.message(messages.PING))
    assert not peer.got[-1].mark_flags & messages.MARK_STALE_CLAIM
    send(stage, f"WITNESSES 3 2 EXCLUDE {PEER}")
    stage.talk(REVOKED_MS - 200)
    peer.say(peer.message(messages.PING))
    assert peer.got[-1].mark_flags & messages.MARK_STALE_CLAIM
    assert ("revoked", "") in stage.cluster.lease.status(stage.now_ms)
    stage.talk(400)
    assert {("revoked", PEER), ("attested", PEER)} <= set(stage.cluster.lease.status(stage.now_ms))


def test_a_restarted_witness_keeps_the_exclusion_but_attests_nothing_about_a_silent_node() -> None:
    stage = armed()
    send(stage, f"WITNESSES 3 2 EXCLUDE {PEER}")
    restarted = Stage(nodes_conf.render(stage.cluster.topology).decode())
    restarted.peers[PEER].answers = False
    assert ("revoked", "") in restarted.cluster.lease.status(restarted.now_ms)
    restarted.talk(REVOKED_MS + 200)
    assert {("revoked", PEER), ("attested", "")} <= set(restarted.cluster.lease.status(restarted.now_ms))


@pytest.mark.parametrize(("has_voted", "is_paused"), [(True, True), (False, False)])
def test_a_switchover_stays_paused_while_the_masters_vote_may_have_won(
    has_voted: bool, is_paused: bool
) -> None:
    stage = Stage(FILE)
    stage.talk(1_000)
    peer = stage.peers[PEER]
    peer.answers = False
    peer.say(peer.message(messages.MFSTART))
    if has_voted:
        request = peer.message(messages.AUTH_REQUEST)
        request.current_epoch, request.mflags = 2, messages.FORCE_ACK
        peer.say(request)
    stage.talk(6_000)
    assert bool(stage.node.state.blocking.pauses) == is_paused


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ("WITNESSES 1 2", b"-STALE this node has witness list version 2"),
        ("WITNESSES 3 1", b"-STALE a newer operator leader"),
        ("WITNESSES 0 2", b"-ERR the witness list version must be positive"),
        ("WITNESSES 3 2 demo-0-1", b"-ERR expected the ID of another node"),
        (f"WITNESSES 3 2 EXCLUDE {ME}", b"-ERR expected the ID of another node"),
        ("ROLE MASTER 1 2 TIE-BREAK", b"-ERR syntax error"),
        (f"FAILOVER {PEER} NOW", b"-ERR syntax error"),
    ],
)
def test_an_outdated_or_malformed_command_changes_nothing(arguments: str, error: bytes) -> None:
    stage = armed()
    assert send(stage, arguments).startswith(error)
    assert stage.cluster.topology.witnesses.node_ids == [PEER]


def without_witness() -> Stage:
    """Return a master whose witness has closed its links and refused a connection a while ago."""
    stage = armed()
    stage.peers[PEER].die()
    stage.talk(2 * WITNESS_LEASE_MS)
    stage.now_ms += 1
    return stage


def test_after_an_exit_a_new_client_writes_as_soon_as_the_witness_has_refused_again() -> None:
    stage = without_witness()
    client = stage.connect()
    assert client.send(b"SET key 1\r\n") == b""
    stage.exchange()
    assert client.received == b"+OK\r\n"
    stage.now_ms += 1
    assert client.send(b"SET key 2\r\n") == b"+OK\r\n"


@pytest.mark.parametrize(("mark_flags", "reply"), [(0, b"+OK\r\n"), (messages.MARK_STALE_CLAIM, b"")])
def test_a_mesh_proxy_that_dies_and_returns_proves_no_exit(mark_flags: int, reply: bytes) -> None:
    stage = without_witness()
    peer = stage.peers[PEER]
    peer.listens = True
    peer.mark_flags |= mark_flags
    client = stage.connect()
    assert client.send(b"SET key 1\r\n") == b""
    stage.talk(1_000)
    assert client.received == reply


def test_an_announced_exit_releases_new_clients_too() -> None:
    stage = armed()
    peer = stage.peers[PEER]
    peer.mark_flags |= messages.MARK_TERMINATING
    peer.say(peer.message(messages.PING))
    peer.die()
    stage.talk(2 * WITNESS_LEASE_MS)
    stage.now_ms += 1
    assert stage.connect().send(b"SET key 1\r\n") == b"+OK\r\n"
