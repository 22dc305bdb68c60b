"""Compare the CPU time of a master and its replica with Redis 8.8 and Valkey 9.1, in the Pod profile.

    python -m bench.pod [--rows REGEX] [--held-out] [--server PATH] [--baseline PATH] [--rounds N] [--write
    FILE]

The servers have the configuration of `manifests/samples/cluster.yaml`, and the features that a row names.
Automatic snapshots are off, because snapshots have their own rows. CPU time includes threads and children.
The servers take turns at short bursts, and each round starts new processes. A ratio is the time of the
better reference server divided by that of Redoubt. An unexpected reply or a lost replica stops the run.
"""

from __future__ import annotations

import argparse
import re
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import geometric_mean, median
from typing import Final

from bench.support.masters import NO_SNAPSHOTS, REFERENCES, Master, pinned, process_cpu_ns
from bench.support.pod_rows import held_out, tuned
from bench.support.pod_rows.row import Dataset, Pod, Traffic
from bench.support.ratios import cost_cell, ratio_cell, ratio_of
from bench.support.report import (
    MEASURED_WITH,
    WRITE_HELP,
    describe_run,
    display_name,
    machine,
    publish,
    row_of,
    table_of,
)
from bench.support.servers import BUILDS, peers
from bench.support.traffic.workload import bursts_of
from bench.support.workloads import Batch, batches
from testbed.pods.certificates import client_context
from testbed.pods.client import Violation, has_error
from testbed.pods.member import Member
from testbed.pods.profile import NO_FAILURE_DETECTION, PASSWORD, PodProfile, pod_profile
from testbed.pods.shard import Shard, running_shard, serve_all_slots, wait_until

SECTION: Final = "CPU time in a Pod"
OURS: Final = "Redoubt"
BASELINE: Final = "Baseline"
SINGLE: Final = "single requests"
PIPELINED: Final = "pipelined requests"
SNAPSHOTS: Final = "snapshots"
KINDS: Final = (SINGLE, PIPELINED, SNAPSHOTS)
BURSTS: Final = 12
WARM_UP_BURSTS: Final = 2
# A poll costs CPU time too.
SNAPSHOT_POLL_S: Final = 0.25

# The work, and the features of the Pod.
Title = tuple[str, str]
# A title, a server, and the CPU microseconds of one unit of work.
Sample = tuple[Title, str, float]
Programs = Mapping[str, list[str]]


def main() -> None:
    options = parse_options()
    programs = {OURS: [options.server], **peers(REFERENCES)}
    if options.baseline:
        programs[BASELINE] = [options.baseline]
    run = describe_run(f"{options.rounds} rounds", machine())
    samples: list[Sample] = []
    for number in range(options.rounds):
        print(f"Round {number + 1} of {options.rounds}", file=sys.stderr)
        for pod in dict.fromkeys(row.pod for row in options.traffic):
            samples += measure_traffic([row for row in options.traffic if row.pod == pod], programs)
        for dataset in options.datasets:
            filling = batches(dataset.all_commands())
            for name, command in programs.items():
                times_us = measure_snapshots(profile_of(Pod(), command), filling, dataset.keys)
                samples += zip(snapshot_titles(dataset), (name, name), times_us, strict=True)
    publish(f"{table(samples)}\n\n{MEASURED_WITH} {run}.", SECTION, options.write)


