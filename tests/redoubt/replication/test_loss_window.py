"""The normal window is the last two node timeouts of writes, however long ago they were."""

import pytest

from redoubt.replication.history import Point, parse_history
from redoubt.replication.loss_window import LossWindow, missing_bytes


@pytest.mark.parametrize(
    ("offered", "expected"),
    [("a@1300,b@5000", (True, 700)), ("a@1299,b@5000", (False, 701)), ("empty@0", (False, 0))],
)
def test_a_new_master_must_have_every_write_before_the_window(offered, expected):
    window, history = LossWindow(), parse_history(offered)
    for second in range(1, 60):
        window.tick(100 * min(second, 20), 3_000, 1_000 * second)
    assert (
        window.covers(parse_history("a@2000"), history, 0),
        missing_bytes(history, Point("a", 2000)),
    ) == expected
