"""Managed mode on one node with fake peers: phases, role commands and accepted full syncs."""

from __future__ import annotations

import pytest

from redoubt.cluster.commands.managed import status_pairs
from redoubt.cluster.managed.role import ASSIGNED, AWAITING, RESUMING, ROLE_WAIT_MS, ROLE_WAITS_MS, YIELDING
from redoubt.cluster.wire import messages
from redoubt.config.safety_timers import ELECTION_MS
from redoubt.reports import readiness
from redoubt.resp.replies import OK, QUEUED, ErrorReply, Reply, encode_command
from tests.redoubt.cluster.peers import Stage

ME, COPY, THIRD = "a" * 40, "b" * 40, "c" * 40
EPOCHS = "vars currentEpoch 4 lastVoteEpoch 0\n"
OTHERS = f"{THIRD} 10.0.0.3:6379@16379 master - 0 1 2 connected 8192-16383\n" + EPOCHS
EMPTY = f"{ME} 10.0.0.1:6379@16379 myself,master - 0 0 0 connected\n" + OTHERS
LONE = f"{ME} 10.0.0.1:6379@16379 myself,master - 0 0 4 connected 0-8191\n" + OTHERS
MASTER = LONE + f"{COPY} 10.0.0.2:6379@16379 slave {ME} 0 1 4 connected\n"
REPLICA = (
    f"{ME} 10.0.0.1:6379@16379 myself,slave {COPY} 0 0 4 connected\n"
    f"{COPY} 10.0.0.2:6379@16379 master - 0 1 4 connected 0-8191\n" + OTHERS
)
MY_SLOTS = (1 << 8192) - 1
LOADING = ErrorReply(b"LOADING Redoubt is waiting for its role")


def stage(nodes_conf: str) -> Stage:
    made = Stage(nodes_conf, "--await-role", "yes")
    made.talk(300)
    return made


def ask(made: Stage, *words: str) -> Reply:
    reply = made.connect().ask(*words)
    made.exchange()
    return reply


def code(reply: object) -> bytes:
    assert isinstance(reply, ErrorReply), reply
    return reply.text.split(b" ")[0]


@pytest.mark.parametrize(
    ("nodes_conf", "phase"),
    [(EMPTY, AWAITING), (LONE, RESUMING), (MASTER, YIELDING), (REPLICA, ASSIGNED)],
    ids=["no slots", "a master alone in its shard", "a master with a replica", "a replica"],
)
def test_nodes_conf_decides_the_initial_phase(nodes_conf: str, phase: str) -> None:
    made = Stage(nodes_conf, "--await-role", "yes")
    assert made.cluster.role.phase == phase


@pytest.mark.parametrize("nodes_conf", [EMPTY, LONE, MASTER, REPLICA])
def test_outside_managed_mode_every_node_has_the_role_that_it_had(nodes_conf: str) -> None:
    made = Stage(nodes_conf)
    assert made.cluster.role.phase == ASSIGNED
    assert made.cluster.role.needs() == ("a sync with its master" if nodes_conf == REPLICA else "")


@pytest.mark.parametrize("nodes_conf", [EMPTY, LONE, MASTER])
def test_without_its_role_a_node_refuses_data_and_orders_of_redis(nodes_conf: str) -> None:
    made = Stage(nodes_conf, "--await-role", "yes")
    made.advance(ROLE_WAITS_MS)
    for words in (("GET", "k"), ("SET", "k", "1"), ("PSYNC", "?", "-1")):
        assert ask(made, *words) == LOADING
    for words in (("ADDSLOTS", "1"), ("REPLICATE", THIRD), ("FAILOVER", "FORCE")):
        assert ask(made, "CLUSTER", *words) == LOADING
    assert ask(made, "CLUSTER", "MYID") == ME.encode()


def test_data_commands_wait_until_a_restarted_master_has_its_role() -> None:
    made = Stage(LONE, "--await-role", "yes")
    writer, reader, queuer = (made.connect() for _ in range(3))
    writer.send(encode_command([b"SET", b"bar", b"1"]))
    reader.send(encode_command([b"GET", b"foo"]))
    queuer.send(encode_command([b"MULTI"]) + encode_command([b"GET", b"bar"]))
    made.advance(ROLE_WAIT_MS - 10)
    assert [client.replies() for client in (writer, reader, queuer)] == [[], [], [OK]]
    assert ask(made, "PSYNC", "?", "-1") == LOADING, "another node asks again by itself"
    assert ask(made, "REDOUBT", "ROLE", "master", "4", "1") == OK
    assert [writer.replies(), code(reader.replies()[0]), queuer.replies()] == [[OK], b"MOVED", [QUEUED]]


