"""Two sites of real servers, linked with TLS, compression and a restricted user."""

from __future__ import annotations

import socket
import ssl
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from redis.sentinel import Sentinel

from redoubt.backup.create.snapshots import start_snapshots
from redoubt.resp.replies import OK, ErrorReply
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.errors import TransferError
from testbed.ports import free_port
from testbed.process_cluster import CLUSTER, HOST, ask
from testbed.processes import ServerProcess, server_process, until
from tests.redoubt.authority import Authority
from tests.redoubt.value_types import tape
from tests.redoubt.value_types.samples import SAMPLES, on_key

pytestmark = pytest.mark.process

LINK_USER = ("ACL", "SETUSER", "site", "on", ">secret", "+replconf", "+psync", "+redoubt|site-hello")
LIBRARY = """#!lua name=library
redis.register_function{function_name='one', callback=function() return 1 end, flags={'no-writes'}}"""
VALUES = [one for one in SAMPLES if one.type != tape.NAME and not one.directives]


@pytest.fixture
def sites(tmp_path):
    """Yield the masters of the sites eu and us. Each site has a CA of its own, and requires certificates."""
    ports = {"eu": free_port(), "us": free_port()}
    authorities = {name: Authority(tmp_path, f"{name}-ca") for name in ports}
    with ExitStack() as stack:
        servers = []
        for name, other in (("eu", "us"), ("us", "eu")):
            authorities[name].sign(name)
            server = stack.enter_context(
                server_process(
                    *CLUSTER,
                    *authorities[name].directives(name),
                    *(
                        "--tls-port",
                        str(ports[name]),
                        "--tls-auth-clients",
                        "yes",
                        "--enable-debug-command",
                        "yes",
                    ),
                    *("--site-name", name, "--site-primary", "eu", "--site-compression", "yes"),
                    *("--site-members", f"{other}={HOST}:{ports[other]}", "--site-user", "site"),
                    *("--site-password", "wrong"),
                    *("--metrics-port", str(free_port()), "--sentinel-port", str(free_port())),
                    *("--cluster-announce-ip", HOST),
                    *("--site-ca-cert-file", authorities[other].path(f"{other}-ca.crt")),
                )
            )
            assert ask(server, *LINK_USER) == ask(server, "CLUSTER", "ADDSLOTSRANGE", 0, 16383) == OK
            until(lambda: b"cluster_state:ok" in ask(server, "CLUSTER", "INFO"), "the slots")  # noqa: B023
            servers.append(server)
        until(lambda: status(servers[0])["site_has_data"] == "1", "a primary")
        yield servers


def status(server: ServerProcess) -> dict[str, str]:
    lines = ask(server, "INFO", "replication").decode().splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)


def write(server: ServerProcess, prefix: str) -> None:
    """Create and change a value of every type and encoding."""
    with closing(server.connect()) as connection:
        for sample in VALUES:
            for words in [*sample.create, sample.change]:
                call = [
                    one if isinstance(one, bytes) else str(one)
                    for one in on_key(f"{prefix}{sample.name}", words)
                ]
                assert not isinstance(connection.ask(*call), ErrorReply), call[:2]


def wait_equal(one: ServerProcess, other: ServerProcess) -> None:
    until(lambda: status(other)["site_link"] == "up", "the link")
    until(lambda: ask(one, "DEBUG", "DIGEST") == ask(other, "DEBUG", "DIGEST"), "equal data")


def test_every_value_function_and_index_survives_a_sync_a_switchover_and_a_failback(sites):
    eu, us = sites
    write(eu, "snapshot:")
    for server in sites:
        assert ask(server, "CONFIG", "SET", "site-password", "secret") == OK
    wait_equal(eu, us)
    assert ask(eu, "FUNCTION", "LOAD", LIBRARY) == b"library"
    assert ask(eu, "FT.CREATE", "notes", "PREFIX", 1, "note:", "SCHEMA", "text", "TEXT") == OK
    assert ask(eu, "HSET", "note:1", "text", "standby region") == 1
    write(eu, "stream:")
    wait_equal(eu, us)
    assert ask(us, "FCALL_RO", "one", 0) == 1
    until(lambda: ask(us, "FT.SEARCH", "notes", "region", "NOCONTENT") == [1, b"note:1"], "the index")
    for refused in (("FT.DROPINDEX", "notes"), ("FUNCTION", "FLUSH"), ("EVAL", "redis.call('FLUSHALL')", 0)):
        assert b"READONLY" in ask(us, *refused).text
    for name, primary, standby in (("us", us, eu), ("eu", eu, us)):
        for server in sites:
            assert ask(server, "CONFIG", "SET", "site-primary", name) == OK
        until(lambda: status(primary)["site_role"] == "primary", "the switchover")  # noqa: B023
        write(primary, f"{name}:")
        wait_equal(primary, standby)
    assert [status(one)["site_full_syncs"] for one in sites] == ["0", "1"], eu.log() + us.log()
    # On a busy machine, DEBUG DIGEST can block the primary until the standby drops the link and reconnects.
    until(lambda: b"user=site" in ask(eu, "CLIENT", "LIST", "TYPE", "replica"), "the link of user site")


