"""The function libraries behind FUNCTION and FCALL.

A library is Lua code whose first line names the engine and the library. Running the code registers the
functions. Libraries are part of the dataset: FUNCTION LOAD is propagated, RDB files store the code (opcode
245), and a full sync replaces all libraries. Changes are atomic, because new libraries are compiled first and
added at the end.

The order of the checks and the error texts follow Redis's `src/functions.c`.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.resp.inline import split_words
from redoubt.resp.replies import CommandError, Reply
from redoubt.scripting.engine import ScriptEngine
from redoubt.scripting.lua_state import LuaState
from redoubt.scripting.run import FLAGS, ScriptRun
from redoubt.scripting.values import Callback
from redoubt.state.server import Session

_NAME_LETTERS: Final = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"
BAD_LIBRARY_NAME: Final = (
    b"Library names can only contain letters, numbers, or underscores(_) and must be at least one character "
    b"long"
)
BAD_FUNCTION_NAME: Final = (
    b"Library names can only contain letters, numbers, or underscores(_) and must be at least one character "
    b"long"
)


class Function:
    """One function of a library."""

    def __init__(self, name: bytes, description: bytes | None, flags: int, callback: Any) -> None:
        self.name = name
        self.description = description
        self.flags = flags
        self.callback = callback


class Library:
    """One library with its functions, in the order in which they were registered."""

    def __init__(self, name: bytes, code: bytes) -> None:
        self.name = name
        self.code = code  # Includes the shebang line.
        self.functions: dict[bytes, Function] = {}  # Keyed by lowercase name.


class Libraries:
    """The libraries of one server. Library names are case-sensitive, and function names are not."""

    def __init__(self, engine: ScriptEngine) -> None:
        self.engine = engine
        self.by_name: dict[bytes, Library] = {}
        self.functions: dict[bytes, Function] = {}  # Of all libraries, keyed by lowercase name.
        self._loading: Library | None = None
        self.lua = LuaState(engine, self.register)

    def function(self, name: bytes) -> Function | None:
        """Look up a function by its case-insensitive name."""
        return self.functions.get(name) or self.functions.get(name.lower())

    def call(
        self, caller: Session, function: Function, argv: list[bytes], key_count: int, is_read_only: bool
    ) -> Reply:
        """Run a function for a client. `argv` is the whole FCALL command."""
        engine = self.engine
        run = ScriptRun(caller, argv, function.name, function.flags, False)
        refusal = engine.begin(run, is_read_only, key_count)
        if refusal is not None:
            return refusal
        try:
            return self.lua.reply_of(run, self.lua.interpreter().call(function.callback, argv, key_count))
        finally:
            engine.end(run)

    def load(self, code: bytes, replaces: bool, is_refusable: bool = True) -> bytes:
        """Compile and add a library, and return its name. Raise CommandError on failure.

        Only a client's library `is_refusable`. No timeout and no lack of headroom stops any other library.
        """
        name = library_name(code)
        if name in self.by_name and not replaces:
            raise CommandError(b"ERR Library '%s' already exists" % name)
        library = self.compile(name, code, is_refusable, is_refusable)
        self.add_all([library], True)
        return name

    def compile(self, name: bytes, code: bytes, has_timeout: bool, is_refusable: bool) -> Library:
        """Run a library's code, which registers its functions. Raise CommandError on failure."""
        if is_refusable:
            return self._run_code(name, code, has_timeout)
        self.lua.ignore_headroom()
        try:
            return self._run_code(name, code, has_timeout)
        finally:
            self.lua.limit_memory()

    def _run_code(self, name: bytes, code: bytes, has_timeout: bool) -> Library:
        engine = self.engine
        interpreter = self.lua.interpreter()
        function, message = interpreter.compile(code[code.index(b"\n") :], b"@user_function")
        if function is None:
            raise CommandError(b"ERR Error compiling function: " + message)
        library = Library(name, code)
        self._loading = library
        engine.loading_since_ms = engine.state.process.monotonic_ms() if has_timeout else -1
        try:
            failure = interpreter.load_library(function)
        finally:
            self._loading = None
            engine.loading_since_ms = -1
        if failure is not None:
            code_prefix = b"ERR " if failure.is_aborted else b""
            raise CommandError(b"ERR Error registering functions: " + code_prefix + failure.text)
        if not library.functions:
            raise CommandError(b"ERR No functions registered")
        return library

    def add_all(self, libraries: list[Library], replaces: bool) -> None:
        """Add libraries atomically, or raise CommandError. `replaces` allows overwriting existing
        libraries.
        """
        kept = dict(self.by_name)
        for library in libraries:
            if kept.pop(library.name, None) is not None and not replaces:
                raise CommandError(b"ERR Library %s already exists" % library.name)
        taken: dict[bytes, Function] = {}
        for present in kept.values():
            taken.update(present.functions)
        for library in libraries:
            for name, function in library.functions.items():
                if name in taken:
                    raise CommandError(b"ERR Function %s already exists" % function.name)
            taken.update(library.functions)
            kept[library.name] = library
        self.by_name = kept
        self.functions = taken
        self.lua.expect_garbage()

    def replace_all(self, libraries: list[Library]) -> None:
        """Replace all libraries atomically, or raise CommandError."""
        present, functions = self.by_name, self.functions
        self.by_name, self.functions = {}, {}
        try:
            self.add_all(libraries, False)
        except CommandError:
            self.by_name, self.functions = present, functions
            raise

    def install(self, codes: list[bytes]) -> str:
        """Replace all libraries with those of a snapshot, in a new interpreter.

        Return "" on success. On failure, keep the current libraries and return the error text.
        """
        if not codes and not self.by_name:
            return ""
        previous = self.lua.current
        self.lua.current = None
        try:
            self.replace_all(self.compile_all(codes, is_refusable=False))
        except CommandError as error:
            self.lua.close()
            self.lua.current = previous
            return error.text.decode("utf-8", "backslashreplace")
        if previous is not None:
            previous.close()
        return ""

    def delete(self, name: bytes) -> None:
        """Remove a library. Raise CommandError if the library does not exist."""
        library = self.by_name.pop(name, None)
        if library is None:
            raise CommandError(b"ERR Library not found")
        for function in library.functions:
            del self.functions[function]
        self.lua.expect_garbage()

    def flush(self) -> None:
        """Remove all libraries and free the Lua state."""
        self.by_name = {}
        self.functions = {}
        self.lua.close()

    def codes(self) -> list[bytes]:
        """Return the code of every library, for a snapshot."""
        return [library.code for library in self.by_name.values()]

    def compile_all(self, codes: list[bytes], is_refusable: bool) -> list[Library]:
        """Compile the libraries of a snapshot or a dump payload. Raise CommandError on failure."""
        libraries: dict[bytes, Library] = {}
        for code in codes:
            name = library_name(code)
            if name in libraries:
                raise CommandError(b"ERR Library '%s' already exists" % name)
            libraries[name] = self.compile(name, code, False, is_refusable)
        return list(libraries.values())

    # redis.register_function

    def register(self, args: tuple[Any, ...]) -> bytes:
        """Register a function of the library that is being loaded. Return the error text, if any."""
        library = self._loading
        if library is None:
            return b"redis.register_function can only be called on FUNCTION LOAD command"
        if not 1 <= len(args) <= 2:
            return b"wrong number of arguments to redis.register_function"
        if len(args) == 1:
            function = named_registration(args[0])
        else:
            function = positional_registration(args)
        if isinstance(function, bytes):
            return function
        if not is_name(function.name):
            return BAD_FUNCTION_NAME
        if function.name.lower() in library.functions:
            return b"Function already exists in the library"
        library.functions[function.name.lower()] = function
        return b""


