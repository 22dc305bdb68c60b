"""The keys and values of one hash table bucket.

This Python twin is a dict. The compiled server uses `entries.pyx`, which packs keys, short values, expiry
times and access stamps into one buffer. That takes a third of the memory and keeps the data of a lookup
together. `entries.pyi` declares the types of both versions, because mypyc would otherwise compile dict
operations for the packed class.

`Entries` holds the values. `Numbers` holds the expiry times or access stamps of some keys. A keyspace uses
the functions of this module, which handle a value and its numbers together. `put` and `discard` describe the
value that they remove, so that the caller can account for it without creating an object:

- None if the key did not exist.
- Twice the value's size in bytes, plus 1 if the key had an expiry time.
- The pair of the value and that 0 or 1, for an object that the caller must measure and free.

Short strings, integers and inline collections (`redoubt.data.types.inline`) are returned as equal objects.
Other values keep their identity. A value is never None.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable
from itertools import islice
from operator import itemgetter
from typing import Any, Final, cast

from redoubt.data.native.buckets.miniatures import Miniatures
from redoubt.data.native.buckets.policy import Policy
from redoubt.data.native.buckets.ranks import (
    COUNTER_INITIAL,
    RANK_FREQUENCY,
    RANK_RANDOM,
    RANK_RECENCY,
    RANK_TTL,
    READS,
    TOUCHES,
    WRITES,
)
from redoubt.data.native.memory.object_sizes import INTEGER_BYTES, size_of_length
from redoubt.data.native.text.glob_match import Matcher

# Whether keys and short values are embedded in the bucket. IS_PACKED and SHORT_MAX are not Final, because
# mypyc would inline the twin's values into the compiled modules.
IS_PACKED = False
# The length of the longest embedded string. The twin embeds none.
SHORT_MAX = -1
# The length of the longest inline content. See `redoubt.data.types.inline`.
INLINE_MAX = -1
# The kinds of `Numbers`.
EXPIRIES: Final = 0
STAMPS: Final = 1
# The result of `fetch` and `probe` for an expired key.
EXPIRED: Final = object()
# `put` and `discard` free a string of up to this length themselves.
MEASURED_MAX: Final = 1 << 20
_INT64_LIMIT: Final = 1 << 63


def set_inline_codec(
    encode: Callable[[object], tuple[int, bytes] | None], decode: Callable[[int, bytes], object]
) -> None:
    """Register the functions that encode and decode inline collections. The twin keeps them as objects."""


class Entries[V](dict[bytes, V]):
    """A mapping of keys to values."""

    __slots__ = ("expiries", "stamps")

    def __init__(self) -> None:
        super().__init__()
        self.expiries: Numbers | None = None
        self.stamps: Numbers | None = None

    def increase(self, key: bytes, number: int) -> int | None:
        """Add to a 64-bit integer and return the sum. Return None on overflow or if the key has no
        integer.
        """
        old = self.get(key)
        if not isinstance(old, int) or not -_INT64_LIMIT <= old < _INT64_LIMIT:
            return None
        total = old + number
        if not -_INT64_LIMIT <= total < _INT64_LIMIT:
            return None
        self[key] = cast(V, total)
        return total

    def key_at(self, position: int) -> bytes:
        """Return the key at a position in iteration order."""
        return next(islice(self, position, None))

    def expect(self, count: int) -> None:
        """Announce that a load brings about `count` keys in total. The kernel then grows in larger steps."""

    def shallow_copy(self) -> Entries[V]:
        """Return a shallow copy, including the expiry times and access stamps."""
        result: Entries[V] = Entries()
        result.update(self)
        result._copy_numbers(self)
        return result

    def objects(self) -> list[V]:
        """Return the values that are separate objects. The twin omits long strings and big integers."""
        return [value for value in self.values() if not isinstance(value, (bytes, int, float))]

    def numbers(self, which: int) -> Numbers:
        """Return a mutable view of the expiry times (EXPIRIES) or the access stamps (STAMPS)."""
        if which == EXPIRIES:
            if self.expiries is None:
                self.expiries = Numbers()
            return self.expiries
        if self.stamps is None:
            self.stamps = Numbers()
        return self.stamps

    def number_count(self, which: int) -> int:
        """Return the number of keys that have an expiry time, or an access stamp."""
        return len((self.expiries if which == EXPIRIES else self.stamps) or ())

    def divide(self, half: Entries[V], mask: int, own: int) -> None:
        """Move the keys with `hash(key) & mask == own` into `half`. Both buckets keep their order."""
        kept: dict[bytes, V] = {}
        for key, value in self.items():
            if hash(key) & mask == own:
                half[key] = value
            else:
                kept[key] = value
        self.clear()
        self.update(kept)
        for which in (EXPIRIES, STAMPS):
            if self.number_count(which):
                numbers = self.numbers(which)
                pairs = list(numbers.items())
                numbers.clear()
                for key, number in pairs:
                    (half.numbers(which) if key in half else numbers)[key] = number

    def absorb(self, other: Entries[V]) -> None:
        """Move all entries of `other` into this bucket. The buckets must have no key in common."""
        self.update(other)
        self._copy_numbers(other)
        other.clear()
        other.expiries = other.stamps = None

    def _copy_numbers(self, other: Entries[V]) -> None:
        for which in (EXPIRIES, STAMPS):
            if other.number_count(which):
                self.numbers(which).update(other.numbers(which))

    def overhead_bytes(self) -> int:
        """Return the memory used in addition to the keys and values."""
        return self.__sizeof__()


class Numbers(dict[bytes, int]):
    """The expiry times or access stamps of some keys of a bucket. The iteration order is unspecified."""


class Access:
    """One kind of access to the keys of a database. It updates their stamps and informs the miniatures."""

    __slots__ = ("database", "effects", "miniatures", "policy", "size_of")

    def __init__(
        self,
        policy: Policy,
        miniatures: Miniatures | None,
        database: int,
        effects: int,
        size_of: Callable[[Any], int],
    ) -> None:
        """`effects` combines TOUCHES, READS and WRITES. `size_of` measures a value."""
        self.policy = policy
        self.miniatures = miniatures
        self.database = database & 0xFFFF
        self.effects = effects
        self.size_of = size_of

    def identity(self, key: bytes) -> int:
        return hash(key) & (1 << 64) - (1 << 16) | self.database

    def sampling(self, key: bytes) -> Miniatures | None:
        """Return the miniatures if they sample the key."""
        miniatures = self.miniatures
        return miniatures if miniatures is not None and miniatures.samples(self.identity(key)) else None

    def size(self, key: bytes, value: object) -> int:
        """Return the size of a key in the miniatures."""
        assert self.miniatures is not None
        size = len(key) + self.size_of(value)
        return size if size < self.miniatures.large_bytes else 0

    def touches(self) -> bool:
        return bool(self.effects & TOUCHES) and not self.policy.is_untouched

    def found[V](self, values: Entries[V], key: bytes, is_new: bool = False) -> None:
        policy, touches = self.policy, self.touches() and not is_new
        if (touches or is_new) and policy.rank in (RANK_RECENCY, RANK_FREQUENCY):
            stamps = values.numbers(STAMPS)
            stamps[key] = policy.stamp(0, COUNTER_INITIAL) if is_new else policy.touched(stamps.get(key, -1))
        miniatures = self.sampling(key)
        if miniatures is None:
            return
        identity = self.identity(key)
        if self.effects & WRITES or not miniatures.access(
            identity, True, bool(self.effects & READS), touches
        ):
            miniatures.write(identity, self.size(key, values[key]), expiry_of(values, key), touches)

    def missed(self, key: bytes) -> None:
        if self.effects & READS and (miniatures := self.sampling(key)) is not None:
            miniatures.access(self.identity(key), False, True, self.touches())
            miniatures.name_miss(key)


class VictimPool:
    """The best eviction candidates of all databases among the keys examined so far."""

    def __init__(self, policy: Policy, count_max: int) -> None:
        # The database of the key that `take` has returned.
        self.database = 0
        # Under LRU, a key that was used again after its creation counts as this much younger.
        self.reuse_bonus_ms = 0
        self._policy = policy
        self._count_max = count_max
        self._taken_score = 0
        # The score, the database and the key. A byte of the key's hash breaks ties.
        self._victims: list[tuple[int, int, bytes]] = []

    def __len__(self) -> int:
        return len(self._victims)

    def key_bytes(self) -> int:
        """Return the total length of the candidates' names."""
        return sum(len(key) for _, _, key in self._victims)

    def examine(self, buckets: list[Any], database: int, position: int, stride: int, count: int) -> int:
        """Rank the evictable keys of `count` buckets that are `stride` apart. Return their number."""
        victims, examined = self._victims, 0
        for step in range(count if buckets else 0):
            values = buckets[(position + step * stride) % len(buckets)].values
            evictable = values.expiries if self._policy.is_volatile else values
            for key in reversed(values) if evictable else ():
                if key in evictable:
                    examined += 1
                    score = self._score(values, key) << 8 | hash(key) >> 40 & 255
                    if len(victims) < self._count_max or score < victims[-1][0]:
                        self._insert((score, database, key))
        return examined

    def take(self) -> bytes | None:
        """Remove and return the best candidate, which the caller must `confirm`."""
        if not self._victims:
            return None
        self._taken_score, self.database, key = self._victims.pop(0)
        return key

    def confirm[V](self, values: Entries[V], key: bytes) -> int:
        """Return the idle time of the taken key in ms, or -1 if it is gone or has become a worse victim."""
        policy = self._policy
        if key not in values or (policy.is_volatile and not expiry_of(values, key)):
            return -1
        if policy.rank != RANK_RANDOM and self._score(values, key) > self._taken_score >> 8:
            return -1
        return policy.now_ms - policy.accessed_ms(stamp_of(values, key))

    def _score[V](self, values: Entries[V], key: bytes) -> int:
        policy, stamp = self._policy, stamp_of(values, key)
        if policy.rank == RANK_RECENCY:
            bonus_ms = self.reuse_bonus_ms * (policy.stored_counter(stamp) > COUNTER_INITIAL)
            return policy.accessed_ms(stamp) + bonus_ms if stamp >= 0 else 0
        if policy.rank == RANK_FREQUENCY:
            return policy.frequency_score(policy.stored_counter(stamp), policy.accessed_ms(stamp))
        return min(expiry_of(values, key), 1 << 54) if policy.rank == RANK_TTL else policy.draw()

    def _insert(self, victim: tuple[int, int, bytes]) -> None:
        victims, score_of = self._victims, itemgetter(0)
        at = bisect_right(victims, victim[0], key=score_of)
        if victim not in victims[bisect_left(victims, victim[0], key=score_of) : at]:
            victims.insert(at, victim)
            del victims[self._count_max :]


