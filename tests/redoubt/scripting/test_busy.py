"""A script that runs for too long, in real processes: who is answered what, and how it ends.

Each case runs against Redoubt and, where there is one, against a real redis-server: the answers are the same.
"""

from __future__ import annotations

import select
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest

from redoubt.resp.replies import ErrorReply, SimpleString, encode_command
from testbed.ports import free_port
from testbed.preloaded import SERVERS, server_process
from testbed.processes import PROCESS_TIMEOUT_S, Connection, ServerProcess, until
from tests.redoubt.cluster.processes import Nodes
from tests.redoubt.scripting.endless import start_endless_script

pytestmark = pytest.mark.process

OK = SimpleString(b"OK")
THRESHOLD_MS = 20
# No test lasts this long, so the server never starts to answer other clients with BUSY.
NEVER_MS = 3_600_000
BUSY_SCRIPT = ErrorReply(
    b"BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."
)
BUSY_FUNCTION = ErrorReply(
    b"BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE."
)


@pytest.fixture(scope="module", params=SERVERS)
def server(request: pytest.FixtureRequest) -> Iterator[ServerProcess]:
    make: Callable[..., Any] = SERVERS[request.param]
    with make("--busy-reply-threshold", str(THRESHOLD_MS)) as process:
        yield process


class Running:
    """A command that runs in a thread of its own; `reply` waits for its end."""

    def __init__(self, server: ServerProcess, *words: str) -> None:
        self.connection = server.connect()
        self.replies: list[Any] = []
        self.words = words
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self) -> None:
        try:
            self.replies.append(self.connection.ask(*self.words))
        except ConnectionError as error:
            self.replies.append(error)

    def reply(self) -> Any:
        self.thread.join(PROCESS_TIMEOUT_S)
        return self.replies[0]


def ask_until_busy(connection: Connection, expected: ErrorReply, key: str = "k") -> None:
    until(lambda: connection.ask("GET", key) == expected, "the script is busy")


def test_other_clients_get_busy_and_can_kill_the_script(server: ServerProcess) -> None:
    before = server.connect()
    before.ask("SET", "k", "v")
    running = Running(server, "EVAL", "while true do end", "0")
    ask_until_busy(before, BUSY_SCRIPT)
    fresh = server.connect()  # accepted while the script runs
    assert fresh.ask("PING") == BUSY_SCRIPT
    assert fresh.ask("SHUTDOWN") == BUSY_SCRIPT
    assert fresh.ask("FUNCTION", "KILL") == BUSY_SCRIPT
    assert fresh.ask("FUNCTION", "STATS") == BUSY_SCRIPT
    assert fresh.ask("SCRIPT", "KILL") == OK
    reply = running.reply()
    assert isinstance(reply, ErrorReply)
    assert reply.text.startswith(b"ERR Script killed by user with SCRIPT KILL... script: ")
    assert reply.text.endswith(b", on @user_script:1.")
    for connection in (before, fresh, server.connect()):
        assert connection.ask("GET", "k") == b"v"
    assert fresh.ask("SCRIPT", "KILL") == ErrorReply(b"NOTBUSY No scripts in execution right now.")


def test_a_script_that_waits_for_the_time_ends_after_the_threshold(server: ServerProcess) -> None:
    source = "local began = redis.call('TIME')[2] while redis.call('TIME')[2] == began do end return 1"
    assert server.connect().ask("EVAL", source, 0) == 1


@pytest.mark.parametrize(
    "source",
    [
        "while true do pcall(function() while true do end end) end",
        "local co = coroutine.wrap(function() while true do end end) co()",
        "local co = coroutine.create(function() while 1 do end end) while 1 do coroutine.resume(co) end",
        "while true do xpcall(function() while true do end end, function() end) end",
        "while true do redis.pcall('get', 'k') end",
        "table.sort({3, 2, 1}, function() while true do end end)",
    ],
)
def test_a_script_cannot_dodge_its_end(server: ServerProcess, source: str) -> None:
    other = server.connect()
    running = Running(server, "EVAL", source, "0")
    ask_until_busy(other, BUSY_SCRIPT)
    assert other.ask("SCRIPT", "KILL") == OK
    assert isinstance(running.reply(), ErrorReply)
    assert other.ask("EVAL", "return 1", 0) == 1


