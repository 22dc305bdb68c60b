# cython: language_level=3
"""The C function that `slot_crc.pyx` exports."""

cdef unsigned int checksum_of(bytes key) noexcept
