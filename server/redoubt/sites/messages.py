"""The values that sites store and exchange, and their JSON encoding.

A `Term` says which site is the primary. It belongs to a whole site, and is stored in nodes.conf. A `Record`
says under which term a shard's data was written. It is stored with the data, and travels in the replication
stream. Decoding ignores unknown fields, so that a later release can add fields.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, fields
from typing import Any, Final

from redoubt.cluster.slots import format_ranges, mask_of_ranges, parse_ranges, ranges_of


class BadMessage(Exception):
    """A value from another node cannot be decoded."""


@dataclass(frozen=True, slots=True)
class Term:
    """A period in which one site is the primary."""

    group: str
    """A random ID that the first primary chooses. Terms of different groups are not comparable."""
    epoch: int
    primary: str
    previous: str = ""
    """The site that hands over in a switchover. Empty after a forced promotion and in the first term."""
    is_active: bool = False
    """The primary has finished its promotion, and accepts writes."""

    @property
    def is_backed_out(self) -> bool:
        """Whether the old primary has abandoned the switchover of this epoch, and serves again."""
        return self.previous == self.primary

    def order(self) -> tuple[int, bool, bool, str, bool]:
        """Sort newer terms last. Within an epoch, the order is a switchover, its back-out, a forced term."""
        return (self.epoch, not self.previous, self.is_backed_out, self.primary, self.is_active)

    def is_same(self, other: Term | None) -> bool:
        """Return whether both are one term, whether or not it is active yet."""
        return other is not None and self.group == other.group and self.order()[:-1] == other.order()[:-1]


@dataclass(frozen=True, slots=True)
class Origin:
    """The point in a new primary's stream at which its data equaled the sealed data of the previous term."""

    seal: str
    replid: str
    offset: int
    database: int


@dataclass(frozen=True, slots=True)
class Copy:
    """How recent the data of one shard is at one site."""

    shard: int
    lineage: str
    epoch: int
    written_offset: int
    has_keys: bool


@dataclass(frozen=True, slots=True)
class Departure:
    """The last history of a primary shard that has moved all its keys to other shards."""

    lineage: str
    history: str


@dataclass(frozen=True, slots=True)
class EmptyStart:
    """The claim with which a lineage began without keys. It lacks the keys of every older claim."""

    slots: int
    rank: tuple[int, int]


@dataclass(frozen=True, slots=True)
class Record:
    """The history of one shard's data. A standby copies the primary site's record."""

    lineage: str
    """A random ID of the shard's data. A master that starts without data begins a new lineage."""
    shard: int
    term: Term
    """The term under which the data was written."""
    known: Term
    """The newest term that the writer knew."""
    slots: int = 0
    slots_epoch: int = 0
    """The writer's config epoch. Within a term, the claim with the higher epoch is newer."""
    recipients: tuple[tuple[int, int], ...] = ()
    """The number and the config epoch of each shard that took slots since the previous record."""
    seal: str = ""
    """A random ID, once the writer has ended `term` for the sake of `known`. No write follows."""
    origin: Origin | None = None
    inherited_ms: int = 0
    """The promoted standby had every write of the previous primary from before this time."""
    inherited: str = ""
    """The part of the previous primary's history with which `term` began."""
    departures: tuple[Departure, ...] = ()
    """Lets a standby drop a shard that was removed while the link was down."""
    awaited_site: str = ""
    """This shard restarted empty, and refuses writes because that site has its data."""
    is_backing_out: bool = False
    """No member may seal this data for `known`."""
    is_refusing: bool = False
    """Set by a standby, whose data has writes that the primary has lost."""
    is_added: bool = False
    """The lineage began without slots, in a scale-out. A shard that has lost its data begins with slots."""
    empty_start: EmptyStart | None = None
    refused_slots: int = 0
    """Set by a standby that refuses its source: the slots that both had when the refusal began."""

    def rank(self) -> tuple[int, int]:
        """Return a key that sorts newer claims to a slot last."""
        return (self.term.epoch, self.slots_epoch)


