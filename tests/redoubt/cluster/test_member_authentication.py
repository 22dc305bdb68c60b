"""Servers with a Pod UID talk only to peers that prove the member key."""

from __future__ import annotations

import shutil
import socket
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from random import Random

import pytest

from redoubt.access.member_handshake import BUS_GREETING, BUS_PORT, CLIENT_PORT, Handshake
from redoubt.access.member_trust import KEYS_MAX, MemberTrust
from redoubt.cluster.wire.greeting import Greeting
from redoubt.cluster.wire.messages import BadPacket
from redoubt.resp.replies import ErrorReply
from testbed.ports import free_port
from testbed.processes import PROCESS_TIMEOUT_S, ServerProcess, server_command, until

HOST = "127.0.0.1"
PASSWORD = "shared-password"


def side(*keys, seed, kind=BUS_PORT, ip="10.0.0.1"):
    trust = MemberTrust("pod")
    for key in keys:
        trust.add_key(key, key * 32, True)
    return Handshake(trust, Random(seed), kind, ip)


@pytest.mark.parametrize(
    ("dialer_keys", "listener_keys"), [("a", "a"), ("ab", "a"), ("b", "ab"), ("ab", "bc")]
)
def test_one_shared_key_is_enough(dialer_keys, listener_keys):
    dialer, listener = side(*dialer_keys, seed=1), side(*listener_keys, seed=2)
    assert listener.accepts(dialer.confirm(listener.answer(dialer.nonce)))


@pytest.mark.parametrize(
    ("keys", "place"), [("b", {}), ("", {}), ("a", {"ip": "10.0.0.2"}), ("a", {"kind": CLIENT_PORT})]
)
def test_an_answer_with_another_key_or_from_another_address_proves_nothing(keys, place):
    dialer = side("a", seed=1)
    assert dialer.confirm(side(*keys, seed=2, **place).answer(dialer.nonce)) == b""


def test_a_proof_is_valid_only_for_its_handshake_and_its_direction():
    dialer, listener, later = side("a", seed=1), side("a", seed=2), side("a", seed=3)
    answer = listener.answer(dialer.nonce)
    later.answer(dialer.nonce)
    assert not later.accepts(dialer.confirm(answer))
    assert not side("a", seed=4).confirm(answer)
    assert not listener.accepts(answer.split()[1])


def test_a_greeting_may_arrive_byte_by_byte():
    dialer, greeting = side("a", seed=1), Greeting(side("a", seed=2))
    answer = b"".join(greeting.feed(bytes([one])) for one in BUS_GREETING + dialer.nonce + b"\r\n")
    greeting.feed(dialer.confirm(answer.strip()) + b"\r\nRCmb")
    assert (greeting.is_proved, greeting.unread) == (True, b"RCmb")


@pytest.mark.parametrize("pieces", [[b"short\r\n"], [b"x" * 2000], [b"0" * 64 + b"\r\n", b"\r\n"]])
def test_a_malformed_greeting_ends_the_link(pieces):
    greeting = Greeting(side("a", seed=2))
    for piece in (BUS_GREETING, *pieces[:-1]):
        greeting.feed(piece)
    with pytest.raises(BadPacket):
        greeting.feed(pieces[-1])


def test_many_rotations_keep_the_key_of_a_missing_member():
    trust = MemberTrust("pod")
    for number in range(20):
        trust.add_key(str(number), "key", True)
    assert list(trust.keys) == ["0", *map(str, range(21 - KEYS_MAX, 20))]


@pytest.mark.parametrize("text", ["", "[]", '{"pod": "pod"}', '{"pod": "pod", "keys": [[]]}'])
def test_a_damaged_file_leaves_the_member_isolated(text):
    trust = MemberTrust("pod")
    trust.load(text)
    assert trust.is_isolated()


