# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `encoder.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_Check, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.float cimport PyFloat_AS_DOUBLE, PyFloat_CheckExact
from cpython.list cimport PyList_Append, PyList_Check
from cpython.long cimport PyLong_AsLongLongAndOverflow, PyLong_Check
from cpython.object cimport Py_TYPE, PyObject
from cpython.tuple cimport PyTuple_Check
from libc.string cimport memcpy

from redoubt.resp.wire cimport (
    BULK_FRAME_BYTES_MAX,
    DOUBLE_REPLY_BYTES_MAX,
    HEADER_BYTES_MAX,
    put_bulk,
    put_double,
    put_header,
    put_integer,
    put_line_end,
)

from redoubt.resp import reply_types

cdef extern from "Python.h":
    int Py_EnterRecursiveCall(const char *where)
    void Py_LeaveRecursiveCall()
    Py_ssize_t Py_REFCNT(object instance)

cdef enum:
    PIECE_BYTES_MAX = 16384
    # A string of this size costs less as a piece of its own than as a copy.
    SHARED_BYTES_MIN = 1024
    # A reply beyond LONG_REPLY_BYTES also shares smaller strings, which bounds its memory per item.
    LONG_REPLY_BYTES = 65536
    LONG_REPLY_SHARED_BYTES_MIN = 128
    # A piece costs about 100 bytes, and saves nothing if only the reply refers to the string. `encode_items`
    # therefore copies such a string up to this size. Its list and the loop over that list hold two references.
    TEMPORARY_BYTES_MAX = 8000
    TEMPORARY_REFERENCES = 2


# Collects small output in `data`, and appends it to `out` as one piece.
cdef struct Writer:
    char *at
    PyObject *out
    Py_ssize_t appended_bytes
    Py_ssize_t shared_bytes_min
    Py_ssize_t temporary_bytes_max
    int resp
    char data[PIECE_BYTES_MAX]


cdef object Double = reply_types.Double
cdef object Encoded = reply_types.Encoded
cdef object FlatMap = reply_types.FlatMap
cdef object MapReply = reply_types.MapReply
cdef object Pairs = reply_types.Pairs
cdef object Pieces = reply_types.Pieces
cdef object Push = reply_types.Push
cdef object Pushes = reply_types.Pushes
cdef object SetReply = reply_types.SetReply
cdef object SimpleString = reply_types.SimpleString
cdef object encoded_rare_type = reply_types.encoded_rare_type


def encode(reply, int resp, list out not None):
    return _encode(reply, resp, out)


def encode_items(list items not None, int resp, list out not None):
    cdef Writer writer
    _open(&writer, resp, out, TEMPORARY_BYTES_MAX)
    for item in items:
        _write(&writer, item)
    _flush(&writer)
    return writer.appended_bytes


def encoded(reply, int resp=2):
    cdef list out = []
    _encode(reply, resp, out)
    return out[0] if len(out) == 1 else b"".join(out)


def encode_command(list argv not None):
    cdef Py_ssize_t size = _header_bytes(len(argv))
    cdef char *at
    for word in argv:
        if not PyBytes_Check(word):
            return encoded([bytes(memoryview(each)) for each in argv])
        size += _header_bytes(PyBytes_GET_SIZE(word)) + PyBytes_GET_SIZE(word) + 2
    command = PyBytes_FromStringAndSize(NULL, size)
    at = put_header(PyBytes_AS_STRING(command), c"*", len(argv))
    for word in argv:
        at = put_bulk(at, PyBytes_AS_STRING(word), PyBytes_GET_SIZE(word))
    return command


cdef inline Py_ssize_t _header_bytes(Py_ssize_t number) noexcept:
    cdef Py_ssize_t size = 4
    while number > 9:
        number //= 10
        size += 1
    return size


cdef inline void _open(Writer *writer, int resp, list out, Py_ssize_t temporary_bytes_max) noexcept:
    writer.at = writer.data
    writer.out = <PyObject *>out
    writer.appended_bytes = 0
    writer.shared_bytes_min = SHARED_BYTES_MIN
    writer.temporary_bytes_max = temporary_bytes_max
    writer.resp = resp


cdef inline Py_ssize_t _encode(object reply, int resp, list out) except -1:
    cdef Writer writer
    _open(&writer, resp, out, 0)
    _write(&writer, reply)
    _flush(&writer)
    return writer.appended_bytes


cdef inline int _write(Writer *writer, object reply) except -1:
    cdef Py_ssize_t length
    if not PyBytes_Check(reply):
        return _write_other(writer, reply)
    length = PyBytes_GET_SIZE(reply)
    if length < writer.shared_bytes_min or (
        length <= writer.temporary_bytes_max and Py_REFCNT(reply) <= TEMPORARY_REFERENCES
    ):
        _reserve(writer, length + BULK_FRAME_BYTES_MAX)
        writer.at = put_bulk(writer.at, PyBytes_AS_STRING(reply), length)
        return 0
    _write_header(writer, c"$", length)
    _flush(writer)
    _append(writer, reply)
    writer.at = put_line_end(writer.at)
    return 0


