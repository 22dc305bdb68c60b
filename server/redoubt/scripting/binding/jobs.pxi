# The work that Python starts in Lua. Each function with a `Job` runs inside `run_protected`.

cdef enum Mode:
    AS_SCRIPT, AS_FUNCTION, AS_LIBRARY

cdef struct Job:
    Mode mode
    int reference  # The function's slot in the registry.
    PyObject *argv  # The whole EVAL or FCALL command.
    Py_ssize_t key_count
    const char *code
    size_t code_length
    const char *name
    int index
    bint has_started  # Script code has run, so the job cannot be repeated.


cdef void *allocate(void *data, void *block, size_t old_size, size_t size) noexcept nogil:
    """Allocate from Python's small-object allocator. The thread holds the GIL whenever Lua runs."""
    cdef void *resized
    if not size:
        PyMem_Free(block)
        return NULL
    if block == NULL:
        return PyMem_Malloc(size)
    if MOVED_BYTES <= old_size < size and is_copied_by_realloc(block):  # The budget has granted only the growth.
        resized = PyMem_Malloc(size)
        if resized != NULL:
            move_block(<char *>resized, <char *>block, old_size)
            PyMem_Free(block)
        return resized
    resized = PyMem_Realloc(block, size)
    return block if resized == NULL and size <= old_size else resized  # Lua requires that shrinking succeeds.


cdef void push_words(lua_State *L, PyObject *argv, Py_ssize_t start, Py_ssize_t stop) noexcept nogil:
    cdef Py_ssize_t at
    cdef PyObject *word
    lua_createtable(L, <int>(stop - start), 0)
    for at in range(start, stop):
        word = borrowed_item(argv, at)
        if not is_borrowed_bytes(word):
            luaL_error(L, "script arguments must be strings")
        lua_pushlstring(L, borrowed_text(word), borrowed_length(word))
        lua_rawseti(L, -2, <int>(at - start + 1))


cdef void invoke_job(lua_State *L, void *data) noexcept nogil:
    """Call a script, a function or the code of a library. Push the first result."""
    cdef Job *job = <Job *>data
    cdef Names *names = &sandbox_of(L).names
    lua_rawgeti(L, LUA_REGISTRYINDEX, job.reference)
    if job.mode != AS_LIBRARY:
        push_words(L, job.argv, 3, 3 + job.key_count)
        push_words(L, job.argv, 3 + job.key_count, borrowed_count(job.argv))
    if job.mode == AS_SCRIPT:
        store_interned(L, LUA_GLOBALSINDEX, names.argv)
        store_interned(L, LUA_GLOBALSINDEX, names.keys)
    job.has_started = True
    lua_call(L, 2 if job.mode == AS_FUNCTION else 0, 1)


cdef void compile_job(lua_State *L, void *data) noexcept nogil:
    """Compile a chunk and store the function in the registry."""
    cdef Job *job = <Job *>data
    if luaL_loadbuffer(L, job.code, job.code_length, job.name):
        lua_error(L)
    if job.mode == AS_LIBRARY:
        lua_pushvalue(L, LIBRARY_ENVIRONMENT_SLOT)
        lua_setfenv(L, -2)
    job.reference = luaL_ref(L, LUA_REGISTRYINDEX)


cdef void reference_job(lua_State *L, void *data) noexcept nogil:
    """Store a value from the stack in the registry."""
    cdef Job *job = <Job *>data
    lua_pushvalue(L, job.index)
    job.reference = luaL_ref(L, LUA_REGISTRYINDEX)


cdef void collect_job(lua_State *L, void *data) noexcept nogil:
    """Free what earlier scripts have left, including the last KEYS and ARGV. Each script gets new ones."""
    cdef Names *names = &sandbox_of(L).names
    lua_pushnil(L)
    store_interned(L, LUA_GLOBALSINDEX, names.argv)
    lua_pushnil(L)
    store_interned(L, LUA_GLOBALSINDEX, names.keys)
    lua_gc(L, LUA_GCCOLLECT, 0)
