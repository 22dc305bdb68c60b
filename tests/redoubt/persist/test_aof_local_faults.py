"""A server that lacks a library or memory refuses to load an AOF, instead of skipping valid commands."""

from __future__ import annotations

import sys
from contextlib import closing

import pytest

from redoubt.persist.replay.errors import FILES_DAMAGED
from testbed.processes import server_process, until

pytestmark = pytest.mark.process

WITHOUT_NUMPY = "sys.modules['numpy'] = None"
LITTLE_MEMORY = "resource.setrlimit(resource.RLIMIT_DATA, (400 << 20, 400 << 20))"
ADDITION = ("VADD", "key", "VALUES", 2, 1, 2, "a")
EXTRA = r"redoubt\[search\]"
AOF = ("--appendonly", "yes")


def ask(server, *words):
    with closing(server.connect()) as client:
        return client.ask(*words)


def assert_refused_without_loss(server, handicap, cause):
    server.terminate()
    complete = server.command
    script = f"import resource, sys, redoubt.launch; {handicap}; sys.exit(redoubt.launch.server())"
    server.command = [sys.executable, "-c", script, *complete[complete.index("--port") :]]
    with pytest.raises(AssertionError, match=f"Fatal error loading the DB.*{cause}") as refusal:
        server.start()
    assert FILES_DAMAGED not in str(refusal.value)
    server.command = complete
    server.start()
    assert ask(server, "KEYS", "*") == [b"key"]


def test_an_added_or_restored_vector_set_needs_the_search_extra():
    with server_process(*AOF) as source, server_process(*AOF) as target:
        ask(source, *ADDITION)
        ask(target, "RESTORE", "key", 0, ask(source, "DUMP", "key"))
        assert_refused_without_loss(source, WITHOUT_NUMPY, EXTRA)
        assert_refused_without_loss(target, WITHOUT_NUMPY, EXTRA)


def test_a_migrated_vector_set_needs_the_search_extra():
    cluster = ("--cluster-enabled", "yes")
    with server_process(*cluster) as source, server_process(*cluster, *AOF) as target:
        ask(source, "CLUSTER", "ADDSLOTSRANGE", 1, 16383)
        ask(target, "CLUSTER", "ADDSLOTS", 0)
        ask(source, "CLUSTER", "MEET", "127.0.0.1", target.port)
        until(lambda: all(b"cluster_state:ok" in ask(one, "CLUSTER", "INFO") for one in (source, target)))
        ask(source, *ADDITION)
        ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 2, 16383, "NODE", ask(target, "CLUSTER", "MYID"))
        until(lambda: ask(target, "EXISTS", "key") == 1)
        assert_refused_without_loss(target, WITHOUT_NUMPY, EXTRA)


def test_a_large_value_needs_memory():
    with server_process(*AOF) as server:
        ask(server, "SETRANGE", "key", 400 << 20, "x")
        assert_refused_without_loss(server, LITTLE_MEMORY, "OOM")
