"""`--scan`: print one key per line. The key analysis modes share the SCAN loop.

--pattern, --quoted-pattern and --count set the arguments of SCAN, and -i sleeps between calls. As in
redis-cli, keys are quoted only on a terminal. SCAN may return a key twice while the server resizes its table.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from typing import Final

from redoubt.cli.options import Options, OutputFormat
from redoubt.cli.output import encode
from redoubt.resp.inline import quoted
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.connection import Client, LinkError

# The server's default of 10 costs a round trip per ten keys. 1,000 keys take about half a millisecond.
SCAN_COUNT: Final = 1000


def run(options: Options) -> int:
    """Print all keys and return the exit code."""
    client = Client(options)
    client.connect()
    is_quoted = options.output_format is OutputFormat.FORMATTED
    for keys in scan_batches(client, options):
        lines = [encode(quoted(key)) if is_quoted else key for key in keys]
        sys.stdout.buffer.write(b"".join(line + b"\n" for line in lines))
        if options.interval_s:
            sys.stdout.buffer.flush()
            time.sleep(options.interval_s)
    sys.stdout.buffer.flush()
    return 0


def scan_batches(client: Client, options: Options) -> Iterator[list[bytes]]:
    """Yield the keys of each SCAN call. Raises LinkError, also for an error reply."""
    cursor = b"0"
    # -i asks for a light load, so keep the server's small default count.
    count = options.count or (0 if options.interval_s else SCAN_COUNT)
    while True:
        words = [b"SCAN", cursor]
        if options.pattern:
            words += [b"MATCH", options.pattern]
        if count:
            words += [b"COUNT", b"%d" % count]
        reply = client.exchange(words)
        if isinstance(reply, ErrorReply):
            raise LinkError(f"SCAN error: {reply.text.decode(errors='replace')}")
        if not (isinstance(reply, list) and len(reply) == 2):
            raise LinkError("Invalid element count from SCAN!")
        cursor, keys = reply
        yield keys
        if cursor == b"0":
            return