def test_a_function_is_ended_as_a_function(server: ServerProcess) -> None:
    other = server.connect()
    code = "#!lua name=l\nredis.register_function('f', function() while true do end end)"
    other.ask("FUNCTION", "LOAD", code)
    running = Running(server, "FCALL", "f", "0")
    ask_until_busy(other, BUSY_FUNCTION)
    assert other.ask("SCRIPT", "KILL") == BUSY_FUNCTION
    stats = other.ask("FUNCTION", "STATS")
    assert stats[1][:4] == [b"name", b"f", b"command", [b"FCALL", b"f", b"0"]]
    assert stats[1][5] >= THRESHOLD_MS
    assert other.ask("FUNCTION", "KILL") == OK
    assert isinstance(running.reply(), ErrorReply)
    assert other.ask("FUNCTION", "STATS")[1] is None


def test_a_library_that_does_not_end_is_not_loaded(server: ServerProcess) -> None:
    reply = server.connect().ask("FUNCTION", "LOAD", "#!lua name=endless\nwhile true do end")
    assert reply == ErrorReply(b"ERR Error registering functions: ERR FUNCTION LOAD timeout")


@pytest.mark.parametrize("kind", SERVERS)
def test_a_script_that_has_written_ends_only_with_the_process(kind: str) -> None:
    with SERVERS[kind]("--busy-reply-threshold", str(THRESHOLD_MS)) as server:
        other = server.connect()
        running = Running(server, "EVAL", "redis.call('set', 'k', 'v') while true do end", "0")
        ask_until_busy(other, BUSY_SCRIPT)
        reply = other.ask("SCRIPT", "KILL")
        assert isinstance(reply, ErrorReply) and reply.text.startswith(b"UNKILLABLE Sorry the script already")
        other.send(b"SHUTDOWN NOSAVE\r\n")
        other.read_to_end()
        assert server.process.wait(PROCESS_TIMEOUT_S) == 0
        running.thread.join(PROCESS_TIMEOUT_S)


def test_the_caller_gets_the_kill_error_wherever_the_script_stops(server: ServerProcess) -> None:
    other = server.connect()
    for _ in range(12):  # the kill lands at a different instruction each time
        running = Running(server, "EVAL", "while true do redis.call('ping') end", "0")
        ask_until_busy(other, BUSY_SCRIPT)
        assert other.ask("SCRIPT", "KILL") == OK
        assert b"Script killed by user with SCRIPT KILL" in running.reply().text


def test_clients_work_normally_after_a_busy_script_ends(server: ServerProcess) -> None:
    other = server.connect()
    other.ask("CONFIG", "RESETSTAT")
    source = "repeat until redis.call('info', 'commandstats'):find('cmdstat_discard') return 7"
    running = Running(server, "EVAL", source, "0")
    ask_until_busy(other, BUSY_SCRIPT)
    assert other.ask("MULTI") == OK
    other.ask("DISCARD")
    assert running.reply() == 7
    assert other.ask("SET", "k", "v") == OK


def test_a_reply_of_the_same_turn_does_not_wait_for_the_script() -> None:
    with server_process("--busy-reply-threshold", str(THRESHOLD_MS)) as server:
        first, second = server.connect(), server.connect()
        # While the process sleeps both commands arrive, and are then run in one turn.
        sleeper = server.connect()
        sleeper.ask("SET", "k", "v")
        server.pause()
        first.send(b"INCR n\r\n")
        second.send(encode_command([b"EVAL", b"while true do end", b"0"]))
        server.resume()
        assert first.read() == 1
        assert sleeper.ask("SCRIPT", "KILL") == OK
        assert isinstance(second.read(), ErrorReply)


