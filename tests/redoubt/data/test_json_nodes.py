"""Large JSON values behave like Python's lists and dicts, and a change copies little."""

from __future__ import annotations

import json
import tracemalloc
from random import Random
from typing import Any

import pytest

from redoubt.data.encodings.json_text import JsonError
from redoubt.data.json import nodes
from redoubt.data.json.builder import parse
from redoubt.data.json.tree import Node, length_of, memory_of
from redoubt.data.native.text.json_scan import canonical
from tests.effort import effort
from tests.redoubt.json_values import minified

SEEDS = range(effort(test=2, proof=60))
CHOICES = [1, None, "x" * 90, "],:" * 300, "y" * 5000, ["z" * 700] * 8, {"a": {"b": ["w" * 3000] * 2}}, []]
PAIRS = [(value, parse(minified(value))) for value in CHOICES]


def assert_same(node: Node, model: Any, random: Random) -> None:
    text = minified(model)
    assert (nodes.text_of(node), length_of(node), nodes.member_count(node)) == (text, len(text), len(model))
    first = random.randrange(len(text))
    assert nodes.text_between(node, first, first + 3000) == text[first : first + 3000]


@pytest.mark.parametrize("seed", SEEDS)
def test_an_array_follows_a_list_and_its_old_versions_stay_intact(seed: int) -> None:
    random, versions = Random(seed), [(parse(b"[]"), [])]
    for _ in range(80):
        node, model = versions[-1]
        first = random.choice([0, len(model), random.randint(0, len(model))])
        past = min(first + random.choice([0, 0, 1, 1, 3, 70]), len(model))
        new = random.choices(PAIRS, k=random.choice([0, 0, 1, 1, 30]))
        node = nodes.spliced(node, first, past, [(b"", element) for _, element in new])
        versions.append((node, model[:first] + [value for value, _ in new] + model[past:]))
    for node, model in versions:
        assert_same(node, model, random)
        value, element = random.choice(PAIRS)
        assert nodes.find_element(node, element, 0, len(model)) == (
            model.index(value) if value in model else -1
        )


@pytest.mark.parametrize("seed", SEEDS)
def test_an_object_follows_a_dict_while_it_grows_and_shrinks(seed: int) -> None:
    random = Random(seed)
    model: dict[str, Any] = {f"k{number}": "v" * 50 for number in range(seed % 2 * 300)}
    node = parse(minified(model))
    for step in range(1000):
        old, is_removal = node, step > 500 or random.random() < 0.1
        name = random.choice(list(model)) if is_removal and model else f"k{random.randrange(500)}"
        position = list(model).index(name) if name in model else -1
        if is_removal and model:
            assert nodes.text_of(nodes.member_at(node, position)[1]) == minified(model.pop(name))
            node = nodes.without(node, position)
        else:
            model[name], value = random.choice(PAIRS)
            node = nodes.with_member(node, minified(name), value)
        assert nodes.position_of(old, minified(name)) == position
        if step % 50 == 0:
            assert_same(node, model, random)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_incremental_builder_and_the_small_text_parser_accept_the_same_input(seed: int) -> None:
    random = Random(seed)
    members = [f'"{random.choice("abcdef")}": {json.dumps(value)}' for value in random.sample(CHOICES, 8)]
    text = ("{" + ", ".join(members) + "}").replace("],:", "xyz").encode()
    marks = [at for at, byte in enumerate(text) if byte in b'[]{},:"']
    for _ in range(150):
        at = random.choice(marks) + random.randrange(2)
        noise = random.choice(
            [b"", b",", b":", b"]", b"}", b"[", b'"', b"1", b" " * 5000, b"," + b" " * 5000]
        )
        damaged = text[:at] + noise + text[at + random.choice([0, 0, 1, len(text)]) :]
        try:
            expected = canonical(damaged)
        except JsonError:
            with pytest.raises(JsonError):
                parse(damaged)
        else:
            assert nodes.text_of(parse(damaged)) == expected


def test_a_large_object_takes_little_more_than_its_text_and_a_change_allocates_little() -> None:
    text = minified({f"key:{number}": "v" * 200 for number in range(2500)})
    tracemalloc.start()
    try:
        node = parse(text)
        accounted_bytes, total_bytes = memory_of(node), tracemalloc.get_traced_memory()[0]
        tracemalloc.reset_peak()
        nodes.with_member(node, b'"key:1234"', b"7")
        change_bytes = tracemalloc.get_traced_memory()[1] - total_bytes
        del node  # The total also includes the caches of orjson.
        used_bytes = total_bytes - tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert accounted_bytes == pytest.approx(used_bytes, rel=0.1)
    assert used_bytes < 1.3 * len(text) and change_bytes < 20_000
