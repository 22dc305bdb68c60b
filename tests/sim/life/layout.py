"""The arguments of the step `cluster`: a spec, the machines and the dataset.

An argument that is left out has the product's default, or the most common value in practice.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from random import Random
from typing import Any, Final

from tests.sim.life.script import Step

KEYS_BY_DATASET: Final = {"tiny": 1, "ordinary": 16, "full": 64}
SITE_NAMES: Final = ("eu", "us", "ap")
SITES: Final = SITE_NAMES[:2]  # The primary site and the standby.
NO_ADDRESS: Final = "10.9.9.9:6379"  # A site without Pods still needs an address in the spec.
SOURCE_ADDRESSES: Final = ("10.0.0.1:6379", "10.0.0.2:6379")  # A master and its replica.
# The autoscaled Pods are tiny, so that a few megabytes fill them.
MEMORY_BOUNDS: Final = {"min": "16Mi", "max": "32Mi"}
PERCENT_OF_LIMIT: Final = 10
MAXMEMORY_MAX: Final = (32 << 20) * PERCENT_OF_LIMIT // 100
AMPLE_MEMORY: Final = "256Mi"
AMPLE_SIZE: Final = "1Gi"
# The planner reserves 64Mi, so this limit leaves 64 KiB for data. `runs.play` lifts the planner's minimum.
TINY_MEMORY: Final = "65616Ki"
TINY_SIZE: Final = "32Ki"
TIGHT_SIZES: Final = ("1Mi", "1400Ki")  # These hold two snapshots of one shard, but not much more.
TINY_DATA_BYTES: Final = 96 * 1024  # More data than this fits in neither.
# The values of each field that the checks depend on, from the weakest promise to the strongest.
STRENGTHS: Final[Mapping[str, Sequence[str | int]]] = {
    "topology": ("Cluster", "Replicated"),
    "replicas": (0, 1, 2, 3),
    "volumes": ("none", "local", "network"),
    "persistence": ("none", "rdb", "aof"),
    "durability": ("asynchronous", "degrade", "synchronous", "fsync"),
}


@dataclass(frozen=True, slots=True)
class Layout:
    topology: str = "Cluster"
    shards: int = 3
    replicas: int = 1
    zones: str = "abc"  # The zone of each machine.
    volumes: str = "none"  # none, network or local
    persistence: str = "none"  # none, rdb or aof
    durability: str = "asynchronous"  # asynchronous, synchronous, fsync or degrade
    tiebreaker: str = "on"  # on, off, or mixed if one member runs a release without the tie-breaker
    dataset: str = "ordinary"  # A full dataset also brings the limits of `testbed.simulator.pods`.
    resharding: str = "off"  # With `on`, the number of shards may change, and more slots have keys.
    autoscaling: str = "off"  # off, memory, shards or both. Needs `resharding=on`.
    backups: int = 0  # The `keepLast` of a backup schedule, or 0 for no schedule. Needs `resharding=on`.
    standby: int = 0  # The shards of a standby site, or 0 for no such site. Needs `resharding=on`.
    changes: str = "off"  # With `on`, the spec and the namespace may change. Needs `resharding=on`.
    memory: str = AMPLE_MEMORY  # The limit in the spec, or none.
    size: str = AMPLE_SIZE
    storageclass: str = "standard"
    template: int = 0  # Each value stands for another Pod template.
    # The next fields need `changes=on`.
    administrator: str = "off"  # With `on`, a person also sends commands to a synchronous cluster.
    acks: int = 1  # spec.durability.replicas
    volatile: str = "off"  # With `on`, more clients use a key that is evicted. Needs `administrator=on`.
    copies: str = "off"  # With `on`, a person follows every hint, and no last copy may end.
    reclaim: str = ""  # spec.storage.reclaim
    surge: str = "off"  # With `on`, updates add members, and the servers reply as standalone ones.
    sites: int = 0  # The number of sites with this layout, or 0 for a single cluster. Needs `copies=on`.
    site: int = 0  # The position of this site.
    compression: str = "off"  # spec.sites.compression
    source: int = 0  # The shards of the servers from which the cluster migrates, or 0 for no migration.
    reinstalls: str = "off"  # With `on`, a person also pauses the cluster, and changes `reclaim`.
    policy: str = ""  # spec.memory.evictionPolicy. The scattered keys then have a TTL.
    seed: int = 0

    @property
    def site_names(self) -> tuple[str, ...]:
        return SITE_NAMES[: self.sites] or SITES

    @property
    def reshards(self) -> bool:
        return self.resharding == "on"

    @property
    def may_change(self) -> bool:
        return self.changes == "on"

    @property
    def can_hibernate(self) -> bool:
        return self.volumes != "none" and self.persistence != "none"

    @property
    def is_synchronous(self) -> bool:
        """Whether a failover must keep every acknowledged write."""
        return self.durability in ("synchronous", "fsync")

    def spec(self) -> dict[str, Any]:
        """Return the fields of the RedoubtCluster, apart from its size."""
        spec: dict[str, Any] = {"topology": self.topology, "persistence": {"mode": self.persistence}}
        spec["resources"] = {} if self.memory == "none" else {"limits": {"memory": self.memory}}
        if self.template:
            spec["podTemplate"] = {"labels": {"release": str(self.template)}}
        if self.volumes != "none":
            spec["storage"] = {"size": self.size}
            if self.may_change:
                spec["storage"]["className"] = self.storageclass
            if self.reclaim:
                spec["storage"]["reclaim"] = self.reclaim
        if self.surge == "on":
            spec |= {"update": {"surge": True}, "standalone": True}
        if self.copies == "on":  # A few writes then cause a full sync.
            spec["config"] = {"repl-backlog-size": "16384"}
        if self.durability == "fsync":
            spec["persistence"]["fsync"] = "always"
        if self.tiebreaker == "off":
            spec["failover"] = {"tieBreaker": False}
        if self.autoscaling != "off":
            bounds = {"memory": MEMORY_BOUNDS, "shards": {"min": 1, "max": 4}}
            spec["autoscaling"] = {
                name: one for name, one in bounds.items() if self.autoscaling in (name, "both")
            }
            spec["resources"] = {"limits": {"memory": MEMORY_BOUNDS["min"]}}
            spec["memory"] = {"percentOfLimit": PERCENT_OF_LIMIT}
        if self.policy:
            spec["memory"] = {**spec.get("memory", {}), "evictionPolicy": self.policy}
        if self.source:
            spec["bootstrap"] = {"replicaOf": {"addresses": [SOURCE_ADDRESSES[self.seed % 2]]}}
        if self.standby or self.sites:
            spec["sites"] = sites_of({}, layout=self)
        if self.durability != "asynchronous":
            spec["durability"] = {
                "mode": "Synchronous",
                "fsync": self.durability == "fsync",
                "whenUnavailable": "Degrade" if self.durability == "degrade" else "Block",
            } | ({"replicas": self.acks} if self.acks > 1 else {})
        return spec

    def step(self) -> Step:
        defaults = asdict(Layout())
        return Step("cluster", {name: one for name, one in asdict(self).items() if one != defaults[name]})


def weakest(layouts: Sequence[Layout]) -> Layout:
    """Return the last layout, with only the promises that all the layouts make."""
    fields: dict[str, Any] = {
        name: min((getattr(one, name) for one in layouts), key=order.index)
        for name, order in STRENGTHS.items()
    }
    return replace(layouts[-1], **fields)


def sites_of(
    addresses: Mapping[str, list[str]], primary: str = SITES[0], layout: Layout | None = None
) -> dict[str, Any]:
    """Return `spec.sites` of a layout's site or else of the first, with the known addresses of each site."""
    layout = layout or Layout()
    members = [{"name": name, "addresses": addresses.get(name) or [NO_ADDRESS]} for name in layout.site_names]
    sites = {"self": SITE_NAMES[layout.site], "primary": primary, "members": members}
    return (
        sites | {"passwordSecretName": "link"} | ({"compression": True} if layout.compression == "on" else {})
    )


