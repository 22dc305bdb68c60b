"""DEBUG: subcommands for tests and troubleshooting, enabled by enable-debug-command.

Only subcommands that can behave as in Redis are implemented. `HELP` lists them.

Reference: DEBUG HELP in Redis, which is the only documentation of the subcommands.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.clients.deferred_replies import DeferredReply
from redoubt.command_table.declare import ADMIN, LOADING, NOSCRIPT, SERVER, STALE, command
from redoubt.command_table.gates import GATE_LOADING
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import number
from redoubt.commands.connections.connection import is_permitted
from redoubt.commands.lookup import NO_SUCH_KEY
from redoubt.data.keyspace.access_hints import accessed_ms
from redoubt.data.keyspace.digest import dataset_digest
from redoubt.data.types.digest import DIGEST_BYTES
from redoubt.data.types.value import encoding_name, value_digest
from redoubt.dispatch import admission
from redoubt.interfaces import FileJob
from redoubt.persist.dump.file import DumpFile
from redoubt.persist.dump.reload import Reload
from redoubt.persist.value_types.registry import type_of
from redoubt.resp.replies import (
    NO_REPLY,
    OK,
    BigNumber,
    Boolean,
    CommandError,
    Double,
    ErrorReply,
    MapReply,
    Reply,
    SetReply,
    SimpleString,
    Verbatim,
)

if TYPE_CHECKING:
    from redoubt.state.server import Session

log = logging.getLogger("redoubt")

NOT_ALLOWED: Final = ErrorReply(
    b'ERR DEBUG command not allowed. If the enable-debug-command option is set to "local", you can run it '
    b"from a local connection, otherwise you need to set this option in the configuration file, and then "
    b"restart the server."
)
NOT_RELOADED: Final = ErrorReply(b"ERR Error trying to load the RDB dump")
SLEEP_US_MAX: Final = 3_600_000_000
HELP: Final = (
    b"DEBUG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    b"DIGEST",
    b"    Return a digest of the dataset. Redis returns the same digest for the same data.",
    b"DIGEST-VALUE <key> [<key> ...]",
    b"    Return the digest of each key's value.",
    b"ERROR <text>",
    b"    Reply with the given error.",
    b"HELP",
    b"    Print this help.",
    b"LOG <message>",
    b"    Write the message to the log.",
    b"OBJECT <key>",
    b"    Show the encoding and serialized length of the key's value.",
    b"PROTOCOL <type>",
    b"    Return a sample reply of the given RESP type.",
    b"RELOAD [option ...]",
    b"    Save the dataset to an RDB file and reload it. Options:",
    b"    * MERGE: keep the dataset. Keys in the file replace existing keys of the same name.",
    b"    * NOFLUSH: do not empty the dataset before loading.",
    b"    * NOSAVE: load the existing file without saving first.",
    b"SET-ACTIVE-EXPIRE <0|1>",
    b"    Disable or enable the background deletion of expired keys.",
    b"SLEEP <seconds>",
    b"    Block the server for the given number of seconds.",
)
PROTOCOL_SAMPLES: Final[dict[bytes, Reply]] = {
    b"string": b"Hello World",
    b"integer": 12345,
    b"double": Double(3.141),
    b"bignum": BigNumber(1234567999999999999999999999999999999),
    b"null": None,
    b"array": [0, 1, 2],
    b"set": SetReply([0, 1, 2]),
    b"map": MapReply([(0, Boolean(False)), (1, Boolean(True)), (2, Boolean(False))]),
    b"verbatim": Verbatim(b"This is a verbatim\nstring"),
    b"true": Boolean(True),
    b"false": Boolean(False),
}


@command(
    "DEBUG",
    "subcommand [argument [argument ...]]",
    group=SERVER,
    flags=ADMIN | NOSCRIPT | LOADING | STALE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="Depends on subcommand.",
    summary="Run debugging and testing subcommands. Requires enable-debug-command.",
)
def debug(ctx: Session, argv: list[bytes]) -> Reply:
    if not is_permitted(ctx, ctx.state.config.enable_debug_command):
        return NOT_ALLOWED
    subcommand = argv[1].lower()
    if subcommand == b"help" and len(argv) == 2:
        return [SimpleString(line) for line in HELP]
    if subcommand == b"digest" and len(argv) == 2:
        return SimpleString(dataset_digest(ctx.state.keyspaces))
    if subcommand == b"digest-value" and len(argv) >= 2:
        return [_value_digest(ctx, key) for key in argv[2:]]
    if subcommand == b"reload":
        return _reload(ctx, argv[2:])
    if len(argv) == 3:
        if subcommand == b"sleep":
            return _sleep(ctx, argv[2])
        if subcommand == b"object":
            return _object(ctx, argv[2])
        if subcommand == b"set-active-expire":
            ctx.state.maintenance.is_expiring = argv[2] != b"0"
            return OK
        if subcommand == b"error":
            return ErrorReply(argv[2].replace(b"\r", b" ").replace(b"\n", b" "))
        if subcommand == b"log":
            log.warning("DEBUG LOG: %s", argv[2].decode("utf-8", "backslashreplace"))
            return OK
        if subcommand == b"protocol":
            return _protocol(argv[2].lower())
    text = b"ERR unknown subcommand or wrong number of arguments for '%s'. Try DEBUG HELP."
    return ErrorReply(text % argv[1][:128].replace(b"\r", b" ").replace(b"\n", b" "))


def _sleep(ctx: Session, word: bytes) -> Reply:
    """Block the whole server, as a slow command does."""
    ctx.state.process.sleep(int(max(min(number(word) * 1_000_000, SLEEP_US_MAX), 0)))
    return OK


def _value_digest(ctx: Session, key: bytes) -> SimpleString:
    value = ctx.db.peek(key, ctx.now_ms)
    if value is None:
        return SimpleString(b"0" * (2 * DIGEST_BYTES))
    return SimpleString(value_digest(value, ctx.db.expire_at(key) > 0))


class _ReloadJob(FileJob):
    """Replies to DEBUG RELOAD when the reload ends."""

    def __init__(self, ctx: Session) -> None:
        self.reply = DeferredReply(ctx)

    def done(self, error: str, now_ms: int) -> None:
        if error:
            log.warning("DEBUG RELOAD: %s", error)
        self.reply.send(NOT_RELOADED if error else OK)


def _reload(ctx: Session, options: list[bytes]) -> Reply:
    words = [option.lower() for option in options]
    if any(word not in (b"merge", b"noflush", b"nosave") for word in words):
        return ErrorReply(b"ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.")
    if ctx.is_atomic and b"nosave" in words:
        # The file is loaded after EXEC, so the other queued commands would use the old dataset.
        return ErrorReply(b"ERR DEBUG RELOAD NOSAVE is not allowed in transactions")
    dump = ctx.state.persistence
    assert isinstance(dump, DumpFile)
    if dump.reload_waiters and not words:
        dump.reload_waiters.append(_ReloadJob(ctx))
        return NO_REPLY
    if dump.reload_waiters or ctx.state.gates & GATE_LOADING:
        return admission.LOADING  # never save a partly loaded dataset
    dump.require_dataset()
    reload = Reload(dump, _ReloadJob(ctx), b"merge" in words or b"noflush" in words)
    if b"nosave" in words:
        reload.load()
    else:
        # Include writes from the rest of this event-loop iteration, which are still accepted.
        dump.save(reload, ctx.state.now_ms, is_latest=True)
    return NO_REPLY


def _object(ctx: Session, key: bytes) -> Reply:
    """Describe a value. The address is always 0."""
    value = ctx.db.peek(key, ctx.now_ms)
    bucket = ctx.db.bucket_of(key)
    if value is None or bucket is None:
        raise CommandError(NO_SUCH_KEY)
    written: list[bytes] = []
    type_of(value).write(value, ctx.state.config.rdbcompression, written)
    touched_ms = accessed_ms(ctx.db, bucket, key) or ctx.now_ms
    return SimpleString(
        b"Value at:0x0 refcount:1 encoding:%s serializedlength:%d lru:%d lru_seconds_idle:%d"
        % (
            encoding_name(value),
            sum(map(len, written)),
            touched_ms // 1000 & 0xFFFFFF,
            max(ctx.now_ms - touched_ms, 0) // 1000,
        )
    )


def _protocol(kind: bytes) -> Reply:
    if kind not in PROTOCOL_SAMPLES:
        return ErrorReply(
            b"ERR Wrong protocol type name. Please use one of the following: " + b"|".join(PROTOCOL_SAMPLES)
        )
    return PROTOCOL_SAMPLES[kind]
