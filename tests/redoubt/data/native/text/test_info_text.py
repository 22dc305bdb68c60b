"""The text of INFO, compared with the Python twin."""

from __future__ import annotations

from hypothesis import example, given
from hypothesis import strategies as st

from redoubt.data.native.text import info_text
from tests.redoubt.twins import needs_kernels, twin_of

TEXTS = st.text() | st.binary().map(lambda data: data.decode("utf-8", "surrogateescape"))
NEAR_TIES = st.builds(
    lambda whole, power: (whole + 0.5) / 10**power, st.integers(0, 10**15), st.integers(1, 6)
)


@needs_kernels
@given(st.lists(TEXTS | st.lists(st.tuples(TEXTS, TEXTS | st.integers() | st.booleans()))))
@example(["", [("least", -(2**63)), ("large", 2**63)] * 2000, "x" * 200_000])
def test_the_kernel_and_its_twin_join_the_same_text(parts) -> None:
    assert info_text.joined_fields(parts) == twin_of(info_text).joined_fields(parts)


@needs_kernels
@given(st.floats() | st.floats(0, 1e9) | NEAR_TIES)
@example(-0.0)
@example(0.125)
@example(2.675)
@example(9.9999999)
def test_the_kernel_and_its_twin_round_alike(number) -> None:
    for places in range(9):
        assert info_text.fixed_point(number, places) == twin_of(info_text).fixed_point(number, places)
