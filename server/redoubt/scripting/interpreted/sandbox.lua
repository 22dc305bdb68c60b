-- The sandbox. interpreter.py runs this chunk once in a new Lua state, before any script.
--
-- The chunk saves what it needs from the standard library and from lupa in local variables. It then clears
-- the state's globals and builds the environment that scripts see in Redis.
--
-- * Globals and libraries are empty proxy tables. Reads go through __index, and writes are refused. rawset,
--   rawget, next, pairs, setmetatable, getmetatable and table.insert are aware of the proxies.
-- * Python functions are wrapped in C closures. A Python error travels as an exception object. pcall, xpcall,
--   coroutine.resume and the top level replace it with a Lua value, so no script holds a Python object.
-- * Bytecode is never loaded, because Lua 5.1 does not verify it.
-- * Every coroutine gets the instruction hook, so none escapes the time limit.
-- * unpack, loadstring and the pattern functions reject the arguments that would crash Lua 5.1.5.
--
-- The chunk returns the entry points that interpreter.py calls. A result is a kind, followed by one value or
-- by the flat form of results.lua.
--
-- Names and error texts follow Redis 7.0.

local host, redis_table, is_library_engine, hook_instructions, nesting_max, chunk_values,
      element_bytes, unchecked_bytes = ...
local as_function = python.as_function
local object_metatable = getmetatable(host.take_error)
local take_error, tick = as_function(host.take_error), as_function(host.tick)
local getinfo, sethook, getlocal, setlocal = debug.getinfo, debug.sethook, debug.getlocal, debug.setlocal
local type, tostring, select, error = type, tostring, select, error
local raw_pairs, raw_next, raw_pcall, raw_xpcall = pairs, next, pcall, xpcall
local raw_get, raw_set, raw_load, raw_insert = rawget, rawset, loadstring, table.insert
local raw_getmetatable, raw_setmetatable = getmetatable, setmetatable
local raw_create, raw_resume, raw_yield = coroutine.create, coroutine.resume, coroutine.yield
local raw_collect, unpack, byte, concat = collectgarbage, unpack, string.byte, table.concat
local raw_setfenv, tonumber, modf, rawequal = setfenv, tonumber, math.modf, rawequal
local G = _G
-- The _G table of scripts. The state's real globals table, which lupa reads, stays empty.
local script_globals = {}
local READ_ONLY = "Attempt to modify a readonly table"
-- The limit of the compiled server on the recursion of the pattern matcher.
local PATTERN_DEPTH_MAX = 5000
-- The lexer overflows on a long bracket in a chunk of 2 GiB (CVE-2025-46819).
local CHUNK_BYTES_MAX = 2^30
-- With 250 other arguments, a longer range still fits in the 7,997 arguments of a call into Python.
local DIRECT_RANGE_MAX = 7700

-- Return the debug info of the innermost script frame, skipping the frames of this chunk and of C functions.
local function script_frame()
  local level = 2
  local info = getinfo(level, "Sl")
  while info and (info.what == "C" or info.source == "=redoubt") do
    level = level + 1
    info = getinfo(level, "Sl")
  end
  return info
end

-- Return the script's location as an error prefix. A frame that a tail call replaced has no line number.
local function caller()
  local info = script_frame()
  if not info or info.currentline < 1 then
    return is_library_engine and "user_function:1: " or "user_script:1: "
  end
  return info.short_src .. ":" .. info.currentline .. ": "
end

local function raise(message)
  error(caller() .. message, 0)
end

local function refuse_argument(position, name, expected, ...)
  local found = select("#", ...) == 0 and "no value" or type((...))
  error(caller() .. "bad argument #" .. position .. " to '" .. name .. "' (" .. expected .. " expected, got "
        .. found .. ")", 0)
end

-- Maps each read-only proxy to its real table.
local real_of = raw_setmetatable({}, {__mode = "k"})

local function refuse_change()
  raise(READ_ONLY)
end

local function protect(real)
  local proxy = raw_setmetatable({}, {__index = real, __newindex = refuse_change, __metatable = false})
  real_of[proxy] = real
  return proxy
end

-- Errors.