def bucket_in[V](buckets: list[V], key: bytes) -> V:
    """Return the key's bucket in the directory of a table that uses linear hashing."""
    return _bucket_of_hash(buckets, hash(key))


def _bucket_of_hash[V](buckets: list[V], hashed: int) -> V:
    mask = (1 << (len(buckets) - 1).bit_length()) - 1
    index = hashed & mask
    return buckets[index if index < len(buckets) else index & mask >> 1]


def fetch[V](values: Entries[V], key: bytes, now_ms: int, access: Access | None) -> object:
    """Return the value of a key, None or EXPIRED, and record the access."""
    value = values.get(key)
    if value is None or (values.expiries and (due_ms := values.expiries.get(key)) and now_ms > due_ms):
        if access is not None:
            access.missed(key)
        return None if value is None else EXPIRED
    if access is not None:
        access.found(values, key)
    return value


def probe[V](values: Entries[V], key: bytes, now_ms: int, access: Access | None) -> object:
    """Like `fetch`, but return True instead of the value."""
    found = fetch(values, key, now_ms, access)
    return found if found is None or found is EXPIRED else True


def put_new(buckets: list[Any], words: list[Any], has_values: bool, dues: list[int]) -> int:
    """Add keys to the buckets of a table, up to the first key that exists. Return the number of added keys.

    With `has_values`, a value follows each key. Otherwise the values are empty. `dues` has the expiry times
    of the first keys.
    """
    keys = words[: len(words) - 1 : 2] if has_values else words
    for at, key in enumerate(keys):
        values = bucket_in(buckets, key).values
        if key in values:
            return at
        put(values, key, words[2 * at + 1] if has_values else b"", dues[at] if at < len(dues) else 0, None)
    return len(keys)