def library_name(code: bytes) -> bytes:
    """Return the name from a library's shebang line. Raise CommandError if the line is invalid."""
    if not code.startswith(b"#!"):
        raise CommandError(b"ERR Missing library metadata")
    end = code.find(b"\n")
    if end < 0:
        raise CommandError(b"ERR Invalid library metadata")
    parts = split_words(code[:end])
    if not parts:
        raise CommandError(b"ERR Invalid library metadata")
    engine = parts[0][2:]
    name: bytes | None = None
    for part in parts[1:]:
        if part[:5].lower() != b"name=":
            raise CommandError(b"ERR Invalid metadata value given: %s" % part)
        if name is not None:
            raise CommandError(b"ERR Invalid metadata value, name argument was given multiple times")
        name = part[5:]
    if name is None:
        raise CommandError(b"ERR Library name was not given")
    if not is_name(name):
        raise CommandError(b"ERR " + BAD_LIBRARY_NAME)
    if engine.lower() != b"lua":
        raise CommandError(b"ERR Engine '%s' not found" % engine)
    return name


def is_name(name: bytes) -> bool:
    """Return whether `name` is a valid library or function name."""
    return bool(name) and not name.translate(None, _NAME_LETTERS)


def named_registration(table: Any) -> Function | bytes:
    """Read `redis.register_function{function_name=..., callback=..., flags=..., description=...}`."""
    if not isinstance(table, dict):
        return (
            b"calling redis.register_function with a single argument is only applicable to Lua table "
            b"(representing named arguments)."
        )
    name: bytes | None = None
    description: bytes | None = None
    callback: Any = None
    flags = 0
    for key, value in table.items():
        arg = text_or_none(key)
        if arg is None:
            return b"named argument key given to redis.register_function is not a string"
        arg = arg.lower()
        if arg == b"function_name":
            name = text_or_none(value)
            if name is None:
                return b"function_name argument given to redis.register_function must be a string"
        elif arg == b"description":
            description = text_or_none(value)
            if description is None:
                return b"description argument given to redis.register_function must be a string"
        elif arg == b"callback":
            if not isinstance(value, Callback):
                return b"callback argument given to redis.register_function must be a function"
            callback = value.function
        elif arg == b"flags":
            if not isinstance(value, dict):
                return (
                    b"flags argument to redis.register_function must be a table representing function flags"
                )
            read = read_flags(value)
            if read is None:
                return b"unknown flag given"
            flags = read
        else:
            return b"unknown argument given to redis.register_function"
    if name is None:
        return b"redis.register_function must get a function name argument"
    if callback is None:
        return b"redis.register_function must get a callback argument"
    return Function(name, description, flags, callback)


def positional_registration(args: tuple[Any, ...]) -> Function | bytes:
    """Read `redis.register_function(name, callback)`."""
    name = text_or_none(args[0])
    callback = args[1]
    if name is None:
        return b"first argument to redis.register_function must be a string"
    if not isinstance(callback, Callback):
        return b"second argument to redis.register_function must be a function"
    return Function(name, None, 0, callback.function)


def text_or_none(value: Any) -> bytes | None:
    """Convert a string or a number to bytes. Return None for other values."""
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        return b"%.14g" % value
    return value if isinstance(value, bytes) else None


def read_flags(table: Any) -> int | None:
    """Convert a list of flag names to a bit mask. Return None if a name is unknown."""
    flags = 0
    at = 1
    while (name := table.get(at)) is not None:
        flag = FLAGS.get(name.lower()) if isinstance(name, bytes) else None
        if flag is None:
            return None
        flags |= flag
        at += 1
    return flags
