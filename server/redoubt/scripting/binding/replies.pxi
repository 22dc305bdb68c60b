# Converts an encoded reply to the value that redis.call returns.
#
# A long reply arrives in pieces (`redoubt.resp.reply_types.Pieces`), each of which is freed when it is read.
#
# Source: "RESP2 to Lua type conversion" and "RESP3 to Lua type conversion" in the Redis documentation.


cdef inline void wrap(lua_State *L, TString *key) noexcept nogil:
    """Replace the value at the top of the stack with a table that has the value as its only field."""
    lua_createtable(L, 0, 1)
    lua_insert(L, -2)
    store_interned(L, -2, key)


cdef void push_error(lua_State *L, const char *text, size_t length, bint is_counted) noexcept nogil:
    cdef Names *names = &sandbox_of(L).names
    lua_pushlstring(L, text, length)
    wrap(L, names.err)
    if is_counted:
        lua_pushboolean(L, True)
        store_interned(L, -2, names.is_counted)


cdef void next_piece(lua_State *L, Input *source) noexcept with gil:
    """Replace the piece that has been read. The input stays empty if no piece is left."""
    cdef Interpreter interpreter = <Interpreter>sandbox_of(L).interpreter
    while source.at == source.end and interpreter.later_pieces:
        interpreter.answer_text = <bytes>interpreter.later_pieces.pop()
        source.at = PyBytes_AS_STRING(interpreter.answer_text)
        source.end = source.at + PyBytes_GET_SIZE(interpreter.answer_text)


cdef inline size_t readable_bytes(lua_State *L, Input *source) noexcept nogil:
    if source.at == source.end:
        next_piece(L, source)
    return source.end - source.at


cdef inline void push_bulk(lua_State *L, Input *source, size_t length) noexcept nogil:
    cdef Buffer *buffer
    cdef size_t size
    if length <= readable_bytes(L, source):
        unpack_string(L, source, length)
    else:
        buffer = empty_buffer(L)
        reserve(L, buffer, length)
        while buffer.length < length:
            size = min(max(readable_bytes(L, source), <size_t>1), length - buffer.length)
            add_text(L, buffer, take(L, source, size), size)
        push_buffer(L, buffer)
        resize_buffer(L, buffer, 0)
    readable_bytes(L, source)
    take(L, source, 2)


cdef inline int64_t take_count(lua_State *L, Input *source) noexcept nogil:
    """Read an integer and its line ending. The input is a bytes object, which ends with a NUL byte."""
    cdef bint is_negative = source.at[0] == c"-"
    cdef uint64_t number = 0
    source.at += is_negative
    while c"0" <= source.at[0] <= c"9":
        number = number * 10 + (source.at[0] - c"0")
        source.at += 1
    take(L, source, 2)
    return <int64_t>(0 - number if is_negative else number)


cdef void push_line(lua_State *L, Input *source, char kind) noexcept nogil:
    """Push a reply whose content is the rest of the line."""
    cdef Names *names = &sandbox_of(L).names
    cdef const char *stop = <const char *>memchr(source.at, c"\r", source.end - source.at)
    cdef size_t length = (source.end if stop == NULL else stop) - source.at
    cdef const char *text = take(L, source, length + 2)
    cdef char *end
    if kind == c"-":
        push_error(L, text, length, True)
    elif kind == c"_":
        lua_pushnil(L)
    elif kind == c"#":
        lua_pushboolean(L, text[0] == c"t")
    elif kind == c",":
        lua_pushnumber(L, parse_number(text, &end))
        wrap(L, names.double_)
    else:
        lua_pushlstring(L, text, length)
        wrap(L, names.big_number if kind == c"(" else names.ok)


cdef void push_verbatim(lua_State *L, Input *source, uint64_t length) noexcept nogil:
    cdef Names *names = &sandbox_of(L).names
    lua_pushlstring(L, take(L, source, 4), 3)
    wrap(L, names.form)
    unpack_string(L, source, length - 4)
    store_interned(L, -2, names.string)
    wrap(L, names.verbatim)
    take(L, source, 2)


cdef void push_collection(lua_State *L, Input *source, char kind, int64_t count) noexcept nogil:
    cdef Names *names = &sandbox_of(L).names
    cdef int at
    luaL_checkstack(L, 6, "too many nested replies")
    if count > INT_MAX:
        luaD_throw(L, LUA_ERRMEM)
    if kind in b"*>":
        lua_createtable(L, <int>count, 0)
        for at in range(<int>count):
            push_reply(L, source)
            lua_rawseti(L, -2, at + 1)
        return
    lua_createtable(L, 0, 0)
    for at in range(<int>count):
        push_reply(L, source)
        if kind == c"%":
            push_reply(L, source)
        else:
            lua_pushboolean(L, True)
        lua_rawset(L, -3)
    wrap(L, names.map if kind == c"%" else names.set)


cdef void push_reply(lua_State *L, Input *source) noexcept nogil:
    readable_bytes(L, source)
    cdef char kind = take(L, source, 1)[0]
    cdef int64_t count
    if kind not in b"$:*%~>=":
        push_line(L, source, kind)
        return
    count = take_count(L, source)
    if kind == c":":
        lua_pushnumber(L, count)
    elif count < 0:
        lua_pushboolean(L, False)
    elif kind == c"$":
        push_bulk(L, source, count)
    elif kind == c"=":
        push_verbatim(L, source, count)
    else:
        push_collection(L, source, kind, count)
