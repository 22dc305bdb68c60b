"""The kernel for growable strings and its Python twin behave the same."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.native.strings import text_buffer
from tests.redoubt.twins import needs_kernels, twin_of

POSITIONS = st.integers(-3, 40)


@needs_kernels
@given(st.lists(st.tuples(st.integers(0, 40), st.binary(max_size=9), POSITIONS, POSITIONS)))
def test_both_forms_write_and_read_the_same_bytes(steps: list[tuple[int, bytes, int, int]]) -> None:
    twin = twin_of(text_buffer)
    found, expected = bytearray(), bytearray()
    for offset, patch, first, past in steps:
        text_buffer.write_range(found, offset, patch)
        twin.write_range(expected, offset, patch)
        assert found == expected
        assert text_buffer.read_range(found, first, past) == twin.read_range(expected, first, past)


def test_a_negative_offset_is_refused() -> None:
    with pytest.raises(IndexError):
        text_buffer.write_range(bytearray(4), -1, b"x")
