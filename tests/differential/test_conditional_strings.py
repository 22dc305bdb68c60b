"""The conditional string commands and the LRM policies, compared with Redis 8.8 and Valkey 9.1."""

from __future__ import annotations

import shlex
from contextlib import closing

import pytest

from testbed.processes import Connection, ServerProcess
from tests.differential.contexts import compare_in_every_context
from tests.differential.pair import fresh_pair

pytestmark = [pytest.mark.differential, pytest.mark.process]

REFERENCE = "redis-8.8"
Servers = tuple[ServerProcess, ServerProcess]

# A semicolon or a line break separates commands. 8c40219a46b9f81b is the digest of "c".
SCRIPTS = {
    "set": """
        SET k a IFEQ a; SET k a IFDEQ 12; SET k a IFNE a; SET k b ifeq a; SET k c IFEQ a GET; GET k
        SET k c IFEQ b GET EXAT 4102444800; SET k c IFEQ c KEEPTTL; PEXPIRETIME k; SET k c IFEQ x IFEQ c
        SET k c IFEQ c IFNE x; SET k c IFEQ c NX; SET k c IFEQ c XX; SET k c XX IFEQ c; SET k c IFEQ
        SET k c IFDEQ 12; SET k c IFDNE 12; SET k c IFDEQ 12 EX 0; SET k d IFDEQ zzzzzzzzzzzzzzzz
        SET k d IFDNE 8c40219a46b9f81b; SET k d IFDEQ 8C40219A46B9F81B; SET k e IFDNE 8c40219a46b9f81b GET
        SET new 1 IFDNE 12; INCR new; SET new 3 IFEQ 02; SET new 3 IFEQ 2; SET new 4 IFNE 3
        RPUSH l a; SET l c IFEQ a; SET l c IFNE a; SET l c IFDNE a; SET l c IFEQ a NX
    """,
    "digest": f"""
        DIGEST k; SET k ''; DIGEST k; INCR n; DIGEST n; APPEND n 12345678; DIGEST n; RPUSH l a; DIGEST l
        SET k {"x" * 100}; DIGEST k; SETRANGE k 5000 y; DIGEST k
    """,
    "delex": """
        DELEX k; DELEX k IFNE a; DELEX k FOO a; DELEX k IFEQ; RPUSH l a; DELEX l IFEQ a; DELEX l FOO a
        DELEX l; SET k c; DELEX k FOO a; DELEX k NX a; DELEX k IFEQ c x; DELEX k IFEQ d; DELEX k IFNE c
        DELEX k IFDEQ 1; DELEX k IFDNE 8c40219a46b9f81b; DELEX k IFDEQ 8C40219A46B9F81B; SET k c
        DELEX k ifeq c; SET k c; DELEX k IFNE d; SET k c; DELEX k IFDNE 0000000000000000
    """,
    "msetex": """
        MSETEX 0 a b; MSETEX x a b; MSETEX 2 a b c; MSETEX 99999999999 a b; MSETEX 2147483647 a b
        MSETEX 1 a b c; MSETEX 2 a 1 b 2 XX; MSETEX 2 a 1 b 2 NX EXAT 4102444800; MSETEX 2 c 1 b 3 NX
        MSETEX 2 a 4 c 5 KEEPTTL; PEXPIRETIME a; MSETEX 2 a 6 a 7 xx; MSETEX 1 a b NX EX 0
        MSETEX 1 a b EX x; MSETEX 1 a b GET; MSETEX 1 a b PERSIST; MSETEX 1 a b IFEQ a; MSETEX 1 a b NX XX
        MSETEX 1 a b KEEPTTL EX 1; MSETEX 1 d 1 PX 1 PX 900000; PERSIST d; RPUSH l a; MSETEX 1 l v XX
    """,
    "increx": """
        INCREX n; INCREX n BYINT 5 EXAT 4102444800; INCREX n byint 0 EX 9 ENX; PEXPIRETIME n
        INCREX n UBOUND 3 PERSIST; PEXPIRETIME n; INCREX n PERSIST; INCREX n PXAT 4102444800001 ENX
        INCREX n UBOUND 3 SATURATE; INCREX n LBOUND 10; INCREX n LBOUND 10 SATURATE; INCREX n EXAT 1 ENX
        INCREX m UBOUND 0; EXISTS m; INCREX m UBOUND 0 SATURATE; INCREX m EXAT 1; INCREX m EXAT 1
        INCREX m BYINT 9223372036854775807; INCREX m; INCREX m SATURATE
        INCREX m BYINT -1 UBOUND -9223372036854775808 SATURATE; SET m -9223372036854775808
        INCREX m BYINT -1 LBOUND 5 SATURATE; INCREX m BYINT -1 UBOUND -5 SATURATE; INCREX m BYINT -1
    """,
    "increx errors": """
        INCREX n ENX; INCREX n ENX PERSIST; INCREX n PERSIST ENX; INCREX n LBOUND 2 UBOUND 1 EX 0
        INCREX n UBOUND x LBOUND x; INCREX n UBOUND 1.5; INCREX n BYINT x FOO; INCREX n BYINT 1 BYFLOAT 2
        INCREX n LBOUND 1 LBOUND 2; INCREX n SATURATE SATURATE; INCREX n EX 1 EX 2; INCREX n EX 1 PERSIST
        INCREX n EX 0; INCREX n EX x; INCREX n EX 0 FOO; INCREX n BYINT; INCREX n NX; INCREX n KEEPTTL
        INCREX n EX 9223372036854775807; SET s x; INCREX s; INCREX s BYFLOAT 1; RPUSH l a; INCREX l
        INCREX l EX 0; INCREX n BYFLOAT x; INCREX n BYFLOAT inf FOO; INCREX n BYFLOAT nan
        INCREX n BYFLOAT 1 UBOUND x; INCREX n BYFLOAT 1 LBOUND x; INCREX n BYFLOAT 1 LBOUND inf
    """,
    "increx byfloat": """
        INCREX f BYFLOAT 0.1; INCREX f BYFLOAT 0.2 EXAT 4102444800; INCREX f; INCREX f BYFLOAT 1e-30
        INCREX f BYFLOAT 1 LBOUND -inf UBOUND inf; INCREX f BYFLOAT 1 UBOUND 1.55
        INCREX f BYFLOAT 1 UBOUND 1.55 SATURATE; INCREX f BYFLOAT -9 LBOUND -2.5 SATURATE PERSIST
        INCREX f BYFLOAT 1 UBOUND -inf; INCREX f BYFLOAT 1 LBOUND inf UBOUND inf SATURATE
        SET g 1000000; INCREX g BYFLOAT 0.1; SET g inf; INCREX g BYFLOAT 1; SET g 1e4932
        INCREX g BYFLOAT 1e4932 UBOUND inf; INCREX g BYFLOAT 1 UBOUND -1e4932 SATURATE
        INCREX g BYFLOAT 1e4932 UBOUND 5 SATURATE
    """,
}
DELIFEQ = """
    DELIFEQ k a; SET k a; DELIFEQ k b; DELIFEQ k a; INCR n; DELIFEQ n 01; DELIFEQ n 1; RPUSH l a; DELIFEQ l a
"""
KEY_CALLS = """
    SET k v IFEQ a; SET k v ifdne a GET; SET k v NX; DELEX k; DELEX k IFEQ a; DELEX k FOO a; DIGEST k
    MSETEX 2 a b c d EX 1; MSETEX 2 a b c; MSETEX 3 a b c; INCREX k
"""


