"""No single command takes over the process: its memory use and its work are bounded, whatever its arguments.

Every command runs with huge numbers in each numeric argument. One test counts the pages that a server under a
memory cap touches. Another counts the Python lines that the command executes. `NOT_ASKED` lists the commands
that are left out, and why. The remaining tests cover calls that are known to be risky.
"""

from __future__ import annotations

import pickle
import resource
import subprocess
import sys
from collections.abc import Iterator
from typing import Any, Final

import pytest

import redoubt.node  # noqa: F401 - imports, and so declares, every command of a node
from redoubt.command_table.declare import BLOCKING, Row, all_rows
from redoubt.command_table.usage import BLOCK, KEY, ONEOF, PURE_TOKEN, Argument
from redoubt.resp.replies import ErrorReply, encode_command
from testbed import native_loader
from testbed.ports import free_port
from testbed.processes import ROOT, Connection, ServerProcess, as_bytes, environment, server_command
from tests.redoubt.commands.count_steps import STEPS_MAX
from tests.redoubt.twins import needs_system_allocator

pytestmark = [
    pytest.mark.process,
]

MEMORY_MAX: Final = 3 << 30
# For all calls of one command. SETRANGE legally builds one string of 512 MB.
TOUCHED_BYTES_MAX: Final = 768 << 20
HUGE: Final = (b"9223372036854775807", b"-5000000000000000000", b"536870911")
KEYS: Final = {
    "string": b"text",
    "bitmap": b"text",
    "list": b"list",
    "set": b"set",
    "sorted-set": b"zset",
    "hash": b"hash",
    "stream": b"stream",
    "geo": b"geo",
    "array": b"array",
    "bf": b"bloom",
    "vector_set": b"vectors",
    "hyperloglog": b"hll",
    "generic": b"list",
}
# What a call with any words would do: end the connection or the process, or reach for another server.
NOT_ASKED: Final = {
    **dict.fromkeys(
        ("shutdown", "quit", "client|kill", "client|pause", "client|reply", "reset"), "ends or mutes"
    ),
    **dict.fromkeys(
        ("monitor", "sync", "psync", "subscribe", "psubscribe", "ssubscribe"), "another protocol"
    ),
    **dict.fromkeys(("migrate", "replicaof", "slaveof", "failover", "cluster|meet"), "dials what it is told"),
    **dict.fromkeys(
        ("debug", "module|load", "module|loadex", "config|set", "config|rewrite"), "for operators"
    ),
    **dict.fromkeys(("multi", "exec", "discard", "watch"), "the frame in which others are asked"),
}
DATASET: Final = [
    line.encode().split()
    for line in (
        "FLUSHALL",
        "SET text hello",
        f"RPUSH list {' '.join(map(str, range(200)))}",
        "SADD set a b c d e f g h",
        "ZADD zset 1 a 2 b",
        "HSET hash f v x 1",
        "XADD stream 1-1 f v",
        "GEOADD geo 1 1 x",
        "PFADD hll a",
        "ARMSET array 0 a 9000000000 b",
        "BF.ADD bloom a",
        "VADD vectors VALUES 1 1 a",
    )
]


class CappedServer(ServerProcess):
    """A server that the system refuses more memory than `MEMORY_MAX`."""

    def __init__(self) -> None:
        # ASan reserves terabytes of addresses, and limits the resident memory itself.
        cap = [] if native_loader.is_sanitized() else ["prlimit", f"--as={MEMORY_MAX}"]
        super().__init__([*cap, *server_command()], (), free_port())

    def leave_room(self, size_bytes: int) -> None:
        """Let the process grow by so much and no more."""
        with open(f"/proc/{self.process.pid}/statm", encoding="ascii") as file:
            present = int(file.read().split()[0]) * resource.getpagesize()
        resource.prlimit(self.process.pid, resource.RLIMIT_AS, (present + size_bytes, MEMORY_MAX))

    def touched_bytes(self) -> int:
        """Return how much fresh memory the process has touched, from its count of minor page faults."""
        with open(f"/proc/{self.process.pid}/stat", encoding="ascii") as file:
            return int(file.read().rpartition(")")[2].split()[7]) * resource.getpagesize()


@pytest.fixture(scope="module")
def server() -> Iterator[CappedServer]:
    capped = CappedServer()
    try:
        yield capped
    finally:
        capped.clean()


@pytest.fixture
def client(server: CappedServer) -> Iterator[Connection]:
    connection = server.connect()
    connection.ask("FLUSHALL")
    yield connection
    connection.close()


def fill(client: Connection) -> None:
    ask_all(client, DATASET)


