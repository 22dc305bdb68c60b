"""Directives whose only effect is small: each shows it here."""

from __future__ import annotations

import signal
from pathlib import Path

import pytest

from redoubt.resp.replies import OK
from testbed.processes import server_process, until
from tests.redoubt.harness import Harness
from tests.redoubt.replication.network import Network, replication_of


def test_info_shows_the_percentiles_that_are_asked_for_or_none() -> None:
    client = Harness("--latency-tracking-info-percentiles", "50", "99.99").connect()
    client.ask("KEYS", "*")  # always timed
    shown = client.info("latencystats")["latency_percentiles_usec_keys"].split(",")
    assert [each.partition("=")[0] for each in shown] == ["p50", "p99.99"]
    client.ask("CONFIG", "SET", "latency-tracking", "no")
    assert client.info("latencystats") == {}


def test_info_and_hello_name_the_zone() -> None:
    client = Harness("--availability-zone", "eu-1a").connect()
    assert client.info("server")["availability_zone"] == "eu-1a"
    assert client.ask("HELLO")[-2:] == [b"availability_zone", b"eu-1a"]
    client.ask("CONFIG", "SET", "availability-zone", "")
    assert client.ask("HELLO")[-2] == b"modules"


@pytest.mark.parametrize(
    ("directive", "call"),
    [("lazyfree-lazy-user-flush", ["FLUSHALL"]), ("lazyfree-lazy-user-del", ["DEL", "s"])],
)
def test_lazyfree_directives_enable_lazy_freeing(directive: str, call: list[str]) -> None:
    client = Harness().connect()
    for value, waiting in (("no", "0"), ("yes", "1")):
        client.ask("CONFIG", "SET", directive, value)
        client.ask("SADD", "s", *[f"member:{number}" for number in range(1000)])
        client.ask(*call)
        assert client.info("memory")["lazyfree_pending_objects"] == waiting


def test_enough_waiting_replicas_get_their_copy_at_once() -> None:
    network = Network()
    words = ("--repl-diskless-sync-delay", "60", "--repl-diskless-sync-max-replicas", "2")
    network.add(1, *words)
    first, second = network.add(2), network.add(3)
    first.connect().ask("REPLICAOF", "127.0.0.1", 1)
    network.run(2000)
    assert not replication_of(first).link_is_up
    second.connect().ask("REPLICAOF", "127.0.0.1", 1)
    network.run(2000)
    assert replication_of(first).link_is_up and replication_of(second).link_is_up


@pytest.mark.process
def test_a_secret_file_with_a_relative_name_is_read_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("password").write_text("one")
    with server_process("--requirepass-file", "password") as server:
        client = server.connect()
        assert client.ask("AUTH", "one") == OK
        Path("password").write_text("two")
        server.process.send_signal(signal.SIGHUP)
        until(lambda: client.ask("AUTH", "two") == OK, "the new password holds")
