"""A Lua interpreter that is created at first use and connected to the script engine.

The script cache and the function libraries each own one. As in Redis, EVAL scripts and functions therefore
cannot see each other's state.
"""

from __future__ import annotations

from typing import Final

from redoubt.hooks.memory import UNLIMITED_BYTES
from redoubt.resp.replies import ErrorReply
from redoubt.scripting.api import RedisFunctions, Registrar
from redoubt.scripting.engine import ScriptEngine, failure_reply
from redoubt.scripting.interpreter import Interpreter
from redoubt.scripting.run import ScriptRun
from redoubt.scripting.values import NO_MEMORY, Failure

# A Lua value may be copied into a command or a reply, and from there into the replication stream.
COPIES: Final = 3
# Ordinary scripts still run on a server that has no headroom left.
WORKING_BYTES_MIN: Final = 2 << 20


class LuaState:
    """Owns one interpreter. With `register`, its `redis` table is that of function libraries."""

    def __init__(self, engine: ScriptEngine, register: Registrar | None) -> None:
        self.engine = engine
        self.register = register
        self.current: Interpreter | None = None
        # The memory of the interpreter after the last collection between two scripts.
        self._resting_bytes = 0
        # The limit that the interpreter has.
        self._applied_bytes = 0

    def interpreter(self) -> Interpreter:
        """Return the interpreter, and create it if there is none."""
        current = self.current
        if current is None:
            functions = RedisFunctions(self.engine, self.register)
            self._applied_bytes = self._memory_max()
            current = Interpreter(functions, self._applied_bytes, self.register is not None)
            self.current = current
        return current

    def close(self) -> None:
        """Free the interpreter and everything that scripts left in it."""
        if self.current is not None:
            self.current.close()
        self.current = None
        self._resting_bytes = 0

    def limit_memory(self) -> None:
        """Apply lua-memory-limit and the headroom of the process."""
        if self.current is not None:
            is_resting = self.engine.run is None and self.engine.headroom_bytes != UNLIMITED_BYTES
            if is_resting and self.current.memory_bytes() > self._resting_bytes + WORKING_BYTES_MIN // 2:
                self.current.collect_garbage()
                self._resting_bytes = self.current.memory_bytes()
            self._applied_bytes = self._memory_max()
            self.current.limit_memory(self._applied_bytes)

    def ignore_headroom(self) -> None:
        """Apply only lua-memory-limit, until the next call of `limit_memory`."""
        self.interpreter().limit_memory(self.engine.state.config.lua_memory_limit)

    def failure_reply(self, run: ScriptRun, failure: Failure) -> ErrorReply:
        """Return the reply of a failed run. If the hard limit left too little memory, name that limit."""
        state = self.engine.state
        is_lowered = self._applied_bytes != state.config.lua_memory_limit
        if is_lowered and failure.text.endswith(NO_MEMORY.text):
            return ErrorReply(state.memory.refusal("the script").text)
        return failure_reply(run, failure)

    def _memory_max(self) -> int:
        configured = self.engine.state.config.lua_memory_limit
        if self.engine.headroom_bytes == UNLIMITED_BYTES:
            return configured
        allowed = self.memory_bytes() + self.engine.headroom_bytes // COPIES
        allowed = max(allowed, self._resting_bytes + WORKING_BYTES_MIN)
        return min(allowed, configured) if configured else allowed

    def memory_bytes(self) -> int:
        return 0 if self.current is None else self.current.memory_bytes()
