"""The kernel of text queries, compared with its twin."""

from __future__ import annotations

from array import array

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.native.text import text_ops
from tests.redoubt.twins import twin_of

WORDS = st.lists(st.integers(0, 30) | st.integers(4090, 4130), max_size=40).map(
    lambda words: bytes(array("I", words))
)
PAGES = st.dictionaries(st.integers(0, 3), st.lists(st.none() | WORDS, min_size=2, max_size=2))


def ascending(values: st.SearchStrategy[int], **sizes: int) -> st.SearchStrategy[array]:
    return st.sets(values, **sizes).map(lambda found: array("I", sorted(found)))


IDS = st.integers(0, 40) | st.integers(0, 2**32 - 1)


@given(st.lists(PAGES, min_size=1, max_size=3), ascending(st.integers(0, 9)), ascending(st.integers(1, 30)))
def test_the_positions_match_the_twin(columns: list[dict], ids: array, wanted: array) -> None:
    twin = twin_of(text_ops)
    words, starts = text_ops.joined(columns, 2, ids)
    assert (words, starts) == twin.joined(columns, 2, ids)
    for some in (wanted, wanted[:1]):
        assert text_ops.positions(words, starts, some, 98) == twin.positions(words, starts, some, 98)


@given(
    ascending(st.integers(3, 40), min_size=1) | ascending(IDS, min_size=1),
    st.lists(st.tuples(ascending(IDS), st.lists(st.tuples(ascending(IDS), st.integers(1, 8)))), max_size=3),
    st.booleans(),
)
def test_the_scores_match_the_twin(ids: array, terms: list[tuple], has_norms: bool) -> None:
    results, norms = [], np.linspace(0.3, 9, len(ids)) if has_norms else None
    for block in (text_ops.Block(ids), twin_of(text_ops).Block(ids)):
        results.append(np.zeros(len(ids)))
        for holders, further in terms:
            block.add(results[-1], holders, 1.0, further, 2.5, norms)
    assert results[0] == pytest.approx(results[1], rel=1e-15)
