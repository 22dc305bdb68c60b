# cython: language_level=3
"""Read a `bytes` or a `bytearray` in place, and find out which vector instructions the CPU has.

A kernel compiles a function for a wider instruction set with the `target` attribute, inside
`#if HAS_X86_VECTORS`. Other processors, such as aarch64, use the portable variant, which the C compiler
vectorizes.
"""

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_CheckExact, PyByteArray_GET_SIZE
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_GET_SIZE
from libc.stdint cimport uint8_t

cdef extern from *:
    """
    #if defined(__x86_64__) && defined(__GNUC__)
    #define HAS_X86_VECTORS 1
    #include <immintrin.h>
    static int widest_vector_bits(void) {
        if (!__builtin_cpu_supports("avx2") || !__builtin_cpu_supports("popcnt")) return 128;
        return __builtin_cpu_supports("avx512vpopcntdq") ? 512 : 256;
    }
    #else
    #define HAS_X86_VECTORS 0
    static int widest_vector_bits(void) { return 128; }
    #endif
    """
    int widest_vector_bits()


cdef inline uint8_t *content_of(object buffer, Py_ssize_t *length) except NULL:
    if PyBytes_CheckExact(buffer):
        length[0] = PyBytes_GET_SIZE(buffer)
        return <uint8_t *>PyBytes_AS_STRING(buffer)
    if not PyByteArray_CheckExact(buffer):
        raise TypeError("expected bytes or a bytearray")
    length[0] = PyByteArray_GET_SIZE(buffer)
    return <uint8_t *>PyByteArray_AS_STRING(buffer)
