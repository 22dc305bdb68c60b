"""`--latency`, `--latency-history` and `--intrinsic-latency`: measure server and system latency.

The first two send PING every 10 ms and report milliseconds. A terminal shows live results. Otherwise one line
of `min max average samples` follows after a second, or every 15 seconds with --latency-history. -i changes
both intervals. Intrinsic latency is the longest stall of a loop that only reads the clock, which bounds the
latency of any server on the machine.

Source: redis-cli 7.0 and the Redis documentation on diagnosing latency.
"""

from __future__ import annotations

import time
from typing import Final

from redoubt.cli.options import Options, OutputFormat, UsageError
from redoubt.toolkit.connection import Client

SAMPLE_S: Final = 0.01
ONCE_S: Final = 1.0
HISTORY_S: Final = 15.0
CLEAR_LINE: Final = "\x1b[0G\x1b[2K"


class Samples:
    """The latency statistics of the current interval."""

    def __init__(self) -> None:
        self.started = time.monotonic()
        self.lowest = self.highest = self.total = self.count = 0

    def add(self, taken_ms: int) -> None:
        self.lowest = min(self.lowest, taken_ms) if self.count else taken_ms
        self.highest = max(self.highest, taken_ms)
        self.total += taken_ms
        self.count += 1

    def format(self, output_format: OutputFormat) -> str:
        average = self.total / self.count
        if output_format is OutputFormat.FORMATTED:
            return f"min: {self.lowest}, max: {self.highest}, avg: {average:.2f} ({self.count} samples)"
        row = (str(self.lowest), str(self.highest), f"{average:.2f}", str(self.count))
        return ("," if output_format is OutputFormat.CSV else " ").join(row)


def run(options: Options) -> int:
    """Measure for one interval or until Ctrl-C, and return the exit code."""
    assert options.mode is not None
    if options.mode.name == "--intrinsic-latency":
        return measure_intrinsic_latency(options.mode_value)
    has_history = options.mode.name == "--latency-history"
    is_live = options.output_format is OutputFormat.FORMATTED
    interval_s = options.interval_s or (HISTORY_S if has_history else ONCE_S)
    client = Client(options)
    client.connect()
    samples = Samples()
    while True:
        started = time.monotonic()
        client.exchange([b"PING"])
        samples.add(int((time.monotonic() - started) * 1000))
        if is_live:
            print(CLEAR_LINE + samples.format(options.output_format), end="", flush=True)
        age_s = time.monotonic() - samples.started
        if age_s > interval_s and (has_history or not is_live):
            print(
                f" -- {age_s:.2f} seconds range" if is_live else samples.format(options.output_format),
                flush=True,
            )
            if not has_history:
                return 0
            samples = Samples()
        time.sleep(SAMPLE_S)


def measure_intrinsic_latency(seconds: str) -> int:
    """Read the clock in a loop, print the longest gaps and return the exit code."""
    if not seconds.isdigit():
        raise UsageError(f"Invalid value for --intrinsic-latency: '{seconds}'")
    clock = time.perf_counter_ns
    started = before = clock()
    end = started + int(seconds) * 1_000_000_000
    rounds = longest = 0
    while before < end:
        now = clock()
        gap = now - before
        before = now
        rounds += 1
        if gap > longest:
            longest = gap
            print(f"Max latency so far: {longest // 1000} microseconds.", flush=True)
            before = clock()  # Exclude the time spent printing.
    average = (before - started) / max(rounds, 1)
    each = f"{average / 1000:.4f} microseconds / {average:.2f} nanoseconds per run"
    print(f"\n{rounds} total runs (avg latency: {each}).")
    print(f"Worst run took {longest / average if average else 0:.0f}x longer than the average latency.")
    return 0
