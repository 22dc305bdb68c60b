"""The client matrix accepts only the errors that no server can prevent."""

import pytest

from campaigns.client_matrix.application import Cell, Outcome
from campaigns.client_matrix.drivers import Answer
from campaigns.client_matrix.events import EVENTS
from campaigns.client_matrix.verdict import fault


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
