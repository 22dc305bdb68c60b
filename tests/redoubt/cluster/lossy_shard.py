"""Real servers under packet loss, a slow disk or CPU throttling, with writers. Prints each shard's outcome.

    python -m tests.redoubt.cluster.lossy_shard master --members 3

The program moves into its own network namespace, where nftables drops packets on arrival. One connection to
each member subscribes to notifications and polls REDOUBT STATUS, as the operator does.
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
from testbed.pods.client import Client, Violation, decode, encode
from testbed.pods.member import Member
from testbed.pods.profile import pod_profile
from testbed.pods.shard import Shard, form_cluster, wait_until
from testbed.utilities import program

FAULTS = ("master", "inbound", "outbound", "replica", "all", "throttle", "disk")
CLIENTS = "10.77.1.1"
WRITERS = 4
ISOLATED = "--isolated"


def start_shards(stack: ExitStack, options: argparse.Namespace) -> list[list[Member]]:
    """Return the members of each shard, the master first."""
    fields = {"durability": {"mode": "Synchronous"}} if options.synchronous else {}
    fields |= {"persistence": {"mode": "aof"}, "tls": {"mode": "Required"}, "storage": {"size": "1Gi"}}
    profile = pod_profile("cluster" if options.shards > 1 else "replicated", limit_bytes=256 << 20, **fields)
    members = []
    for at in range(options.shards * options.members):
        host = f"10.77.0.{at + 1}"
        own = replace(profile, overrides={"bind-source-addr": host})
        members.append(stack.enter_context(Member(f"server-{at}", own, host=host)))
        members[-1].start()
    if options.shards > 1:
        return [list(one.members) for one in form_cluster(members)]
    Shard(*members[:2]).form()
    for other in members[2:]:
        Shard(members[0], other).attach_replica()
        Shard(members[0], other).wait_for_replica()
    ids = [one.status()["node-id"] for one in members]
    for one in members if len(ids) > 2 else ():
        wait_until(lambda one=one: one.client.ask("REDOUBT", "VOTERS", 1, 0, *ids) == OK, "it has voters")
    return [members]


class Run:
    """One shard and its clients."""

    def __init__(self, members: list[Member]) -> None:
        self.members = members
        self.master = members[0]
        self.changes_s: list[float] = []
        self.acknowledged: list[str] = []
        self.symptoms: set[str] = set()
        self.is_over = False
        self._epoch = int(self.master.status()["config-epoch"])
        self._tag = next(f"{{{at}}}" for at in count() if self.master.client.ask("GET", at) is None)
        self._keys = count()
        self.began_s = time.monotonic()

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
        key = f"{self._tag}:{next(self._keys)}"
        client.must("SET", key, "x" * 100)
        self.acknowledged.append(key)
        time.sleep(0.01)

    def poll(self, member: Member, client: Client) -> None:
        replies = decode(client.exchange(encode("REDOUBT", "NOTIFY") + encode("REDOUBT", "STATUS")))
        [words] = [one for one in replies if isinstance(one, list)]
        status = dict(zip(words[::2], words[1::2], strict=True))
        if status[b"symptom"]:
            self.symptoms.add(f"{member.name} {status[b'symptom'].decode()}")
        if status[b"slots"] and not status[b"write-refusal"] and status[b"config-epoch"] > self._epoch:
            self.master, self._epoch = member, status[b"config-epoch"]
            self.changes_s.append(round(time.monotonic() - self.began_s, 1))
        time.sleep(0.5)

    def outcome(self) -> dict[str, object]:
        wait_until(
            lambda: sum(one.status()["role"] == "master" for one in self.members) == 1, "one master remains"
        )
        keys = list(self.acknowledged)
        wait_until(lambda: self.master.client.ask("SET", self._tag, "") == OK, "the master serves")
        self.is_over = True
        return {
            "master_changes_s": self.changes_s,
            "handovers": sum(one.log().count("This master is sick") for one in self.members),
            "full_syncs": self.members[0].log().count("Full resync from"),
            "symptoms": sorted(self.symptoms),
            "writes": len(keys),
            "lost_writes": len(keys) - self.master.client.must("EXISTS", *keys),
        }


def lose_packets(fault: str, percent: int, node: list[Member]) -> None:
    hosts = "{ " + ", ".join(one.host for one in node) + " }"
    inbound, outbound = f"ip daddr {hosts} ip saddr != {hosts}", f"ip saddr {hosts} ip daddr != {hosts}"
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


def hold_fault(hit: list[Run], spared: list[Run], options: argparse.Namespace) -> None:
    """The faulty node has one member of each shard: a replica if the shard is spared."""
    node = [one.members[options.fault == "replica"] for one in hit] + [one.members[1] for one in spared]
    lose_packets(options.fault, options.percent, node)
    began_s = time.monotonic()
    for run in hit:
        run.began_s = began_s
    while time.monotonic() - began_s < options.seconds:
        if options.until_change and all(one.changes_s for one in hit):
            break
        if options.fault == "throttle":
            node[0].pause()
            time.sleep(0.4)
            node[0].resume()
        time.sleep(0.1)
    subprocess.run([program("nft"), "delete table ip loss"], check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fault", choices=FAULTS)
    parser.add_argument("--members", type=int, default=2)
    parser.add_argument("--shards", type=int, default=1, help="The fault hits half of the masters.")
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
        runs = [Run(members) for members in start_shards(stack, options)]
        for run in runs:
            for member in run.members:
                run.repeat(member, run.poll)
            for _ in range(max(WRITERS // len(runs), 1)):
                run.repeat(None, run.write)
        wait_until(lambda: all(len(one.acknowledged) > 100 for one in runs), "the clients write")
        if options.fault == "disk":
            delay_fsyncs(stack, runs[0].master)
        half = (len(runs) + 1) // 2
        hold_fault(runs[:half], runs[half:], options)
        for member in (one for run in runs for one in run.members):
            print(member.name, member.log(), file=sys.stderr)
        print(json.dumps([one.outcome() for one in runs]))


if __name__ == "__main__":
    main()
