# Declarations of Lua's C API, of the additions in embedded_lua.h, and of the state that all libraries share.

from cpython.object cimport PyObject
from libc.stdint cimport int32_t, int64_t, uint32_t, uint64_t
from libc.string cimport memchr, memcmp, memcpy, strcmp, strlen, strncmp, strstr

cdef extern from "Python.h" nogil:
    # These work on borrowed references, so a frame that a Lua error unwinds may use them.
    PyObject *borrowed_item "PyList_GET_ITEM" (PyObject *items, Py_ssize_t index)
    Py_ssize_t borrowed_count "PyList_GET_SIZE" (PyObject *items)
    bint is_borrowed_bytes "PyBytes_Check" (PyObject *value)
    bint is_borrowed_integer "PyLong_Check" (PyObject *value)
    const char *borrowed_text "PyBytes_AS_STRING" (PyObject *value)
    Py_ssize_t borrowed_length "PyBytes_GET_SIZE" (PyObject *value)
    long borrowed_integer "PyLong_AsLong" (PyObject *value)
    void *PyMem_Malloc(size_t size)
    void *PyMem_Realloc(void *block, size_t size)
    void PyMem_Free(void *block)

cdef extern from "binding/embedded_lua.h" nogil:
    ctypedef struct lua_State
    ctypedef struct TString
    ctypedef struct lua_Debug:
        const char *source
        int currentline
    ctypedef int (*lua_CFunction)(lua_State *L) noexcept nogil
    ctypedef void *(*lua_Alloc)(void *data, void *block, size_t old_size, size_t size) noexcept nogil
    ctypedef void (*Pfunc)(lua_State *L, void *data) noexcept nogil
    ctypedef struct Limits:
        size_t memory_max
        bint is_limit_reached
        void (*tick)(lua_State *L) noexcept nogil
        size_t unasked_bytes
        bint (*ask)(lua_State *L, size_t size) noexcept nogil

    enum:
        LUA_TNONE, LUA_TNIL, LUA_TBOOLEAN, LUA_TLIGHTUSERDATA, LUA_TNUMBER, LUA_TSTRING, LUA_TTABLE
        LUA_TFUNCTION, LUA_REGISTRYINDEX, LUA_GLOBALSINDEX, LUA_MULTRET, LUA_ERRMEM, LUA_GCCOLLECT
        FREELIST_REF, LUAI_MAXNUMBER2STR

    long steps_left

    # These functions never raise a Lua error, so any frame may call them.
    lua_State *lua_newstate(lua_Alloc allocate, void *data)
    void lua_close(lua_State *L)
    int lua_gettop(lua_State *L)
    size_t lua_objlen(lua_State *L, int index)
    void lua_settop(lua_State *L, int index)
    void lua_pop(lua_State *L, int count)
    void lua_insert(lua_State *L, int index)
    void lua_replace(lua_State *L, int index)
    void lua_pushvalue(lua_State *L, int index)
    void lua_pushnil(lua_State *L)
    void lua_pushnumber(lua_State *L, double number)
    void lua_pushboolean(lua_State *L, bint truth)
    void lua_pushlightuserdata(lua_State *L, void *pointer)
    int lua_type(lua_State *L, int index)
    const char *luaL_typename(lua_State *L, int index)
    bint lua_isstring(lua_State *L, int index)
    bint lua_isnoneornil(lua_State *L, int index)
    bint lua_toboolean(lua_State *L, int index)
    double lua_tonumber(lua_State *L, int index)
    int lua_upvalueindex(int number)
    void lua_rawgeti(lua_State *L, int index, int key)
    bint lua_getmetatable(lua_State *L, int index)
    int lua_setfenv(lua_State *L, int index)
    bint lua_getstack(lua_State *L, int level, lua_Debug *frame)
    int lua_getinfo(lua_State *L, const char *what, lua_Debug *frame)
    int lua_pcall(lua_State *L, int arguments, int results, int handler_index)
    int run_protected(lua_State *L, Pfunc body, void *data, int handler_index)
    Limits *limits_of_state(lua_State *L)
    size_t used_bytes(lua_State *L)
    bint is_read_only(lua_State *L, int index)
    void set_read_only(lua_State *L, int index)
    bint has_hash_part(lua_State *L, int index)
    unsigned int string_hash(lua_State *L, int index)
    int push_interned(lua_State *L, int index, TString *key)
    void release_reference(lua_State *L, int reference)
    int format_integer(char *text, long long number)
    int format_number(char *text, double number)
    double parse_number(const char *text, char **end)
    # This function does not raise if the value is a string.
    const char *lua_tolstring(lua_State *L, int index, size_t *length)
    # This function does not raise if the key is nil or comes from the previous call.
    bint lua_next(lua_State *L, int index)

    # These functions can raise. Only `nogil` functions inside a protected call may use them.
    void step "REDOUBT_STEP" (lua_State *L)
    int lua_error(lua_State *L)
    int luaL_error(lua_State *L, const char *form, ...)
    int luaL_argerror(lua_State *L, int number, const char *message)
    void luaD_throw(lua_State *L, int status)
    void *luaM_realloc_(lua_State *L, void *block, size_t old_size, size_t size)
    void luaL_checkstack(lua_State *L, int slots, const char *message)
    double luaL_checknumber(lua_State *L, int number)
    double luaL_optnumber(lua_State *L, int number, double default)
    const char *luaL_checklstring(lua_State *L, int number, size_t *length)
    void lua_pushstring(lua_State *L, const char *text)
    void lua_pushlstring(lua_State *L, const char *text, size_t length)
    const char *lua_pushfstring(lua_State *L, const char *form, ...)
    void lua_pushcclosure(lua_State *L, lua_CFunction function, int upvalues)
    void lua_concat(lua_State *L, int count)
    void lua_createtable(lua_State *L, int items, int fields)
    void lua_getfield(lua_State *L, int index, const char *key)
    void lua_setfield(lua_State *L, int index, const char *key)
    void lua_rawset(lua_State *L, int index)
    void lua_rawseti(lua_State *L, int index, int key)
    int lua_setmetatable(lua_State *L, int index)
    void lua_call(lua_State *L, int arguments, int results)
    int lua_gc(lua_State *L, int what, int data)
    int luaL_loadbuffer(lua_State *L, const char *text, size_t length, const char *name)
    int luaL_ref(lua_State *L, int index)
    int luaopen_base(lua_State *L)
    int luaopen_math(lua_State *L)
    int luaopen_string(lua_State *L)
    int luaopen_table(lua_State *L)
    int luaB_tostring(lua_State *L)
    int luaB_collectgarbage(lua_State *L)
    TString *intern(lua_State *L, const char *text)
    void store_interned(lua_State *L, int index, TString *key)

