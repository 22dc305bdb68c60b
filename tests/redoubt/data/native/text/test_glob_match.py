"""The glob kernel and its Python twin accept the same strings."""

from __future__ import annotations

from hypothesis import example, given, settings
from hypothesis import strategies as st

from redoubt.data.native.text import glob_match
from tests.redoubt.twins import needs_kernels, twin_of

TOKENS = [b"a", b"B", b"*", b"*", b"?", b"[", b"]", b"^", b"-", b"\\", b"\xff", b"[a-c]", b"[^b]", b"[Z-a]"]
PATTERNS = st.lists(st.sampled_from(TOKENS), max_size=7).map(b"".join)
TEXTS = st.lists(st.sampled_from(b"aaAbBcz*[]^-\\\xff\0"), max_size=5).map(bytes)


@needs_kernels
@settings(max_examples=400)
@example(b"*ab*b", False, [b"aabb", b"aab", b"abab", b"b"])
@example(b"*[*]*", True, [b"*", b"a*b", b"ab"])
@given(PATTERNS, st.booleans(), st.lists(TEXTS, max_size=8))
def test_both_forms_match_the_same_texts(pattern: bytes, ignores_case: bool, texts: list[bytes]) -> None:
    texts = [*texts, b"", pattern, *(bytes([byte]) for byte in pattern)]
    expected = twin_of(glob_match).Matcher(pattern, ignores_case).select(texts)
    matcher = glob_match.Matcher(pattern, ignores_case)
    assert matcher.select(texts) == [text for text in texts if matcher.matches(text)] == expected


def test_the_last_piece_is_tried_only_at_the_end_of_the_text() -> None:
    # Trying the piece at every position would take 10**11 steps.
    assert not glob_match.Matcher(b"*" + b"a" * 5000 + b"b", False).matches(b"a" * 20_000_000)
