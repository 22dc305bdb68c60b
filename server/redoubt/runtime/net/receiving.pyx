# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `receiving.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_FromStringAndSize
from cpython.exc cimport PyErr_SetFromErrno
from libc.errno cimport EAGAIN, EINTR, errno
from libc.string cimport memset
from posix.unistd cimport close

from redoubt.resp.wire cimport write_decimal

cdef extern from "Python.h":
    str PyUnicode_DecodeFSDefault(const char *text)

cdef extern from "<poll.h>":
    enum: POLLIN

    struct pollfd:
        int fd
        short events

    int poll(pollfd *descriptors, unsigned long count, int timeout_ms)

cdef extern from "<sys/socket.h>":
    enum: AF_INET, AF_INET6, SOCK_CLOEXEC, SOCK_NONBLOCK
    ctypedef unsigned int socklen_t

    struct sockaddr:
        unsigned short sa_family

    struct sockaddr_storage:
        pass

    int accept4(int listener, sockaddr *address, socklen_t *size, int flags)
    int getsockname(int descriptor, sockaddr *address, socklen_t *size)
    ssize_t recv(int descriptor, void *data, size_t size, int flags)

cdef extern from "<sys/un.h>":
    struct sockaddr_un:
        char sun_path[108]

cdef extern from "<arpa/inet.h>":
    enum: INET6_ADDRSTRLEN

    struct in_addr:
        pass

    struct in6_addr:
        pass

    struct sockaddr_in:
        unsigned short sin_port
        in_addr sin_addr

    struct sockaddr_in6:
        unsigned short sin6_port
        in6_addr sin6_addr

    const char *inet_ntop(int family, const void *address, char *text, socklen_t size)
    unsigned short ntohs(unsigned short number)

cdef union Address:
    sockaddr any
    sockaddr_in v4
    sockaddr_in6 v6
    sockaddr_un local
    sockaddr_storage room  # leaves a NUL byte behind the longest path

cdef enum:
    BUFFER_BYTES = 256_000

READ_BYTES = BUFFER_BYTES

cdef char _buffer[BUFFER_BYTES]


def receive(int descriptor):
    cdef ssize_t size = recv(descriptor, _buffer, BUFFER_BYTES, 0)
    if size >= 0:
        return PyBytes_FromStringAndSize(_buffer, size)
    if errno != EAGAIN and errno != EINTR:
        PyErr_SetFromErrno(OSError)
    return None


def accept(int listener):
    cdef Address peer, local
    cdef socklen_t size = sizeof(Address)
    cdef pollfd waiting
    cdef int descriptor
    # Every batch ends with an empty queue, which accept(2) notices only after it has allocated a socket.
    waiting.fd, waiting.events = listener, POLLIN
    if poll(&waiting, 1, 0) == 0:
        return None
    memset(&peer, 0, sizeof(Address))
    memset(&local, 0, sizeof(Address))
    descriptor = accept4(listener, &peer.any, &size, SOCK_NONBLOCK | SOCK_CLOEXEC)
    if descriptor < 0:
        if errno != EAGAIN:
            PyErr_SetFromErrno(OSError)
        return None
    try:
        size = sizeof(Address)
        if getsockname(descriptor, &local.any, &size) < 0:
            PyErr_SetFromErrno(OSError)
        return descriptor, _formatted(&peer), _formatted(&local)
    except BaseException:
        close(descriptor)
        raise


cdef str _formatted(Address *address):
    cdef char text[INET6_ADDRSTRLEN]
    cdef char *at = text
    cdef int index
    if address.any.sa_family == AF_INET:
        for index in range(4):
            at = write_decimal(at, (<unsigned char *>&address.v4.sin_addr)[index])
            at[0] = c"." if index < 3 else c":"
            at += 1
        at = write_decimal(at, ntohs(address.v4.sin_port))
        return text[: at - text].decode("ascii")
    if address.any.sa_family == AF_INET6:
        inet_ntop(AF_INET6, &address.v6.sin6_addr, text, sizeof(text))
        return f"[{at.decode('ascii')}]:{ntohs(address.v6.sin6_port)}"
    path = PyUnicode_DecodeFSDefault(address.local.sun_path)
    return f"{path}:0" if path else ""
