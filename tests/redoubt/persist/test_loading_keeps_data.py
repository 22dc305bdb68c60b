"""No background task and no refused command changes a dataset that is loading or has no role yet."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from redoubt.data.key_slot import key_slot
from redoubt.interfaces import Effect, ReadFile
from redoubt.resp.replies import ErrorReply
from tests.redoubt.harness import READ_BYTES, START_MS, Harness
from tests.redoubt.replication.network import Network, dataset, follow, replication_of

AOF = ("--appendonly", "yes")
KEYS = [f"key:{number}" for number in range(60)]
VALUE = "v" * 15
MY_ID, OTHER_ID = "a" * 40, "b" * 40
# A master with a replica. In managed mode it restarts without a role.
NODES_CONF = (
    f"{MY_ID} 127.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-16383\n"
    f"{OTHER_ID} 127.0.0.1:7001@17001 slave {MY_ID} 0 0 1 connected\n"
    "vars currentEpoch 1 lastVoteEpoch 0\n"
).encode()


class SlowDisk(Harness):
    """A node that reads files as the runtime does: time passes and clients send commands between pieces."""

    def __init__(self, *words: str, files: dict[str, bytes]) -> None:
        self.reads: list[ReadFile] = []
        with patch("tests.redoubt.harness.START_MS", START_MS + 10_000):  # short TTLs in the files are past
            super().__init__(*words, files=dict(files))

    def fulfil(self, effect: Effect) -> None:
        if isinstance(effect, ReadFile):
            self.reads.append(effect)
        else:
            super().fulfil(effect)

    def load(self) -> list[object]:
        """Read all files. Return the replies to the writes that a client sent in the meantime."""
        client, replies = self.connect(), []
        while self.reads:
            read = self.reads.pop(0)
            data = self.files.get(read.path, b"")
            read.job.began(len(data))
            for at in range(0, len(data), READ_BYTES):
                read.job.chunk(data[at : at + READ_BYTES], self.now_ms)
                self.advance(200)
                replies += client.pipeline("SET early 1")
            read.job.done("" if read.path in self.files else "No such file or directory", self.now_ms)
            self.turn()
        return replies


def logged(before_rewrite: list[str], after_rewrite: list[str], *words: str) -> dict[str, bytes]:
    """Return an AOF whose base and increment result from these commands, run for each key."""
    server = Harness(*AOF, *words)
    client = server.connect()
    client.pipeline(*[line.format(key) for key in KEYS for line in before_rewrite])
    client.ask("BGREWRITEAOF")
    server.advance(300)
    assert client.info("persistence")["aof_rewrites"] == "1"
    client.pipeline(*[line.format(key) for key in KEYS for line in after_rewrite])
    return server.files


def saved(line: str) -> dict[str, bytes]:
    """Return an RDB file that results from this command, run for each key."""
    server = Harness()
    server.connect().pipeline(*[line.format(key) for key in KEYS], "SAVE")
    return server.files


def key_count(server: Harness) -> int:
    return len(server.node.state.keyspaces[0])


@pytest.mark.parametrize("preamble", ["yes", "no"])
@pytest.mark.parametrize(
    ("change", "due_ms"), [(f"PEXPIREAT {{}} {START_MS + 900_000}", START_MS + 900_000), ("PERSIST {}", -1)]
)
def test_a_ttl_that_the_log_extends_or_removes_does_not_expire_during_the_load(preamble, change, due_ms):
    files = logged([f"SET {{}} {VALUE} PX 1000"], [change], "--aof-use-rdb-preamble", preamble)
    server = SlowDisk(*AOF, files=files)
    server.load()
    server.advance(500)
    assert server.connect().pipeline(*[f"PEXPIRETIME {key}" for key in KEYS]) == [due_ms] * len(KEYS)


@pytest.mark.parametrize("change", ["HPEXPIRE {} 900000 FIELDS 1 f", "HPERSIST {} FIELDS 1 f"])
def test_a_field_ttl_that_the_log_extends_or_removes_does_not_expire_during_the_load(change):
    server = SlowDisk(*AOF, files=logged(["HSET {} f v", "HPEXPIRE {} 1000 FIELDS 1 f"], [change]))
    server.load()
    server.advance(500)
    assert server.connect().pipeline(*[f"HGET {key} f" for key in KEYS]) == [b"v"] * len(KEYS)


def test_keys_expire_after_the_load():
    server = SlowDisk(*AOF, files=logged(["SET {} v PX 1000"], ["APPEND {} w"]))
    server.load()
    server.advance(2000)
    assert key_count(server) == 0


@pytest.mark.parametrize("words", [AOF, ()])
def test_nothing_is_evicted_during_the_load(words):
    files = logged(["RPUSH {} a"], ["RPUSH {} b"]) if words else saved("RPUSH {} a b")
    server = SlowDisk(*words, "--maxmemory", "1", "--maxmemory-policy", "allkeys-random", files=files)
    replies = server.load()
    assert replies == [ErrorReply(b"LOADING Redis is loading the dataset in memory")] * len(replies) != []
    assert server.connect().pipeline(*[f"LRANGE {key} 0 -1" for key in KEYS]) == [[b"a", b"b"]] * len(KEYS)


def test_a_write_that_a_pause_postpones_evicts_nothing():
    server = Harness(files=saved("SET {} v"))
    client = server.connect()
    client.pipeline("CLIENT PAUSE 5000 WRITE", "CONFIG SET maxmemory 1 maxmemory-policy allkeys-random")
    assert server.connect().pipeline("SET late 1") == []
    assert key_count(server) == len(KEYS)


@pytest.mark.parametrize("words", [AOF, ()])
def test_import_mode_keeps_expired_keys_during_and_after_the_load_and_in_a_full_sync(words):
    files = logged(["SET {} v PX 1000"], ["APPEND {} w"]) if words else saved("SET {} vw PX 1000")
    server = SlowDisk(*words, "--import-mode", "yes", "--repl-diskless-sync-delay", "0", files=files)
    server.load()
    network = Network()
    network.nodes[1] = server
    replica = network.add(2)
    follow(network, replica, 1)
    assert dataset(replica) == {(0, key.encode()): (b"vw", START_MS + 1000) for key in KEYS}


def test_import_mode_keeps_expired_hash_fields():
    files = logged(["HSET {} f v"], ["HPEXPIRE {} 1000 FIELDS 1 f"])
    server = SlowDisk(*AOF, "--import-mode", "yes", files=files)
    server.load()
    server.advance(500)
    client = server.connect()
    client.ask("CLIENT", "IMPORT-SOURCE", "ON")
    assert client.pipeline(*[f"HGET {key} f" for key in KEYS]) == [b"v"] * len(KEYS)


def test_a_node_that_waits_for_its_role_expires_nothing():
    files = logged(["SET {} v PX 1000"], ["PEXPIRE {} 2000"]) | {"nodes.conf": NODES_CONF}
    server = SlowDisk(*AOF, "--cluster-enabled", "yes", "--await-role", "yes", files=files)
    server.load()
    offset = replication_of(server).offset
    server.advance(2000)
    assert (key_count(server), replication_of(server).offset) == (len(KEYS), offset)


def test_the_keys_of_a_slot_that_was_lost_during_the_load_are_removed_after_it():
    files = logged(["RPUSH {} a"], ["RPUSH {} b"]) | {"nodes.conf": NODES_CONF}
    server = SlowDisk(*AOF, "--cluster-enabled", "yes", files=files)
    cluster, slot = server.node.state.cluster, key_slot(b"key:0")
    cluster.topology.set_owners(1 << slot, None)
    cluster.migrations.sweeper.add(1 << slot)
    server.load()
    assert key_count(server) == len(KEYS)
    server.advance(200)
    assert (key_count(server), server.node.state.keyspaces[0].get(b"key:0")) == (len(KEYS) - 1, None)


def test_a_master_propagates_the_keys_that_expired_in_its_rdb_file():
    network = Network()
    master, replica = network.add(1), network.add(2)
    follow(network, replica, 1)
    master.connect().pipeline("SET old 1 PX 1000", "SAVE")
    network.settle()
    network.kill(1)
    network.run(9500)
    restarted = SlowDisk("--port", "1", files=master.files)
    restarted.load()
    network.nodes[1] = restarted
    restarted.connect().ask("APPEND", "old", "2")
    network.run(1500)
    assert restarted.connect().info("stats")["sync_partial_ok"] == "1"
    assert dataset(replica) == {(0, b"old"): (b"2", 0)}
