"""The JSON kernel agrees with its twin, and the canonical form keeps every value."""

from __future__ import annotations

import json
from random import Random
from types import ModuleType
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings.json_text import JsonError
from redoubt.data.native.text import json_scan
from tests.effort import effort
from tests.redoubt.json_values import NAMES, VALUES, minified
from tests.redoubt.twins import needs_kernels, twin_of

SAMPLE = (
    '{"a": [0,-1.5, 1.0,true,false,null], "b":{"a":"é€😀\\u00E9\\n\\"","aa":{}},"a long name":[[]] }'.encode()
)
NOISE = b'ab"\\/u{}[],: \t019.-+e\x00\x1f\x7f\x80\x8f\x90\x9f\xa0\xbf\xc0\xc2\xe0\xed\xf0\xf4\xf5'


def outcome(module: ModuleType, text: bytes) -> bytes | str:
    try:
        return module.canonical(text)
    except JsonError as error:
        return error.located(text)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (b' { "a" : 1, "b": 2, "\\u0061": 3 } ', b'{"a":3,"b":2}'),
        (b'{"a":1,"b":{"a":2},"a":3}', b'{"a":3,"b":{"a":2}}'),
        (b'[1.50,1E2,1e16,1e-0,-0,"-0 1e+5",0.0000001]', b'[1.5,100.0,1e16,1.0,-0.0,"-0 1e+5",1e-7]'),
        (b"[18446744073709551615,18446744073709551616]", b"[18446744073709551615,1.8446744073709552e19]"),
        (b'"\\u00e9\\/\\u0001"', '"é/\\u0001"'.encode()),
        (b"", "EOF while parsing a value at line 1 column 0"),
        (b"[1,\n x]", "expected value at line 2 column 2"),
        ('[1,\n"café"]'.encode("latin-1"), "invalid UTF-8 at line 2 column 5"),
        ("{}".encode("utf-8-sig"), "unexpected byte order mark (BOM) at line 1 column 1"),
        (b"1 2", "trailing characters at line 1 column 3"),
        (b"1e400", "number out of range at line 1 column 5"),
    ],
)
def test_the_canonical_form(text: bytes, expected: bytes | str) -> None:
    assert outcome(json_scan, text) == expected


@given(VALUES, st.booleans(), st.sampled_from([None, 1]))
def test_every_spelling_of_a_value_has_one_form(value: Any, is_ascii: bool, indent: int | None) -> None:
    text = json_scan.canonical(json.dumps(value, ensure_ascii=is_ascii, indent=indent).encode())
    assert repr(json.loads(text)) == repr(value)
    assert text == twin_of(json_scan).canonical(minified(value))


@needs_kernels
@given(st.lists(VALUES, max_size=4) | st.dictionaries(NAMES, VALUES, max_size=4))
def test_both_forms_find_the_same_items(value: Any) -> None:
    twin, text = twin_of(json_scan), minified(value)
    assert json_scan.items(text) == twin.items(text)
    assert json_scan.item_count(text) == twin.item_count(text)
    for index in range(10):
        assert json_scan.item_start(text, index) == twin.item_start(text, index)
    for name in [*twin.items(text), b'"absent"'] if isinstance(value, dict) else []:
        assert json_scan.find_name(text, name) == twin.find_name(text, name)


@needs_kernels
def test_both_forms_agree_on_damaged_text_and_on_numbers() -> None:
    twin, random = twin_of(json_scan), Random(1)
    for _ in range(effort(test=5000, proof=300_000)):
        at = random.randrange(len(SAMPLE))
        noise = bytes(random.choices(NOISE, k=random.randrange(3)))
        text = SAMPLE[:at] + noise + SAMPLE[at + random.choice([0, 1, 1, 2, 100]) :]
        assert outcome(json_scan, text) == outcome(twin, text), text
        assert json_scan.depth(text) == twin.depth(text), text
        assert json_scan.item_end(text, at // 2, at) == twin.item_end(text, at // 2, at), text
        power = random.randint(-6, 21)
        value = random.choice([random.uniform(-1, 1) * 10**power, 2.0 ** (3 * power)])
        number = b"%.*f" % (random.choice([0, 2, *range(max(14 - power, 0), 20 - power)]), value)
        assert outcome(json_scan, number) == outcome(twin, number)