local killed = nil -- The error that ends a killed script.

local function translate(e)
  if type(e) == "userdata" and raw_getmetatable(e) == object_metatable then
    e = take_error()
    -- No error is pending if the script was killed while Python called into Lua to build a reply table.
    if e == nil then e = killed or "internal error" end
  end
  return e
end

local function settle(ok, ...)
  if ok then return true, ... end
  if killed then error(killed, 0) end
  return false, translate((...))
end

local function settle_pcall(ok, ...)
  if ok then return true, ... end
  if killed then error(killed, 0) end
  local e = translate((...))
  if type(e) == "table" then
    local message = e.err
    if type(message) == "string" or type(message) == "number" then e = message end
  end
  return false, e
end

local function on_error(e)
  e = translate(e)
  local info = script_frame()
  if type(e) ~= "table" then
    e = {err = "ERR " .. tostring(e)}
  elseif real_of[e] then
    e = {}
  end
  if info then
    if info.currentline < 1 then
      raw_set(e, "source", is_library_engine and "@user_function" or "@user_script")
      raw_set(e, "line", 1)
    else
      raw_set(e, "source", info.source)
      raw_set(e, "line", info.currentline)
    end
  end
  return e
end

-- The time limit.

-- Once a script is killed, each of its lines raises. This chunk's lines still run, so that it can clean up.
local function on_killed()
  if getinfo(2, "S").source ~= "=redoubt" then error(killed, 0) end
end

local function on_count()
  local message = tick()
  if message then
    killed = {err = message}
    sethook(on_killed, "l")
    error(killed, 0)
  end
end

local function revive()
  if killed then
    killed = nil
    sethook(on_count, "", hook_instructions)
  end
end

-- Commands with more arguments than lupa can pass.

local redis_lib = {}
for name, value in raw_pairs(redis_table) do
  redis_lib[name] = type(value) == "userdata" and as_function(value) or value
end
local direct_call, direct_pcall = redis_lib.call, redis_lib.pcall
local call_with_table = as_function(host.call_with_table)

local function indirect_call(...) return call_with_table({...}, select("#", ...), true) end
local function indirect_pcall(...) return call_with_table({...}, select("#", ...), false) end

-- Make the rest of the script use the indirect functions, also where it has already fetched the direct ones.
-- The indirect functions are not the default, because an error in a tail call to them loses its line number.
local function pass_commands_as_tables()
  redis_lib.call, redis_lib.pcall = indirect_call, indirect_pcall
  local level = 2
  while level < 200 and getinfo(level, "") do
    local index, name, value = 1, getlocal(level, 1)
    while name do
      if rawequal(value, direct_call) then setlocal(level, index, indirect_call) end
      if rawequal(value, direct_pcall) then setlocal(level, index, indirect_pcall) end
      index = index + 1
      name, value = getlocal(level, index)
    end
    level = level + 1
  end
end

-- Replacements for functions of the standard library.

local lib = {}

function lib.pcall(...)
  if select("#", ...) == 0 then return false end
  return settle_pcall(raw_pcall(...))
end

function lib.xpcall(f, handler, ...)
  return settle(raw_xpcall(f, function(e)
    if killed then return e end
    return handler(translate(e))
  end))
end

function lib.next(t, key, ...)
  if type(t) ~= "table" then refuse_argument(1, "next", "table", t) end
  return raw_next(real_of[t] or t, key)
end

function lib.pairs(...)
  local t = ...
  if type(t) ~= "table" then refuse_argument(1, "pairs", "table", ...) end
  if real_of[t] then return lib.next, t, nil end
  return raw_pairs(t)
end

function lib.rawget(...)
  local t, key = ...
  if type(t) ~= "table" then refuse_argument(1, "rawget", "table", ...) end
  return raw_get(real_of[t] or t, key)
end

function lib.rawset(...)
  local t, key, value = ...
  if type(t) ~= "table" then refuse_argument(1, "rawset", "table", ...) end
  if real_of[t] then error(READ_ONLY, 0) end
  return raw_set(t, key, value)
end

