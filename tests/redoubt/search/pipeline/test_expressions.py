"""The expression language, compared with examples, Python's arithmetic and the C library's dates."""

from __future__ import annotations

import time

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.resp.replies import CommandError
from redoubt.search.pipeline.expressions.functions import FUNCTIONS
from redoubt.search.pipeline.expressions.operators import OPERATORS
from redoubt.search.pipeline.expressions.parser import DEPTH_MAX, parse_expression
from redoubt.search.pipeline.expressions.times import format_time, parse_time
from redoubt.search.pipeline.ordering import sort_key
from redoubt.search.pipeline.values import Value, printed
from tests.effort import effort
from tests.redoubt.search.pipeline.shop import plain

# The timestamp is Thursday, 2024-02-29T13:14:15Z.
ROW = {b"t": 1709212455.0, b"s": b"Hello", b"a-b": 2.0, b"list": [b"x", 1.0, None]}
EXAMPLES = {
    "1 + 2 * 3 ^ 2": "19",
    "2 ^ 3 ^ 2": "512",
    "-7 % 4": "-3",
    "1 / 3": "0.333333333333",
    "1 / 0": "nan",
    "(-10) ^ 999": "-inf",
    "1 || 0 && 0": "1",
    "!1 == 0": "1",
    "'10' > 9 && '10' < '9' && 'a' != 0 && NULL < 0": "1",
    r"@a\-b-1": "1",
    r"'it\'s'": "it's",
    "exists(@absent) && @absent": "0",
    "case(exists(@absent), @absent, @s)": "Hello",
    "abs(-2) + ceil(0.1) + floor(-0.1) + sqrt(9) + log2(8) + log(exp(2))": "10",
    "log(0)": "-inf",
    "sqrt(@s)": "nan",
    "format('%s %s %s%%', UPPER(@s), lower(@s), strlen(@s))": "HELLO hello 5%",
    "substr(@s, 1, -1)": "ell",
    "substr(@s, -2, 9)": "lo",
    "contains('aaa', 'aa') + startswith(@s, 'He')": "3",
    "split(' a, b,,c')": ["a", "b", "c"],
    "strlen(to_str(to_number('1e3')))": "4",
    "timefmt(minute(@t))": "2024-02-29T13:14:00Z",
    "timefmt(hour(@t))": "2024-02-29T13:00:00Z",
    "timefmt(day(@t))": "2024-02-29T00:00:00Z",
    "timefmt(month(@t))": "2024-02-01T00:00:00Z",
    "format('%s %s %s', dayofweek(@t), dayofmonth(@t), dayofyear(@t))": "4 29 59",
    "year(@t) * 100 + monthofyear(@t)": "202401",
    "year(-1)": None,
    "parsetime('24-02-29 14:14:15+01:00', '%y-%m-%d %T%z')": "1709212455",
    "parsetime('13', '%m')": None,
    "geodistance('13.361389,38.115556', 15.087269, 37.502669)": "166274.26",
}
ERRORS = {
    "": "Syntax error at offset 0",
    "1 2": "Syntax error at offset 2",
    "(1": "Syntax error at offset 2",
    "'open": "Syntax error at offset 0",
    "price": "Unknown symbol 'price'",
    "sin(1)": "Unknown function name 'sin'",
    "abs()": "'abs' expects 1 arguments, but got 0",
    "@s + 1": "converting string 'Hello'",
    "strlen(1)": "'strlen'",
    "format('%d', 1)": "'%d'",
    "(" * 1000: "nested more than",
    "!" * 1000: "nested more than",
    "1^" * 1000: "nested more than",
    "1+" * 10_000: "exceeds 16384 bytes",
}
LEAVES = (
    "0",
    "-1",
    "0.5",
    "1e308",
    "6e16",
    "-6e16",
    "inf",
    "(0/0)",
    "NULL",
    "''",
    "'1,2'",
    "'%s%c'",
    "@s",
    "@list",
)
SYMBOLS = (*map(bytes.decode, OPERATORS), "&&", "||")
NAMES = (*map(bytes.decode, FUNCTIONS), "exists", "case", "matched_terms")
TIMESTAMPS = st.integers(-(10**10), 10**11)


def value_of(text: str) -> Value:
    return parse_expression(text.encode()).evaluate(ROW)


def assert_value_or_error(text: str) -> None:
    try:
        assert isinstance(printed(value_of(text)), bytes | list | None)
    except CommandError as error:
        assert error.text


@pytest.mark.parametrize("text", EXAMPLES)
def test_an_expression_has_the_documented_value(text: str) -> None:
    assert plain(printed(value_of(text))) == EXAMPLES[text]


@pytest.mark.parametrize("text", ERRORS, ids=lambda text: text[:16])
def test_an_error_names_its_cause(text: str) -> None:
    with pytest.raises(CommandError) as caught:
        value_of(text)
    assert ERRORS[text] in caught.value.text.decode()


def test_the_largest_expressions_fit_the_stack() -> None:
    assert value_of("1+" * 8000 + "1") == 8001
    assert value_of("0||1&&1==0<0+1*abs(" * DEPTH_MAX + "1" + ")" * DEPTH_MAX) == 1


@given(
    st.recursive(
        st.floats(-99, 99).map(repr),
        lambda inner: (
            st.tuples(inner, st.sampled_from("+-*"), inner).map("".join) | inner.map("({})/3".format)
        ),
        max_leaves=10,
    )
)
def test_arithmetic_agrees_with_python(text: str) -> None:
    assert value_of(text) == eval(text)


def test_every_function_and_operator_handles_every_type() -> None:
    for left in LEAVES:
        for name in NAMES:
            assert_value_or_error(f"{name}({left})")
        for right in LEAVES:
            for symbol in SYMBOLS:
                assert_value_or_error(f"{left}{symbol}{right}")
            for name, function in FUNCTIONS.items():
                for count in range(1, min(function.arguments_max, 4)):
                    assert_value_or_error(f"{name.decode()}({left}{f',{right}' * count})")


@settings(max_examples=effort(test=200, proof=20_000))
@given(st.lists(st.sampled_from([*LEAVES, *SYMBOLS, *NAMES, *"(),!@'\\"]) | st.text(max_size=3)))
def test_any_text_gives_a_value_or_an_error(tokens: list[str]) -> None:
    assert_value_or_error("".join(tokens))


@given(TIMESTAMPS)
def test_dates_are_printed_as_by_strftime(timestamp: int) -> None:
    layout = " ".join(f"%{letter}" for letter in "aAbBcCdDeFgGhHIjklmMnprRStTuUVwWyY%") + "%-d%_m"
    assert format_time(timestamp, layout.encode()).decode() == time.strftime(layout, time.gmtime(timestamp))


@given(TIMESTAMPS, st.sampled_from([b"%FT%TZ", b"%c", b"%Y%j%H%M%S", b"%A, %B %e %Y %r %z"]))
def test_a_printed_date_can_be_parsed(timestamp: int, layout: bytes) -> None:
    assert parse_time(format_time(timestamp, layout), layout) == timestamp


@given(st.lists(st.lists(st.sampled_from([0, 1, 254, 255]), max_size=3).map(bytes)))
def test_descending_keys_reverse_the_order_of_strings(texts: list[bytes]) -> None:
    assert sorted(texts, key=lambda text: sort_key(text, True)) == sorted(texts, reverse=True)
