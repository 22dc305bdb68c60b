"""`redoubt-cli --memory-advice`: sample a server and print the estimated savings.

The report lists each optimization that would save at least 1% of the dataset, largest first. For Redoubt the
advice is often a directive. For Redis and Valkey, some advice requires changes in the application. The mode
changes neither data nor configuration.
"""

from __future__ import annotations

import re
import sys
import textwrap
import time
from dataclasses import replace
from typing import Final

from redoubt.cli.memory.layout import Layout, RedisLayout, RedoubtLayout
from redoubt.cli.memory.optimizations import Advice, Server, advise
from redoubt.cli.memory.sampling import CommandRefused, Samples, sample_keys
from redoubt.cli.options import Options
from redoubt.reports.memory_report import human
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.connection import Client, LinkError

# 5,000 keys take about a second, and estimate a share of 20% to about one percentage point.
SAMPLES: Final = 5_000
# Smaller savings are not reported.
PERCENT_MIN: Final = 1
LINE: Final = 100
INDENT: Final = " " * 10
DIRECTIVES: Final = ("*-max-listpack-*", "set-max-intset-entries", "list-compress-depth", "value-compression")


def run(options: Options) -> int:
    """Print the report and return the exit code."""
    count = options.mode_options.get("--memory-samples", str(SAMPLES))
    if not count.isdigit() or count == "0":
        print(f"Invalid value for --memory-samples: '{count}'", file=sys.stderr)
        return 1
    client = Client(replace(options, protocol=2))
    started = time.monotonic()
    try:
        client.connect()
        samples, server, used = inspect_server(client, int(count))
    except (LinkError, CommandRefused) as error:
        print(error, file=sys.stderr)
        return 1
    finally:
        client.close()
    print(
        f"{client.host}:{client.port} holds {samples.keys_total} keys in {human(used)}. "
        f"Sampled {len(samples.sampled)} keys in {time.monotonic() - started:.1f} s."
    )
    print(
        format_advice(
            [one for one in advise(samples, server) if one.saved_bytes * 100 >= used * PERCENT_MIN], used
        )
    )
    return 0


def inspect_server(client: Client, count: int) -> tuple[Samples, Server, int]:
    """Return the samples, the server's layout and directives, and the dataset size in bytes."""
    info = read_info(client)
    databases = {
        int(name[2:]): int(value.split(",")[0].removeprefix("keys="))
        for name, value in info.items()
        if name.startswith("db") and name[2:].isdigit()
    }
    directives: dict[str, str] = {}
    for pattern in DIRECTIVES:
        reply = client.exchange([b"CONFIG", b"GET", pattern.encode()])
        if isinstance(reply, list):  # Some managed services refuse CONFIG.
            words = [word.decode() for word in reply]
            directives.update(zip(words[::2], words[1::2], strict=True))
    keys = sum(databases.values())
    samples = sample_keys(client, databases, count)
    layout: Layout
    if "redoubt_version" in info:
        layout = RedoubtLayout(_table_bytes(client) // max(keys, 1))
    else:
        layout = RedisLayout(samples, info.get("cluster_enabled") == "1", _quantum(client))
    used = int(info["used_memory"])
    return samples, Server(layout, directives), used - int(info.get("mem_clients_normal", "0"))


def read_info(client: Client) -> dict[str, str]:
    """Return the fields of INFO. Raises CommandRefused."""
    reply = client.exchange([b"INFO"])
    if isinstance(reply, ErrorReply) or not isinstance(reply, bytes):
        raise CommandRefused(f"INFO: {reply.text.decode() if isinstance(reply, ErrorReply) else reply!r}")
    lines = reply.decode(errors="replace").splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)


def _quantum(client: Client) -> int:
    """Return the spacing of jemalloc's small size classes, or 0 if the server does not report it."""
    reply = client.exchange([b"MEMORY", b"MALLOC-STATS"])
    found = re.search(rb"Quantum size: (\d+)", reply) if isinstance(reply, bytes) else None
    return int(found[1]) if found else 0


def _table_bytes(client: Client) -> int:
    """Return the memory used by the hash tables of all databases."""
    reply = client.exchange([b"MEMORY", b"STATS"])
    if not isinstance(reply, list):
        return 0
    databases = [
        value for name, value in zip(reply[::2], reply[1::2], strict=True) if name.startswith(b"db.")
    ]
    return sum(value[1] for value in databases)


def format_advice(advice: list[Advice], used: int) -> str:
    """Format the report."""
    if not advice:
        return "\nNo optimization would save at least 1% of the memory."
    lines = ["", "Estimated savings (optimizations that affect the same keys do not add up):"]
    for one in advice:
        percent = 100 * one.saved_bytes // max(used, 1)
        margin = f" +- {human(one.margin_bytes)}" if one.margin_bytes else ""
        lines += [
            "",
            f"{human(one.saved_bytes):>9}{margin} ({percent} %): {one.optimization}, {one.keys} keys",
            *textwrap.wrap(
                one.how, LINE, initial_indent=INDENT, subsequent_indent=INDENT, break_on_hyphens=False
            ),
        ]
    return "\n".join(lines)
