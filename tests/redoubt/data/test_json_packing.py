"""An array of floats takes about its binary size, and behaves exactly like its text."""

from __future__ import annotations

import json
import struct
from random import Random

import pytest

from redoubt.data.encodings.json_text import JsonError
from redoubt.data.json import nodes
from redoubt.data.json.builder import Builder, parse
from redoubt.data.json.tree import depths_in, length_of, memory_of
from redoubt.data.native.text.json_scan import canonical, items
from tests.effort import effort
from tests.redoubt.harness import Harness

ODD = ["-0.0", "-0", "1e300", "5e-324", "1E+22", "0.10", "7", "1" * 25, "null", '"a,]"', "[1.5]", '{"a":1.5}']


def vector(random: Random, count: int, code: str) -> list[float]:
    doubles = [random.gauss(0, 0.05) for _ in range(count)]
    return list(struct.unpack(f"{count}{code}", struct.pack(f"{count}{code}", *doubles)))


@pytest.mark.parametrize(("code", "digits", "width"), [("f", 99, 4), ("d", 99, 8), ("d", 8, 8)])
def test_a_vector_takes_its_binary_size_also_after_a_restore(code: str, digits: int, width: int) -> None:
    client = Harness().connect()
    text = json.dumps({"id": 1, "v": [round(number, digits) for number in vector(Random(1), 384, code)]})
    client.ask("JSON.SET", "k", "$", text)
    client.ask("RESTORE", "copy", 0, client.ask("DUMP", "k"))
    for key in ("k", "copy"):
        assert client.ask("JSON.GET", key) == canonical(text.encode())
        assert client.ask("MEMORY", "USAGE", key) < 384 * width + 1300


@pytest.mark.parametrize("seed", range(effort(test=24, proof=1000)))
def test_packed_floats_have_the_text_the_elements_and_the_changes_of_their_array(seed: int) -> None:
    random = Random(seed)
    words = [repr(number) for number in vector(random, random.choice([250, 1400]), random.choice("fd"))]
    words[random.choice([0, -1, random.randrange(len(words))])] = ODD[seed % len(ODD)]
    text = f"[{random.choice([',', ' , ']).join(words)}]".encode()
    node, expected = parse(text), canonical(text)
    model = items(expected)
    assert (nodes.text_of(node), length_of(node)) == (expected, len(expected))
    assert max(depths_in(node)) == 1 + (ODD[seed % len(ODD)][0] in "[{")
    assert [member[1] for member in nodes.members_of(node)] == model
    first, at = random.randrange(len(expected)), random.randrange(len(model))
    assert nodes.text_between(node, first, first + 99) == expected[first : first + 99]
    assert nodes.member_at(node, at)[1] == model[at]
    model[at : at + 1] = [b"true", b"1.5"]
    assert items(nodes.text_of(nodes.spliced(node, at, at + 1, [(b"", b"true"), (b"", b"1.5")]))) == model


@pytest.mark.parametrize("end", ["", ",", ",]", "}", ",,1.5]", " 1.5]", ",1e999]", "]]", ",1.]"])
def test_an_error_after_many_floats_is_reported(end: str) -> None:
    with pytest.raises(JsonError):
        parse(json.dumps(vector(Random(1), 300, "f"))[:-1].encode() + end.encode())


@pytest.mark.parametrize(("number", "is_rounded"), [("1.234567890123456789", True), ("0.50", False)])
def test_a_loader_notices_a_rounded_number_among_packed_floats(number: str, is_rounded: bool) -> None:
    text = json.dumps(vector(Random(1), 300, "d")).replace("[", f"[{number},").encode()
    builder = Builder(text, watches_numbers=True)
    while builder.result is None:
        builder.step()
    assert builder.has_rounded == is_rounded and memory_of(builder.result) < len(text) / 2
