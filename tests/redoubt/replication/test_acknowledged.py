"""An acknowledged write survives the kill of the master's process: it had left for the replica before."""

import select
import socket
import threading
import time
from termios import FIONREAD

import pytest

from redoubt.resp.replies import ErrorReply, SimpleString, encode_command
from redoubt.resp.requests import RequestParser
from redoubt.runtime.net.sending import queued_bytes
from redoubt.runtime.net.stream import SIOCOUTQNSD
from testbed.preloaded import server_process
from testbed.processes import PROCESS_TIMEOUT_S, until
from tests.differential.test_replication import NOW, caught_up, information
from tests.effort import effort

pytestmark = pytest.mark.process
OK = SimpleString(b"OK")


class Writer:
    """Writes numbered keys in batches until the server dies; knows what was acknowledged."""

    def __init__(self, server, value):
        self.client = server.connect()
        self.value = value
        self.acknowledged = 0
        self.refused = 0
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self):
        try:
            while True:
                start = self.acknowledged
                batch = [[b"SET", b"key %d" % (start + i), self.value] for i in range(20)]
                self.client.send(b"".join(map(encode_command, batch)))
                for _ in batch:
                    reply = self.client.read()
                    if isinstance(reply, ErrorReply):
                        assert reply.text.startswith(b"NOREPLICAS")
                        self.refused += 1
                    else:
                        assert reply == OK
                        self.acknowledged += 1
                if self.refused:
                    return
        except OSError:
            return


def missing(client, count):
    """Return which of the first keys a server lacks."""
    lacking = []
    for first in range(0, count, 1000):
        numbers = range(first, min(first + 1000, count))
        client.send(b"".join(encode_command([b"EXISTS", b"key %d" % i]) for i in numbers))
        lacking += [i for i in numbers if client.read() == 0]
    return lacking


@pytest.mark.parametrize("round_number", range(effort(test=2, proof=4)))
def test_sigkill_loses_nothing_that_was_acknowledged(round_number):
    with server_process(*NOW) as first, server_process(*NOW) as second:
        master, replica = first.connect(), second.connect()
        replica.ask("REPLICAOF", "127.0.0.1", first.port)
        caught_up(master, replica)
        writer = Writer(first, b"x" * 100)
        until(lambda: writer.acknowledged > 500 * (round_number + 1), "some writes")
        first.kill()
        writer.thread.join()
        until(lambda: information(replica)["master_link_status"] == "down", "the replica notices")
        assert missing(replica, writer.acknowledged) == []


def played_master(listener):
    """Give a replica that has dialled an empty copy; return the connection, and what reads its requests."""
    connection, _ = listener.accept()
    connection.settimeout(PROCESS_TIMEOUT_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    parser = RequestParser()

    def request():
        while (argv := parser.next()) is None:
            parser.feed(connection.recv(4096))
        return argv

    while request()[0] != b"PSYNC":
        connection.sendall(b"+OK\r\n")
    connection.sendall(b"+FULLRESYNC %s 0\r\n$18\r\nREDIS0009\xff%s" % (b"a" * 40, bytes(8)))
    request()
    return connection, request


def test_a_stalled_replica_receives_the_send_queue_of_its_dead_master():
    asking, write = encode_command([b"REPLCONF", b"GETACK", b"*"]), encode_command([b"INCR", b"n"])
    with (
        server_process("--enable-debug-command", "yes") as second,
        socket.create_server(("127.0.0.1", 0)) as listener,
    ):
        replica = second.connect()
        replica.ask("REPLICAOF", "127.0.0.1", listener.getsockname()[1])
        connection, request = played_master(listener)
        for _ in range(50):  # as under WAIT: its kernel learns to acknowledge packets with these answers
            connection.sendall(asking)
            request()
        connection.sendall(asking + encode_command([b"DEBUG", b"SLEEP", b"0.02"]))
        time.sleep(0.003)
        writes = 0
        while writes < 200 and queued_bytes(connection.fileno(), SIOCOUTQNSD) < 4 * len(write):
            writes += connection.send(write, socket.MSG_EOR) // len(write)  # a packet each
        if unread := queued_bytes(connection.fileno(), FIONREAD):  # on a slow machine the answer is first
            connection.recv(unread)
        connection.close()
        until(lambda: information(replica)["master_link_status"] == "down", "the replica notices")
        assert replica.ask("GET", "n") == b"%d" % writes


def test_a_replica_answers_its_master_though_there_is_always_more_to_read():
    slow = encode_command([b"DEBUG", b"SLEEP", b"0.01"])
    with (
        server_process("--enable-debug-command", "yes") as second,
        socket.create_server(("127.0.0.1", 0)) as listener,
    ):
        second.connect().ask("REPLICAOF", "127.0.0.1", listener.getsockname()[1])
        connection, request = played_master(listener)
        with connection:
            connection.sendall(encode_command([b"REPLCONF", b"GETACK", b"*"]) + slow)
            sent = 0
            while not select.select([connection], [], [], 0.005)[0]:
                connection.sendall(slow)
                sent += 1
                assert sent < 1000, "the answer waits for a pause that never comes"
            assert request()[:2] == [b"REPLCONF", b"ACK"]


def test_with_min_replicas_a_frozen_replica_holds_replies_before_anything_can_be_lost():
    promise = ("--min-replicas-to-write", "1", "--min-replicas-max-lag", "2", "--repl-timeout", "600")
    with server_process(*NOW, *promise) as first, server_process(*NOW) as second:
        master, replica = first.connect(), second.connect()
        replica.ask("REPLICAOF", "127.0.0.1", first.port)
        caught_up(master, replica)
        until(lambda: information(master).get("min_slaves_good_slaves") == "1", "the promise holds")
        second.pause()
        writer = Writer(first, b"x" * 100_000)
        # Its kernel takes a while of it; then replies wait; then the replica is no longer good.
        writer.thread.join(PROCESS_TIMEOUT_S)
        assert not writer.thread.is_alive()
        first.kill()
        second.resume()
        until(lambda: information(replica)["master_link_status"] == "down", "the replica notices")
        assert missing(replica, writer.acknowledged) == []
