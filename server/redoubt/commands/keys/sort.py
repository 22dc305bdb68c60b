"""SORT and SORT_RO: sort the elements of a list, set or sorted set.

Elements sort as numbers, or as strings with ALPHA. BY takes the weights from other keys, and GET returns
values of other keys. In a pattern, the first `*` stands for the element and a trailing `->field` selects a
hash field. A BY pattern without `*` disables sorting, and `GET #` returns the element itself.

STORE propagates the resulting list, because two servers may order equal weights and set members differently.
A large result would exist several times on its way to a replica. Without BY and GET, the order is the same
on every server, so STORE then propagates the command.

Reference: SORT in Redis 7.2.
"""

from __future__ import annotations

from math import isinf, isnan, nan
from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.access.check import may_read_every_key
from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_LIST
from redoubt.command_table.declare import (
    ACCESS,
    DENYOOM,
    GENERIC,
    OW,
    READONLY,
    RO,
    TABLE,
    UPDATE,
    WRITE,
    KeySpec,
    command,
)
from redoubt.command_table.gates import GATE_ACL
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments, is_zero, loose_number
from redoubt.commands.lookup import WRONG_TYPE, read
from redoubt.commands.reply_size import (
    ELEMENT_BYTES,
    REPLY_BYTES_UNCHECKED,
    CheckedReply,
    check_reply_size,
    require_reply,
)
from redoubt.data.encodings.integers import parse_integer
from redoubt.data.key_slot import key_slot, pattern_slot
from redoubt.data.types.element_table import ELEMENTS_AT_ONCE
from redoubt.data.types.hash import Hash
from redoubt.data.types.list import TextList
from redoubt.data.types.scored_result import ScoredResult
from redoubt.data.types.set import MemberSet
from redoubt.data.types.sorted_set import SortedSet
from redoubt.data.types.value import Structure, text_bytes
from redoubt.hooks.memory import UNCHECKED_BYTES
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

_MAY_CROSS_SLOTS: Final = (
    b"ERR %s option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots."
)
_NOT_NUMBERS: Final = b"ERR One or more scores can't be converted into double"
_CATEGORIES: Final = ("set", "sortedset", "list", "dangerous")
_ELEMENTS: Final = KeySpec(RO | ACCESS, index=1)
_PATTERNS: Final = KeySpec(RO | ACCESS, is_unknown=True)
_TARGET: Final = KeySpec(OW | UPDATE, is_unknown=True)
# The number of arguments of each option other than STORE.
_OPTION_ARGUMENTS: Final = {b"LIMIT": 2, b"GET": 1, b"BY": 1}
# With BY and ALPHA, an entry is the escaped weight, this separator, the element's position and the element.
# Entries then compare like their weights, and equal weights keep their order.
_END_OF_WEIGHT: Final = b"\0\0"
_ESCAPED_ZERO: Final = b"\0\1"
_POSITION_BYTES: Final = 5
# One portion as objects, as entries and in the result.
_PORTION_WORK_BYTES: Final = 8 * UNCHECKED_BYTES


def sort_keys(argv: list[bytes]) -> list[bytes] | None:
    """List the keys that are known in advance: the source and the last STORE destination."""
    found = argv[1:2]
    at = 2
    while at < len(argv):
        word = argv[at].upper()
        if word == b"STORE" and at + 1 < len(argv):
            found = [argv[1], argv[at + 1]]
            at += 1
        at += 1 + _OPTION_ARGUMENTS.get(word, 0)
    return found


class Pattern:
    """A parsed BY or GET pattern."""

    def __init__(self, word: bytes) -> None:
        self.is_element = word == b"#"
        star = word.find(b"*")
        self.names_keys = star >= 0
        self.prefix = word[: max(star, 0)]
        self.suffix = word[star + 1 :]
        self.field = b""
        arrow = self.suffix.find(b"->")
        if arrow >= 0 and arrow + 2 < len(self.suffix):
            self.field = self.suffix[arrow + 2 :]
            self.suffix = self.suffix[:arrow]

    def value_for(self, ctx: Session, element: bytes) -> bytes | None:
        """Look up the pattern for an element. Return None if the key or field is missing."""
        if self.is_element:
            return element
        if not self.names_keys:
            return None
        value = read(ctx, self.prefix + element + self.suffix if self.suffix else self.prefix + element)
        if self.field:
            return value.get(self.field, ctx.now_ms) if isinstance(value, Hash) else None
        return None if value is None or isinstance(value, Structure) else text_bytes(value)


