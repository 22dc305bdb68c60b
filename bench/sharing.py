"""Measure what one user's flood does to a light client, and what limits cost.

    python -m bench.sharing [--baseline REDOUBT_SERVER]

A light client sends a GET about every 2 ms while another user floods the server with deep pipelines, with
scripts of 1 ms, or with replies of 1 MiB. Redoubt runs each flood with and without a limit. Redis and Valkey
have no limits. With a limit, the light client's p99 must stay within 2 ms of its idle value, including the
first burst, and the flood's rate must be within 10% of the limit. The flooding client measures that rate.

The CPU time per command comes from short bursts that alternate between the servers, so that other load slows
all alike. It may rise by 2% over `--baseline`, a build without this feature, and by 8% with limits that the
user does not reach and a scrape every second. The exit status is 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import random
import socket
import statistics
import time
import urllib.request
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from bench.support.flood import PASSWORD, Load, flooding, log_in, round_trip
from bench.support.report import WRITE_HELP, Report, display_name
from bench.support.servers import BUILDS, NEWEST_REDIS, Server, peers
from redoubt.resp.replies import encode_command
from testbed.ports import free_port

SECTION: Final = "Limits per user"
PEERS: Final = (NEWEST_REDIS, "valkey-9")
BASELINE: Final = "Redoubt baseline"
MIB: Final = 1 << 20

P99_RISE_MS_MAX: Final = 2.0
RATE_ERROR_MAX: Final = 0.10
COST_MAX: Final = {"free": 1.02, "limited": 1.08}
# The rate is measured after the flood has spent its burst.
BURST_S: Final = 1.0
UNREACHED: Final = "connections=1000,commands=100000000,cpu=4000m,bandwidth=100gb"
COMMANDS_PER_BURST: Final = 640

GET: Final = Load(encode_command([b"GET", b"small"]), len(b"$5\r\nvalue\r\n"))
SET: Final = Load(encode_command([b"SET", b"small", b"value"]), len(b"+OK\r\n"))
GET_LARGE: Final = Load(encode_command([b"GET", b"large"]), len(b"$%d\r\n\r\n" % MIB) + MIB, 4, 8)
SCRIPT: Final = b"local n = 0 for i = 1, tonumber(ARGV[1]) do n = n + i end return 1"


@dataclass(frozen=True, slots=True)
class Flood:
    """A load, its limit in `user-limits`, and the commands per second that the limit allows."""

    name: str
    load: Load
    limit: str
    allowed_per_s: float


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure limits per user beside Redis and Valkey.")
    parser.add_argument(
        "--build", choices=["compiled", "interpreted"], default="compiled", help="Redoubt build."
    )
    parser.add_argument(
        "--baseline", help="redoubt-server of a build without limits, for the CPU comparison."
    )
    parser.add_argument("--seconds", type=float, default=4.0, help="Duration of each flood after its burst.")
    parser.add_argument("--bursts", type=int, default=300, help="Bursts for each CPU measurement.")
    parser.add_argument("--no-peers", action="store_true", help="Measure only Redoubt.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    report = Report(SECTION, options.write, options.build)
    metrics_port = free_port()
    with ExitStack() as stack:
        ours = start(stack, options.build, [BUILDS[options.build]], {"metrics-port": str(metrics_port)})
        others = [start(stack, *peer) for peer in peers(() if options.no_peers else PEERS).items()]
        missed = [line for server in (ours, *others) for line in measure_floods(server, options, report)]
        if options.baseline:
            others.append(start(stack, BASELINE, [options.baseline]))
        missed += measure_costs(ours, others, metrics_port, options.bursts, report)
    report.close()
    if missed:
        raise SystemExit("\n".join(f"Missed: {line}" for line in missed))


def start(stack: ExitStack, name: str, command: list[str], overrides: dict[str, str] | None = None) -> Server:
    """Start a server with the users and keys of this benchmark."""
    server = Server(name, command, is_cluster=False, overrides=overrides)
    stack.callback(server.clean)
    for user in ("light", "free", "limited"):
        server.ask("ACL", "SETUSER", user, "on", f">{PASSWORD}", "~*", "&*", "+@all")
    server.ask("SET", "small", "value")
    server.ask("SETRANGE", "large", str(MIB - 1), "x")
    return server


def measure_floods(server: Server, options: argparse.Namespace, report: Report) -> list[str]:
    """Report the light client's p99 and the rate of each flood. Return the missed targets."""
    script, script_us = script_of_1_ms(server)
    large_bytes = len(GET_LARGE.command) + GET_LARGE.reply_bytes
    floods = (
        Flood("deep pipelines", replace(GET, depth=2000, connections=8), "commands=20000", 20_000),
        Flood("scripts of 1 ms", replace(script, depth=10, connections=8), "cpu=250m", 250_000 / script_us),
        Flood("replies of 1 MiB", GET_LARGE, "bandwidth=50mb", 50 * MIB / large_bytes),
    )
    missed = []
    with log_in(server.port, "light") as light:
        idle_ms = p99_ms(latencies_s(light, options.seconds))
        report.figure("p99, idle", f"{idle_ms:.2f} ms", column=server.name)
        for flood in floods:
            busy_ms, per_s = run_flood(server, light, "free", flood.load, options.seconds)
            report.figure(f"p99, {flood.name}", f"{busy_ms:.2f} ms at {per_s:,.0f}/s", column=server.name)
            if server.name not in BUILDS:
                continue
            set_limits(server, flood.limit)
            busy_ms, per_s = run_flood(server, light, "limited", flood.load, options.seconds)
            what, share = f"p99, {flood.name}, `{flood.limit}`", per_s / flood.allowed_per_s
            report.figure(what, f"{busy_ms:.2f} ms at {share:.0%} of the limit")
            if busy_ms - idle_ms > P99_RISE_MS_MAX or abs(share - 1) > RATE_ERROR_MAX:
                missed.append(what)
    return missed