def layout_of(step: Step) -> Layout:
    assert step.name == "cluster", f"The first step must be `cluster`, not `{step.name}`."
    arguments: dict[str, Any] = dict(step.arguments)
    return Layout(**({"shards": 1} if step.word("topology") == "Replicated" else {}) | arguments)


def draw_resharding_layout(random: Random, seed: int) -> Layout:
    """Draw a small layout whose number of shards may change."""
    choice = random.choice
    volumes = choice(("none", "network", "network", "network", "network"))
    replicas = choice((0, 0, 1, 1))
    return Layout(
        shards=choice((1, 1, 2, 2, 3)),
        replicas=replicas,
        volumes=volumes,
        persistence="none" if volumes == "none" else choice(("rdb", "rdb", "aof")),
        dataset=choice(("tiny", "ordinary")),
        resharding="on",
        autoscaling=choice(("off", "off", "off", "memory", "shards", "both")),
        backups=choice((0, 0, 0, 1, 1, 2)),
        seed=seed,
    )


def draw_changing_layout(random: Random, seed: int) -> Layout:
    """Draw a small layout in which every kind of step is possible."""
    choice = random.choice
    if random.random() < 0.15:
        return replace(draw_site_layout(random, seed), changes="on", backups=choice((0, 1)))
    shards, volumes = choice((1, 1, 1, 2, 3)), choice(("none", "none", "network", "network", "network"))
    autoscaling = choice(("off",) * 12 + ("memory", "shards", "both", "both"))
    replicas = choice((0, 1, 1, 1, 2 if shards == 1 else 1))
    is_replicated = shards == 1 and autoscaling == "off" and random.random() < 0.6
    return Layout(
        topology="Replicated" if is_replicated else "Cluster",
        shards=shards,
        replicas=replicas,
        volumes=volumes,
        persistence=choice(("none", "rdb", "rdb") if volumes == "none" else ("rdb", "aof")),
        durability=choice(("asynchronous",) * 5 + ("synchronous",) * bool(replicas)),
        dataset="tiny",
        resharding="on",
        autoscaling=autoscaling,
        backups=choice((0, 0, 0, 0, 1, 2)),
        changes="on",
        memory=choice((AMPLE_MEMORY, "none" if autoscaling == "off" else AMPLE_MEMORY)),
        seed=seed,
    )