class SortOptions:
    """The options of one SORT call."""

    def __init__(self) -> None:
        self.is_descending = False
        self.is_alphabetic = False
        self.offset = 0
        self.limit = -1
        self.by: Pattern | None = None
        # A BY pattern without `*` disables sorting, even if another BY follows.
        self.is_unsorted = False
        self.gets: list[Pattern] = []
        self.target: bytes | None = None

    def parse(self, ctx: Session, argv: list[bytes], may_store: bool) -> None:
        arguments = Arguments(argv, 2)
        while arguments.has_more():
            if arguments.skip(b"ASC"):
                self.is_descending = False
            elif arguments.skip(b"DESC"):
                self.is_descending = True
            elif arguments.skip(b"ALPHA"):
                self.is_alphabetic = True
            elif arguments.left() > 2 and arguments.skip(b"LIMIT"):
                self.offset, self.limit = arguments.integer(), arguments.integer()
            elif may_store and arguments.skip_with_value(b"STORE"):
                self.target = arguments.word()
            elif arguments.skip_with_value(b"BY"):
                self.by = Pattern(arguments.word())
                if self.by.names_keys:
                    _check_pattern_access(ctx, argv, b"BY", argv[arguments.at - 1])
                else:
                    self.is_unsorted = True
            elif arguments.skip_with_value(b"GET"):
                _check_pattern_access(ctx, argv, b"GET", argv[arguments.at])
                self.gets.append(Pattern(arguments.word()))
            else:
                raise arguments.syntax_error()


@mypyc_attr(acyclic=True)
class Sorting:
    """The elements of one SORT call, sorted and limited. Only one portion exists as objects at a time."""

    def __init__(self, ctx: Session, key: bytes, options: SortOptions) -> None:
        found = read(ctx, key)
        if found is not None and not isinstance(found, (TextList, MemberSet, SortedSet)):
            raise CommandError(WRONG_TYPE)
        self._options = options
        self._total = 0 if found is None else found.count()
        self._step = 1 if found is None else _portion_length(found)
        # The positions in the requested order that `take` has yet to return.
        self._first = min(max(options.offset, 0), self._total)
        self._past = self._total if options.limit < 0 else min(self._first + options.limit, self._total)
        self._has_text_weights = options.by is not None and options.is_alphabetic and not options.is_unsorted
        self._has_invalid_weight = False
        self._entries = ScoredResult(is_set=False)
        # A list or a sorted set that is read in its own order.
        self._unsorted: Structure | None = None
        # A single portion without weights needs no entries.
        self._texts: list[bytes] | None = None
        if options.is_unsorted and not isinstance(found, MemberSet):
            self._unsorted = found
        elif found is not None and options.is_alphabetic and options.by is None and self.is_short():
            texts = found.members() if isinstance(found, MemberSet) else _elements(found, 0, self._total)
            texts.sort()
            self._texts = texts[::-1] if options.is_descending else texts
        elif found is not None:
            self._sort(ctx, found)

    def is_short(self) -> bool:
        """Return whether one portion holds all elements."""
        return self._total <= self._step

    def require_portion(self, ctx: Session) -> None:
        """Reclaim the memory of earlier portions if necessary. The allocator's guard counts it as used."""
        if not self.is_short():
            require_reply(ctx, _PORTION_WORK_BYTES)

    def take(self) -> list[bytes]:
        """Return the next elements, or an empty list at the end."""
        first, past = self._first, min(self._first + self._step, self._past)
        if first == past:
            return []
        self._first = past
        if self._texts is not None:
            return self._texts[first:past]
        if self._unsorted is not None:
            if self._options.is_descending:
                return _elements(self._unsorted, self._total - past, self._total - first)[::-1]
            return _elements(self._unsorted, first, past)
        entries = self._entries.take(not self._options.is_descending, past - first)
        if self._has_text_weights:
            skipped = len(_END_OF_WEIGHT) + _POSITION_BYTES
            return [entry[entry.index(_END_OF_WEIGHT) + skipped :] for entry, _ in entries]
        return [element for element, _ in entries]

    def _sort(self, ctx: Session, found: Structure) -> None:
        is_descending = self._options.is_descending
        cursor = done = 0
        while done < self._total:
            if isinstance(found, MemberSet):
                cursor, elements = found.portion(cursor, self._step)
            else:
                elements = _elements(found, done, min(done + self._step, self._total))
            self._entries.extend(
                [self._entry(ctx, element, done + at) for at, element in enumerate(elements)]
            )
            if self._entries.count > self._past + self._step:
                self._entries.limit(self._past, not is_descending)
            if not elements:  # A listpack that was loaded without deep validation can have a wrong count.
                break
            done += len(elements)
            self.require_portion(ctx)
        if self._has_invalid_weight:  # Fail only after looking up all keys, as Redis does.
            raise CommandError(_NOT_NUMBERS)
        self._entries.limit(self._past, not is_descending)
        self._entries.limit(self._past - self._first, is_descending)

    def _entry(self, ctx: Session, element: bytes, position: int) -> tuple[bytes, float]:
        """Return a text and a number. Entries are ordered by the number, and then by the text."""
        options = self._options
        if options.is_descending:
            position = max(self._total - position, 0)
        if options.is_unsorted:
            # A result that is stored or passed to a script must be deterministic.
            return element, 0.0 if options.target is not None or ctx.is_atomic else float(position)
        word = element if options.by is None else options.by.value_for(ctx, element)
        if self._has_text_weights:
            escaped = b"" if word is None else word.replace(b"\0", _ESCAPED_ZERO)
            entry = b"".join([escaped, _END_OF_WEIGHT, position.to_bytes(_POSITION_BYTES, "big"), element])
            return entry, 0.0 if word is None else 1.0  # Elements without a weight sort first.
        weight = 0.0 if word is None or options.is_alphabetic else _weight(word)
        if isnan(weight):
            self._has_invalid_weight = True
            return element, 0.0
        return element, weight