def test_a_replaced_master_redirects_waiting_clients_to_the_new_master() -> None:
    made = Stage(MASTER, "--await-role", "yes")
    client = made.connect()
    client.send(encode_command([b"SET", b"bar", b"1"]))
    successor = made.peers[COPY]
    successor.master_id, successor.slots, successor.config_epoch = "", MY_SLOTS, 5
    made.talk(300)
    assert client.replies() == [ErrorReply(b"MOVED 5061 10.0.0.2:6379")]


def test_a_client_is_disconnected_after_waiting_too_long_for_the_role() -> None:
    made = Stage(MASTER, "--await-role", "yes")
    first, second = made.connect(), made.connect()
    first.send(encode_command([b"GET", b"{bar}"]))
    made.advance(ROLE_WAIT_MS - 100)
    second.send(encode_command([b"GET", b"{bar}"]))
    assert not first.is_closed
    made.connect().ask("CLIENT", "PAUSE", "10")  # postponed commands are retried when the pause ends
    made.advance(100)
    assert (first.is_closed, second.is_closed, first.replies()) == (True, False, [])
    made.advance(ROLE_WAIT_MS - 100)
    assert second.is_closed


def test_clients_get_loading_once_the_startup_wait_has_passed() -> None:
    made = Stage(MASTER, "--await-role", "yes")
    made.advance(ROLE_WAITS_MS - 100)
    client = made.connect()
    client.send(encode_command([b"GET", b"{bar}"]))
    made.advance(100)
    assert client.replies() == [LOADING]
    assert client.ask("GET", "{bar}") == LOADING


@pytest.mark.parametrize(("nodes_conf", "phase"), [(EMPTY, AWAITING), (LONE, RESUMING), (MASTER, YIELDING)])
def test_no_slot_is_claimed_on_the_bus_before_the_role_is_known(nodes_conf: str, phase: str) -> None:
    made = Stage(nodes_conf, "--await-role", "yes")
    made.talk(150)
    assert made.cluster.role.phase == phase
    got = [message for peer in made.peers.values() for message in peer.got]
    assert got
    assert [message.slots for message in got if message.kind != messages.FAIL and message.slots] == []


def test_a_master_with_replicas_yields_and_serves_nothing() -> None:
    made = stage(MASTER)
    made.talk(5_000)
    assert made.cluster.role.phase == YIELDING
    assert not made.cluster.role.may_listen()
    assert made.cluster.role.needs() == "a failover to one of its replicas, or a role from the operator"


def test_a_new_node_becomes_a_master_by_order_without_taking_slots() -> None:
    made = stage(EMPTY)
    assert ask(made, "REDOUBT", "ROLE", "master", "0", "1") == OK
    assert made.cluster.role.phase == ASSIGNED
    assert made.cluster.topology.myself.slots == 0
    assert made.cluster.topology.nodes[THIRD].slot_count == 8192


def test_a_restarted_master_without_slots_leads_by_order_under_a_new_epoch() -> None:
    # Under the old epoch, its replicas would refuse the new replication ID as a restart without data.
    made = stage(EMPTY.replace("master - 0 0 0", "master - 0 0 3"))
    assert made.cluster.topology.myself.config_epoch == 3
    before = made.cluster.topology.config_epoch_max()
    assert ask(made, "REDOUBT", "ROLE", "master", "0", "1") == OK
    assert made.cluster.topology.myself.config_epoch == before + 1


def test_role_master_restores_the_slots_under_a_new_epoch() -> None:
    made = stage(LONE)
    assert ask(made, "REDOUBT", "ROLE", "master", "4", "1") == OK
    myself = made.cluster.topology.myself
    assert (made.cluster.role.phase, myself.slots, myself.config_epoch) == (ASSIGNED, MY_SLOTS, 5)
    made.talk(1_500)
    told = made.peers[THIRD].got[-1]
    assert (told.slots, told.config_epoch) == (MY_SLOTS, 5)
    # The previous data is gone, which the operator must learn.
    assert made.cluster.role.data_lost


