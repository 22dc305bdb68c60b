"""Carries the memory pressure of a replica to its master.

A replica cannot refuse a write. It therefore appends `CAPACITY <bytes>` to each acknowledgement: the largest
dataset that fits below its own hard limit. The master then evicts keys or refuses writes at that size, if the
size is below maxmemory. Redis and earlier releases ignore the additional arguments.

Only a replica that could take over limits its master. Such a replica has loaded the dataset, so a replica
that is far too small cannot empty its master by connecting.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from redoubt.replication.peer import Peer
    from redoubt.state.server import ServerState

OPTION: Final = b"CAPACITY"
# Far above any real size, and within a machine word.
DIGITS_MAX: Final = 18


def capacity_words(state: ServerState) -> list[bytes]:
    """Return the arguments for this replica's acknowledgement, which are none without a hard limit."""
    capacity = state.memory.capacity_bytes
    return [OPTION, b"%d" % capacity] if capacity else []


def note_capacity(peer: Peer, argv: list[bytes]) -> None:
    """Record the capacity in a REPLCONF ACK, and apply it before the next write."""
    capacity = 0
    for at in range(3, len(argv) - 1, 2):
        if argv[at] == OPTION and argv[at + 1].isdigit() and len(argv[at + 1]) <= DIGITS_MAX:
            capacity = int(argv[at + 1])
    if capacity != peer.capacity_bytes:
        peer.capacity_bytes = capacity
        peer.session.state.memory.apply_dataset_limit()


def lowest_capacity(peers: list[Peer]) -> int:
    """Return the capacity of the smallest replica that reports one, or 0."""
    lowest = 0
    for peer in peers:
        if peer.capacity_bytes and peer.is_counted() and not 0 < lowest < peer.capacity_bytes:
            lowest = peer.capacity_bytes
    return lowest
