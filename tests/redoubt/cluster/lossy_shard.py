"""Real servers under packet loss, a slow disk or CPU throttling, with writers. Prints the outcome as JSON.

    python -m tests.redoubt.cluster.lossy_shard master --members 3

The program moves into its own network namespace, where nftables drops packets on arrival. One connection to
each member polls REDOUBT STATUS, as the operator does.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from itertools import count

from redoubt.resp.replies import OK
from testbed.pods.client import Client, Violation
from testbed.pods.member import Member
from testbed.pods.profile import pod_profile
from testbed.pods.shard import Shard, wait_until
from testbed.utilities import program

FAULTS = ("master", "inbound", "outbound", "replica", "all", "throttle", "disk")
CLIENTS = "10.77.1.1"
WRITERS = 4
ISOLATED = "--isolated"


class Run:
    """One shard and its clients."""

    def __init__(self, stack: ExitStack, size: int, is_synchronous: bool) -> None:
        fields = {"durability": {"mode": "Synchronous"}} if is_synchronous else {}
        fields |= {"persistence": {"mode": "aof"}}
        profile = pod_profile("replicated", limit_bytes=256 << 20, tls={"mode": "Required"}, **fields)
        self.members = []
        for at in range(size):
            host = f"10.77.0.{at + 1}"
            own = replace(profile, overrides={"bind-source-addr": host})
            self.members.append(stack.enter_context(Member(f"server-{at}", own, host=host)))
            self.members[-1].start()
        self.master = self.members[0]
        self.changes_s: list[float] = []
        self.acknowledged: list[str] = []
        self.symptoms: set[str] = set()
        self.is_over = False
        self._epoch = 1
        self._keys = count()
        self._form()
        self.began_s = time.monotonic()

    def _form(self) -> None:
        Shard(self.master, self.members[1]).form()
        for other in self.members[2:]:
            Shard(self.master, other).attach_replica()
            Shard(self.master, other).wait_for_replica()
        ids = [one.status()["node-id"] for one in self.members]
        for one in self.members if len(ids) > 2 else ():
            wait_until(lambda one=one: one.client.ask("REDOUBT", "VOTERS", 1, 0, *ids) == OK, "it has voters")

    def repeat(self, member: Member | None, step: Callable[[Member, Client], None]) -> None:
        """Repeat a step in a thread, on one member or else on the current master."""

        def work() -> None:
            while not self.is_over:
                target = member or self.master
                with suppress(OSError, Violation), closing(target.connect()) as client:
                    client.socket.settimeout(2)
                    while not self.is_over and target is (member or self.master):
                        step(target, client)
                time.sleep(0.1)

        threading.Thread(target=work, daemon=True).start()

    def write(self, _: Member, client: Client) -> None:
        key = f"key:{next(self._keys)}"
        client.must("SET", key, "x" * 100)
        self.acknowledged.append(key)
        time.sleep(0.01)

    def poll(self, member: Member, client: Client) -> None:
        words = client.must("REDOUBT", "STATUS")
        status = dict(zip(words[::2], words[1::2], strict=True))
        if status[b"symptom"]:
            self.symptoms.add(f"{member.name} {status[b'symptom'].decode()}")
        if status[b"slots"] and not status[b"write-refusal"] and status[b"config-epoch"] > self._epoch:
            self.master, self._epoch = member, status[b"config-epoch"]
            self.changes_s.append(round(time.monotonic() - self.began_s, 1))
        time.sleep(0.5)

    def outcome(self) -> dict[str, object]:
        keys = list(self.acknowledged)
        wait_until(lambda: self.master.client.ask("SET", "last", "") == OK, "the master serves")
        self.is_over = True
        return {
            "master_changes_s": self.changes_s,
            "handovers": sum(one.log().count("This master is sick") for one in self.members),
            "full_syncs": self.members[0].log().count("Full resync from"),
            "symptoms": sorted(self.symptoms),
            "writes": len(keys),
            "lost_writes": len(keys) - self.master.client.must("EXISTS", *keys),
        }


def lose_packets(fault: str, percent: int) -> None:
    host = "10.77.0.2" if fault == "replica" else "10.77.0.1"
    inbound, outbound = f"ip daddr {host}", f"ip saddr {host}"
    matches = {"all": [""], "inbound": [inbound], "outbound": [outbound], "throttle": [], "disk": []}
    rules = [
        f"{one} numgen random mod 100 < {percent} drop;" for one in matches.get(fault, [inbound, outbound])
    ]
    chain = f"chain input {{ type filter hook input priority 0; {' '.join(rules)} }}"
    subprocess.run([program("nft"), f"table ip loss {{ {chain}; }}"], check=True)


def delay_fsyncs(stack: ExitStack, member: Member) -> None:
    calls = "fsync,fdatasync"
    words = f"-f -o /dev/null -e trace={calls} -e inject={calls}:delay_enter=3s -p {member.process.pid}"
    tracer = stack.enter_context(subprocess.Popen([program("strace"), *words.split()]))
    stack.callback(tracer.terminate)


def hold_fault(run: Run, options: argparse.Namespace) -> None:
    lose_packets(options.fault, options.percent)
    run.began_s = time.monotonic()
    while time.monotonic() - run.began_s < options.seconds and not (options.until_change and run.changes_s):
        if options.fault == "throttle":
            run.members[0].pause()
            time.sleep(0.4)
            run.members[0].resume()
        time.sleep(0.1)
    subprocess.run([program("nft"), "delete table ip loss"], check=True)
    wait_until(
        lambda: sum(one.status()["role"] == "master" for one in run.members) == 1, "one master remains"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fault", choices=FAULTS)
    parser.add_argument("--members", type=int, default=2)
    parser.add_argument("--percent", type=int, default=30)
    parser.add_argument("--seconds", type=int, default=60)
    parser.add_argument("--synchronous", action="store_true")
    parser.add_argument("--until-change", action="store_true")
    parser.add_argument(ISOLATED, action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.isolated:
        for name in ("nft", "ip", "strace"):
            program(name)  # The namespace has no network for a download.
        os.execvp("unshare", ["unshare", "--net", *sys.orig_argv, ISOLATED])
    for words in (
        "link set lo up mtu 1500",
        f"address add {CLIENTS} dev lo",
        f"route add local 10.77.0.0/24 dev lo src {CLIENTS}",
    ):
        subprocess.run([program("ip"), *words.split()], check=True)
    with ExitStack() as stack:
        run = Run(stack, options.members, options.synchronous)
        for member in run.members:
            run.repeat(member, run.poll)
        for _ in range(WRITERS):
            run.repeat(None, run.write)
        wait_until(lambda: len(run.acknowledged) > 100, "the clients write")
        if options.fault == "disk":
            delay_fsyncs(stack, run.master)
        hold_fault(run, options)
        for member in run.members:
            print(member.name, member.log(), file=sys.stderr)
        print(json.dumps(run.outcome()))


if __name__ == "__main__":
    main()
