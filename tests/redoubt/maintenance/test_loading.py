"""Data that fitted below the hard limit also fits while it is loaded. A fake process reports the memory."""

import shutil

import pytest

from redoubt.data.keyspace.memory import used_memory
from redoubt.hooks.process import ProcessHook
from redoubt.persist.rdb.loader import DatasetLoader
from redoubt.persist.rdb.pacing import DatasetTooLarge, load_chunk
from redoubt.persist.rdb.reader import RdbReader
from redoubt.persist.replay.errors import FILES_DAMAGED
from redoubt.runtime.files.disk import READ_BYTES
from testbed.pods.client import Violation
from testbed.pods.member import Member
from testbed.pods.profile import pod_profile
from testbed.pods.shard import serve_all_slots
from testbed.processes import until
from tests.redoubt.harness import Harness
from tests.redoubt.replication.network import dataset

LIMIT = 16 << 20
CONTAINER_BYTES = 128 << 20


class GrowingProcess(ProcessHook):
    """Each new byte of data leaves a byte of gaps, as growing buckets do. A pass returns the gaps."""

    def __init__(self, state):
        super().__init__()
        self.state = state
        self.compact_bytes = self.peak_bytes = 0

    def unreclaimable_bytes(self):
        data_bytes = used_memory(self.state.keyspaces)
        self.compact_bytes = min(self.compact_bytes, data_bytes)
        real_bytes = 2 * data_bytes - self.compact_bytes
        self.peak_bytes = max(self.peak_bytes, real_bytes)
        return real_bytes

    def release_memory_slice(self):
        self.unreclaimable_bytes()
        self.compact_bytes = used_memory(self.state.keyspaces)
        return False


class RestartedServer(Harness):
    """Has its fake process before it reads the first file."""

    def turn(self):
        state = self.node.state
        if not isinstance(state.process, GrowingProcess):
            state.process = GrowingProcess(state)
        super().turn()


@pytest.mark.parametrize("source", ["RDB file", "DEBUG RELOAD", "AOF base", "AOF commands"])
def test_compressed_data_that_expands_to_many_margins_per_chunk_loads_below_the_limit(source, monkeypatch):
    monkeypatch.setattr("tests.redoubt.harness.READ_BYTES", READ_BYTES)
    words = ("--appendonly", "yes" if "AOF" in source else "no", "--enable-debug-command", "yes")
    original = Harness(*words)
    client = original.connect()
    client.ask("SET", "first", b"v" * 1000)
    payload = client.ask("DUMP", "first")
    for number in range(10_000):
        client.ask("RESTORE", number, 0, payload)
    client.ask("BGREWRITEAOF" if source == "AOF base" else "SAVE")
    original.advance(2000)

    restarted = RestartedServer(*words, "--memory-limit", str(LIMIT), files=original.files)
    process = restarted.node.state.process
    if source == "DEBUG RELOAD":
        client = restarted.connect()
        client.ask("FLUSHALL")
        process.peak_bytes = process.unreclaimable_bytes()
        client.ask("DEBUG", "RELOAD", "NOSAVE")
    assert LIMIT // 2 < process.unreclaimable_bytes() <= process.peak_bytes < LIMIT
    assert dataset(restarted) == dataset(original)


class Container(ProcessHook):
    """Takes as much memory as its data, in a container of `CONTAINER_BYTES`."""

    def __init__(self, state):
        super().__init__()
        self.state = state

    def unreclaimable_bytes(self):
        return used_memory(self.state.keyspaces)

    def container_limit_bytes(self):
        return CONTAINER_BYTES


@pytest.mark.parametrize("value_bytes", [100_000, 400_000, 700_000, 1_000_000])
def test_a_load_that_exceeds_the_container_stops_within_a_step_of_the_critical_level(value_bytes):
    original = Harness()
    client = original.connect()
    for number in range(CONTAINER_BYTES // value_bytes + 1):
        client.ask("SETRANGE", number, value_bytes, "x")
    client.ask("SAVE")
    [file] = original.files.values()
    state = Harness("--memory-limit-from-cgroup", "yes").node.state
    state.process = Container(state)
    state.memory.follow_limit()
    reader = RdbReader("dump.rdb", DatasetLoader(state.keyspaces, 0, state))
    with pytest.raises(DatasetTooLarge):
        load_chunk(reader, file, state.memory)
    levels = state.memory.levels
    assert levels.critical < used_memory(state.keyspaces) <= levels.critical + levels.step


def test_a_file_that_exceeds_the_configured_limit_loads_whole_with_one_warning(caplog):
    original = Harness("--rdbcompression", "no")
    client = original.connect()
    for number in range(400):
        client.ask("SET", number, b"v" * 10_000)
    client.ask("SAVE")
    restarted = RestartedServer("--memory-limit", "2mb", files=original.files)
    assert caplog.text.count("The data being loaded is near the memory limit") == 1
    assert dataset(restarted) == dataset(original)


@pytest.mark.process
@pytest.mark.slow
@pytest.mark.parametrize("mode", ["rdb", "aof"])
def test_a_file_that_exceeds_the_container_ends_with_a_message_and_loads_with_more_memory(mode):
    large, small = (
        pod_profile("replicated", (), size << 20, persistence={"mode": mode}) for size in (512, 128)
    )
    if small.cgroup_parent is None:
        pytest.skip("this machine cannot create a memory cgroup")
    with Member("large", large) as original, Member("small", small) as failing:
        original.start()
        serve_all_slots(original)
        for number in range(150):
            original.client.must("SETRANGE", number, 1_000_000, "x")
        original.client.must("BGREWRITEAOF" if mode == "aof" else "SAVE")
        until(lambda: original.client.info("persistence")["aof_rewrite_in_progress"] == "0")
        original.stop()
        shutil.copytree(original.data, failing.data)
        files = {path: path.read_bytes() for path in failing.data.rglob("*.rdb")}
        with pytest.raises(Violation, match=r"(?s)exited with code 1.*does not fit in the container's"):
            failing.start()
        assert FILES_DAMAGED not in failing.log() and "at byte" not in failing.log()
        assert files and {path: path.read_bytes() for path in files} == files
        shutil.rmtree(original.data)
        shutil.copytree(failing.data, original.data)
        original.start()
        assert original.client.info("keyspace")["db0"].startswith("keys=150,")
