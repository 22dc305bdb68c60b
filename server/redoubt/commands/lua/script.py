"""EVAL, its variants and SCRIPT. `redoubt.scripting` runs the scripts.

Redoubt has no Lua debugger. SCRIPT DEBUG accepts every mode, and EVAL then runs as usual.

Reference: the "scripting" commands of Redis 7.2, including the error texts. SCRIPT SHOW is Valkey's.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import (
    ACCESS,
    ALLOW_BUSY,
    MAY_REPLICATE,
    NEEDS_ROLE,
    NO_MANDATORY_KEYS,
    NOSCRIPT,
    READONLY,
    RO,
    RW,
    SCRIPTING,
    SKIP_MONITOR,
    STALE,
    UPDATE,
    Row,
    command,
    container,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import TO_ALL_NODES
from redoubt.commands.arguments import NOT_AN_INTEGER
from redoubt.resp.replies import OK, CommandError, ErrorReply, Reply
from redoubt.scripting.engine import key_count_of
from redoubt.scripting.run import command_flags, parse_shebang
from redoubt.scripting.service import scripting_of

if TYPE_CHECKING:
    from redoubt.state.server import Session

NO_SCRIPT: Final = ErrorReply(b"NOSCRIPT No matching script. Please use EVAL.")
NOT_CACHED: Final = ErrorReply(b"NOSCRIPT No matching script.")
EVAL_FLAGS: Final = NOSCRIPT | SKIP_MONITOR | NO_MANDATORY_KEYS | STALE | NEEDS_ROLE


def flags_of_source(ctx: Session, row: Row, argv: list[bytes]) -> int:
    """Return the command flags from a script's shebang. An invalid shebang fails later, when EVAL runs."""
    try:
        return command_flags(row.flags, parse_shebang(argv[1])[0])
    except CommandError:
        return row.flags


def flags_of_cached(ctx: Session, row: Row, argv: list[bytes]) -> int:
    """Return the command flags of the cached script with this SHA-1."""
    script = scripting_of(ctx.state).scripts.find(argv[1])
    return row.flags if script is None else command_flags(row.flags, script.flags)


@command(
    "EVAL",
    "script numkeys [key [key ...]] [arg [arg ...]]",
    group=SCRIPTING,
    flags=EVAL_FLAGS | MAY_REPLICATE,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.BOUNDED,
    since="2.6.0",
    complexity="Depends on the script",
    find_flags=flags_of_source,
    summary="Run a Lua script.",
)
def eval_script(ctx: Session, argv: list[bytes]) -> Reply:
    return run_source(ctx, argv, False)


@command(
    "EVAL_RO",
    "script numkeys [key [key ...]] [arg [arg ...]]",
    group=SCRIPTING,
    flags=EVAL_FLAGS | READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="Depends on the script",
    find_flags=flags_of_source,
    summary="Run a read-only Lua script.",
)
def eval_read_only(ctx: Session, argv: list[bytes]) -> Reply:
    return run_source(ctx, argv, True)


@command(
    "EVALSHA",
    "sha1 numkeys [key [key ...]] [arg [arg ...]]",
    group=SCRIPTING,
    flags=EVAL_FLAGS | MAY_REPLICATE,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.BOUNDED,
    since="2.6.0",
    complexity="Depends on the script",
    find_flags=flags_of_cached,
    summary="Run a cached Lua script by its SHA-1 digest.",
)
def eval_sha(ctx: Session, argv: list[bytes]) -> Reply:
    return run_cached(ctx, argv, False)


@command(
    "EVALSHA_RO",
    "sha1 numkeys [key [key ...]] [arg [arg ...]]",
    group=SCRIPTING,
    flags=EVAL_FLAGS | READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="Depends on the script",
    find_flags=flags_of_cached,
    summary="Run a cached read-only Lua script by its SHA-1 digest.",
)
def eval_sha_read_only(ctx: Session, argv: list[bytes]) -> Reply:
    return run_cached(ctx, argv, True)


