"""The limits and metrics of ACL users, and fair sharing of time between clients."""

from __future__ import annotations

import socket
from random import Random

import pytest

from redoubt.clients.user_limits import HUNG_UP_MAX
from redoubt.config import file
from redoubt.config.config import Config
from redoubt.config.rewrite import rewrite_config
from redoubt.data.work import Work
from redoubt.dispatch.admission import HUNG_UP
from redoubt.node import Node
from redoubt.reports import metrics
from redoubt.resp.replies import NO_REPLY, OK, PONG, ErrorReply, Reply, encode_command
from redoubt.search.loader import service_of
from redoubt.statistics.accounts import ACCOUNTS_MAX
from testbed.processes import server_process, until
from tests.redoubt.harness import Client, Harness
from tests.test_tidy import ROOT

PING = encode_command([b"PING"])
SLOW = encode_command([b"LRANGE", b"missing", b"0", b"-1"])  # takes a millisecond on a `Server`
TOO_MANY = ErrorReply(b"ERR max number of clients reached for this user")


class Server(Harness):
    """A server with the users `shop` and `web`, on which only a lookup of a missing key takes time."""

    def __init__(self, limits: str = "", *words: str) -> None:
        super().__init__(*words)
        statistics = self.node.state.statistics
        self.node.dispatcher.clock_us = lambda: 1 + 1000 * statistics.keyspace_misses
        self.node.connections.queue.clock_us = lambda: 1
        self.admin = self.connect()
        for name in ("shop", "web"):
            self.admin.ask("ACL", "SETUSER", name, "on", ">secret", "~*", "&*", "+@all", "-flushall")
        assert self.admin.ask("CONFIG", "SET", "user-limits", limits) == OK

    def log_in(self, name: str = "shop") -> Client:
        client = self.connect()
        assert client.ask("AUTH", name, "secret") == OK
        return client

    def iterate(self) -> None:
        """End one event-loop iteration."""
        self.node.take_effects()
        for lane in self.node.state.dirty_lanes:
            while lane:
                self.flush(lane.pop())

    def metric(self, name: str, user: str = "shop") -> float:
        lines = "".join(metrics.render(self.node.state, {f"redoubt_user_{name}"})).splitlines()
        (line,) = [line for line in lines if f'user="{user}"' in line]
        return float(line.rpartition(" ")[2])


@pytest.mark.parametrize("connections", [1, 5])
@pytest.mark.parametrize(
    "limit, command, per_second",
    [
        ("commands=200", PING, 200),
        ("cpu=100m", SLOW, 100),
        ("bandwidth=1000k", encode_command([b"GET", b"large"]), 100),
        ("bandwidth=1000k", encode_command([b"SET", b"large", b"x" * 10_000]), 100),
    ],
    ids=["commands", "cpu", "replies", "requests"],
)
def test_a_flood_gets_one_burst_and_then_its_rate(limit, command, per_second, connections):
    server = Server(f"shop {limit}")
    server.admin.ask("SET", "large", b"x" * 10_000)
    clients, light = [server.log_in() for _ in range(connections)], server.log_in("web")
    done = []
    for _ in range(3000):
        for client in clients:
            while not client.link.is_paused:
                client.send(command * 4)
        done.append([client.session.commands_processed - 1 for client in clients])
        server.advance(1)
    assert light.ask("PING") == PONG
    assert sum(done[0]) == pytest.approx(per_second, rel=0.05)
    for before, after in zip(done[999], done[2999], strict=True):
        assert after - before == pytest.approx(2 * per_second / connections, rel=0.11)
    assert not any(isinstance(reply, ErrorReply) for client in clients for reply in client.replies())
    assert server.metric("throttled_seconds_total") == pytest.approx(3, rel=0.05)
    assert server.metric("throttled_seconds_total", "web") == 0