def words_of(
    arguments: list[Argument], key: bytes, number: bytes, choice: int, has_options: bool
) -> list[bytes]:
    """Write a call: `number` wherever one stands, `choice` where the usage leaves one."""
    words: list[bytes] = []
    for argument in arguments:
        if argument.is_optional and not has_options:
            continue
        if argument.token:
            words.append(argument.token.encode())
        if argument.kind in (ONEOF, BLOCK):
            inner = argument.arguments
            if argument.kind == ONEOF:
                inner = [inner[choice % len(inner)]]
            words += words_of(inner, key, number, choice, has_options)
        elif argument.kind == KEY:
            words.append(key)
        elif argument.name.lower() in ("numkeys", "numfields"):
            words.append(b"1")
        elif argument.kind in ("integer", "double", "unix-time"):
            words.append(number)
        elif argument.kind != PURE_TOKEN:
            words.append(b"*a" * 20 if argument.kind == "pattern" else b"x")
    return words


def calls_of(row: Row) -> list[list[bytes]]:
    """List calls of a command, with and without its options, each number in them a huge one."""
    name = [word.encode() for word in row.name.split("|")]
    usage = row.documentation
    key = KEYS.get(usage.group, b"text")
    calls = [
        [*name, *words_of(usage.arguments, key, number, choice, has_options)]
        for number in HUGE
        for choice in range(3)
        for has_options in (False, True)
    ]
    return list(map(list, dict.fromkeys(map(tuple, calls))))


def ask_all(client: Connection, calls: list[list[bytes]]) -> list[Any]:
    """Send all at once; return the replies."""
    client.send(b"".join(map(encode_command, calls)))
    return [client.read() for _ in calls]


def requests_by_command() -> dict[str, list[list[list[bytes]]]]:
    """Return the calls of each command. A blocking call is put in a transaction, so it cannot block."""
    rows = [row for row in all_rows() if row.name not in NOT_ASKED and not row.name.startswith("redoubt")]
    assert len(rows) > 300
    return {
        row.name: [
            [[b"MULTI"], call, [b"EXEC"]] if row.flags & BLOCKING else [call] for call in calls_of(row)
        ]
        for row in rows
    }


def test_huge_numbers_touch_bounded_memory_in_every_command(server: CappedServer, client: Connection) -> None:
    touched = {}
    for name, requests in requests_by_command().items():
        before = server.touched_bytes()
        ask_all(client, [*DATASET, *(call for request in requests for call in request)])
        touched[name] = server.touched_bytes() - before
    assert client.ask("PING").text == b"PONG"
    assert {name: size for name, size in touched.items() if size > TOUCHED_BYTES_MAX} == {}
    assert "Internal error" not in server.log()  # a fault that was caught at the edge


def test_huge_numbers_take_few_steps_in_every_command() -> None:
    work = [
        (DATASET if index == 0 else [], request)
        for name, requests in requests_by_command().items()
        if name != "pfselftest"  # takes no arguments, and does a large but fixed amount of work
        for index, request in enumerate(requests)
    ]
    # Compiled code cannot be traced, so this always runs the interpreted source.
    counter = subprocess.run(
        ["prlimit", f"--as={MEMORY_MAX}", sys.executable, "-m", "tests.redoubt.commands.count_steps"],
        input=pickle.dumps(work),
        capture_output=True,
        cwd=ROOT,
        env={**environment(), "PYTHONPATH": str(ROOT / "server")},
    )
    assert counter.returncode == 0, counter.stderr.decode()
    counts = pickle.loads(counter.stdout)
    assert [request for (_, request), steps in zip(work, counts, strict=False) if steps > STEPS_MAX] == []
    assert len(counts) == len(work) and min(counts) > 0