class Member(ServerProcess):
    """A cluster node in the Pod with this UID. An empty UID gives a server without member authentication."""

    def __init__(self, uid, copy_of=None):
        self.uid, self.bus_port = uid, free_port()
        words = f"--bind {HOST} --cluster-announce-ip {HOST} --cluster-enabled yes --maxmemory 64mb"
        words += f" --cluster-port {self.bus_port} --requirepass {PASSWORD} --masterauth {PASSWORD}"
        words += " --repl-diskless-sync-delay 0"
        super().__init__(["env", f"REDOUBT_POD_UID={uid}", *server_command()], words.split(), starts=False)
        for name in ("nodes.conf", "member.json") if copy_of else ():
            shutil.copy(Path(copy_of.directory, name), self.directory)
        self.start_or_clean()

    def ask(self, *words):
        with closing(self.connect()) as client:
            client.ask("REDOUBT", "RESERVE")
            client.ask("AUTH", PASSWORD)
            return client.ask(*words)

    def status(self, name):
        reply = self.ask("REDOUBT", "STATUS")
        return dict(zip(reply[::2], reply[1::2], strict=True))[name.encode()]

    def trust(self, key, *exempt, mode="ONLY"):
        assert self.ask("REDOUBT", "TRUST", self.uid, "ns/id", key, key * 32, mode, *exempt).text == b"OK"
        return self

    def meet(self, other):
        self.ask("CLUSTER", "MEET", HOST, other.port, other.bus_port)

    def replicate(self, master):
        self.meet(master)
        node_id = master.status("node-id")
        until(lambda: not isinstance(self.ask("CLUSTER", "REPLICATE", node_id), ErrorReply), "the nodes meet")
        until(
            lambda: self.status("link-up") and b"slave" in master.ask("CLUSTER", "NODES"), "the replica syncs"
        )

    def topology(self):
        return [line.split()[:2] for line in self.ask("CLUSTER", "NODES").splitlines()]


@pytest.fixture
def start():
    with ExitStack() as stack:
        yield lambda *arguments: stack.enter_context(Member(*arguments))


@pytest.fixture
def shard(start):
    master, replica = start("one").trust("a"), start("two").trust("a")
    master.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    replica.replicate(master)
    return master, replica


@pytest.mark.process
def test_a_server_without_the_key_joins_only_while_its_address_is_exempt(start):
    member, stranger = start("one").trust("a"), start("")
    before = member.topology()
    for exempt in ((), ("10.0.0.9",)):
        rejected = member.trust("a", *exempt).status("rejected-peers")
        until(lambda at=rejected: stranger.meet(member) or member.status("rejected-peers") > at, "a refusal")
        assert member.topology() == before
    member.trust("a", HOST)
    stranger.replicate(member)
    member.trust("a")
    until(lambda: b"disconnected" in member.ask("CLUSTER", "NODES"), "the exemption ends")


@pytest.mark.process
def test_a_copy_of_all_files_does_not_reach_the_original(start, shard):
    master, replica = shard
    before = master.topology()
    copy, older = start("three", replica), start("", replica)
    assert copy.status("member-keys") == b""
    rejected = copy.trust("b").status("rejected-peers")
    until(lambda: copy.status("rejected-peers") > rejected + 3, "the copy refuses the original")
    until(lambda: "has not admitted this node" in older.log(), "the original refuses the older copy")
    assert master.topology() == before
    assert b"connected_slaves:1" in master.ask("INFO", "replication")


@pytest.mark.process
def test_an_address_that_no_pod_has_is_not_advertised_until_the_node_is_met(shard):
    master, replica = shard
    address = f"{HOST}:{master.port}@".encode()
    master.ask("CONFIG", "SET", "cluster-announce-hostname", "original.svc")
    until(lambda: b"original.svc" in replica.ask("CLUSTER", "NODES"), "the replica learns the hostname")
    replica.ask("CLUSTER", "SAVECONFIG")
    master.pause()
    replica.kill()
    replica.start()
    assert address in replica.trust("a", "PODS", HOST).ask("CLUSTER", "NODES")
    assert address not in replica.trust("a", "PODS", "10.0.0.9").ask("CLUSTER", "NODES")
    assert str(master.port) not in repr(replica.ask("CLUSTER", "SLOTS")[0][2][:2])
    assert b"original.svc" not in replica.ask("CLUSTER", "NODES")
    master.resume()
    replica.replicate(master)
    until(lambda: b"original.svc" in replica.ask("CLUSTER", "NODES"), "the hostname returns")


@pytest.mark.process
def test_a_restarted_member_rejoins_a_full_master_during_a_rotation_without_the_operator(shard):
    master, replica = shard
    replica.kill()
    master.trust("b", mode="ADD")
    with closing(master.connect()) as client:
        client.ask("AUTH", PASSWORD)
        client.ask("CONFIG", "SET", "maxclients", 1)
        replica.start()
        until(lambda: replica.status("link-up"), "the replica syncs")
        until(lambda: b"disconnected" not in master.ask("CLUSTER", "NODES"), "the bus connects")