def test_role_master_is_idempotent() -> None:
    made = stage(LONE)
    for _ in range(3):
        assert ask(made, "REDOUBT", "ROLE", "master", "4", "1") == OK
    assert made.cluster.topology.myself.config_epoch == 5


def test_role_master_with_an_outdated_epoch_is_stale() -> None:
    made = stage(LONE)
    reply = ask(made, "REDOUBT", "ROLE", "master", "3", "1")
    assert reply == ErrorReply(b"STALE the slots are held at config epoch 4")
    assert made.cluster.role.phase == RESUMING


def test_an_operator_that_was_replaced_gives_no_orders() -> None:
    made = stage(LONE)
    assert ask(made, "REDOUBT", "LEASE", "7") == OK
    for words in (("LEASE", "6"), ("ROLE", "master", "4", "6"), ("ROLE", "replica", "4", "6", THIRD)):
        assert code(ask(made, "REDOUBT", *words)) == b"STALE"
    assert made.cluster.role.phase == RESUMING
    assert Stage(made.files["nodes.conf"].decode()).cluster.topology.lease_transitions == 7


def test_a_restarted_master_serves_again_by_order_only_as_the_newest() -> None:
    made = stage(MASTER)
    assert code(ask(made, "REDOUBT", "ROLE", "master", "4", "1")) == b"NOTSYNCED"
    assert made.cluster.role.phase == YIELDING
    assert ask(made, "REDOUBT", "ROLE", "master", "4", "1", "FORCE-NEWEST") == OK
    assert made.cluster.role.phase == ASSIGNED
    assert made.cluster.topology.myself.config_epoch == 5


def test_a_replica_that_has_not_synced_takes_no_role_unless_it_is_the_newest() -> None:
    made = stage(REPLICA)
    assert code(ask(made, "REDOUBT", "ROLE", "master", "4", "1")) == b"NOTSYNCED"
    assert made.cluster.topology.myself.is_replica
    assert ask(made, "REDOUBT", "ROLE", "master", "4", "1", "FORCE-NEWEST") == OK
    assert made.cluster.topology.myself.slots == MY_SLOTS
    assert made.cluster.topology.nodes[COPY].slots == 0


@pytest.mark.parametrize(("siblings", "waits"), [(0, False), (1, True)])
def test_an_assignment_gives_way_to_the_election_that_a_returned_master_allows(siblings, waits) -> None:
    made = stage(f"{'d' * 40} 10.0.0.4:6379@16379 slave {COPY} 0 1 4 connected\n" * siblings + REPLICA)
    master = made.peers[COPY]
    master.slots = 0
    master.say(master.message(messages.PING))
    made.node.state.replication.is_synced = True
    assert (ask(made, "REDOUBT", "ROLE", "master", "4", "0") != OK) == waits
    made.talk(2 * ELECTION_MS)
    assert ask(made, "REDOUBT", "ROLE", "master", "4", "0") == OK


def test_a_replica_follows_by_order_only_a_master_that_it_knows() -> None:
    made = stage(EMPTY)
    assert code(ask(made, "REDOUBT", "ROLE", "replica", "0", "1", "e" * 40)) == b"UNKNOWNNODE"
    assert code(ask(made, "REDOUBT", "ROLE", "replica", "0", "1", ME)) == b"UNKNOWNNODE"
    assert made.cluster.role.phase == AWAITING
    assert ask(made, "REDOUBT", "ROLE", "replica", "0", "1", THIRD) == OK
    myself = made.cluster.topology.myself
    assert (made.cluster.role.phase, myself.master) == (ASSIGNED, made.cluster.topology.nodes[THIRD])


def test_a_replica_of_a_replica_is_not_made_by_order() -> None:
    made = stage(MASTER)
    assert code(ask(made, "REDOUBT", "ROLE", "replica", "4", "1", COPY)) == b"UNKNOWNNODE"


def test_a_master_that_serves_slots_is_not_made_a_replica() -> None:
    made = stage(LONE)
    ask(made, "REDOUBT", "ROLE", "master", "4", "1")
    assert ask(made, "REDOUBT", "ROLE", "replica", "9", "1", THIRD) == ErrorReply(
        b"STALE this node serves 8192 slots"
    )
    assert made.cluster.topology.myself.is_master


