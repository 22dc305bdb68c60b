"""`python -m campaigns` starts each campaign, and passes on its options and its exit code."""

from __future__ import annotations

import subprocess
import sys

import pytest

from bench.support.moved_commands import FORMER_NAMES
from campaigns.__main__ import CAMPAIGNS
from testbed.processes import ROOT
from tests.compatibility.test_entry_points import run

pytestmark = pytest.mark.filterwarnings("ignore:.*found in sys.modules:RuntimeWarning")


@pytest.mark.parametrize("name", CAMPAIGNS)
def test_a_campaign_prints_its_usage(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run("campaigns", name, "--help") == 0
    assert capsys.readouterr().out.startswith("usage:")


@pytest.mark.parametrize(("former", "name"), FORMER_NAMES.items())
def test_a_campaign_has_the_same_options_under_both_names(
    former: str, name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    options = []
    for command in (["campaigns", name], [former]):
        assert run(*command, "--help") == 0
        options.append(capsys.readouterr().out.split("\noptions:\n")[1])
    assert options[0] == options[1]


@pytest.mark.process
def test_a_former_name_works_in_a_new_interpreter() -> None:
    command = [sys.executable, "-m", "bench.mutants", "README.md"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ended.returncode == 1
    assert ended.stderr.startswith("README.md is none of")


@pytest.mark.parametrize("command", [("campaigns", "chaos"), ("bench.chaos",)])
def test_a_failed_campaign_fails_the_command(
    command: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("campaigns.chaos_command.main", lambda: int(sys.argv[1:] == ["--seed", "7"]))
    assert [run(*command, "--seed", seed) for seed in "78"] == [1, 0]


def test_an_unknown_name_lists_the_campaigns(capsys: pytest.CaptureFixture[str]) -> None:
    assert run("campaigns", "choas") == 2
    assert "chaos" in capsys.readouterr().err