@pytest.mark.parametrize("limit", ["0", "128"])
def test_draws_with_repetition_are_bounded(client: Connection, limit: str) -> None:
    for name in ("set-max-listpack-entries", "hash-max-listpack-entries", "zset-max-listpack-entries"):
        client.ask("CONFIG", "SET", name, limit)
    fill(client)
    for name, key in (("SRANDMEMBER", "set"), ("HRANDFIELD", "hash"), ("ZRANDMEMBER", "zset")):
        for count in (-5_000_000_000_000_000_000 // 2, -1_000_001):
            refusal = client.ask(name, key, count)
            assert refusal.text == b"ERR value is out of range, the maximum count is 1000000"
        assert len(client.ask(name, key, -5000)) == 5000
        client.ask("CONFIG", "SET", "client-output-buffer-limit", "normal 100kb 0 0")
        assert b"client-output-buffer-limit (102400 bytes)" in client.ask(name, key, -900_000).text
        client.ask("CONFIG", "SET", "client-output-buffer-limit", "normal 0 0 0")


MEGABYTE: Final = 1 << 20


@pytest.mark.parametrize(
    ("preparation", "call"),
    [
        (["SETRANGE", "k", MEGABYTE, "x"], ["MGET", *["k"] * 2000]),
        (["HSET", "h", "f", b"x" * MEGABYTE], ["HMGET", "h", *["f"] * 2000]),
        (["HSET", "h", "f", b"x" * MEGABYTE], ["HGETEX", "h", "FIELDS", 2000, *["f"] * 2000]),
        (["MSET", "w1", b"x" * MEGABYTE, "w2", b"y" * MEGABYTE], ["SORT", "l", *["GET", "w*"] * 1000]),
        (["XADD", "s", "1-1", "f", b"x" * MEGABYTE], ["XREAD", "STREAMS", *["s"] * 2000, *["0"] * 2000]),
    ],
    ids=lambda words: str(words[0]),
)
def test_a_reply_is_no_larger_than_the_dataset(
    client: Connection, preparation: list[Any], call: list[Any]
) -> None:
    client.ask("RPUSH", "l", 1, 2)
    client.ask(*preparation)
    assert b"ERR the reply would exceed 536870912 bytes" in client.ask(*call).text


@needs_system_allocator
def test_a_failed_allocation_fails_only_its_command() -> None:
    server = CappedServer()
    try:
        client, other = server.connect(), server.connect()
        client.ask("SETRANGE", "large", 200 * MEGABYTE, "x")
        client.ask("CONFIG", "SET", "proto-max-bulk-len", "10gb")
        server.leave_room(100 * MEGABYTE)
        for words in (
            ["GETRANGE", "large", 0, -1],
            ["SETRANGE", "large", 9_000_000_000, "x"],
            ["SETBIT", "new", 60_000_000_000, 1],
        ):
            assert client.ask(*words).text.startswith(
                b"OOM command failed because the operating system refused"
            )
        assert client.ask("STRLEN", "large") == 200 * MEGABYTE + 1
        server.leave_room(300 * MEGABYTE)  # for one copy
        assert len(client.ask("GETRANGE", "large", 0, -1)) == 200 * MEGABYTE + 1
        assert other.ask("GETRANGE", "large", -1, -1) == b"x"
    finally:
        server.clean()


def test_exec_bounds_its_reply_and_still_runs_every_command(client: Connection) -> None:
    client.ask("SETRANGE", "k", 3 * MEGABYTE, "x")
    client.ask("CONFIG", "SET", "client-output-buffer-limit", "normal 10mb 0 0")
    client.ask("MULTI")
    for _ in range(20):
        client.ask("GET", "k")
    client.ask("INCR", "n")
    replies = client.ask("EXEC")
    client.ask("CONFIG", "SET", "client-output-buffer-limit", "normal 0 0 0")
    assert [isinstance(reply, ErrorReply) for reply in replies] == [False] * 3 + [True] * 17 + [False]
    assert replies[-1] == 1


def test_a_command_is_described_a_few_times_only(client: Connection) -> None:
    assert b"ERR too many command names" in client.ask("COMMAND", "INFO", *["get"] * 100_000).text
    assert len(client.ask("COMMAND", "DOCS", *["get"] * 100_000)) == 2


def test_long_strings_are_compared_within_bounds(client: Connection) -> None:
    client.ask("SETRANGE", "long", 30 * MEGABYTE, "x")
    client.ask("SET", "short", "x")
    for words in (["long", "short"], ["short", "long"]):
        assert b"ERR Insufficient memory" in client.ask("LCS", *words).text
        assert b"ERR Insufficient memory" in client.ask("LCS", *words, "IDX").text
        assert client.ask("LCS", *words, "LEN") == 1


@pytest.mark.parametrize(
    "script",
    [
        "local s = 'x' while true do s = s .. s end",
        "return string.rep('x', 1e10)",
        "local t = {} while true do t[#t + 1] = #t end",
        "return struct.pack('c9999999999', 'x')",
        "return table.concat({'a', 'b'}, string.rep('x', 2e9))",
        "local t = {} while true do t[#t + 1] = redis.call('GET', KEYS[1]) .. #t end",
    ],
)
def test_a_script_gets_no_memory_without_end(client: Connection, script: str) -> None:
    client.ask("SET", "k", b"x" * MEGABYTE)
    assert isinstance(client.ask("EVAL", script, 1, "k"), ErrorReply)
    assert client.ask("EVAL", "return 1", 0) == 1


@pytest.mark.parametrize(
    "call",
    [
        ["SETRANGE", "k", 536870912, "x"],
        ["SETBIT", "k", 4294967296, 1],
        ["BITFIELD", "k", "SET", "u8", "#536870912", 1],
        ["BITFIELD", "k", "GET", "u8", 9223372036854775807],
        ["APPEND", "full", "x"],
    ],
    ids=lambda words: as_bytes(words[0]).decode(),
)
def test_no_string_grows_beyond_its_limit(client: Connection, call: list[Any]) -> None:
    if "full" in call:
        client.ask("SETRANGE", "full", 536870911, "x")
    assert isinstance(client.ask(*call), ErrorReply)
    assert client.ask("EXISTS", "k") == 0
