"""What becomes of a postponed command whose client has closed its side of the connection."""

import pytest

from redoubt.clients import pauses
from redoubt.state.wait_reasons import REASONS, REPLICA_LAG, End, Stage
from tests.redoubt.harness import Harness

POSTPONING = [one for one in REASONS if one.stage is Stage.POSTPONED and one.end is End.GRACE]


def outcome(*steps, reason=REPLICA_LAG, stall_ms=0):
    """Send each command or wait for each number of ms, and close. Return the counter and the jobs."""
    harness = Harness()
    admin, client = harness.connect(), harness.connect()
    admin.pipeline("SET n 0", "RPUSH jobs a b")
    pauses.pause(harness.node.state, "test", False, 0, reason)
    for step in steps:
        if isinstance(step, int):
            harness.advance(step)
        else:
            harness.node.received(client.session, f"{step}\r\n".encode(), harness.now_ms)
    harness.now_ms += stall_ms
    harness.node.tick(harness.now_ms)
    harness.node.input_ended(client.session, harness.now_ms)
    harness.advance(1000)
    pauses.unpause(harness.node.state, "test")
    harness.advance(100)
    assert client.is_closed
    return int(admin.ask("GET", "n")), admin.ask("LLEN", "jobs")


@pytest.mark.parametrize("reason", POSTPONING, ids=lambda one: one.name)
def test_the_commands_of_a_client_that_timed_out_do_not_run(reason):
    assert outcome("INCR n", "EVAL \"return redis.call('LPOP', 'jobs')\" 0", 300, reason=reason) == (0, 2)


def test_a_client_that_closes_behind_its_last_command_keeps_its_writes():
    assert outcome("INCR n", 1000, "INCR n") == (2, 2)


def test_a_stall_of_the_server_is_not_a_timeout_of_the_client():
    assert outcome("INCR n", stall_ms=2000) == (1, 2)


def test_a_client_without_replies_keeps_its_writes_and_its_pops():
    assert outcome("CLIENT REPLY OFF", "INCR n", "LPOP jobs", 1000) == (1, 1)


@pytest.mark.parametrize("pop", ["LPOP jobs", "LMPOP 1 jobs LEFT", "RPOPLPUSH jobs mine", "GETDEL n"])
def test_a_departed_client_takes_no_element(pop):
    assert outcome(pop, "INCR n", pop) == (1, 2)
    assert outcome("MULTI", "INCR n", pop, "EXEC") == (0, 2)
