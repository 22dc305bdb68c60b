"""LATENCY: latency monitor events and per-command histograms.

`redoubt.statistics.latency` records events if latency-monitor-threshold is set. The histograms are stored in
the command table and are always enabled.

Reference: the LATENCY pages of the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import (
    ADMIN,
    LOADING,
    NOSCRIPT,
    SERVER,
    STALE,
    Row,
    all_rows,
    command,
    container,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import OF_ALL_NODES
from redoubt.commands.arguments import Arguments
from redoubt.resp.replies import ErrorReply, MapReply, Reply, Verbatim
from redoubt.statistics.latency import COMMAND, EVICTION_CYCLE, EXPIRE_CYCLE, FAST_COMMAND, LatencyEvent

if TYPE_CHECKING:
    from redoubt.state.server import Session

ADMIN_FLAGS: Final = ADMIN | NOSCRIPT | LOADING | STALE
# The size of LATENCY GRAPH, which has one column per sample.
COLUMNS_MAX: Final = 80
ROWS: Final = 4
# The characters for the top of a column within a row, from low to high.
COLUMN_TOPS: Final = "_o#"
_ADVICE: Final = {
    COMMAND: "Run SLOWLOG GET to find the slow commands. A command that visits many elements blocks all "
    "other clients.",
    FAST_COMMAND: "Normally fast commands were slow. Check the host for CPU contention and swapping. Freeing "
    "a very large value (UNLINK, lazy expiration) can also cause this.",
    EXPIRE_CYCLE: "Many keys expire at the same time. Add jitter to their TTLs, or lower "
    "active-expire-effort.",
    EVICTION_CYCLE: "Writes wait for eviction because used memory is at maxmemory. Raise maxmemory or store "
    "less data.",
}

container("LATENCY", group=SERVER, since="2.8.13", summary="Inspect latency events and command latency.")


@command(
    "LATENCY LATEST",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.8.13",
    complexity="O(1)",
    tips=OF_ALL_NODES,
    summary="Return the time and duration of the latest spike, and the maximum, for each event.",
)
def latency_latest(ctx: Session, argv: list[bytes]) -> Reply:
    replies: list[Reply] = []
    for name, event in ctx.state.latency.events.items():
        second, duration_ms = event.samples[-1]
        replies.append([name, second, duration_ms, event.longest_ms])
    return replies


@command(
    "LATENCY HISTORY",
    "event",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.8.13",
    complexity="O(1)",
    summary="Return the recent spikes of a latency event as timestamps and milliseconds.",
    tips=OF_ALL_NODES,
)
def latency_history(ctx: Session, argv: list[bytes]) -> Reply:
    """Return up to 160 samples, oldest first."""
    event = ctx.state.latency.events.get(argv[2])
    return [] if event is None else [[second, duration_ms] for second, duration_ms in event.samples]


@command(
    "LATENCY RESET",
    "[event [event ...]]",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.8.13",
    complexity="O(1)",
    summary="Clear the samples of the named latency events, or of all events.",
    tips=("request_policy:all_nodes", "response_policy:agg_sum"),
)
def latency_reset(ctx: Session, argv: list[bytes]) -> Reply:
    """Return the number of events that were reset."""
    return ctx.state.latency.reset(argv[2:])


@command(
    "LATENCY GRAPH",
    "event",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.8.13",
    complexity="O(1)",
    summary="Draw the samples of a latency event as an ASCII chart.",
    tips=OF_ALL_NODES,
)
def latency_graph(ctx: Session, argv: list[bytes]) -> Reply:
    event = ctx.state.latency.events.get(argv[2])
    if event is None:
        return ErrorReply(b"ERR No samples available for event '%s'" % argv[2])
    return Verbatim(render_graph(argv[2].decode("latin-1"), event, ctx.now_ms // 1000).encode("latin-1"))


def render_graph(name: str, event: LatencyEvent, now_s: int) -> str:
    """Draw the latest samples as columns above their ages, as Redis does. Each row has three levels."""
    samples = event.samples[-COLUMNS_MAX:]
    low = min(duration_ms for _, duration_ms in samples)
    high = max(duration_ms for _, duration_ms in samples)
    lines = [
        f"{name} - high {high} ms, low {low} ms (all time high {event.longest_ms} ms)",
        "-" * COLUMNS_MAX,
    ]
    steps = ROWS * len(COLUMN_TOPS)
    heights = [
        min(steps * (duration_ms - low) // max(high - low, 1), steps - 1) for _, duration_ms in samples
    ]
    for row in range(ROWS - 1, -1, -1):
        lines.append("".join([_graph_cell(height - row * len(COLUMN_TOPS)) for height in heights]))
    ages = [format_age(now_s - second) for second, _ in samples]
    lines.append(" " * len(samples))
    for index in range(max(len(text) for text in ages)):
        lines.append("".join([text[index] if index < len(text) else " " for text in ages]))
    return "\n".join(lines) + "\n"


def _graph_cell(height: int) -> str:
    """Return the character for a column that ends `height` levels above the bottom of the row."""
    if height < 0:
        return " "
    return COLUMN_TOPS[height] if height < len(COLUMN_TOPS) else "|"


def format_age(seconds: int) -> str:
    """Format an age in the largest unit that fits."""
    for unit, letter in ((86400, "d"), (3600, "h"), (60, "m")):
        if seconds >= unit:
            return f"{seconds // unit}{letter}"
    return f"{seconds}s"


@command(
    "LATENCY DOCTOR",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.8.13",
    complexity="O(1)",
    tips=OF_ALL_NODES,
    summary="Report the recorded latency spikes and suggest remedies.",
)
def latency_doctor(ctx: Session, argv: list[bytes]) -> Reply:
    monitor = ctx.state.latency
    if not monitor.events:
        if not monitor.threshold_us:
            text = (
                "The latency monitor is disabled. Enable it with CONFIG SET latency-monitor-threshold "
                "<milliseconds>."
            )
        else:
            text = "No event has exceeded latency-monitor-threshold."
        return Verbatim(text.encode() + b"\n")
    lines = []
    for name, event in monitor.events.items():
        durations = [duration_ms for _, duration_ms in event.samples]
        period = max(event.samples[-1][0] - event.samples[0][0], 1)
        lines.append(
            f"{name.decode('latin-1')}: {len(durations)} latency spike(s) in {format_age(period)}, average "
            f"{sum(durations) // len(durations)} ms, maximum {event.longest_ms} ms, latest "
            f"{format_age(max(ctx.now_ms // 1000 - event.samples[-1][0], 0))} ago."
        )
        lines.append(f"  {_ADVICE.get(name, 'Run LATENCY GRAPH to see when the spikes occurred.')}")
    return Verbatim("\n".join(lines).encode("latin-1") + b"\n")


@command(
    "LATENCY HISTOGRAM",
    "[command [command ...]]",
    group=SERVER,
    flags=ADMIN | NOSCRIPT | LOADING | STALE,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) for N commands",
    summary="Return a latency histogram of sampled calls for each command.",
    tips=OF_ALL_NODES,
)
def latency_histogram(ctx: Session, argv: list[bytes]) -> Reply:
    """Omit commands that have no samples. A container, such as CLIENT, stands for its subcommands."""
    arguments = Arguments(argv, 2)
    rows = all_rows()
    if arguments.has_more():
        names = dict.fromkeys([word.lower().decode("latin-1") for word in arguments.rest()])
        rows = [row for name in names for row in rows if name in (row.name, row.name.partition("|")[0])]
    return MapReply([(row.name.encode(), _histogram(row)) for row in rows if row.durations])


def _histogram(row: Row) -> MapReply:
    """Return cumulative call counts by upper bound in microseconds, omitting empty buckets."""
    seen = 0
    buckets = []
    for bits, count in enumerate(row.durations):
        seen += count
        if count:
            buckets.append((1 << bits, seen))
    return MapReply([(b"calls", row.calls), (b"histogram_usec", MapReply(buckets))])