def test_a_write_acknowledged_during_a_busy_script_is_in_the_aof() -> None:
    words = ("--busy-reply-threshold", str(THRESHOLD_MS), "--appendonly", "yes", "--appendfsync", "always")
    with server_process(*words) as server:
        first, second, killer = server.connect(), server.connect(), server.connect()
        killer.ask("SET", "k", "v")
        server.pause()  # so that both are run in one turn
        first.send(b"INCR counted\r\n")
        second.send(encode_command([b"EVAL", b"while true do end", b"0"]))
        server.resume()
        assert first.read() == 1
        written = b"".join(
            path.read_bytes() for path in Path(server.directory).glob("appendonlydir/*.incr.aof")
        )
        assert b"counted" in written
        assert killer.ask("SCRIPT", "KILL") == OK
        assert isinstance(second.read(), ErrorReply)


OF_FIRST_NODE = "{06S}"  # slot 0


def ask_health(port: int, path: str) -> tuple[int, bytes]:
    """Send one probe to the health port. Return the status and the body."""
    with closing(HTTPConnection("127.0.0.1", port, timeout=PROCESS_TIMEOUT_S)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read()


def test_the_health_port_answers_before_other_clients_are_served() -> None:
    health_port = free_port()
    with server_process(
        "--busy-reply-threshold", str(NEVER_MS), "--metrics-port", str(health_port)
    ) as server:
        other = server.connect()
        with closing(start_endless_script(server)):
            other.send(b"PING\r\n")
            for _ in range(3):
                assert ask_health(health_port, "/livez") == (200, b"ok\n")
                assert ask_health(health_port, "/readyz") == (200, b"ok\n")
                status, metrics = ask_health(health_port, "/metrics")
                assert status == 200 and b"redis_up 1" in metrics
            assert select.select([other.socket], [], [], 0)[0] == []


def test_the_health_port_answers_while_clients_get_busy_errors_and_afterwards() -> None:
    health_port = free_port()
    words = ("--busy-reply-threshold", str(THRESHOLD_MS), "--metrics-port", str(health_port))
    with server_process(*words) as server:
        other, caller = server.connect(), start_endless_script(server)
        assert other.ask("GET", "k") == BUSY_SCRIPT
        assert ask_health(health_port, "/livez")[0] == 200
        assert other.ask("SCRIPT", "KILL") == OK
        assert isinstance(caller.read(), ErrorReply)
        assert ask_health(health_port, "/livez")[0] == 200


@contextmanager
def two_masters(threshold_ms: int) -> Iterator[Nodes]:
    """Run a cluster in which every PONG that node 1 receives comes from node 0."""
    with ExitStack() as stack:
        nodes = Nodes(stack, "--busy-reply-threshold", str(threshold_ms))
        nodes.start("ours", "ours")
        nodes.meet(2)
        # A link that is still being opened would wait for the end of the script.
        until(
            lambda: all(len(nodes.ask(at, "CLUSTER", "LINKS")) == 2 for at in (0, 1)), "both links are open"
        )
        yield nodes


def test_a_busy_master_answers_the_cluster_bus_before_it_serves_other_clients() -> None:
    with two_masters(NEVER_MS) as nodes, closing(start_endless_script(nodes.all[0])):
        nodes.wait_for_pongs(1, 2)
        assert b"fail" not in nodes.ask(1, "CLUSTER", "NODES")


def test_a_busy_master_postpones_other_bus_messages_and_serves_again_after_its_node_timeout() -> None:
    with two_masters(THRESHOLD_MS) as nodes:
        listener, killer = nodes.all[0].connect(), nodes.all[0].connect()
        listener.ask("SUBSCRIBE", "news")
        assert killer.ask("CONFIG", "SET", "cluster-node-timeout", 1000) == OK
        caller = start_endless_script(nodes.all[0])
        for number in range(5):
            nodes.ask(1, "PUBLISH", "news", number)
        # The PINGs follow the messages on the same link, so the busy node has read the messages.
        nodes.wait_for_pongs(1, 3)
        assert b"fail" not in nodes.ask(1, "CLUSTER", "NODES")
        assert killer.ask("SCRIPT", "KILL") == OK
        assert isinstance(caller.read(), ErrorReply)
        assert [listener.read()[2] for _ in range(5)] == [b"0", b"1", b"2", b"3", b"4"]
        until(lambda: killer.ask("SET", OF_FIRST_NODE, "v") == OK, "the master accepts writes")
