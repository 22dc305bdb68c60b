# The calls from Lua into Python: redis.call, the other functions of the `redis` table, and the time limit.
#
# Each call has two halves. A `with gil` function runs Python and returns an `Answer`, whose data the
# interpreter keeps alive. A `nogil` function then pushes the answer or raises it as a Lua error.

cdef enum:
    # Steps between two calls of the host's `tick`: about 0.2 ms of simple Lua code.
    TICK_STEPS = 20000
    CALLBACK_STEPS = 20
    # redis.register_function reads a table of arguments that contains a table of flags.
    REGISTRATION_DEPTH = 2

cdef enum AnswerKind:
    NO_VALUE, A_NULL, A_BOOLEAN, A_NUMBER, A_STRING, A_STATUS, AN_ENCODED_REPLY
    AN_ERROR  # redis.call raises this error. Other functions return it.
    A_RAISED_ERROR, NO_MEMORY, HALT

cdef struct Answer:
    AnswerKind kind
    const char *text
    size_t length
    double number  # For an error: whether INFO errorstats has counted it.


cdef inline Answer answer_of(AnswerKind kind, double number) noexcept nogil:
    cdef Answer answer
    answer.kind = kind
    answer.text = NULL
    answer.length = 0
    answer.number = number
    return answer


cdef Answer ask_host(lua_State *L, Py_ssize_t entry) noexcept with gil:
    """Run a command if `entry` is 0, and otherwise that function of the `redis` table."""
    cdef Interpreter interpreter = <Interpreter>sandbox_of(L).interpreter
    try:
        return interpreter.call_function(L, entry) if entry else interpreter.execute(L)
    except TooLarge:
        return answer_of(NO_MEMORY, 0)
    except CommandError as error:
        return interpreter.text_answer(A_RAISED_ERROR, error.text, 0)
    except BaseException as error:
        interpreter.halt(error)
        return answer_of(HALT, 0)


cdef void ask_for_tick(lua_State *L) noexcept with gil:
    cdef Interpreter interpreter = <Interpreter>sandbox_of(L).interpreter
    try:
        interpreter.tick(L)
    except BaseException as error:
        interpreter.halt(error)


cdef bint ask_for_memory(lua_State *L, size_t size) noexcept with gil:
    cdef Interpreter interpreter = <Interpreter>sandbox_of(L).interpreter
    try:
        return interpreter.ask_budget is None or interpreter.ask_budget(size, True)
    except BaseException as error:
        interpreter.halt(error)
        return False


cdef bint on_growth(lua_State *L, size_t size) noexcept nogil:
    cdef Limits *limits = limits_of_state(L)
    limits.unasked_bytes = 0
    return not limits.memory_max or ask_for_memory(L, size)


cdef void raise_halt(lua_State *L) noexcept nogil:
    """Raise an error that skips error handlers. If the script catches it, the next step raises it again."""
    global steps_left
    steps_left = 0
    luaD_throw(L, LUA_ERRMEM)


cdef void on_tick(lua_State *L) noexcept nogil:
    global steps_left
    if not sandbox_of(L).is_halted:
        ask_for_tick(L)
    if sandbox_of(L).is_halted:
        raise_halt(L)
    steps_left = TICK_STEPS


cdef int call_host(lua_State *L, Py_ssize_t entry, bint raises_errors) noexcept nogil:
    global steps_left
    cdef Sandbox *sandbox = sandbox_of(L)
    cdef Answer answer
    cdef Input source
    if sandbox.is_halted:
        raise_halt(L)
    steps_left -= CALLBACK_STEPS
    answer = ask_host(L, entry)
    lua_settop(L, 0)  # The arguments can fill the stack.
    if answer.kind == A_STRING:
        lua_pushlstring(L, answer.text, answer.length)
    elif answer.kind == A_NUMBER:
        lua_pushnumber(L, answer.number)
    elif answer.kind == A_STATUS:
        lua_pushlstring(L, answer.text, answer.length)
        wrap(L, sandbox.names.ok)
    elif answer.kind == AN_ENCODED_REPLY:
        source.at = answer.text
        source.end = answer.text + answer.length
        push_reply(L, &source)
    elif answer.kind == A_BOOLEAN:
        lua_pushboolean(L, answer.number != 0)
    elif answer.kind == A_NULL:
        lua_pushnil(L)
    elif answer.kind == AN_ERROR or answer.kind == A_RAISED_ERROR:
        push_error(L, answer.text, answer.length, answer.number != 0)
        if raises_errors or answer.kind == A_RAISED_ERROR:
            lua_error(L)
    elif answer.kind == NO_MEMORY:
        luaD_throw(L, LUA_ERRMEM)
    elif answer.kind == HALT:
        raise_halt(L)
    return lua_gettop(L)


cdef int redis_call(lua_State *L) noexcept nogil:
    return call_host(L, 0, True)


cdef int redis_pcall(lua_State *L) noexcept nogil:
    return call_host(L, 0, False)


cdef int host_function(lua_State *L) noexcept nogil:
    return call_host(L, <Py_ssize_t>lua_tonumber(L, lua_upvalueindex(1)), False)
