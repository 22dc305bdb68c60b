"""The AOF annotation that records a position in the replication stream.

    #REDOUBT:<replid>:<offset>:<database>:<config epoch>:<1 if no own writes>[:<1 if out of sync>[:<origin>]]

The bytes from one annotation to the next are exactly the stream with that replication ID from that offset. A
server that loads its AOF therefore knows its offset, and needs no full sync after a restart. Redis, Valkey
and redis-check-aof skip lines that start with `#`.
"""

from __future__ import annotations

from typing import Final

from redoubt.persist.replay.errors import OUT_OF_SYNC_FIELD
from redoubt.persist.replay.origin import ORIGIN_FIELD

MARK: Final = b"#REDOUBT:"


def position_line(fields: dict[bytes, bytes], offset: int) -> bytes:
    """Format an annotation from RDB auxiliary fields (see `ReplicationStream.dump_fields`)."""
    words = [
        fields.get(b"repl-id", b""),
        b"%d" % offset,
        fields.get(b"repl-stream-db", b"0"),
        fields.get(b"redoubt-epoch", b"0"),
        fields.get(b"redoubt-copied", b"0"),
    ]
    if ORIGIN_FIELD in fields:
        words += [fields.get(OUT_OF_SYNC_FIELD, b"0"), fields[ORIGIN_FIELD]]
    elif OUT_OF_SYNC_FIELD in fields:
        words.append(b"1")
    return MARK + b":".join(words) + b"\r\n"


def read_position(line: bytes) -> dict[bytes, bytes] | None:
    """Parse an annotation into RDB auxiliary fields. Return None for any other line."""
    words = line[len(MARK) :].split(b":")
    if not line.startswith(MARK) or len(words) < 5 or not all(word.isdigit() for word in words[1:5]):
        return None
    fields = {b"repl-stream-db": words[2]}
    if len(words[0]) == 40:
        fields[b"repl-id"] = words[0]
        fields[b"repl-offset"] = words[1]
    if words[3] != b"0":
        fields[b"redoubt-epoch"] = words[3]
    if words[4] != b"0":
        fields[b"redoubt-copied"] = words[4]
    if words[5:6] == [b"1"]:
        fields[OUT_OF_SYNC_FIELD] = b"1"
    if len(words) > 6:
        fields[ORIGIN_FIELD] = words[6]
    return fields
