"""The CRC16 of a key or of its hash tag, from which the cluster derives the slot."""

from __future__ import annotations

import re
from binascii import crc_hqx

from hypothesis import example, given
from hypothesis import strategies as st

from redoubt.data.native.buckets import slot_crc
from redoubt.data.native.buckets.slot_crc import tag_checksum
from tests.redoubt.twins import needs_kernels, twin_of


@given(st.lists(st.sampled_from([b"{", b"}"]) | st.binary(max_size=9), max_size=6).map(b"".join))
def test_the_checksum_is_that_of_the_first_tag_if_it_has_bytes(key: bytes) -> None:
    tag = re.match(rb"[^{]*\{([^}]+)\}", key)
    assert tag_checksum(key) == crc_hqx(tag[1] if tag else key, 0)


@needs_kernels
@given(
    st.lists(st.sampled_from([b"{", b"}", b"\0", b"\xff"]) | st.binary(max_size=9), max_size=8).map(b"".join)
)
@example(b"{}{a}")
@example(b"}{a}")
@example(b"{{a}}")
@example(bytes(range(256)).replace(b"{", b"") * 4)
def test_the_kernel_and_its_twin_agree_on_every_prefix_of_a_key(key: bytes) -> None:
    for length in range(len(key) + 1):
        assert slot_crc.tag_checksum(key[:length]) == twin_of(slot_crc).tag_checksum(key[:length])


@given(st.lists(st.sampled_from([b"a", b"{a}1", b"x{a}", b"b", b"{b}", b""]), max_size=4))
def test_keys_share_a_slot_if_their_tags_are_equal(keys: list[bytes]) -> None:
    expected = len({key.strip(b"x{}1") for key in keys}) <= 1
    assert slot_crc.share_slot(keys, 16383) == twin_of(slot_crc).share_slot(keys, 16383) == expected
