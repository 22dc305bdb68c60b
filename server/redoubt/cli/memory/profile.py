"""`--memory-profile`: the data of one server for `kubectl redoubt memory`, which runs this mode in each Pod.

Each output line is a JSON object. Plugins of other versions read these fields, so they must stay:

    info      The fields of INFO. This line comes first.
    examined  The number of keys that the walk has passed.
    keys      Further rows of MEMORY SAMPLE. Each character of a name stands for one byte (Latin-1).
    hot       The busiest keys with their CPU time in microseconds, and `hotTotal` for all keys.
    hotError  Why the busiest keys could not be measured.
    done      The output is complete.

The mode shares the container of a server that may be nearly full, so it keeps few rows in memory.
"""

from __future__ import annotations

import heapq
import json
import time
from contextlib import closing
from dataclasses import replace
from typing import Any, Final

from redoubt.cli.options import Options, UsageError
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.connection import Client, LinkError

LARGEST_KEYS: Final = 50
# A key must exceed the known largest keys by this much. Otherwise all keys of one size would be returned.
LARGER_BY_BYTES: Final = 32
# The keys that the walk passes, and the rows that it selects, until the next line.
EXAMINED_PER_LINE: Final = 200_000
ROWS_PER_LINE: Final = 500
NAME_BYTES_MAX: Final = 256


def run(options: Options) -> int:
    """Print the profile and return the exit code. Raises LinkError or UsageError."""
    samples = _number("--memory-profile", options.mode_value)
    hot_s = _number("--memory-hot-seconds", options.mode_options.get("--memory-hot-seconds", "0"))
    with closing(Client(replace(options, protocol=2))) as client:
        lines = _ask(client, "INFO memory cache keyspace search").decode(errors="replace").splitlines()
        _print({"info": dict(line.split(":", 1) for line in lines if ":" in line)})
        _walk(client, samples)
        if hot_s:  # The walk has proven that the user may read all keys.
            _print(_hot_keys(client, hot_s))
    _print({"done": True})
    return 0


def _walk(client: Client, samples: int) -> None:
    cursor = examined = printed = 0
    largest = [0] * LARGEST_KEYS
    rows: list[list[Any]] = []
    while True:
        command = f"MEMORY SAMPLE {cursor} SAMPLES {samples} MINBYTES {largest[0] + LARGER_BY_BYTES}"
        following, count, selected = _ask(client, command)
        cursor, examined = int(following), examined + count
        for name, length, database, slot, kind, size, has_ttl, weight in selected:
            heapq.heappushpop(largest, size)
            text = name.decode("latin-1")
            rows.append([text, length, database, slot, kind.decode(), size, has_ttl, float(weight)])
        if not cursor or len(rows) >= ROWS_PER_LINE or examined - printed >= EXAMINED_PER_LINE:
            _print({"examined": examined, "keys": rows})
            rows, printed = [], examined
        if not cursor:
            return


def _hot_keys(client: Client, seconds: int) -> dict[str, Any]:
    """Run HOTKEYS. Its DURATION ends the measurement even if this program is interrupted."""
    try:
        _ask(client, f"HOTKEYS START METRICS 1 CPU COUNT {LARGEST_KEYS} DURATION {seconds}")
        time.sleep(seconds)
        reply = _ask(client, "HOTKEYS GET")
    except LinkError as error:
        return {"hotError": str(error)}
    fields = dict(zip(reply[0][::2], reply[0][1::2], strict=True)) if reply else {}
    keys = fields.get(b"by-cpu-time-us")
    if keys is None:
        return {"hotError": "Another client has reset HOTKEYS."}
    names = [name[:NAME_BYTES_MAX].decode("latin-1") for name in keys[::2]]
    return {
        "hot": list(zip(names, keys[1::2], strict=True)),
        "hotTotal": fields[b"all-commands-all-slots-us"],
    }


def _ask(client: Client, command: str) -> Any:
    reply = client.exchange(command.encode().split())
    if isinstance(reply, ErrorReply):
        raise LinkError(reply.text.decode(errors="replace"))
    return reply


def _number(option: str, text: str) -> int:
    if not text.isdecimal():
        raise UsageError(f"Invalid value for {option}: '{text}'")
    return int(text)


def _print(fields: dict[str, Any]) -> None:
    print(json.dumps(fields), flush=True)