def draw_synchronous_layout(random: Random, seed: int) -> Layout:
    """Draw a synchronous cluster with an administrator."""
    choice = random.choice
    shards = choice((1, 1, 1, 1, 1, 2, 3))
    replicas, acks = choice([(1, 1), (2, 1), (2, 1), (2, 2), (3, 1), (3, 2)][: 6 // shards])
    durability = choice(("synchronous", "synchronous", "fsync", "fsync", "degrade"))
    volumes = "network" if durability == "fsync" else choice(("none", "none", "network"))
    return Layout(
        topology="Replicated" if shards == 1 and random.random() < 0.4 else "Cluster",
        shards=shards,
        replicas=replicas,
        zones="abcd"[: max(3, replicas + 1)],
        volumes=volumes,
        persistence="none" if volumes == "none" else "aof",
        durability=durability,
        dataset="tiny",
        resharding="on",
        changes="on",
        administrator="on",
        acks=acks,
        volatile=choice(("off", "off", "on")),
        seed=seed,
    )


def draw_copies_layout(random: Random, seed: int) -> Layout:
    """Draw one to three sites, whose copies are audited."""
    choice = random.choice
    sites = choice((0, 0, 2, 2, 2, 3))
    shards = choice({0: (1, 1, 1, 2, 3), 2: (1, 1, 2, 2), 3: (1, 1, 2)}[sites])
    replicas = choice({0: (1, 1, 2 if shards == 1 else 1), 2: (0, 1, 1), 3: (0, 0, 1)}[sites])
    persistence = choice(("none", "rdb", "aof", "aof"))
    is_synchronous = persistence == "aof" and replicas and random.random() < 0.25
    return Layout(
        topology=choice(("Cluster", "Replicated")) if shards == 1 else "Cluster",
        shards=shards,
        replicas=replicas,
        volumes="none" if persistence == "none" else choice(("network", "local")),
        persistence=persistence,
        durability="synchronous" if is_synchronous else "asynchronous",
        dataset="tiny",
        resharding="on",
        changes="on",
        copies="on",
        reclaim="" if persistence == "none" else choice(("Delete", "Delete", "Retain")),
        surge=choice(("off", "on")),
        sites=sites,
        compression=choice(("off", "off", "on")) if sites else "off",
        seed=seed,
    )


def draw_migrating_layout(random: Random, seed: int) -> Layout:
    """Draw a small cluster that gets its data from running servers."""
    choice = random.choice
    shards, persistence = choice((1, 1, 2)), choice(("none", "rdb", "aof"))
    return Layout(
        topology=choice(("Cluster", "Replicated")) if shards == 1 else "Cluster",
        shards=shards,
        replicas=choice((0, 1, 1)),
        volumes="none" if persistence == "none" else "network",
        persistence=persistence,
        resharding="on",
        changes="on",
        source=choice((1, 1, 2)),
        seed=seed,
    )


def draw_reinstalled_layout(random: Random, seed: int) -> Layout:
    """Draw a small cluster on volumes, which a pipeline may delete and apply again."""
    choice = random.choice
    shards, autoscaling = choice((1, 1, 1, 2, 3)), choice(("off", "off", "off", "memory"))
    return Layout(
        topology=choice(("Cluster", "Replicated")) if shards == 1 and autoscaling == "off" else "Cluster",
        shards=shards,
        replicas=choice((0, 1, 1)),
        volumes="network",
        persistence=choice(("rdb", "aof")),
        dataset="tiny",
        resharding="on",
        autoscaling=autoscaling,
        backups=choice((0, 1, 2)),
        changes="on",
        reclaim="Retain",
        reinstalls="on",
        policy=choice(("", "volatile-lru", "volatile-lru")),
        seed=seed,
    )


def draw_growing_layout(random: Random, seed: int) -> Layout:
    """Draw an autoscaled cluster with replicas and a spare machine."""
    persistence = random.choice(("none", "rdb", "aof"))
    return Layout(
        shards=random.choice((1, 2, 2)),
        zones="abcd",
        volumes="none" if persistence == "none" else "network",
        persistence=persistence,
        dataset="tiny",
        resharding="on",
        autoscaling=random.choice(("memory", "shards", "shards", "both")),
        changes="on",
        seed=seed,
    )


def draw_shrinking_layout(random: Random, seed: int) -> Layout:
    """Draw a cluster on local volumes that evicts keys when it is full, or an autoscaled migration target."""
    common = Layout(dataset="tiny", resharding="on", changes="on", seed=seed)
    if random.random() < 0.3:
        return replace(common, shards=2, autoscaling=random.choice(("shards", "both")), source=1)
    return replace(
        common,
        shards=random.choice((1, 1, 2)),
        volumes="local",
        persistence=random.choice(("rdb", "aof", "aof")),
        dataset="ordinary",
        copies="on",
        reclaim="Retain",
        policy="volatile-lru",
    )


def draw_defaulted_layout(random: Random, seed: int) -> Layout:
    """Draw a cluster that evicts keys when it is full, and takes its memory limit from a LimitRange."""
    return replace(
        draw_reinstalled_layout(random, seed),
        dataset="ordinary",
        autoscaling="off",
        backups=0,
        memory="none",
        policy="volatile-lru",
    )


def draw_site_layout(random: Random, seed: int) -> Layout:
    """Draw a primary site that survives most faults by itself, and a standby that may have fewer shards."""
    shards = random.choice((1, 2, 2, 3))
    return Layout(
        shards=shards,
        volumes="network",
        persistence="aof",
        dataset="tiny",
        resharding="on",
        standby=random.choice((shards, shards, shards, 1)),
        seed=seed,
    )


def draw_layout(random: Random, seed: int) -> Layout:
    """Draw a valid layout. Small ones are frequent, because they cost less and have less margin."""
    choice = random.choice
    shards = choice((1,) * 9 + (2, 2, 2, 3, 3, 3, 3, 3, choice((3, 4, 5, 6))))
    replicas = choice((0, 1, 1, 1, 1, 1, 2, 2, 2, 2) if shards == 1 else (0, 1, 1, 1, 1, 1, 1, 1, 1, 2))
    volumes = choice(("none", "none", "network", "network", "network", "local"))
    persistence = choice(
        ("none", "none", "none", "rdb", "aof") if volumes == "none" else ("rdb", "aof", "aof")
    )
    durability = "asynchronous"
    if replicas and random.random() < 0.1 * replicas:
        can_fsync = volumes != "none" and persistence == "aof"
        durability = choice(("synchronous", "synchronous", "degrade", *["fsync"] * 2 * can_fsync))
    return Layout(
        topology="Replicated" if shards == 1 and random.random() < 0.85 else "Cluster",
        shards=shards,
        replicas=min(replicas, 1) if shards > 3 and durability == "asynchronous" else replicas,
        zones=choice(("abc", "abc", "abc", "ab", "ab", "aab", "aabb", "aabbcc", "aaa")),
        volumes=volumes,
        persistence=persistence,
        durability=durability,
        tiebreaker=choice(("on",) * 12 + ("off", "off", "mixed")),
        dataset=choice(("tiny",) * 3 + ("ordinary",) * 6 + ("full",)),
        seed=seed,
    )
