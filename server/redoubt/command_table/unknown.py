"""The errors for unknown commands and subcommands.

They quote the client's input exactly as Redis does, because some clients match on the text.
"""

from __future__ import annotations

from typing import Final

from redoubt.resp.replies import ErrorReply

QUOTED_BYTES_MAX: Final = 128  # Redis quotes at most this many bytes of client input in an error


def unknown_command(argv: list[bytes]) -> ErrorReply:
    """Build the error for an unknown command, quoting the first arguments."""
    arguments = b""
    for word in argv[1:]:
        if len(arguments) >= QUOTED_BYTES_MAX:
            break
        arguments += b"'%s' " % _quoted(word, QUOTED_BYTES_MAX - len(arguments))
    name = _quoted(argv[0], QUOTED_BYTES_MAX)
    return ErrorReply(b"ERR unknown command '%s', with args beginning with: %s" % (name, arguments))


def unknown_subcommand(name: str, word: bytes) -> ErrorReply:
    """Build the error for an unknown subcommand of the container `name`."""
    quoted = _quoted(word, QUOTED_BYTES_MAX)
    return ErrorReply(b"ERR unknown subcommand '%s'. Try %s HELP." % (quoted, name.upper().encode()))


def _quoted(word: bytes, length_max: int) -> bytes:
    """Truncate like C's %.*s, and replace line breaks, which would end the error reply."""
    return word[:length_max].split(b"\0", 1)[0].replace(b"\r", b" ").replace(b"\n", b" ")
