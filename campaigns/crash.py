"""Kill a server repeatedly under load, and check that its AOF has every acknowledged write.

    python -m campaigns crash [--rounds 200] [--policies always,everysec,no] [--compiled] [--seed 1]
                              [--write docs/reference/benchmarks.md]

In each round, four clients increment their own counters, alone and in transactions. Some rounds also start an
AOF rewrite. The server receives SIGKILL after a random time. SIGKILL does not lose data that the kernel has
accepted, so acknowledged writes must survive and transactions must be complete.

The exception is `appendfsync everysec`. As in Redis, a write then waits for a running fsync for up to two
seconds, and can be lost. `redis-check-aof` validates the files after every tenth round.

The server has the Pod profile without a replica, so that only the AOF can restore a write.

`tests/redoubt/persist/test_power_loss.py` covers power failures on a simulated disk.

The exit code is 1 if a check fails.
"""

from __future__ import annotations

import argparse
import random
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Final

from bench.support.report import WRITE_HELP, Report
from bench.support.servers import ROOT
from testbed.pods.client import Client
from testbed.pods.member import Member
from testbed.pods.profile import pod_profile
from testbed.pods.shard import resume_as_master, serve_all_slots

WRITERS: Final = 4
# The maximum age of a lost write. The server delays writes by up to a second, and a tick can be late.
LOST_S_MAX: Final = {"always": 0.0, "everysec": 1.25, "no": 0.0}
# redis-check-aof reads all AOF files, which takes longer than a round.
ROUNDS_PER_CHECK: Final = 10
TITLE: Final = "AOF durability"


