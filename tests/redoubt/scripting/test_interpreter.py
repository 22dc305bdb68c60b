"""The embedded Lua against its twin, and the rules at the boundary between Lua and Python."""

from __future__ import annotations

import ctypes
import json
import sys
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.resp.encoder import encoded
from redoubt.resp.replies import (
    NULL_ARRAY,
    OK,
    BigNumber,
    Boolean,
    Double,
    ErrorReply,
    MapReply,
    Pieces,
    SetReply,
    SimpleString,
    Verbatim,
)
from redoubt.scripting import interpreter
from redoubt.scripting.values import Failure
from tests.redoubt.twins import needs_kernels, twin_of

KILLED = b"ERR killed"
# Describes any value as text that does not depend on the order of a table.
SHOW = b"""
local function show(value)
  if value == cjson.null then return 'null' end
  if type(value) == 'number' then return value ~= value and 'nan' or string.format('%.17g', value + 0) end
  if type(value) ~= 'table' then return type(value) .. ':' .. tostring(value) end
  local fields = {}
  for k, v in pairs(value) do fields[#fields + 1] = show(k) .. '=' .. show(v) end
  table.sort(fields)
  return '{' .. table.concat(fields, ',') .. '}'
end
"""


class Host:
    """Records the commands, and answers each with `reply`."""

    def __init__(self, reply: Any = OK, resp: int = 2, ticks_allowed: int = sys.maxsize) -> None:
        self.reply = reply
        self.protocol = resp
        self.ticks_allowed = ticks_allowed
        self.commands: list[list[bytes]] = []
        self.on_command: Callable[[], object] = list

    def table(self) -> dict[bytes, Any]:
        return {b"setresp": lambda version: None}

    def execute(self, argv: list[bytes]) -> Any:
        self.commands.append(argv)
        self.on_command()
        return self.reply

    def resp(self) -> int:
        return self.protocol

    def tick(self) -> bytes | None:
        self.ticks_allowed -= 1
        return KILLED if self.ticks_allowed < 0 else None

    def check_result_size(self, size_bytes: int) -> int:
        return sys.maxsize


def run(lua: Any, source: bytes, *args: bytes) -> Any:
    function, message = lua.compile(source, b"@user_script")
    assert function is not None, message
    return lua.run(function, [b"EVAL", source, b"0", *args], 0)


def outcome(module: Any, source: bytes, *args: bytes, reply: Any = OK, resp: int = 2) -> object:
    """Return the encoded result or the error text, with the commands that the script ran."""
    host = Host(reply, resp)
    lua = module.Interpreter(host, 0, False)
    try:
        result = run(lua, SHOW + source, *args)
    finally:
        lua.close()
    return result.text if isinstance(result, Failure) else encoded(result, 3), host.commands


TEXTS = st.binary(max_size=6) | st.sampled_from([b"x" * size for size in (31, 32, 127, 128, 255, 256, 300)])
NUMBERS = st.one_of(
    st.integers(-300, 300),
    st.builds(lambda bits, by: 2**bits + by, st.integers(0, 70), st.integers(-1, 1)),
    st.builds(lambda bits, by: -(2**bits) + by, st.integers(0, 70), st.integers(-1, 1)),
    st.floats(allow_nan=False, allow_infinity=False).filter(bool),
)
DOCUMENTS = st.recursive(
    st.none() | st.booleans() | NUMBERS | st.text(max_size=6),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=3), inner, max_size=3),
    max_leaves=8,
)
REPLIES = st.recursive(
    TEXTS
    | st.integers(-(2**63), 2**63 - 1)
    | st.sampled_from([None, NULL_ARRAY, OK, SimpleString(b"PONG"), ErrorReply(b"MY error"), Boolean(True)])
    | st.sampled_from([Double(1.5), Double(float("inf")), BigNumber(2**70), Verbatim(b"a\r\nb")]),
    lambda inner: (
        st.lists(inner, max_size=4)
        | st.builds(MapReply, st.lists(st.tuples(TEXTS, inner), max_size=1))
        | st.builds(SetReply, st.lists(TEXTS, max_size=1))
    ),
    max_leaves=6,
)
FIELD_NAMES = "b B h H l L T i I i3 I7 i9 i0 f d s c0 c2 x < > = ! !2 !4"
FIELDS = st.sampled_from(FIELD_NAMES.split())


