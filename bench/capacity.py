"""Compare how much data fits in a 256Mi Pod with Redis and Valkey, for the shapes of many applications.

    python -m bench.capacity [--shape REGEX] [--server COMMAND] [--cache DIRECTORY] [--write FILE]

Each server receives the same items until it returns OOM. A new Redoubt Pod then loads the RDB file of the
full Redis Pod. The exit code is 1 if a target is missed or a file does not load.
"""

from __future__ import annotations

import argparse
import json
import shutil
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import geometric_mean
from typing import Final

from bench.support.ratios import cost_cell, ratio_cell, ratio_of
from bench.support.report import (
    MEASURED_WITH,
    WRITE_HELP,
    describe_run,
    display_name,
    processors,
    publish,
    row_of,
    table_of,
)
from bench.support.servers import NEWEST_REDIS
from bench.support.shapes import pods
from bench.support.shapes.pods import OURS, PEERS, Filling, key_count
from bench.support.shapes.shape import Shape
from testbed.pods.client import Violation
from testbed.pods.profile import PodProfile

TITLE: Final = "Capacity"
RATIO_MIN: Final = 0.97
MEAN_MIN: Final = 1.2


def measure(shape: Shape, profiles: dict[str, PodProfile], cache: Path) -> dict[str, Filling]:
    """Fill each server, and load Redis's file. The results of the peers come from the cache if possible."""
    record, file = (cache / f"{shape.item.__name__}.{suffix}" for suffix in ("json", "rdb"))
    with ExitStack() as stack:
        names = [OURS] if record.exists() else list(profiles)
        members = {name: stack.enter_context(pods.running(profiles[name])) for name in names}
        found = pods.fill(members, shape)
        if redis := members.get(NEWEST_REDIS):
            redis.client.must("SAVE")
            shutil.move(redis.data / pods.RDB_FILE, file)
            record.write_text(json.dumps({"keys": key_count(redis), **{name: found[name] for name in PEERS}}))
    cached = json.loads(record.read_text())
    with pods.running(profiles[OURS], file) as loaded:
        if key_count(loaded) != cached["keys"]:
            raise Violation(f"Redoubt loaded {key_count(loaded)} of {cached['keys']} keys")
    return {name: Filling(*cached[name]) for name in PEERS} | {OURS: found[OURS]}


def capacity_ratio(found: dict[str, Filling]) -> float:
    return found[OURS].items / max(found[name].items for name in PEERS)


def resident_ratio(found: dict[str, Filling]) -> float:
    """Compare the real memory per item, which does not depend on how a server counts used_memory."""
    sizes = {name: one.resident_bytes / one.items for name, one in found.items()}
    return min(sizes[name] for name in PEERS) / sizes[OURS]


def row(name: str, found: dict[str, Filling], maxmemory_bytes: int) -> str:
    *peers, ours = (cost_cell(maxmemory_bytes / one.items) for one in found.values())
    return row_of([name, *peers, ours, ratio_cell(ratio_of(ours, *peers)), f"{resident_ratio(found):.2f}"])


def summary(results: dict[str, dict[str, Filling]], maxmemory_bytes: int) -> str:
    head = row_of(["Bytes per key or element", *map(display_name, (*PEERS, OURS)), "Ratio", "By RSS"])
    table = table_of(head, [row(name, found, maxmemory_bytes) for name, found in results.items()])
    mean, resident = (geometric_mean(map(one, results.values())) for one in (capacity_ratio, resident_ratio))
    means = f"The geometric mean is {mean:.2f}, and {resident:.2f} by RSS."
    return "\n".join([*table, "", f"{MEASURED_WITH} {describe_run(processors())}. {means}"])


def main() -> int:
    parser = argparse.ArgumentParser(description="Compare how much data fits in a Pod with Redis and Valkey.")
    pods.add_arguments(parser)
    parser.add_argument("--cache", type=Path, help="Directory that keeps the peers' results and files: 5 GB.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    profiles, shapes = pods.profiles_of(options.server, {}), pods.chosen_shapes(options)
    if options.cache:
        options.cache.mkdir(parents=True, exist_ok=True)
    results: dict[str, dict[str, Filling]] = {}
    for shape in shapes:
        with tempfile.TemporaryDirectory() as scratch:
            try:
                results[shape.name] = measure(shape, profiles, options.cache or Path(scratch))
                print(row(shape.name, results[shape.name], profiles[OURS].maxmemory_bytes), flush=True)
            except Violation as failure:
                print(f"{shape.name} FAILED: {failure}", flush=True)
    if len(results) < len(shapes):
        return 1
    publish(summary(results, profiles[OURS].maxmemory_bytes), TITLE, options.write)
    ratios = [capacity_ratio(found) for found in results.values()]
    return int(min(ratios) < RATIO_MIN or (not options.shape and geometric_mean(ratios) < MEAN_MIN))


if __name__ == "__main__":
    sys.exit(main())