def test_a_delayed_pipeline_keeps_its_order_and_outlasts_the_idle_timeout():
    server = Server("shop commands=1", "--timeout", "1")
    client = server.connect()
    assert client.pipeline("AUTH shop secret", *["INCR n"] * 6) == [OK, 1]
    server.advance(5000)
    assert client.replies() == [2, 3, 4, 5, 6]


def test_transactions_and_scripts_run_without_a_delay_and_are_paid_for_afterwards():
    server = Server("shop commands=2")
    client = server.log_in()
    assert client.ask("MULTI") == OK
    assert client.pipeline(*["INCR n"] * 10, "EXEC", "PING")[-1] == list(range(1, 11))
    server.advance(4900)
    assert client.replies() == []
    server.advance(200)
    assert client.replies() == [PONG]
    server.advance(1000)
    assert client.ask("EVAL", "for i = 1, 9 do redis.call('incr', 'n') end return 1", 0) == 1


def test_removing_a_limit_releases_the_waiting_commands():
    server = Server("shop commands=1")
    client = server.log_in()
    assert client.pipeline(*["PING"] * 50) == [PONG]
    server.admin.ask("CONFIG", "SET", "user-limits", "")
    server.advance(1)
    assert client.replies() == [PONG] * 49


def test_a_waiting_client_can_be_killed():
    server = Server("shop commands=1")
    first, second = server.log_in(), server.log_in()
    first.pipeline("PING", "INCR n")
    second.pipeline("PING")
    server.admin.ask("CLIENT", "KILL", "ID", first.session.session_id)
    server.advance(10)
    assert (second.replies(), server.admin.ask("GET", "n")) == ([PONG], None)


def test_messages_to_a_subscriber_are_counted_but_delay_nothing():
    server = Server("shop bandwidth=1000")
    subscriber, client = server.log_in(), server.log_in()
    subscriber.ask("SUBSCRIBE", "news")
    subscriber.link.net_output_bytes += 1_000_000
    assert server.metric("output_bytes_total") >= 1_000_000
    assert client.ask("PING") == PONG


def test_the_connection_limit_refuses_every_kind_of_login():
    server = Server("shop connections=2")
    first, _ = server.log_in(), server.log_in()
    assert first.ask("AUTH", "shop", "secret") == OK
    for login in ("AUTH shop secret", "HELLO 3 AUTH shop secret"):
        refused = server.connect()
        assert refused.pipeline(login, "SET k v") == [TOO_MANY] and refused.is_closed
    refused = server.connect()
    server.node.certificate_verified(refused.link, [b"shop"], [])
    server.turn()
    assert refused.replies() == [TOO_MANY] and refused.is_closed
    assert (server.metric("connections"), server.metric("rejected_connections_total")) == (2, 3)
    first.close()
    server.log_in().ask("RESET")
    server.log_in()
    assert server.admin.ask("GET", "k") is None


def test_the_connection_limit_applies_to_default_without_a_password():
    server = Server("default connections=1")
    refused, silent = server.connect(), server.connect()
    assert refused.pipeline("SET k v") == [TOO_MANY] and refused.is_closed
    server.advance(3000)
    assert silent.replies() == [TOO_MANY] and silent.is_closed
    assert server.metric("connections", "default") == 1
    assert server.metric("rejected_connections_total", "default") == 2
    first, second = server.connect(), server.connect()
    server.admin.close()
    assert (first.ask("PING"), second.ask("PING")) == (PONG, TOO_MANY)


@pytest.mark.parametrize("rule", ["+@all", "-@all"])
def test_the_connection_limit_of_default_admits_the_control_plane(rule):
    server = Server("default connections=1")
    server.admin.ask("ACL", "SETUSER", "default", rule)
    assert server.connect().pipeline("REDOUBT RESERVE", "AUTH web secret", "DBSIZE") == [OK, OK, 0]


