"""What a server does as real memory nears its hard limit. A fake process reports the memory."""

from random import Random

import pytest

from redoubt.command_table.declare import DENYOOM, READONLY, WRITE, all_rows
from redoubt.command_table.memory_use import Memory
from redoubt.data.keyspace.memory import used_memory
from redoubt.data.keyspace.snapshot_cursor import SnapshotCursor
from redoubt.data.native.memory import heap
from redoubt.hooks.memory import SHED_BUFFERS, SHED_CACHES, SHED_READERS, MemoryHolder
from redoubt.hooks.process import ProcessHook
from redoubt.maintenance.memory.levels import Levels
from redoubt.resp.replies import OK, ErrorReply, encode_command
from tests.redoubt.harness import Harness
from tests.redoubt.replication.network import dataset, pair

LIMIT = 16 << 20
LEVELS = Levels(LIMIT)
VALUE = b"v" * 10_000


class Process(ProcessHook):
    """Real memory is the dataset, the clients, the holders, gaps that a pass returns, and a fixed part."""

    def __init__(self, state):
        super().__init__()
        self.state = state
        self.fixed = self.gaps = self.cgroup_limit = 0
        self.is_stuck = False
        self.held_by = lambda: 0

    def container_limit_bytes(self):
        return self.cgroup_limit

    def unreclaimable_bytes(self):
        state = self.state
        held = sum(holder.held_bytes() for holders in state.memory.holders for holder in holders)
        return (
            used_memory(state.keyspaces) + state.client_bytes + held + self.held_by() + self.gaps + self.fixed
        )

    def release_memory_slice(self):
        if not self.is_stuck:
            self.gaps = 0
        return self.is_stuck


class Holder(MemoryHolder):
    def __init__(self, size):
        self.size = size

    def held_bytes(self):
        return self.size

    def shed(self, wanted_bytes):
        self.size = max(self.size - wanted_bytes, 0)


def govern(harness, limit=LIMIT):
    process = harness.node.state.process = Process(harness.node.state)
    process.cgroup_limit = limit
    harness.advance(100)
    return process


def server(*words):
    harness = Harness(*words)
    return harness, govern(harness), harness.connect()


def write(run, client, keys):
    """Write keys as a client that waits for each reply, and return the replies."""
    replies = []
    for key in keys:
        client.send(encode_command([b"SET", b"%d" % key, VALUE]))
        run(10 if key % 8 == 0 else 0)
        for _ in range(100):
            if arrived := client.replies():
                break
            run(10)
        assert len(arrived) == 1
        replies += arrived
    return replies


def field(client, name):
    return client.info("memory")[name]


def test_the_lower_of_the_cgroup_and_the_directive_applies_and_follows_a_resize():
    harness, process, client = server()
    assert field(client, "memory_limit") == str(LIMIT)
    client.ask("CONFIG", "SET", "memory-limit", 2 * LIMIT)
    assert field(client, "memory_limit") == str(LIMIT)
    process.cgroup_limit = 3 * LIMIT
    harness.advance(100)
    assert field(client, "memory_limit") == str(2 * LIMIT)
    client.ask("CONFIG", "SET", "memory-limit", 0, "memory-limit-from-cgroup", "no")
    assert field(client, "memory_limit") == "0"


def test_writers_wait_for_a_pass_without_an_error_while_reads_and_deletions_continue():
    harness, process, client = server("--maxmemory-policy", "allkeys-lru")
    write(harness.advance, client, range(10))
    process.gaps, process.is_stuck = LEVELS.writes, True
    harness.advance(100)
    writer = harness.connect()
    assert writer.pipeline("SET a 1") == []
    assert client.ask("GET", 1) == VALUE and client.ask("DEL", 2) == 1
    assert field(client, "memory_pressure") == "limiting"
    harness.advance(5)
    process.is_stuck = False
    harness.advance(100)
    assert writer.replies() == [OK] and client.ask("DBSIZE") == 10
    assert field(client, "memory_pressure") == "none" and int(field(client, "memory_limit_wait_ms")) >= 5


@pytest.mark.parametrize(("writers", "is_closed"), [(1, False), (8, True)])
def test_waiting_writers_are_disconnected_only_if_their_input_matters(writers, is_closed):
    harness, process, _ = server()
    process.gaps, process.is_stuck = LEVELS.writes + 1, True
    harness.advance(100)
    clients = [harness.connect() for _ in range(writers)]
    for client in clients:
        client.send(encode_command([b"SET", b"k", VALUE]) * 10)
    process.gaps = LEVELS.overfull + 1
    harness.advance(100)
    assert any(client.is_closed for client in clients) is is_closed


