"""A round of node failures repeats a placement that did not last, but not forever."""

from pathlib import Path
from unittest.mock import MagicMock

import pytest

from campaigns.node_failures import rounds
from campaigns.node_failures.failures import FAILURES
from campaigns.node_failures.layouts import VICTIM


def place(monkeypatch: pytest.MonkeyPatch, nodes: list[str]) -> list[str]:
    """Place a pair whose master ends up on each of these nodes in turn, and return the log."""
    for name in ("Deployment", "place_leader", "place_masters", "settle", "time"):
        monkeypatch.setattr(rounds, name, MagicMock())
    pair = rounds.Deployment.return_value
    pair.name, pair.status.return_value = "pair", [{"shard": 0}]
    pair.master_of.side_effect = [{"spec": {"nodeName": one}} for one in nodes]
    lines: list[str] = []
    rounds.Rounds(MagicMock(), ["pair"], Path(), lines.append)._place(FAILURES["link-cut"], {pair: 1})
    assert rounds.place_masters.call_count == len(nodes)
    return lines


def test_only_a_master_that_left_is_placed_again(monkeypatch: pytest.MonkeyPatch) -> None:
    assert place(monkeypatch, [VICTIM]) == []
    [line] = place(monkeypatch, ["node-2", VICTIM])
    assert "the master of shard 0 of pair" in line


def test_a_master_that_never_stays_ends_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(RuntimeError, match="still move before the fault"):
        place(monkeypatch, ["node-2"] * rounds.PLACEMENTS_MAX)
