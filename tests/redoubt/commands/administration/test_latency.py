"""LATENCY GRAPH: the picture that redis-server draws of the same samples."""

from __future__ import annotations

from redoubt.commands.administration.latency import render_graph
from redoubt.statistics.latency import LatencyEvent
from tests.redoubt.harness import Harness

# As redis-server 7.0.15 answered after DEBUG SLEEP of these durations, a second apart.
PICTURE = f"""command - high 155 ms, low 21 ms (all time high 155 ms)
{"-" * 80}
 #..
 | o
 | |
#|_|
....
4321
ssss
""".replace(".", " ")


def event_of(*samples: tuple[int, int]) -> LatencyEvent:
    event = LatencyEvent()
    for second, duration_ms in samples:
        event.add(second, duration_ms)
    return event


def test_columns_have_three_heights_in_each_row() -> None:
    event = event_of((100, 51), (101, 155), (102, 21), (103, 100))
    assert render_graph("command", event, 104) == PICTURE


def test_a_latency_graph_of_one_sample_is_flat() -> None:
    lines = render_graph("command", event_of((0, 30)), 3600 * 12).splitlines()
    assert lines[2:] == [" ", " ", " ", "_", " ", "1", "2", "h"]


def test_an_event_without_samples_has_no_picture() -> None:
    reply = Harness().connect().ask("LATENCY", "GRAPH", "command")
    assert str(reply) == """ErrorReply(b"ERR No samples available for event 'command'")"""
