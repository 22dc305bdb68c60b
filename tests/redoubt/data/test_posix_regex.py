"""The text that ARGREP searches for before it runs a regular expression."""

from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.algorithms.posix_regex import InvalidRegex, compile_regex, required_text

TOKENS = rb"a b a b A ] ( ) (a|b) | * + ? {0} {,2} [ab] . ^ $ \b \x61 \Q\E (?i)".split()
TEXTS = [bytes(letters) for length in range(5) for letters in product(b"abA]", repeat=length)]


@pytest.mark.parametrize(
    ("pattern", "text"),
    [(b"^error: [0-9]+", b"error: "), (b"colou?r", b"colo"), (b"(GET|PUT) /a", b" /a"), (b"ab|c", b"")],
)
def test_the_longest_required_text_is_found(pattern, text):
    assert required_text(pattern) == text


@given(st.lists(st.sampled_from(TOKENS), min_size=1, max_size=6).map(b"".join))
def test_every_match_contains_the_required_text(pattern):
    try:
        matches = compile_regex(pattern, False)
    except InvalidRegex:
        return
    assert [text for text in TEXTS if required_text(pattern) not in text and matches(text)] == []