def port_of(server: ServerProcess, name: str) -> int:
    return int(ask(server, "CONFIG", "GET", f"{name}-port")[1])


def health(server: ServerProcess) -> int:
    with closing(HTTPConnection(HOST, port_of(server, "metrics"))) as connection:
        connection.request("GET", "/primary-site")
        return connection.getresponse().status


def test_the_health_endpoint_and_a_sentinel_client_follow_the_primary_site(sites):
    eu, us = sites
    for server in sites:
        assert ask(server, "CONFIG", "SET", "site-password", "secret") == OK
    sentinel = Sentinel([(HOST, port_of(one, "sentinel")) for one in (us, eu)])
    with sentinel.master_for("mymaster") as client:
        for count, (name, primary, standby) in enumerate((("eu", eu, us), ("us", us, eu), ("eu", eu, us))):
            for server in sites:
                assert ask(server, "CONFIG", "SET", "site-primary", name) == OK
            until(lambda: health(primary) == 200, "the switchover")  # noqa: B023
            wait_equal(primary, standby)
            assert health(standby) == 503
            assert client.incr("writes") == count + 1
    for one in sentinel.sentinels:
        one.close()


def test_a_wrong_password_or_ca_is_named_in_the_status(sites):
    _, us = sites
    until(lambda: "WRONGPASS" in status(us)["site_problem_message"], "the refusal")
    assert b"site-ca-cert-file" in ask(us, "CONFIG", "SET", "site-ca-cert-file", "/missing").text
    own_ca = ask(us, "CONFIG", "GET", "tls-ca-cert-file")[1]
    assert ask(us, "CONFIG", "SET", "site-ca-cert-file", own_ca) == OK
    until(lambda: "TLS" in status(us)["site_problem_message"], "the failed handshake")
    assert b"no PEM certificate" in ask(us, "CONFIG", "SET", "site-ca-cert", "caf\u00e9").text
    other_ca = Path(own_ca.decode()).with_name("eu-ca.crt").read_bytes()
    assert ask(us, "CONFIG", "SET", "site-ca-cert-file", "", "site-ca-cert", other_ca) == OK
    until(lambda: "WRONGPASS" in status(us)["site_problem_message"], "the handshake with the CA as text")


def test_only_the_own_ca_of_a_site_can_name_a_user(sites):
    eu, us = sites
    assert ask(eu, "CONFIG", "SET", "tls-auth-clients-user", "CN") == OK
    for holder, name, user in ((eu, "eu", b"eu"), (us, "us", b"default")):
        assert ask(eu, "ACL", "SETUSER", name, "on", "+@all") == OK
        context = ssl.create_default_context(cafile=ask(eu, "CONFIG", "GET", "tls-ca-cert-file")[1])
        context.check_hostname = False
        context.load_cert_chain(
            *(ask(holder, "CONFIG", "GET", f"tls-{one}-file")[1] for one in ("cert", "key"))
        )
        port = int(ask(eu, "CONFIG", "GET", "tls-port")[1])
        with context.wrap_socket(socket.create_connection((HOST, port), 30)) as link:
            link.sendall(b"ACL WHOAMI\r\n")
            assert link.recv(100).split()[1] == user


def test_a_snapshot_of_a_standby_has_the_time_of_the_primarys_last_heartbeat(sites):
    eu, us = sites
    address = f"{HOST}:{us.port}"
    with pytest.raises(TransferError, match="age of its data"):
        start_snapshots(ConnectionOptions(), address)
    assert ask(us, "CONFIG", "SET", "site-password", "secret", "repl-diskless-sync-delay", 0) == OK
    until(lambda: status(us)["site_complete_until_ms"] != "0", "a heartbeat")
    assert ask(eu, "ACL", "DELUSER", "site") == 1
    until(lambda: status(us)["site_link"] == "down", "the outage")
    [snapshot] = start_snapshots(ConnectionOptions(), address)
    snapshot.close()
    assert snapshot.taken_at_ms == int(status(us)["site_complete_until_ms"])
