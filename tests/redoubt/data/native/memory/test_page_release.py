"""Releasing the pages of a large string touches only pages that belong to that string alone."""

from __future__ import annotations

import ctypes
from mmap import PAGESIZE
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.native.memory import page_release
from tests.redoubt.twins import needs_kernels, twin_of

LENGTHS = st.builds(
    lambda pages, extra: pages * PAGESIZE + extra, st.integers(0, 6), st.integers(2, PAGESIZE)
)
TYPES = st.sampled_from([bytes, bytearray])


def address_of(string: bytes | bytearray) -> int:
    """Return the address of the first byte of a string."""
    if isinstance(string, bytearray):
        return ctypes.addressof(ctypes.c_char.from_buffer(string))
    return id(string) + bytes.__basicsize__ - 1


@needs_kernels
@given(TYPES, LENGTHS, st.integers(0, 7), st.integers(1, 7))
def test_only_whole_pages_inside_the_requested_range_are_zeroed(kind, length, first_page, pages) -> None:
    strings = [kind(b"y" * length), kind(b"x" * length)]
    expected = bytearray(b"x" * length)
    assert not twin_of(page_release).drop_pages(strings, first_page * PAGESIZE, pages * PAGESIZE)
    assert strings[-1] == expected

    whole_pages = range(-address_of(strings[-1]) % PAGESIZE, length - PAGESIZE + 1, PAGESIZE)
    released = whole_pages[first_page : first_page + pages]
    for start in released:
        expected[start : start + PAGESIZE] = bytes(PAGESIZE)
    assert page_release.drop_pages(strings, first_page * PAGESIZE, pages * PAGESIZE) == bool(released)
    assert strings == [b"y" * length, expected]


@needs_kernels
@given(TYPES, LENGTHS)
def test_a_string_with_another_reference_is_left_alone(kind, length) -> None:
    shared = kind(b"x" * length)
    for module in (page_release, twin_of(page_release)):
        assert not module.drop_pages([shared], 0, 1 << 20)
        assert shared == b"x" * length


@needs_kernels
@pytest.mark.parametrize("length", [2, 2 << 20, (6 << 20) + 5])
def test_only_a_string_without_other_references_moves(length) -> None:
    shared = b"x" * length
    assert page_release.move_pages([shared]) is None
    strings = [b"x" * length]
    assert twin_of(page_release).move_pages(strings) is None
    assert page_release.move_pages(strings) == shared and not strings


@needs_kernels
@given(LENGTHS, LENGTHS)
def test_a_buffer_keeps_its_content_when_it_moves(length, added) -> None:
    content, outcomes = Random(length).randbytes(length), []
    for module in (page_release, twin_of(page_release)):
        buffer = module.with_capacity(bytearray(content), length + added)
        buffer += bytes(added)
        outcomes.append((module.take_bytes(buffer), buffer))
    assert outcomes == [(content + bytes(added), b"")] * 2