cdef enum:
    BUFFER_BYTES_MIN = 256
    # A larger buffer is freed when the script ends.
    BUFFER_BYTES_KEPT_MAX = 16 * 1024

# Strings that the conversions look up often.
cdef struct Names:
    TString *keys
    TString *argv
    TString *ok
    TString *err
    TString *is_counted
    TString *source
    TString *line
    TString *double_
    TString *big_number
    TString *verbatim
    TString *form
    TString *string
    TString *map
    TString *set

# Collects the output of one library call. No script code runs during such a call, so one buffer is enough.
cdef struct Buffer:
    char *data
    size_t length
    size_t capacity

cdef struct JsonSettings:
    int encode_depth_max
    int decode_depth_max
    bint converts_sparse
    int sparse_ratio
    int sparse_safe
    int precision
    bint keeps_buffer
    int encodes_invalid  # 0, 1 or INVALID_AS_NULL.
    bint decodes_invalid

cdef struct Sandbox:
    Limits limits  # Must be the first member.
    PyObject *interpreter  # Borrowed from the object that contains this structure.
    bint is_halted  # The script was killed, or Python raised an exception.
    int resp
    uint64_t random
    Names names
    Buffer buffer
    JsonSettings json


cdef inline Sandbox *sandbox_of(lua_State *L) noexcept nogil:
    return <Sandbox *>limits_of_state(L)


cdef inline Buffer *empty_buffer(lua_State *L) noexcept nogil:
    cdef Buffer *buffer = &sandbox_of(L).buffer
    if buffer.capacity > MOVED_BYTES:  # Its untouched pages would become real memory without a check.
        resize_buffer(L, buffer, 0)
    buffer.length = 0
    return buffer


cdef void resize_buffer(lua_State *L, Buffer *buffer, size_t capacity) noexcept nogil:
    """Resize the buffer, which counts toward the memory limit. Shrinking never raises."""
    buffer.data = <char *>luaM_realloc_(L, buffer.data, buffer.capacity, capacity)
    buffer.capacity = capacity


cdef inline char *reserve(lua_State *L, Buffer *buffer, size_t size) noexcept nogil:
    """Return room for `size` more bytes. The caller adds the bytes that it writes to `buffer.length`."""
    if size >= buffer.capacity - buffer.length:
        resize_buffer(L, buffer, buffer.length + size + buffer.length // 2 + BUFFER_BYTES_MIN)
    return buffer.data + buffer.length


cdef inline void add_text(lua_State *L, Buffer *buffer, const char *text, size_t length) noexcept nogil:
    memcpy(reserve(L, buffer, length), text, length)
    buffer.length += length


cdef inline void add_byte(lua_State *L, Buffer *buffer, unsigned char byte) noexcept nogil:
    reserve(L, buffer, 1)[0] = <char>byte
    buffer.length += 1


cdef inline int push_buffer(lua_State *L, Buffer *buffer) noexcept nogil:
    lua_pushlstring(L, buffer.data if buffer.length else <const char *>"", buffer.length)
    return 1


cdef void add_function(lua_State *L, const char *name, lua_CFunction function) noexcept nogil:
    """Add a function to the table at the top of the stack."""
    lua_pushcclosure(L, function, 0)
    lua_setfield(L, -2, name)


cdef void add_string(lua_State *L, const char *name, const char *text) noexcept nogil:
    """Add a string to the table at the top of the stack."""
    lua_pushstring(L, text)
    lua_setfield(L, -2, name)