@pytest.mark.process
@pytest.mark.parametrize("reply", [b"+OK\r\n+OK\r\n", b"x" * 2000, b""], ids=["wrong", "endless", "none"])
def test_the_next_holder_of_an_address_gets_no_password(shard, reply):
    master, replica = shard
    replica.ask("CONFIG", "SET", "cluster-node-timeout", 500)
    master.kill()
    with socket.create_server((HOST, master.port)) as listener:
        listener.settimeout(PROCESS_TIMEOUT_S)
        with listener.accept()[0] as connection:
            connection.settimeout(PROCESS_TIMEOUT_S)
            received = connection.recv(4096)
            connection.sendall(reply)
            with suppress(ConnectionResetError):
                while data := connection.recv(4096):
                    received += data
    assert b"CHALLENGE" in received and PASSWORD.encode() not in received


@pytest.mark.process
def test_the_key_is_for_one_pod_and_stays_out_of_the_slow_log(start):
    member = start("one")
    member.ask("CONFIG", "SET", "slowlog-log-slower-than", 0)
    assert b"that UID" in member.ask("REDOUBT", "TRUST", "two", "ns/id", "a", "a" * 32, "ONLY").text
    assert b"32 characters" in member.ask("REDOUBT", "TRUST", "one", "ns/id", "a", "a", "ONLY").text
    logged = repr(member.trust("a").ask("SLOWLOG", "GET", -1))
    assert "TRUST" in logged and "a" * 32 not in logged


@pytest.mark.process
def test_only_an_older_operator_ends_the_authentication(start):
    member = start("one").trust("a")
    with closing(member.connect()) as operator:
        operator.ask("REDOUBT", "CHALLENGE", "0" * 64)
        operator.ask("AUTH", PASSWORD)
        operator.ask("REDOUBT", "LEASE", 2)
    member.ask("REDOUBT", "LEASE", 1)
    assert member.status("exempt-ips") == b""
    member.ask("REDOUBT", "LEASE", 3)
    start("").replicate(member)


@contextmanager
def operator_session(member):
    """Log in as the operator does, which challenges every server."""
    with closing(member.connect()) as client:
        client.ask("REDOUBT", "CHALLENGE", "0" * 64)
        client.ask("AUTH", PASSWORD)
        yield client


def serving(member):
    member.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    until(lambda: b"cluster_state:ok" in member.ask("CLUSTER", "INFO"), "the node serves its slots")
    return member


def migrate(client, port):
    client.ask("SET", "key", "value")
    return client.ask("MIGRATE", HOST, port, "key", 0, 2000, "REPLACE", "AUTH2", "default", PASSWORD)


@pytest.mark.process
def test_the_repair_of_an_open_slot_sends_no_password_to_the_next_holder_of_an_address(start):
    member = serving(start("one").trust("a"))
    with socket.create_server((HOST, 0)) as listener, operator_session(member) as operator:
        assert migrate(operator, listener.getsockname()[1]).text.startswith(b"IOERR")
        with listener.accept()[0] as connection:
            received = connection.recv(4096)
        assert b"CHALLENGE" in received and PASSWORD.encode() not in received
        assert operator.ask("GET", "key") == b"value"


@pytest.mark.process
def test_only_the_operator_needs_a_proof_from_the_target_of_migrate(start):
    member, other = serving(start("one").trust("a")), serving(start("two").trust("b"))
    with operator_session(member) as operator, closing(member.connect()) as client:
        client.ask("AUTH", PASSWORD)
        assert migrate(client, other.port).text == b"OK"  # This connection stays cached.
        other.ask("DEL", "key")
        assert migrate(operator, other.port).text.startswith(b"IOERR")
        assert (other.ask("EXISTS", "key"), member.status("rejected-peers")) == (0, 1)
        other.trust("a")
        assert [migrate(operator, other.port).text for _ in range(2)] == [b"OK", b"OK"]
        assert (member.ask("EXISTS", "key"), other.ask("GET", "key")) == (0, b"value")


@pytest.mark.process
def test_the_repair_of_an_open_slot_reaches_an_exempt_older_member(start):
    member, older = serving(start("one").trust("a", HOST)), serving(start(""))
    with operator_session(member) as operator:
        assert migrate(operator, older.port).text == b"OK"
    assert older.ask("GET", "key") == b"value"
