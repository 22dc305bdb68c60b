"""Send one MULTI/EXEC transaction to a master of the target, and interpret the replies.

A server refuses a command at one of two moments. A refusal to queue the command discards the whole
transaction. When the command fails during EXEC, the other commands still take effect, including the write of
the progress key. `target_shards.py` explains how the saved positions account for that.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from redoubt.client.connection import LinkError
from redoubt.client.nodes import Node
from redoubt.client.transfer.connections import text_of, transfer_error
from redoubt.client.transfer.errors import Reason, TargetFull, TransferError
from redoubt.follow.calls import Call, name_of
from redoubt.resp.replies import ErrorReply, encode_command

TEMPORARY: Final = ("MOVED", "CLUSTERDOWN", "READONLY", "LOADING", "MASTERDOWN", "TRYAGAIN", "ASK", "BUSY ")
UNSUPPORTED: Final = ("ERR unknown", "ERR wrong number", "ERR Command not allowed", "NOPERM")
# The source replicates these only on success. A miss means that the target expired the data early.
SETS_KEY_TTL: Final = frozenset((b"PEXPIREAT", b"EXPIREAT", b"PEXPIRE", b"EXPIRE", b"PERSIST"))
SETS_FIELD_TTL: Final = frozenset((b"HPEXPIREAT", b"HPERSIST"))
NO_SUCH_FIELD: Final = -2


class Queued(NamedTuple):
    """One command of a transaction."""

    database: int
    call: Call
    is_replayed: bool
    """The command comes from the replication stream, so copying its keys is a substitute."""


class Result(NamedTuple):
    """An executed transaction."""

    commands: list[Queued]
    failed: dict[int, str]
    """The error of each replayed command that failed, by position. Empty text: its key had expired."""


class Unsupported(TransferError):
    """The target discarded a transaction that contains unsupported commands of the source."""

    def __init__(self, address: str, errors: dict[bytes, str]) -> None:
        name, text = next(iter(errors.items()))
        super().__init__(Reason.TARGET_REFUSES, f"{address} refused {name_of([name])}: {text}")
        self.errors = errors


def send(node: Node, commands: list[Queued], progress_key: bytes) -> list[Queued]:
    """Send a transaction that starts and ends in database 0. Return its commands, including each SELECT.

    The connection watches the progress key between transactions. If another connection changes the key, such
    as with the delayed last transaction of a killed process, the next EXEC fails instead of repeating writes.
    """
    queued: list[Queued] = []
    database = 0
    for command in commands:
        if command.database != database:
            database = command.database
            queued.append(Queued(database, [b"SELECT", b"%d" % database], False))
        queued.append(command)
    assert database == 0, "the last command writes the progress key"
    calls = [[b"MULTI"], *(one.call for one in queued), [b"EXEC"], [b"WATCH", progress_key]]
    try:
        node.client.send_bytes(b"".join(map(encode_command, calls)))
    except LinkError as error:
        raise _lost(node, error) from None
    return queued


def receive(node: Node, commands: list[Queued]) -> Result:
    """Read the replies to a transaction. Raises TransferError unless copying keys can make up for errors."""
    try:
        opened, *queued, executed, _ = [node.client.read_reply() for _ in range(len(commands) + 3)]
    except LinkError as error:
        raise _lost(node, error) from None
    if isinstance(opened, ErrorReply):
        raise refusal(node.address, [b"MULTI"], text_of(opened))
    unsupported: dict[bytes, str] = {}
    for command, reply in zip(commands, queued, strict=True):
        if isinstance(reply, ErrorReply):
            if not command.is_replayed or not text_of(reply).startswith(UNSUPPORTED):
                raise refusal(node.address, command.call, text_of(reply))
            unsupported.setdefault(command.call[0].upper(), text_of(reply))
    if unsupported:
        raise Unsupported(node.address, unsupported)
    if isinstance(executed, ErrorReply):
        raise refusal(node.address, [b"EXEC"], text_of(executed))
    if not isinstance(executed, list):
        text = (
            f"another client changed the progress mark on {node.address}. Run one redoubt-follow per target"
        )
        raise TransferError(Reason.TARGET_UNAVAILABLE, text)
    failed: dict[int, str] = {}
    for position, (command, reply) in enumerate(zip(commands, executed, strict=True)):
        if isinstance(reply, ErrorReply):
            if not command.is_replayed or reply.text.startswith(b"OOM"):
                raise refusal(node.address, command.call, text_of(reply))
            failed[position] = text_of(reply)
        elif command.is_replayed and _found_nothing(command.call, reply):
            failed[position] = ""
    return Result(commands, failed)


def refusal(address: str, call: Call, text: str) -> TransferError:
    """Classify an error reply of the target."""
    cause = text.partition("because of: ")[2] or text  # EXECABORT names the cause at its end
    if cause.startswith("OOM"):
        message = (
            f"the data does not fit in the maxmemory of {address}. Give the target more memory or more shards"
        )
        return TargetFull(Reason.TARGET_REFUSES, message)
    reason = Reason.TARGET_UNAVAILABLE if cause.startswith(TEMPORARY) else Reason.TARGET_REFUSES
    return TransferError(reason, f"{address} refused {name_of(call)}: {text}")


def _found_nothing(call: Call, reply: Any) -> bool:
    if isinstance(reply, list):
        return call[0].upper() in SETS_FIELD_TTL and NO_SUCH_FIELD in reply
    return reply == 0 and call[0].upper() in SETS_KEY_TTL


def _lost(node: Node, error: LinkError) -> TransferError:
    return transfer_error(LinkError(f"{node.address}: {error}"), Reason.TARGET_UNAVAILABLE)
