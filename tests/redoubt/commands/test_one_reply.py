"""Every command has one reply, in its place: in EXEC's array within MULTI, in a script at once.

The calls are made from the usage lines of the whole command table, so that a new command that answers later
is found here, and not by a client that reads something it did not expect (a Sentinel ends its failover then).
"""

from __future__ import annotations

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from redoubt.command_table.declare import CLUSTER, NO_MULTI, NOSCRIPT, PUBSUB, UNQUEUED, Row, all_rows
from redoubt.resp.replies import OK, PONG, QUEUED, ErrorReply, encode_command
from tests.redoubt.commands.calls import calls_of
from tests.redoubt.harness import Client, Harness

# What leaves the client without replies, or closes it, on purpose.
SILENT = {"client|reply", "client|kill", "replconf"}
# A confirmation for each channel, in the place of one.
SEVERAL_REPLIES = PUBSUB
QUEUEABLE = [
    row
    for row in all_rows()
    if not row.flags & (NO_MULTI | UNQUEUED | SEVERAL_REPLIES) and row.name not in SILENT
]
CALLABLE = [row for row in all_rows() if not row.flags & (NOSCRIPT | SEVERAL_REPLIES)]
EXAMPLES = settings(
    max_examples=150, deadline=None, derandomize=True, database=None, suppress_health_check=list(HealthCheck)
)


def begun(is_cluster: bool) -> Client:
    """Start a server that has files for everything, some keys, and in a cluster all slots."""
    words = ["--cluster-enabled", "yes"] if is_cluster else []
    harness = Harness("--appendonly", "yes", "--enable-debug-command", "yes", *words)
    config = harness.node.state.config
    config.file_path, config.aclfile = "/data/redis.conf", "/data/users.acl"
    config.read_text = lambda path: "port 6379\n"
    client = harness.connect()
    if is_cluster:
        client.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        harness.advance(3000)
    client.ask("SET", "k1", "v")
    client.ask("RPUSH", "k2", "a", "b")
    return client


def drawn(data: st.DataObject, rows: list[Row]) -> tuple[Client, list[bytes]]:
    """Start a server for one of these commands, and make a call of it."""
    row = data.draw(st.sampled_from(rows))
    argv = [*row.name.upper().encode().split(b"|"), *data.draw(calls_of(row))[0]]
    return begun(row.documentation.group == CLUSTER), argv


@EXAMPLES
@given(st.data())
def test_exec_answers_with_one_array_and_nothing_follows(data: st.DataObject) -> None:
    client, argv = drawn(data, QUEUEABLE)
    assert client.ask("MULTI") == OK
    queued = client.ask(*argv)
    client.ask("ECHO", "behind")
    reply = client.ask("EXEC")
    assert not client.session.is_blocked
    if queued != QUEUED:
        assert isinstance(reply, ErrorReply)
    elif not isinstance(reply, ErrorReply):  # refused as a whole
        assert isinstance(reply, list) and len(reply) == 2, (argv, reply)
        assert reply[1] == b"behind"


@EXAMPLES
@given(st.data())
def test_a_script_gets_its_reply_at_once(data: st.DataObject) -> None:
    client, argv = drawn(data, CALLABLE)
    assert client.ask("EVAL", "redis.pcall(unpack(ARGV)) return 'done'", "0", *argv) == b"done"
    assert not client.session.is_blocked


@pytest.mark.parametrize("line", ["CONFIG REWRITE", "ACL SAVE"])
def test_a_command_that_writes_a_file_replies_in_order_within_exec(line: str) -> None:
    client = begun(False)
    replies = client.pipeline("MULTI", "PING", line, line, "SET k v", "EXEC", "GET k")
    assert replies[-2:] == [[PONG, OK, OK, OK], b"v"]


def test_a_file_that_cannot_be_written_is_an_error_among_the_replies() -> None:
    client = begun(False)
    client.ask("MULTI")
    client.ask("CONFIG", "REWRITE")
    client.ask("ECHO", "behind")
    client.harness.disk_error = "No space left on device"
    reply = client.ask("EXEC")
    assert reply == [ErrorReply(b"ERR Rewriting config file: No space left on device"), b"behind"]
    assert client.ask("EXISTS", "nosuch") == 0


def test_client_unblock_does_not_end_the_wait_for_a_file() -> None:
    client = begun(False)
    other = client.harness.connect()
    node, now_ms = client.harness.node, client.harness.now_ms
    session_id = client.session.session_id
    node.received(client.link, encode_command([b"CONFIG", b"REWRITE"]), now_ms)  # the turn goes on
    node.received(other.link, encode_command([b"CLIENT", b"UNBLOCK", b"%d" % session_id]), now_ms)
    client.harness.turn()
    assert (client.replies(), other.replies()) == ([OK], [0])


def test_a_blocking_command_in_a_script_answers_as_after_its_timeout() -> None:
    client = begun(False)
    script = "return {redis.call('blpop', 'k2', 0), redis.call('blpop', 'none', 0), redis.call('wait', 1, 0)}"
    assert client.ask("EVAL", script, 0) == [[b"k2", b"a"], None, 0]
