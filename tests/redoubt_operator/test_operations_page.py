"""The reference pages list every operator flag, metric and Event, and every field of REDOUBT STATUS."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterable
from dataclasses import fields
from pathlib import Path

import pytest

import redoubt_operator
from redoubt_operator.act import execute
from redoubt_operator.model.conditions import CONDITIONS
from redoubt_operator.model.names import Key
from redoubt_operator.model.observation import MemberStatus
from redoubt_operator.model.sample import Sample
from redoubt_operator.runtime.settings import read_settings
from redoubt_operator.telemetry.metrics import Metrics, PodSample

SOURCES = Path(redoubt_operator.__file__).parent
REFERENCE = Path(__file__).resolve().parents[2] / "docs" / "reference"


def missing(names: Iterable[str], page: str) -> list[str]:
    """Return the names that no table row of a reference page has in backticks."""
    rows = "\n".join(re.findall(r"^\|.*", (REFERENCE / page).read_text(), re.MULTILINE))
    return sorted(name for name in names if f"`{name}`" not in rows)


def test_every_flag_and_variable_is_on_the_page(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        read_settings(["--help"], {})
    names = set(re.findall(r"--[a-z][a-z-]+|\b(?:REDOUBT|POD)_\w+", capsys.readouterr().out)) - {"--help"}
    assert {"--namespace", "REDOUBT_LOG_LEVEL"} <= names
    assert missing(names, "operator-configuration.md") == []


def test_every_metric_is_on_the_page() -> None:
    metrics = Metrics()
    metrics.watch_queue(lambda: 0, lambda: 0)
    sample = Sample(0.0, 1, 2, hit_ratio=0.5, replica_lag_bytes=1)
    metrics.watch_pods(lambda: [PodSample(Key("ns", "cache"), 0, "cache-0-0", "master", sample)])
    names = re.findall(r"^# TYPE (\S+) (?:counter|gauge|histogram)$", metrics.render().decode(), re.MULTILINE)
    shown = [name for name in names if not name.endswith("_created")]
    assert len(shown) > 15
    assert missing(shown, "operator-metrics.md") == []


def test_every_field_of_redoubt_status_is_on_the_page() -> None:
    names = [field.name.replace("_", "-") for field in fields(MemberStatus)]
    assert missing(names, "../development/protocol-extensions.md") == []


def texts(tree: ast.AST) -> set[str]:
    return {
        node.value
        for node in ast.walk(tree)
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
    }


def reasons() -> set[str]:
    """Return the reason of every Event that the operator's sources can make, without those of blockers."""
    sources = {path: ast.parse(path.read_text()) for path in SOURCES.rglob("*.py")}
    declared = [event for one in CONDITIONS.values() for event in (one.on_true, one.on_false) if event]
    found = {reason for _, reason in (*execute._EVENTS.values(), *declared)}
    answers = {
        "Switchover": sources[SOURCES / "plan/failover/switchover.py"],
        "Rebalance": sources[SOURCES / "plan/scaling/resharding.py"],
    }
    for tree in sources.values():
        for call in ast.walk(tree):
            if not (isinstance(call, ast.Call) and getattr(call.func, "id", "") == "RecordEvent"):
                continue
            match call.args[1]:
                case ast.Constant(value=str(reason)):
                    found.add(reason)
                case ast.JoinedStr(values=[ast.Constant(value=str(request)), _]):
                    results = {"Accepted", "Done", "Refused", "Failed"} & texts(answers[request])
                    found |= {f"{request}{result}" for result in results}
                case computed:  # of a condition that flipped, or of a blocker
                    assert ast.unparse(computed) in ("reason", "one.reason.value")
    return found


def test_every_event_is_on_the_page() -> None:
    found = reasons()
    assert {"PodCreated", "PersistenceFails", "DataLost", "SwitchoverFailed", "RebalanceDone"} <= found
    assert missing(found, "events.md") == []
