"""What the releases had is still there: flags, exit codes, directives, fields, metrics, names of objects.

`<commit>/surface.json` was written once by the code of that commit (`surface.py`). Whoever adds something has
nothing to do here; who takes something away breaks what people built on it.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.compatibility.surface import PARTS

RECORDED = sorted(Path(__file__).parent.glob("*/surface.json"))


def gone(had: Any, has: Any, place: str = "") -> list[str]:
    """Name everything that a release had and the code at hand lacks."""
    if isinstance(had, dict) and isinstance(has, dict):
        found = [f"{place}: {name}" for name in had if name not in has]
        for name in had.keys() & has.keys():
            found += gone(had[name], has[name], f"{place}: {name}")
        return sorted(found)
    if isinstance(had, list) and isinstance(has, list):
        return [f"{place}: {each}" for each in had if each not in has]
    return [] if had == has else [f"{place}: was {had}, is {has}"]


@pytest.mark.process
@pytest.mark.filterwarnings("ignore:.*found in sys.modules:RuntimeWarning")
@pytest.mark.parametrize("part", PARTS)
def test_no_released_interface_is_removed(part: str) -> None:
    today = PARTS[part]()
    assert RECORDED
    for path in RECORDED:
        assert gone(json.loads(path.read_text())[part], today, path.parent.name) == []


def test_the_comparison_allows_additions_and_names_removals() -> None:
    had = {"flags": ["-a", "-b"], "exit code": 0, "fields": {"x": ["string"]}}
    assert (
        gone(had, {"flags": ["-c", "-b", "-a"], "exit code": 0, "fields": {"x": ["string"], "y": []}}) == []
    )
    assert gone(had, {"flags": ["-a"], "exit code": 1, "fields": {}}, "old") == [
        "old: exit code: was 0, is 1",
        "old: fields: x",
        "old: flags: -b",
    ]
