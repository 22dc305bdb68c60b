"""FCALL and FUNCTION: Redis functions, which are part of the dataset.

FUNCTION LOAD, DELETE, FLUSH and RESTORE are writes. They propagate unchanged and count as changes for the
save points. FUNCTION DUMP uses Redis's payload: each library in RDB format, then the version and checksum.

Reference: the "scripting" commands of Redis 7.2, including the error texts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.held_replies import note_keyless_read
from redoubt.command_table.declare import (
    ACCESS,
    ALLOW_BUSY,
    DENYOOM,
    MAY_REPLICATE,
    NOSCRIPT,
    READONLY,
    RO,
    RW,
    SCRIPTING,
    UPDATE,
    WRITE,
    Row,
    command,
    container,
    wrong_subcommand_arity,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import ANY_ORDER, OF_ALL_SHARDS, TO_ALL_SHARDS
from redoubt.commands.keys.dump import UNTRUSTED
from redoubt.commands.lua.script import EVAL_FLAGS
from redoubt.data.algorithms.glob import Glob
from redoubt.persist.rdb.function_payload import dump_functions, restore_functions
from redoubt.persist.rdb.payload import UntrustedPayload
from redoubt.resp.replies import OK, CommandError, ErrorReply, MapReply, Reply, SetReply, SimpleString
from redoubt.scripting.engine import key_count_of
from redoubt.scripting.run import FLAGS, command_flags
from redoubt.scripting.service import scripting_of

if TYPE_CHECKING:
    from redoubt.scripting.libraries import Function, Library
    from redoubt.state.server import Session

NOT_FOUND: Final = ErrorReply(b"ERR Function not found")
BAD_COUNT: Final = b"ERR Bad number of keys provided"
WRITE_FLAGS: Final = NOSCRIPT | WRITE


def flags_of_function(ctx: Session, row: Row, argv: list[bytes]) -> int:
    """Return the command flags that follow from the called function's declaration."""
    function = scripting_of(ctx.state).libraries.function(argv[1])
    return row.flags if function is None else command_flags(row.flags, function.flags)


@command(
    "FCALL",
    "function numkeys [key [key ...]] [arg [arg ...]]",
    group=SCRIPTING,
    flags=EVAL_FLAGS | MAY_REPLICATE,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="Depends on the function",
    find_flags=flags_of_function,
    summary="Call a function from a loaded library.",
)
def fcall(ctx: Session, argv: list[bytes]) -> Reply:
    return call_function(ctx, argv, False)


@command(
    "FCALL_RO",
    "function numkeys [key [key ...]] [arg [arg ...]]",
    group=SCRIPTING,
    flags=EVAL_FLAGS | READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="Depends on the function",
    find_flags=flags_of_function,
    summary="Call a read-only function from a loaded library.",
)
def fcall_read_only(ctx: Session, argv: list[bytes]) -> Reply:
    return call_function(ctx, argv, True)


def call_function(ctx: Session, argv: list[bytes], is_read_only: bool) -> Reply:
    """Run FCALL or FCALL_RO."""
    scripting = scripting_of(ctx.state)
    function = scripting.libraries.function(argv[1])
    if function is None:
        return NOT_FOUND
    return scripting.libraries.call(ctx, function, argv, key_count_of(argv, BAD_COUNT), is_read_only)


container("FUNCTION", group=SCRIPTING, since="7.0.0", summary="Manage function libraries.")


@command(
    "FUNCTION LOAD",
    "[REPLACE] function-code",
    group=SCRIPTING,
    flags=WRITE_FLAGS | DENYOOM,
    memory=Memory.ACCUMULATES,
    since="7.0.0",
    complexity="O(1), excluding the library's own startup code",
    tips=TO_ALL_SHARDS,
    summary="Load a Lua function library, or replace a loaded library.",
)
def function_load(ctx: Session, argv: list[bytes]) -> Reply:
    replaces = False
    for word in argv[2:-1]:
        if word.lower() != b"replace":
            raise CommandError(b"ERR Unknown option given: %s" % word)
        replaces = True
    name = scripting_of(ctx.state).libraries.load(argv[-1], replaces, not ctx.is_master_link)
    ctx.db.changes += 1
    return name


@command(
    "FUNCTION DELETE",
    "library-name",
    group=SCRIPTING,
    flags=WRITE_FLAGS,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(1)",
    tips=TO_ALL_SHARDS,
    summary="Delete a function library.",
)
def function_delete(ctx: Session, argv: list[bytes]) -> Reply:
    scripting_of(ctx.state).libraries.delete(argv[2])
    ctx.db.changes += 1
    return OK


