"""Remove the writes of a failed restore, so that the target can accept another backup.

A key is deleted only if the restore point contains the key and the target still has the restored value. Keys
that another client created or changed stay. A large value may be incomplete and is too large to compare, so
its key is always deleted. Function libraries return to their state before the restore.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.backup.restore.inventory import LARGE, Inventory, fingerprint
from redoubt.data.key_slot import key_slot
from redoubt.persist.rdb import payload
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.transfer.connections import text_of
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.targets import Master, TransferTarget, batches, refusal

DUMP_BATCH: Final = 100
"""The values of one batch are in memory together."""


def remove_keys(target: TransferTarget, inventory: Inventory) -> None:
    """Delete the restored keys. Raises TransferError."""
    for database, key in sorted(inventory.large_values.begun):
        target.owner(key_slot(key)).send(database, [b"DEL", key])
    small = ((item.group, item) for item in inventory.items() if item.fingerprint != LARGE)
    for group, items in batches(small, DUMP_BATCH):
        master = group.master
        replies = master.query(group.database, [[b"DUMP", item.key] for item in items])
        for item, reply in zip(items, replies, strict=True):
            if reply is not None and _fingerprint_of(master, reply) == item.fingerprint:
                master.send(group.database, [b"DEL", item.key])
        master.finish()
    target.finish()


class Libraries:
    """Loads the function libraries of a restore point, and can undo that."""

    def __init__(
        self, target: TransferTarget, libraries: dict[str, bytes], leftovers: tuple[str, ...]
    ) -> None:
        """`leftovers` are the libraries that an interrupted restore added. Raises TransferError."""
        self._libraries = libraries
        self._leftovers = leftovers
        self._is_loaded = False
        masters = target.masters if libraries or leftovers else []
        self._before = {master: _installed(master, leftovers) for master in masters}

    def added(self) -> list[str]:
        """Return the names of the libraries that the target did not have."""
        known = self._before.values()
        return [name for name in self._libraries if all(one is not None and name not in one for one in known)]

    def remove_leftovers(self) -> None:
        """Delete any libraries that the interrupted restore loaded."""
        for master in self._before:
            master.query(0, [[b"FUNCTION", b"DELETE", name.encode()] for name in self._leftovers])

    def load(self) -> None:
        """Load the libraries into every master. Raises TransferError."""
        self._is_loaded = True
        for master in self._before:
            for library in self._libraries.values():
                master.send(0, [b"FUNCTION", b"LOAD", b"REPLACE", library])
            master.finish()

    def undo(self) -> None:
        """Delete the added libraries and reload the replaced libraries. Raises TransferError."""
        for master, before in self._before.items() if self._is_loaded else ():
            now = _installed(master, ())
            if before is None or now is None:
                raise TransferError(Reason.TARGET_REFUSES, f"{master.address} does not allow FUNCTION LIST")
            for name, library in self._libraries.items():
                if now.get(name) == library and name not in before:
                    master.send(0, [b"FUNCTION", b"DELETE", name.encode()])
                elif now.get(name) == library != before.get(name):
                    master.send(0, [b"FUNCTION", b"LOAD", b"REPLACE", before[name]])
            master.finish()


def _installed(master: Master, ignored: tuple[str, ...]) -> dict[str, bytes] | None:
    """Return a master's libraries by name, or None if the ACL forbids FUNCTION LIST."""
    [reply] = master.query(0, [[b"FUNCTION", b"LIST", b"WITHCODE"]])
    if isinstance(reply, ErrorReply):
        if reply.text.startswith(b"NOPERM"):
            return None
        raise refusal(master.address, text_of(reply))
    rows = [dict(zip(map(text_of, row[::2]), row[1::2], strict=True)) for row in reply]
    found = {text_of(row["library_name"]): row["library_code"] for row in rows}
    return {name: code for name, code in found.items() if name not in ignored}


def _fingerprint_of(master: Master, reply: Any) -> int | None:
    if isinstance(reply, ErrorReply):
        raise refusal(master.address, text_of(reply))
    try:
        return fingerprint(payload.restore(reply))
    except payload.BadPayload:
        return None  # A restore writes only types that this version reads.
    except payload.UntrustedPayload:
        text = f"{master.address} returns DUMP payloads in a format that this version cannot read"
        raise TransferError(Reason.TARGET_REFUSES, text) from None
