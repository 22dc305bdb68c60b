# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `readiness.py`, which documents the interface.

A timeout makes the kernel start and cancel a timer for each sleep, which costs 4% of a request. This version
sleeps without a timeout, and sets a timerfd only when uvloop's next deadline changes.
"""

import os

import uvloop.loop

from cpython.exc cimport PyErr_SetFromErrno
from cpython.pycapsule cimport PyCapsule_GetPointer
from libc.errno cimport EINTR, errno
from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memset
from posix.dlfcn cimport RTLD_LAZY, dlopen, dlsym
from posix.time cimport CLOCK_MONOTONIC, itimerspec
from posix.unistd cimport close

cdef extern from "<sys/epoll.h>" nogil:
    enum: EPOLLIN, EPOLLOUT, EPOLL_CLOEXEC, EPOLL_CTL_ADD, EPOLL_CTL_DEL, EPOLL_CTL_MOD
    const uint32_t EPOLLET

    struct epoll_event:
        uint32_t events
        int fd "data.fd"

    int epoll_create1(int flags)
    int epoll_ctl(int epoll, int operation, int descriptor, epoll_event *event)
    int epoll_wait(int epoll, epoll_event *events, int count, int timeout_ms)

cdef extern from "<sys/timerfd.h>":
    enum: TFD_CLOEXEC

    int timerfd_create(int clock, int flags)
    int timerfd_settime(int timer, int flags, const itimerspec *value, itimerspec *old)

cdef enum:
    READ_FLAG = 1
    WRITE_FLAG = 2
    SHIFT = 2
    EVENTS_MAX = 1024

READABLE = READ_FLAG
WRITABLE = WRITE_FLAG
FLAG_BITS = SHIFT
LOOP_EVENT = 0

ctypedef int (*loop_to_int)(void *) noexcept
ctypedef uint64_t (*loop_to_time)(void *) noexcept
ctypedef void (*loop_to_void)(void *) noexcept


cdef void *_libuv(str name) except NULL:
    cdef void *library = dlopen(os.fsencode(uvloop.loop.__file__), RTLD_LAZY)
    cdef void *function = dlsym(library, name.encode()) if library else NULL
    if not function:
        raise ImportError(f"this build of uvloop does not export {name}. Install a wheel of uvloop.")
    return function


cdef loop_to_int uv_backend_fd = <loop_to_int>_libuv("uv_backend_fd")
cdef loop_to_int uv_backend_timeout = <loop_to_int>_libuv("uv_backend_timeout")
cdef loop_to_time uv_now = <loop_to_time>_libuv("uv_now")
cdef loop_to_void uv_update_time = <loop_to_void>_libuv("uv_update_time")


cdef int _checked(int result) except -1:
    if result < 0:
        PyErr_SetFromErrno(OSError)
    return result


cdef class Readiness:
    cdef object loop
    cdef void *pointer
    cdef int epoll, timer, loop_descriptor
    cdef uint64_t timer_due_ms  # on uvloop's clock, or 0 if the timer is not running
    cdef epoll_event ready[EVENTS_MAX]

    def __cinit__(self, loop):
        self.epoll = self.timer = -1
        if not isinstance(loop, uvloop.loop.Loop):
            raise TypeError("expected an event loop of uvloop")
        self.loop = loop
        self.pointer = PyCapsule_GetPointer(uvloop.loop.libuv_get_loop_t_ptr(loop), NULL)
        self.loop_descriptor = uv_backend_fd(self.pointer)
        self.epoll = _checked(epoll_create1(EPOLL_CLOEXEC))
        self.timer = _checked(timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC))
        self._control(EPOLL_CTL_ADD, self.loop_descriptor, EPOLLIN)
        self._control(EPOLL_CTL_ADD, self.timer, EPOLLIN | EPOLLET)  # An edge needs no read.

    def __dealloc__(self):
        if self.pointer:
            close(self.epoll)
            close(self.timer)

    def change(self, int descriptor, int before, int flags):
        cdef int operation = EPOLL_CTL_DEL if not flags else EPOLL_CTL_MOD if before else EPOLL_CTL_ADD
        cdef uint32_t mask = (EPOLLIN if flags & READ_FLAG else 0) | (EPOLLOUT if flags & WRITE_FLAG else 0)
        self._control(operation, descriptor, mask)

    def is_loop_due(self):
        return uv_backend_timeout(self.pointer) == 0

    def wait(self, bint may_sleep):
        cdef int timeout_ms = -1 if may_sleep and self._prepare_sleep() else 0
        cdef int count, index, descriptor, flags
        cdef uint32_t mask
        cdef list events = []
        with nogil:
            count = epoll_wait(self.epoll, self.ready, EVENTS_MAX, timeout_ms)
        if count < 0 and errno != EINTR:  # A signal reaches uvloop through a descriptor.
            PyErr_SetFromErrno(OSError)
        uv_update_time(self.pointer)
        for index in range(count):
            descriptor, mask = self.ready[index].fd, self.ready[index].events
            if descriptor == self.timer:
                self.timer_due_ms = 0
            elif descriptor == self.loop_descriptor:
                events.append(LOOP_EVENT)
            else:
                flags = (READ_FLAG if mask & ~EPOLLOUT else 0) | (WRITE_FLAG if mask & ~EPOLLIN else 0)
                events.append(<long>descriptor << SHIFT | flags)
        return events

    cdef bint _prepare_sleep(self) except -1:
        """Make the timer run until uvloop's next deadline. Return False if uvloop is due now."""
        cdef itimerspec value
        cdef int timeout_ms = uv_backend_timeout(self.pointer)
        if timeout_ms > 0 and uv_now(self.pointer) + timeout_ms != self.timer_due_ms:
            uv_update_time(self.pointer)
            timeout_ms = uv_backend_timeout(self.pointer)
            memset(&value, 0, sizeof(value))
            value.it_value.tv_sec = timeout_ms // 1000
            value.it_value.tv_nsec = timeout_ms % 1000 * 1_000_000
            _checked(timerfd_settime(self.timer, 0, &value, NULL))
            self.timer_due_ms = uv_now(self.pointer) + timeout_ms
        return timeout_ms != 0

    cdef int _control(self, int operation, int descriptor, uint32_t mask) except -1:
        cdef epoll_event event
        memset(&event, 0, sizeof(event))
        event.events, event.fd = mask, descriptor
        return _checked(epoll_ctl(self.epoll, operation, descriptor, &event))
