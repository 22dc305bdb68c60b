"""Redis key specifications, derived from a command's usage line.

A `KeySpec` has three parts: where the search begins (a fixed index or after a keyword), how to find the keys
from there (a range or a leading count), and the key flags. A command with one key at a fixed position does
not use this module at run time, because its row stores the index.

Reference: https://redis.io/docs/latest/develop/reference/key-specs/
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.usage import BLOCK, KEY, Argument

# Key flags. A key has exactly one of RW, RO, OW and RM, and may add ACCESS and one of the next three.
RW: Final = 1 << 0
RO: Final = 1 << 1
OW: Final = 1 << 2
RM: Final = 1 << 3
ACCESS: Final = 1 << 4
UPDATE: Final = 1 << 5
INSERT: Final = 1 << 6
DELETE: Final = 1 << 7
NOT_KEY: Final = 1 << 8
INCOMPLETE: Final = 1 << 9
VARIABLE_FLAGS: Final = 1 << 10

KEY_FLAG_NAMES: Final = {
    RW: "RW", RO: "RO", OW: "OW", RM: "RM", ACCESS: "access", UPDATE: "update", INSERT: "insert",
    DELETE: "delete", NOT_KEY: "not_key", INCOMPLETE: "incomplete", VARIABLE_FLAGS: "variable_flags",
}  # fmt: skip

MALFORMED: Final = -1
_COUNT_DIGITS_MAX: Final = 10


class KeySpec:
    """One group of keys: a range or a counted list that begins at `index` or after `keyword`."""

    def __init__(
        self,
        flags: int,
        index: int = 0,
        keyword: str = "",
        start_from: int = 0,
        last: int = 0,
        step: int = 1,
        limit: int = 0,
        is_counted: bool = False,
        is_unknown: bool = False,
    ) -> None:
        self.flags = flags
        self.index = index
        # The keyword search begins at `start_from`. A negative value searches backwards from the end.
        self.keyword = keyword
        self._keyword = keyword.encode()
        self.start_from = start_from
        # The last key of a range, relative to the first key. A negative value counts from the end of argv.
        self.last = last
        self.step = 0 if is_unknown else step
        self.limit = limit
        # The first argument is the number of keys that follow, and there is no range.
        self.is_counted = is_counted
        # Only the command can locate the keys (SORT).
        self.is_unknown = is_unknown

    def positions(self, argv: list[bytes]) -> list[int] | None:
        """Return the argv indexes of the keys, or None if the call is malformed."""
        first, last = self.span(argv)
        return None if first == MALFORMED else list(range(first, last + 1, self.step or 1))

    def span(self, argv: list[bytes]) -> tuple[int, int]:
        """Return the inclusive bounds of the keys' indexes, which are `step` apart, or MALFORMED twice."""
        begin = self._begin(argv)
        if begin == 0 or self.is_unknown:
            return 1, 0
        if self.is_counted:
            count = _key_count(argv[begin]) if begin < len(argv) else MALFORMED
            if count == MALFORMED:
                return MALFORMED, MALFORMED
            first, last = begin + 1, begin + 1 + (count - 1) * self.step
        else:
            first = begin
            last = first + self.last if self.last >= 0 else len(argv) + self.last
            if self.last < 0 and self.limit > 1:
                last = first + (len(argv) - first) // self.limit + self.last
            if self.last < 0 and last == first - 1:
                return 1, 0  # repeated keys may be absent
        if last >= len(argv) or first >= len(argv):
            return MALFORMED, MALFORMED
        return first, last

    def _begin(self, argv: list[bytes]) -> int:
        keyword = self._keyword
        if not keyword:
            return self.index
        is_backward = self.start_from < 0
        at = len(argv) + self.start_from if is_backward else self.start_from
        while at > 0 if is_backward else at < len(argv) - 1:
            word = argv[at]
            if len(word) == len(keyword) and (word == keyword or word.upper() == keyword):
                return at + 1
            at += -1 if is_backward else 1
        return 0


def _key_count(word: bytes) -> int:
    if not 0 < len(word) <= _COUNT_DIGITS_MAX:
        return MALFORMED
    count = 0
    for index in range(len(word)):
        digit = word[index] - ord("0")
        if not 0 <= digit <= 9:
            return MALFORMED
        count = count * 10 + digit
    return count


