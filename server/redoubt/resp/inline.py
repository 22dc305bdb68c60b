"""Split and quote words by the rules of Redis's inline commands and configuration lines.

Double quotes support the escapes for newline, carriage return, tab, backspace, bell and hexadecimal bytes.
Any other escaped character stands for itself. Within single quotes, only a single quote can be escaped. A
closing quote must be followed by whitespace or the end of the line.

Ordinary RESP commands do not pass through this module.
"""

from __future__ import annotations

from typing import Final

SPACES: Final = b" \t\n\r\v\f\0"
HEX_DIGITS: Final = b"0123456789abcdefABCDEF"
ESCAPES: Final[dict[int, int]] = {
    ord("n"): 0x0A,
    ord("r"): 0x0D,
    ord("t"): 0x09,
    ord("b"): 0x08,
    ord("a"): 0x07,
}
DOUBLE_QUOTE: Final = 0x22
SINGLE_QUOTE: Final = 0x27
BACKSLASH: Final = 0x5C
LETTER_X: Final = 0x78


def split_words(line: bytes) -> list[bytes] | None:
    """Return the words of a line, or None if its quotes are unbalanced."""
    if DOUBLE_QUOTE not in line and SINGLE_QUOTE not in line and 0 not in line:
        return line.split()
    words: list[bytes] = []
    position = 0
    end = len(line)
    while True:
        while position < end and line[position] in SPACES:
            position += 1
        if position >= end:
            return words
        word = bytearray()
        position = read_word(line, position, word)
        if position < 0:
            return None
        words.append(bytes(word))


def read_word(line: bytes, position: int, word: bytearray) -> int:
    """Append one word to `word`. Return the end position, or -1 if the quotes are unbalanced."""
    end = len(line)
    while position < end:
        byte = line[position]
        if byte in SPACES:
            return position
        if byte in (DOUBLE_QUOTE, SINGLE_QUOTE):
            position = read_quoted(line, position + 1, byte, word)
            if position < 0 or (position < end and line[position] not in SPACES):
                return -1
            return position
        word.append(byte)
        position += 1
    return position


def read_quoted(line: bytes, position: int, quote: int, word: bytearray) -> int:
    """Append a quoted string to `word`. Return the position after the closing quote, or -1 if there is
    none.
    """
    end = len(line)
    while position < end:
        byte = line[position]
        if byte == quote:
            return position + 1
        if byte == BACKSLASH and position + 1 < end:
            following = line[position + 1]
            if quote == DOUBLE_QUOTE:
                digits = line[position + 2 : position + 4]
                if (
                    following == LETTER_X
                    and len(digits) == 2
                    and all(digit in HEX_DIGITS for digit in digits)
                ):
                    word.append(int(digits, 16))
                    position += 4
                    continue
                word.append(ESCAPES.get(following, following))
                position += 2
                continue
            if following == SINGLE_QUOTE:
                word.append(SINGLE_QUOTE)
                position += 2
                continue
        word.append(byte)
        position += 1
    return -1


def quoted(word: bytes) -> str:
    """Return a word in double quotes, with special and unprintable bytes escaped."""
    return f'"{_escaped(word)}"'


def loadable(word: bytes) -> bytes:
    """Quote a word only if `split_words` would otherwise read something else."""
    return word if b"\n" not in word and split_words(word) == [word] else quoted(word).encode()


def _escaped(word: bytes) -> str:
    """Escape as Redis does, which differs from Python's `repr` only for quotes, bell and backspace."""
    for byte, escaped in ((b"\a", "\\a"), (b"\b", "\\b")):
        if byte in word:
            return escaped.join([_escaped(part) for part in word.split(byte)])
    literal = repr(word + b'"')[2:-2]  # The extra double quote makes `repr` use single quotes.
    return literal.replace("\\'", "'").replace('"', '\\"')