def _portion_length(found: Structure) -> int:
    """Return how many elements to process at a time. Reading a list copies even its long elements."""
    return max(1, min(ELEMENTS_AT_ONCE, UNCHECKED_BYTES * found.count() // found.size_bytes()))


def _check_pattern_access(ctx: Session, argv: list[bytes], option: bytes, pattern: bytes) -> None:
    """Reject a pattern that could name a key in another slot or a key that the user cannot read."""
    if ctx.state.config.is_cluster_mode and pattern != b"#" and pattern_slot(pattern) != key_slot(argv[1]):
        raise CommandError(_MAY_CROSS_SLOTS % option)
    if ctx.gates & GATE_ACL and not may_read_every_key(ctx.user, TABLE[argv[0].lower()], argv, ctx.database):
        raise CommandError(b"ERR %s option of SORT denied due to insufficient ACL permissions." % option)


def _weight(word: bytes) -> float:
    """Parse a weight like strtod, where an empty string is 0. Return NaN if invalid or out of range."""
    whole = parse_integer(word)
    if whole is not None:
        return float(whole)
    try:
        value = loose_number(word)
    except CommandError:
        return nan
    is_too_large = isinf(value) and b"n" not in word.lower()
    is_too_small = value == 0.0 and not is_zero(word.lower())
    return nan if is_too_large or is_too_small else value


def _elements(found: Structure, first: int, past: int) -> list[bytes]:
    """Return the range [first, past) of a list or a sorted set."""
    if isinstance(found, TextList):
        return found.slice(first, past)
    assert isinstance(found, SortedSet)
    return [member for member, _ in found.slice(first, past)]


@command(
    "SORT",
    "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]"
    " [STORE destination:key]",
    group=GENERIC,
    flags=WRITE | DENYOOM,
    memory=Memory.BUILDS,
    since="1.0.0",
    categories=_CATEGORIES,
    key_specs=[_ELEMENTS, _PATTERNS, _TARGET],
    find_keys=sort_keys,
    complexity="O(N+M*log(M)) for N elements, M of them returned",
    summary="Sort the elements of a list, set or sorted set, and return or store the result.",
)
def sort(ctx: Session, argv: list[bytes]) -> Reply:
    options = SortOptions()
    options.parse(ctx, argv, True)
    if options.target is None:
        return _reply(ctx, argv[1], options)
    created = _sorted_list(ctx, argv[1], options)
    return _store(ctx, options.target, created, options.by is None and not options.gets)


@command(
    "SORT_RO",
    "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]",
    group=GENERIC,
    flags=READONLY,
    memory=Memory.READS,
    since="7.0.0",
    categories=_CATEGORIES,
    key_specs=[_ELEMENTS, _PATTERNS],
    find_keys=sort_keys,
    complexity="O(N+M*log(M)) for N elements, M of them returned",
    summary="Sort the elements of a list, set or sorted set (read-only).",
)
def sort_ro(ctx: Session, argv: list[bytes]) -> Reply:
    options = SortOptions()
    options.parse(ctx, argv, False)
    return _reply(ctx, argv[1], options)


def _reply(ctx: Session, key: bytes, options: SortOptions) -> Reply:
    sorting = Sorting(ctx, key, options)
    if sorting.is_short() and not options.gets:
        return sorting.take()
    reply = CheckedReply(ctx, len(options.gets) > 0)
    while elements := sorting.take():
        sorting.require_portion(ctx)
        for element in elements:
            if not options.gets:
                reply.add_text(element)
            for pattern in options.gets:
                reply.add_text(pattern.value_for(ctx, element))
    return reply.as_array()


def _sorted_list(ctx: Session, key: bytes, options: SortOptions) -> TextList:
    """Build the result of STORE. Raise CommandError if the GET patterns make the result too large."""
    sorting = Sorting(ctx, key, options)
    created = TextList()
    size, size_max = 0, REPLY_BYTES_UNCHECKED
    while elements := sorting.take():
        sorting.require_portion(ctx)
        texts: list[bytes] = [] if options.gets else elements
        for element in elements if options.gets else []:
            for pattern in options.gets:
                texts.append(pattern.value_for(ctx, element) or b"")
                size += len(texts[-1]) + ELEMENT_BYTES
                if size > size_max:
                    size_max = check_reply_size(ctx, size)
        created.push_many(texts, False, ctx.state.limits)
    return created


def _store(ctx: Session, key: bytes, created: TextList, is_reproducible: bool) -> int:
    """Replace `key` with the result, and return its length."""
    count = created.count()
    if not count:
        ctx.begin_writing()
        if ctx.db.delete(key):
            ctx.rewrite([b"DEL", key])
            ctx.notify(EVENT_GENERIC, b"del", key)
        return 0
    exists = ctx.db.lookup(key, ctx.now_ms) is not None
    is_short = created.size_bytes() <= UNCHECKED_BYTES
    if is_short or not is_reproducible:
        ctx.require_growth(created.size_bytes())  # for the replication stream
    ctx.begin_writing()
    ctx.overwrite(key, created)
    ctx.elements = count
    if is_short:
        push = [b"RPUSH", key, *created.slice(0, count)]
        ctx.rewrite(*([[b"DEL", key], push] if exists else [push]))
    elif not is_reproducible:
        _propagate_list(ctx, key, created, exists)
    ctx.notify(EVENT_LIST, b"sortstore", key)
    return count


def _propagate_list(ctx: Session, key: bytes, created: TextList, replaces: bool) -> None:
    """Propagate a long result in portions, so that its elements never all exist as objects."""
    ctx.rewrite()
    replication, count, step = ctx.state.replication, created.count(), _portion_length(created)
    if ctx.is_unpropagated or not replication.is_feeding:
        return
    replication.begin_unit()
    if replaces:
        replication.feed(ctx.database, [b"DEL", key])
    for first in range(0, count, step):
        replication.feed(ctx.database, [b"RPUSH", key, *created.slice(first, min(first + step, count))])
    replication.end_unit()
