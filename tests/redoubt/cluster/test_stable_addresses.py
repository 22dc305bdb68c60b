"""`stable-addresses` and `redirect-port`: applications learn only addresses that outlive a node."""

from __future__ import annotations

import pytest

from redoubt.cluster.commands.inspection import FORMING_MS_MAX
from redoubt.cluster.redirect_port import REDIRECTS_MS
from redoubt.interfaces import LISTEN_EXTERNAL, LISTEN_REDIRECT
from redoubt.resp.replies import OK, ErrorReply
from tests.redoubt.cluster.peers import Stage
from tests.redoubt.cluster.test_external_clients import TOLD, addresses
from tests.redoubt.cluster.test_routing import COPY, HALF, ME, OTHER
from tests.redoubt.harness import Client

MASTERS = f"{ME}=10.96.0.1,one.svc {OTHER}=fd00::2,two.svc"
ALL = f"{MASTERS} {COPY}=10.96.0.3"


def advertising(entries: str) -> tuple[Stage, Client]:
    stage = Stage(HALF)
    stage.talk(300)
    client = stage.connect()
    assert client.ask("CONFIG", "SET", "stable-addresses", entries) == OK
    return stage, client


def slot_maps(client: Client) -> str:
    return str([client.ask("CLUSTER", one) for one in ("SLOTS", "SHARDS", "NODES")])


def test_no_reply_shows_an_application_the_address_of_a_pod() -> None:
    _, client = advertising(ALL)
    assert client.ask("GET", "foo") == ErrorReply(b"MOVED 12182 fd00::2:6379")
    assert addresses(client)[COPY] == (b"10.96.0.3", 6379)
    assert "10.0.0." not in slot_maps(client)


def test_tls_clients_receive_names() -> None:
    _, client = advertising(MASTERS)
    client.session.is_encrypted = True
    assert {host for host, _ in addresses(client).values()} == {b"one.svc", b"two.svc"}
    assert "10.96." not in slot_maps(client)


def test_the_operator_and_external_clients_keep_their_addresses() -> None:
    stage, operator = advertising(MASTERS)
    operator.ask("REDOUBT", "STATUS")
    assert addresses(operator)[COPY] == (b"10.0.0.3", 6379) and "10.96." not in slot_maps(operator)
    operator.ask("CONFIG", "SET", "external-addresses", TOLD)
    assert addresses(stage.connect(kind=LISTEN_EXTERNAL))[ME] == (b"one.example.com", 30001)


def test_an_unlisted_master_keeps_its_own_address_and_an_unlisted_replica_is_hidden() -> None:
    _, client = advertising(f"{ME}=10.96.0.1")
    assert client.ask("GET", "foo") == ErrorReply(b"MOVED 12182 10.0.0.2:6379")
    assert COPY not in slot_maps(client)


def test_a_new_node_gives_applications_no_incomplete_slot_map() -> None:
    stage, client = advertising(ALL)
    assert client.ask("CLUSTER", "DELSLOTS", 0) == OK
    assert slot_maps(client).count("CLUSTERDOWN") == 2
    stage.node.state.start_ms -= FORMING_MS_MAX
    assert set(addresses(client)) == {ME, OTHER, COPY}


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_a_stable_address_keeps_its_port_after_the_address_of_its_pod_is_dropped(is_encrypted: bool) -> None:
    stage, client = advertising(f"{MASTERS} {COPY}=10.96.0.3,three.svc")
    client.session.is_encrypted = is_encrypted
    before = addresses(client)
    stage.cluster.membership.keep_addresses(set(), stage.now_ms)
    assert addresses(client) == before and len(before) == 3
    assert str(client.ask("CLUSTER", "SHARDS")).count("b'port', 6379") == 3
    assert client.ask("CLUSTER", "NODES").count(b":6379@") == 3


