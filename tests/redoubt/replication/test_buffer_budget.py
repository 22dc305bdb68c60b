"""Replication stays within the memory budget: it slows writers for own replicas, and drops other readers."""

import itertools
import logging
from random import Random

import pytest

from redoubt.hooks.memory import SHED_BUFFERS
from redoubt.replication.peer import SILENT_MS_MAX, STUCK_MS_MAX, WINDOW_BYTES
from redoubt.resp.replies import OK, encode_command
from tests.redoubt.replication.limited import MIB, SlowLink, limit_memory
from tests.redoubt.replication.network import Network, dataset, follow, replication_of

COUNT = 40_000
KEYS = 300
VALUE = Random(1).randbytes(20_000)


class Shard:
    """A full master with 4 MiB of budget, a replica behind a slow link, and writers that wait for replies."""

    def __init__(self, *words, is_limited=True):
        self.network = Network()
        self.master = self.network.add(1, "--repl-backlog-size", "1mb", *words)
        self.replica = self.network.add(2)
        self.client = self.master.connect()
        self.client.ask("MSET", *[word for number in range(KEYS) for word in (number, VALUE)])
        self.memory = limit_memory(self.master, spare_bytes=4 * MIB) if is_limited else None
        self.writers = [self.master.connect() for _ in range(2)]
        self.random = Random(2)
        self.link = None
        # The times at which each writer's writes were acknowledged, and the most memory of the buffers.
        self.written_ms = [[] for _ in self.writers]
        self.peak_bytes = 0

    def attach(self, bytes_per_ms, is_synced=False):
        if is_synced:
            follow(self.network, self.replica, 1)
        else:
            self.replica.connect().ask("REPLICAOF", "127.0.0.1", 1)
            self.network._connect(self.replica)
        self.link = SlowLink(self.network.cables[0], bytes_per_ms)

    def run(self, duration_ms, write_every_ms):
        for step in range(duration_ms // 2):
            for writer, times in zip(self.writers, self.written_ms, strict=True):
                if write_every_ms and step * 2 % write_every_ms == 0 and not writer.session.is_blocked:
                    writer.send(encode_command([b"SET", b"%d" % self.random.randrange(KEYS), VALUE[step:]]))
                times += [self.master.now_ms for reply in writer.replies() if reply == OK]
            self.peak_bytes = max(self.peak_bytes, self.memory.buffer_bytes() if self.memory else 0)
            self.master.advance(2)
            if not self.link.is_frozen:
                self.replica.advance(2)
            self.link.carry(2)

    def waits_ms(self):
        return sorted(b - a for times in self.written_ms for a, b in itertools.pairwise(times))

    def longest_wait_ms(self):
        return self.waits_ms()[-1]

    def info(self, name):
        return int((self.client.info("replication") | self.client.info("stats"))[name])

    def assert_converges(self):
        self.link.bytes_per_ms = MIB
        self.run(100, 0)
        assert dataset(self.replica) == dataset(self.master)
        assert (self.info("sync_full"), self.info("repl_full_syncs_failed")) == (1, 0)
        assert self.master.node.state.blocking.pauses == {}


def test_a_full_sync_under_light_writes_delays_no_write():
    shard = Shard()
    shard.attach(bytes_per_ms=10_000)
    shard.run(900, write_every_ms=20)
    assert replication_of(shard.replica).link_is_up and shard.info("repl_writes_throttled_ms") == 0
    shard.assert_converges()


def test_a_full_sync_under_heavy_writes_slows_all_writers_evenly_and_converges(caplog):
    shard = Shard()
    shard.attach(bytes_per_ms=5_000)
    with caplog.at_level(logging.WARNING):
        shard.run(1400, write_every_ms=2)
    assert replication_of(shard.replica).link_is_up
    assert shard.info("repl_writes_throttled") == 1 and shard.info("repl_writes_throttled_ms") > 500
    assert caplog.text.count("Slowing writes for replica 127.0.0.1:2") == 1
    # The sync takes 1,200 ms. The waits and the shares vary with the hash order of the keys.
    waits_ms = shard.waits_ms()
    assert waits_ms[len(waits_ms) * 9 // 10] < 60 and waits_ms[-1] < 200
    first, second = map(len, shard.written_ms)
    assert first == pytest.approx(second, rel=0.05)
    assert 1.5 * MIB < shard.peak_bytes < 4 * MIB
    assert shard.client.ask("STRLEN", 0) > 0
    shard.assert_converges()


def test_the_output_limit_slows_writers_instead_of_ending_the_sync():
    words = ("--maxmemory", "1gb", "--client-output-buffer-limit", "replica", "6mb", "5mb", "0")
    shard = Shard(*words, is_limited=False)
    shard.attach(bytes_per_ms=10_000)
    shard.run(700, write_every_ms=2)
    assert shard.info("repl_writes_throttled") == 1
    shard.assert_converges()


def test_without_a_limit_writes_never_wait():
    shard = Shard(is_limited=False)
    shard.attach(bytes_per_ms=1_000)
    shard.run(300, write_every_ms=2)
    assert (shard.longest_wait_ms(), shard.info("repl_writes_throttled_ms")) == (2, 0)


def test_writers_follow_an_online_replica_that_is_slower():
    shard = Shard()
    shard.attach(bytes_per_ms=4_000, is_synced=True)
    shard.run(1200, write_every_ms=2)
    assert shard.info("repl_writes_throttled") == 1 and shard.longest_wait_ms() < 50
    assert shard.peak_bytes < 4 * MIB and len(shard.link.end.received) < WINDOW_BYTES + 50_000
    shard.assert_converges()


@pytest.mark.parametrize("is_synced", [False, True], ids=["syncing", "online"])
@pytest.mark.parametrize("is_frozen", [False, True], ids=["stuck", "frozen"])
def test_a_replica_that_reads_nothing_holds_writers_only_for_a_while(is_synced, is_frozen):
    shard = Shard()
    shard.attach(bytes_per_ms=1_000, is_synced=is_synced)
    shard.run(20, write_every_ms=0)
    shard.link.bytes_per_ms, shard.link.is_frozen = 0, is_frozen
    shard.run(600, write_every_ms=2)
    assert shard.info("repl_writes_throttled") == 1
    for _ in range((SILENT_MS_MAX if is_frozen else STUCK_MS_MAX) // 100):
        shard.master.now_ms += 98
        shard.replica.now_ms += 98
        shard.run(2, write_every_ms=2)
    shard.run(400, write_every_ms=2)
    assert (shard.info("connected_slaves"), shard.info("repl_memory_disconnections")) == (0, 1)
    assert shard.master.now_ms - shard.written_ms[0][-1] <= 2
    assert shard.peak_bytes < 4 * MIB


@pytest.mark.parametrize("option", [("observer", 1), ("rdb-only", 1)])
def test_an_observer_or_a_backup_never_delays_a_write_and_its_failures_are_reported(option, caplog):
    shard = Shard()
    shard.attach(bytes_per_ms=MIB, is_synced=True)
    for _ in range(2):
        reader = shard.master.connect("127.0.0.9:1")
        assert reader.ask("REPLCONF", "listening-port", 7, "capa", "eof", *option) == OK
        reader.reads = False
        reader.send(b"PSYNC ? -1\r\n")
        for _ in range(20):  # How soon the snapshot's copies fill the budget depends on the hash seed.
            if not reader.is_closed:
                shard.run(100, write_every_ms=2)
        assert reader.is_closed
    assert (shard.longest_wait_ms(), shard.info("repl_writes_throttled_ms")) == (2, 0)
    assert (shard.info("connected_slaves"), shard.info("repl_full_syncs_failed")) == (1, 2)
    assert "The full sync of replica 127.0.0.9:7 has failed 2 times in a row" in caplog.text
    assert shard.peak_bytes < 4.5 * MIB  # The backlog keeps its minimum size.


def test_the_backlog_grows_only_into_free_memory_and_is_given_up_first():
    shard = Shard()
    shard.attach(bytes_per_ms=MIB, is_synced=True)
    shard.client.ask("CONFIG", "SET", "repl-backlog-size", "1gb")
    shard.run(800, write_every_ms=2)
    assert 2 * MIB < shard.info("repl_backlog_histlen") < 4 * MIB
    budget = replication_of(shard.master).master.budget
    assert budget in shard.master.node.state.memory.holders[SHED_BUFFERS] and budget.held_bytes() > MIB
    budget.shed(100 * MIB)
    assert shard.info("repl_backlog_histlen") <= MIB and budget.held_bytes() == 0
    shard.assert_converges()


def test_a_partial_resync_from_far_back_delays_no_write():
    shard = Shard()
    shard.attach(bytes_per_ms=MIB, is_synced=True)
    shard.client.ask("CONFIG", "SET", "repl-backlog-size", "1gb")
    shard.network.closed.add(1)
    shard.network.cables.pop().cut()
    shard.run(130, write_every_ms=2)
    shard.network.closed.clear()
    shard.network._connect(shard.replica)
    shard.link = SlowLink(shard.network.cables[0], 20_000)
    shard.run(200, write_every_ms=10)
    assert (shard.info("sync_partial_ok"), shard.info("repl_writes_throttled_ms")) == (1, 0)
    shard.assert_converges()


@pytest.mark.parametrize(
    ("count", "value"), [(COUNT, b"short"), (400, b"long " * 10_000)], ids=["short", "long"]
)
def test_writes_that_outrun_the_snapshot_cost_no_replica_while_its_link_keeps_up(count, value):
    network = Network()
    master, replica = (
        network.add(1, "--client-output-buffer-limit", *["replica", "900kb", "0", "0"]),
        network.add(2),
    )
    client = master.connect()
    client.ask("MSET", *[word for number in range(count) for word in (f"key {number}", value)])
    master.node.state.latency.clock_us = itertools.count(0, 1000).__next__  # a step in each slice
    replica.connect().ask("REPLICAOF", "127.0.0.1", 1)
    network.settle()
    for turn in range(100):
        client.ask("MSET", *[word for at in range(20) for word in (f"key {(turn * 20 + at) % count}", 1)])
        network.run(1)
    network.run(5000)
    assert dataset(replica) == dataset(master)
    assert master.node.state.statistics.output_limit_disconnections == 0


@pytest.mark.parametrize("is_limited", [False, True])
def test_info_reports_the_backlog_beside_used_memory(is_limited):
    shard = Shard(is_limited=is_limited)
    shard.attach(MIB, is_synced=True)
    before = shard.client.info("memory")
    for number in range(40):
        assert shard.client.ask("SET", number, VALUE[::-1]) == OK
        shard.link.carry(1)
    after = shard.client.info("memory")
    assert 800_000 <= int(after["mem_replication_backlog"]) <= 2 * MIB
    assert abs(int(after["used_memory"]) - int(before["used_memory"])) < 100_000