def parse_options() -> argparse.Namespace:
    """Parse the command line. `traffic` and `datasets` have the selected rows."""
    parser = argparse.ArgumentParser(description="Compare the CPU time of a Pod with Redis and Valkey.")
    parser.add_argument(
        "--rows", type=re.compile, default="", help="Regular expression to search for in rows."
    )
    parser.add_argument("--held-out", action="store_true", help="Add the held-out rows, as --write does.")
    parser.add_argument("--server", default=BUILDS["compiled"], help="Default: the compiled redoubt-server.")
    parser.add_argument("--baseline", help="Path of a second redoubt-server to compare with.")
    parser.add_argument("--rounds", type=int, default=3, help="Number of rounds. Default: 3.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    modules = [tuned, held_out] if options.held_out or options.write else [tuned]
    matches = options.rows.search
    options.traffic = [
        row for one in modules for row in one.TRAFFIC if matches(", ".join(traffic_title(row)))
    ]
    options.datasets = [row for one in modules for row in one.DATASETS if matches(snapshot_titles(row)[0][0])]
    if not Path(options.server).is_file():
        parser.error(f"{options.server} does not exist. Run `make compiled`, or name another server.")
    if options.rounds < 1 or not (options.traffic or options.datasets):
        parser.error("--rounds and --rows select nothing")
    return options


def profile_of(pod: Pod, command: Sequence[str]) -> PodProfile:
    return pod_profile(
        "cluster",
        command,
        overrides=NO_SNAPSHOTS | NO_FAILURE_DETECTION,
        memory={"evictionPolicy": pod.policy},
        persistence={"mode": "aof" if pod.has_aof else "none"},
        tls={"mode": "Required"} if pod.has_tls else {},
    )


def traffic_title(row: Traffic) -> Title:
    pod = row.pod
    features = {"AOF": pod.has_aof, "TLS": pod.has_tls, f"full `{pod.policy}`": pod.policy != Pod().policy}
    return row.workload.name, ", ".join(name for name, is_on in features.items() if is_on)


def snapshot_titles(dataset: Dataset) -> list[Title]:
    return [(f"{work} of {dataset.name}, per key", "") for work in ("BGSAVE", "Full sync")]


def measure_traffic(rows: list[Traffic], programs: Programs) -> Iterator[Sample]:
    """Start a shard of each program, and measure rows that have the same Pod."""
    with ExitStack() as stack:
        shards = {
            name: stack.enter_context(running_shard(profile_of(rows[0].pod, command)))
            for name, command in programs.items()
        }
        stack.enter_context(pinned([Master(name, *shard.members) for name, shard in shards.items()]))
        # A new replica repeats its first sync if the master has yet to answer on the cluster bus.
        syncs = {name: shard.master.counter("sync_full") for name, shard in shards.items()}
        for row in rows:
            yield from measure_bursts(row, shards)
        for name, shard in shards.items():
            shard.wait_for_replica()
            if shard.master.counter("sync_full") != syncs[name]:
                logs = "\n".join(member.log() for member in shard.members)
                raise Violation(f"{name} lost its replica during the measurement:\n{logs}")


def measure_bursts(row: Traffic, shards: Mapping[str, Shard]) -> Iterator[Sample]:
    tls, workload = client_context() if row.pod.has_tls else None, row.workload
    with ExitStack() as stack:
        turns = []
        for name, shard in shards.items():
            turns.append((name, stack.enter_context(bursts_of(workload, shard.master.port, PASSWORD, tls))))
            shard.wait_for_replica()
        for number in range(WARM_UP_BURSTS + BURSTS):
            for name, burst in turns:
                before_us = cpu_us(*shards[name].members)
                burst(number)
                burst_us = cpu_us(*shards[name].members) - before_us
                if number >= WARM_UP_BURSTS:
                    yield traffic_title(row), name, burst_us / workload.steps / workload.units
            turns = [*turns[1:], turns[0]]


def measure_snapshots(profile: PodProfile, filling: list[Batch], keys: int) -> tuple[float, float]:
    """Return the CPU time per key of a save, and of both ends of a full sync."""
    with Member("master", profile) as master, Member("replica", profile) as replica:
        master.start()
        serve_all_slots(master)
        if any(has_error(master.client.exchange(batch.data)) for batch in filling):
            raise Violation(f"{profile.command[0]} refused a part of the dataset")
        before_us = cpu_with_children_us(master)
        master.client.must("BGSAVE")
        save_us = cpu_with_children_us(master) - before_us
        replica.start()
        shard = Shard(master, replica)
        before_us = cpu_with_children_us(master) + cpu_us(replica)
        shard.attach_replica()
        wait_until(lambda: _has_synced(replica), "the replica has synced")
        sync_us = cpu_with_children_us(master) + cpu_us(replica) - before_us
        if replica.client.must("DBSIZE") != keys or not (master.data / "dump.rdb").exists():
            raise Violation(f"{profile.command[0]} did not save or copy the dataset")
    return save_us / keys, sync_us / keys


def _has_synced(replica: Member) -> bool:
    time.sleep(SNAPSHOT_POLL_S)
    return replica.client.info("replication").get("master_link_status") == "up"


def cpu_us(*members: Member) -> float:
    return sum(process_cpu_ns(member.process.pid) for member in members) / 1000


def cpu_with_children_us(member: Member, poll_s: float = SNAPSHOT_POLL_S) -> float:
    """Wait for the end of a snapshot, because only then does the time of a child count."""
    while (info := member.client.info("persistence", "cpu"))["rdb_bgsave_in_progress"] != "0":
        time.sleep(poll_s)
    return cpu_us(member) + 1e6 * (
        float(info["used_cpu_sys_children"]) + float(info["used_cpu_user_children"])
    )


def table(samples: list[Sample]) -> str:
    """Return the median times, the ratios that follow from those medians, and the geometric means."""
    times_us: dict[Title, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for title, name, time_us in samples:
        times_us[title][name].append(time_us)
    unseen = [*map(traffic_title, held_out.TRAFFIC)]
    unseen += [title for dataset in held_out.DATASETS for title in snapshot_titles(dataset)]
    names = list(dict.fromkeys([OURS, *REFERENCES, *(name for _, name, _ in samples)]))
    rows, ratios = [], {}
    for title, times in times_us.items():
        cells = {name: cost_cell(median(times[name])) for name in names}
        ratios[title] = ratio_of(cells[OURS], *(cells[name] for name in REFERENCES))
        work = title[0] + " (held out)" * (title in unseen)
        rows.append(row_of([work, title[1], *cells.values(), ratio_cell(ratios[title])]))
    groups = {kind: {title for title in ratios if kind_of(title[0]) == kind} for kind in KINDS}
    groups = {kind: titles for kind, titles in groups.items() if len(titles) < len(ratios)}
    groups |= {"the held-out rows": ratios.keys() & unseen, "all rows": set(ratios)}
    for label, titles in groups.items():
        if titles:
            mean = geometric_mean(ratios[title] for title in titles)
            rows.append(row_of([f"Geometric mean of {label}", *[""] * (1 + len(names)), ratio_cell(mean)]))
    head = ["Work", "Pod", *(f"{display_name(name)} µs" for name in names), "Ratio"]
    return "\n".join(table_of(row_of(head), rows))


def kind_of(work: str) -> str:
    """Return the mean that includes a row. A new connection is not a request, and has its own goal."""
    if work.startswith("Connect"):
        return ""
    if work.endswith("per key"):
        return SNAPSHOTS
    return PIPELINED if work.startswith("Pipelined") else SINGLE


if __name__ == "__main__":
    main()
