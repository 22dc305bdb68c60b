"""docs/reference/status.md lists every blocker, condition and reason in the code."""

from __future__ import annotations

import ast
import importlib
import re
from collections.abc import Iterator
from pathlib import Path

from redoubt_operator import plan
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


def test_the_blocker_tables_list_exactly_the_blockers_of_the_planner() -> None:
    found = [*arguments("Blocker", 0), *arguments("_block", 1)]
    # adoption._block passes its argument on. Any other computed reason would escape this test.
    assert [ast.unparse(one) for one in found if not isinstance(one, str)] == ["reason"]
    section = PAGE.partition("\n## Blockers\n")[2].partition("\n## ")[0]
    listed = re.findall(r"^\| `(\w+)` \|", section, re.MULTILINE)
    assert "RestoreFailed" in listed
    assert sorted(listed) == sorted({one for one in found if isinstance(one, str)})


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
