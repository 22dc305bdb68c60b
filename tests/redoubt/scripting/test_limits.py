"""A script cannot crash the server, escape its limits or corrupt the protocol.

The cases include the published Lua vulnerabilities of Redis. docs/reference/scripting.md lists them.
"""

from __future__ import annotations

import pytest

from redoubt.resp.replies import ErrorReply, encode_command
from tests.redoubt.harness import Client, Harness
from tests.redoubt.twins import needs_kernels

MANY = "local t = {} for i = 1, 7999 do t[i] = i end "


@pytest.fixture
def client() -> Client:
    return Harness().connect()


def error_of(client: Client, source: str) -> str:
    reply = client.ask("EVAL", source, 0)
    assert isinstance(reply, ErrorReply), reply
    return reply.text.decode("latin-1")


@pytest.mark.parametrize(
    "call",
    [
        "string.find(s, p)",
        "s:match(p)",
        "s:gsub(p, '')",
        "s:gmatch(p)()",
        "s:gfind(p)()",
        "s:find(('a-'):rep(3e5))",
    ],
)
def test_the_recursion_of_a_pattern_is_limited(client: Client, call: str) -> None:
    source = f"local s, p = ('a'):rep(3e5), ('a?'):rep(3e5) local found = {call}"
    assert error_of(client, source).startswith("ERR user_script:1: pattern too complex script: ")


def test_long_patterns_below_the_limit_match(client: Client) -> None:
    assert client.ask("EVAL", "return {('a'):rep(4000):find(('a?'):rep(4000))}", 0) == [1, 4000]
    assert client.ask("EVAL", "local s = ('?'):rep(9000) return {s:find(s, 1, true)}", 0) == [1, 9000]


@pytest.mark.parametrize(
    ("call", "text"),
    [
        ("string.find('a', '[')", "malformed pattern (missing ']')"),
        ("string.gsub('a', 'a', '%2')", "invalid capture index"),
        ("string.match('a')", "bad argument #2 to 'match' (string expected, got no value)"),
        ("string.gsub('a', 'a', function() error('mine') end)", "mine"),
    ],
)
def test_an_error_of_a_pattern_function_names_the_line(client: Client, call: str, text: str) -> None:
    assert error_of(client, f"\nlocal found = {call}").startswith(f"ERR user_script:2: {text} script: ")


@pytest.mark.parametrize(
    "result", ["t", "{map = t}", "{set = {[t] = true}}", "{{{t}}}", "{verbatim, verbatim, verbatim}"]
)
def test_a_result_is_limited_like_the_reply_of_mget(result: str) -> None:
    client = Harness().connect()
    client.ask("CONFIG", "SET", "client-output-buffer-limit", "normal 1mb 0 0")
    source = (
        "redis.call('incr', 'n') local s, t = ('x'):rep(4e5), {} for i = 1, 400 do t[i] = s end "
        f"local verbatim = {{verbatim_string = {{format = 'txt', string = s}}}} return {result}"
    )
    assert error_of(client, source) == "ERR the reply would exceed client-output-buffer-limit (1048576 bytes)"
    assert client.ask("GET", "n") == b"1"
    assert client.ask("EVAL", "local s = ('x'):rep(4e5) return {s, s}", 0) == [b"x" * 400_000] * 2


@pytest.mark.parametrize("result", ["t", "cjson.encode(t)"])
def test_a_table_that_doubles_at_each_level_ends_at_the_memory_limit(result: str) -> None:
    client = Harness("--lua-memory-limit", "2mb").connect()
    source = f"local t = {{}} for i = 1, 100 do t = {{t, t}} end return {result}"
    assert "not enough memory" in error_of(client, source)
    assert client.ask("EVAL", "local a = 1\nreturn {a}", 0) == [1]


