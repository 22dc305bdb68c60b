"""SORT and SORT_RO: sort the elements of a list, set or sorted set.

Elements sort as numbers, or as strings with ALPHA. BY takes the weights from other keys, and GET returns
values of other keys. In a pattern, the first `*` stands for the element and a trailing `->field` selects a
hash field. A BY pattern without `*` disables sorting, and `GET #` returns the element itself.

STORE propagates the resulting list, because two servers may order equal weights and set members differently.

Reference: SORT in Redis 7.2.
"""

from __future__ import annotations

from math import isinf, isnan, nan
from typing import TYPE_CHECKING, Final, cast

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
from redoubt.commands.arguments import Arguments, is_zero, loose_number
from redoubt.commands.lookup import WRONG_TYPE, read
from redoubt.commands.reply_size import ELEMENT_BYTES, REPLY_BYTES_UNCHECKED, check_reply_size
from redoubt.data.encodings.integers import parse_integer
from redoubt.data.key_slot import key_slot, pattern_slot
from redoubt.data.types.hash import Hash
from redoubt.data.types.list import TextList
from redoubt.data.types.set import MemberSet
from redoubt.data.types.sorted_set import SortedSet
from redoubt.data.types.value import Structure, text_bytes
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
    """The options of one SORT call, and the sorting that they select."""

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

    def ordered(self, ctx: Session, found: Structure | None) -> list[bytes]:
        """Return the elements sorted and limited as requested."""
        total = 0 if found is None else found.count()
        first = min(max(self.offset, 0), total)
        past = total if self.limit < 0 else min(first + self.limit, total)
        if self.is_unsorted and not isinstance(found, MemberSet):
            if not self.is_descending:
                return _elements(found, first, past)
            return _elements(found, total - past, total - first)[::-1]
        elements = _elements(found, 0, total)
        if self.is_unsorted:
            # A result that is stored or passed to a script must be deterministic.
            if self.target is not None or ctx.is_atomic:
                elements.sort(reverse=self.is_descending)
        elif self.is_alphabetic:
            self._sort_texts(ctx, elements)
        else:
            elements = self._sorted_numbers(ctx, elements)
        return elements if past - first == total else elements[first:past]

    def _sort_texts(self, ctx: Session, elements: list[bytes]) -> None:
        if self.by is None:
            elements.sort()
            if self.is_descending:
                elements.reverse()
            return
        # Elements without a weight sort first.
        weights: dict[bytes, tuple[bool, bytes]] = {}
        for element in elements:
            weight = self.by.value_for(ctx, element)
            weights[element] = (weight is not None, weight or b"")
        elements.sort(key=weights.__getitem__, reverse=self.is_descending)

    def _sorted_numbers(self, ctx: Session, elements: list[bytes]) -> list[bytes]:
        """Sort by weight, and by element for equal weights."""
        weighted: list[tuple[float, bytes]] = []
        is_refused = False
        for element in elements:
            word = element if self.by is None else self.by.value_for(ctx, element)
            weight = 0.0 if word is None else _weight(word)
            if isnan(weight):
                is_refused = True  # Fail only after looking up all keys, as Redis does.
            else:
                weighted.append((weight, element))
        if is_refused:
            raise CommandError(_NOT_NUMBERS)
        weighted.sort()
        if self.is_descending:
            weighted.reverse()
        return [pair[1] for pair in weighted]

    def values(self, ctx: Session, elements: list[bytes]) -> list[bytes | None]:
        """Apply the GET patterns. Raise CommandError if the reply grows too large."""
        if not self.gets:
            return cast("list[bytes | None]", elements)
        found: list[bytes | None] = []
        size, size_max = 0, REPLY_BYTES_UNCHECKED
        for element in elements:
            for pattern in self.gets:
                value = pattern.value_for(ctx, element)
                found.append(value)
                size += ELEMENT_BYTES if value is None else len(value) + ELEMENT_BYTES
                if size > size_max:
                    size_max = check_reply_size(ctx, size)
        return found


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


def _elements(found: Structure | None, first: int, past: int) -> list[bytes]:
    """Return the range [first, past) of a list or a sorted set, or all members of a set."""
    if isinstance(found, TextList):
        return found.slice(first, past)
    if isinstance(found, SortedSet):
        return [member for member, _ in found.slice(first, past)] if first < past else []
    return found.members() if isinstance(found, MemberSet) else []


@command(
    "SORT",
    "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]"
    " [STORE destination:key]",
    group=GENERIC,
    flags=WRITE | DENYOOM,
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
    values = _sorted_values(ctx, argv[1], options)
    return values if options.target is None else _store(ctx, options.target, values)


@command(
    "SORT_RO",
    "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]",
    group=GENERIC,
    flags=READONLY,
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
    return _sorted_values(ctx, argv[1], options)


def _sorted_values(ctx: Session, key: bytes, options: SortOptions) -> list[bytes | None]:
    found = read(ctx, key)
    if found is not None and not isinstance(found, (TextList, MemberSet, SortedSet)):
        raise CommandError(WRONG_TYPE)
    return options.values(ctx, options.ordered(ctx, found))


def _store(ctx: Session, key: bytes, values: list[bytes | None]) -> int:
    """Replace `key` with a list of the values, and return its length."""
    if not values:
        ctx.begin_writing()
        if ctx.db.delete(key):
            ctx.rewrite([b"DEL", key])
            ctx.notify(EVENT_GENERIC, b"del", key)
        return 0
    exists = ctx.db.lookup(key, ctx.now_ms) is not None
    created = TextList()
    texts = [value or b"" for value in values]
    created.push_many(texts, False, ctx.state.limits)
    ctx.begin_writing()
    ctx.require_growth(created.size_bytes())  # for the replication stream
    ctx.overwrite(key, created)
    ctx.elements = len(texts)
    rpush_argv = [b"RPUSH", key, *texts]
    if exists:
        ctx.rewrite([b"DEL", key], rpush_argv)
    else:
        ctx.rewrite(rpush_argv)
    ctx.notify(EVENT_LIST, b"sortstore", key)
    return len(texts)
