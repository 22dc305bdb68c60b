"""Check that a target can accept a restore point.

`restore.py` runs these checks before its first write. The checks do not change the target.
"""

from __future__ import annotations

from uuid import uuid4

from redoubt.backup.restore.inventory import Inventory
from redoubt.data.key_slot import key_slot
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.transfer.connections import text_of
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.targets import RESTORE_MARKER_KEY, Master, TransferTarget, key_text, refusal


def check_target(target: TransferTarget, inventory: Inventory) -> None:
    """Raise TransferError if the target lacks DEL, a database, a data type or room for a single value."""
    _check_deletion(target)
    _check_databases(target, max(inventory.databases | {one.database for one in inventory.catalog.live()}))
    for key, payload in inventory.samples.values():
        _check_payload(target.owner(key_slot(key)), key, payload)
    for master, (size_bytes, key) in inventory.largest.items():
        for directive in (b"proto-max-bulk-len", b"client-query-buffer-limit"):
            if 0 < (limit := configured(master, directive)) < size_bytes:
                raise TransferError(
                    Reason.TARGET_REFUSES,
                    f"{master.address}: key {key_text(key)} has {size_bytes} bytes, and the target's "
                    f"{directive.decode()} is {limit}: raise that limit",
                )


def configured(master: Master, directive: bytes) -> int:
    """Return the value of a numeric directive, or 0 if the server does not allow CONFIG GET."""
    [reply] = master.query(0, [[b"CONFIG", b"GET", directive]])
    return int(reply[1]) if isinstance(reply, list) and reply else 0


def _check_deletion(target: TransferTarget) -> None:
    """Without DEL, a restore can neither remove its marker nor undo its writes."""
    key = b"%b:%b" % (RESTORE_MARKER_KEY, uuid4().hex.encode())  # No such key exists.
    master = target.owner(key_slot(key))
    [reply] = master.query(0, [[b"DEL", key]])
    # Redis's fixed texts quote an unknown or forbidden command. Any other error may concern only this key.
    if isinstance(reply, ErrorReply) and b"'del'" in reply.text.lower():
        raise refusal(master.address, text_of(reply))


def _check_databases(target: TransferTarget, highest: int) -> None:
    if target.lacks_database(highest):
        raise target.missing_database(highest)
    if not highest or target.is_cluster:
        return
    [master] = target.masters
    reply, _ = master.query(0, [[b"SELECT", b"%d" % highest], [b"SELECT", b"0"]])
    if isinstance(reply, ErrorReply):
        raise TransferError(
            Reason.TARGET_REFUSES,
            f"{master.address} cannot select database {highest}, which has keys in the backup "
            f"({text_of(reply)}): the target needs `databases {highest + 1}` or more",
        )


def _check_payload(master: Master, key: bytes, payload: bytes) -> None:
    # With an expiry time in the past, RESTORE validates the payload and creates no key.
    [reply] = master.query(0, [[b"RESTORE", key, b"1", payload, b"ABSTTL"]])
    # An interrupted restore may have written the key or filled the memory.
    if not isinstance(reply, ErrorReply) or reply.text.startswith((b"BUSYKEY", b"OOM")):
        return
    if b"payload" in reply.text or b"Bad data format" in reply.text:
        raise TransferError(
            Reason.TARGET_REFUSES,
            f"{master.address} cannot read the value of key {key_text(key)} ({text_of(reply)}): choose a "
            "target that supports its format",
        )
    raise refusal(master.address, text_of(reply))
