"""Changes at many locations, made together, have the result of the same changes made one by one."""

from __future__ import annotations

import json
from random import Random
from typing import Any

import pytest

from redoubt.data.json import nodes
from redoubt.data.json.builder import parse
from redoubt.resp.replies import OK
from tests.effort import effort
from tests.redoubt.harness import Harness
from tests.redoubt.json_values import minified

SEEDS = range(effort(test=2, proof=40))


def sample(random: Random) -> dict[str, Any]:
    def row() -> Any:
        return random.choices([random.randrange(9), [1, [2, 7]], {"a": 7}, ["x" * 5000, 7]], [90, 5, 5, 1])[0]

    return {"array": [row() for _ in range(700)], "object": {f"k{at}": row() for at in range(700)}}


def mapped(value: Any, change: Any) -> Any:
    """Replace each integer, and drop it where `change` returns None."""
    if isinstance(value, list):
        return [new for old in value if (new := mapped(old, change)) is not None]
    if isinstance(value, dict):
        return {name: new for name, old in value.items() if (new := mapped(old, change)) is not None}
    return change(value) if isinstance(value, int) else value


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(
    ("words", "new"),
    [(["JSON.DEL"], None), (["JSON.SET", json.dumps("y" * 70)], "y" * 70), (["JSON.NUMMULTBY", "0"], 0)],
    ids=["del", "set", "multiply"],
)
def test_a_write_changes_exactly_its_matches(seed: int, words: list[str], new: Any) -> None:
    client, before = Harness().connect(), sample(Random(seed))
    assert client.ask("JSON.SET", "k", "$", minified(before)) == OK
    client.ask(words[0], "k", "$..[?(@>1)]", *words[1:])
    after = mapped(before, lambda number: new if number > 1 else number)
    assert client.ask("JSON.GET", "k") == minified(after)
    names = ",".join(map(repr, before["object"]))
    assert client.ask("JSON.GET", "k", f"$.object[{names}]") == minified(list(after["object"].values()))


def patched(target: Any, patch: Any) -> Any:
    if not isinstance(patch, dict):
        return patch
    result = dict(target) if isinstance(target, dict) else {}
    for name, value in patch.items():
        if value is None:
            result.pop(name, None)
        else:
            result[name] = patched(result.get(name), value)
    return result


@pytest.mark.parametrize("seed", SEEDS)
def test_a_merge_follows_rfc_7396_for_small_and_large_objects(seed: int) -> None:
    random = Random(seed)

    def value(levels: int) -> Any:
        if levels and random.random() < 0.6:
            return {
                random.choice("abcdefghijklm"): value(levels - 1) for _ in range(random.choice([1, 3, 20]))
            }
        return random.choice([None, 1, [None], "x" * 300])

    for _ in range(40):
        target, patch = value(2), value(2)
        result = nodes.merged(parse(minified(target)), parse(minified(patch)))
        assert nodes.text_of(result) == minified(patched(target, patch))
