"""Several clusters in one `World` that form a group of sites, and the administrator's commands for them."""

from __future__ import annotations

from itertools import combinations, product

from redoubt.data.keyspace.digest import dataset_digest
from redoubt.resp.replies import Reply
from testbed.simulator.world import CLIENT_PORT, World
from tests.sim.invariants import writable_slots
from tests.sim.shards import MANAGED, Shards, Stage

NAMES = ("eu", "us", "ap")
# Half of the round-trip time between two regions.
DELAY_MS = 40


class SiteCluster(Shards):
    """The cluster of one site."""

    def __init__(self, world: World, name: str, shards: int, replicas: int, config: dict[str, str]) -> None:
        Stage.__init__(self, 0, shards, world)
        self.name = name
        self.lease = 1
        self.is_managed = True
        for shard in range(shards):
            self.members[shard] = [f"10.{NAMES.index(name)}.{shard}.{one + 1}" for one in range(replicas + 1)]
            for address in self.members[shard]:
                world.add(address, **MANAGED | config, site_shard=str(shard))
        self.form()

    def configure(self, addresses: list[str] | None = None, **directives: str) -> None:
        """Change directives on the running servers and in their files."""
        named = {name.replace("_", "-"): value for name, value in directives.items()}
        for address in addresses or self.addresses():
            self.host(address).config |= named
            if self.is_running(address):
                self.cluster(address).state.config.assign([(n, v.split() or [""]) for n, v in named.items()])

    def cut_off(self, addresses: list[str]) -> None:
        """Partition some members from the rest of this site."""
        for first, second in product(addresses, self.addresses()):
            if second not in addresses:
                self.world.cut(first, second)

    def status(self, address: str) -> dict[str, str | int]:
        return {
            name.removeprefix("site-"): value for name, value in self.cluster(address).state.sites.status()
        }

    def masters(self) -> list[str]:
        return [address for shard in range(self.shards) if (address := self.master_of(shard))]

    def all_masters(self, **fields: str | int) -> bool:
        """Return whether every shard has a master whose status has these fields."""
        wanted = {name.replace("_", "-"): value for name, value in fields.items()}.items()
        return len(self.masters()) == self.shards and all(
            wanted <= self.status(one).items() for one in self.masters()
        )

    def accepts_writes(self) -> bool:
        """Return whether any process would accept a write now."""
        running = [one for one in self.addresses() if self.is_running(one) and not self.host(one).is_frozen]
        clusters = [self.cluster(one) for one in running]
        return any(
            not one.state.replication.is_standby and writable_slots(one, self.world.now_ms)
            for one in clusters
        )

    def owner_of(self, slot: int) -> int:
        """Return the shard with the newest claim to a slot, or -1."""
        claims = [
            (myself.config_epoch, shard)
            for shard in range(self.shards)
            if (master := self.master_of(shard))
            and (myself := self.cluster(master).topology.myself).slots >> slot & 1
        ]
        return max(claims, default=(0, -1))[1]

    def migrate(self, first: int, last: int, target: int) -> Reply | None:
        """Start moving a range of slots from its owner to a shard."""
        source, master = self.owner_of(first), self.master_of(target)
        if source < 0 or not master:
            return None
        words = ("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", first, last, "NODE", self.node_id(master))
        return self.client.ask(self.master_of(source), *words, limit_ms=200)

    def contents(self) -> list[tuple[int, bytes]]:
        """Return the slots and the data of every member."""
        return [
            (self.cluster(one).topology.owned_by_shard(), dataset_digest(self.cluster(one).state.keyspaces))
            for one in self.addresses()
        ]


