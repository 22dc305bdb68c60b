# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False, auto_pickle=False
"""The compiled version of `interpreter.py`, which documents the interface. It embeds a patched Lua 5.1.5.

A Lua error is a longjmp, which must never cross a frame that owns a Python reference. Two rules ensure that:

- Only `nogil` functions call a Lua function that can raise. Cython rejects Python references in them. The
  thread still holds the GIL.
- Other functions enter Lua through `run_protected`, or use the functions that never raise (lua_api.pxi).
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.list cimport PyList_New, PyList_SET_ITEM
from cpython.long cimport PyLong_AsDouble
from cpython.ref cimport Py_INCREF
from libc.stdint cimport INT64_MIN

from redoubt.data.native.memory.page_moves cimport MOVED_BYTES, is_copied_by_realloc, move_block
from redoubt.resp.wire cimport DOUBLE_BYTES_MAX, write_double

from redoubt.resp import encoder, replies
from redoubt.scripting import results, values

include "binding/lua_api.pxi"
include "binding/numbers.pxi"
include "binding/struct.pxi"
include "binding/cmsgpack.pxi"
include "binding/cjson_encode.pxi"
include "binding/cjson_decode.pxi"
include "binding/cjson.pxi"
include "binding/replies.pxi"
include "binding/callbacks.pxi"
include "binding/sandbox.pxi"
include "binding/jobs.pxi"

cdef enum:
    # Short command arguments are reused, which saves allocating and hashing them. The count is a power of 2.
    WORDS_CACHED = 512
    CACHED_WORD_BYTES_MAX = 64
    # The least that a table and one of its items occupy in Lua.
    TABLE_BYTES = 56
    ITEM_BYTES = 16
    # A script that leaves this much garbage, or more, may cause an immediate collection.
    GARBAGE_BYTES_MIN = 1024 * 1024
    # Copies of Lua's values ask the memory budget after this many bytes.
    COPY_BYTES_UNCHECKED = 256 * 1024

cdef object CommandError = replies.CommandError
cdef object ErrorReply = replies.ErrorReply
cdef object SimpleString = replies.SimpleString
cdef object OK = replies.OK
cdef object encode = encoder.encode
cdef object Failure = values.Failure
cdef int NESTING_MAX = results.NESTING_MAX
cdef size_t ERROR_BYTES_MAX = replies.ERROR_BYTES_MAX
cdef size_t ELEMENT_BYTES = results.ELEMENT_BYTES
cdef size_t RESULT_BYTES_UNCHECKED = results.RESULT_BYTES_UNCHECKED
assert 3 * NESTING_MAX + 16 <= RESULT_SLOTS


class TooLarge(Exception):
    """The Python copy of some Lua values would exceed the memory limit, because the values repeat data."""


cdef inline bytes text_at(lua_State *L, int index):
    """Copy a value that is a string."""
    cdef size_t length
    cdef const char *text = lua_tolstring(L, index, &length)
    return PyBytes_FromStringAndSize(text, length)


cdef bytes error_text(lua_State *L):
    """Copy as much of the string at the top of the stack as an error reply can have."""
    cdef size_t length
    cdef const char *text = lua_tolstring(L, -1, &length)
    return PyBytes_FromStringAndSize(text, min(length, ERROR_BYTES_MAX))


@cython.final
@cython.no_gc_clear
cdef class LuaFunction:
    """Keeps a Lua function alive."""

    cdef Interpreter interpreter
    cdef int reference

    def __dealloc__(self):
        if self.interpreter is not None and self.interpreter.state != NULL:
            release_reference(self.interpreter.state, self.reference)


@cython.final
cdef class Interpreter:
    cdef lua_State *state
    cdef Sandbox sandbox
    cdef bint is_library_engine
    cdef bint is_running
    cdef object host
    cdef object host_execute
    cdef list entries  # The names and values of the `redis` table, alternating.
    cdef list words
    cdef bytes answer_text  # Keeps the text of the last `Answer` alive.
    cdef list later_pieces  # The rest of an encoded reply, in reverse order.
    cdef object ask_budget
    cdef size_t copied_bytes_max
    cdef size_t unchecked_bytes
    cdef object halt_cause  # A `Failure` or an exception.
    cdef size_t copied_bytes  # By the current callback or result.
    cdef size_t result_bytes
    cdef size_t result_bytes_max

    def __cinit__(self, host, size_t memory_max, bint is_library_engine):
        self.host = host
        self.host_execute = host.execute
        self.is_library_engine = is_library_engine
        self.entries = [part for entry in host.table().items() for part in entry]
        self.words = [b""] * WORDS_CACHED
        self.sandbox.interpreter = <PyObject *>self
        self.sandbox.limits.tick = on_tick
        self.sandbox.limits.ask = on_growth
        self.state = lua_newstate(allocate, &self.sandbox)
        if self.state == NULL or run_protected(self.state, open_sandbox, <void *>self.entries, 0):
            raise MemoryError
        self.sandbox.limits.memory_max = self.copied_bytes_max = memory_max

    def __dealloc__(self):
        self.free_state()

    def close(self):
        if not self.is_running:  # Otherwise the state is freed with this object, after the script has ended.
            self.free_state()

    cdef void free_state(self) noexcept:
        if self.state != NULL:
            resize_buffer(self.state, &self.sandbox.buffer, 0)
            lua_close(self.state)
            self.state = NULL

    def memory_bytes(self):
        return 0 if self.state == NULL else used_bytes(self.state)

    def collect_garbage(self):
        if self.state != NULL and not self.is_running:
            self.collect()

    def limit_memory(self, size_t memory_max):
        self.sandbox.limits.memory_max = self.copied_bytes_max = memory_max
        self.ask_budget = None

    def set_allowance(self, size_t allowed_bytes, ask_budget):
        self.sandbox.limits.memory_max = allowed_bytes
        self.ask_budget = ask_budget

    # Calls into Lua.

    def compile(self, bytes code not None, bytes name not None):
        cdef Job job
        job.mode = AS_LIBRARY if self.is_library_engine else AS_SCRIPT
        job.code = code
        job.code_length = len(code)
        job.name = name
        self.begin()
        try:
            if self.attempt(compile_job, &job, 0):
                return None, text_at(self.state, -1)
            return self.function_of(job.reference), b""
        finally:
            self.end()

    def run(self, LuaFunction function not None, list argv not None, Py_ssize_t key_count):
        return self.invoke(AS_SCRIPT, function, argv, key_count)

    def call(self, LuaFunction function not None, list argv not None, Py_ssize_t key_count):
        return self.invoke(AS_FUNCTION, function, argv, key_count)

    def load_library(self, LuaFunction function not None):
        return self.invoke(AS_LIBRARY, function, [b"", b"", b""], 0)

    cdef object invoke(self, Mode mode, LuaFunction function, list argv, Py_ssize_t key_count):
        cdef lua_State *L = self.state
        cdef Job job
        cdef size_t used_before
        if function.interpreter is not self or not 0 <= key_count <= len(argv) - 3 <= INT_MAX:
            raise ValueError("the function or the key count does not belong to this call")
        job.mode = mode
        job.reference = function.reference
        job.argv = <PyObject *>argv
        job.key_count = key_count
        self.begin()
        used_before = used_bytes(L)
        if mode == AS_LIBRARY:
            select_library_globals(L, LOAD_GLOBALS_SLOT)
        try:
            return self.outcome(mode, self.attempt(invoke_job, &job, ERROR_HANDLER_SLOT))
        except TooLarge:
            return values.NO_MEMORY
        finally:
            self.end()
            if mode == AS_LIBRARY:
                select_library_globals(L, LUA_GLOBALSINDEX)
            if self.sandbox.limits.is_limit_reached or self.is_crowded_since(used_before):
                self.collect()

    cdef inline int begin(self) except -1:
        global steps_left
        if self.state == NULL or self.is_running:
            raise RuntimeError("the Lua state is closed or busy")
        self.is_running = True
        self.sandbox.resp = 2
        self.sandbox.limits.is_limit_reached = False
        steps_left = TICK_STEPS
        return 0

    cdef inline void end(self) noexcept:
        lua_settop(self.state, LOAD_GLOBALS_SLOT)
        if self.sandbox.buffer.capacity > BUFFER_BYTES_KEPT_MAX:
            resize_buffer(self.state, &self.sandbox.buffer, 0)
        self.answer_text = self.later_pieces = self.halt_cause = None
        self.unchecked_bytes = self.sandbox.limits.unasked_bytes = 0
        self.is_running = self.sandbox.is_halted = False

    cdef int attempt(self, Pfunc body, Job *job, int handler_index) noexcept:
        """Run a job. If garbage left no room to start the job, collect the garbage and try again."""
        job.has_started = False
        cdef int status = run_protected(self.state, body, job, handler_index)
        if status and self.sandbox.limits.is_limit_reached and not job.has_started:
            self.collect()
            status = run_protected(self.state, body, job, handler_index)
        return status

    cdef inline bint is_crowded_since(self, size_t used_before) noexcept:
        """Return whether the last script left so much behind that the next one could reach the limit."""
        cdef size_t used = used_bytes(self.state), memory_max = self.sandbox.limits.memory_max
        return used > 2 * used_before + GARBAGE_BYTES_MIN and 0 < memory_max < 4 * used

    cdef void collect(self) noexcept:
        cdef size_t memory_max = self.sandbox.limits.memory_max
        lua_settop(self.state, LOAD_GLOBALS_SLOT)
        self.sandbox.limits.memory_max = 0  # Shrinking the string table allocates.
        run_protected(self.state, collect_job, NULL, 0)
        self.sandbox.limits.memory_max = memory_max
        lua_settop(self.state, LOAD_GLOBALS_SLOT)

    cdef LuaFunction function_of(self, int reference):
        cdef LuaFunction function = LuaFunction.__new__(LuaFunction)
        function.interpreter = self
        function.reference = reference
        return function

    # Calls from Lua.

    cdef void halt(self, cause) noexcept:
        self.halt_cause = cause
        self.sandbox.is_halted = True

    cdef int tick(self, lua_State *L) except -1:
        cdef lua_Debug frame
        text = self.host.tick()
        if text is None:
            return 0
        if find_script_frame(L, &frame) or find_script_frame(self.state, &frame):
            self.halt(Failure(text, <bytes>frame.source, b"%d" % frame.currentline, False))
        else:
            self.halt(Failure(text, b"", b"", False))
        return 0

    cdef inline Answer text_answer(self, AnswerKind kind, bytes text, double number) noexcept:
        cdef Answer answer = answer_of(kind, number)
        self.answer_text = text
        answer.text = PyBytes_AS_STRING(text)
        answer.length = PyBytes_GET_SIZE(text)
        return answer

    cdef inline int count_copy(self, size_t size) except -1:
        self.copied_bytes += size
        if 0 < self.copied_bytes_max < self.copied_bytes:
            raise TooLarge
        return self.admit_copy(size)

    cdef inline int admit_copy(self, size_t size) except -1:
        self.unchecked_bytes += size
        if self.unchecked_bytes > COPY_BYTES_UNCHECKED and self.ask_budget is not None:
            self.unchecked_bytes = 0
            if not self.ask_budget(size, False):
                raise TooLarge
        return 0

    cdef inline bytes word_at(self, lua_State *L, int index):
        """Return a string as a command argument."""
        cdef size_t length
        cdef const char *text = lua_tolstring(L, index, &length)
        cdef Py_ssize_t slot = string_hash(L, index) & (WORDS_CACHED - 1)
        cdef PyObject *cached = borrowed_item(<PyObject *>self.words, slot)
        if length > CACHED_WORD_BYTES_MAX:
            self.count_copy(length)
            return PyBytes_FromStringAndSize(text, length)
        if <size_t>borrowed_length(cached) == length and memcmp(borrowed_text(cached), text, length) == 0:
            return <bytes>cached
        word = self.words[slot] = PyBytes_FromStringAndSize(text, length)
        return word

    cdef Answer execute(self, lua_State *L) except *:
        """Run the command on the stack."""
        cdef int count = lua_gettop(L), at
        cdef list argv, pieces
        self.answer_text = None  # Lua has its copy, and this reference may keep a deleted value alive.
        if not count:
            return self.text_answer(AN_ERROR, values.NO_ARGUMENTS, False)
        for at in range(count):
            if not lua_isstring(L, at + 1):
                return self.text_answer(AN_ERROR, values.BAD_ARGUMENTS, False)
        self.copied_bytes = 0
        argv = PyList_New(count)
        for at in range(count):
            if lua_type(L, at + 1) == LUA_TSTRING:
                word = self.word_at(L, at + 1)
            else:
                word = number_word(lua_tonumber(L, at + 1))
            Py_INCREF(word)
            PyList_SET_ITEM(argv, at, word)
        reply = self.host_execute(argv)
        if isinstance(reply, bytes):
            return self.text_answer(A_STRING, <bytes>reply, 0)
        if isinstance(reply, int):
            return answer_of(A_NUMBER, PyLong_AsDouble(reply))
        if reply is OK:
            return self.text_answer(A_STATUS, b"OK", 0)
        if reply is None:
            return answer_of(A_BOOLEAN if self.sandbox.resp == 2 else A_NULL, False)
        if type(reply) is ErrorReply:
            return self.text_answer(AN_ERROR, reply.text, True)
        pieces = self.later_pieces = []
        if not encode(reply, self.sandbox.resp, pieces):  # The command would have blocked.
            return answer_of(A_BOOLEAN, False)
        pieces.reverse()
        return self.text_answer(AN_ENCODED_REPLY, pieces.pop(), 0)

    cdef Answer call_function(self, lua_State *L, Py_ssize_t entry) except *:
        """Call a Python function of the `redis` table with the values on the stack."""
        cdef int depth = REGISTRATION_DEPTH if self.entries[entry - 1] == b"register_function" else 0
        cdef int at
        self.copied_bytes = 0
        reply = self.entries[entry](*[self.value_at(L, at + 1, depth) for at in range(lua_gettop(L))])
        self.sandbox.resp = self.host.resp()
        if reply is None:
            return answer_of(NO_VALUE, 0)
        if isinstance(reply, bool):
            return answer_of(A_BOOLEAN, reply is True)
        if isinstance(reply, bytes):
            return self.text_answer(A_STRING, <bytes>reply, 0)
        return self.text_answer(AN_ERROR if type(reply) is ErrorReply else A_STATUS, reply.text, False)

    cdef object value_at(self, lua_State *L, int index, int depth):
        """Copy a value as `redoubt.scripting.values` describes. Every C function has 20 spare stack slots."""
        cdef int kind = lua_type(L, index), top = lua_gettop(L)
        cdef double number
        cdef Job job
        self.count_copy(ITEM_BYTES)
        if kind == LUA_TSTRING:
            return self.word_at(L, index)
        if kind == LUA_TNUMBER:
            number = lua_tonumber(L, index)
            if is_int64(number):
                return <int64_t>number
            return number
        if kind == LUA_TBOOLEAN:
            return lua_toboolean(L, index)
        if kind == LUA_TNIL:
            return None
        if kind == LUA_TFUNCTION and depth:
            job.index = index
            if run_protected(L, reference_job, &job, 0):
                raise TooLarge
            return values.Callback(self.function_of(job.reference))
        if kind != LUA_TTABLE or not depth:
            return object()
        table = {}
        lua_pushnil(L)
        while lua_next(L, index):
            table[self.value_at(L, top + 1, 0)] = self.value_at(L, top + 2, depth - 1)
            lua_pop(L, 1)
        return table

    # Results.

    cdef object outcome(self, Mode mode, int status):
        """Convert the result or the error at the top of the stack."""
        cdef lua_State *L = self.state
        cdef Names *names = &self.sandbox.names
        self.answer_text = None  # See `execute`.
        if self.sandbox.is_halted:
            if isinstance(self.halt_cause, BaseException):
                raise self.halt_cause
            return self.halt_cause
        if not status:
            if mode == AS_LIBRARY:
                return None
            if lua_type(L, -1) == LUA_TSTRING:
                self.admit_copy(lua_objlen(L, -1))
                return text_at(L, -1)
            self.copied_bytes = self.result_bytes = 0
            self.result_bytes_max = RESULT_BYTES_UNCHECKED
            return self.pop_result(L, 1)
        if lua_type(L, -1) != LUA_TTABLE:  # The error handler did not run.
            return values.aborted(error_text(L) if lua_type(L, -1) == LUA_TSTRING else b"execution failure")
        text, source, line = field(L, names.err), field(L, names.source), field(L, names.line)
        return Failure(text, source, line, is_counted(L))

    cdef inline int count_result(self, size_t size) except -1:
        self.result_bytes += size
        if self.result_bytes > self.result_bytes_max:
            self.result_bytes_max = self.host.check_result_size(self.result_bytes)
        return 0

    cdef inline bytes result_text(self, lua_State *L, int index):
        cdef size_t length
        cdef const char *text = lua_tolstring(L, index, &length)
        self.count_result(length)
        self.admit_copy(length)
        return PyBytes_FromStringAndSize(text, length)

    cdef object pop_result(self, lua_State *L, int depth):
        """Pop a value and convert it as `redoubt.scripting.results` describes."""
        cdef int index = lua_gettop(L), kind = lua_type(L, index)
        cdef double number
        self.count_result(ELEMENT_BYTES)
        self.count_copy(ITEM_BYTES)
        if kind == LUA_TSTRING:
            reply = self.result_text(L, index)
        elif kind == LUA_TNUMBER:
            number = lua_tonumber(L, index)
            reply = <int64_t>number if fabs(number) < 9223372036854775808.0 else INT64_MIN
        elif kind == LUA_TBOOLEAN:
            reply = results.boolean_reply(lua_toboolean(L, index), self.sandbox.resp)
        elif kind != LUA_TTABLE:
            reply = None
        elif depth > NESTING_MAX:
            reply = results.TOO_DEEP
        else:
            self.count_copy(TABLE_BYTES)
            reply = self.special_result(L, index, depth) if has_hash_part(L, index) else None
            if reply is None:
                reply = self.array_result(L, index, depth)
        lua_settop(L, index - 1)
        return reply

    cdef object array_result(self, lua_State *L, int index, int depth):
        """Convert an array. A long array is encoded in portions."""
        cdef list items = []
        cdef int count = 0
        cdef size_t portion_start = self.result_bytes
        long_reply = None
        lua_settop(L, index)
        while True:
            count += 1
            lua_rawgeti(L, index, count)
            if lua_type(L, -1) == LUA_TNIL:
                break
            items.append(self.pop_result(L, depth + 1))
            if self.result_bytes - portion_start > RESULT_BYTES_UNCHECKED:
                if long_reply is None:
                    long_reply = self.host.long_reply()
                long_reply.take(items)
                long_reply.end_portion()
                portion_start = self.result_bytes
        if long_reply is None:
            return items
        long_reply.take(items)
        return long_reply.as_array()

    cdef object special_result(self, lua_State *L, int index, int depth):
        """Convert a table that stands for another type than an array. Return None for an array."""
        cdef Names *names = &self.sandbox.names
        if replace_field(L, index, names.err) == LUA_TSTRING:
            text = self.result_text(L, -1)
            lua_pop(L, 1)
            return ErrorReply(text, is_counted(L))
        if replace_field(L, index, names.ok) == LUA_TSTRING:
            text = self.result_text(L, -1)
            return OK if text == b"OK" else SimpleString(results.one_line(text))
        if replace_field(L, index, names.double_) == LUA_TNUMBER:
            return replies.Double(lua_tonumber(L, -1))
        if replace_field(L, index, names.big_number) == LUA_TSTRING:
            return results.big_number(self.result_text(L, -1))
        if (
            replace_field(L, index, names.verbatim) == LUA_TTABLE
            and push_interned(L, index + 1, names.form) == LUA_TSTRING
            and push_interned(L, index + 1, names.string) == LUA_TSTRING
        ):
            return results.verbatim(self.result_text(L, -2), self.result_text(L, -1))
        if replace_field(L, index, names.map) == LUA_TTABLE:
            return replies.MapReply(self.members_result(L, index + 1, depth, True))
        if replace_field(L, index, names.set) == LUA_TTABLE:
            return replies.SetReply(self.members_result(L, index + 1, depth, False))
        return None

    cdef list members_result(self, lua_State *L, int index, int depth, bint has_values):
        cdef list members = []
        lua_pushnil(L)
        while lua_next(L, index):
            value = self.pop_result(L, depth + 1) if has_values else None
            lua_settop(L, index + 1)
            lua_pushvalue(L, -1)
            key = self.pop_result(L, depth + 1)
            members.append((key, value) if has_values else key)
        return members


cdef inline int replace_field(lua_State *L, int index, TString *key) noexcept:
    """Replace everything above a table on the stack with one of its fields. Return the field's type."""
    lua_settop(L, index)
    return push_interned(L, index, key)


cdef bytes field(lua_State *L, TString *key):
    """Return a string field of the table at the top of the stack, or b"" if the field is not a string."""
    text = error_text(L) if push_interned(L, -1, key) == LUA_TSTRING else b""
    lua_pop(L, 1)
    return text


cdef bint is_counted(lua_State *L) noexcept:
    """Return whether INFO errorstats has counted the error table at the top of the stack."""
    cdef int kind = push_interned(L, -1, sandbox_of(L).names.is_counted)
    cdef bint truth = kind == LUA_TBOOLEAN and lua_toboolean(L, -1)
    lua_pop(L, 1)
    return truth


cdef bytes number_word(double number):
    """Format a number as a command argument, with the shortest text that round-trips."""
    cdef char text[DOUBLE_BYTES_MAX]
    return PyBytes_FromStringAndSize(text, write_double(text, number if number != 0 else 0.0) - text)
