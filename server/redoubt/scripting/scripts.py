"""The cache of the scripts that EVAL and SCRIPT LOAD have compiled.

A script of SCRIPT LOAD stays cached until SCRIPT FLUSH, which also frees the Lua state. Of the scripts that
only EVAL has sent, the cache keeps the most recently used. Scripts are indexed by SHA-1 and by text, so that
a repeated EVAL does not hash the text again.
"""

from __future__ import annotations

import hashlib
import logging
from typing import Any, Final

from redoubt.hooks.memory import SHED_CACHES, MemoryHolder
from redoubt.resp.replies import CommandError, Reply
from redoubt.scripting.engine import ScriptEngine
from redoubt.scripting.lua_state import LuaState
from redoubt.scripting.run import ScriptRun, parse_shebang
from redoubt.state.server import Session

log = logging.getLogger("redoubt")

# An application's own scripts take far less, and some clients cannot handle NOSCRIPT in a pipeline.
SHED_BYTES_MIN: Final = 4 << 20
# The size of a cache entry, excluding the script's text and its Lua function.
SCRIPT_OVERHEAD_BYTES: Final = 400
# The limit for scripts that only EVAL has sent, as in Redis 7.4.
EVICTABLE_SCRIPTS_MAX: Final = 500


class Script:
    """One compiled script."""

    def __init__(self, sha: bytes, text: bytes, flags: int, function: Any) -> None:
        self.sha = sha
        self.text = text
        self.flags = flags
        self.function = function
        self.last_run = 0  # The value of `ScriptCache.run_count` at the last run.


class ScriptCache(MemoryHolder):
    """The compiled scripts of one server. Under memory pressure, a large cache is flushed."""

    def __init__(self, engine: ScriptEngine) -> None:
        self.engine = engine
        self.lua = LuaState(engine, None)
        self.by_sha: dict[bytes, Script] = {}
        self.by_text: dict[bytes, Script] = {}
        self.evictable: dict[bytes, Script] = {}  # By SHA-1.
        self.size_bytes = 0
        self.run_count = 0
        self._is_in_use = False
        engine.state.memory.add_holder(self, SHED_CACHES)

    def held_bytes(self) -> int:
        size_bytes = self.size_bytes + self.lua.memory_bytes()
        # A running transaction may have queued an EVALSHA.
        is_needed = self._is_in_use or self.engine.state.memory.unit.is_running
        return size_bytes if size_bytes > SHED_BYTES_MIN and not is_needed else 0

    def shed(self, wanted_bytes: int) -> None:
        log.warning("Flushing %d cached scripts, because memory is near its limit", len(self.by_sha))
        self.engine.state.statistics.evicted_scripts += len(self.by_sha)
        self.flush()

    def load(self, text: bytes) -> Script:
        """Cache a script until SCRIPT FLUSH. Raise CommandError if the script is invalid."""
        script = self.by_text.get(text) or self.compile(text)
        self.evictable.pop(script.sha, None)
        return script

    def load_evictable(self, text: bytes) -> Script:
        """Return a cached script, or cache it until eviction. Raise CommandError if it is invalid."""
        script = self.by_text.get(text)
        if script is None:
            script = self.compile(text)
            if len(self.evictable) >= EVICTABLE_SCRIPTS_MAX:
                self.evict()
            self.evictable[script.sha] = script
        return script

    def evict(self) -> None:
        """Remove the least recently used evictable script."""
        oldest = next(iter(self.evictable.values()))
        for script in self.evictable.values():
            if script.last_run < oldest.last_run:
                oldest = script
        del self.evictable[oldest.sha]
        del self.by_sha[oldest.sha]
        del self.by_text[oldest.text]
        self.size_bytes -= len(oldest.text) + SCRIPT_OVERHEAD_BYTES
        self.engine.state.statistics.evicted_scripts += 1

    def compile(self, text: bytes) -> Script:
        """Compile a script and add it to both indexes."""
        flags, code = parse_shebang(text)
        function, message = self.lua.interpreter().compile(code, b"@user_script")
        if function is None:
            raise CommandError(b"ERR Error compiling script (new function): " + message)
        sha = hashlib.sha1(text).hexdigest().encode()
        script = Script(sha, text, flags, function)
        self.by_sha[sha] = self.by_text[text] = script
        self.size_bytes += len(text) + SCRIPT_OVERHEAD_BYTES
        return script

    def find(self, sha: bytes) -> Script | None:
        """Look up a script by its case-insensitive SHA-1."""
        return self.by_sha.get(sha) or self.by_sha.get(sha.lower())

    def flush(self) -> None:
        """Remove all scripts and free the Lua state."""
        self.by_sha = {}
        self.by_text = {}
        self.evictable = {}
        self.size_bytes = 0
        self.lua.close()

    def run(
        self, caller: Session, script: Script, argv: list[bytes], key_count: int, is_read_only: bool
    ) -> Reply:
        """Run a script for a client. `argv` is the whole EVAL or EVALSHA command."""
        self.run_count += 1
        script.last_run = self.run_count
        engine = self.engine
        run = ScriptRun(caller, argv, script.sha, script.flags, True)
        self._is_in_use = True
        refusal = engine.begin(run, is_read_only, key_count)
        if refusal is not None:
            self._is_in_use = False
            return refusal
        try:
            return self.lua.reply_of(run, self.lua.interpreter().run(script.function, argv, key_count))
        finally:
            engine.end(run)
            self._is_in_use = False
