"""The server as an interpreter sees it: the `redis` table, the time limit and the limit on results.

The interpreter implements redis.call and redis.pcall on top of `execute`. `redoubt.scripting.values`
describes the arguments and the results of the other functions.

Behavior and error texts follow the "Redis Lua API reference".
"""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Callable
from typing import Any, Final

from redoubt.clients.replies import count_error
from redoubt.command_table.declare import TABLE, find
from redoubt.resp.long_reply import LongReply
from redoubt.resp.replies import CommandError, ErrorReply, Reply, SimpleString
from redoubt.scripting.engine import ScriptEngine
from redoubt.scripting.run import (
    REPLICATE_ALL,
    REPLICATE_AOF,
    REPLICATE_NONE,
    REPLICATE_REPLICAS,
)
from redoubt.scripting.values import BAD_ARGUMENTS, NO_ARGUMENTS, command_of, number_of

log = logging.getLogger("redoubt")

WRONG_ARGUMENTS: Final = b"ERR wrong number or type of arguments"
LOG_LEVELS: Final = (logging.DEBUG, logging.DEBUG, logging.INFO, logging.WARNING)

# Takes the arguments of redis.register_function. Returns an error text, or b"" on success.
Registrar = Callable[[tuple[Any, ...]], bytes]


class RedisFunctions:
    """The functions in the `redis` table of one interpreter."""

    def __init__(self, engine: ScriptEngine, register: Registrar | None) -> None:
        self.engine = engine
        self.register = register

    def table(self) -> dict[bytes, Any]:
        """Return the functions and constants by name, except for call and pcall."""
        version = self.engine.state.config.reported_version()
        major, minor, patch = (int(part) for part in version.split("."))
        entries: dict[bytes, Any] = {
            b"sha1hex": self.sha1hex,
            b"log": self.log,
            b"error_reply": self.error_reply,
            b"status_reply": self.status_reply,
            b"setresp": self.setresp,
            b"set_repl": self.set_repl,
            b"acl_check_cmd": self.acl_check_cmd,
            b"LOG_DEBUG": 0,
            b"LOG_VERBOSE": 1,
            b"LOG_NOTICE": 2,
            b"LOG_WARNING": 3,
            b"REPL_NONE": REPLICATE_NONE,
            b"REPL_AOF": REPLICATE_AOF,
            b"REPL_SLAVE": REPLICATE_REPLICAS,
            b"REPL_REPLICA": REPLICATE_REPLICAS,
            b"REPL_ALL": REPLICATE_ALL,
            b"REDIS_VERSION": version.encode(),
            b"REDIS_VERSION_NUM": major << 16 | minor << 8 | patch,
        }
        if self.register is not None:
            entries[b"register_function"] = self.register_function
        else:
            entries[b"breakpoint"] = self.breakpoint
            entries[b"debug"] = self.debug
            entries[b"replicate_commands"] = self.replicate_commands
        return entries

    # The interface to the interpreter.

    def execute(self, argv: list[bytes]) -> Reply:
        """Run a command for redis.call or redis.pcall."""
        engine = self.engine
        run = engine.run
        if run is None:
            raise CommandError(b"ERR redis.call/pcall can only be called inside a script invocation")
        reply = engine.execute(run, argv)
        if isinstance(reply, ErrorReply):
            count_error(engine.state, reply)  # As in Redis, even if the script handles the error.
        return reply

    def resp(self) -> int:
        """Return the protocol version that the running script has chosen."""
        return self.engine.session().resp

    def tick(self) -> bytes | None:
        """Return the error that must end the running script, or None."""
        return self.engine.tick()

    def check_result_size(self, size_bytes: int) -> int:
        """Return the limit on the size of a result. Raise CommandError if `size_bytes` exceeds the limit."""
        return self.engine.check_repetition(self.engine.session(), size_bytes)

    def long_reply(self) -> LongReply:
        """Return the builder for a long array in the result, in the protocol version of the caller."""
        assert self.engine.run is not None
        return LongReply(self.engine.run.caller.resp)

    # Replies.

    def error_reply(self, *args: Any) -> Any:
        """Return an error table. A text without an error code gets the code ERR."""
        if len(args) != 1 or not isinstance(args[0], bytes):
            return ErrorReply(WRONG_ARGUMENTS)
        text = args[0].split(b"\0", 1)[0]
        text = text.removeprefix(b"-")
        code, space, rest = text.partition(b" ")
        if not space:
            code, rest = b"ERR", text
        return ErrorReply(b"%s %s" % (code, rest.strip(b"\r\n")))

    def status_reply(self, *args: Any) -> Any:
        if len(args) != 1 or not isinstance(args[0], bytes):
            return ErrorReply(WRONG_ARGUMENTS)
        return SimpleString(args[0])

    # Settings of the current run.

    def setresp(self, *args: Any) -> Any:
        """Select the RESP version for converting replies."""
        run = self.engine.run
        if run is None:
            raise CommandError(b"ERR redis.setresp can only be called inside a script invocation")
        if len(args) != 1:
            raise CommandError(b"ERR redis.setresp() requires one argument.")
        version = to_c_int(args[0])
        if version not in (2, 3):
            raise CommandError(b"ERR RESP version must be 2 or 3.")
        self.engine.session().resp = version

    def set_repl(self, *args: Any) -> Any:
        """Select where the script's later writes are propagated."""
        run = self.engine.run
        if run is None:
            raise CommandError(b"ERR redis.set_repl can only be called inside a script invocation")
        if len(args) != 1:
            raise CommandError(b"ERR redis.set_repl() requires two arguments.")
        flags = to_c_int(args[0])
        if flags & ~REPLICATE_ALL:
            raise CommandError(
                b"ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE."
            )
        if flags & REPLICATE_AOF and self.engine.state.config.appendonly == "yes":
            # The AOF stores the replication stream, so a logged write also reaches the replicas.
            flags = REPLICATE_ALL
        run.replication_flags = flags

    def replicate_commands(self, *args: Any) -> Any:
        """Return True, because scripts are always replicated by their effects."""
        return True

    # Functions that do not affect the dataset.

    def acl_check_cmd(self, *args: Any) -> Any:
        """Return whether the caller's ACL user may run a command."""
        run = self.engine.run
        if run is None:
            raise CommandError(b"ERR redis.acl_check_cmd can only be called inside a script invocation")
        argv = command_of(args)
        if not argv:
            raise CommandError(NO_ARGUMENTS if argv is not None else BAD_ARGUMENTS)
        row = TABLE.get(argv[0])
        if row is None:
            found = find(argv)
            if isinstance(found, ErrorReply):
                raise CommandError(b"ERR Invalid command passed to redis.acl_check_cmd()")
            row = found
        return self.engine.is_permitted(run, row, argv)

    def sha1hex(self, *args: Any) -> Any:
        """Return the SHA-1 digest of a string in hexadecimal."""
        if len(args) != 1:
            raise CommandError(b"ERR wrong number of arguments")
        arg = args[0]
        if isinstance(arg, (int, float)) and not isinstance(arg, bool):
            arg = b"%.14g" % arg
        return hashlib.sha1(arg if isinstance(arg, bytes) else b"").hexdigest().encode()

    def log(self, *args: Any) -> Any:
        """Write to the server's log."""
        if len(args) < 2:
            raise CommandError(b"ERR redis.log() requires two arguments or more.")
        level = args[0]
        if isinstance(level, bytes):
            level = number_of(level)
        if isinstance(level, bool) or not isinstance(level, (int, float)):
            raise CommandError(b"ERR First argument must be a number (log level).")
        if not 0 <= level < len(LOG_LEVELS):
            raise CommandError(b"ERR Invalid debug level.")
        texts = [arg for arg in args[1:] if isinstance(arg, bytes)]
        log.log(LOG_LEVELS[int(level)], "%s", b" ".join(texts).decode("utf-8", "backslashreplace"))

    def breakpoint(self, *args: Any) -> Any:
        """Return False, because Redoubt has no Lua debugger."""
        return False

    def debug(self, *args: Any) -> Any:
        """Do nothing, because Redoubt has no Lua debugger."""

    # Libraries.

    def register_function(self, *args: Any) -> Any:
        """Register a function of the library that is being loaded."""
        assert self.register is not None
        error = self.register(args)
        if error:
            raise CommandError(b"ERR " + error)


def to_c_int(arg: Any) -> int:
    """Convert an argument to a C int, like a cast of lua_tonumber. A non-number becomes 0."""
    if isinstance(arg, bytes):
        arg = number_of(arg)
    if isinstance(arg, (int, float)) and not isinstance(arg, bool):
        return int(arg) if abs(arg) < 2**31 else 0
    return 0