def run_flood(
    server: Server, light: socket.socket, user: str, load: Load, seconds: float
) -> tuple[float, float]:
    """Return the light client's p99 in milliseconds, and the flood's commands per second."""
    with flooding(server.port, user, load) as received:
        samples = latencies_s(light, BURST_S)
        began_s, before = time.perf_counter(), received.value
        samples += latencies_s(light, seconds)
        per_s = (received.value - before) / load.reply_bytes / (time.perf_counter() - began_s)
    server.ask("CLIENT", "KILL", "USER", user)
    return p99_ms(samples), per_s


def latencies_s(connection: socket.socket, seconds: float) -> list[float]:
    """Time single GETs. Random pauses keep the client out of step with the server's timers."""
    samples, end_s = [], time.perf_counter() + seconds
    while (began_s := time.perf_counter()) < end_s:
        round_trip([connection], GET)
        samples.append(time.perf_counter() - began_s)
        time.sleep(random.uniform(0.001, 0.003))
    return samples


def p99_ms(samples_s: list[float]) -> float:
    return 1000 * sorted(samples_s)[len(samples_s) * 99 // 100]


def script_of_1_ms(server: Server) -> tuple[Load, float]:
    """Return a script that takes this server about a millisecond, and its CPU time in microseconds."""
    loops, cost_us = 50_000, 1000.0
    with log_in(server.port, "free") as connection:
        for depth in (5, 20, 200):
            loops = int(loops * 1000 / cost_us)
            load = Load(encode_command([b"EVAL", SCRIPT, b"0", b"%d" % loops]), len(b":1\r\n"))
            cost_us = burst_us(server, [connection], replace(load, depth=depth), 1)
    return load, cost_us


def measure_costs(
    ours: Server, others: list[Server], metrics_port: int, bursts: int, report: Report
) -> list[str]:
    """Report the CPU time per command of each server and of the limited user. Return the missed targets."""
    set_limits(ours, UNREACHED)
    rivals = [(ours, "free"), (ours, "limited"), *((server, "free") for server in others)]
    reference = next((one for one in rivals if one[0].name == BASELINE), rivals[0])
    missed = []
    for name, load in (("GET", GET), ("GET", replace(GET, depth=16)), ("SET", replace(SET, depth=16))):
        costs = alternate(rivals, replace(load, connections=8), metrics_port, bursts)
        for (server, user), costs_us in costs.items():
            what = f"CPU per {name}, depth {load.depth}" + (", with limits" if user == "limited" else "")
            text = f"{statistics.median(costs_us):.2f} µs"
            if server is ours and (server, user) != reference:
                ratio = statistics.median(a / b for a, b in zip(costs_us, costs[reference], strict=True))
                text += f" ({ratio - 1:+.1%})"
                missed += [what] if ratio > COST_MAX[user] else []
            report.figure(what, text, column=server.name)
    report.say(f"The percentages compare with {display_name(reference[0].name)}, without limits.")
    return missed


def alternate(
    rivals: list[tuple[Server, str]], load: Load, metrics_port: int, bursts: int
) -> dict[tuple[Server, str], list[float]]:
    """Return each rival's CPU time per command in each burst, including one scrape per second."""
    ours = rivals[0][0]
    rounds = COMMANDS_PER_BURST // load.connections // min(load.depth, 4)
    with ExitStack() as stack:
        connections = {
            (server, user): [stack.enter_context(log_in(server.port, user)) for _ in range(load.connections)]
            for server, user in rivals
        }
        costs: dict[tuple[Server, str], list[float]] = {rival: [] for rival in rivals}
        for _ in range(bursts):
            for rival in random.sample(rivals, len(rivals)):
                costs[rival].append(burst_us(rival[0], connections[rival], load, rounds))
        before_us = ours.cpu_us()
        with urllib.request.urlopen(f"http://127.0.0.1:{metrics_port}/metrics") as response:
            response.read()
        time.sleep(0.001)
        scrape_share = (ours.cpu_us() - before_us) / 1e6  # of a busy server's second
    costs[ours, "limited"] = [cost * (1 + scrape_share) for cost in costs[ours, "limited"]]
    return costs


def burst_us(server: Server, connections: list[socket.socket], load: Load, rounds: int) -> float:
    """Return the server's CPU time per command over some round trips."""
    before_us = server.cpu_us()
    for _ in range(rounds):
        round_trip(connections, load)
    time.sleep(0.0005)  # The kernel updates a process's CPU time when the process goes to sleep.
    return (server.cpu_us() - before_us) / (rounds * len(connections) * load.depth)


def set_limits(server: Server, limits: str) -> None:
    if (reply := server.ask("CONFIG", "SET", "user-limits", f"limited {limits}").strip()) != "OK":
        raise SystemExit(f"{server.name} rejected the limits: {reply}")


if __name__ == "__main__":
    main()
