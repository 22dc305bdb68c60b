"""Let a target exceed maxmemory during a restore, so that a full server's backup fits a server of its size.

A full server is already above maxmemory by its last write. The target must also hold the restore marker. The
target's hard memory limit still applies.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.transfer.errors import TransferError
from redoubt.toolkit.transfer.targets import Master, TransferTarget

OVERCOMMIT_PERCENT: Final = 10
"""The marker takes up to half of this."""


@contextmanager
def overcommitted(target: TransferTarget) -> Iterator[set[Master]]:
    """Yield the masters that allow the overcommit. Other servers lack the directive, or deny CONFIG SET."""
    allowing: set[Master] = set()
    try:
        allowing.update(master for master in target.masters if _configure(master, OVERCOMMIT_PERCENT))
        yield allowing
    finally:
        for master in allowing:
            # A signal may have interrupted a reply. The next attempt or a restart also ends the overcommit.
            with suppress(TransferError):
                master.node.client.close()
                master.abandon()
                _configure(master, 0)


def _configure(master: Master, percent: int) -> bool:
    [reply] = master.query(0, [[b"CONFIG", b"SET", b"maxmemory-overcommit-percent", b"%d" % percent]])
    return not isinstance(reply, ErrorReply)
