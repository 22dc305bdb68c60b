"""The scripting subsystem as the rest of the server sees it.

The node creates one `Scripting`. The script and function commands reach its parts through `scripting_of`.
Lower layers only know `ScriptingHook`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from redoubt.hooks.dataset import ScriptingHook
from redoubt.resp.replies import ErrorReply
from redoubt.scripting.engine import ScriptEngine
from redoubt.scripting.libraries import Libraries, library_name
from redoubt.scripting.scripts import ScriptCache
from redoubt.state.server import ServerState, Session

log = logging.getLogger("redoubt")


class Scripting(ScriptingHook):
    """The engine, the script cache and the function libraries of one server."""

    def __init__(self, state: ServerState, check_repetition: Callable[[Session, int], int]) -> None:
        self.state = state
        self.engine = ScriptEngine(state, check_repetition)
        self.scripts = ScriptCache(self.engine)
        self.libraries = Libraries(self.engine)
        state.config.on_change("lua-memory-limit", self.apply_memory_limit)

    def apply_memory_limit(self) -> str:
        self.limit_memory(self.engine.headroom_bytes)
        return ""

    def limit_memory(self, headroom_bytes: int) -> None:
        self.engine.headroom_bytes = headroom_bytes
        self.scripts.lua.limit_memory()
        self.libraries.lua.limit_memory()

    def collect_garbage(self, gain_bytes_min: int) -> None:
        self.scripts.lua.collect_garbage(gain_bytes_min)
        self.libraries.lua.collect_garbage(gain_bytes_min)

    def busy_refusal(self) -> ErrorReply:
        return self.engine.busy_refusal()

    def library_codes(self) -> list[bytes]:
        return self.libraries.codes()

    def add_library(self, code: bytes, replaces: bool) -> bool:
        name = library_name(code)
        exists = name in self.libraries.by_name
        if exists and (not replaces or code in self.libraries.codes()):
            return False
        self.libraries.load(code, replaces=True, is_refusable=False)
        if exists:
            log.warning("Replaced the function library %s with the cluster's version", name.decode("latin-1"))
        return True

    def install_libraries(self, codes: list[bytes]) -> str:
        return self.libraries.install(codes)

    def memory_stats(self) -> list[tuple[str, int]]:
        evaluator_bytes = self.scripts.lua.memory_bytes()
        library_bytes = self.libraries.lua.memory_bytes()
        code_bytes = sum([len(code) for code in self.libraries.codes()])
        return [
            ("used_memory_vm_eval", evaluator_bytes),
            ("used_memory_lua", evaluator_bytes),
            ("used_memory_scripts_eval", self.scripts.size_bytes),
            ("number_of_cached_scripts", len(self.scripts.by_sha)),
            ("number_of_functions", len(self.libraries.functions)),
            ("number_of_libraries", len(self.libraries.by_name)),
            ("used_memory_vm_functions", library_bytes),
            ("used_memory_vm_total", evaluator_bytes + library_bytes),
            ("used_memory_functions", code_bytes),
            ("used_memory_scripts", self.scripts.size_bytes + code_bytes),
        ]


def scripting_of(state: ServerState) -> Scripting:
    """Return the server's scripting hook as its concrete type."""
    scripting = state.scripting
    assert isinstance(scripting, Scripting)
    return scripting