@dataclass(frozen=True, slots=True)
class Report:
    """What a master tells the other nodes of its site."""

    site: str
    shard: int
    term: Term | None = None
    slots: int = 0
    rank: tuple[int, int] = (0, 0)
    """`slots` and `rank` are those of the newest record that the shard's replicas have too."""
    ready_for: str = ""
    """The standby site to which this shard could hand over now."""
    is_drained: bool = False
    """This shard has all data that it will get before `term` becomes active."""
    copy: Copy | None = None
    departure: Departure | None = None
    empty_start: EmptyStart | None = None
    departures: tuple[Departure, ...] = ()
    """The recorded departures, for new shards. Only the owner of slot 0 reports them."""
    refused_slots: int = 0
    """As in the shard's record. No other shard may take these slots."""


@dataclass(frozen=True, slots=True)
class Hello:
    """The first request on a link between sites."""

    site: str
    to: str
    term: Term | None = None
    shard: int = -1
    """The shard that the sender wants to replicate, or -1 if it only asks for the term."""
    compresses: bool = False
    is_trial: bool = False
    """The sender only checks that it could replicate the shard after a switchover."""


@dataclass(frozen=True, slots=True)
class Answer:
    """The reply to a `Hello`. The requested master sends its record, and another node a redirect."""

    term: Term | None = None
    record: Record | None = None
    used_bytes: int = 0
    host: str = ""
    port: int = 0
    replid: str = ""
    offset: int = 0
    inherited_offset: int = 0
    """The master's stream has `replid` after this offset. It has no later byte of any earlier stream."""
    history: str = ""
    copies: tuple[Copy, ...] = ()
    departures: tuple[Departure, ...] = ()


@dataclass(frozen=True, slots=True)
class Obstacle:
    """Why a switchover would not succeed. The operator decides by the code."""

    code: str
    message: str


@dataclass(frozen=True, slots=True)
class Progress:
    """What a standby master adds to each acknowledgement."""

    wanted_primary: str
    lag_ms: int
    obstacle: Obstacle | None = None
    prepared_epoch: int = -1
    """The term that this shard and its replicas could begin now, or 0. An older release sends none."""


@dataclass(frozen=True, slots=True)
class Membership:
    """What a node stores in nodes.conf."""

    site: str
    term: Term


_NESTED: Final[dict[str, type]] = {
    one.__name__: one for one in (Term, Origin, Record, Copy, Departure, EmptyStart, Obstacle)
}
_SLOT_FIELDS: Final = ("slots", "refused_slots")
_PLAIN: Final[dict[str, type]] = {"str": str, "int": int, "bool": bool}


def encode[Message: (Term, Origin, Record, Report, Hello, Answer, Progress, Membership)](
    message: Message,
) -> bytes:
    """Encode a message. Slots are written as ranges."""
    return json.dumps(asdict(message, dict_factory=_with_ranges), separators=(",", ":")).encode()


def decode[Message: (Term, Origin, Record, Report, Hello, Answer, Progress, Membership)](
    kind: type[Message], data: bytes
) -> Message:
    """Decode a message. Raise BadMessage if a field is missing or has the wrong type."""
    try:
        found: Message = _build(kind, json.loads(data))
    except (ValueError, TypeError, AttributeError, RecursionError) as error:
        raise BadMessage(f"invalid {kind.__name__.lower()}: {error}") from error
    return found


def _with_ranges(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    return {name: format_ranges(ranges_of(value)) if name in _SLOT_FIELDS else value for name, value in pairs}


def _build(kind: Any, values: dict[str, Any]) -> Any:
    known = [one for one in fields(kind) if values.get(one.name) is not None]
    return kind(**{one.name: _field(one.name, str(one.type), values[one.name]) for one in known})


def _field(name: str, annotation: str, value: Any) -> Any:
    kind = annotation.removesuffix(" | None")
    if name in _SLOT_FIELDS:
        return mask_of_ranges(parse_ranges(value)) if value else 0
    if name == "rank":
        return _pair(value)
    if name == "recipients":
        return tuple(map(_pair, value))
    if (item := kind.removeprefix("tuple[").removesuffix(", ...]")) != kind:
        return tuple(_build(_NESTED[item], one) for one in value)
    if kind in _NESTED:
        return _build(_NESTED[kind], value)
    if type(value) is not _PLAIN[kind]:
        raise TypeError(f"{name} is not of type {kind}")
    return value


def _pair(value: Any) -> tuple[int, int]:
    first, second = value
    return int(first), int(second)
