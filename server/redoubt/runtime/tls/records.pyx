# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False, auto_pickle=False
"""The compiled version of `records.py`, which documents the interface.

The functions come from the library that `ssl` has loaded, so the build needs no OpenSSL. All sessions share
one BIO, whose input and output are set only during a call. No call releases the GIL.

Sources: BIO_meth_new(3), SSL_set_bio(3), SSL_read(3).
"""

import _ssl
import os
from ssl import SSLError

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, _PyBytes_Resize
from cpython.object cimport PyObject
from cpython.ref cimport Py_XDECREF
from libc.string cimport memmove
from posix.dlfcn cimport RTLD_LAZY, dlopen, dlsym

cdef extern from "Python.h":
    PyObject *new_bytes "PyBytes_FromStringAndSize"(const char *text, Py_ssize_t size) except NULL

cdef enum:
    # From OpenSSL's headers.
    BIO_TYPE_SOURCE_SINK = 0x400
    BIO_CTRL_FLUSH = 11
    BIO_RETRY_READ = 0x09
    SSL_ERROR_WANT_READ = 2
    SSL_ERROR_ZERO_RETURN = 6
    RECORD_BYTES_MAX = 16384
    # The overhead of a record in TLS 1.3. The output grows if a cipher needs more.
    RECORD_OVERHEAD_BYTES = 22
    FUNCTIONS = 17


cdef struct Library:
    # In the order of NAMES.
    void *(*new_method)(int kind, const char *name) noexcept
    int (*set_read)(void *method, void *function) noexcept
    int (*set_write)(void *method, void *function) noexcept
    int (*set_control)(void *method, void *function) noexcept
    void *(*new_bio)(void *method) noexcept
    void (*set_init)(void *bio, int is_ready) noexcept
    void (*set_flags)(void *bio, int flags) noexcept
    int (*share)(void *bio) noexcept
    void (*set_bio)(void *ssl, void *incoming, void *outgoing) noexcept
    int (*read)(void *ssl, void *to, size_t room, size_t *count) noexcept
    int (*write)(void *ssl, const void *data, size_t size, size_t *count) noexcept
    int (*pending)(void *ssl) noexcept
    int (*shut_down)(void *ssl) noexcept
    int (*outcome)(void *ssl, int result) noexcept
    unsigned long (*last_error)() noexcept
    void (*clear_errors)() noexcept
    const char *(*reason)(unsigned long error) noexcept


NAMES = b"""
BIO_meth_new BIO_meth_set_read BIO_meth_set_write BIO_meth_set_ctrl BIO_new BIO_set_init BIO_set_flags
BIO_up_ref SSL_set_bio SSL_read_ex SSL_write_ex SSL_pending SSL_shutdown SSL_get_error
ERR_peek_last_error ERR_clear_error ERR_reason_error_string
"""


cdef struct SocketFields:
    # The first fields of `_ssl._SSLSocket`. `take_over` checks those around `ssl`.
    PyObject *socket
    void *ssl
    PyObject *context


cdef struct Output:
    # A bytes object that is still being written, or NULL.
    PyObject *text
    size_t size
    size_t used


cdef Library _library
cdef void *_bio = NULL
cdef const char *_input = NULL
cdef size_t _input_bytes = 0
cdef Output _output = Output(NULL, 0, 0)


