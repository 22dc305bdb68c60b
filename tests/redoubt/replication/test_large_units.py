"""A script or transaction with very many writes is in memory only once, on the master and the replica."""

import pytest

from redoubt.persist.replay.transaction import KEPT_BYTES
from redoubt.resp.replies import encode_command
from tests.redoubt.harness import Harness
from tests.redoubt.replication.limited import MIB, SlowLink, limit_memory
from tests.redoubt.replication.network import dataset, pair, replication_of
from tests.redoubt.traced_memory import peak_of

# The keys repeat, so that the dataset stays small.
SCRIPT = "for i = 1, ARGV[1] do redis.call('SET', 'key:' .. i % 50, string.rep('x', ARGV[2]) .. i) end"


def test_a_unit_is_in_memory_once_on_each_side():
    network, master, replica = pair("--appendonly", "yes")
    client, stream = master.connect(), replication_of(master).stream
    client.ask("EVAL", SCRIPT, 0, 1, 1)
    network.run(100)
    offset = replication_of(master).offset

    def write():
        stream.begin_unit()
        for number in range(8000):
            stream.feed(0, [b"SET", b"key:%d" % (number % 50), b"%0200d" % number])
        stream.end_unit()
        replication_of(master).before_flush(master.now_ms)

    peak_bytes = peak_of(write)
    size_bytes = replication_of(master).offset - offset
    assert size_bytes < peak_bytes < 1.5 * size_bytes
    master.turn()
    (_, replica_end), (_, master_end) = network.cables[0].ends
    data = master_end.received

    def apply():
        for at in range(0, len(data), 50_000):
            replica.node.received(replica_end.link, data[at : at + 50_000], replica.now_ms)

    assert peak_of(apply) < 1.5 * size_bytes
    assert replication_of(replica).offset == replication_of(master).offset
    assert replica.connect().ask("GET", "key:49") == b"%0200d" % 7999


@pytest.mark.parametrize("read_bytes", [777, 1 << 20])
def test_a_long_transaction_is_applied_and_replayed_exactly(read_bytes):
    network, _, replica = pair("--appendonly", "yes")
    commands = [[b"INCR", b"before"], [b"MULTI"]]
    for number in range(2 * KEPT_BYTES // 100):
        commands += [[b"SELECT", b"%d" % (number % 2)], [b"APPEND", b"log", b"%050d" % number], [b"PING"]]
    commands += [[b"SET", b"long", b"x" * 100_000], [b"EXEC"], [b"MULTI"], [b"INCR", b"after"], [b"EXEC"]]
    data, link = b"".join(map(encode_command, commands)), network.cables[0].ends[0][1].link
    offset = replication_of(replica).offset
    for at in range(0, len(data), read_bytes):
        assert len(dataset(replica)) in (0, 1, 4, 5)
        replica.node.received(link, data[at : at + read_bytes], replica.now_ms)
        replica.turn()
    numbers = range(2 * KEPT_BYTES // 100)
    expected = {(0, b"before"): b"1", (1, b"long"): b"x" * 100_000, (1, b"after"): b"1"}
    expected |= {(db, b"log"): b"".join(b"%050d" % number for number in numbers[db::2]) for db in (0, 1)}
    for node in (replica, Harness("--appendonly", "yes", files=dict(replica.files))):
        assert {key: value for key, (value, _) in dataset(node).items()} == expected
        assert replication_of(node).offset == offset + len(data)


@pytest.mark.parametrize("is_synchronous", [False, True])
def test_units_above_the_output_limit_wait_for_the_replica_instead_of_dropping_it(is_synchronous):
    words = ("--synchronous-replicas", "1") if is_synchronous else ()
    network, master, replica = pair("--client-output-buffer-limit", "replica", "6mb", "0", "0", *words)
    memory = limit_memory(master, spare_bytes=16 * MIB)
    clients = [master.connect() for _ in range(3)]
    clients[0].ask("CONFIG", "SET", "maxmemory", 2 * MIB)
    link, peak_bytes = SlowLink(network.cables[0], 500_000), 0
    master.advance(100)
    for client in clients:
        client.send(encode_command([b"EVAL", SCRIPT.encode(), b"0", b"1200", b"10000"]))
    for _ in range(150):
        peak_bytes = max(peak_bytes, memory.buffer_bytes())
        master.advance(1)
        replica.advance(1)
        link.carry(1)
    assert [client.replies() for client in clients] == [[None]] * 3
    assert dataset(replica) == dataset(master) != {}
    assert master.node.state.statistics.sync_full == 1 and peak_bytes < 16 * MIB


def test_a_large_unit_takes_the_place_of_the_replicas_backlog_while_it_arrives():
    network, _, replica = pair("--repl-backlog-size", "3mb")
    limit_memory(replica, spare_bytes=16 * MIB)
    link, backlog = network.cables[0].ends[0][1].link, replication_of(replica).stream.backlog
    write = encode_command([b"SET", b"key", b"x" * 100_000])
    for data in [write] * 30 + [encode_command([b"MULTI"])] + [write] * 20:
        replica.node.received(link, data, replica.now_ms)
    assert MIB < backlog.size_bytes < 1.2 * MIB