@pytest.mark.parametrize(
    "source",
    [
        "return redis.call('sadd', 's', unpack(t))",
        "return redis.pcall('sadd', 's', unpack(t))",
        "local call = redis.call return (function() return call('sadd', 's', unpack(t)) end)()",
        "return (function(...) return redis.call('sadd', 's', ...) end)(unpack(t))",
        "return select(2, pcall(redis.call, 'sadd', 's', unpack(t)))",
    ],
)
def test_a_command_takes_as_many_arguments_as_unpack_returns(client: Client, source: str) -> None:
    assert client.ask("EVAL", MANY + source, 0) == 7999
    assert error_of(client, "\nreturn redis.call('get', 's')").endswith(", on @user_script:2.")


@pytest.mark.parametrize(
    ("result", "wire"),
    [
        ("{verbatim_string = {format = 'txt:\\r\\n+OK', string = 'a'}}", b"=5\r\ntxt:a\r\n"),
        ("{verbatim_string = {format = '', string = 'a'}}", b"=5\r\n   :a\r\n"),
        ("redis.error_reply('A b\\r\\n+OK')", b"-A b  +OK\r\n"),
        ("{err = 'A b\\r\\n+OK'}", b"-A b  +OK\r\n"),
        ("redis.status_reply('a\\r\\n+OK')", b"+a  +OK\r\n"),
        ("{big_number = '1\\r\\n+OK'}", b"$6\r\n1  +OK\r\n"),
        ("{big_number = ('1'):rep(5000)}", b"$5000\r\n" + b"1" * 5000 + b"\r\n"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_result_is_exactly_one_reply(client: Client, result: str, wire: bytes) -> None:
    """CVE-2025-67733."""
    client.ask("HELLO", 3)
    assert client.send(encode_command([b"EVAL", b"return " + result.encode(), b"0"])) == wire


def test_a_raised_error_is_exactly_one_reply(client: Client) -> None:
    """CVE-2025-67733."""
    wire = client.send(encode_command([b"EVAL", b"error(redis.error_reply('A b\\r\\n+OK'))", b"0"]))
    assert wire.startswith(b"-A b  +OK script: ") and wire.count(b"\n") == 1


@pytest.mark.parametrize(
    ("source", "text"),
    [
        pytest.param("struct.pack('>I2147483648', 10)", "integral size overflow", id="CVE-2015-8080"),
        pytest.param("struct.pack('c4294967297', 'a')", "integral size overflow", id="CVE-2020-14147"),
        pytest.param("struct.unpack('bc0', '\\255')", "data string too short", id="CVE-2018-11219-size"),
        pytest.param("struct.unpack('b', 'a', 2^63)", "data string too short", id="CVE-2018-11219-offset"),
        pytest.param("struct.unpack('dc0', struct.pack('d', 1/0))", "data string too short", id="infinite"),
        pytest.param("cmsgpack.unpack('\\219\\255\\255\\255\\255')", "Missing bytes", id="CVE-2022-24834"),
        pytest.param("cmsgpack.unpack('\\221\\255\\255\\255\\255')", "Missing bytes", id="array-count"),
        pytest.param("cmsgpack.unpack(('\\145'):rep(1e5))", "stack overflow", id="CVE-2021-32626-cmsgpack"),
        pytest.param("cmsgpack.unpack(('\\1'):rep(9000))", "too many results", id="CVE-2018-11218-unpack"),
        pytest.param(
            "cjson.decode_max_depth(2^31 - 1) cjson.decode(('['):rep(1e5))",
            "stack overflow",
            id="decode-depth",
        ),
        pytest.param(
            "cjson.encode_max_depth(2^31 - 1) local t = {} t[1] = t cjson.encode(t)",
            "stack overflow",
            id="encode-depth",
        ),
    ],
)
def test_a_library_rejects_sizes_that_overflowed_in_redis(client: Client, source: str, text: str) -> None:
    assert text in error_of(client, source)


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        pytest.param("return bit.tohex(65535, -2147483648)", b"0000FFFF", id="CVE-2024-31449"),
        pytest.param(
            "return #cmsgpack.pack(string.byte(('a'):rep(3000), 1, -1))", 3000, id="CVE-2018-11218-pack"
        ),
        pytest.param(
            "return {tostring(getmetatable(nil)), tostring(getmetatable(1)), tostring(getmetatable(type)),"
            " tostring(getmetatable(cjson.null)), tostring(pcall(setmetatable, 1, {})),"
            " tostring(pcall(rawset, getmetatable(''), '__call', type)),"
            " tostring(pcall(rawset, getmetatable(_G), '__index', type))}",
            [b"nil"] * 4 + [b"false"] * 3,
            id="CVE-2025-46818",
        ),
        pytest.param(
            "local n = 0 return select(2, load(function()"
            " n = n + 1 collectgarbage() for i = 1, 50 do local _ = ('%7d'):format(i) end"
            " return ({'x', ' x'})[n] end))",
            b"(load):1: '=' expected near 'x'",
            id="CVE-2025-49844",
        ),
    ],
)
def test_a_script_that_exploited_redis_gets_a_normal_result(
    client: Client, source: str, expected: object
) -> None:
    assert client.ask("EVAL", source, 0) == expected


def test_a_script_cannot_run_code_while_the_state_is_freed(client: Client) -> None:
    """CVE-2024-46981."""
    source = (
        "collectgarbage('setstepmul', 1) collectgarbage('step') "
        "setmetatable({}, {__gc = function() redis.call('set', 'ran', 1) end}) "
        "return collectgarbage('setstepmul', 1)"
    )
    assert client.ask("EVAL", source, 0) == 0
    client.ask("SCRIPT", "FLUSH")
    assert client.ask("EVAL", "collectgarbage() return redis.call('exists', 'ran')", 0) == 0


@needs_kernels
def test_a_vararg_function_has_stack_space_for_its_missing_parameters(client: Client) -> None:
    """CVE-2014-5461. Each depth leaves another amount of free space on a new stack."""
    parameters = ", ".join(f"p{number}" for number in range(190))
    source = (
        f"local function f({parameters}, ...) return p189 == nil and select('#', ...) or 1 end "
        "local function nest(depth) return depth == 0 and f() + 0 or nest(depth - 1) + 0 end "
        "local sum = 0 for depth = 0, 300 do sum = sum + coroutine.wrap(nest)(depth) end "
        "collectgarbage() return sum"
    )
    assert client.ask("EVAL", source, 0) == 0


@needs_kernels
def test_the_level_of_a_long_bracket_is_limited(client: Client) -> None:
    """CVE-2025-46819."""
    source = (
        "local s = ('='):rep(ARGV[1]) return select(-1, loadstring('return [' .. s .. '[a]' .. s .. ']'))"
    )
    assert client.ask("EVAL", source, 0, 65535) is None  # The result is a function.
    assert client.ask("EVAL", source, 0, 65536).endswith(b":1: invalid long string delimiter")


@pytest.mark.parametrize("is_dead", ["false", "true"])
def test_growing_the_stacks_of_coroutines_ends_at_the_memory_limit(is_dead: str) -> None:
    client = Harness("--lua-memory-limit", "4mb").connect()
    source = MANY + (
        "local all = {} for i = 1, 100 do all[i] = coroutine.create(function(...) coroutine.yield() end) "
        f"if {is_dead} then coroutine.resume(all[i]) coroutine.resume(all[i]) end end "
        "for i = 1, 100 do coroutine.resume(all[i], unpack(t, 1, 7000)) end"
    )
    assert "not enough memory" in error_of(client, source)


@needs_kernels
def test_the_arguments_of_a_command_count_toward_the_memory_limit() -> None:
    client = Harness("--lua-memory-limit", "4mb").connect()
    source = "local s = ('x'):rep(1e6) return redis.call('rpush', 'list', s, s, s, s, s)"
    assert "not enough memory" in error_of(client, source)
    assert client.ask("EXISTS", "list") == 0