@needs_kernels
@given(DOCUMENTS, st.booleans(), st.integers(0, 60))
def test_json_and_message_pack_convert_alike(document: Any, is_ascii: bool, length: int) -> None:
    text = json.dumps(document, ensure_ascii=is_ascii).encode()
    source = b"""
    local value = cjson.decode(ARGV[1])
    local text, packed = cjson.encode(value), cmsgpack.pack(value)
    return {value, show(value), text, packed, show({cmsgpack.unpack_one(packed)}),
            (pcall(cmsgpack.unpack, packed:sub(1, ARGV[2]))), (pcall(cjson.decode, text:sub(1, ARGV[2])))}
    """
    words = (text, b"%d" % length)
    assert outcome(interpreter, source, *words) == outcome(twin_of(interpreter), source, *words)


@needs_kernels
@given(st.binary(max_size=12))
def test_arbitrary_bytes_unpack_alike(data: bytes) -> None:
    source = b"local values = {pcall(cmsgpack.unpack, ARGV[1])} return values[1] and show(values)"
    assert outcome(interpreter, source, data) == outcome(twin_of(interpreter), source, data)


@needs_kernels
@given(NUMBERS, NUMBERS, st.lists(FIELDS, max_size=4))
def test_numbers_bits_and_structs_convert_alike(first: float, second: float, fields: list[str]) -> None:
    source = b"""
    local a, b, form, results = tonumber(ARGV[1]), tonumber(ARGV[2]), ARGV[3], {}
    for name, operation in pairs(bit) do results[name] = operation(a, b) end
    math.randomseed(a)
    results.random, results.text = math.random(1000), a .. ' ' .. b
    local is_packed, packed = pcall(struct.pack, form, a, b, a, b)
    if is_packed then
      local values = {pcall(struct.unpack, form, packed)}
      results.packed, results.values = packed, values[1] and values
    end
    redis.call(a, b)
    return {show(results), a, b}
    """
    words = (repr(first).encode(), repr(second).encode(), " ".join(fields).encode())
    assert outcome(interpreter, source, *words) == outcome(twin_of(interpreter), source, *words)


@needs_kernels
@given(REPLIES, st.sampled_from([2, 3]))
def test_replies_reach_a_script_and_return_alike(reply: Any, resp: int) -> None:
    source = b"redis.setresp(0) local reply = redis.pcall('get') return {show(reply), reply}"
    found = outcome(interpreter, source, reply=reply, resp=resp)
    assert found == outcome(twin_of(interpreter), source, reply=reply, resp=resp)


def test_a_library_registers_a_function_that_can_be_called() -> None:
    registered: list[Any] = []

    class LibraryHost(Host):
        def table(self) -> dict[bytes, Any]:
            return {b"register_function": registered.append}

    lua = interpreter.Interpreter(LibraryHost(), 0, True)
    code = b"redis.register_function{run = function(keys, args) return {keys, args} end, flags = {'a', 2}}"
    assert lua.load_library(lua.compile(code, b"@user_function")[0]) is None
    [table] = registered
    assert table[b"flags"] == {1: b"a", 2: 2}
    assert lua.call(table[b"run"].function, [b"FCALL", b"f", b"1", b"k", b"v"], 1) == [[b"k"], [b"v"]]


def test_the_memory_limit_can_change() -> None:
    lua = interpreter.Interpreter(Host(), 2**21, False)
    source = b"return #string.rep('x', 3e6)"
    assert b"not enough memory" in run(lua, source).text
    lua.limit_memory(0)
    assert run(lua, source) == 3_000_000
    assert lua.memory_bytes() > 3_000_000
    lua.collect_garbage()
    assert lua.memory_bytes() < 1_000_000


@pytest.mark.parametrize("is_granted", [True, False])
def test_a_script_asks_for_memory_beyond_its_allowance(is_granted: bool) -> None:
    lua = interpreter.Interpreter(Host(bytes(3_000_000)), 0, False)

    def ask_budget(size_bytes: int, is_inside_lua: bool) -> bool:
        assert size_bytes >= 3_000_000 and is_inside_lua
        if is_granted:
            lua.set_allowance(2**23, ask_budget)
        return is_granted

    lua.set_allowance(2**21, ask_budget)
    result = run(lua, b"return #redis.call('get')")
    assert result == 3_000_000 if is_granted else b"not enough memory" in result.text


@needs_kernels
def test_garbage_within_the_allowance_still_needs_the_budget() -> None:
    lua = interpreter.Interpreter(Host(), 0, False)
    lua.set_allowance(2**23, lambda *_: False)
    assert run(lua, b"for i = 1, 1e4 do local t = {} end return 1") == 1
    assert b"not enough memory" in run(lua, b"for i = 1, 1e6 do local t = {} end").text


