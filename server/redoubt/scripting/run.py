"""The flags and the state of a running script or function.

The flags come from the shebang line (`#!lua flags=no-writes,...`) or from `redis.register_function`. A script
without a shebang has only FLAG_COMPATIBLE. Such a script may start in more situations, and each of its
commands is checked separately.

Source: "Script flags" in the Redis documentation.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.declare import DENYOOM, MAY_REPLICATE, STALE, WRITE
from redoubt.resp.replies import CommandError
from redoubt.state.server import Session

FLAG_NO_WRITES: Final = 1 << 0
FLAG_ALLOW_OOM: Final = 1 << 1
FLAG_ALLOW_STALE: Final = 1 << 2
FLAG_NO_CLUSTER: Final = 1 << 3
FLAG_ALLOW_CROSS_SLOT: Final = 1 << 4
FLAG_COMPATIBLE: Final = 1 << 5

# In the order of FUNCTION LIST.
FLAGS: Final[dict[bytes, int]] = {
    b"no-writes": FLAG_NO_WRITES,
    b"allow-oom": FLAG_ALLOW_OOM,
    b"allow-stale": FLAG_ALLOW_STALE,
    b"no-cluster": FLAG_NO_CLUSTER,
    b"allow-cross-slot-keys": FLAG_ALLOW_CROSS_SLOT,
}

# The flags of redis.set_repl.
REPLICATE_NONE: Final = 0
REPLICATE_AOF: Final = 1
REPLICATE_REPLICAS: Final = 2
REPLICATE_ALL: Final = REPLICATE_AOF | REPLICATE_REPLICAS


class ScriptRun:
    """The state of one invocation of a script or function."""

    def __init__(self, caller: Session, argv: list[bytes], name: bytes, flags: int, is_eval: bool) -> None:
        self.caller = caller
        self.argv = argv  # The EVAL or FCALL command.
        self.name = name  # The SHA-1 of a script, or the name of a function.
        self.flags = flags
        self.is_eval = is_eval
        self.is_read_only = False
        self.started_ms = 0  # On the monotonic clock.
        self.has_written = False
        self.has_taken = self.has_pushed = False  # a job, which counts once for the whole script
        self.is_out_of_memory = False  # At the start of the run.
        self.is_timed_out = False
        self.is_killed = False
        self.replication_flags = REPLICATE_ALL
        self.slot = -1  # The slot of the script's keys in cluster mode.


def command_flags(flags: int, declared: int) -> int:
    """Combine the command flags of EVAL or FCALL with the flags that the script or function declares.

    A script without a shebang declares nothing, so the command flags stay unchanged.
    """
    if declared & FLAG_COMPATIBLE:
        return flags
    flags &= ~(MAY_REPLICATE | STALE)
    if not declared & FLAG_NO_WRITES:
        flags |= WRITE
        if not declared & FLAG_ALLOW_OOM:
            flags |= DENYOOM
    if declared & FLAG_ALLOW_STALE:
        flags |= STALE
    return flags


def parse_shebang(body: bytes) -> tuple[int, bytes]:
    """Return the flags and the code of a script. Raise CommandError for an invalid shebang.

    The code keeps the newline after the shebang, which preserves the line numbers.
    """
    if not body.startswith(b"#!"):
        return FLAG_COMPATIBLE, body
    end = body.find(b"\n")
    if end < 0:
        raise CommandError(b"ERR Invalid script shebang")
    parts = body[:end].split(b" ")
    if parts[0] != b"#!lua":
        raise CommandError(b"ERR Unexpected engine in script shebang: %s" % parts[0])
    flags = 0
    for part in parts[1:]:
        if not part:
            continue
        if not part.startswith(b"flags="):
            raise CommandError(b"ERR Unknown lua shebang option: %s" % part)
        for name in part[6:].split(b","):
            if not name and part == b"flags=":
                continue
            flag = FLAGS.get(name)
            if flag is None:
                raise CommandError(b"ERR Unexpected flag in script shebang: %s" % name)
            flags |= flag
    return flags, body[end:]