@command(
    "FUNCTION FLUSH",
    "[ASYNC | SYNC]",
    group=SCRIPTING,
    flags=WRITE_FLAGS,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) for N functions",
    tips=TO_ALL_SHARDS,
    summary="Delete all function libraries.",
)
def function_flush(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) > 3:
        raise wrong_subcommand_arity(argv)
    if len(argv) == 3 and argv[2].lower() not in (b"sync", b"async"):
        raise CommandError(b"ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
    scripting_of(ctx.state).libraries.flush()
    ctx.db.changes += 1
    return OK


@command(
    "FUNCTION DUMP",
    group=SCRIPTING,
    flags=NOSCRIPT,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) for N functions",
    summary="Serialize all function libraries in the format that FUNCTION RESTORE reads.",
)
def function_dump(ctx: Session, argv: list[bytes]) -> Reply:
    note_keyless_read(ctx)
    return dump_functions(scripting_of(ctx.state).libraries.codes(), ctx.state.config.rdbcompression)


@command(
    "FUNCTION RESTORE",
    "serialized-value [FLUSH | APPEND | REPLACE]",
    group=SCRIPTING,
    flags=WRITE_FLAGS | DENYOOM,
    memory=Memory.STORES,
    since="7.0.0",
    complexity="O(N) for N functions",
    tips=TO_ALL_SHARDS,
    summary="Load function libraries from a FUNCTION DUMP payload.",
)
def function_restore(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) > 4:
        raise wrong_subcommand_arity(argv)
    policy = argv[3].lower() if len(argv) == 4 else b"append"
    if policy not in (b"append", b"replace", b"flush"):
        raise CommandError(
            b"ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."
        )
    try:
        codes = restore_functions(argv[2])
    except UntrustedPayload:
        raise CommandError(UNTRUSTED) from None
    libraries = scripting_of(ctx.state).libraries
    created = libraries.compile_all(codes, not ctx.is_master_link)
    if policy == b"flush":
        libraries.replace_all(created)
    else:
        libraries.add_all(created, policy == b"replace")
    ctx.db.changes += 1
    return OK


@command(
    "FUNCTION LIST",
    "[LIBRARYNAME library-name-pattern] [WITHCODE]",
    group=SCRIPTING,
    flags=NOSCRIPT,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) for N functions",
    tips=ANY_ORDER,
    summary="List the loaded libraries and their functions.",
)
def function_list(ctx: Session, argv: list[bytes]) -> Reply:
    note_keyless_read(ctx)
    has_code = False
    pattern: bytes | None = None
    at = 2
    while at < len(argv):
        word = argv[at].lower()
        if word == b"withcode" and not has_code:
            has_code = True
        elif word == b"libraryname" and pattern is None:
            if at == len(argv) - 1:
                raise CommandError(b"ERR library name argument was not given")
            at += 1
            pattern = argv[at]
        else:
            raise CommandError(b"ERR Unknown argument %s" % argv[at])
        at += 1
    libraries = scripting_of(ctx.state).libraries.by_name.values()
    glob = Glob(b"*" if pattern is None else pattern, ignores_case=True)
    return [library_reply(library, has_code) for library in libraries if glob.matches(library.name)]


def library_reply(library: Library, has_code: bool) -> Reply:
    """Describe a library for FUNCTION LIST."""
    functions: list[Reply] = [function_reply(function) for function in library.functions.values()]
    pairs: list[tuple[Reply, Reply]] = [
        (b"library_name", library.name),
        (b"engine", b"LUA"),
        (b"functions", functions),
    ]
    if has_code:
        pairs.append((b"library_code", library.code))
    return MapReply(pairs)


def function_reply(function: Function) -> Reply:
    """Describe a function for FUNCTION LIST."""
    flags: list[Reply] = [SimpleString(name) for name, flag in FLAGS.items() if function.flags & flag]
    return MapReply(
        [(b"name", function.name), (b"description", function.description), (b"flags", SetReply(flags))]
    )


@command(
    "FUNCTION STATS",
    group=SCRIPTING,
    flags=NOSCRIPT | ALLOW_BUSY,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(1)",
    tips=OF_ALL_SHARDS,
    summary="Show the running function and the number of libraries and functions.",
)
def function_stats(ctx: Session, argv: list[bytes]) -> Reply:
    scripting = scripting_of(ctx.state)
    run = scripting.engine.run
    if run is not None and run.is_eval:
        return scripting.busy_refusal()
    if run is None:  # While a function runs, this command must answer in order to show that function.
        note_keyless_read(ctx)
    running: Reply = None
    if run is not None:
        duration_ms = ctx.state.process.monotonic_ms() - run.started_ms
        running = MapReply([(b"name", run.name), (b"command", run.argv), (b"duration_ms", duration_ms)])
    libraries = scripting.libraries
    counts = MapReply(
        [
            (b"libraries_count", len(libraries.by_name)),
            (b"functions_count", len(libraries.functions)),
        ]
    )
    return MapReply([(b"running_script", running), (b"engines", MapReply([(b"LUA", counts)]))])


@command(
    "FUNCTION KILL",
    group=SCRIPTING,
    flags=NOSCRIPT | ALLOW_BUSY,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(1)",
    tips=("request_policy:all_shards", "response_policy:one_succeeded"),
    summary="Stop the running function, unless the function has already written data.",
)
def function_kill(ctx: Session, argv: list[bytes]) -> Reply:
    return scripting_of(ctx.state).engine.kill(False) or OK
