"""Make a target save the transferred data, for restores and cutovers.

A master with save points may not save for an hour, and stops all writes if that save fails, even if it has an
AOF too. Such a master therefore saves before the tool gives up the old copy.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from redoubt.toolkit.nodes import ClusterError, Node
from redoubt.toolkit.transfer.connections import info_fields, new_connection, transfer_error
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.targets import TransferTarget

TRIAL_SAVES: Final = 2
"""Only the second save shows that the disk has room for a snapshot beside the previous one."""
SAVE_S_MAX: Final = 3600.0
"""A slow node saves 180 GB in this time, so only a stalled disk takes longer."""


def trial_saves(target: TransferTarget) -> Iterator[None]:
    """Save snapshots, and yield while they are written. Raises TransferError if a master cannot save.

    A master that denies CONFIG GET or BGSAVE, as a managed service does, is not tried.
    """
    nodes = [new_connection(master.node) for master in target.masters]
    try:
        saving = [node for node in nodes if _has_save_points(node) and _stops_writes_on_error(node)]
        yield from _until_saved(saving)  # A running save may lack part of the data.
        for _ in range(TRIAL_SAVES):
            for node in saving:
                node.execute("BGSAVE")  # A save point that has come first serves as well.
            yield from _until_saved(saving)
            for node in saving:
                _check_last_save(node)
    except ClusterError as error:
        raise transfer_error(error, Reason.TARGET_UNAVAILABLE) from None
    finally:
        for node in nodes:
            node.client.close()


def save_soon(target: TransferTarget) -> None:
    """Start a snapshot with the last writes, and without the tool's own keys.

    The transfer is complete, so a refusal is no failure. The server reports a failed save by itself.
    """
    for node in (master.node for master in target.masters):
        with suppress(ClusterError):
            if _has_save_points(node) and info_fields(node, "persistence").get("aof_enabled") == "0":
                node.execute("BGSAVE", "SCHEDULE")


def _has_save_points(node: Node) -> bool:
    points = node.execute("CONFIG", "GET", "save")
    return isinstance(points, list) and any(points[1:])


def _stops_writes_on_error(node: Node) -> bool:
    """Return False if the administrator has declared that the server must work without its snapshots."""
    name = b"stop-writes-on-bgsave-error"
    return bool(node.execute("CONFIG", "GET", name) != [name, b"no"])


def _until_saved(nodes: list[Node]) -> Iterator[None]:
    deadline_s = time.monotonic() + SAVE_S_MAX
    for node in nodes:
        while _is_saving(node):
            if time.monotonic() > deadline_s:
                text = f"{node.address} has not saved a snapshot within {SAVE_S_MAX:g} s. Check its disk"
                raise TransferError(Reason.TARGET_UNAVAILABLE, text)
            yield


def _is_saving(node: Node) -> bool:
    """A server refuses BGSAVE during an AOF rewrite, so that counts too."""
    info = info_fields(node, "persistence")
    return "1" in (info.get("rdb_bgsave_in_progress"), info.get("aof_rewrite_in_progress"))


def _check_last_save(node: Node) -> None:
    if info_fields(node, "persistence").get("rdb_last_bgsave_status") == "err":
        raise TransferError(
            Reason.TARGET_REFUSES,
            f"{node.address} cannot save a snapshot, and its log has the cause. Its disk needs room for two "
            "snapshots of the data, beside any AOF",
        )
