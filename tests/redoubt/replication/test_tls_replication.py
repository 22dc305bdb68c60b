"""Replication under TLS, between servers of ours and with a real redis-server on either side."""

from __future__ import annotations

from contextlib import ExitStack
from typing import Any

import pytest

from redoubt.resp.replies import OK
from testbed.ports import free_port
from testbed.preloaded import SERVERS, server_process
from testbed.processes import WAIT_MS_MAX, until
from tests.redoubt.authority import Authority

pytestmark = pytest.mark.process
LONG = b"x" * 3_000_000


@pytest.mark.parametrize(
    ("master_kind", "replica_kind"), [("redoubt", "redoubt"), ("redis", "redoubt"), ("redoubt", "redis")]
)
def test_a_replica_follows_its_master_under_tls(ca: Authority, master_kind: str, replica_kind: str) -> None:
    ports = [str(free_port()), str(free_port())]
    words = [*ca.directives(), "--tls-replication", "yes", "--repl-diskless-sync-delay", "0", "--tls-port"]
    shown = ["--tls-client-cert-file", ca.path("client.crt"), "--tls-client-key-file", ca.path("client.key")]
    with ExitStack() as stack:
        master = stack.enter_context(SERVERS[master_kind](*words, ports[0]))
        at_master = master.connect()
        assert at_master.ask("SET", "before", LONG) == OK
        follow = ["--replicaof", "127.0.0.1", ports[0]]
        replica = stack.enter_context(SERVERS[replica_kind](*words, ports[1], *shown, *follow))
        at_replica = replica.connect()
        until(lambda: at_replica.ask("GET", "before") == LONG, "the replica has its copy")
        assert at_master.ask("SET", "after", LONG) == OK
        assert at_master.ask("WAIT", 1, WAIT_MS_MAX) == 1
        assert at_replica.ask("GET", "after") == LONG
        assert b"port=%s,state=online" % ports[1].encode() in at_master.ask("INFO", "replication")


def test_a_replica_refuses_a_master_with_an_untrusted_certificate(ca: Authority, tmp_path: Any) -> None:
    stranger, port = Authority(tmp_path, "stranger"), str(free_port())
    stranger.sign("server")
    with server_process("--tls-port", port, *stranger.directives(), "--tls-auth-clients", "no") as master:
        assert master.connect().ask("SET", "a", "theirs") == OK
        follow = ["--tls-replication", "yes", "--replicaof", "127.0.0.1", port]
        with server_process(*ca.directives(), *follow) as replica:
            until(lambda: f"TLS handshake with 127.0.0.1:{port} failed: " in replica.log())
            assert replica.connect().ask("GET", "a") is None
            assert b"master_link_status:down" in replica.connect().ask("INFO", "replication")
