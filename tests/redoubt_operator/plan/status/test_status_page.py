"""The reference lists every blocker, condition and reason in the code."""

from __future__ import annotations

import ast
import importlib
import re
from collections.abc import Iterator
from pathlib import Path

from redoubt_operator import plan
from redoubt_operator.model.blocker_type import Stalls
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.conditions import CONDITIONS

PAGE = (Path(__file__).resolve().parents[4] / "docs" / "reference/status.md").read_text()


def arguments(function: str, position: int) -> Iterator[ast.expr | str]:
    """Yield an argument of each call in the planner: its value if it is a constant, or else its syntax."""
    package = Path(plan.__file__).parent
    for path in package.rglob("[a-z]*.py"):
        module = ".".join((plan.__name__, *path.relative_to(package).with_suffix("").parts))
        constants = vars(importlib.import_module(module))
        for call in ast.walk(ast.parse(path.read_text())):
            if isinstance(call, ast.Call) and getattr(call.func, "id", "") == function:
                given = call.args[position]
                for one in (given.body, given.orelse) if isinstance(given, ast.IfExp) else (given,):
                    if isinstance(one, ast.Constant):
                        yield str(one.value)
                    else:
                        yield constants.get(ast.unparse(one), one)


def test_every_declared_blocker_has_a_rule() -> None:
    source = "".join(path.read_text() for path in Path(plan.__file__).parent.rglob("*.py"))
    assert set(re.findall(r"BlockerReason\.(\w+)", source)) == {one.name for one in BlockerReason}


def test_the_rules_agree_with_the_declared_grace_periods_and_stalls() -> None:
    options: dict[str, set[str | None]] = {one.name: set() for one in BlockerReason}
    for path in Path(plan.__file__).parent.rglob("*.py"):
        for call in ast.walk(ast.parse(path.read_text())):
            is_blocker = isinstance(call, ast.Call) and getattr(call.func, "id", "") == "Blocker"
            if is_blocker and isinstance(call.args[0], ast.Attribute):
                options[call.args[0].attr] |= {one.arg for one in call.keywords}
    assert {name: ("is_transient" in used, "needs_action" in used) for name, used in options.items()} == {
        one.name: (one.type.grace_s > 0, one.type.stalls is Stalls.SOMETIMES) for one in BlockerReason
    }


def test_every_condition_and_reason_is_on_the_page() -> None:
    words = {one for at in (0, 2) for one in arguments("Condition", at) if isinstance(one, str) and one}
    words |= {word for name, one in CONDITIONS.items() for word in (name, *one.reasons)}
    assert {"Ready", "NearlyFull", "PlansMoves", "Hibernated", "Scheduled"} <= words
    # These only mark a passed check inside of Ready, which then has the reason Serving.
    assert sorted(word for word in words if f"`{word}`" not in PAGE) == ["Agreed", "Reachable"]


def test_no_rule_of_a_cluster_bypasses_the_declared_conditions() -> None:
    texts = {path.name: path.read_text() for path in Path(plan.__file__).parent.rglob("*.py")}
    assert {name for name, text in texts.items() if " Condition(" in text} == {"backups.py", "schedules.py"}
    assert not [name for name, text in texts.items() if re.search(r'\.relay\(\s*"\w+",\s*"', text)]