def test_a_reply_reaches_a_script_in_any_pieces() -> None:
    pieces = [b"*3\r\n", b"$5\r\nab", b"", b"c", b"de", b"\r\n$0\r\n", b"\r\n", b"$2\r\n", b"fg\r\n"]
    lua = interpreter.Interpreter(Host(Pieces(pieces, len(b"".join(pieces)))), 0, False)
    assert run(lua, b"return redis.call('get')") == [b"abcde", b"", b"fg"]


def test_closing_leaves_the_state_of_a_running_script_intact() -> None:
    """CVE-2026-23631."""
    host = Host()
    lua = interpreter.Interpreter(host, 0, False)
    host.on_command = lua.close
    assert run(lua, b"redis.call('x') collectgarbage() return {redis.call('y')}") == [OK]


@needs_kernels
@pytest.mark.parametrize(
    "source",
    [
        "string.find(('a'):rep(60), ('a?'):rep(60) .. ('a'):rep(60))",
        "while true do string.rep('', 2^31 - 1) end",
        "table.insert({}, -2^31, 1)",
        "local function f() return f() end f()",
        "local t = {} for i = 1, 16 do local u = {} for j = 1, 50 do u[j] = t end t = u end cmsgpack.pack(t)",
        "local function f(n) for i = 1, n do coroutine.wrap(f)(n - 1) end end f(50)",
        (
            "local t = 1 for i = 1, 90 do local u = t "
            "t = setmetatable({}, {__unm = function() local _ = -u return -u end}) end return -t"
        ),
        "xpcall(function() while true do end end, function() while true do end end)",
        "coroutine.resume(coroutine.create(function() while true do end end))",
        "pcall(function() while true do end end)",
    ],
)
def test_the_time_limit_ends_every_kind_of_loop_before_the_next_command(source: str) -> None:
    host = Host(ticks_allowed=2)
    lua = interpreter.Interpreter(host, 0, False)
    failure = run(lua, b"\nlocal function work() " + source.encode() + b" end pcall(work) redis.call('x')")
    assert (failure.text, failure.source, failure.line) == (KILLED, b"@user_script", b"2")
    assert (host.commands, host.ticks_allowed) == ([], -1)
    assert run(lua, b"return 1") == 1


@needs_kernels
def test_a_script_cannot_catch_an_exception_of_the_server() -> None:
    host = Host()
    host.on_command = lambda: 1 // 0
    lua = interpreter.Interpreter(host, 0, False)
    with pytest.raises(ZeroDivisionError):
        run(lua, b"pcall(redis.call, 'first') pcall(redis.call, 'second') return 1")
    assert host.commands == [[b"first"]]
    assert run(lua, b"return 1") == 1


@needs_kernels
@pytest.mark.parametrize("kind", [bytes, ErrorReply])
def test_a_lua_error_leaks_no_python_reference(kind: type) -> None:
    text = bytes(2**20)
    lua = interpreter.Interpreter(Host(text if kind is bytes else kind(text)), 2**19, False)
    before = sys.getrefcount(text)
    assert run(lua, b"for i = 1, 10 do assert(not pcall(redis.call, 'get')) end return 1") == 1
    assert sys.getrefcount(text) == before


@needs_kernels
def test_every_allocation_can_fail() -> None:
    source = SHOW + (
        b"local text = coroutine.wrap(function(...) return cjson.encode({...}) end)(unpack(redis.call('x')))"
        b"local function f() return show(cmsgpack.unpack(cmsgpack.pack(cjson.decode(text)))) end "
        b"return {f(), loadstring('return 1')(), (text:gsub('%d', function(d) return d + 1 end))}"
    )
    host, results = Host(list(range(50))), set()
    for room_bytes in range(0, 40_000, 97):
        lua = interpreter.Interpreter(host, 0, False)
        function, _ = lua.compile(source, b"@user_script")
        lua.limit_memory(lua.memory_bytes() + room_bytes)
        results.add(type(lua.run(function, [b"EVAL", b"", b"0"], 0)))
        lua.limit_memory(0)
        assert lua.run(function, [b"EVAL", b"", b"0"], 0)[1] == 1
        lua.close()
    assert results == {Failure, list}


@needs_kernels
def test_dropped_functions_are_collected() -> None:
    lua = interpreter.Interpreter(Host(), 0, False)
    for number in range(200):
        assert run(lua, b"return #'%10000d'" % number) == 10_000
    run(lua, b"collectgarbage()")
    assert lua.memory_bytes() < 200_000


@needs_kernels
@pytest.mark.parametrize("name", ["lua_newstate", "luaL_error", "luaopen_base", "luaP_opmodes", "lua_ident"])
def test_the_module_exports_no_symbol_of_lua(name: str) -> None:
    library = ctypes.CDLL(interpreter.__file__)
    assert hasattr(library, "PyInit_interpreter") and not hasattr(library, name)
