"""`python -m campaigns` starts each campaign, and passes on its options and its exit code."""

from __future__ import annotations

import sys

import pytest

from campaigns.__main__ import CAMPAIGNS
from tests.compatibility.test_entry_points import run

pytestmark = pytest.mark.filterwarnings("ignore:.*found in sys.modules:RuntimeWarning")


@pytest.mark.parametrize("name", CAMPAIGNS)
def test_a_campaign_has_the_same_options_under_both_names(
    name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    options = []
    for command in (["campaigns", name], [CAMPAIGNS[name][0]]):
        assert run(*command, "--help") == 0
        options.append(capsys.readouterr().out.split("\noptions:\n")[1])
    assert options[0] == options[1]


def test_a_failed_campaign_fails_the_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bench.chaos.main", lambda: int(sys.argv[1:] == ["--seed", "7"]))
    assert [run("campaigns", "chaos", "--seed", seed) for seed in "78"] == [1, 0]


def test_an_unknown_name_lists_the_campaigns(capsys: pytest.CaptureFixture[str]) -> None:
    assert run("campaigns", "choas") == 2
    assert "chaos" in capsys.readouterr().err