cdef int _write_other(Writer *writer, object reply) except -1:
    cdef int overflow = 0
    cdef long long number
    if PyLong_Check(reply):
        number = PyLong_AsLongLongAndOverflow(reply, &overflow)
        if overflow:
            return _write_wire(writer, b":%d\r\n" % reply)
        _reserve(writer, HEADER_BYTES_MAX)
        writer.at = put_integer(writer.at, number)
        return 0
    if PyFloat_CheckExact(reply):
        return _write_double(writer, PyFloat_AS_DOUBLE(reply))
    if reply is None:
        return _write_wire(writer, b"$-1\r\n" if writer.resp == 2 else b"_\r\n")
    if Py_EnterRecursiveCall(" while encoding a reply"):
        return -1
    try:
        if PyList_Check(reply):
            _write_items(writer, c"*", 1, <list>reply)
        elif PyTuple_Check(reply):
            _write_header(writer, c"*", len(<tuple>reply))
            for item in <tuple>reply:
                _write(writer, item)
        else:
            _write_instance(writer, reply)
    finally:
        Py_LeaveRecursiveCall()
    return 0


cdef int _write_instance(Writer *writer, object reply) except -1:
    kind = <object>Py_TYPE(reply)
    if kind is Encoded or kind is SimpleString:
        return _write_wire(writer, reply.wire)
    if kind is Double:
        text = reply.text
        if not text:
            return _write_double(writer, reply.value)
        return _write(writer, text) if writer.resp == 2 else _write_wire(writer, b"," + text + b"\r\n")
    if kind is FlatMap or kind is Pairs or kind is SetReply or kind is Push:
        if writer.resp == 2:
            return _write_items(writer, c"*", 1, reply.items)
        if kind is Pairs:
            return _write_pairs(writer, reply.items)
        if kind is FlatMap:
            return _write_items(writer, c"%", 2, reply.items)
        return _write_items(writer, c"~" if kind is SetReply else c">", 1, reply.items)
    if kind is MapReply:
        return _write_map(writer, reply.pairs)
    if kind is Pieces:
        _flush(writer)
        for piece in reply.pieces:
            _append(writer, <bytes?>piece)
        return 0
    if kind is Pushes:
        for push in reply.pushes:
            _write(writer, push)
        return 0
    return _write_wire(writer, encoded_rare_type(reply, writer.resp))


cdef int _write_items(Writer *writer, char mark, Py_ssize_t width, list items) except -1:
    # The header counts groups of `width` items.
    assert width == 1 or len(items) % 2 == 0
    _write_header(writer, mark, len(items) if width == 1 else len(items) // 2)
    for item in items:
        _write(writer, item)
    return 0


cdef int _write_pairs(Writer *writer, list items) except -1:
    cdef bint is_first = True
    assert len(items) % 2 == 0
    _write_header(writer, c"*", len(items) // 2)
    for item in items:
        if is_first:
            _write_header(writer, c"*", 2)
        is_first = not is_first
        _write(writer, item)
    return 0


cdef int _write_map(Writer *writer, list pairs) except -1:
    if writer.resp == 2:
        _write_header(writer, c"*", 2 * len(pairs))
    else:
        _write_header(writer, c"%", len(pairs))
    for key, value in pairs:
        _write(writer, key)
        _write(writer, value)
    return 0


cdef inline int _write_double(Writer *writer, double value) except -1:
    _reserve(writer, DOUBLE_REPLY_BYTES_MAX)
    writer.at = put_double(writer.at, value, writer.resp)
    return 0


cdef inline int _write_header(Writer *writer, char mark, Py_ssize_t number) except -1:
    _reserve(writer, HEADER_BYTES_MAX)
    writer.at = put_header(writer.at, mark, number)
    return 0


cdef int _write_wire(Writer *writer, bytes wire) except -1:
    cdef Py_ssize_t length = len(wire)
    if length >= writer.shared_bytes_min:
        _flush(writer)
        return _append(writer, wire)
    _reserve(writer, length)
    memcpy(writer.at, PyBytes_AS_STRING(wire), length)
    writer.at += length
    return 0


cdef inline int _reserve(Writer *writer, Py_ssize_t size) except -1:
    return _flush(writer) if writer.data + PIECE_BYTES_MAX - writer.at < size else 0


cdef int _flush(Writer *writer) except -1:
    if writer.at != writer.data:
        _append(writer, PyBytes_FromStringAndSize(writer.data, writer.at - writer.data))
        writer.at = writer.data
    return 0


cdef inline int _append(Writer *writer, object piece) except -1:
    writer.appended_bytes += PyBytes_GET_SIZE(piece)
    if writer.appended_bytes > LONG_REPLY_BYTES:
        writer.shared_bytes_min = LONG_REPLY_SHARED_BYTES_MIN
    return PyList_Append(<object>writer.out, piece)
