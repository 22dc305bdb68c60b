"""`--latency-dist`: print the latency distribution as one row of colours per second (or -i).

Each column is a latency bucket. Its colour, from black through grey to red, shows the share of replies in
that bucket. The terminal needs 256 colours. Buckets, colours and legend match redis-cli.
"""

from __future__ import annotations

import time
from typing import Final

from redoubt.cli.modes.latency import SAMPLE_S
from redoubt.cli.options import Options
from redoubt.toolkit.connection import Client

# The upper bound of each bucket. Slower replies go into the last column.
LIMITS_US: Final = (
    10, 125, 250, 500, *range(1000, 10_000, 1000), *range(10_000, 60_000, 10_000),
    *range(100_000, 600_000, 100_000), 1_000_000, 2_000_000, 4_000_000, 8_000_000, 16_000_000, 30_000_000,
    60_000_000,
)  # fmt: skip
SIGNS: Final = ".-*#123456789ABCDEFGHIJKLMNOPQ?"
COLOURS: Final = (0, 233, 234, 235, 237, 239, 241, 243, 245, 247, 144, 143, 142, 184, 226, 214, 208, 202, 196)
ROWS_PER_LEGEND: Final = 20
LEGEND: Final = """\
---------------------------------------------
. - * #          .01 .125 .25 .5 milliseconds
1,2,3,...,9      from 1 to 9     milliseconds
A,B,C,D,E        10,20,30,40,50  milliseconds
F,G,H,I,J        .1,.2,.3,.4,.5       seconds
K,L,M,N,O,P,Q,?  1,2,4,8,16,30,60,>60 seconds
From 0 to 100%: {colours}
---------------------------------------------"""


def run(options: Options) -> int:
    """Print rows until Ctrl-C."""
    client = Client(options)
    client.connect()
    colours = "".join(f"\x1b[48;5;{colour}m " for colour in COLOURS) + "\x1b[0m"
    number = 0
    while True:
        if number % ROWS_PER_LEGEND == 0:
            print(LEGEND.format(colours=colours))
        print(row(sampled(client, options.interval_s or 1.0)), flush=True)
        number += 1


def sampled(client: Client, duration_s: float) -> list[int]:
    """Send PINGs for `duration_s` and return the count of each bucket."""
    counts = [0] * len(SIGNS)
    end = time.monotonic() + duration_s
    while not any(counts) or time.monotonic() < end:
        started = time.monotonic()
        client.exchange([b"PING"])
        taken_us = (time.monotonic() - started) * 1_000_000
        counts[sum(limit < taken_us for limit in LIMITS_US)] += 1
        time.sleep(SAMPLE_S)
    return counts


def row(counts: list[int]) -> str:
    """Format one row. A non-empty bucket is never black."""
    total = sum(counts)
    shown = ["\x1b[38;5;0m"]
    for sign, count in zip(SIGNS, counts, strict=True):
        colour = COLOURS[-(-count * (len(COLOURS) - 1) // total)]
        shown.append(f"\x1b[48;5;{colour}m{sign}")
    return "".join(shown) + "\x1b[0m"
