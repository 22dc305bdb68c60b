# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `slot_crc.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from libc.stdint cimport uint8_t, uint16_t
from libc.string cimport memchr

from binascii import crc_hqx

# Slicing-by-4 tables: the CRC of each byte followed by 0 to 3 zero bytes.
cdef uint16_t TABLES[4][256]
for zeros in range(4):
    for byte in range(256):
        TABLES[zeros][byte] = crc_hqx(bytes([byte]) + bytes(zeros), 0)


cdef unsigned int checksum_of(bytes key) noexcept:
    cdef const uint8_t *at = <const uint8_t *>PyBytes_AS_STRING(key)
    cdef const uint8_t *past = at + PyBytes_GET_SIZE(key)
    cdef const uint8_t *opening = <const uint8_t *>memchr(at, c"{", past - at)
    cdef const uint8_t *closing
    cdef uint16_t crc = 0
    if opening != NULL:
        closing = <const uint8_t *>memchr(opening, c"}", past - opening)
        if closing != NULL and closing > opening + 1:
            at = opening + 1
            past = closing
    while past - at >= 4:
        crc = TABLES[3][at[0] ^ crc >> 8] ^ TABLES[2][at[1] ^ crc & 255] ^ TABLES[1][at[2]] ^ TABLES[0][at[3]]
        at += 4
    while at < past:
        crc = crc << 8 ^ TABLES[0][at[0] ^ crc >> 8]
        at += 1
    return crc


def tag_checksum(bytes key not None):
    return checksum_of(key)


def share_slot(list keys not None, unsigned int slot_mask):
    cdef unsigned int slot = 0
    cdef Py_ssize_t index
    for index in range(len(keys)):
        if index == 0:
            slot = checksum_of(<bytes?>keys[0]) & slot_mask
        elif checksum_of(<bytes?>keys[index]) & slot_mask != slot:
            return False
    return True
