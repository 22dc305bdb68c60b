"""Managed sites whose acknowledged writes are audited, with the faults and the people that act on them.

The audit trusts nothing that the product reports. It searches every process and every disk for each key.

- `newest-copy-is-kept`: the last copy of a write disappears only at the moment of a fault, or because a
  person accepted that. Following a hint without a warning is no such acceptance. Without volumes, the last
  seconds before a failover may also end with their Pod, after the status has named their file as such.
- `known-loss-is-reported`: if the primary lacks a write, the status names a copy that has the write. DataLost
  is true if an operator has had time to see that the write was not replicated.
- `no-loss-is-invented`: DataLost is false at every site that has never lacked an acknowledged write, unless a
  person has waived the proof of a synchronous shard there. Nobody can then rule out a loss.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product
from typing import Any

from redoubt.data.key_slot import key_slot
from redoubt.resp.replies import OK
from redoubt_operator.model.names import (
    ANNOTATION_ACCEPT_DATA_LOSS,
    ANNOTATION_FORCE_PROMOTION,
    ANNOTATION_RESYNC,
)
from tests.sim.kubectl import commands_in, disk_of, run_kubectl
from tests.sim.kubernetes import Placed
from tests.sim.managed_sites import TAGS, ManagedSite, Pair

STEP_MS = 250
PATIENCE_MS = 12_000
WINDOW_MS = 6_000  # Two node timeouts.
# A key is too short for the compression of RDB files.
KEY = re.compile(rb"\{\w+\}w\d+;")


class Audited(Pair):
    """One to three sites, of which eu is the first primary."""

    def __init__(self, seed: int = 1, count: int = 2, is_local: bool = False, **spec: Any) -> None:
        super().__init__(seed, count, **{"shards": 1, **spec})
        self.story = [f"{count} sites, local volumes: {is_local}, {self.spec}"]
        self.acknowledged: set[bytes] = set()
        self.surviving: set[bytes] = set()
        self.witnessed: set[bytes] = set()  # Losing one of these must set DataLost.
        self._written_ms: dict[bytes, int] = {}
        self._have_lacked: set[str] = set()
        self._isolated: list[ManagedSite] = []
        self._serial = self._patient_until_ms = 0
        self._read: dict[str, int] = {}
        for name in self.names:
            site = self.add(name, "eu" if count > 1 else "")
            site.kubernetes.pinned = {} if is_local else None
            site.kubernetes.on_new_pod = self._cut_isolated
            site.operator.queue_ms, site.operator.idle_poll_ms = 300, 100
        self.primary = self.sites["eu"]
        self.settle()
        self.write()
        self.run(STEP_MS)

    def tell(self, what: str) -> None:
        self.story.append(f"{self.world.now_ms % 1_000_000}: {what}")

    # The audit.

    def write(self, site: ManagedSite | None = None, size: int = 1) -> set[bytes]:
        """Write to each third of the slots, on every master that accepts it. Return the acknowledged keys."""
        site, written = site or self.primary, set()
        for address, tag in product(site.masters(), TAGS[::3]):
            self._serial += 1
            key = f"{{{tag}}}w{self._serial};".encode()
            if self.client.ask(address, "SET", key, "x" * size, limit_ms=50) == OK:
                written.add(key)
                self._written_ms[key] = self.world.now_ms
        self.acknowledged |= written
        self.surviving |= written
        return written

    def in_memory(self, state: Any) -> set[bytes]:
        return {key for key in self.acknowledged if state.keyspaces[0].lookup(key, 0) is not None}

    def served(self, site: ManagedSite) -> set[bytes]:
        states = site.states()
        return {
            key
            for address in site.masters()
            for key in self.in_memory(states[address])
            if states[address].cluster.topology.myself.slots >> key_slot(key) & 1
        }

    def _vanished(self) -> set[bytes]:
        missing = set(self.surviving)
        for host in self.world.hosts.values():
            if host.node is not None:
                missing = {key for key in missing if host.node.state.keyspaces[0].lookup(key, 0) is None}
        # A server that has loaded overwrites its snapshot and its AOF, so those are no copies of their own.
        running = [
            one.disk
            for one in self.world.hosts.values()
            if one.node and not one.node.state.cluster.is_loading
        ]
        for disk in self.world.disks if missing else ():
            missing -= on_disk(disk, "diverged-" if any(one is disk for one in running) else "")
        return missing

    def _excuse_normal_losses(self) -> None:
        for site in self.sites.values():
            for row in site.kubernetes.status.get("keptCopies", ()):
                if "writes" in row and "claim" not in row and len(site.masters()) == site.fields["shards"]:
                    kept = on_disk(disk_of(site.kubernetes, row), row["file"])
                    own = kept & self.surviving - self.served(site)
                    times = [self._written_ms[key] for key in own]
                    if times and max(times) - min(times) <= WINDOW_MS:
                        self.surviving -= own

    def _note_losses(self) -> None:
        """Remember each site that reports a loss rightly, because another site may restore the writes."""
        for site in self.sites.values():
            is_new = site.name not in self._have_lacked and site.condition("DataLost")[0] == "True"
            if is_new and self.standbys() and self.acknowledged - self.served(site):
                self._have_lacked.add(site.name)

    def check_kept(self) -> None:
        self._excuse_normal_losses()
        self._note_losses()
        assert not (gone := self._vanished()), f"newest-copy-is-kept: {sorted(gone)} were destroyed"

    @contextmanager
    def excused(self, what: str) -> Iterator[None]:
        """Permit the block, in which no time passes, to destroy last copies."""
        self.check_kept()
        self.tell(what)
        yield
        self.surviving -= self._vanished()

    def unreported(self) -> str:
        """Describe a violation of known-loss-is-reported, or return an empty string."""
        lost = self.acknowledged - self.served(self.primary)
        is_told = any(one.condition("DataLost")[0] == "True" for one in self.sites.values())
        if lost & self.witnessed and not is_told:
            return f"DataLost is false without {sorted(lost & self.witnessed)}"
        hidden = lost & self.surviving
        for site in self.sites.values():
            for row in site.kubernetes.status.get("keptCopies", ()):
                hidden -= on_disk(disk_of(site.kubernetes, row), row.get("file", ""))
        return f"no status names the copy of {sorted(hidden)}" if hidden else ""

    def check_reported(self) -> None:
        self.reaches(lambda: not self.unreported(), 6_000)
        assert not self.unreported(), f"known-loss-is-reported: {self.unreported()}"
        if self.acknowledged <= self.served(self.primary):
            for site in self.sites.values():
                [lost] = [one for one in site.kubernetes.status["conditions"] if one["type"] == "DataLost"]
                is_accepted = "lastDataLossOverride" in site.kubernetes.status
                is_right = lost["status"] == "False" or site.name in self._have_lacked or is_accepted
                assert is_right, f"no-loss-is-invented: {site.name}: {lost['message']}"

    # Time.

    def reaches(self, condition, limit_ms: int) -> bool:
        for _ in range(limit_ms // STEP_MS):
            if condition():
                return True
            for site in self.sites.values():
                site.refresh()
            self.world.run(STEP_MS)
            self.check_kept()
        return bool(condition())

    def wait(self, condition, what: str, limit_ms: int = 60_000) -> None:
        if not self.reaches(condition, limit_ms):
            statuses = [one.kubernetes.status for one in self.sites.values()]
            shown = [f"{one['message']} {one['blockers']} {one.get('sites')}" for one in statuses]
            raise AssertionError("\n".join([f"not within {limit_ms} ms: {what}", *shown]))

    def is_settled(self) -> bool:
        for site in self.sites.values():
            is_linked = (site.sites.get("primary"), site.sites.get("link")) == (self.primary.name, "Up")
            if not site.is_idle() or (site.primary and not is_linked):
                return False
            if len(site.masters()) != site.fields["shards"]:
                return False
        served = self.served(self.primary)
        return self.primary.accepts_writes() and all(self.served(one) == served for one in self.standbys())

    def settle(self) -> None:
        """Heal the network, and do as the hints say until all sites are healthy."""
        self.heal()
        for site in self.sites.values():
            site.kubernetes.changes += 1
        self._patient_until_ms = self.world.now_ms + PATIENCE_MS
        self.run(1_500)
        self.wait(lambda: self.follow_hints() or self.is_settled(), "the sites recover", 90_000)

    # Faults.

    def standbys(self) -> list[ManagedSite]:
        return [one for one in self.sites.values() if one is not self.primary]

    def members(self, site: ManagedSite, shard: int = 0) -> list[Placed]:
        """Return the running members of a shard, the master first."""
        states = site.states()
        pods = [one for one in site.kubernetes.pods.values() if one.address in states]
        pods.sort(key=lambda one: states[one.address].replication.is_replica)
        return [one for one in pods if one.pod.shard == shard]

    def isolate(self, site: ManagedSite) -> None:
        self.tell(f"cut {site.name}")
        self._isolated.append(site)
        self._cut_isolated()

    def _cut_isolated(self) -> None:
        for site, other in product(self._isolated, self.sites.values()):
            if other is not site:
                for first, second in product(site.kubernetes.pods.values(), other.kubernetes.pods.values()):
                    self.world.cut(first.address, second.address)

    def isolate_member(self, site: ManagedSite, member: Placed) -> None:
        """Cut a member off from the other servers of its site."""
        self.tell(f"isolate {site.name}/{member.pod.name}")
        for other in site.kubernetes.pods.values():
            self.world.cut(member.address, other.address)

    def heal(self) -> None:
        self.tell("heal")
        self._isolated.clear()
        self.world.drop_unsent()
        self.world.heal()

    def strike(self, site: ManagedSite, fault: str, members: list[Placed]) -> None:
        """Apply `kill`, `lose_node`, `shut_down_node` or a forced `delete` to some Pods."""
        with self.excused(f"{fault} {site.name}/{[one.pod.name for one in members]}"):
            for one in members:
                getattr(site.kubernetes, fault)(one.pod.name, *([0] if fault == "delete" else []))

    # People.

    def name_primary(self, site: ManagedSite) -> None:
        self.tell(f"every spec names {site.name}")
        self.primary = site
        for one in self.sites.values():
            one.edit(primary=site.name)

    def force(self, site: ManagedSite, words: str = "") -> dict[str, str]:
        """Request a forced promotion, and return its result."""
        request = f"{site.sites['epoch']} {self.world.now_ms} {words}".strip()
        self.tell(f"force {site.name}: {request}")
        site.edit(primary=site.name)
        site.annotate(ANNOTATION_FORCE_PROMOTION, request)
        self.wait(lambda: site.sites.get("lastPromotion", {}).get("request") == request, "a decision")
        self.wait(lambda: site.sites["lastPromotion"]["result"] != "Accepted", "a result", 70_000)
        return site.sites["lastPromotion"]

    def follow_hints(self) -> None:
        """Run each suggested command. One with a warning runs only if waiting has not helped."""
        is_patient = self.world.now_ms <= self._patient_until_ms
        for site in self.sites.values():
            if self._read.get(site.name) == site.operator.reconciles:
                continue  # A Pod's name can be reused, so nobody follows an outdated hint.
            self._read[site.name] = site.operator.reconciles
            is_stalled = site.condition("Stalled")[0] == "True"
            for blocker in site.kubernetes.status.get("blockers", ()):
                hint = blocker["hint"]
                if is_stalled and ANNOTATION_RESYNC in hint and site is not self.primary:
                    site.annotate(ANNOTATION_RESYNC, str(self.world.now_ms // 2_000))
                if ANNOTATION_ACCEPT_DATA_LOSS in hint and not is_patient:
                    token = self.world.now_ms // 2_000
                    site.annotate(ANNOTATION_ACCEPT_DATA_LOSS, f"{blocker['shard']} {token}")
            for command, has_warning in commands_in(site.kubernetes.status.get("blockers", ())):
                if not has_warning:
                    self._kubectl(site, command)
                elif is_stalled or not is_patient:
                    with self.excused("a person accepts a warning"):
                        self._kubectl(site, command)

    def _kubectl(self, site: ManagedSite, command: str) -> None:
        if run_kubectl(site.kubernetes, command):
            self.tell(f"{site.name}: kubectl {command}")


def on_disk(disk: dict[str, bytes], file: str = "") -> set[bytes]:
    return {key for path, data in disk.items() if file in path for key in KEY.findall(data)}
