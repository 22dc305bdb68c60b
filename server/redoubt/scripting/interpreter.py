"""A sandboxed Lua 5.1 state, and the calls between Python and Lua.

The compiled server uses interpreter.pyx instead. This version runs lupa's unpatched Lua behind the guards in
`redoubt.scripting.interpreted`. A call into Lua costs 0.3 us and a call out of Lua costs 0.4 us, so a
script's result is flattened and returned in one call.

Scripts never receive Python objects, only bytes, numbers, booleans, nil and Lua tables. lupa's `eval`, its
builtins and attribute access are disabled.

The host, `redoubt.scripting.api`, runs the commands and implements the other functions of the `redis` table.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

import lupa.lua51 as lupa

from redoubt.resp.doubles import double_text
from redoubt.resp.expansion import expanded
from redoubt.resp.replies import (
    BigNumber,
    Boolean,
    CommandError,
    Double,
    ErrorReply,
    MapReply,
    NullArray,
    Push,
    Reply,
    SetReply,
    SimpleString,
    Verbatim,
)
from redoubt.scripting import results
from redoubt.scripting.api import RedisFunctions
from redoubt.scripting.interpreted import msgpack_numbers, sandbox, struct_library
from redoubt.scripting.interpreted.arguments import Arguments
from redoubt.scripting.interpreted.bit_library import BitFunctions
from redoubt.scripting.interpreted.flat_results import FlatResult, scalar
from redoubt.scripting.interpreted.random48 import Random48
from redoubt.scripting.values import (
    BAD_ARGUMENTS,
    NO_ARGUMENTS,
    NO_MEMORY,
    Callback,
    Failure,
    aborted,
    command_of,
)

# Longer argument lists are passed as tables, because Lua's C stack has only 8,000 slots.
STACK_ARGUMENTS_MAX: Final = 3000
# Headroom below the memory limit. An allocation that fails while Python passes a value to Lua, outside of
# running Lua code, aborts the process.
RESERVE_BYTES: Final = 1024 * 1024
# What a script that builds small tables allocates between two ticks.
TICK_BYTES: Final = 3 * 1024 * 1024
# Approximate size of a table item, excluding its string data.
ITEM_BYTES: Final = 64
OUT_OF_MEMORY: Final = b"ERR Error running script, not enough memory"


class LuaRaise(Exception):
    """Raises the value in `Interpreter.pending` as an error in the script."""


def refuse_attribute(value: object, name: object, is_setting: bool) -> str:
    """Deny Lua all access to the attributes of Python objects."""
    raise AttributeError("not accessible")


class Interpreter:
    """A Lua state with the sandbox installed."""

    def __init__(self, host: RedisFunctions, memory_max: int, is_library_engine: bool) -> None:
        self.host = host
        self.is_running = False
        self.pending: Any = None
        self.memory_max = memory_max
        self.is_limit_raised = False
        self.ask_budget: Callable[[int, bool], bool] | None = None
        arguments = Arguments(self.fail_at_caller)
        random = Random48(arguments)
        self.runtime: Any = lupa.LuaRuntime(
            encoding=None,
            attribute_filter=refuse_attribute,
            register_eval=False,
            register_builtins=False,
            unpack_returned_tuples=True,
            max_memory=memory_max,
        )
        table_from = self.runtime.table_from
        structs = struct_library.StructFunctions(arguments)
        parts = table_from(
            {
                b"take_error": self.take_error,
                b"tick": self.tick,
                b"call_with_table": self.call_with_table,
                b"random": random.random,
                b"randomseed": random.seed,
                b"bit": table_from(BitFunctions(arguments).table()),
                b"struct": table_from(
                    {
                        b"pack": structs.pack,
                        b"unpack": structs.unpack,
                        b"size": structs.size,
                    }
                ),
                b"pack_double": msgpack_numbers.pack_double,
                b"pack_integer": msgpack_numbers.pack_integer,
                b"unpack_number": msgpack_numbers.unpack_number,
                b"results": sandbox.RESULTS,
                b"patterns": sandbox.PATTERNS,
                b"cjson": sandbox.CJSON,
                b"cmsgpack": sandbox.CMSGPACK,
            }
        )
        entry: Any = self.runtime.execute(
            sandbox.SANDBOX,
            parts,
            table_from(self.redis_table()),
            is_library_engine,
            sandbox.HOOK_INSTRUCTIONS,
            results.NESTING_MAX,
            sandbox.CHUNK_VALUES,
            results.ELEMENT_BYTES,
            results.RESULT_BYTES_UNCHECKED,
            name=b"=redoubt",
        )
        self.table_from: Any = table_from
        self._keep_entry_points(entry)

    def _keep_entry_points(self, entry: Any) -> None:
        self._globals: Any = entry[b"globals"]
        self._run: Any = entry[b"run"]
        self._run_with: Any = entry[b"run_with"]
        self._call: Any = entry[b"call"]
        self._more: Any = entry[b"more"]
        self._compile: Any = entry[b"compile"]
        self._load_library: Any = entry[b"load_library"]
        self._status: Any = entry[b"status"]
        self._error: Any = entry[b"error"]
        self._double: Any = entry[b"double"]
        self._big_number: Any = entry[b"big_number"]
        self._verbatim: Any = entry[b"verbatim"]
        self._map: Any = entry[b"map"]
        self._where: Any = entry[b"where"]

    def close(self) -> None:
        """Release the Lua state. The caller must also drop the functions that it compiled.

        The state refers back to this object through its callbacks. The garbage collector skips long-lived
        objects, so only this method breaks the cycle. The state of a running script stays open.
        """
        if self.is_running:
            return
        self._forget_exceptions()
        self.runtime = self.table_from = self.pending = None
        self._run = self._run_with = self._call = self._more = self._compile = self._load_library = None
        self._status = self._error = self._double = self._big_number = self._verbatim = self._map = None
        self._where = self._globals = None

    def _forget_exceptions(self) -> None:
        """Replace lupa's last exception with one that has no frames, because frames keep the state alive."""
        self.limit_memory(0)
        with suppress(TypeError, lupa.LuaError):
            self.runtime.execute(b"(...)()", next)
        self.runtime.gccollect()

    # Errors raised by Python callbacks.

    def take_error(self) -> Any:
        """Return and clear the Lua value that belongs to the exception that Lua caught."""
        pending = self.pending
        self.pending = None
        return pending

    def fail(self, text: bytes, is_counted: bool = False) -> LuaRaise:
        """Return the exception that raises an error table in the script, as redis.call does."""
        self.pending = self._error(text, is_counted)
        return LuaRaise()

    def fail_at_caller(self, text: bytes) -> LuaRaise:
        """Return the exception that raises a message prefixed with the script's name and line."""
        self.pending = self._where() + text
        return LuaRaise()

    # Running.

    def compile(self, code: bytes, name: bytes) -> tuple[Any, bytes]:
        """Compile a chunk. Return the function, or None and Lua's error message."""
        if self.memory_max and not self.has_room_for([code]):
            return None, b"not enough memory"
        try:
            compiled = self._compile(code, name)
        except lupa.LuaError as error:
            return None, lua_message(error)
        if isinstance(compiled, tuple):
            return None, bytes(compiled[1])
        return compiled, b""

    def run(self, function: Any, argv: list[bytes], key_count: int) -> Reply | Failure:
        """Run a script for an EVAL command. Raise CommandError if the result is too large."""
        return self._invoke(function, argv[3:], key_count, True)

    def call(self, function: Any, argv: list[bytes], key_count: int) -> Reply | Failure:
        """Call a library function for an FCALL command. Raise CommandError if the result is too large."""
        return self._invoke(function, argv[3:], key_count, False)

    def load_library(self, function: Any) -> Failure | None:
        """Run the code of a library, which registers its functions."""
        try:
            result = self._load_library(function)
        except lupa.LuaError as error:
            return aborted(lua_message(error))
        return None if result is True else Failure(bytes(result[1]), b"", b"", False)

    def _invoke(self, function: Any, args: list[bytes], key_count: int, is_script: bool) -> Reply | Failure:
        if self.memory_max and not self.has_room_for(args):
            return NO_MEMORY
        self.is_running = True
        try:
            if is_script and len(args) <= STACK_ARGUMENTS_MAX:
                return self.outcome(self._run(function, key_count, *args))
            keys, arguments = self.table_from(args[:key_count]), self.table_from(args[key_count:])
            return self.outcome((self._run_with if is_script else self._call)(function, keys, arguments))
        except lupa.LuaError as error:
            return aborted(lua_message(error))
        finally:
            self.is_running = False

    def outcome(self, result: Any) -> Reply | Failure:
        """Convert the values that the sandbox returned."""
        kind, resp = result[0], self.host.resp()
        if kind == sandbox.KIND_SCALAR:
            value = result[1]
            return value if isinstance(value, bytes) else scalar(value, resp)
        if kind == sandbox.KIND_FLAT:
            return FlatResult(list(result), 1, resp).next()
        if kind == sandbox.KIND_LONG:
            try:
                self.host.check_result_size(result[2])
                fits = self.ask_budget is None or self.ask_budget(result[2] + ITEM_BYTES * result[1], False)
            except CommandError:
                self._more(result[1] + 1, result[1])  # Drops the result.
                raise
            if not fits:
                self._more(result[1] + 1, result[1])
                return NO_MEMORY
            items: list[Any] = []
            for first in range(1, result[1] + 1, sandbox.CHUNK_VALUES):
                items.extend(self._more(first, first + sandbox.CHUNK_VALUES - 1)[1:])
            return FlatResult(items, 0, resp).next()
        error, source, line = result[1], result[2], result[3]
        if error is None:
            return aborted(source)
        return Failure(error, source or b"", line or b"", result[4] is True)

    # Calls from Lua.

    def tick(self) -> bytes | None:
        """Return the error that must end the running script, or None. The instruction hook calls this."""
        if self.ask_budget is not None and self.runtime.get_memory_used() > RESERVE_BYTES:
            self.fits(TICK_BYTES)  # The allowance of a growing script must last until the next tick.
        return OUT_OF_MEMORY if self.is_full() else self.host.tick()

    def redis_table(self) -> dict[bytes, Any]:
        """Return the contents of the `redis` table."""
        entries = {
            name: partial(self.call_function, value, 2 * (name == b"register_function"))
            if callable(value)
            else value
            for name, value in self.host.table().items()
        }
        return entries | {b"call": partial(self.execute, True), b"pcall": partial(self.execute, False)}

    def call_with_table(self, table: Any, count: int, raises: bool) -> Any:
        """Run a command whose arguments are too many for Lua's stack."""
        return self.execute(raises, *[table[at] for at in range(1, count + 1)])

    def execute(self, raises: bool, *args: Any) -> Any:
        """Run a command and convert the reply. `raises` makes an error reply a Lua error."""
        argv = command_of(args)
        if not argv:
            text = NO_ARGUMENTS if argv is not None else BAD_ARGUMENTS
            if raises:
                raise self.fail(text)
            return self._error(text, False)
        try:
            reply = expanded(self.host.execute(argv), self.host.resp())
        except CommandError as error:
            raise self.fail(error.text) from None
        if not isinstance(reply, int) and not self.admit_reply(reply):
            raise self.fail(OUT_OF_MEMORY)
        if raises and isinstance(reply, ErrorReply):
            raise self.fail(reply.text, True)
        return self.to_lua(reply, self.host.resp())

    def call_function(self, function: Callable[..., Any], depth: int, *args: Any) -> Any:
        """Call a function of the host. `depth` is the number of levels at which tables and functions pass."""
        try:
            value = function(*[plain_value(arg, depth) for arg in args])
        except CommandError as error:
            raise self.fail(error.text) from None
        if isinstance(value, ErrorReply):
            return self._error(value.text, False)
        return self._status(value.text) if isinstance(value, SimpleString) else value

    # Memory.

    def memory_bytes(self) -> int:
        return int(self.runtime.get_memory_used(total=True) or 0)

    def collect_garbage(self) -> None:
        """Free what earlier scripts have left, including their arguments. Call this only between scripts."""
        self.runtime.set_max_memory(0)  # Even assigning nil can resize a table.
        self._globals[b"KEYS"] = self._globals[b"ARGV"] = None
        self.runtime.gccollect()
        self.runtime.set_max_memory(self.memory_max)

    def limit_memory(self, memory_max: int) -> None:
        """Set the memory limit in bytes. 0 means unlimited."""
        self.memory_max = memory_max
        self.ask_budget = None
        self.runtime.set_max_memory(memory_max)

    def set_allowance(self, allowed_bytes: int, ask_budget: Callable[[int, bool], bool]) -> None:
        """Lower the limit until the next `limit_memory`. `ask_budget` can raise it when a script needs more.

        The arguments of `ask_budget` are a size, and whether Lua or Python allocates it. The compiled version
        asks from Lua's allocator. This version can ask only at a tick and when it passes values to Lua.
        """
        self.limit_memory(allowed_bytes)
        self.ask_budget = ask_budget

    def fits(self, size_bytes: int) -> bool:
        """Return whether Lua may grow by this much, if necessary with a new allowance."""
        needed_bytes: int = self.runtime.get_memory_used() + size_bytes
        if needed_bytes > self.memory_max and self.ask_budget is not None:
            self.ask_budget(size_bytes, True)
        return needed_bytes <= self.memory_max

    def is_full(self) -> bool:
        """Return whether the state is so close to its memory limit that the script must end."""
        return self.memory_max > 0 and not self.fits(RESERVE_BYTES)

    def has_room_for(self, args: list[bytes]) -> bool:
        """Return whether these arguments fit within the memory limit. Collect garbage first if necessary."""
        if self.is_limit_raised:
            self.is_limit_raised = False
            self.runtime.gccollect()
            self.runtime.set_max_memory(self.memory_max)
        size_bytes = ITEM_BYTES * len(args) + sum([len(arg) for arg in args]) + RESERVE_BYTES
        if self.runtime.get_memory_used() + size_bytes <= self.memory_max:
            return True
        self.runtime.gccollect()
        return self.fits(size_bytes)

    def admit_reply(self, reply: Reply) -> bool:
        """Return whether a reply fits within the memory limit. If not, raise the limit to fit the error."""
        if not self.memory_max:
            return True
        used_bytes = self.runtime.get_memory_used()
        if self.fits(size_of(reply) + RESERVE_BYTES):
            return True
        self.is_limit_raised = True
        self.runtime.set_max_memory(used_bytes + RESERVE_BYTES)
        return False

    # Conversion of replies to Lua values.

    def to_lua(self, reply: Reply, resp: int) -> Any:
        """Convert a reply to the value that redis.call returns for this RESP version."""
        if isinstance(reply, (bytes, int)):
            return reply
        if reply is None:
            return False if resp == 2 else None
        if isinstance(reply, list):
            return self.array_to_lua(reply, resp)
        if isinstance(reply, SimpleString):
            return self._status(reply.text)
        if isinstance(reply, ErrorReply):
            return self._error(reply.text, True)
        return self.resp3_type_to_lua(reply, resp)

    def array_to_lua(self, items: list[Any], resp: int) -> Any:
        """Convert an array, with a fast path for arrays of strings."""
        for item in items:
            if not isinstance(item, bytes):
                return self.table_from([self.to_lua(each, resp) for each in items])
        return self.table_from(items)

    def resp3_type_to_lua(self, reply: Reply, resp: int) -> Any:
        """Convert a less common reply type, or its RESP2 equivalent."""
        if isinstance(reply, NullArray):
            return False if resp == 2 else None
        if isinstance(reply, Double):
            return double_text(reply.value) if resp == 2 else self._double(reply.value)
        if isinstance(reply, MapReply):
            flat: list[Any] = []
            for key, value in reply.pairs:
                flat.append(self.to_lua(key, resp))
                flat.append(self.to_lua(value, resp))
            return self.table_from(flat) if resp == 2 else self._map_of(flat)
        if isinstance(reply, (SetReply, Push)):
            items = [self.to_lua(item, resp) for item in reply.items]
            if resp == 2 or isinstance(reply, Push):
                return self.table_from(items)
            members = self.table_from(dict.fromkeys(items, True))
            return self.table_from({b"set": members})
        if isinstance(reply, Boolean):
            return reply.value if resp == 3 else int(reply.value)
        if isinstance(reply, Verbatim):
            return reply.text if resp == 2 else self._verbatim(reply.form, reply.text)
        if isinstance(reply, BigNumber):
            text = b"%d" % reply.value
            return text if resp == 2 else self._big_number(text)
        return False  # NO_REPLY, from a command that would have blocked.

    def _map_of(self, flat: list[Any]) -> Any:
        if len(flat) <= STACK_ARGUMENTS_MAX:
            return self._map(*flat)
        pairs = self.table_from({flat[at]: flat[at + 1] for at in range(0, len(flat), 2)})
        return self.table_from({b"map": pairs})