def put[V](values: Entries[V], key: bytes, value: V, due_ms: int | None, access: Access | None) -> Any:
    """Store a value and describe the old value. `due_ms` is as in `set_expiry`, or None for no change."""
    old = _describe(values, key)
    values[key] = value
    if due_ms is not None:
        set_expiry(values, key, due_ms)
    if access is not None:
        access.found(values, key, old is None)
        if (miniatures := access.sampling(key)) is not None:
            miniatures.replaced(access.identity(key))
    return old


def discard[V](values: Entries[V], key: bytes, access: Access | None = None) -> Any:
    """Remove a key with its numbers, and describe its value. With `access`, the miniatures remove it too."""
    if access is not None and (miniatures := access.sampling(key)) is not None:
        miniatures.delete(access.identity(key))
    old = _describe(values, key)
    if old is not None:
        del values[key]
        if values.expiries:
            values.expiries.pop(key, 0)
        if values.stamps:
            values.stamps.pop(key, 0)
    return old


def _describe[V](values: Entries[V], key: bytes) -> Any:
    value = values.get(key)
    if value is None:
        return None
    has_expiry = 1 if values.expiries and key in values.expiries else 0
    if isinstance(value, bytes) and len(value) <= MEASURED_MAX:
        return size_of_length(len(value)) << 1 | has_expiry
    if isinstance(value, int):
        return INTEGER_BYTES << 1 | has_expiry
    return value, has_expiry