class Group:
    """Sites with the same layout. The first site is the primary."""

    def __init__(
        self,
        seed: int,
        sites: int = 2,
        shards: int = 3,
        replicas: int = 1,
        world: World | None = None,
        **config: str,
    ) -> None:
        self.world = world or World(seed)
        self.sites = [SiteCluster(self.world, name, shards, replicas, config) for name in NAMES[:sites]]
        self.eu, self.us = self.sites[:2]
        # The number of full syncs between sites, also of processes that have ended.
        self._ended_syncs = 0
        self.world.kill_listeners.append(self._count_syncs)
        self.set_delay(DELAY_MS)

    def join(self) -> Group:
        """Configure all sites, and wait until the standbys replicate."""
        for site in self.sites:
            self.enroll(site, self.eu)
        self.wait_settled(self.eu)
        return self

    def enroll(self, site: SiteCluster, primary: SiteCluster) -> None:
        others = [
            f"{one.name}={at}:{CLIENT_PORT}"
            for one in self.sites
            if one is not site
            for at in one.addresses()
        ]
        site.configure(site_primary=primary.name, site_name=site.name, site_members=" ".join(others))

    def set_delay(self, delay_ms: int) -> None:
        for one, other in combinations(self.sites, 2):
            for pair in product(one.addresses(), other.addresses()):
                self.world.delays_ms[frozenset(pair)] = delay_ms

    def isolate(self, site: SiteCluster, addresses: list[str] | None = None) -> None:
        """Partition a site, or some of its members, from the other sites."""
        for other in self.sites:
            if other is not site:
                for first, second in product(addresses or site.addresses(), other.addresses()):
                    self.world.cut(first, second)

    def switch_over(self, to: SiteCluster) -> None:
        for site in self.sites:
            site.configure(site_primary=to.name)
        self.wait_settled(to)

    def force(self, site: SiteCluster) -> int:
        """Promote a site without the primary. Return the milliseconds until all its shards accept writes."""
        site.configure(site_primary=site.name)
        master = site.masters()[0]
        site.must(master, "REDOUBT", "SITE-PROMOTE", site.status(master)["epoch"])
        return self.world.run_until(lambda: site.all_masters(role="primary"), 30_000, "the promotion ends")

    def is_settled(self, primary: SiteCluster) -> bool:
        """Return whether one site is the primary, and all others replicate it."""
        return all(
            site.all_masters(role="primary", has_data=1)
            if site is primary
            else site.all_masters(link="up", primary=primary.name, promoting=0, problem="")
            for site in self.sites
        ) and all(site.is_healthy() for site in self.sites)

    def wait_settled(self, primary: SiteCluster, limit_ms: int = 60_000) -> None:
        self.wait(lambda: self.is_settled(primary), limit_ms, f"all sites follow {primary.name}")

    def wait_equal(self, limit_ms: int = 10_000) -> None:
        """Wait until every member of a shard, at every site, has the same slots and data."""

        def is_equal() -> bool:
            first, *others = [site.contents() for site in self.sites]
            size = len(self.eu.members[0])
            return all(one == first for one in others) and all(
                one == first[at - at % size] for at, one in enumerate(first)
            )

        self.wait(is_equal, limit_ms, "all sites have the same data")

    def wait(self, condition, limit_ms: int, what: str) -> None:
        """Poll a condition that is too expensive to check after each event."""
        for _ in range(limit_ms // 100):
            if condition():
                return
            self.world.run(100)
        running = [(site, one) for site in self.sites for one in site.addresses() if site.is_running(one)]
        lines = [
            f"{one} {'master' if one in site.masters() else ''} {site.status(one)}" for site, one in running
        ]
        raise AssertionError("\n".join([f"not within {limit_ms} ms: {what}", *lines]))

    def full_syncs(self) -> int:
        running = [
            site.status(one) for site in self.sites for one in site.addresses() if site.is_running(one)
        ]
        return self._ended_syncs + sum(one.get("full-syncs", 0) for one in running)

    def _count_syncs(self, host) -> None:
        if host.node is not None:
            self._ended_syncs += dict(host.node.state.sites.status()).get("site-full-syncs", 0)