def test_a_disconnected_client_runs_all_but_its_blocking_commands():
    server = Server("shop commands=10")
    server.admin.pipeline("RPUSH l a b", "ZADD z 1 a", "XGROUP CREATE s g 0 MKSTREAM", "XADD s 1 f v")
    client, read = server.log_in(), "XREADGROUP GROUP g c {} STREAMS s >"
    blocking = ["BLPOP l 0", "BLMOVE l m LEFT LEFT 0", "BZMPOP 0 1 z MIN", read.format("BLOCK 0")]
    client.pipeline(*["PING"] * 10, *blocking, read.format(""), "MULTI", "BLPOP l 0", "EXEC", "ZCARD z")
    server.node.hung_up(client.link)
    server.advance(2000)
    replies = client.replies()
    assert replies[:5] == [*[HUNG_UP] * 4, [[b"s", [[b"1-0", [b"f", b"v"]]]]]]
    assert replies[-2:] == [[[b"l", b"a"]], 1]


def test_a_bounded_number_of_closed_connections_does_not_count():
    server = Server("shop commands=1,connections=1")
    server.log_in().pipeline("PING", "QUIT")
    server.advance(1000)
    for _ in range(HUNG_UP_MAX + 1):
        client = server.log_in()
        assert client.pipeline("INCR n") == []
        server.node.hung_up(client.link)
    assert server.connect().ask("AUTH", "shop", "secret") == TOO_MANY
    server.admin.ask("CLIENT", "KILL", "USER", "shop")
    assert server.metric("connections") == 0


@pytest.mark.process
def test_a_server_notices_that_a_delayed_client_has_closed_its_connection():
    with server_process("--user-limits", "shop", "commands=1,connections=1") as process:
        admin, worker = process.connect(), process.connect()
        admin.ask("ACL", "SETUSER", "shop", "on", "nopass", "~*", "+@all")
        assert worker.ask("AUTH", "shop", "any") == OK
        worker.send(b"MULTI\r\n" + PING * 60 + b"EXEC\r\nBLPOP jobs 0\r\nINCR n\r\n")
        assert [worker.read() for _ in range(62)][-1] == [PONG] * 60
        worker.socket.shutdown(socket.SHUT_WR)
        until(lambda: process.connect().ask("AUTH", "shop", "any") == OK)
        admin.ask("RPUSH", "jobs", "job")
        admin.ask("CONFIG", "SET", "user-limits", "")
        assert [worker.read(), worker.read(), worker.read_to_end()] == [HUNG_UP, 1, b""]
        assert admin.ask("LLEN", "jobs") == 1


def test_the_lines_of_one_user_add_up():
    config = Config(lambda path: "user-limits a commands=9,cpu=1m\nuser-limits a connections=2,cpu=0")
    file.load(config, ["redis.conf"])
    assert config.show("user-limits") == "a connections=2,commands=9"


def test_a_cheap_command_waits_for_one_heavy_batch_however_many_clients_flood():
    server = Server()
    heavy = [*(server.log_in() for _ in range(9)), server.log_in("web")]
    light, statistics = server.connect(), server.node.state.statistics
    for client in heavy:
        server.node.received(client.link, SLOW * 100, server.now_ms)
    server.iterate()
    for _ in range(100):
        before = statistics.keyspace_misses
        server.node.received(light.link, PING, server.now_ms)
        server.iterate()
        assert light.replies() == [PONG] and statistics.keyspace_misses - before <= 1
    done = [len(client.replies()) - 1 for client in heavy]
    assert min(done) > 0 and sum(done) >= 45, "cheap clients must not starve the heavy clients"
    assert done[-1] >= sum(done) / 3, "more connections give a user no more time"
    server.turn()
    assert statistics.keyspace_misses == 1000


def test_a_search_query_is_charged_for_its_later_time_slices():
    server = Server("shop cpu=10m")
    client, state = server.log_in(), server.node.state
    service = service_of(state)
    service.scheduler.clock_us = server.node.dispatcher.clock_us

    def work() -> Work[Reply]:
        for _ in range(31):
            state.statistics.keyspace_misses += 1
            yield
        return OK

    assert service.respond(client.session, work()) is NO_REPLY
    server.advance(100)
    assert client.replies() == [OK]
    assert server.metric("cpu_seconds_total") == pytest.approx(0.030)
    assert client.pipeline("PING") == []
    server.advance(2000)
    assert client.replies() == [PONG]