def test_holders_give_up_memory_in_their_order_before_any_key_is_evicted():
    harness, _, client = server("--maxmemory-policy", "allkeys-lru")
    write(harness.advance, client, range(1000))
    holders = [Holder(300_000), Holder(3 << 20), Holder(3 << 19)]
    for holder, order in zip(holders, (SHED_CACHES, SHED_READERS, SHED_BUFFERS), strict=True):
        harness.node.state.memory.add_holder(holder, order)
    harness.advance(500)
    assert holders[0].size == 0 and 0 < holders[1].size < 3 << 20 and holders[2].size == 3 << 19
    assert client.ask("DBSIZE") == 1000


def test_a_reader_that_never_reads_evicts_no_key_and_is_disconnected_when_writes_need_the_memory():
    harness, _, client = server("--maxmemory", "10mb", "--maxmemory-policy", "allkeys-lru")
    write(harness.advance, client, range(600))
    reader = harness.connect()
    reader.reads = False
    for _ in range(60):
        reader.pipeline(*["GET 1"] * 10)
    harness.advance(500)
    assert client.ask("DBSIZE") == 600 and not reader.is_closed
    assert set(write(harness.advance, client, range(600, 950))) == {OK}
    assert client.ask("DBSIZE") == 950 and reader.is_closed