def main() -> None:
    """Run the campaign, and exit with 1 if a check fails."""
    parser = argparse.ArgumentParser(
        description="Kill a server under load and check that the AOF has every acknowledged write."
    )
    parser.add_argument("--rounds", type=int, default=200, help="Number of kills for each policy.")
    parser.add_argument(
        "--policies", default="always,everysec,no", help="Comma-separated values of appendfsync."
    )
    parser.add_argument("--compiled", action="store_true", help="Run the compiled server.")
    parser.add_argument("--seed", type=int, default=1, help="Random seed. The same seed repeats a run.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    environment = ".venv-compiled" if options.compiled else ".venv"
    command = [str(ROOT / environment / "bin" / "redoubt-server")]
    report = Report(TITLE, options.write, "compiled" if options.compiled else "interpreted")
    failures = 0
    for policy in options.policies.split(","):
        crashes = CrashRounds(command, policy, random.Random(options.seed))
        try:
            crashes.run(options.rounds)
        finally:
            crashes.clean()
        failures += crashes.partial_transactions + crashes.invalid
        failures += crashes.lost if crashes.oldest_lost_s > LOST_S_MAX[policy] else 0
        lost = f"{crashes.lost} of {crashes.acknowledged:,}"
        if crashes.lost:
            lost += f", the oldest {crashes.oldest_lost_s:.2f} s old"
        report.figure(f"Acknowledged writes lost with `appendfsync {policy}`", lost)
        invalid = f"invalid AOFs: {crashes.invalid} of {crashes.checked}"
        report.say(f"partial transactions: {crashes.partial_transactions}, {invalid}")
    report.close()
    raise SystemExit(1 if failures else 0)


class Writer(threading.Thread):
    """A client that increments a counter and records the acknowledgements."""

    def __init__(self, client: Client, name: str, begin: int) -> None:
        super().__init__(daemon=True)
        self.client = client
        self.key = name
        self.sent = self.acknowledged = self.begin = begin
        self.acknowledged_s: list[float] = []

    def run(self) -> None:
        """Write until the connection closes."""
        try:
            with self.client.socket as link:
                while True:
                    number = self.sent + 1
                    single = b"SET %s %d\r\n" % (self.key.encode(), number)
                    twin = b"SET %s:twin %d\r\n" % (self.key.encode(), number)
                    in_one = number % 3 == 0
                    link.sendall(b"MULTI\r\n" + single + twin + b"EXEC\r\n" if in_one else single)
                    self.sent = number
                    wanted = b"*2\r\n+OK\r\n+OK\r\n" if in_one else b"+OK\r\n"
                    received = b""
                    while not received.endswith(wanted):
                        received += self.client.receive()
                    self.acknowledged = number
                    self.acknowledged_s.append(time.monotonic())
        except OSError:
            return


class CrashRounds:
    """The rounds for one appendfsync policy, in one data directory."""

    def __init__(self, command: list[str], policy: str, rng: random.Random) -> None:
        self.policy = policy
        self.rng = rng
        persistence = {"mode": "aof", "fsync": policy}
        config = {"auto-aof-rewrite-min-size": "100000"}
        self.server = Member(
            "server-0", pod_profile("replicated", command, persistence=persistence, config=config)
        )
        self._has_slots = False
        self.counts = [0] * WRITERS
        self.acknowledged = self.lost = self.partial_transactions = self.checked = self.invalid = 0
        self.oldest_lost_s = 0.0

    def start(self) -> None:
        """Start the server, and wait until it serves its data."""
        self.server.start()
        (resume_as_master if self._has_slots else serve_all_slots)(self.server)
        self._has_slots = True

    def number(self, key: str) -> int:
        """Return the stored value of a counter."""
        return int(self.server.client.must("GET", key) or 0)

    def run(self, rounds: int) -> None:
        """Write, kill, restart and compare. The next round kills the restarted server."""
        self.start()
        for number in range(1, rounds + 1):
            writers = [
                Writer(self.server.connect(), f"counter{one}", self.counts[one]) for one in range(WRITERS)
            ]
            for writer in writers:
                writer.start()
            time.sleep(self.rng.uniform(0.02, 0.4))
            if self.rng.random() < 0.3:
                self.server.client.ask("BGREWRITEAOF")
                time.sleep(self.rng.uniform(0, 0.05))
            killed_s = time.monotonic()
            self.server.kill()
            for writer in writers:
                writer.join()
            self.start()
            self.compare(writers, killed_s)
            if number % ROUNDS_PER_CHECK == 0:
                self.server.kill()
                self.check_files()
                self.start()
            so_far = f"{self.acknowledged:,} acknowledged, {self.lost} lost ({self.oldest_lost_s:.2f} s)"
            print(f"\r{self.policy}: {number} of {rounds}, {so_far}", end="", file=sys.stderr, flush=True)
        self.server.kill()
        print(file=sys.stderr)

    def compare(self, writers: list[Writer], killed_s: float) -> None:
        """Count the acknowledged writes, the lost writes and the partial transactions."""
        for one, writer in enumerate(writers):
            found, twin = self.number(writer.key), self.number(f"{writer.key}:twin")
            self.acknowledged += writer.acknowledged - self.counts[one]
            # Do not count the losses of an earlier round again.
            kept = max(found, writer.begin)
            if writer.acknowledged > kept:
                self.lost += writer.acknowledged - kept
                lost_s = killed_s - writer.acknowledged_s[kept - writer.begin]
                self.oldest_lost_s = max(self.oldest_lost_s, lost_s)
            self.partial_transactions += int(found % 3 == 0 and found != twin)
            self.counts[one] = max(found, writer.acknowledged)

    def check_files(self) -> None:
        """Run redis-check-aof on the files as the last load left them."""
        manifest = f"{self.server.data}/appendonlydir/appendonly.aof.manifest"
        result = subprocess.run(["redis-check-aof", manifest], capture_output=True, text=True, check=False)
        self.checked += 1
        if result.returncode or "All AOF files and manifest are valid" not in result.stdout:
            self.invalid += 1
            print(f"\nredis-check-aof: {result.stdout[-1000:]}{result.stderr}", file=sys.stderr)

    def clean(self) -> None:
        """Remove the server and its data."""
        self.server.clean()
