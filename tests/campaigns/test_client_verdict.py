"""The client matrix accepts only the errors that no server can prevent."""

from collections import Counter

import pytest

from campaigns.client_matrix.application import Cell, Outcome
from campaigns.client_matrix.audit import audited
from campaigns.client_matrix.drivers import Answer
from campaigns.client_matrix.events import EVENTS
from campaigns.client_matrix.verdict import fault, without_timeouts
from devcluster.workloads.subscriber import Message, Subscriber


@pytest.mark.parametrize(
    ("library", "pace", "errors", "expected"),
    [
        ("rueidis", "occasional", ["EOF"], ""),
        ("rueidis", "occasional", ["EOF", "EOF"], "error"),
        ("rueidis", "occasional", ["connection refused"], "error"),
        ("rueidis", "busy", ["EOF"], "error"),
        ("rueidis", "idle", ["EOF"], "error"),
        ("go-redis", "occasional", ["EOF"], "error"),
    ],
)
def test_only_one_write_may_cross_a_close(library: str, pace: str, errors: list[str], expected: str) -> None:
    answers = tuple(Answer(0.0, one) for one in errors)
    outcome = Outcome(Cell(library, "Cluster", False, pace), answers, is_stranded=False)
    assert fault(EVENTS["scale-in"], outcome) == expected


@pytest.mark.parametrize(
    ("has_tls", "answer", "expected"),
    [
        (True, Answer(0.2, "write tcp a->b: write: connection timed out"), ""),
        (True, Answer(45.0, "write tcp a->b: write: connection timed out"), "slow"),
        (True, Answer(0.2, "read tcp a->b: i/o timeout"), "error"),
        (False, Answer(0.2, "write tcp a->b: write: connection timed out"), "error"),
    ],
)
def test_go_redis_may_only_find_an_expired_tls_connection(
    has_tls: bool, answer: Answer, expected: str
) -> None:
    outcome = Outcome(Cell("go-redis", "Cluster", has_tls, "idle"), (answer,), is_stranded=False)
    assert fault(EVENTS["surge-update"], outcome) == expected


@pytest.mark.parametrize(("runs", "expected"), [(0, "lost"), (1, ""), (2, "repeated")])
def test_an_acknowledged_write_must_run_once(runs: int, expected: str) -> None:
    outcome = Outcome(
        Cell("ioredis", "Cluster", False, "busy"), (Answer(0.0),), False, (Message("7;", 0, 0),)
    )
    counted = audited(outcome, Counter({"7;": runs}), Subscriber("127.0.0.1", ""))
    assert fault(EVENTS["scale-in"], counted) == expected


@pytest.mark.parametrize(("pace", "expected"), [("idle", ""), ("occasional", ""), ("busy", "error")])
def test_a_busy_client_has_no_expired_connection(pace: str, expected: str) -> None:
    answer = Answer(0.2, "write tcp a->b: write: connection timed out")
    outcome = Outcome(Cell("go-redis", "Cluster", True, pace), (answer,), is_stranded=False)
    assert fault(EVENTS["surge-update"], outcome) == expected


@pytest.mark.parametrize(("twice", "expected"), [("slow;", ""), ("quick;", "repeated")])
def test_an_overloaded_machine_excuses_only_the_write_that_timed_out(twice: str, expected: str) -> None:
    sent = (Message("slow;", 0.0, 2.5), Message("quick;", 3.0, 3.1))
    outcome = Outcome(Cell("Jedis", "Cluster", False, "busy"), (Answer(2.5), Answer(0.1)), False, sent)
    counted = audited(outcome, Counter(["slow;", "quick;", twice]), Subscriber("127.0.0.1", ""))
    assert fault(EVENTS["scale-in"], without_timeouts(counted)) == expected
