"""Saving, serializing and restoring a large value does not copy the value needlessly."""

from pathlib import Path
from random import Random

import pytest

from redoubt.data.encodings import listpack
from redoubt.data.types.value import value_digest
from redoubt.persist.aof.command_writer import CommandWriter
from redoubt.persist.rdb.payload import BadPayload, restore, sealed
from redoubt.persist.rdb.writer import RdbWriter
from redoubt.persist.snapshot.forkless import Snapshot, begin_snapshot, drained
from redoubt.resp.replies import OK
from testbed.pods.limits import RESET_PEAK_RSS
from tests.redoubt.harness import Harness
from tests.redoubt.replication.limited import limit_memory
from tests.redoubt.replication.network import Network, digests, pair
from tests.redoubt.traced_memory import budget_of, names_the_limit, peak_of
from tests.redoubt.twins import needs_kernels, needs_system_allocator

MIB = 1 << 20
SIZE = 8 * MIB
# LZF saves about a third of this text.
TEXT = bytes(Random(1).choices(b"abcdefg", k=SIZE // 256)) * 256


@pytest.mark.parametrize("words", ["SET key", "SETRANGE key 0", "HSET key field", "RPUSH key"])
def test_a_save_needs_no_memory_in_proportion_to_a_value(words, tmp_path):
    client = Harness("--maxmemory", "230mb").connect()
    client.ask(*words.split(), TEXT)
    with budget_of(client, 2 * MIB), (tmp_path / "dump").open("wb") as file:
        file.writelines(drained(begin_snapshot(client.session.state)))
    loaded = Harness("--dir", "/data", files={"/data/dump.rdb": (tmp_path / "dump").read_bytes()})
    assert digest_of(loaded.connect()) == digest_of(client)


@pytest.mark.parametrize(("words", "copies"), [("SET key", 0), ("RPUSH key", 0), ("SETRANGE key 0", 1)])
def test_a_payload_shares_immutable_strings_and_is_restored_in_place(words, copies):
    client = Harness().connect()
    client.ask(*words.split(), Random(1).randbytes(SIZE))
    assert peak_of(client.session.execute, [b"DUMP", b"key"]) < (copies + 0.1) * SIZE
    digest, argv = digest_of(client), [b"RESTORE", b"key", b"0", client.ask("DUMP", "key"), b"REPLACE"]
    client.ask("DEL", "key")
    if words != "RPUSH key":  # The interpreted check of a listpack copies each element.
        assert peak_of(client.session.execute, argv) < 1.1 * SIZE
    assert client.session.execute(argv) == OK and digest_of(client) == digest


@pytest.mark.parametrize("as_commands", [False, True])
@pytest.mark.parametrize(
    "words",
    [
        "SET ? 1 EXAT 4000000000",
        "SET ? x",
        "SADD ? a",
        "RPUSH key 1 ? b",
        "XADD key 1-1 a 1 f ?",
        "XADD key 1-1 ? v",
    ],
)
def test_a_snapshot_copies_neither_a_long_key_nor_a_long_element(words, as_commands, tmp_path):
    harness = Harness()
    client = harness.connect()
    client.ask(*[TEXT if word == "?" else word for word in words.split()])
    writer = CommandWriter() if as_commands else RdbWriter(is_compressed=False)
    with budget_of(client, 2 * MIB), (tmp_path / "dump").open("wb") as file:
        file.writelines(drained(Snapshot(harness.node.state.keyspaces, writer, [])))
    content = (tmp_path / "dump").read_bytes()
    loaded = Harness("--dir", "/data", files={} if as_commands else {"/data/dump.rdb": content})
    if as_commands:
        loaded.connect().send(content)
        loaded.advance(100)
    assert digests(loaded) == digests(harness)


@needs_system_allocator
def test_a_plain_list_node_is_loaded_without_a_second_copy():
    def resident_bytes(name):
        return int(Path("/proc/self/status").read_text().split(f"{name}:")[1].split()[0]) << 10

    text = TEXT * 5  # glibc maps a block of this size afresh.
    payload = sealed(b"\x12\x01\x01\x80" + len(text).to_bytes(4, "big") + text)
    Path("/proc/self/clear_refs").write_text(RESET_PEAK_RSS)
    before = resident_bytes("VmRSS")
    value = restore(payload)
    assert resident_bytes("VmHWM") - before < 1.5 * len(text)
    assert value.chunks[0] == listpack.build([text])


def test_a_converted_payload_takes_the_place_of_the_original():
    network, master, replica = pair()
    client = master.connect()
    client.ask("SET", "other", Random(1).randbytes(SIZE))
    network.run(200)
    newer = memoryview(sealed(client.ask("DUMP", "other")[:-10], 12))
    assert peak_of(lambda: client.session.execute([b"RESTORE", b"key", b"0", bytes(newer)])) < 2.6 * SIZE
    network.run(200)
    assert digest_of(replica.connect()) == digest_of(client)


def test_a_value_must_not_reach_into_the_footer():
    with pytest.raises(BadPayload):
        restore(sealed(b"\x00\x04abc"))


def test_migrate_moves_no_key_unless_all_payloads_fit():
    network = Network()
    source, target = network.add(1).connect(), network.add(2).connect()
    source.ask("SET", "small", "1")
    source.ask("SETRANGE", "key", 0, Random(1).randbytes(2 * SIZE))
    digest, request = digest_of(source), b'MIGRATE 127.0.0.1 2 "" 0 5000 KEYS small key\r\n'
    with budget_of(source, 0, excess_bytes=10 * MIB):
        source.send(request)
        network.settle()
        assert names_the_limit(*source.replies())
    assert (source.ask("DBSIZE"), target.ask("DBSIZE")) == (2, 0)
    source.send(request)
    network.settle()
    assert source.replies() == [OK] and digest_of(target) == digest


@needs_kernels
@pytest.mark.parametrize("words", ["APPEND key x", "SETRANGE key 7000000 x", "SETBIT key 56000000 1"])
def test_a_long_string_becomes_growable_without_room_for_a_copy_even_during_a_save(words):
    client, roomy = Harness("--rdbcompression", "no").connect(), Harness().connect()
    state = client.session.state
    for each in (client, roomy):
        each.ask("SET", "key", TEXT, "EX", 100)
    roomy.ask("COPY", "key", "shared")
    digest, snapshot = digest_of(client), begin_snapshot(state)
    snapshot.advance(MIB)
    limit_memory(client.harness, spare_bytes=0)
    client.ask("CONFIG", "SET", "maxmemory", "20mb")
    assert client.ask(*words.split()) == roomy.ask(*words.split())
    assert digest_of(client) == digest_of(roomy) != digest
    assert client.ask("TTL", "key") == 100 and roomy.ask("GET", "shared") == TEXT
    loaded = Harness("--dir", "/data", files={"/data/dump.rdb": b"".join(drained(snapshot))})
    assert digest_of(loaded.connect()) == digest
    client.ask("DEL", "key")
    assert client.session.db.value_bytes == 0


@needs_kernels
@pytest.mark.parametrize("words", ["GET key", "MGET key", "GETDEL key", "GETSET key x", "SET key x GET"])
def test_a_growable_string_is_returned_without_room_for_a_copy(words):
    client, roomy = Harness().connect(), Harness().connect()
    for each in (client, roomy):
        each.ask("SETRANGE", "key", 1, TEXT)
    limit_memory(client.harness, spare_bytes=0)
    for command in (words, "DIGEST key", "DEL key"):
        assert client.ask(*command.split()) == roomy.ask(*command.split())
    assert client.session.db.value_bytes == 0


def digest_of(client):
    return value_digest(client.session.db.get(b"key"), False)
