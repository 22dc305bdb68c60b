"""Lookups, ID parsing and options that the stream commands share.

An ID without a sequence number gets the lowest or highest sequence, depending on its position. In a range,
`-` and `+` are the lowest and highest IDs, and a leading `(` makes a bound exclusive.

Reference: `src/t_stream.c` in Redis 7.2, including the error texts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.commands.arguments import Arguments
from redoubt.commands.lookup import WRONG_TYPE, read
from redoubt.data.encodings.stream_id import ID_MAX, SEQUENCE_MAX
from redoubt.data.native.listpacks import stream_ops
from redoubt.data.types.stream import Stream
from redoubt.data.types.stream_group import Group
from redoubt.data.types.stream_trim import DELETE_REFERENCES, KEEP_REFERENCES, ONLY_ACKNOWLEDGED
from redoubt.resp.replies import CommandError

if TYPE_CHECKING:
    from redoubt.state.server import Session

INVALID_ID: Final = b"ERR Invalid stream ID specified as stream command argument"
INVALID_START: Final = b"ERR invalid start ID for the interval"
INVALID_END: Final = b"ERR invalid end ID for the interval"
# None of KEEPREF, DELREF and ACKED was given. That means KEEPREF.
NO_POLICY: Final = -1

_format_id: Final = stream_ops.format_id
_read_id: Final = stream_ops.read_id


def writable_stream(ctx: Session, key: bytes) -> Stream | None:
    """Look up a stream for writing. Raise CommandError for another type."""
    value = ctx.db.lookup(key, ctx.now_ms)
    if value is None or isinstance(value, Stream):
        return value
    raise CommandError(WRONG_TYPE)


def read_stream(ctx: Session, key: bytes) -> Stream | None:
    """Look up a stream for reading. Raise CommandError for another type."""
    value = read(ctx, key)
    if value is None or isinstance(value, Stream):
        return value
    raise CommandError(WRONG_TYPE)


def group_of(ctx: Session, key: bytes, name: bytes) -> tuple[Stream, Group]:
    """Return a stream and one of its groups. Raise a NOGROUP error if either is missing."""
    stream = read_stream(ctx, key)
    group = None if stream is None else stream.groups.get(name)
    if stream is None or group is None:
        raise no_group(key, name)
    return stream, group


def no_group(key: bytes, name: bytes) -> CommandError:
    """Build the error for a missing stream or group."""
    return CommandError(b"NOGROUP No such key '%s' or consumer group '%s'" % (c_string(key), c_string(name)))


def c_string(name: bytes) -> bytes:
    """Truncate a name at the first zero byte, as Redis does in error messages."""
    return name.split(b"\0", 1)[0]


def id_text(entry_id: int) -> bytes:
    """Format an ID as `<ms>-<sequence>`."""
    return _format_id(entry_id)


def optional_id(word: bytes) -> int | None:
    """Parse an ID, or return None if the argument is something else."""
    return _read_id(word, 0)


def strict_id(word: bytes, missing_sequence: int = 0) -> int:
    """Parse an ID, rejecting `-` and `+`."""
    entry_id = _read_id(word, missing_sequence)
    if entry_id is None:
        raise CommandError(INVALID_ID)
    return entry_id


def strict_ids(argv: list[bytes], first: int, past: int) -> list[int]:
    """Parse the IDs in argv[first:past]."""
    return [strict_id(argv[at]) for at in range(first, past)]


def loose_id(word: bytes, missing_sequence: int = 0) -> int:
    """Parse an ID, accepting `-` for the lowest and `+` for the highest."""
    if word == b"-":
        return 0
    return ID_MAX if word == b"+" else strict_id(word, missing_sequence)


def range_start(word: bytes) -> int:
    """Parse the start of a range, and return the first included ID."""
    if len(word) > 1 and word[0] == 40:  # an opening parenthesis
        start = strict_id(word[1:]) + 1
        if start > ID_MAX:
            raise CommandError(INVALID_START)
        return start
    return loose_id(word)


def range_end(word: bytes) -> int:
    """Parse the end of a range, and return the last included ID."""
    if len(word) > 1 and word[0] == 40:
        end = strict_id(word[1:], SEQUENCE_MAX) - 1
        if end < 0:
            raise CommandError(INVALID_END)
        return end
    return loose_id(word, SEQUENCE_MAX)


def reference_policy(arguments: Arguments) -> int:
    """Consume KEEPREF, DELREF or ACKED. Return NO_POLICY if the next argument is something else."""
    if arguments.skip(b"KEEPREF"):
        return KEEP_REFERENCES
    if arguments.skip(b"DELREF"):
        return DELETE_REFERENCES
    return ONLY_ACKNOWLEDGED if arguments.skip(b"ACKED") else NO_POLICY
