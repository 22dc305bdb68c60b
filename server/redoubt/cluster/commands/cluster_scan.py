"""CLUSTERSCAN: one key iteration over all shards, which follows failovers and slot migrations.

A cursor has the form `fingerprint-{tag}-position`. The hash tag routes the cursor to the owner of the current
slot. The position is valid only in the process that the fingerprint names, so any other process starts the
slot again. The cursor `0` starts and ends an iteration, and every node accepts that cursor.

Source: the behavior of Valkey 9.1. Redoubt and Valkey accept each other's cursors.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from redoubt.cluster.cluster import Cluster
from redoubt.cluster.commands.admin import slot_of
from redoubt.cluster.commands.inspection import cluster_of, keyspace_by_slot
from redoubt.cluster.slots import SLOTS, key_slot, mask_of
from redoubt.command_table.declare import CLUSTER, NOT_KEY, READONLY, ROUTED_BY_CURSOR, KeySpec, command
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.type_catalog import CATALOG
from redoubt.commands.arguments import Arguments
from redoubt.commands.keys.iteration import ScanOptions, parse_scan_option, selected_keys
from redoubt.data.key_slot import SLOT_BITS, pattern_slot
from redoubt.data.keyspace.scan import scan_keys
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

ANY_SLOT: Final = -1
FINGERPRINT_LENGTH: Final = 8
# A position and a slot together fit in a SCAN cursor.
POSITION_MASK: Final = (1 << 48) - 1
_CURSOR: Final = re.compile(rb"([^{]*)-\{[^}]*\}-(\d{1,20})\Z")
# Flipping any of the three low bits of these letters gives another letter.
_BASE_TAG: Final = b"hhhhhh"


@command(
    "CLUSTERSCAN",
    "cursor:string [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot:integer]",
    group=CLUSTER,
    flags=READONLY | ROUTED_BY_CURSOR,
    memory=Memory.READS,
    since="9.1.0",
    complexity="O(1) per call, O(N) for a whole iteration over N keys",
    summary="Iterate over the keys of all shards with a cursor.",
    categories=("keyspace",),
    key_specs=[KeySpec(NOT_KEY, index=1)],
    tips=("nondeterministic_output", "request_policy:special", "response_policy:special"),
)
def clusterscan(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    keyspace_by_slot(ctx)
    options, named = _parse_options(argv)
    matched = ANY_SLOT if options.glob is None else pattern_slot(options.glob.pattern)
    only = max(named, matched)
    is_disjoint = named != matched and min(named, matched) != ANY_SLOT
    if argv[1] == b"0":
        return [b"0" if is_disjoint else _start_of(max(only, 0)), []]
    fingerprint = ctx.state.run_id[:FINGERPRINT_LENGTH].encode()
    slot, position = _parse_cursor(argv[1], fingerprint)
    if named not in (ANY_SLOT, slot):
        raise CommandError(b"ERR Cursor slot mismatch with SLOT argument")
    if is_disjoint or only not in (ANY_SLOT, slot):
        return [b"0" if is_disjoint or only < slot else _start_of(only), []]
    past = _end_of_range(cluster, slot) if only == ANY_SLOT else slot + 1
    cursor, keys = scan_keys(ctx.db, position << SLOT_BITS | slot, options.count, options.glob, past)
    if cursor:
        following = b"%b-{%b}-%d" % (fingerprint, tag_of(cursor & (SLOTS - 1)), cursor >> SLOT_BITS)
    else:
        following = _start_of(past) if only == ANY_SLOT and past < SLOTS else b"0"
    return [following, selected_keys(ctx, keys, options.type_name)]


def tag_of(slot: int) -> bytes:
    """Return a hash tag of the slot. CRC16 is linear, so each slot bit has a fixed change of the tag."""
    tag = int.from_bytes(_BASE_TAG, "big")
    difference = slot ^ key_slot(_BASE_TAG)
    while difference:
        slot_change, tag_change = _CHANGES[difference.bit_length()]
        difference ^= slot_change
        tag ^= tag_change
    return tag.to_bytes(len(_BASE_TAG), "big")


def _parse_options(argv: list[bytes]) -> tuple[ScanOptions, int]:
    """Return the options of SCAN, and the argument of SLOT or ANY_SLOT."""
    options, slot = ScanOptions(), ANY_SLOT
    arguments = Arguments(argv, 2)
    while arguments.has_more():
        if arguments.skip_with_value(b"SLOT"):
            if slot != ANY_SLOT:
                raise CommandError(b"ERR SLOT option can only be specified once")
            slot = slot_of(arguments.word())
        else:
            parse_scan_option(arguments, options, b"TYPE")
    if options.type_name and all(info.name.lower() != options.type_name for info in CATALOG):
        raise CommandError(b"ERR unknown type name '%b'" % b" ".join(options.type_name.splitlines()))
    return options, slot


def _parse_cursor(word: bytes, fingerprint: bytes) -> tuple[int, int]:
    """Return the slot and the position within the slot."""
    found = _CURSOR.match(word)
    if found is None:
        raise CommandError(b"ERR Invalid cursor")
    return key_slot(word), int(found[2]) & POSITION_MASK if found[1] == fingerprint else 0


def _start_of(slot: int) -> bytes:
    return b"0-{%b}-0" % tag_of(slot)


def _end_of_range(cluster: Cluster, slot: int) -> int:
    """Return the first slot after `slot` that needs its own routing decision, or SLOTS."""
    served = cluster.topology.owned_by_shard()
    if cluster.routing.held:
        served &= ~mask_of(cluster.routing.held)
    following = served >> (slot + 1)
    return slot + (~following & (following + 1)).bit_length()


def _tag_changes() -> dict[int, tuple[int, int]]:
    """Return (slot change, tag change) by the bit length of the slot change, by Gaussian elimination."""
    changes: dict[int, tuple[int, int]] = {}
    base = int.from_bytes(_BASE_TAG, "big")
    for tag_change in [1 << (8 * letter + bit) for letter in range(len(_BASE_TAG)) for bit in range(3)]:
        slot_change = key_slot((base ^ tag_change).to_bytes(len(_BASE_TAG), "big")) ^ key_slot(_BASE_TAG)
        combined = tag_change
        while slot_change.bit_length() in changes:
            known_slot_change, known_tag_change = changes[slot_change.bit_length()]
            slot_change ^= known_slot_change
            combined ^= known_tag_change
        if slot_change:
            changes[slot_change.bit_length()] = (slot_change, combined)
    return changes


_CHANGES: Final = _tag_changes()