def run_source(ctx: Session, argv: list[bytes], is_read_only: bool) -> Reply:
    """Run EVAL or EVAL_RO."""
    key_count = 0 if argv[2] == b"0" else key_count_of(argv, NOT_AN_INTEGER)
    scripts = scripting_of(ctx.state).scripts
    return scripts.run(ctx, scripts.load_evictable(argv[1]), argv, key_count, is_read_only)


def run_cached(ctx: Session, argv: list[bytes], is_read_only: bool) -> Reply:
    """Run EVALSHA or EVALSHA_RO."""
    key_count = 0 if argv[2] == b"0" else key_count_of(argv, NOT_AN_INTEGER)
    scripts = scripting_of(ctx.state).scripts
    script = scripts.find(argv[1])
    if script is None:
        return NO_SCRIPT
    return scripts.run(ctx, script, argv, key_count, is_read_only)


container("SCRIPT", group=SCRIPTING, since="2.6.0", summary="Manage the Lua script cache.")


@command(
    "SCRIPT LOAD",
    "script",
    group=SCRIPTING,
    flags=NOSCRIPT | STALE,
    memory=Memory.ACCUMULATES,
    since="2.6.0",
    complexity="O(N) for a script of N bytes",
    tips=TO_ALL_NODES,
    summary="Compile and cache a script without running it, and return its SHA-1 digest.",
)
def script_load(ctx: Session, argv: list[bytes]) -> Reply:
    return scripting_of(ctx.state).scripts.load(argv[2]).sha


@command(
    "SCRIPT EXISTS",
    "sha1 [sha1 ...]",
    group=SCRIPTING,
    flags=NOSCRIPT,
    memory=Memory.BOUNDED,
    since="2.6.0",
    complexity="O(N) for N scripts",
    tips=("request_policy:all_shards", "response_policy:agg_logical_and"),
    summary="Check which SHA-1 digests are in the script cache.",
)
def script_exists(ctx: Session, argv: list[bytes]) -> Reply:
    scripts = scripting_of(ctx.state).scripts
    return [int(scripts.find(sha) is not None) for sha in argv[2:]]


@command(
    "SCRIPT SHOW",
    "sha1",
    group=SCRIPTING,
    flags=NOSCRIPT | STALE,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(1)",
    summary="Return the source of a cached script.",
)
def script_show(ctx: Session, argv: list[bytes]) -> Reply:
    script = scripting_of(ctx.state).scripts.find(argv[2])
    return NOT_CACHED if script is None else script.text


@command(
    "SCRIPT FLUSH",
    "[ASYNC | SYNC]",
    group=SCRIPTING,
    flags=NOSCRIPT,
    memory=Memory.BOUNDED,
    since="2.6.0",
    complexity="O(N) for N scripts",
    tips=TO_ALL_NODES,
    summary="Empty the script cache.",
)
def script_flush(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) > 3 or (len(argv) == 3 and argv[2].lower() not in (b"sync", b"async")):
        raise CommandError(b"ERR SCRIPT FLUSH only support SYNC|ASYNC option")
    scripting_of(ctx.state).scripts.flush()
    return OK


@command(
    "SCRIPT KILL",
    group=SCRIPTING,
    flags=NOSCRIPT | ALLOW_BUSY,
    memory=Memory.BOUNDED,
    since="2.6.0",
    complexity="O(1)",
    tips=("request_policy:all_shards", "response_policy:one_succeeded"),
    summary="Stop the running script, unless the script has already written data.",
)
def script_kill(ctx: Session, argv: list[bytes]) -> Reply:
    return scripting_of(ctx.state).engine.kill(True) or OK


@command(
    "SCRIPT DEBUG",
    "<YES | SYNC | NO>",
    group=SCRIPTING,
    flags=NOSCRIPT,
    memory=Memory.BOUNDED,
    since="3.2.0",
    complexity="O(1)",
    summary="Accept a debug mode for compatibility. Redoubt has no Lua debugger.",
)
def script_debug(ctx: Session, argv: list[bytes]) -> Reply:
    if argv[2].lower() not in (b"yes", b"sync", b"no"):
        raise CommandError(b"ERR Use SCRIPT DEBUG YES/SYNC/NO")
    return OK
