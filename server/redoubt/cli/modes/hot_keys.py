"""`--hotkeys`: find the most accessed keys by their LFU counters.

The mode runs OBJECT FREQ on every key and reports the top 16. The server refuses that command unless
maxmemory-policy is an LFU policy. The tests compare the output with redis-cli 7.0.
"""

from __future__ import annotations

import sys
from typing import Final

from redoubt.cli.modes.key_analysis import begin, pipeline, scan_keys, share
from redoubt.cli.options import Options
from redoubt.cli.progress import ProgressBar
from redoubt.resp.inline import quoted
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.connection import Client, LinkError

SHOWN_KEYS: Final = 16  # redis-cli: HOTKEYS_SAMPLE


def run(options: Options) -> int:
    """Scan all keys and return the exit code."""
    client = Client(options)
    total = begin(client, "hot")
    hottest: list[tuple[int, bytes]] = []
    seen = 0
    with ProgressBar("Sampling keys", total) as progress:
        for keys in scan_keys(client, options):
            for key, counter in zip(keys, counters(client, keys), strict=True):
                done = share(seen, total)
                seen += 1
                if not counter or (len(hottest) == SHOWN_KEYS and counter <= hottest[-1][0]):
                    continue
                if any(known == key for _, known in hottest):  # SCAN may return a key twice.
                    continue
                hottest = sorted([*hottest, (counter, key)], key=lambda row: -row[0])[:SHOWN_KEYS]
                progress.print_line(f"[{done}] Hot key '{quoted(key)}' found so far with counter {counter}")
            progress.update(seen)
    print(f"\n-------- summary -------\n\nSampled {seen} keys in the keyspace!")
    for counter, key in hottest:
        print(f"hot key found with counter: {counter}\tkeyname: {quoted(key)}")
    return 0


def counters(client: Client, keys: list[bytes]) -> list[int]:
    """Return the logarithmic access counter of each key. Raises LinkError without an LFU policy."""
    found = []
    for key, reply in zip(keys, pipeline(client, [[b"OBJECT", b"FREQ", key] for key in keys]), strict=True):
        if isinstance(reply, ErrorReply):
            raise LinkError(f"Error: {reply.text.decode(errors='replace')}")
        if reply is None:
            print(f"Warning: OBJECT freq on '{quoted(key)}' failed (may have been deleted)", file=sys.stderr)
        found.append(reply or 0)
    return found
