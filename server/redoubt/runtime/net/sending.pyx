# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `sending.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_GET_SIZE
from cpython.exc cimport PyErr_SetFromErrno
from libc.errno cimport EBADF, EINTR, errno
from libc.string cimport memcpy, memset
from posix.uio cimport iovec

from redoubt.resp.pieces cimport clear_pieces

cdef extern from "<sys/ioctl.h>":
    int ioctl(int descriptor, unsigned long request, ...)

cdef extern from "<sys/socket.h>":
    struct msghdr:
        iovec *msg_iov
        size_t msg_iovlen

    ssize_t sendmsg(int descriptor, const msghdr *message, int flags)
    ssize_t send_to_socket "send"(int descriptor, const void *data, size_t size, int flags)

cdef enum:
    VECTORS_MAX = 1024
    PIECE_BYTES_MIN = 2048
    GATHERED_BYTES_MAX = 16 * 1024

PIECES_MAX = VECTORS_MAX


def send(int descriptor, bytes data not None):
    cdef ssize_t taken
    while True:
        taken = send_to_socket(descriptor, PyBytes_AS_STRING(data), len(data), 0)
        if taken >= 0:
            return taken
        if errno != EINTR:
            PyErr_SetFromErrno(OSError)


def send_pieces(int descriptor, list pieces not None):
    cdef iovec vectors[VECTORS_MAX]
    cdef char gathered[GATHERED_BYTES_MAX]
    cdef char *end = gathered
    cdef msghdr message
    cdef Py_ssize_t count = min(len(pieces), <Py_ssize_t>VECTORS_MAX)
    cdef Py_ssize_t index, taken
    cdef Py_ssize_t size = 0
    for index in range(count):
        piece = pieces[index]
        if not PyBytes_CheckExact(piece):
            return 0
        vectors[index].iov_base = PyBytes_AS_STRING(piece)
        vectors[index].iov_len = PyBytes_GET_SIZE(piece)
        size += PyBytes_GET_SIZE(piece)
    if size <= GATHERED_BYTES_MAX and count == len(pieces):
        for index in range(count):
            memcpy(end, vectors[index].iov_base, vectors[index].iov_len)
            end += vectors[index].iov_len
        taken = send_to_socket(descriptor, gathered, size, 0)
    elif count == 1 or size < PIECE_BYTES_MIN * count:
        return 0
    else:
        memset(&message, 0, sizeof(message))
        message.msg_iov = vectors
        message.msg_iovlen = count
        taken = sendmsg(descriptor, &message, 0)
    if taken < 0:
        return 0
    if taken == size and count == len(pieces):
        clear_pieces(pieces)
    return taken


def queued_bytes(int descriptor, unsigned long queue):
    cdef int size = 0
    if ioctl(descriptor, queue, &size) < 0 and errno == EBADF:
        PyErr_SetFromErrno(OSError)
    return size
