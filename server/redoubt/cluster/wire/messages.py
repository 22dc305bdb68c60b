"""Encode and decode cluster bus messages in the binary format of Redis.

A packet has a header of 2,256 bytes (sender, role, epochs, slots and replication offset) and a body that
depends on the type. The body of PING, PONG and MEET has gossip entries of 104 bytes, followed by typed
extensions. All numbers are big-endian.

Redoubt nodes recognize each other by a mark in 30 header bytes that Redis reserves, zeroes and never reads.
The mark holds `RDBT`, a version, flags, the Sentinel port, the data epoch, the voter list version and the
number of known nodes. A ping extension would not do, because Redis logs every packet with an unknown
extension.

The slot bitmap is nine tenths of the header. A node that has sent MARK_LIGHT on a link receives light headers
of 272 bytes there. A light header has a different signature, and up to 16 ranges (first slot, length) instead
of the bitmap.

Input is untrusted. `decode` checks every length before reading, validates the characters of IDs, addresses
and names, and raises `BadPacket`. `framing.py` splits the stream into packets.

Source: `cluster.h` of Redis 7.0 (layout) and 7.2 (extensions), and the Redis Cluster specification.
"""

from __future__ import annotations

from functools import lru_cache
from struct import Struct
from typing import Final

from redoubt.cluster.slots import SLOTS, bitmap_to_mask, mask_of_ranges, mask_to_bitmap, ranges_of

NODE_ID_LENGTH: Final = 40
NO_NODE_ID: Final = bytes(NODE_ID_LENGTH)

PING: Final = 0
PONG: Final = 1
MEET: Final = 2
FAIL: Final = 3
PUBLISH: Final = 4
AUTH_REQUEST: Final = 5
AUTH_ACK: Final = 6
UPDATE: Final = 7
MFSTART: Final = 8
MODULE: Final = 9
PUBLISH_SHARD: Final = 10
KINDS: Final = 11
KIND_NAMES: Final = [
    "ping",
    "pong",
    "meet",
    "fail",
    "publish",
    "auth-req",
    "auth-ack",
    "update",
    "mfstart",
    "module",
    "publishshard",
]

# Message flags (mflags[0]).
MASTER_PAUSED: Final = 1  # the master has paused writes for a manual failover, so `offset` is final
FORCE_ACK: Final = 2  # vote although the master has not failed (manual failover)
EXTENSIONS: Final = 4  # the sender supports ping extensions, and some may follow

# Ping extensions.
EXT_HOSTNAME: Final = 0
EXT_HUMAN_NAME: Final = 1
EXT_FORGOTTEN: Final = 2
EXT_SHARD_ID: Final = 3

# Flags of the Redoubt mark.
MARK_TERMINATING: Final = 1  # the sender is about to exit and must not be promoted
# the receiver must not serve yet: its slots have, or are about to get, a newer owner
MARK_STALE_CLAIM: Final = 2
MARK_SYNCED: Final = 4  # the sender has completed its sync
MARK_SUCCEED: Final = 8  # a paused master orders the receiver to take over
MARK_RESIGNING: Final = 16  # the sender is about to be removed and must not be advertised to clients
MARK_LIGHT: Final = 32  # the sender reads light headers and takes part in round-robin monitoring
MARK_NOTICE: Final = 64  # a master announces a switchover to the receiver, or a replica asks to begin it

# A gossip entry flag, sent only to MARK_LIGHT nodes: the node's PONG is overdue.
ENTRY_OVERDUE: Final = 0x8000

HEADER: Final = Struct(">4sIHHHHQQQ40s2048s40s46sH30sHHHB3s")
HEADER_BYTES: Final = 2256
LIGHT_HEADER: Final = Struct(">4sIHHHHQQQ40s64s40s46sH30sHHHB3s")
LIGHT_HEADER_BYTES: Final = 272
LIGHT_RANGE: Final = Struct(">HH")
LIGHT_RANGES_MAX: Final = 16
GOSSIP: Final = Struct(">40sII46sHHHHH")
GOSSIP_BYTES: Final = 104
EXTENSION: Final = Struct(">IHH")
EXTENSION_BYTES: Final = 8
UPDATE_BODY: Final = Struct(">Q40s2048s")
PUBLISH_BODY: Final = Struct(">II")
# The module ID, the payload's length and a type. Servers without that module ignore the message.
MODULE_BODY: Final = Struct(">8sIB")
SITE_MODULE: Final = b"RDBTsite"
FORGOTTEN_BODY: Final = Struct(">40sQ")
MARK: Final = Struct(">4sBBHQIHQ")
MARK_MAGIC: Final = b"RDBT"
MARK_VERSION: Final = 1
SIGNATURE: Final = b"RCmb"
LIGHT_SIGNATURE: Final = b"RDlt"
PROTOCOL_VERSION: Final = 1