def test_a_synced_replica_refuses_another_history_of_the_same_master_under_the_same_epoch() -> None:
    made = stage(REPLICA)
    role, replication = made.cluster.role, made.node.state.replication
    assert role.may_full_sync("1" * 40, "0" * 40), "a copy that never was complete has nothing to lose"
    replication.is_synced, replication.link_is_up, replication.replid = False, True, "9" * 40
    role.tick(made.now_ms)
    assert role.may_full_sync("1" * 40, "0" * 40), "nor has one that is under way"
    replication.is_synced, replication.link_is_up, replication.replid = True, True, "1" * 40
    role.tick(made.now_ms)
    assert role.may_full_sync("1" * 40, "0" * 40)
    assert role.may_full_sync("2" * 40, "1" * 40), "the master continues what we have"
    assert not role.may_full_sync("2" * 40, "3" * 40), "it was restarted without its data"
    made.cluster.topology.nodes[COPY].config_epoch = 5
    assert role.may_full_sync("2" * 40, "3" * 40), "a new epoch may have a new history"


@pytest.mark.parametrize(
    ("commands", "marker"),
    [
        (["SET other 1"], b"none"),
        (["SET redoubt:restore id"], b"redoubt:restore"),
        (["HSET redoubt:follow status {}"], b"redoubt:follow"),
        (["HSET redoubt:follow status {}", "EXPIRE redoubt:follow 3600"], b"none"),
    ],
    ids=["no marker", "restore", "migration", "migration after the cutover"],
)
def test_status_names_the_marker_key_of_an_unfinished_bootstrap(commands: list[str], marker: bytes) -> None:
    made = Stage("", "--await-role", "yes")
    ask(made, "REDOUBT", "ROLE", "master", "0", "1")
    ask(made, "CLUSTER", "ADDSLOTSRANGE", "0", "16383")
    made.talk(3_000)
    for command in commands:
        assert ask(made, *command.split()) in (OK, 1)
    status = dict(status_pairs(made.cluster, made.now_ms))
    assert status["bootstrap-marker"] == marker.decode()


def test_status_reports_the_free_disk_space_and_the_size_of_the_dataset() -> None:
    made = Stage("", "--await-role", "yes")
    ask(made, "REDOUBT", "ROLE", "master", "0", "1")
    ask(made, "CLUSTER", "ADDSLOTSRANGE", "0", "16383")
    made.talk(3_000)
    ask(made, "SET", "key", "x" * 50_000)
    status = dict(status_pairs(made.cluster, made.now_ms))
    assert status["disk-free-bytes"] == -1 and int(status["dataset-bytes"]) >= 50_000


def test_redoubt_save_reports_each_result_in_the_status() -> None:
    made = Stage("", "--await-role", "yes")
    ask(made, "REDOUBT", "ROLE", "master", "0", "1")

    def saved_with(disk_error: str) -> tuple[object, ...]:
        made.disk_error = disk_error
        assert ask(made, "REDOUBT", "SAVE") == OK
        made.talk(6_000)  # A failed save delays the next one.
        status = dict(status_pairs(made.cluster, made.now_ms))
        return status["saves"], status["saving"], status["write-error"]

    assert saved_with("") == (1, 0, "")
    assert saved_with("No space left on device")[::2] == (1, "No space left on device")
    assert saved_with("") == (2, 0, "")


def test_a_new_member_gets_clients_when_it_knows_an_owner_of_every_slot() -> None:
    made = stage(EMPTY.replace("8192-16383", "8192-16000"))
    ask(made, "REDOUBT", "ROLE", "master", "4", "1")
    assert made.cluster.role.phase == ASSIGNED
    state = made.node.state
    assert readiness.reasons(state, state.start_ms + 9_999) == ["has not learned the owner of every slot yet"]
    assert readiness.reasons(state, state.start_ms + 10_000) == [], (
        "by then it is no matter of getting acquainted"
    )
    topology = made.cluster.topology
    topology.set_owners(topology.unowned(), topology.nodes[THIRD])
    assert readiness.reasons(state, state.start_ms) == []


def test_a_restarted_replica_stands_for_no_election_even_before_its_first_tick() -> None:
    made = Stage(REPLICA, "--await-role", "yes")
    verdict = made.peers[THIRD].message(messages.FAIL)
    verdict.about = COPY
    made.peers[THIRD].say(verdict)
    assert made.cluster.election.refusal == "this replica has not completed a sync"