def fingerprint_of(key: bytes) -> bytes:
    """Return the bits of a key's hash that select its bucket, followed by its tag in the kernel."""
    hashed = hash(key)
    return (hashed & 0xFFFFFFFF).to_bytes(4, "little") + bytes([hashed >> 40 & 255])


def expiring_keys(buckets: list[Any], fingerprint: bytes, due_ms: int) -> list[bytes]:
    """Return the keys of a table that have this fingerprint and this expiry time."""
    values = _bucket_of_hash(buckets, int.from_bytes(fingerprint[:4], "little")).values
    return [key for key in values if expiry_of(values, key) == due_ms and fingerprint_of(key) == fingerprint]


def expiry_of[V](values: Entries[V], key: bytes) -> int:
    """Return the expiry time of a key, or 0."""
    return values.expiries.get(key, 0) if values.expiries else 0


def set_expiry[V](values: Entries[V], key: bytes, due_ms: int) -> int:
    """Set the expiry time of an existing key, or remove it with 0. Return the change of the number of keys
    that have an expiry time. A key that had none moves to the end.
    """
    if key not in values:
        raise KeyError(key)
    if not due_ms:
        return -1 if values.expiries and values.expiries.pop(key, None) is not None else 0
    expiries = values.numbers(EXPIRIES)
    is_new = key not in expiries
    if is_new:
        values[key] = values.pop(key)  # The dicts then share one key object.
        if values.stamps and key in values.stamps:
            values.stamps[key] = values.stamps.pop(key)
    expiries[key] = due_ms
    return int(is_new)


def stamp_of[V](values: Entries[V], key: bytes) -> int:
    """Return the access stamp of a key, or -1."""
    return values.stamps.get(key, -1) if values.stamps else -1


def adopt_keys[V](values: Entries[V], access: Access) -> int:
    """Add the sampled keys to miniatures that have just started. Return the number of sampled keys."""
    policy, sampled = access.policy, 0
    for key, value in values.items():
        if (miniatures := access.sampling(key)) is not None:
            sampled += 1
            size, stamp = access.size(key, value), stamp_of(values, key)
            use = policy.accessed_ms(stamp), policy.stored_counter(stamp)
            miniatures.adopt(access.identity(key), size, expiry_of(values, key), *use)
    return sampled


def entry_sizes[V](values: Entries[V], size_of: Callable[[Any], int]) -> list[int]:
    """Return the length of each key plus the size of its value, in the order of `key_at`."""
    return [len(key) + size_of(value) for key, value in values.items()]


def used_since[V](values: Entries[V], policy: Policy, since_ms: int) -> list[tuple[bytes, int, int]]:
    """Return each key that was used since a time, with its idle time in ms and its stored LFU counter."""
    return [
        (key, policy.now_ms - accessed_ms, policy.stored_counter(stamp))
        for key in values
        if (stamp := stamp_of(values, key)) >= 0 and (accessed_ms := policy.accessed_ms(stamp)) >= since_ms
    ]


def scan_entries[V](
    values: Entries[V], first: int, count: int, matcher: Matcher | None, keys: list[bytes]
) -> tuple[int, int]:
    """Examine `count` keys in SCAN order from position `first`, and append the matching keys to `keys`.

    A key's position is the low 32 bits of its hash in reverse order. A step never ends between two keys with
    the same position. Return the next position, or 0 after the last key, and the number of examined keys.
    """
    ranked = sorted([(int(f"{hash(key) & 0xFFFFFFFF:032b}"[::-1], 2), key) for key in values])
    ranked = [pair for pair in ranked if pair[0] >= first]
    if not ranked:
        return 0, 0
    last = ranked[min(max(count, 1), len(ranked)) - 1][0]
    examined = [key for position, key in ranked if position <= last]
    keys += examined if matcher is None else matcher.select(examined)
    return 0 if len(examined) == len(ranked) else last + 1, len(examined)


def append_keys[V](values: Entries[V], matcher: Matcher | None, keys: list[bytes]) -> None:
    """Append the matching keys to `keys`, in iteration order."""
    keys += values if matcher is None else matcher.select(list(values))


def move_entries[V](values: Entries[V]) -> list[object]:
    """Move the bucket's blocks out of closed slabs. Return the values that may own more blocks."""
    return list(values.objects())