class _Walk:
    """The state of a left-to-right pass over the arguments of a usage line."""

    def __init__(self, key_flags: tuple[int, ...], position: int) -> None:
        self.key_flags = key_flags
        self.position: int = position  # of the next argument, valid while `is_fixed`
        self.is_fixed = True
        self.specs: list[KeySpec] = []

    def next_flags(self) -> int:
        assert self.key_flags, "a command with keys declares what it does with them (key_flags=...)"
        return self.key_flags[min(len(self.specs), len(self.key_flags) - 1)]

    def advance(self, argument: Argument) -> None:
        if self.is_fixed and (length := argument.length_fixed()) >= 0:
            self.position += length
        else:
            self.is_fixed = False


def derive(arguments: list[Argument], words: int, flags: int | tuple[int, ...]) -> list[KeySpec]:
    """Derive the key specifications of a usage line. `words` is the number of words in the command name.

    An optional key is found by its preceding token. An optional key without a token fails an assertion.
    """
    walk = _Walk(flags if isinstance(flags, tuple) else (flags,) if flags else (), words)
    for at, argument in enumerate(arguments):
        _visit(walk, arguments, at)
        walk.advance(argument)
    return walk.specs


def assign_indexes(arguments: list[Argument], index: int) -> int:
    """Assign consecutive key specification indexes to the key arguments, and return the next index."""
    for argument in arguments:
        if argument.kind == KEY:
            argument.key_spec_index = index
            index += 1
        index = assign_indexes(argument.arguments, index)
    return index


def _visit(walk: _Walk, arguments: list[Argument], at: int) -> None:
    argument = arguments[at]
    after = arguments[at + 1 :]
    is_after_count = at > 0 and arguments[at - 1].name == "numkeys"
    if argument.kind == KEY:
        if is_after_count:
            spec = KeySpec(walk.next_flags(), index=walk.position - 1, is_counted=True)
        else:
            spec = _single_key_spec(walk, argument, _last_key(argument, 1, after))
        walk.specs.append(spec)
    elif argument.kind == BLOCK and argument.token:
        _visit_token_block(walk, argument)
    elif argument.kind == BLOCK and argument.is_multiple:
        _visit_pairs(walk, argument, after)
    elif argument.arguments:
        inner = _Walk(walk.key_flags, walk.position)
        inner.is_fixed, inner.specs = walk.is_fixed and not argument.is_optional, walk.specs
        is_choice = argument.kind != BLOCK
        for nested_at, nested in enumerate(argument.arguments):
            _visit(inner, [nested] if is_choice else argument.arguments, 0 if is_choice else nested_at)
            if not is_choice:
                inner.advance(nested)


def _visit_token_block(walk: _Walk, block: Argument) -> None:
    """Handle `STREAMS key [key ...] id [id ...]`, where the keys are the first half after the token."""
    keys = [argument for argument in block.arguments if argument.kind == KEY]
    if keys:
        halves = len(block.arguments) if keys[0].is_multiple else 0
        last = -1 if keys[0].is_multiple else 0
        spec = KeySpec(
            walk.next_flags(), keyword=block.token, start_from=walk.position, last=last, limit=halves
        )
        walk.specs.append(spec)


def _visit_pairs(walk: _Walk, block: Argument, after: list[Argument]) -> None:
    """Handle `key value [key value ...]`, where every n-th argument is a key."""
    size = sum(argument.length_min() for argument in block.arguments)
    for offset, argument in enumerate(block.arguments):
        if argument.kind == KEY:
            spec = KeySpec(
                walk.next_flags(), index=walk.position + offset, last=_last_key(block, 1, after), step=size
            )
            walk.specs.append(spec)


def _single_key_spec(walk: _Walk, argument: Argument, last: int) -> KeySpec:
    if (argument.token and not walk.is_fixed) or argument.is_optional:
        assert argument.token, f"key {argument.name!r} has neither a fixed place nor a token"
        return KeySpec(walk.next_flags(), keyword=argument.token, start_from=walk.position, last=last)
    assert walk.is_fixed, f"key {argument.name!r} has neither a fixed place nor a token"
    return KeySpec(walk.next_flags(), index=walk.position + (1 if argument.token else 0), last=last)


def _last_key(argument: Argument, once: int, after: list[Argument]) -> int:
    """Return the last key relative to the first, or relative to the end of argv for repeated keys."""
    if not argument.is_multiple:
        return once - 1
    return -1 - sum(following.length_min() for following in after)