def test_a_new_node_gives_applications_no_slot_map_with_a_master_that_has_no_address() -> None:
    stage, client = advertising(f"{ME}=10.96.0.1")
    assert set(addresses(client)) == {ME, OTHER}
    stage.cluster.membership.keep_addresses(set(), stage.now_ms)
    assert slot_maps(client).count("CLUSTERDOWN") == 2
    stage.node.state.start_ms -= FORMING_MS_MAX
    assert addresses(client)[ME] == (b"10.96.0.1", 6379)


def test_the_redirect_port_redirects_even_the_slots_of_its_node() -> None:
    stage, client = advertising(ALL)
    stale = stage.connect(kind=LISTEN_REDIRECT)
    moved = ErrorReply(b"MOVED 5061 10.96.0.1:6379")
    assert stale.pipeline("SET bar 1", "MULTI", "SET bar 1", "EXEC")[:3] == [moved, OK, moved]
    assert client.ask("EXISTS", "bar") == 0
    assert addresses(stale) == addresses(client)
    stage.talk(REDIRECTS_MS)
    assert stale.ask("GET", "bar") == moved
    assert stale.session.is_closed, "the client may be going in circles"


def test_only_a_new_address_closes_the_clients_of_the_redirect_port() -> None:
    stage, client = advertising(ALL)
    stale = stage.connect(kind=LISTEN_REDIRECT)
    client.ask("CONFIG", "SET", "stable-addresses", MASTERS)
    assert not stale.session.is_closed
    client.ask("CONFIG", "SET", "stable-addresses", ALL)
    assert stale.session.is_closed and not client.session.is_closed


@pytest.mark.parametrize("wrong", ["host", "abc=host", f"{ME}=", f"{ME}=a,", f"{ME}=a,b,c", f"{ME}=a:6379"])
def test_a_malformed_entry_is_refused(wrong: str) -> None:
    _, client = advertising(ALL)
    refusal = client.ask("CONFIG", "SET", "stable-addresses", wrong)
    assert isinstance(refusal, ErrorReply) and b"expected NODE-ID=HOST[,TLS-HOST]" in refusal.text
    assert client.ask("CONFIG", "GET", "stable-addresses") == [b"stable-addresses", ALL.encode()]


def lingering(library: str = "rueidis") -> tuple[Stage, Client]:
    """Return an exiting node without slots, and a client that has just sent a command."""
    stage, client = advertising(ALL)
    assert client.ask("CLUSTER", "DELSLOTSRANGE", 0, 8191) == OK
    assert client.ask("CLIENT", "SETINFO", "LIB-NAME", library) == OK
    assert stage.node.begin_shutdown(False, False, False, stage.now_ms)
    return stage, client


@pytest.mark.parametrize("idle_ms", [1000, 2000])
def test_an_exiting_node_closes_rueidis_at_its_keepalive(idle_ms: int) -> None:
    stage, client = lingering()
    stage.talk(idle_ms)
    assert not client.session.is_closed
    assert client.pipeline("PING") == []
    assert client.session.is_closed


@pytest.mark.parametrize(
    ("library", "idle_ms", "commands"),
    [
        ("node-redis", 1000, ["PING"]),
        ("rueidis", 500, ["PING"]),
        ("rueidis", 1000, ["PING hello"]),
        ("rueidis", 1000, ["PING", "SET foo 1"]),
        ("rueidis", 1000, ["MULTI", "PING", "EXEC"]),
        ("rueidis", 1000, ["HELLO 3", "SUBSCRIBE news", "PING"]),
    ],
)
def test_an_exiting_node_answers_the_application(library: str, idle_ms: int, commands: list[str]) -> None:
    stage, client = lingering(library)
    stage.talk(idle_ms)
    assert len(client.pipeline(*commands)) == len(commands)
    assert not client.session.is_closed


def test_an_exiting_node_lingers_while_its_links_reconnect() -> None:
    stage, _ = lingering()
    for peer in stage.peers.values():
        peer.die()
    cluster, deadline_ms = stage.cluster_of(), stage.now_ms + 10_000
    assert cluster.leave(stage.now_ms, deadline_ms)
    for _ in range(10):
        stage.advance(100)
        stage.exchange()
    assert not cluster.leave(stage.now_ms, deadline_ms), "all peers have refused a new connection"