_HEX: Final = frozenset(b"0123456789abcdef")
_ADDRESS: Final = frozenset(b"0123456789abcdefABCDEF.:")
_NAME: Final = frozenset(b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-.")
# The cache size for decoded IDs and addresses. The same few values arrive in every packet.
FIELDS_KEPT: Final = 8192
# The cache size for slot masks, which take 2 KiB each.
MASKS_KEPT: Final = 1024
# Redis: NET_HOST_STR_LEN.
NAME_LENGTH_MAX: Final = 255


class BadPacket(Exception):
    """A malformed packet. The bus closes the link that carried it."""


class GossipEntry:
    """The sender's view of a third node.

    Times on the wire are in seconds, which is too coarse to skip pings within a node timeout. Redoubt adds
    the milliseconds of the PONG time in two bytes that Redis reserves, zeroes and never reads.
    """

    def __init__(
        self,
        node_id: str,
        ping_sent_s: int,
        pong_received_ms: int,
        ip: str,
        port: int,
        bus_port: int,
        flags: int,
    ) -> None:
        self.node_id = node_id
        self.ping_sent_s = ping_sent_s
        self.pong_received_ms = pong_received_ms
        self.ip = ip
        self.port = port
        self.bus_port = bus_port
        self.flags = flags
        self.tls_port = 0


class Message:
    """One bus message. Header fields are always set, and body fields only for their message type."""

    def __init__(self, kind: int, sender: str) -> None:
        self.kind = kind
        self.sender = sender
        self.port = 0
        self.current_epoch = 0
        self.config_epoch = 0
        self.offset = 0
        self.slots = 0  # mask
        self.master_id = ""  # empty if the sender is a master
        self.ip = ""  # if empty, use the packet's source address
        self.tls_port = 0
        self.bus_port = 0
        self.flags = 0
        self.state_is_ok = True
        self.mflags = 0
        # The Redoubt mark.
        self.is_redoubt = False
        self.mark_flags = 0
        self.data_epoch = 0
        self.sentinel_port = 0
        self.voters_version = 0
        self.known_nodes = 0
        self.roster_number = 0  # in the vote request of a synchronous shard
        # PING, PONG, MEET.
        self.gossip: list[GossipEntry] = []
        self.hostname: str | None = None
        self.human_name: str | None = None
        self.shard_id = ""
        self.forgotten: list[tuple[str, int]] = []  # (node ID, seconds)
        # FAIL: the failed node. UPDATE: the owner, its epoch and its slots.
        self.about = ""
        self.about_epoch = 0
        self.about_slots = 0
        # PUBLISH, PUBLISHSHARD. A MODULE message has a payload only if it is a site report.
        self.channel = b""
        self.payload = b""

    @property
    def is_light(self) -> bool:
        return self.mark_flags & MARK_LIGHT != 0


def light_slots(mask: int) -> bytes | None:
    """Encode slots as the ranges of a light header. Return None if there are too many ranges."""
    if (mask & ~(mask << 1)).bit_count() > LIGHT_RANGES_MAX:
        return None
    return b"".join([LIGHT_RANGE.pack(first, last - first + 1) for first, last in ranges_of(mask)])


def encode(message: Message, is_encrypted: bool = False, ranges: bytes | None = None) -> bytes:
    """Encode a packet, with a light header if `ranges` holds the result of `light_slots`.

    On a TLS link (`is_encrypted`), the TLS port comes first.
    """
    extensions, extension_count = _encode_extensions(message)
    body = _encode_body(message, is_encrypted) + extensions
    port, other_port = in_order(message.port, message.tls_port, is_encrypted)
    mark = b""
    if message.is_redoubt:
        mark = MARK.pack(
            MARK_MAGIC,
            MARK_VERSION,
            message.mark_flags,
            message.sentinel_port,
            message.data_epoch,
            message.voters_version,
            message.known_nodes,
            message.roster_number,
        )
    header = (HEADER if ranges is None else LIGHT_HEADER).pack(
        SIGNATURE if ranges is None else LIGHT_SIGNATURE,
        (HEADER_BYTES if ranges is None else LIGHT_HEADER_BYTES) + len(body),
        PROTOCOL_VERSION,
        port,
        message.kind,
        _count(message),
        message.current_epoch,
        message.config_epoch,
        max(message.offset, 0),
        message.sender.encode(),
        mask_to_bitmap(message.slots) if ranges is None else ranges,
        message.master_id.encode(),
        message.ip.encode(),
        extension_count,
        mark,
        other_port,
        message.bus_port,
        message.flags,
        0 if message.state_is_ok else 1,
        bytes((message.mflags, 0, 0)),
    )
    return header + body


def in_order(port: int, other_port: int, is_encrypted: bool) -> tuple[int, int]:
    """Convert between (plain, TLS) and wire order. On a TLS link, the TLS port comes first."""
    return (other_port, port) if is_encrypted else (port, other_port)


def _count(message: Message) -> int:
    """Return the header's count field, which is the number of gossip entries."""
    return len(message.gossip)


def _encode_body(message: Message, is_encrypted: bool) -> bytes:
    kind = message.kind
    if kind in (PING, PONG, MEET):
        return b"".join([_encode_gossip(entry, is_encrypted) for entry in message.gossip])
    if kind == FAIL:
        return message.about.encode()
    if kind == UPDATE:
        return UPDATE_BODY.pack(
            message.about_epoch, message.about.encode(), mask_to_bitmap(message.about_slots)
        )
    if kind in (PUBLISH, PUBLISH_SHARD):
        lengths = PUBLISH_BODY.pack(len(message.channel), len(message.payload))
        return lengths + message.channel + message.payload
    if kind == MODULE and message.payload:
        return MODULE_BODY.pack(SITE_MODULE, len(message.payload), 0) + message.payload
    return b""


def _encode_gossip(entry: GossipEntry, is_encrypted: bool) -> bytes:
    port, other_port = in_order(entry.port, entry.tls_port, is_encrypted)
    return GOSSIP.pack(
        entry.node_id.encode(),
        entry.ping_sent_s & 0xFFFFFFFF,
        entry.pong_received_ms // 1000 & 0xFFFFFFFF,
        entry.ip.encode(),
        port,
        entry.bus_port,
        entry.flags,
        other_port,
        entry.pong_received_ms % 1000,
    )


def _encode_extensions(message: Message) -> tuple[bytes, int]:
    """Encode the extensions that are set, each padded to a multiple of eight bytes."""
    parts: list[bytes] = []
    if message.hostname:
        parts.append(_extension(EXT_HOSTNAME, message.hostname.encode() + b"\0"))
    if message.human_name:
        parts.append(_extension(EXT_HUMAN_NAME, message.human_name.encode() + b"\0"))
    for node_id, seconds in message.forgotten:
        parts.append(_extension(EXT_FORGOTTEN, FORGOTTEN_BODY.pack(node_id.encode(), seconds)))
    if message.shard_id:
        parts.append(_extension(EXT_SHARD_ID, message.shard_id.encode()))
    return b"".join(parts), len(parts)


def _extension(kind: int, data: bytes) -> bytes:
    padded = data + bytes(-len(data) % 8)
    return EXTENSION.pack(EXTENSION_BYTES + len(padded), kind, 0) + padded


def decode(packet: bytes, is_encrypted: bool = False) -> Message | None:
    """Decode one complete packet. Return None for an unknown type or protocol version.

    On a TLS link (`is_encrypted`), the TLS port comes first. Raise BadPacket if a length is inconsistent or a
    field has invalid characters.
    """
    is_light = packet.startswith(LIGHT_SIGNATURE)
    header_bytes = LIGHT_HEADER_BYTES if is_light else HEADER_BYTES
    if len(packet) < header_bytes:
        raise BadPacket(f"expected a packet of at least {header_bytes} bytes, found {len(packet)}")
    fields = (LIGHT_HEADER if is_light else HEADER).unpack_from(packet)
    if not (is_light or fields[0] == SIGNATURE) or fields[1] != len(packet):
        raise BadPacket("the signature or the length is wrong")
    kind: int = fields[4]
    if fields[2] != PROTOCOL_VERSION or kind >= KINDS:
        return None
    message = Message(kind, node_id_of(fields[9]))
    message.port, message.tls_port = in_order(fields[3], fields[15], is_encrypted)
    message.current_epoch = fields[6]
    message.config_epoch = fields[7]
    message.offset = fields[8] & 0x7FFFFFFFFFFFFFFF
    message.slots = _slots_of(fields[10]) if is_light else bitmap_to_mask(fields[10])
    if fields[11] != NO_NODE_ID:
        message.master_id = node_id_of(fields[11])
    message.ip = _address_of(fields[12])
    message.bus_port = fields[16]
    message.flags = fields[17]
    message.state_is_ok = fields[18] == 0
    message.mflags = fields[19][0]
    mark = MARK.unpack(fields[14])
    magic, version, mark_flags, sentinel_port, data_epoch, voters_version, known, roster = mark
    if magic == MARK_MAGIC and version >= 1:
        message.is_redoubt = True
        message.mark_flags = mark_flags
        message.data_epoch = data_epoch
        message.sentinel_port = sentinel_port
        message.voters_version = voters_version
        message.known_nodes = known
        message.roster_number = roster
    _decode_body(message, packet, header_bytes, fields[5], fields[13], is_encrypted)
    return message


def _decode_body(
    message: Message, packet: bytes, body: int, entries: int, extensions: int, is_encrypted: bool
) -> None:
    kind = message.kind
    size = len(packet) - body
    if kind in (PING, PONG, MEET):
        end = body + entries * GOSSIP_BYTES
        if end > len(packet):
            raise BadPacket(f"{entries} gossip entries do not fit into {size} bytes")
        for start in range(body, end, GOSSIP_BYTES):
            message.gossip.append(_decode_gossip(packet, start, is_encrypted))
        if not message.mflags & EXTENSIONS:
            extensions = 0
        _decode_extensions(message, packet, end, extensions)
    elif kind == FAIL:
        _expect(size, NODE_ID_LENGTH)
        message.about = node_id_of(packet[body:])
    elif kind == UPDATE:
        _expect(size, UPDATE_BODY.size)
        epoch, name, bitmap = UPDATE_BODY.unpack_from(packet, body)
        message.about = node_id_of(name)
        message.about_epoch = epoch
        message.about_slots = bitmap_to_mask(bitmap)
    elif kind in (PUBLISH, PUBLISH_SHARD):
        if size < PUBLISH_BODY.size:
            raise BadPacket(f"expected a PUBLISH body of at least {PUBLISH_BODY.size} bytes, found {size}")
        channel_length, payload_length = PUBLISH_BODY.unpack_from(packet, body)
        _expect(size, PUBLISH_BODY.size + channel_length + payload_length)
        start = body + PUBLISH_BODY.size
        message.channel = packet[start : start + channel_length]
        message.payload = packet[start + channel_length :]
    elif kind != MODULE:
        _expect(size, 0)
    elif packet.startswith(SITE_MODULE, body):
        message.payload = packet[body + MODULE_BODY.size :]


def _expect(size: int, expected: int) -> None:
    if size != expected:
        raise BadPacket(f"expected a body of {expected} bytes, found {size}")


def _decode_gossip(packet: bytes, start: int, is_encrypted: bool) -> GossipEntry:
    name, ping_sent_s, pong_s, ip, port, bus_port, flags, other_port, pong_ms = GOSSIP.unpack_from(
        packet, start
    )
    port, tls_port = in_order(port, other_port, is_encrypted)
    entry = GossipEntry(
        node_id_of(name), ping_sent_s, pong_s * 1000 + pong_ms, _address_of(ip), port, bus_port, flags
    )
    entry.tls_port = tls_port
    return entry


def _decode_extensions(message: Message, packet: bytes, position: int, extensions: int) -> None:
    """Decode the extensions and skip unknown types. Raise BadPacket on trailing bytes."""
    for _ in range(extensions):
        if position + EXTENSION_BYTES > len(packet):
            raise BadPacket("a ping extension lies beyond the packet")
        length, kind, _ = EXTENSION.unpack_from(packet, position)
        if length < EXTENSION_BYTES or length % 8 or position + length > len(packet):
            raise BadPacket(f"a ping extension claims {length} bytes")
        data = packet[position + EXTENSION_BYTES : position + length]
        position += length
        if kind == EXT_HOSTNAME:
            message.hostname = _name_of(data)
        elif kind == EXT_HUMAN_NAME:
            message.human_name = _name_of(data)
        elif kind == EXT_FORGOTTEN and len(data) == FORGOTTEN_BODY.size:
            name, seconds = FORGOTTEN_BODY.unpack(data)
            message.forgotten.append((node_id_of(name), seconds))
        elif kind == EXT_SHARD_ID and len(data) == NODE_ID_LENGTH:
            message.shard_id = node_id_of(data)
    if position != len(packet):
        raise BadPacket(f"{len(packet) - position} bytes follow the last part of the packet")


@lru_cache(MASKS_KEPT)
def _slots_of(field: bytes) -> int:
    ranges = [(first, first + length - 1) for first, length in LIGHT_RANGE.iter_unpack(field) if length]
    if any(last >= SLOTS for _, last in ranges):
        raise BadPacket(f"a range of slots ends beyond slot {SLOTS - 1}")
    return mask_of_ranges(ranges)


@lru_cache(FIELDS_KEPT)
def node_id_of(field: bytes) -> str:
    """Decode a node or shard ID of 40 lower-case hexadecimal digits."""
    if not _HEX.issuperset(field):
        raise BadPacket("a node ID contains non-hexadecimal characters")
    return field.decode("ascii")


@lru_cache(FIELDS_KEPT)
def _address_of(field: bytes) -> str:
    address = field.partition(b"\0")[0]
    if not _ADDRESS.issuperset(address):
        raise BadPacket("an IP address contains invalid characters")
    return address.decode("ascii")


def _name_of(field: bytes) -> str:
    name = field.partition(b"\0")[0]
    if len(name) > NAME_LENGTH_MAX or not _NAME.issuperset(name):
        raise BadPacket("a hostname contains invalid characters")
    return name.decode("ascii")