function lib.setmetatable(...)
  local t, metatable = ...
  if type(t) ~= "table" then refuse_argument(1, "setmetatable", "table", ...) end
  if select("#", ...) < 2 or (metatable ~= nil and type(metatable) ~= "table") then
    raise("bad argument #2 to 'setmetatable' (nil or table expected)")
  end
  if real_of[t] then error(READ_ONLY, 0) end
  if not raw_pcall(raw_setmetatable, t, metatable) then raise("cannot change a protected metatable") end
  return t
end

local string_metatable

function lib.getmetatable(...)
  if select("#", ...) == 0 then raise("bad argument #1 to 'getmetatable' (value expected)") end
  local value = ...
  if type(value) == "string" then return string_metatable end
  if type(value) == "table" then
    if value == script_globals then return protect({__index = refuse_change}) end
    if real_of[value] then return nil end
    return raw_getmetatable(value)
  end
  return nil
end

function lib.insert(...)
  local t, count = ..., select("#", ...)
  if type(t) ~= "table" then refuse_argument(1, "insert", "table", ...) end
  if real_of[t] then error(READ_ONLY, 0) end
  if count == 2 then
    t[#t + 1] = select(2, ...)
    return
  end
  if count ~= 3 then raise("wrong number of arguments to 'insert'") end
  local position = select(2, ...)
  if type(position) ~= "number" and not tonumber(position) then
    refuse_argument(2, "insert", "number", position)
  end
  raw_insert(...)
end

-- Convert an index as luaL_checkint does: truncate it, then wrap it to 32 bits.
local function unpack_index(position, value)
  local number = tonumber(value)
  if not number then refuse_argument(position, "unpack", "number", value) end
  if not (number > -2^63 and number < 2^63) then return 0 end
  number = modf(number) % 2^32
  return number < 2^31 and number or number - 2^32
end

-- The range check of unpack in Lua 5.1.5 overflows (CVE-2025-46817), so it gets only ranges that fit.
-- Its arguments and results share the 8000 slots of a C function's stack: pass no more arguments than given.
function lib.unpack(...)
  local t, first, last = ...
  local count = select("#", ...)
  if type(t) ~= "table" then refuse_argument(1, "unpack", "table", ...) end
  first = first == nil and 1 or unpack_index(2, first)
  last = last == nil and #t or unpack_index(3, last)
  if first > last then return end
  if last - first + 1 + count > 8000 then raise("too many results to unpack") end
  if last - first >= DIRECT_RANGE_MAX then pass_commands_as_tables() end
  if count == 1 then return unpack(t) end
  if count == 2 then return unpack(t, first) end
  return unpack(t, first, last)
end

local function sandboxed(chunk, message)
  if chunk then return raw_setfenv(chunk, script_globals) end
  return nil, message
end

function lib.loadstring(...)
  local code, name = ...
  if type(code) ~= "string" and type(code) ~= "number" then
    refuse_argument(1, "loadstring", "string", ...)
  end
  code = tostring(code)
  if name == nil then name = code end
  if #code > CHUNK_BYTES_MAX then return nil, "chunk is too large" end
  if byte(code) == 27 then
    local _, message = raw_load("?", name)
    return nil, (message:gsub("near '.*$", "near 'char(27)'"))
  end
  return sandboxed(raw_load(code, name))
end

function lib.load(...)
  local reader, name = ...
  if type(reader) ~= "function" then refuse_argument(1, "load", "function", ...) end
  local pieces = {}
  while true do
    local piece = reader()
    if piece == nil or piece == "" then break end
    if type(piece) ~= "string" then return nil, "reader function must return a string" end
    pieces[#pieces + 1] = piece
  end
  return lib.loadstring(concat(pieces), name or "=(load)")
end

function lib.collectgarbage(option, argument)
  -- Ignore changes to the collector's settings, because they would affect all later scripts.
  local is_setting = option == "stop" or option == "restart" or option == "setpause" or option == "setstepmul"
  if is_setting then return 0 end
  if option == nil then return raw_collect() end
  return raw_collect(option, argument)
end

local function create(name, f)
  on_count() -- Each coroutine counts its instructions from zero.
  if type(f) ~= "function" then raise("bad argument #1 to '" .. name .. "' (Lua function expected)") end
  local thread = raw_create(f)
  sethook(thread, on_count, "", hook_instructions)
  return thread
end

-- Lua aborts if it cannot grow the stack of a suspended coroutine, so check the memory limit first.
local function resume(thread, ...)
  if select("#", ...) > 10 then on_count() end
  return raw_resume(thread, ...)
end

local function unwrap(ok, ...)
  if ok then return ... end
  local e = translate((...))
  if type(e) == "string" then e = caller() .. e end
  error(e, 0)
end

-- The global environment of scripts.

local function copied(original, names)
  local copy = {}
  for name in names:gmatch("%S+") do copy[name] = original[name] end
  return copy
end

local string_lib = copied(string, "byte char dump format len lower rep reverse sub upper")
local patterns = raw_load(host.patterns, "=redoubt")(raise, string, type, raw_pcall, error, PATTERN_DEPTH_MAX)
for name, guarded in raw_pairs(patterns) do string_lib[name] = guarded end
local table_lib = copied(table, "concat foreach foreachi getn maxn remove setn sort")
table_lib.insert = lib.insert
local math_lib = copied(math, "abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp "
  .. "log log10 max min mod modf pi pow rad sin sinh sqrt tan tanh")
math_lib.random, math_lib.randomseed = as_function(host.random), as_function(host.randomseed)
local coroutine_lib = {
  running = coroutine.running, status = coroutine.status, yield = raw_yield,
  create = function(f) return create("create", f) end,
  resume = function(thread, ...)
    if type(thread) ~= "thread" then raise("bad argument #1 to 'resume' (coroutine expected)") end
    return settle(resume(thread, ...))
  end,
  wrap = function(f)
    local thread = create("wrap", f)
    return function(...) return unwrap(resume(thread, ...)) end
  end,
}

local null = newproxy(false)
local tools = {
  raise = raise, null = null, real_of = real_of, as_function = as_function,
}

local bit_lib = {}
for name, value in raw_pairs(host.bit) do bit_lib[name] = as_function(value) end
local struct_lib = {}
for name, value in raw_pairs(host.struct) do struct_lib[name] = as_function(value) end

local globals = copied(G, "_VERSION assert error gcinfo ipairs rawequal select tonumber tostring type")
for _, name in ipairs({"pcall", "xpcall", "next", "pairs", "rawget", "rawset", "setmetatable", "getmetatable",
                       "loadstring", "load", "collectgarbage", "unpack"}) do
  globals[name] = lib[name]
end
globals._G = script_globals
globals.string, globals.table = protect(string_lib), protect(table_lib)
globals.math, globals.coroutine = protect(math_lib), protect(coroutine_lib)
globals.os = protect({clock = os.clock})
globals.bit, globals.struct = protect(bit_lib), protect(struct_lib)
globals.redis = protect(redis_lib)
globals.server = globals.redis -- Valkey's name for the same table.
raw_getmetatable("").__index = string_lib
string_metatable = protect({__index = globals.string})

local function missing(_, name)
  if type(name) ~= "string" and type(name) ~= "number" then
    raise("Second argument to luaProtectedTableError must be a string or number")
  end
  raise("Script attempted to access nonexistent global variable '" .. name .. "'")
end
raw_setmetatable(globals, {__index = missing})

-- While a library loads, it sees only register_function, logging and the version constants.
local load_globals
if is_library_engine then
  local narrow = {register_function = redis_lib.register_function}
  for _, name in ipairs({"log", "LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING", "REDIS_VERSION",
                         "REDIS_VERSION_NUM"}) do
    narrow[name] = redis_lib[name]
  end
  redis_lib.register_function = nil
  raw_setmetatable(narrow, {__index = missing})
  narrow = protect(narrow)
  load_globals = raw_setmetatable({redis = narrow, server = narrow}, {__index = missing})
end

local installed = {}
local function install(name, source)
  local loader = raw_load(source, "=redoubt")
  globals[name] = protect(loader(tools, copied(globals, "type tostring tonumber select unpack"), string_lib,
                                 math_lib, concat, raw_next, raw_getmetatable, host))
end
install("cjson", host.cjson)
install("cmsgpack", host.cmsgpack)

for name in raw_pairs(G) do G[name] = nil end
local globals_metatable = {__index = globals, __newindex = refuse_change, __metatable = false}
raw_setmetatable(script_globals, globals_metatable)
real_of[script_globals] = globals
sethook(on_count, "", hook_instructions)

-- Entry points for Python.

local flatten = raw_load(host.results, "=redoubt")(tools, nesting_max, type, raw_get, raw_next)
local tail

local function text_of(value)
  if type(value) == "string" or type(value) == "number" then return tostring(value) end
  return nil
end

local function finish(ok, value)
  redis_lib.call, redis_lib.pcall = direct_call, direct_pcall
  revive()
  if not ok then
    value = translate(value)
    if type(value) ~= "table" then return 0, nil, text_of(value) or "execution failure", nil, false end
    return 0, text_of(value.err) or "ERR unknown error", text_of(value.source), text_of(value.line),
           value.ignore_error_stats_update == true
  end
  local kind = type(value)
  if kind == "string" or kind == "number" or kind == "boolean" then return 1, value end
  if kind ~= "table" then return 1, nil end
  local out, length, value_count, text_bytes = flatten(value)
  local size = value_count * element_bytes + text_bytes
  if length < chunk_values and size <= unchecked_bytes then return 2, unpack(out, 1, length) end
  tail = {out, length}
  return 3, length, size
end

-- Converting the result can run the script's metamethods, which may fail too.
local function finish_safely(ok, value)
  if ok and type(value) ~= "table" then return finish(ok, value) end
  local function all(done, ...)
    if done then return ... end
    local message = killed and killed.err or text_of((...))
    revive()
    return 0, nil, message or "execution failure", nil, false
  end
  return all(raw_pcall(finish, ok, value))
end

local entry = {globals = globals}

function entry.run(f, key_count, ...)
  if key_count == 0 and select("#", ...) == 0 then
    globals.KEYS, globals.ARGV = {}, {}
    return finish_safely(raw_xpcall(f, on_error))
  end
  local words = {...}
  if key_count == 0 then
    globals.KEYS, globals.ARGV = {}, words
  else
    local keys, arguments = {}, {}
    local count = #words
    for i = 1, key_count do keys[i] = words[i] end
    for i = key_count + 1, count do arguments[i - key_count] = words[i] end
    globals.KEYS, globals.ARGV = keys, arguments
  end
  return finish_safely(raw_xpcall(f, on_error))
end

function entry.run_with(f, keys, arguments)
  globals.KEYS, globals.ARGV = keys, arguments
  return finish_safely(raw_xpcall(f, on_error))
end

function entry.call(f, keys, arguments)
  return finish_safely(raw_xpcall(function() return f(keys, arguments) end, on_error))
end

function entry.more(first, last)
  local out = tail[1]
  if last >= tail[2] then
    last = tail[2]
    tail = nil
  end
  return true, unpack(out, first, last)
end

function entry.compile(source, name)
  if #source > CHUNK_BYTES_MAX then return nil, "chunk is too large" end
  if byte(source) == 27 then return nil, "user_script:1: unexpected symbol near 'char(27)'" end
  return sandboxed(raw_load(source, name))
end

function entry.load_library(f)
  globals_metatable.__index = load_globals
  local ok, e = raw_xpcall(f, on_error)
  globals_metatable.__index = globals
  revive()
  if ok then return true end
  if type(e) ~= "table" then return false, "ERR " .. (text_of(e) or "execution failure") end
  return false, text_of(e.err) or "ERR unknown error"
end

function entry.status(text) return {ok = text} end
function entry.error(text, is_counted)
  return {err = text, ignore_error_stats_update = is_counted or nil}
end
function entry.double(number) return {double = number} end
function entry.big_number(text) return {big_number = text} end
function entry.verbatim(form, text) return {verbatim_string = {format = form, string = text}} end
function entry.map(...)
  local map = {}
  for i = 1, select("#", ...), 2 do
    local key, value = select(i, ...)
    map[key] = value
  end
  return {map = map}
end
function entry.where() return caller() end

return entry
