"""A large argument is in memory once: in the request, the dataset, the stream, the AOF and the replica."""

from random import Random

import pytest

from redoubt.resp.replies import OK, encode_command
from tests.redoubt.harness import Harness
from tests.redoubt.replication.limited import MIB, limit_memory
from tests.redoubt.replication.network import dataset, pair, replication_of
from tests.redoubt.traced_memory import budget_of, names_the_limit, peak_of

SIZE = 12 * MIB
READ_BYTES = 250_000


def writes(shape):
    """Return a request that stores SIZE bytes."""
    random = Random(1)
    if shape == "one value":
        return encode_command([b"SET", b"key", random.randbytes(SIZE), b"PXAT", b"9" * 13])
    pairs = [[b"%d" % number, random.randbytes(SIZE // 200)] for number in range(200)]
    if shape == "many values":
        return encode_command([b"MSET", *[word for one in pairs for word in one]])
    return b"".join(map(encode_command, [[b"MULTI"], *[[b"SET", *one] for one in pairs], [b"EXEC"]]))


def receive(node, link, data):
    for at in range(0, len(data), READ_BYTES):
        node.node.received(link, data[at : at + READ_BYTES], node.now_ms)
    replication_of(node).before_flush(node.now_ms)


@pytest.mark.parametrize("shape", ["one value", "many values", "transaction"])
def test_a_write_is_not_copied_on_the_master_or_the_replica(shape):
    network, master, replica = pair("--appendonly", "yes", "--repl-backlog-size", "20mb")
    data, offset = writes(shape), replication_of(replica).offset
    for node, link in ((master, master.connect().link), (replica, network.cables[0].ends[0][1].link)):
        assert peak_of(receive, node, link, data) < 1.4 * SIZE  # includes the window of the replica's link
        assert b"".join(replication_of(node).stream.backlog.since(offset + 1)).endswith(data)
        node.turn()
    restarted = Harness("--appendonly", "yes", files=dict(replica.files))
    assert dataset(master) == dataset(replica) == dataset(restarted) != {}
    assert replication_of(restarted).offset == offset + len(data)


@pytest.mark.parametrize(("name", "fits"), [(b"SET", True), (b"RPUSH", False)])
def test_an_argument_counts_twice_only_if_the_command_copies_it(name, fits):
    node = Harness()
    client, data = node.connect(), encode_command([name, b"key", bytes(40 * MIB)])
    with budget_of(client, 44 * MIB):
        receive(node, client.link, data)
        node.turn()
        (reply,) = client.replies()
    assert reply == OK if fits else names_the_limit(reply)
    assert client.ask("EXISTS", "key") == fits


@pytest.mark.parametrize(("name", "fits"), [("SET", True), ("RPUSH", False)])
def test_a_transaction_needs_room_only_for_the_arguments_that_it_copies(name, fits):
    client = Harness().connect()
    client.ask("MULTI")
    client.ask(name, "key", bytes(2 * SIZE))
    with budget_of(client.harness.connect(), MIB):
        reply = client.ask("EXEC")
    assert reply == [OK] if fits else reply.text.startswith(b"EXECABORT")


def test_no_annotation_of_the_aof_splits_a_command():
    words = ("--appendonly", "yes", "--aof-timestamp-enabled", "yes")
    node = Harness(*words)
    replication_of(node).feed(0, [b"SET", b"key", bytes(MIB)])
    node.advance(2000)
    assert dataset(Harness(*words, files=dict(node.files))) == {(0, b"key"): (bytes(MIB), 0)}


def test_the_backlog_releases_a_larger_value_when_the_replica_has_applied_it():
    network, master, replica = pair()
    for node in (master, replica):
        limit_memory(node, spare_bytes=32 * MIB)
    assert master.connect().ask("SET", "key", bytes(3 * MIB)) == OK
    master.advance(200)
    assert replication_of(master).stream.backlog.size_bytes > 3 * MIB
    network.settle()
    assert all(replication_of(node).stream.backlog.size_bytes < MIB for node in (master, replica))
    assert dataset(replica) == dataset(master) and master.node.state.statistics.sync_full == 1