def lines_of(script: str) -> str:
    return script.strip().replace(";", "\n")


@pytest.mark.parametrize("name", SCRIPTS)
def test_replies_match_redis(servers: Servers, name: str) -> None:
    compare_in_every_context(servers, lines_of(SCRIPTS[name]))


@pytest.mark.parametrize("servers", ["valkey-9"], indirect=True)
def test_delifeq_replies_match_valkey(servers: Servers) -> None:
    compare_in_every_context(servers, lines_of(DELIFEQ))


def events_of(server: ServerProcess, script: str) -> list[list[bytes]]:
    """Return the channel and the key of each notification that a script causes."""
    with closing(server.connect()) as client, closing(server.connect()) as subscriber:
        client.ask("FLUSHALL")
        client.ask("CONFIG", "SET", "notify-keyspace-events", "EAmnoc")
        subscriber.ask("PSUBSCRIBE", "*")
        for line in lines_of(script).splitlines():
            client.ask(*shlex.split(line))
        client.ask("PUBLISH", "end", "")
        client.ask("CONFIG", "SET", "notify-keyspace-events", "")
        return _messages_before_end(subscriber)


def _messages_before_end(subscriber: Connection) -> list[list[bytes]]:
    messages = []
    while (message := subscriber.read()[2:])[0] != b"end":
        messages.append(message)
    return messages


@pytest.mark.parametrize("name", SCRIPTS)
def test_notifications_match_redis(servers: Servers, name: str) -> None:
    assert events_of(servers[1], SCRIPTS[name]) == events_of(servers[0], SCRIPTS[name])


def test_command_info_and_key_flags_match_redis(servers: Servers) -> None:
    with fresh_pair(servers, 2) as pair:
        pair.compare("COMMAND", "INFO", "DELEX", "DIGEST", "MSETEX", "INCREX")
        for line in lines_of(KEY_CALLS).splitlines():
            pair.compare("COMMAND", "GETKEYSANDFLAGS", *line.split())


def test_the_eviction_policies_match_redis(servers: Servers) -> None:
    with fresh_pair(servers, 2) as pair:
        for policy in ("nosuch", "allkeys-lrm", "volatile-lrm", "noeviction"):
            pair.compare("CONFIG", "SET", "maxmemory-policy", policy)
            pair.compare("CONFIG", "GET", "maxmemory-policy")
