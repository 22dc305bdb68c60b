"""The CRC16 of a key or of its hash tag, from which `redoubt.data.key_slot` derives the slot.

The hash tag is the non-empty text between the first `{` and the next `}`. The CRC is the XMODEM variant,
which `binascii.crc_hqx` computes. See "Hash tags" in the Redis Cluster specification. The compiled server
uses `slot_crc.pyx`.
"""

from __future__ import annotations

from binascii import crc_hqx


def tag_checksum(key: bytes) -> int:
    """Return the CRC16 of the key's hash tag, or of the whole key if it has no hash tag."""
    start = key.find(b"{")
    if start >= 0:
        end = key.find(b"}", start + 1)
        if end > start + 1:
            return crc_hqx(key[start + 1 : end], 0)
    return crc_hqx(key, 0)


def share_slot(keys: list[bytes], slot_mask: int) -> bool:
    """Return whether the checksums of all keys agree in the bits of `slot_mask`."""
    return len({tag_checksum(key) & slot_mask for key in keys}) <= 1
