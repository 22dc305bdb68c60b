"""The oracle: what the dataset must contain now, and what it contained after each write.

The model is plain Python and shares no code with the server. Every write is atomic and is recorded with its
resulting entries, the time at which it was sent and the time at which it was acknowledged. Expiry is not a
write: entries keep their absolute TTLs, and a comparison ignores whatever expired before the read ended.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, replace
from typing import Any

LIBRARIES = -1
"""Function libraries and search indexes are stored as keys of this pseudo database."""
DIFFERENCES_SHOWN = 6
VALUE_CHARACTERS_SHOWN = 240

Key = tuple[int, bytes]


class Violation(AssertionError):
    """The product broke a recovery guarantee."""


@dataclass(frozen=True, slots=True)
class Entry:
    """The value of one key. Values are never changed in place."""

    type: str
    value: Any
    expires_ms: int = 0
    field_expires_ms: tuple[tuple[bytes, int], ...] = ()
    """Absolute TTLs of the fields of a value that is a dict, sorted by field."""

    def without_fields(self, fields: Iterable[bytes]) -> Entry | None:
        """Return the entry without these fields, or None if no field remains."""
        gone = set(fields)
        if not gone:
            return self
        value = {field: item for field, item in self.value.items() if field not in gone}
        ttls = tuple(pair for pair in self.field_expires_ms if pair[0] not in gone)
        return replace(self, value=value, field_expires_ms=ttls) if value else None

    def at(self, now_ms: int) -> Entry | None:
        """Return the part of the entry that has not expired at this time."""
        if 0 < self.expires_ms <= now_ms:
            return None
        return self.without_fields(field for field, ttl_ms in self.field_expires_ms if ttl_ms <= now_ms)


Dataset = dict[Key, Entry]


@dataclass(frozen=True, slots=True)
class Write:
    """One acknowledged command, transaction or script. None stands for a deleted key."""

    sent_ms: int
    acknowledged_ms: int
    changes: dict[Key, Entry | None]


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The data that servers returned, and the time at which the read ended."""

    data: Dataset
    read_ms: int


class Model:
    """The current dataset and all writes that led to it."""

    def __init__(self) -> None:
        self.data: Dataset = {}
        self.writes: list[Write] = []

    def record(self, write: Write) -> None:
        self.writes.append(write)
        _apply(self.data, write.changes)

    def check_prefix(
        self, found: Snapshot, first_ms: int, last_ms: int, shard_of: Callable[[Key], Hashable], what: str
    ) -> None:
        """Require each shard to equal the model after some prefix of the writes.

        The prefix must include every write acknowledged before `first_ms` and none sent after `last_ms`.
        """
        state: Dataset = {}
        optional: list[Write] = []
        for write in self.writes:
            if write.acknowledged_ms < first_ms:
                _apply(state, write.changes)
            elif write.sent_ms <= last_ms:
                optional.append(write)
        wrong: dict[Hashable, dict[Key, str]] = {}
        for key, text in differences(state, found).items():
            wrong.setdefault(shard_of(key), {})[key] = text
        # For each shard that has not matched yet, the differences of its closest prefix.
        closest = {shard: dict(texts) for shard, texts in wrong.items()}
        for write in optional:
            for key, entry in write.changes.items():
                if (shard := shard_of(key)) in closest:
                    wrong[shard].pop(key, None)
                    if text := _difference(key, entry, found):
                        wrong[shard][key] = text
            for shard in list(closest):
                if not wrong[shard]:
                    del closest[shard]
                elif len(wrong[shard]) < len(closest[shard]):
                    closest[shard] = dict(wrong[shard])
        remaining = {key: text for texts in closest.values() for key, text in texts.items()}
        _require_none(remaining, f"{what} matches none of {len(optional) + 1} allowed prefixes. The closest")


def check_equal(expected: Dataset, found: Snapshot, what: str) -> None:
    """Require the same keys, types, values and TTLs."""
    _require_none(differences(expected, found), what)


def differences(expected: Dataset, found: Snapshot) -> dict[Key, str]:
    """Describe each key that differs."""
    keys = sorted(expected.keys() | found.data.keys())
    return {key: text for key in keys if (text := _difference(key, expected.get(key), found))}


def _difference(key: Key, expected: Entry | None, found: Snapshot) -> str:
    actual = found.data.get(key)
    wanted = expected and expected.at(found.read_ms)
    actual = actual and actual.at(found.read_ms)
    if wanted == actual:
        return ""
    if actual is None:
        return f"missing, expected {_short(wanted)}"
    if wanted is None:
        return f"unexpected, found {_short(actual)}"
    parts = {"type": "type", "value": "value", "expires_ms": "TTL", "field_expires_ms": "field TTLs"}
    part = next(part for part in parts if getattr(wanted, part) != getattr(actual, part))
    one, other = _unequal_parts(getattr(wanted, part), getattr(actual, part))
    return f"wrong {parts[part]}, expected {_short(one)}, found {_short(other)}"


def _unequal_parts(one: Any, other: Any) -> tuple[Any, Any]:
    """Leave out the items that two dicts have in common, so that a message shows the difference."""
    if not (isinstance(one, dict) and isinstance(other, dict)):
        return one, other
    names = [name for name in {**one, **other} if one.get(name) != other.get(name)]
    pairs = {name: _unequal_parts(one.get(name), other.get(name)) for name in names}
    return {name: pair[0] for name, pair in pairs.items()}, {name: pair[1] for name, pair in pairs.items()}


def _short(value: object) -> str:
    text = repr(value)
    return text if len(text) <= VALUE_CHARACTERS_SHOWN else text[:VALUE_CHARACTERS_SHOWN] + "..."


def _require_none(wrong: dict[Key, str], what: str) -> None:
    if wrong:
        lines = [f"  database {database}, key {name!r}: {text}" for (database, name), text in wrong.items()]
        raise Violation("\n".join([f"{what} differs in {len(wrong)} keys:", *lines[:DIFFERENCES_SHOWN]]))


def _apply(data: Dataset, changes: dict[Key, Entry | None]) -> None:
    for key, entry in changes.items():
        if entry is None:
            data.pop(key, None)
        else:
            data[key] = entry
