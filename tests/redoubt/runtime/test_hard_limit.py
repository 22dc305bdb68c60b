"""A real server with a hard limit refuses results that do not fit, and keeps its data and its connections."""

import socket

import pytest

from redoubt.maintenance.memory.levels import Levels
from redoubt.resp.replies import ErrorReply, encode_command
from testbed.processes import anonymous_bytes, as_bytes, server_process

pytestmark = pytest.mark.process

LIMIT = 96 << 20
FILL = """
for i = ARGV[1], ARGV[1] + 19999 do
  redis.call('SADD', 'set', 'set-member:' .. i) redis.call('ZADD', 'sorted', i, 'member:' .. i)
  redis.call('RPUSH', 'list', i, 'element', 'element') redis.call('XADD', 'stream', '*', 'a', i)
  redis.call('HSET', 'hash', 'field:' .. i, 'value') redis.call('SET', 'key:' .. i, 1)
  redis.call('ARSET', 'array', i, 'value')
end"""
COUNT = 280_000


@pytest.fixture(scope="module")
def full():
    with server_process("--memory-limit", str(LIMIT), "--maxmemory", str(LIMIT)) as server:
        connection = server.connect()
        require_compiled(server)
        for first in range(0, COUNT, 20_000):
            assert connection.ask("EVAL", FILL, 0, first) is None
        yield server, connection


@pytest.fixture
def crowded(full):
    """Leave a command 1 MiB and a reply less than 5 MiB. Each result below takes more than 6 MiB."""
    server, connection = full
    connection.ask("XRANGE", "stream", "-", "+")  # Before it refuses this, the server returns all gaps.
    connection.ask("MEMORY", "PURGE")
    missing = Levels(LIMIT).reads - (1 << 20) - anonymous_bytes(server.process.pid)
    for number in range(missing // 100_000):
        assert connection.ask("HSET", "ballast", number, bytes(100_000)) == 1
    yield full
    connection.ask("DEL", "ballast")


@pytest.mark.parametrize(
    "line",
    [
        "LRANGE list 0 -1",
        "HGETALL hash",
        "XRANGE stream - +",
        "SUNION set set",
        "ZUNION 2 sorted set WITHSCORES",
        "SORT list ALPHA",
        "ARSCAN array 0 999999",
        "ZSCAN sorted 0 COUNT 10000000",
        "ZRANDMEMBER sorted 270000 WITHSCORES",
        "GEOSEARCH sorted FROMLONLAT -180 -85 BYRADIUS 5000 km ASC WITHCOORD WITHDIST WITHHASH",
        "ZUNIONSTORE target 2 sorted set",
        "SUNIONSTORE target set set",
        "ZRANGESTORE target sorted 0 -1",
        "SORT list ALPHA STORE target",
        "COPY sorted target",
    ],
)
def test_a_result_that_does_not_fit_is_refused(crowded, line):
    server, connection = crowded
    reply = connection.ask(*line.split())
    assert isinstance(reply, ErrorReply) and b"does not fit in the memory limit (%d" % LIMIT in reply.text
    assert (
        connection.ask("EXISTS", "target") == 0 and len(connection.ask("LRANGE", "list", 0, 9999)) == 10_000
    )
    assert peak_anonymous_bytes(server) < LIMIT


@pytest.mark.parametrize(
    "words",
    [("HKEYS", "hash"), ("ZRANGE", "sorted", 0, -1), ("EVAL_RO", "return redis.call('KEYS', '*')", 0)],
)
def test_large_replies_of_one_iteration_share_the_budget(full, words):
    server, _ = full
    readers = [server.connect() for _ in range(12)]
    server.pause()
    for reader in readers:
        reader.send(encode_command([as_bytes(word) for word in words]) + b"QUIT\r\n")
    server.resume()
    assert {reader.read_to_end()[:4] for reader in readers} <= {b"*280", b"-OOM", b""}
    assert peak_anonymous_bytes(server) < LIMIT * 0.94


@pytest.mark.parametrize("count", [30_000, 60_000, 120_000, 240_000])
def test_a_script_receives_all_that_it_pops_or_pops_nothing(full, count):
    server, connection = full
    before = connection.ask("SCARD", "set")
    reply = connection.ask("EVAL", "return #redis.call('SPOP', 'set', ARGV[1])", 0, count)
    assert before - connection.ask("SCARD", "set") == (0 if isinstance(reply, ErrorReply) else reply)
    assert peak_anonymous_bytes(server) < LIMIT


def test_a_long_range_is_deleted_from_a_full_server(full):
    server, connection = full
    assert connection.ask("ZREMRANGEBYRANK", "sorted", COUNT // 2, -2) == COUNT // 2 - 1
    assert peak_anonymous_bytes(server) < LIMIT


def test_subscribers_that_never_read_are_disconnected_before_their_buffers_cross_the_limit(full):
    server, connection = full
    keys = connection.ask("DBSIZE")
    subscribers = [server.connect() for _ in range(150)]
    for subscriber in subscribers:
        subscriber.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        subscriber.ask("SUBSCRIBE", "news")
    receivers = len(subscribers)
    while receivers > 100:
        connection.send(encode_command([b"PUBLISH", b"news", bytes(500)]) * 1000)
        receivers = [connection.read() for _ in range(1000)][-1]
    for subscriber in subscribers:
        subscriber.close()
    assert peak_anonymous_bytes(server) < LIMIT and connection.ask("DBSIZE") == keys


def test_a_document_that_fills_the_server_loads_without_its_whole_text_beside_it():
    with server_process("--memory-limit", str(LIMIT)) as server:
        require_compiled(server)
        connection = server.connect()
        connection.ask("JSON.SET", "document", "$", "[]")
        for number in range(1000):
            assert connection.ask("JSON.ARRAPPEND", "document", "$", *[b'"%04000d"' % number] * 11) == [
                11 * (number + 1)
            ]
        connection.ask("SAVE")
        server.kill()
        server.start()
        assert server.connect().ask("JSON.GET", "document", "$[5500,-1]") == b'["%04000d","%04000d"]' % (
            500,
            999,
        )
        assert peak_anonymous_bytes(server) < LIMIT


def require_compiled(server):
    if "build=compiled" not in server.log():
        pytest.skip("only the compiled server has its own heap: `make test-e2e` runs this test")


def peak_anonymous_bytes(server):
    with open(f"/proc/{server.process.pid}/status") as file:
        sizes = {line.split(":")[0]: int(line.split()[1]) << 10 for line in file if line.endswith("kB\n")}
    return sizes["VmHWM"] - sizes["RssFile"]
