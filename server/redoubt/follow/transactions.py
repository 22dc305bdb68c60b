"""Send one MULTI/EXEC transaction to a master of the target, and interpret the replies.

A server refuses a command at one of two moments. A refusal to queue the command discards the whole
transaction. When the command fails during EXEC, the other commands still take effect, including the write of
the progress key. `target_shards.py` explains how the saved positions account for that.

On a Redis Cluster or Valkey Cluster, one script inside the transaction runs the commands (`cross_slot.py`).
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from redoubt.follow import cross_slot
from redoubt.follow.calls import Call, name_of
from redoubt.resp.replies import ErrorReply, encode_command
from redoubt.toolkit.connection import LinkError
from redoubt.toolkit.nodes import Node
from redoubt.toolkit.transfer.connections import text_of, transfer_error
from redoubt.toolkit.transfer.errors import Reason, TargetFull, TransferError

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


class Sent(NamedTuple):
    """A transaction whose replies are unread."""

    commands: list[Queued]
    """All commands in the order of their execution, including each SELECT."""
    script: Queued | None
    """The EVAL that runs the commands after the direct ones."""
    direct: list[Queued]
    """The commands that were sent outside the script."""

    def between_multi_and_exec(self) -> list[Queued]:
        """Return the commands that the server queues."""
        return self.direct if self.script is None else [*self.direct, self.script]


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


def send(node: Node, commands: list[Queued], progress_key: bytes, needs_script: bool) -> Sent:
    """Send a transaction that starts and ends in database 0. Raises TransferError.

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
    sent = _with_script(queued, progress_key) if needs_script else Sent(queued, None, queued)
    body = [one.call for one in sent.between_multi_and_exec()]
    calls = [[b"MULTI"], *body, [b"EXEC"], [b"WATCH", progress_key]]
    try:
        node.client.send_bytes(b"".join(map(encode_command, calls)))
    except LinkError as error:
        raise _lost(node, error) from None
    return sent


def receive(node: Node, sent: Sent) -> Result:
    """Read the replies to a transaction. Raises TransferError unless copying keys can make up for errors."""
    body = sent.between_multi_and_exec()
    try:
        opened, *queued, executed, _ = [node.client.read_reply() for _ in range(len(body) + 3)]
    except LinkError as error:
        raise _lost(node, error) from None
    if isinstance(opened, ErrorReply):
        raise refusal(node.address, [b"MULTI"], text_of(opened))
    unsupported: dict[bytes, str] = {}
    for command, reply in zip(body, queued, strict=True):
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
    if sent.script is not None:
        executed += _script_replies(node.address, executed.pop())
    failed: dict[int, str] = {}
    for position, (command, reply) in enumerate(zip(sent.commands, executed, strict=True)):
        if isinstance(reply, ErrorReply):
            if not command.is_replayed or reply.text.startswith(b"OOM"):
                raise refusal(node.address, command.call, text_of(reply))
            failed[position] = text_of(reply)
        elif command.is_replayed and _found_nothing(command.call, reply):
            failed[position] = ""
    return Result(sent.commands, failed)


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


def _with_script(commands: list[Queued], progress_key: bytes) -> Sent:
    direct = [one for one in commands if not cross_slot.can_run(one.call)]
    scripted = [one for one in commands if cross_slot.can_run(one.call)]
    call = cross_slot.script_call((one.call for one in scripted), progress_key)
    return Sent(direct + scripted, Queued(0, call, False), direct)


def _script_replies(address: str, reply: list[Any] | ErrorReply) -> list[Any]:
    """Return the replies of a script's commands. Raises TransferError if a key is out of reach.

    Such a script has written the progress key without confirming its commands, so none of them is lost.
    """
    if isinstance(reply, ErrorReply):
        raise refusal(address, [b"EVAL"], text_of(reply))
    for one in reply:
        if isinstance(one, ErrorReply) and text_of(one).startswith(cross_slot.REDIRECTS):
            text = f"{address} no longer serves all of its keys, as during a resharding: {text_of(one)}"
            raise TransferError(Reason.TARGET_UNAVAILABLE, text)
    return reply


def _found_nothing(call: Call, reply: Any) -> bool:
    if isinstance(reply, list):
        return call[0].upper() in SETS_FIELD_TTL and NO_SUCH_FIELD in reply
    return reply == 0 and call[0].upper() in SETS_KEY_TTL


def _lost(node: Node, error: LinkError) -> TransferError:
    return transfer_error(LinkError(f"{node.address}: {error}"), Reason.TARGET_UNAVAILABLE)
