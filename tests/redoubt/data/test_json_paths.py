"""JSONPath and legacy paths: examples, generated paths, fuzzing and limits."""

from __future__ import annotations

import json
from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings.json_text import JsonError
from redoubt.data.json.builder import parse
from redoubt.data.json.nodes import text_of
from redoubt.data.json.path_parser import parse_path
from redoubt.data.json.query import Query
from tests.effort import effort
from tests.redoubt.json_values import NAMES, minified

SHOP = {
    "items": [
        {"n": 1, "name": "Alloy", "on": True, "tags": {"a": 1, "b": 2}},
        {"n": 2.5, "name": "steel 4", "on": None},
        {"n": "3", "name": "it's"},
    ],
    "n": 2,
    "tags": {"b": 2, "a": 1},
    "$a-b:é": 7,
}
EXAMPLES = {
    "n": [2],
    "$a-b:é": [7],
    '["items"][-1].n': ["3"],
    "$.items.[0].n": [1],
    "$..n": [2, 1, 2.5, "3"],
    "$.tags.*": [2, 1],
    "$.tags['a', 'x', 'b']": [1, 2],
    "$.items[2,0,9,-9].n": ["3", 1],
    "$.tags[0]": [],
    "$.items[?(@.n > 1)].n": [2.5],
    "$.items[?(@.n == 1.0)].n": [1],
    "$.items[?(@.n != 1)].n": [2.5, "3"],
    "$.items[?(@.n <= $.n)].n": [1],
    "$.items[?@.on].n": [1, 2.5],
    "$.items[?(@.on == null)].n": [2.5],
    "$.items[?(@.tags == $.tags)].n": [1],
    "$.items[?(@.name >= 'j')].n": [2.5],
    r"$.items[?(@.name == 'it\'s')].n": ["3"],
    "$.items[?(@.n==2.5 || @.n==1 && @.on==true)].n": [1, 2.5],
    "$.items[?((@.n==2.5 || @.n==1) && @.on==true)].n": [1],
    "$.items[?(@.* == 2.5)].n": [2.5],
    "$.items[?(@.* != 2.5)].n": [1, "3"],
    "$.items[?(@..* >= 2)].n": [1, 2.5],
    "$.items[?(2 < @.*)].n": [2.5],
    "$.items[?(@.n == $.tags.*)].n": [1],
    "$.items[?(@.tags.* == $.tags['b','x','b'])].n": [1],
    "$.items[?(@.* == $.*)].n": [1],
    "$.items[?(@.* != $.x)].n": [1, 2.5, "3"],
    "$.items[?(@.* =~ '^st')].n": [2.5],
    r'$..[?(@.name =~ "(?i)^al|\d$")].n': [1, 2.5],
}


def select(path: str | bytes, document: Any = SHOP) -> list[Any]:
    root, steps = (
        parse(minified(document)),
        parse_path(path.encode() if isinstance(path, str) else path).steps,
    )
    return [json.loads(text_of(match.value)) for match in Query(root, True).select(steps, root)]


@pytest.mark.parametrize("path", EXAMPLES)
def test_a_path_selects_its_values(path: str) -> None:
    assert select(path) == EXAMPLES[path]


@given(st.lists(NAMES | st.integers(0, 3), max_size=6), st.booleans())
def test_brackets_reach_any_member(steps: list[str | int], is_ascii: bool) -> None:
    document: Any = "found"
    for step in reversed(steps):
        document = {"other": 0, step: document} if isinstance(step, str) else [*[0] * step, document, 0]
    path = "$" + "".join(json.dumps([step], ensure_ascii=is_ascii) for step in steps)
    assert select(path, document) == ["found"]


@given(st.none() | st.integers(-9, 9), st.none() | st.integers(-9, 9), st.none() | st.integers(1, 4))
def test_a_slice_is_a_python_slice(start: int | None, stop: int | None, step: int | None) -> None:
    numbers = list(range(6))
    assert select(f"$[{start}:{stop}:{step}]".replace("None", ""), numbers) == numbers[start:stop:step]


def test_a_damaged_path_selects_values_or_raises_a_json_error() -> None:
    random, outcomes = Random(1), set()
    noise = [*(bytes([byte]) for byte in b"$@.*[]()?,:'\"\\ =~<&|-0e\xff\0"), b"", b"\\ud800", b"9" * 20]
    for _ in range(effort(test=2000, proof=100_000)):
        path = random.choice(list(EXAMPLES)).encode()
        for _ in range(random.randint(1, 3)):
            at = random.randint(0, len(path))
            path = path[:at] + random.choice(noise) + path[at + random.randrange(3) :]
        try:
            outcomes.add("values" if select(path) else "nothing")
        except JsonError:
            outcomes.add("error")
    assert outcomes == {"values", "nothing", "error"}


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("$.", "at position 3: expected a name"),
        ("$[1", "at position 4: expected ']'"),
        ("a[1", "at position 4: expected ']'"),
        (".a[1", "at position 5: expected ']'"),
        ("", "at position 1: expected a name"),
        ("$[::0]", "a positive slice step"),
        ("$[?" + "(" * 5000, "at most 16 nested"),
        ("$" + ".a" * 40_000, "at most 65536 bytes"),
        ('$..[?(@ =~ "(")]', "invalid regular expression"),
        ("$" + "[0,0,0,0]" * 20, "more than 1\\d+ steps"),
        ("$" + "..*" * 10, "more than 1\\d+ steps"),
    ],
    ids=lambda text: text[:20],
)
def test_a_bad_or_costly_path_is_refused(path: str, message: str) -> None:
    with pytest.raises(JsonError, match=message):
        select(path, json.loads("[" * 20 + f'"{"a" * 3000}"' + "]" * 20))


@pytest.mark.parametrize("count", [20, 100])
def test_an_ordinary_unicode_pattern_searches_a_whole_document(count: int) -> None:
    people = [{"name": name} for name in ["Zoë Ångström", "R2D2", "李雷"] * 200]
    path = rf'$[?(@.name =~ "^[\p{{L}} ]{{2,{count}}}$")].name'
    assert select(path, people) == ["Zoë Ångström", "李雷"] * 200


def test_a_path_compiles_only_a_few_large_patterns() -> None:
    tests = [rf'@ =~ "\pL{{20}}{digit}"' for digit in range(5)]
    assert select(f"$[?({'||'.join(tests[:4])})]", ["a", "é" * 20 + "3"]) == ["é" * 20 + "3"]
    with pytest.raises(JsonError, match="at most 4 large regular expressions"):
        select(f"$[?({'||'.join(tests)})]", ["a"])


def test_the_cost_of_a_comparison_follows_its_work() -> None:
    names = [f"name {number}" for number in range(2000)]
    document = {"a": dict.fromkeys(names, 0), "b": dict.fromkeys(names[::-1], 0)}
    assert len(select("$.a[?($ == $)]", document)) == 2000
    for path in ("$.a[?($.a == $.b)]", "$.a[?($.b.* > 0)]"):
        with pytest.raises(JsonError, match="steps"):
            select(path, document)
    with pytest.raises(JsonError, match="steps"):
        select('$[?(@ =~ "a[ab]{900}c")]', ["ab" * 100_000])


def test_a_regular_expression_does_not_backtrack() -> None:
    assert select('$[?(@ =~ "^(a+)+$")]', ["a" * 200 + "!", "aa"]) == ["aa"]
