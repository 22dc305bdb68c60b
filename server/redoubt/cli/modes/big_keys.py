"""`--bigkeys` and `--memkeys`: report the largest key and the average key size of each type.

Size is the element count, or the length of a string. With --memkeys, size is MEMORY USAGE, and
--memkeys-samples sets its SAMPLES argument. The tests compare the output with redis-cli 7.0.
"""

from __future__ import annotations

import sys
from typing import Final

from redoubt.cli.modes.key_analysis import begin, pipeline, scan_keys, share
from redoubt.cli.options import Options
from redoubt.cli.output import raw
from redoubt.cli.progress import ProgressBar
from redoubt.command_table.type_catalog import CATALOG
from redoubt.resp.inline import quoted
from redoubt.resp.replies import ErrorReply, SimpleString
from redoubt.toolkit.connection import Client, LinkError

PROGRESS_KEYS: Final = 1_000_000  # The interval between progress lines, as in redis-cli.
# redis-cli lists any other type only if the scan has found such a key.
ALWAYS_LISTED: Final = ("string", "list", "set", "hash", "zset", "stream")


class KeyType:
    """The size statistics of one value type."""

    def __init__(self, name: str, size_command: bytes = b"", unit: str = "?") -> None:
        self.name = name
        self.size_command = size_command
        self.unit = unit
        self.keys = 0
        self.total = 0
        self.biggest = 0
        self.biggest_key = b""


def known_types() -> dict[bytes, KeyType]:
    """Return empty statistics for the known types. The scan adds any other type on first sight."""
    return {info.name: KeyType(info.name.decode(), info.size_command, info.size_unit) for info in CATALOG}


def run(options: Options) -> int:
    """Scan all keys and return the exit code."""
    is_memory = options.mode is not None and options.mode.name.startswith("--memkeys")
    samples = [b"SAMPLES", options.mode_value.encode()] if options.mode_value else []
    client = Client(options)
    total = begin(client, "biggest")
    types = known_types()
    seen = name_bytes = 0
    with ProgressBar("Sampling keys", total) as progress:
        for keys in scan_keys(client, options):
            for key, kind, size in measured(client, keys, types, samples if is_memory else None):
                done = share(seen, total)
                seen += 1
                name_bytes += len(key)
                kind.keys += 1
                kind.total += size
                if kind.biggest < size:
                    kind.biggest, kind.biggest_key = size, key
                    record = f"'{quoted(key)}' with {size} {'bytes' if is_memory else kind.unit}"
                    progress.print_line(f"[{done}] Biggest {kind.name:<6} found so far {record}")
                if seen % PROGRESS_KEYS == 0:
                    progress.print_line(f"[{done}] Sampled {seen} keys so far")
            progress.update(seen)
    print(summary(list(types.values()), seen, name_bytes, is_memory))
    return 0


def measured(
    client: Client, keys: list[bytes], types: dict[bytes, KeyType], samples: list[bytes] | None
) -> list[tuple[bytes, KeyType, int]]:
    """Return the type and size of each key that still exists. `samples` is None to count elements."""
    found: list[tuple[bytes, KeyType]] = []
    for key, reply in zip(keys, pipeline(client, [[b"TYPE", key] for key in keys]), strict=True):
        if not isinstance(reply, SimpleString):
            raise LinkError(f"TYPE returned an error: {raw(reply).decode(errors='replace').strip()}")
        if reply.text != b"none":
            found.append((key, types.setdefault(reply.text, KeyType(reply.text.decode()))))
    if samples is not None:
        commands = [[b"MEMORY", b"USAGE", key, *samples] for key, _ in found]
    else:  # An unknown module type has no size command.
        commands = [[*(kind.size_command or b"ECHO").split(), key] for key, kind in found]
    sizes = []
    for (key, kind), words, reply in zip(found, commands, pipeline(client, commands), strict=True):
        if isinstance(reply, ErrorReply) or reply is None:
            name = words[0].decode()
            print(f"Warning:  {name} on '{quoted(key)}' failed (may have changed type)", file=sys.stderr)
        sizes.append((key, kind, reply if isinstance(reply, int) else 0))
    return sizes


def summary(types: list[KeyType], seen: int, name_bytes: int, is_memory: bool) -> str:
    """Format the final report."""
    average = name_bytes / seen if seen else 0
    lines = ["", "-------- summary -------", "", f"Sampled {seen} keys in the keyspace!"]
    lines += [f"Total key length in bytes is {name_bytes} (avg len {average:.2f})", ""]
    for kind in types:
        if kind.biggest:
            unit = "bytes" if is_memory else kind.unit
            lines.append(
                f"Biggest {kind.name:>6} found '{quoted(kind.biggest_key)}' has {kind.biggest} {unit}"
            )
    lines.append("")
    for kind in types:
        if not kind.keys and kind.name not in ALWAYS_LISTED:
            continue
        unit = "bytes" if is_memory else kind.unit
        average = kind.total / kind.keys if kind.keys else 0
        part = f"({share(kind.keys, seen)} of keys, avg size {average:.2f})"
        lines.append(f"{kind.keys} {kind.name}s with {kind.total} {unit} {part}")
    return "\n".join(lines)