def plain_value(value: Any, depth: int) -> Any:
    """Copy a Lua value as `redoubt.scripting.values` describes."""
    if value is None or isinstance(value, (bytes, int, float)):
        return value
    kind = lupa.lua_type(value)
    if depth and kind == "table":
        return {plain_value(key, 0): plain_value(item, depth - 1) for key, item in value.items()}
    # lupa unwraps a Python function such as redis.log.
    return Callback(value) if depth and kind in ("function", None) else object()


def lua_message(error: Exception) -> bytes:
    """Return the message of an error that bypassed the script's error handler."""
    if isinstance(error, lupa.LuaMemoryError):
        return b"not enough memory"
    text = error.args[0] if error.args else b""
    return (text if isinstance(text, bytes) else str(text).encode()) or b"execution failure"


def size_of(reply: Reply) -> int:
    """Estimate the size of a reply as a Lua value, in bytes."""
    if isinstance(reply, bytes):
        return len(reply) + ITEM_BYTES
    if isinstance(reply, list):
        return ITEM_BYTES + sum([size_of(item) for item in reply])
    if isinstance(reply, MapReply):
        return ITEM_BYTES + sum([size_of(key) + size_of(value) for key, value in reply.pairs])
    if isinstance(reply, (SetReply, Push)):
        return ITEM_BYTES + sum([size_of(item) for item in reply.items])
    return 2 * ITEM_BYTES if not isinstance(reply, Verbatim) else len(reply.text) + 2 * ITEM_BYTES