@cython.final
@cython.no_gc
cdef class Records:
    cdef object owner  # keeps `ssl` alive
    cdef void *ssl
    cdef list protocol_out
    cdef readonly bint is_peer_closed
    # At least the size of the incomplete record that OpenSSL holds.
    cdef size_t carried_bytes

    def decrypt(self, bytes ciphertext not None):
        global _input, _input_bytes
        cdef Output plaintext = Output(NULL, 0, 0)
        _input = PyBytes_AS_STRING(ciphertext)
        _input_bytes = len(ciphertext)
        try:
            self.read_all(&plaintext)
            return _finish(&plaintext)
        finally:
            _input_bytes = 0
            _discard(&plaintext)
            self.keep_protocol_records()

    def encrypt(self, bytes plaintext not None):
        cdef size_t count, done = 0, size = len(plaintext)
        try:
            _reserve(&_output, size + (size // RECORD_BYTES_MAX + 1) * RECORD_OVERHEAD_BYTES)
            while done < size:
                if _library.write(self.ssl, PyBytes_AS_STRING(plaintext) + done, size - done, &count) != 1:
                    raise _failure()
                done += count
            return _finish(&_output)
        finally:
            self.keep_protocol_records()

    def shut_down(self):
        _library.shut_down(self.ssl)
        _library.clear_errors()
        self.keep_protocol_records()

    cdef int read_all(self, Output *plaintext) except -1:
        cdef size_t count, needed = _input_bytes + self.carried_bytes
        cdef int outcome
        cdef char *to
        self.carried_bytes = 0
        if _library.last_error():  # SSL_get_error would blame this session.
            _library.clear_errors()
        while needed:
            to = _reserve(plaintext, needed)
            if _library.read(self.ssl, to, plaintext.size - plaintext.used, &count) != 1:
                outcome = _library.outcome(self.ssl, 0)
                if outcome == SSL_ERROR_ZERO_RETURN:
                    self.is_peer_closed = True
                elif outcome != SSL_ERROR_WANT_READ:
                    raise _failure()
                self.carried_bytes = min(needed, <size_t>RECORD_BYTES_MAX)
                break
            plaintext.used += count
            needed = _input_bytes + _library.pending(self.ssl)
        return 0

    cdef int keep_protocol_records(self) except -1:
        try:
            if _output.used:
                self.protocol_out.append(_finish(&_output))
        finally:
            _discard(&_output)
        return 0


def take_over(tls, list protocol_out not None):
    cdef Records records = Records()
    records.owner = tls._sslobj
    records.protocol_out = protocol_out
    context = tls.context
    cdef SocketFields *fields = <SocketFields *>(<PyObject *>records.owner + 1)
    if type(records.owner) is not _ssl._SSLSocket or fields.socket or fields.context != <PyObject *>context:
        return None
    if _bio == NULL and not _load():
        return None
    records.ssl = fields.ssl
    _library.share(_bio)
    _library.set_bio(records.ssl, _bio, _bio)
    return records


cdef bint _load() except -1:
    global _bio
    cdef void *functions[FUNCTIONS]
    cdef bytes name, path = os.fsencode(getattr(_ssl, "__file__", ""))
    cdef void *handle = dlopen(<const char *>path if path else NULL, RTLD_LAZY)
    cdef int index
    for index, name in enumerate(NAMES.split()):
        functions[index] = dlsym(handle, name) if handle != NULL else NULL
        if functions[index] == NULL:
            return False
    memmove(&_library, functions, sizeof(functions))
    cdef void *method = _library.new_method(BIO_TYPE_SOURCE_SINK, "redoubt")
    if method == NULL:
        return False
    _library.set_read(method, <void *>_read)
    _library.set_write(method, <void *>_write)
    _library.set_control(method, <void *>_control)
    _bio = _library.new_bio(method)
    if _bio != NULL:
        _library.set_init(_bio, 1)
    return _bio != NULL


cdef int _read(void *bio, char *to, int room) noexcept:
    global _input, _input_bytes
    cdef size_t count = min(<size_t>room, _input_bytes)
    if not count:
        _library.set_flags(bio, BIO_RETRY_READ)
        return -1
    memmove(to, _input, count)
    _input += count
    _input_bytes -= count
    return count


cdef int _write(void *bio, const char *data, int size) noexcept:
    try:
        memmove(_reserve(&_output, size), data, size)
    except MemoryError:
        return -1
    _output.used += size
    return size


cdef long _control(void *bio, int command, long number, void *pointer) noexcept:
    return command == BIO_CTRL_FLUSH


cdef object _failure():
    cdef const char *reason = _library.reason(_library.last_error())
    _library.clear_errors()
    return SSLError(_ssl.SSL_ERROR_SSL, reason.decode("latin-1") if reason else "the session has ended")


cdef char *_reserve(Output *output, size_t size) except NULL:
    # Return the address of at least `size` free bytes. A failure empties the output.
    cdef Output grown = output[0]
    if grown.used + size > grown.size:
        output[0] = Output(NULL, 0, 0)
        grown.size = grown.used + size
        if grown.text == NULL:
            grown.text = new_bytes(NULL, grown.size)
        else:
            _PyBytes_Resize(&grown.text, grown.size)
        output[0] = grown
    return PyBytes_AS_STRING(<object>grown.text) + grown.used


cdef bytes _finish(Output *output):
    # Empty the output, and return its bytes.
    try:
        if not output.used:
            return b""
        _PyBytes_Resize(&output.text, output.used)
        return <bytes>output.text
    finally:
        _discard(output)


cdef inline void _discard(Output *output) noexcept:
    Py_XDECREF(output.text)
    output[0] = Output(NULL, 0, 0)
