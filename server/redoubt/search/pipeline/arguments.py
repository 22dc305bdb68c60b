"""Read the arguments of a query command from left to right.

Every error names the option that it is about.
"""

from __future__ import annotations

import math
from typing import Final

from redoubt.resp.replies import CommandError
from redoubt.search.pipeline.values import number_of

INTEGER_MAX: Final = 2**63 - 1
# The work for one document cannot pause, and grows with the number of fields.
FIELDS_MAX: Final = 4096
_QUOTED_BYTES_MAX: Final = 128


def bad_argument(option: bytes, reason: bytes) -> CommandError:
    """Build the error for an option with a missing or invalid value."""
    return CommandError(b"Bad arguments for %b: %b" % (option, reason))


class Arguments:
    """A position in a list of arguments. `option` is the keyword that errors name."""

    def __init__(self, words: list[bytes], position: int = 0, option: bytes = b"") -> None:
        self.words = words
        self.position = position
        self.option = option

    def __bool__(self) -> bool:
        return self.position < len(self.words)

    def keyword(self) -> bytes:
        """Read the name of an option, in upper case."""
        self.option = self.word().upper()
        return self.option

    def accept(self, *keywords: bytes) -> bytes | None:
        """Read the next argument only if it is one of the keywords."""
        return self.keyword() if self and self.words[self.position].upper() in keywords else None

    def expect(self, *keywords: bytes) -> bytes:
        """Read one of the keywords."""
        found = self.word()
        if found.upper() not in keywords:
            raise self.error(b"Expected %b, got `%b`" % (b" or ".join(keywords), found[:_QUOTED_BYTES_MAX]))
        self.option = found.upper()
        return self.option

    def word(self) -> bytes:
        """Read any argument."""
        if not self:
            raise self.error(b"Expected an argument, but none provided")
        self.position += 1
        return self.words[self.position - 1]

    def integer(self, least: int = 0, most: int = INTEGER_MAX) -> int:
        """Read an integer within inclusive bounds."""
        word = self.word()
        if len(word) > 20 or not word.removeprefix(b"-").isdigit():
            raise self.error(b"Could not convert argument to expected type")
        if not least <= int(word) <= most:
            raise self.error(b"Value is outside acceptable bounds (%d to %d)" % (least, most))
        return int(word)

    def number(self, least: float = -math.inf, most: float = math.inf) -> float:
        """Read a finite number within inclusive bounds."""
        number = number_of(self.word() or None)
        if number is None or not math.isfinite(number):
            raise self.error(b"Could not convert argument to expected type")
        if not least <= number <= most:
            raise self.error(b"Value is outside acceptable bounds (%g to %g)" % (least, most))
        return number

    def counted(self, most: int = FIELDS_MAX) -> Arguments:
        """Read a count and that many arguments."""
        count = self.integer(0, most)
        words = self.words[self.position : self.position + count]
        if len(words) < count:
            raise self.error(b"Expected an argument, but none provided")
        self.position += count
        return Arguments(words, 0, self.option)

    def property(self) -> bytes:
        """Read the name of a property, which must start with @ or be a JSONPath."""
        word = self.word()
        if not word.startswith((b"@", b"$")):
            quoted = word[:_QUOTED_BYTES_MAX]
            raise self.error(b"Unknown property `%b`. Did you mean `@%b`?" % (quoted, quoted))
        return word.removeprefix(b"@")

    def aliased(self, prefix: bytes = b"") -> list[tuple[bytes, bytes]]:
        """Read all remaining arguments as `field [AS name]`, and return pairs of a field and its name."""
        pairs = []
        while self:
            source = self.word().removeprefix(prefix)
            pairs.append((source, self.word() if self.accept(b"AS") else source))
        return pairs

    def page(self) -> tuple[int, int]:
        """Read the offset and the count of LIMIT."""
        offset, count = self.integer(), self.integer()
        if offset and not count:
            raise CommandError(b"The `offset` of the LIMIT must be 0 when `num` is 0")
        return offset, count

    def end(self) -> None:
        """Fail if any argument is left."""
        if self:
            raise self.error(b"Unknown argument `%b`" % self.word()[:_QUOTED_BYTES_MAX])

    def error(self, reason: bytes) -> CommandError:
        """Build an error about the current option."""
        return bad_argument(self.option, reason)

    def unknown(self) -> CommandError:
        """Build the error for the keyword that was just read."""
        word = self.words[self.position - 1][:_QUOTED_BYTES_MAX]
        return CommandError(b"Unknown argument `%b` at position %d for <main>" % (word, self.position - 3))