def stalled_reader(harness, client, size_bytes):
    client.ask("SET", "read", VALUE)
    reader = harness.connect()
    reader.reads = False
    for _ in range(size_bytes // len(VALUE) // 10):
        reader.pipeline(*["GET read"] * 10)
    harness.advance(200)
    return reader


LARGE_WRITES = [
    [b"SETRANGE", b"big", b"3000000", b"x"],
    [b"JSON.SET", b"big", b"$", b"[%b0]" % (b'"%b",' % VALUE * 200)],
    [b"SET", b"big", VALUE * 200],
]


@pytest.mark.parametrize("words", LARGE_WRITES, ids=lambda words: words[0].decode())
def test_a_large_write_waits_for_the_memory_of_a_reader_that_never_reads(words):
    harness, process, client = server("--maxmemory", "10mb")
    reader = stalled_reader(harness, client, 7 << 20)
    process.fixed = LEVELS.writes - process.unreclaimable_bytes() - 2_800_000
    harness.advance(200)
    assert not reader.is_closed
    client.ask("CONFIG", "RESETSTAT")
    request = encode_command(words)
    for at in range(0, len(request), 64_000):
        client.send(request[at : at + 64_000])
    harness.advance(500)
    assert client.replies() in ([OK], [3_000_001]) and reader.is_closed
    assert field(client, "memory_limit_refusals") == "0"
    counts = client.info("commandstats")[f"cmdstat_{words[0].decode().lower()}"]
    assert counts.startswith("calls=1,") and "failed_calls=0" in counts


def test_no_reader_is_disconnected_for_a_write_that_cannot_fit_anyway():
    harness, process, client = server("--maxmemory", "10mb")
    reader = stalled_reader(harness, client, 2 << 20)
    process.fixed = LEVELS.work - process.unreclaimable_bytes()
    assert b"the command does not fit" in client.ask("SETRANGE", "big", 6_000_000, "x").text
    assert not reader.is_closed


def test_a_large_value_stays_readable_when_the_dataset_and_its_gaps_fill_the_budget():
    harness, process, client = server("--maxmemory", "10mb")
    client.ask("RPUSH", "list", *[VALUE] * 30)
    process.fixed = LEVELS.work - process.unreclaimable_bytes()
    harness.advance(200)
    assert client.ask("LRANGE", "list", 0, -1) == [VALUE] * 30
    process.fixed -= 2 << 20
    stalled_reader(harness, client, 2 << 20)
    process.fixed += LEVELS.replies - process.unreclaimable_bytes()
    assert b"the reply does not fit" in client.ask("LRANGE", "list", 0, -1).text


@pytest.mark.parametrize("is_read", [True, False])
def test_writes_wait_briefly_for_a_reply_above_their_level_and_no_key_is_evicted(is_read):
    harness, process, client = server("--maxmemory", "10mb", "--maxmemory-policy", "allkeys-lru")
    client.ask("RPUSH", "list", *[VALUE] * 50)
    reader, writer = harness.connect(), harness.connect()
    reader.reads = False
    harness.advance(200)
    process.fixed = LEVELS.reads - process.unreclaimable_bytes()
    reader.pipeline("LRANGE list 0 -1")
    assert reader.link.unsent_bytes > 50 * len(VALUE)
    process.fixed += LEVELS.writes + 100_000 - process.unreclaimable_bytes()
    harness.advance(500)
    assert writer.pipeline("SET a 1") == [] and not reader.is_closed
    assert b"the reply does not fit" in client.ask("LRANGE", "list", 0, -1).text
    if is_read:
        reader.read_again()
    harness.advance(1000)
    assert writer.replies() == [OK] and client.ask("DBSIZE") == 2 and reader.is_closed is not is_read


@pytest.mark.parametrize("words", [("LRANGE", "list", 0, -1), ("JSON.GET", "json"), ("GET", "text")], ids=str)
def test_a_reply_gets_the_memory_that_only_a_compaction_returns(words, monkeypatch):
    harness, process, client = server("--maxmemory", "10mb")
    client.ask("RPUSH", "list", *[VALUE] * 50)
    client.ask("JSON.SET", "json", "$", b'"%b"' % (VALUE * 50))
    client.ask("SETRANGE", "text", 500_000, "x")
    expected = client.ask(*words)
    harness.advance(200)
    process.fixed = LEVELS.writes - process.unreclaimable_bytes()

    def count_slabs(*_):
        process.fixed = 0
        return 0

    monkeypatch.setattr(heap, "count_slabs", count_slabs)
    assert client.ask(*words) == expected


def test_a_master_learns_at_once_that_its_replica_has_room_again():
    network, master, replica = pair("--maxmemory", "12mb")
    govern(master)
    process = govern(replica)
    process.fixed = 7 << 20
    network.run(1500)
    client = master.connect()
    assert write(network.run, client, range(900))[-1] != OK
    for number in range(5):  # Acknowledgements also come once a second.
        process.fixed -= 1 << 19
        network.run(200)
        assert write(network.run, client, [1001 + 8 * number]) == [OK]
        assert write(network.run, client, range(2000 + 100 * number, 2100 + 100 * number))[-1] != OK


def test_a_cache_without_maxmemory_evicts_at_the_limit_and_grows_again_when_memory_returns():
    harness, process, client = server("--maxmemory-policy", "allkeys-lru")
    process.fixed = 6 << 20
    assert set(write(harness.advance, client, range(1200))) == {OK}
    assert LEVELS.reclaim < harness.node.state.memory.peak_bytes < LEVELS.critical
    assert field(client, "memory_limit_evicted_keys") == str(1200 - client.ask("DBSIZE")) != "0"
    assert field(client, "memory_pressure") == "limiting"
    process.fixed = 0
    harness.advance(200)
    count = client.ask("DBSIZE")
    write(harness.advance, client, range(2000, 2300))
    assert client.ask("DBSIZE") == count + 300
    assert field(client, "memory_dataset_limit") == str(LEVELS.work - LEVELS.margin)


def test_noeviction_refuses_writes_at_the_limit_and_accepts_them_after_deletions():
    harness, process, client = server("--maxmemory", "12mb")
    process.fixed = 6 << 20
    replies = write(harness.advance, client, range(1000))
    count = replies.count(OK)
    assert client.ask("DBSIZE") == count > 700
    assert replies[-1].text.startswith(
        b"OOM command not allowed when used memory > 'maxmemory'. The memory limit"
    )
    assert harness.node.state.memory.peak_bytes < LEVELS.critical
    client.ask("DEL", *range(100))
    assert write(harness.advance, client, range(20)) == [OK] * 20


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
@pytest.mark.parametrize(("limit", "fixed"), [(LIMIT // 2, 0), (LIMIT, 7 << 20)])
def test_a_master_holds_no_more_than_its_replica_can(policy, limit, fixed):
    network, master, replica = pair("--maxmemory", "12mb", "--maxmemory-policy", policy)
    govern(master)
    govern(replica, limit).fixed = fixed
    network.run(1500)
    client = master.connect()
    replies = write(network.run, client, range(1100))
    network.run(500)
    assert (set(replies) == {OK}) is (policy != "noeviction")
    assert 550 < client.ask("DBSIZE") < 800 and dataset(replica) == dataset(master)
    assert replica.node.state.memory.peak_bytes < Levels(limit).critical
    assert field(client, "memory_pressure") == "limiting"
    network.kill(2)
    network.run(200)
    assert field(client, "memory_dataset_limit") == "0"


def test_the_readers_of_a_replica_evict_nothing_on_the_master():
    network, master, replica = pair("--maxmemory", "10mb", "--maxmemory-policy", "allkeys-lru")
    govern(master), govern(replica)
    client = master.connect()
    write(network.run, client, range(500))
    reader = replica.connect()
    reader.reads = False
    for _ in range(75):
        reader.pipeline(*["GET 1"] * 10)
    network.run(2500)
    write(network.run, client, range(500, 950))
    network.run(500)
    assert client.ask("DBSIZE") == 950 and dataset(replica) == dataset(master)


@pytest.mark.parametrize(
    "words",
    [
        ("SETRANGE", "big", 20 << 20, "x"),
        ("SETBIT", "big", 160 << 20, 1),
        ("BITFIELD", "big", "SET", "u8", 160 << 20, 1),
        ("BF.RESERVE", "big", "0.001", 20_000_000),
        ("LPOP", "list", 500),
        ("SPOP", "set", 99),
        ("ZPOPMIN", "sorted", 500),
        ("ZMPOP", 1, "sorted", "MIN", "COUNT", 500),
        ("XREADGROUP", "GROUP", "group", "consumer", "STREAMS", "stream", ">"),
    ],
    ids=lambda words: words[0],
)
def test_a_write_of_known_size_is_refused_before_it_changes_anything(words):
    harness, process, client = server("--enable-debug-command", "yes")
    for number in range(100):
        element = b"%d" % number + VALUE
        client.ask("RPUSH", "list", element), client.ask("SADD", "set", element)
        client.ask("ZADD", "sorted", 1, element), client.ask("XADD", "stream", "*", "a", element)
    client.ask("XGROUP", "CREATE", "stream", "group", 0)
    work, level = (b"reply", LEVELS.replies - 500_000) if "POP" in words[0] else (b"command", LEVELS.reads)
    process.fixed = level - used_memory(harness.node.state.keyspaces)
    changes = harness.node.state.keyspaces[0].changes
    assert client.ask(*words) == ErrorReply(
        b"OOM the %b does not fit in the memory limit (%d bytes)" % (work, LIMIT)
    )
    assert harness.node.state.keyspaces[0].changes == changes
    process.cgroup_limit = 0
    harness.advance(100)
    assert not isinstance(client.ask(*words), ErrorReply)


@pytest.mark.parametrize("words", [[b"SET", b"big", bytes(LIMIT)], [b"RPUSH", b"big", *[VALUE] * 900]])
def test_an_oversized_request_is_dropped_as_it_arrives_and_breaks_its_transaction(words):
    _, _, client = server()
    stream = encode_command([b"MULTI"]) + encode_command(words) + b"EXEC\r\nPING\r\n"
    for at in range(0, len(stream), 250_000):
        client.send(stream[at : at + 250_000])
        assert client.session.input_bytes() < LIMIT // 2
    replies = client.replies()
    assert replies[1] == ErrorReply(b"OOM the request does not fit in the memory limit (%d bytes)" % LIMIT)
    assert replies[2].text.startswith(b"EXECABORT") and replies[3].text == b"PONG" and len(replies) == 4
    assert client.ask("DBSIZE") == 0


def test_a_transaction_that_would_cross_the_limit_changes_nothing():
    _, _, client = server()
    client.ask("MULTI")
    for number in range(800):
        client.ask("SET", number, VALUE)
    client.harness.advance(100)
    assert b"does not fit in the memory limit" in client.ask("EXEC").text
    assert client.ask("DBSIZE") == 0


@pytest.mark.parametrize("call", ["call", "pcall"])
def test_the_limit_stops_a_script_that_has_already_written(call):
    harness, _, client = server("--maxmemory", "8mb")
    script = f"local r for i = 1, 3000 do r = redis.{call}('SET', i, ARGV[1]) end return r"
    assert b"was stopped after it had written" in client.ask("EVAL", script, 0, VALUE).text
    assert LEVELS.writes < used_memory(harness.node.state.keyspaces) < LEVELS.critical


def test_a_script_cannot_allocate_more_than_the_process_has_left():
    _, process, client = server()
    assert client.ask("EVAL", "return #string.rep('x', 1e6)", 0) == 10**6
    assert client.ask("EVAL", "return #string.rep('x', 2e7)", 0).text.startswith(b"OOM the script does not")
    process.cgroup_limit = 0
    client.harness.advance(100)
    assert client.ask("EVAL", "return #string.rep('x', 2e7)", 0) == 2 * 10**7


def test_the_declared_memory_use_of_each_command_agrees_with_its_flags():
    required = {Memory.READS: READONLY, Memory.STORES: DENYOOM, Memory.BUILDS: WRITE | DENYOOM}
    assert [row.name for row in all_rows() if required.get(row.memory, 0) & ~row.flags] == []
    assert [row.name for row in all_rows() if row.memory is Memory.BOUNDED and row.flags & DENYOOM] == []


def test_commands_that_accumulate_memory_are_refused_only_as_a_last_resort():
    harness, process, client = server("--maxmemory", "1")
    process.fixed = LEVELS.writes
    harness.advance(200)
    assert client.pipeline("EXPIRE a 9", "WATCH a") == [0, OK]
    process.fixed = LEVELS.critical
    harness.advance(200)
    assert all(reply.text.startswith(b"OOM") for reply in client.pipeline("EXPIRE a 9", "SUBSCRIBE a"))
    assert client.pipeline("DEL a", "GET a", "FLUSHALL") == [0, None, OK]
    process.fixed = 0
    harness.advance(200)
    assert client.ask("EXPIRE", "a", 9) == 0


@pytest.mark.parametrize(
    ("first", "command", "is_disconnected"),
    [
        ("CLIENT TRACKING ON", "MGET", False),
        ("PING", "WATCH", True),
        ("PING", "SUBSCRIBE", True),
        ("PING", "SCRIPT LOAD", False),
    ],
)
def test_client_registrations_are_dropped_before_any_key_is_evicted(first, command, is_disconnected):
    harness, process, client = server("--maxmemory-policy", "allkeys-lru")
    write(harness.advance, client, range(50))
    reader = harness.connect()
    reader.pipeline(first, *(f"{command} --{number}{'x' * 50_000}" for number in range(100)))
    process.fixed = LEVELS.writes - (3 << 20)
    process.held_by = lambda: 0 if reader.is_closed or not is_disconnected else 5_000_000
    harness.advance(500)
    assert client.ask("DBSIZE") == 50 and field(client, "memory_pressure") == "none"
    assert reader.is_closed is is_disconnected
    assert harness.node.state.memory.real_bytes < LEVELS.work


def test_a_monitor_gets_a_note_instead_of_arguments_whose_line_would_not_fit():
    harness, _, client = server()
    monitor = harness.connect()
    monitor.ask("MONITOR")
    assert client.ask("SET", "a", bytes(900_000)) == OK
    assert monitor.replies()[0].text.endswith(b'"SET" "(2 arguments that do not fit in the memory limit)"')


def test_writers_wait_for_a_snapshot_to_end_instead_of_evicting():
    harness, process, client = server("--maxmemory-policy", "allkeys-lru")
    write(harness.advance, client, range(300))
    cursor = SnapshotCursor(harness.node.state.keyspaces[0])
    process.fixed = LEVELS.writes - (5 << 19)
    harness.advance(100)
    assert client.pipeline("SET a 1") == []
    harness.advance(3000)
    assert client.replies() == []
    cursor.finish()
    process.fixed = 0
    harness.advance(200)
    assert client.replies() == [OK] and client.ask("DBSIZE") == 301


def test_a_reply_that_only_refers_to_values_must_fit_before_a_script_gets_its_copy():
    harness, process, client = server()
    process.held_by = harness.node.state.scripting.scripts.lua.memory_bytes
    for number in range(800):
        client.ask("HSET", "hash", number, b"%d" % number + VALUE)
    reply = client.ask("EVAL", "return redis.pcall('HVALS', 'hash')", 0)
    assert reply.text.startswith(b"OOM the script does not fit")


def test_a_pass_that_missed_the_latest_gaps_is_repeated_before_any_key_is_evicted():
    harness, process, client = server("--maxmemory-policy", "allkeys-lru")
    write(harness.advance, client, range(300))
    process.gaps, process.is_stuck = LEVELS.reclaim - (2 << 20), True
    harness.advance(2000)
    process.fixed = 5 << 20
    harness.advance(100)
    assert harness.node.state.memory.holds_writes

    def finish_without_a_gain():
        del process.release_memory_slice
        process.is_stuck = False
        return False

    process.release_memory_slice = finish_without_a_gain
    harness.advance(200)
    assert client.ask("DBSIZE") == 300 and field(client, "memory_pressure") == "none"


def test_copies_that_share_their_memory_stop_at_the_size_that_a_restart_can_load():
    harness, process, client = server()
    process.unreclaimable_bytes = lambda: 1 << 20
    client.ask("SET", "original", bytes(100_000))
    replies = [client.ask("COPY", "original", number) for number in range(200)]
    assert replies[0] == 1 and replies[-1].text.startswith(b"OOM")
    assert used_memory(harness.node.state.keyspaces) < LEVELS.work


def test_a_limit_below_the_memory_of_an_empty_server_is_refused():
    harness, process, client = server("--maxmemory-policy", "allkeys-lru")
    process.startup_unreclaimable_bytes = lambda: 1 << 20
    client.ask("SET", "a", 1)
    assert b"must exceed the 1048576 bytes" in client.ask("CONFIG", "SET", "memory-limit", 256).text
    harness.advance(500)
    assert field(client, "memory_limit") == str(LIMIT) and client.ask("DBSIZE") == 1


def test_a_lower_limit_rewrites_the_log_whose_history_would_not_fit():
    harness, process, client = server("--appendonly", "yes", "--maxmemory-policy", "allkeys-lru")
    write(harness.advance, client, range(1000))
    process.cgroup_limit = LIMIT // 2
    harness.advance(5000)
    assert 0 < client.ask("DBSIZE") < 700
    assert sum(map(len, harness.files.values())) < Levels(LIMIT // 2).work
    assert dataset(Harness("--appendonly", "yes", files=harness.files)) == dataset(harness)


@pytest.mark.parametrize("ending", ["minute", "shutdown", "crash and minute"])
def test_the_log_of_a_shrunken_dataset_is_rewritten_for_a_restart_with_less_memory(ending):
    words = ("--appendonly", "yes", "--save", "", "--memory-limit", "1gb")
    harness = Harness(*words)
    client = harness.connect()
    for number in range(30):
        client.ask("SET", number, Random(number).randbytes(1_000_000))
    client.ask("BGREWRITEAOF")
    harness.advance(1000)
    client.ask("DEL", *range(1, 30))
    harness.advance(1000)
    assert sum(map(len, harness.files.values())) > 30_000_000
    expected = dataset(harness)
    if ending == "shutdown":
        client.send(b"SHUTDOWN\r\n")
    elif ending == "crash and minute":
        harness = Harness(*words, files=harness.files)
    harness.advance(1000 if ending == "shutdown" else 61_000)
    assert sum(map(len, harness.files.values())) < 2_000_000
    assert dataset(Harness(*words, files=harness.files)) == expected


def test_a_server_without_maxmemory_stops_at_its_allowance_with_any_number_of_databases():
    counts = []
    for databases in ("16", "1000"):
        harness = Harness("--memory-limit", "8mb", "--databases", databases)
        client = harness.connect()
        harness.advance(200)
        client.ask("SELECT", 9)
        client.pipeline(*[f"SET {number} {'x' * 2000}" for number in range(4000)])
        counts.append(client.ask("DBSIZE"))
    assert 2500 < counts[0] == counts[1] < 4000


def test_a_restore_may_exceed_the_dataset_of_a_server_without_maxmemory():
    harness, _, client = server("--maxmemory", "0")
    harness.advance(200)
    usual = int(field(client, "memory_dataset_limit"))
    client.ask("CONFIG", "SET", "maxmemory-overcommit-percent", 10)
    assert int(field(client, "memory_dataset_limit")) == usual + 2 * LEVELS.margin


def test_no_key_is_evicted_for_the_buffers_of_a_client_that_was_just_disconnected():
    harness, process, client = server("--maxmemory-policy", "allkeys-lru")
    write(harness.advance, client, range(300))
    reader = harness.connect()
    reader.reads = False
    reader.pipeline(*["GET 1"] * 5)
    process.fixed = LEVELS.writes + LEVELS.margin // 4 - process.unreclaimable_bytes()
    for _ in range(300):
        if not reader.is_closed:
            harness.advance(1)
    harness.advance(20)
    process.fixed = 0
    harness.advance(500)
    assert reader.is_closed and client.ask("DBSIZE") == 300


def test_a_replica_applies_the_evictions_that_a_lower_limit_causes():
    network, master, replica = pair("--maxmemory", "10mb", "--maxmemory-policy", "allkeys-lru")
    govern(master), govern(replica)
    client = master.connect()
    write(network.run, client, range(1000))
    replica.connect().ask("CONFIG", "SET", "memory-limit", LIMIT // 2)
    for _ in range(30):
        network.run(100)
        assert not replica.node.state.replication.link.session.is_paused
    assert 500 < client.ask("DBSIZE") < 700 and dataset(replica) == dataset(master)
