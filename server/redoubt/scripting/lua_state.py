"""A Lua interpreter that is created at first use and connected to the script engine.

The script cache and the function libraries each own one. As in Redis, EVAL scripts and functions therefore
cannot see each other's state.

Under a hard limit, an interpreter gets an allowance of memory. When a script reaches the allowance, and
after every few megabytes, the interpreter asks the memory budget, which decides by a new measurement.
"""

from __future__ import annotations

from typing import Final

from redoubt.dispatch import atomic_unit
from redoubt.hooks.memory import UNCHECKED_BYTES, UNLIMITED_BYTES
from redoubt.resp.replies import Reply
from redoubt.scripting.api import RedisFunctions, Registrar
from redoubt.scripting.engine import ScriptEngine, failure_reply
from redoubt.scripting.interpreter import Interpreter
from redoubt.scripting.run import ScriptRun
from redoubt.scripting.values import NO_MEMORY, Failure

# The allowance is this fraction (1/N) of the headroom, because Lua does not count the gaps that it leaves.
ALLOWANCE_SHARE: Final = 3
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
        self._expects_garbage = False
        # Whether the allowance is below lua-memory-limit.
        self._is_lowered = False

    def interpreter(self) -> Interpreter:
        """Return the interpreter, and create it if there is none."""
        current = self.current
        if current is None:
            functions = RedisFunctions(self.engine, self.register)
            current = Interpreter(
                functions, self.engine.state.config.lua_memory_limit, self.register is not None
            )
            self.current = current
            self._allow(current, 0)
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
            live_bytes = 0 if self._expects_garbage else self._resting_bytes
            if is_resting and self.current.memory_bytes() > live_bytes + WORKING_BYTES_MIN // 2:
                self._collect(self.current)
            self._allow(self.current, 0)

    def collect_garbage(self, gain_bytes_min: int) -> None:
        """Collect unless the gain must be smaller. A function can drop data without the state growing."""
        size_bytes = self.memory_bytes()
        has_run = size_bytes != self._resting_bytes
        if self.current is not None and self.engine.run is None and has_run and size_bytes >= gain_bytes_min:
            self._collect(self.current)

    def expect_garbage(self) -> None:
        """Collect at the next chance, because removed functions may have kept much data alive."""
        self._expects_garbage = True

    def ignore_headroom(self) -> None:
        """Apply only lua-memory-limit, until the next call of `limit_memory`."""
        self.interpreter().limit_memory(self.engine.state.config.lua_memory_limit)

    def reply_of(self, run: ScriptRun, outcome: Reply | Failure) -> Reply:
        """Return the reply of a run that has not ended yet. A refusal counts even if the script caught it."""
        state = self.engine.state
        if state.memory.unit.failure is not None:
            return state.memory.unit.failure
        if not isinstance(outcome, Failure):
            return outcome
        if self._is_lowered and outcome.text.endswith(NO_MEMORY.text):
            return atomic_unit.stop(state, state.memory.refusal("the script").text)
        return failure_reply(run, outcome)

    def ask_budget(self, size_bytes: int, is_inside_lua: bool) -> bool:
        """Return whether the running script may allocate this much, and renew its allowance.

        Lua's allocator calls this, so nothing here may enter Lua.
        """
        engine, state = self.engine, self.engine.state
        if engine.run is None or self.current is None:
            return True  # The code of a library gets only its first allowance.
        if state.memory.unit.failure is not None:
            return False
        wanted_bytes = size_bytes + 2 * UNCHECKED_BYTES
        if engine.session().is_refusable() and not atomic_unit.fits(state, wanted_bytes, "the script"):
            return False
        engine.headroom_bytes = max(state.memory.growth_room() - wanted_bytes, 0)
        self._allow(self.current, wanted_bytes if is_inside_lua else 0)
        return True

    def _collect(self, interpreter: Interpreter) -> None:
        self._expects_garbage = False
        interpreter.collect_garbage()
        self._resting_bytes = interpreter.memory_bytes()

    def _allow(self, interpreter: Interpreter, granted_bytes: int) -> None:
        configured = self.engine.state.config.lua_memory_limit
        interpreter.limit_memory(configured)
        self._is_lowered = False
        if self.engine.headroom_bytes != UNLIMITED_BYTES:
            allowed = self.memory_bytes() + granted_bytes + self.engine.headroom_bytes // ALLOWANCE_SHARE
            allowed = max(allowed, self._resting_bytes + WORKING_BYTES_MIN)
            self._is_lowered = not 0 < configured <= allowed
            interpreter.set_allowance(allowed if self._is_lowered else configured, self.ask_budget)

    def memory_bytes(self) -> int:
        return 0 if self.current is None else self.current.memory_bytes()