def test_the_metrics_count_the_work_of_each_user():
    server = Server()
    client = server.log_in()
    sent = SLOW * 2 + encode_command([b"FLUSHALL"]) + encode_command([b"NOSUCH"])
    client.send(sent)
    client.close()
    expected = {"commands": 4, "cpu_seconds": 0.002, "errors": 2, "denials": 1, "input_bytes": len(sent)}
    assert {name: server.metric(f"{name}_total") for name in expected} == expected
    assert server.metric("connections") == 0
    server.admin.ask("CONFIG", "RESETSTAT")
    assert server.metric("commands_total") == 0


def test_the_number_of_series_is_bounded_and_a_limited_user_has_its_own():
    server = Server()
    client, accounts = server.connect(), server.node.state.accounts
    for number in range(ACCOUNTS_MAX + 10):
        server.admin.ask("ACL", "SETUSER", f"u{number}", "on", "nopass", "+@all")
        client.ask("AUTH", f"u{number}", "any")
    assert len(accounts.by_name) == ACCOUNTS_MAX and server.metric("connections", "other users") == 1
    server.admin.ask("CONFIG", "SET", "user-limits", f"u{number} cpu=250m")
    assert (server.metric("connections", f"u{number}"), server.metric("limit", f"u{number}")) == (1, 0.25)
    server.admin.ask("ACL", "DELUSER", *[f"u{one}" for one in range(number)])
    assert server.metric("connections", "other users") == 0 and len(accounts.by_name) == 2


def test_limits_survive_a_restart_and_stay_out_of_the_acl():
    server = Server('shop bandwidth=1kb,connections=3,commands=0 a"\\b cpu=250m')
    assert not any(b"=" in line for line in server.admin.ask("ACL", "LIST"))
    text = rewrite_config("", server.node.state.config, ("", 0)) + "user-limits web commands=5\n"
    config = Config(lambda path: text)
    file.load(config, ["redis.conf"])
    assert config.show("user-limits") == 'shop connections=3,bandwidth=1024 a"\\b cpu=250m web commands=5'


@pytest.mark.parametrize(
    "value",
    ["shop", "a cpu=1", "a cpu=", "a commands=-1", "a memory=1", "a cpu=1m,cpu=2m", "a cpu=1m a cpu=2m"],
)
def test_a_malformed_limit_changes_nothing(value):
    server = Server("shop commands=5")
    assert isinstance(server.admin.ask("CONFIG", "SET", "user-limits", value), ErrorReply)
    assert server.admin.ask("CONFIG", "GET", "user-limits") == [b"user-limits", b"shop commands=5"]


def test_a_server_starts_with_the_example_of_the_guide():
    example = (ROOT / "docs/standalone/single-server.md").read_text().split("```text\nuser shop")[1]
    config = Config(lambda path: "user shop" + example.partition("```")[0])
    file.load(config, ["redis.conf"])
    account = Node(config, Random(1), 0).state.accounts.by_name[b"shop"]
    assert account.limits == {"connections": 200, "commands": 20000, "cpu": 250, "bandwidth": 50 << 20}
    server = Server()
    server.admin.ask("ACL", "SETUSER", "shop", "reset", *config.users[0][1:])
    for command in ("FUNCTION FLUSH", "SCRIPT FLUSH", "MEMORY PURGE"):
        assert b"no permissions" in server.admin.ask("ACL", "DRYRUN", "shop", *command.split())


def test_the_rate_limit_of_default_does_not_delay_the_handshake_of_a_server():
    harness = Harness("--user-limits", "default", "commands=10")
    assert len(harness.connect().pipeline(*["GET k"] * 100)) < 100
    assert len(harness.connect().pipeline("REDOUBT RESERVE", "PING")) == 2
    assert harness.connect().pipeline("GET k") == []
