"""The typed spec of a RedoubtCluster, with the default, description and limits of every field.

These dataclasses, and those of the sections that they import, are the only declaration of the fields. The CRD
schema, docs/reference/api.md and the parser derive from them. The API server does not write defaults into the
resource, so GitOps tools see no drift.

`read_spec` never raises on user input. An error that the CRD cannot reject yields an `InvalidSpec`, which
sets the Stalled condition.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final, cast

from redoubt_operator.resource import references
from redoubt_operator.resource.archive import Archive, check_archive
from redoubt_operator.resource.auth import Auth, check_auth
from redoubt_operator.resource.autoscaling import Autoscaling, check_autoscaling
from redoubt_operator.resource.backup import Bootstrap, check_bootstrap
from redoubt_operator.resource.config_mistakes import ConfigMistake, split_config
from redoubt_operator.resource.durability import Durability, check_durability
from redoubt_operator.resource.expose import Expose, check_expose
from redoubt_operator.resource.failover import Failover
from redoubt_operator.resource.field_metadata import about
from redoubt_operator.resource.hibernation import HibernationSchedule, check_hibernation_schedule
from redoubt_operator.resource.maintenance import MaintenanceWindow
from redoubt_operator.resource.memory import Memory, Resources
from redoubt_operator.resource.network import Network, check_network
from redoubt_operator.resource.object_metadata import ObjectMetadata, check_object_metadata
from redoubt_operator.resource.parsing import read_object
from redoubt_operator.resource.placement import Placement
from redoubt_operator.resource.pod_template import PodTemplate, check_pod_template
from redoubt_operator.resource.sites import Sites, check_sites
from redoubt_operator.resource.storage import Persistence, PersistenceMode, Storage
from redoubt_operator.resource.tls import Tls, TlsMode, check_tls
from redoubt_operator.resource.topology import ONE_SHARD, Topology
from redoubt_operator.resource.user_policy import UserPolicy, check_user_policy
from redoubt_operator.resource.users import User, check_users

SHARDS_MAX: Final = 100
REPLICAS_MAX: Final = 5
CONFIG_ENTRIES_MAX: Final = 100  # CEL needs a bound to estimate the cost of a rule.
DEFAULT_IMAGE: Final = "redoubt-server:0.1.0"


@dataclass(frozen=True, slots=True)
class Update:
    """Settings for rolling updates and resharding."""

    surge: bool | None = field(
        default=None,
        metadata=about(
            "Adds a member to a shard before a rolling update removes one, if there is room. Defaults to "
            "`true` with one replica and no `storage`, except with `expose` in the `Cluster` topology."
        ),
    )
    shards_at_once: int = field(
        default=4,
        metadata=about(
            "Maximum number of shards that a rolling update processes in parallel, after the first updated "
            "Pod is healthy. Each replaced Pod can cost its master a full sync.",
            renamed="maxConcurrentShards",
            minimum=1,
            maximum=SHARDS_MAX,
        ),
    )
    moves_at_once: int = field(
        default=2,
        metadata=about(
            "Maximum number of slot migrations that run in parallel during resharding. A shard sends slots "
            "to one other shard at a time. Each migration uses CPU and memory on both masters.",
            renamed="maxConcurrentMigrations",
            minimum=1,
            maximum=SHARDS_MAX,
        ),
    )


@dataclass(frozen=True, slots=True)
class Monitor:
    """Settings for scraping the members' metrics."""

    interval_seconds: int = field(
        default=5,
        metadata=about(
            "Interval in seconds at which the operator scrapes each member.", minimum=1, maximum=300
        ),
    )


@dataclass(frozen=True, slots=True)
class ClusterSpec:
    """The desired state of a cluster."""

    topology: Topology = field(
        default=Topology.CLUSTER,
        metadata=about(
            "`Cluster` distributes the hash slots across shards and requires cluster-aware clients. "
            "`Replicated` runs one master with replicas and works with any Redis client. Changing the "
            "topology causes a rolling update."
        ),
    )
    standalone: bool = field(
        default=False,
        metadata=about(
            "In the Replicated topology, refuses cluster commands as a standalone Redis does. Cluster "
            "clients then cannot connect. Changes apply without a restart."
        ),
    )
    hibernate: bool = field(
        default=False,
        metadata=about(
            "Hibernates the cluster: the operator saves the data, stops all Pods and keeps the volumes. Set "
            "`false` to resume. Requires `storage` and persistence."
        ),
    )
    hibernation_schedule: HibernationSchedule | None = field(
        default=None,
        metadata=about("Schedule for automatic hibernation and resumption."),
    )
    shards: int = field(
        default=3,
        metadata=about(
            "Number of shards, each with one master. Changing the number reshards the cluster online. "
            "Scale-in drains and removes the highest-numbered shards. In the Replicated topology, the value "
            "must be 1 or unset.",
            minimum=1,
            maximum=SHARDS_MAX,
        ),
    )
    autoscaling: Autoscaling | None = field(
        default=None,
        metadata=about(
            "Autoscaling of the memory limit and the shard count. Set `memory`, `shards` or both."
        ),
    )
    replicas_per_shard: int = field(
        default=1,
        metadata=about(
            "Number of replicas for each master. High availability requires at least 1.",
            minimum=0,
            maximum=REPLICAS_MAX,
        ),
    )
    durability: Durability = field(
        default_factory=Durability,
        metadata=about("Synchronous replication. Changes apply without a restart."),
    )
    failover: Failover = field(
        default_factory=Failover,
        metadata=about("Failover without a quorum."),
    )
    max_replica_lag: str | None = field(
        default=None,
        metadata=about(
            "Maximum replication lag in bytes, such as `16Mi`, for a replica to receive traffic from the "
            "Service `<cluster>-replicas`. If unset, lag is not limited.",
            quantity=True,
            max_length=32,
        ),
    )
    image: str = field(
        default="",
        metadata=about(
            "Container image of the server. Changing the image causes a rolling update. If unset, new Pods "
            "use the operator's default image (`REDOUBT_SERVER_IMAGE`) and running Pods keep their image.",
            min_length=1,
            max_length=500,
        ),
    )
    resources: Resources = field(
        default_factory=Resources,
        metadata=about(
            "Compute resources of the `server` container. CPU changes and memory increases resize the Pods "
            "in place on Kubernetes 1.33 or later. A memory decrease, or a change that Kubernetes cannot "
            "apply in place, causes a rolling update."
        ),
    )
    memory: Memory = field(
        default_factory=Memory,
        metadata=about("`maxmemory` and eviction policy. Changes apply without a restart."),
    )
    storage: Storage | None = field(
        default=None,
        metadata=about(
            "Persistent storage, with one PersistentVolumeClaim for each member. If unset, a member's data "
            "is lost with its Pod. Adding storage replaces the members in a rolling update. Storage cannot "
            "be removed once a master uses it."
        ),
    )
    persistence: Persistence = field(
        default_factory=Persistence, metadata=about("RDB and AOF persistence in `/data`.")
    )
    config: Mapping[str, str] = field(
        default_factory=dict,
        metadata=about(
            "Additional `redis.conf` directives. Most directives apply without a restart. Directives that "
            "the operator manages are rejected.",
            max_properties=CONFIG_ENTRIES_MAX,
            value_max_length=1000,
            directives=True,
        ),
    )
    auth: Auth = field(
        default_factory=Auth,
        metadata=about("Password authentication and password rotation for the `default` user."),
    )
    tls: Tls = field(
        default_factory=Tls,
        metadata=about("TLS and mTLS for client, replication, cluster bus and metrics traffic."),
    )
    expose: Expose | None = field(
        default=None,
        metadata=about(
            "External access for clients outside Kubernetes. If unset, the operator creates only in-cluster "
            "Services."
        ),
    )
    users: tuple[User, ...] = field(
        default=(),
        metadata=about(
            "ACL users in addition to `default`. The operator applies changes to every member without a "
            "restart.",
            max_items=100,
            key="name",
        ),
    )
    user_policy: UserPolicy = field(
        default_factory=UserPolicy,
        metadata=about(
            "Namespaces that may create RedoubtUsers, and the maximum permissions of those users."
        ),
    )
    placement: Placement = field(
        default_factory=Placement, metadata=about("Anti-affinity and zone spreading of the Pods.")
    )
    update: Update = field(
        default_factory=Update, metadata=about("Settings for rolling updates and resharding.")
    )
    maintenance_window: MaintenanceWindow | None = field(
        default=None,
        metadata=about(
            "Recurring period in which planned rolling updates and rebalancing start. Repairs never wait. "
            "If unset, planned work starts immediately."
        ),
    )
    pod_template: PodTemplate = field(
        default_factory=PodTemplate,
        metadata=about(
            "Settings that the operator merges into every member's Pod. Changes cause a rolling update."
        ),
    )
    job_pod_template: PodTemplate = field(
        default_factory=PodTemplate,
        metadata=about(
            "Settings for backup, archive, restore and migration Pods. These Pods inherit the metadata, node "
            "selector, tolerations, priority class, ServiceAccount and security contexts of `podTemplate`."
        ),
    )
    object_metadata: ObjectMetadata = field(
        default_factory=ObjectMetadata,
        metadata=about("Labels and annotations for Services, PersistentVolumeClaims and Secrets."),
    )
    network: Network = field(
        default_factory=Network, metadata=about("IP families, `appProtocol` and the cluster domain.")
    )
    monitor: Monitor = field(
        default_factory=Monitor,
        metadata=about("Settings for the operator's own scraping of member metrics."),
    )
    bootstrap: Bootstrap | None = field(
        default=None,
        metadata=about(
            "Initial data of a new cluster, from a backup or a running server. If unset, the cluster starts "
            "empty. This field is immutable."
        ),
    )

    archive: Archive | None = field(
        default=None,
        metadata=about("Continuous archiving of all writes, for point-in-time recovery (PITR)."),
    )
    sites: Sites | None = field(
        default=None,
        metadata=about("Standby clusters in other regions."),
    )
    config_mistakes: tuple[ConfigMistake, ...] = ()
    """The directives that `read_spec` has removed from `config`. Not an API field."""
    bad_references: tuple[str, ...] = ()
    """A message for each malformed name of another object. Not an API field."""

    @property
    def members_per_shard(self) -> int:
        return 1 + self.replicas_per_shard

    @property
    def uses_surge(self) -> bool:
        """Return whether a rolling update adds a member before it removes one.

        By default it does if the master's memory would otherwise hold the only copy. A surge changes the
        members' external addresses, which firewalls may list, so a cluster that has them must opt in.
        """
        if self.update.surge is not None:
            return self.update.surge
        if self.expose is not None and self.topology is Topology.CLUSTER:
            return False
        return self.replicas_per_shard == 1 and self.storage is None

    @property
    def persistence_mode(self) -> PersistenceMode:
        if self.persistence.mode is not None:
            return self.persistence.mode
        return PersistenceMode.RDB if self.storage is not None else PersistenceMode.NONE


@dataclass(frozen=True, slots=True)
class InvalidSpec:
    """A spec that failed validation. Each message gives a field path and the problem."""

    messages: tuple[str, ...]


def read_spec(raw: Mapping[str, Any]) -> ClusterSpec | InvalidSpec:
    """Parse and validate a stored spec. Unknown fields are ignored, because the API server prunes them."""
    faults: list[str] = []
    spec = cast(ClusterSpec, read_object(ClusterSpec, raw, "spec", faults))
    if not faults:
        if spec.topology is Topology.REPLICATED:
            if raw.get("shards") not in (None, 1):
                faults.append(f"spec.shards: {ONE_SHARD}")
            spec = replace(spec, shards=1)
        has_tls = spec.tls.mode is not TlsMode.OFF
        config, mistakes = split_config(spec.config, has_tls=has_tls)
        bad_references = tuple(references.bad_references(ClusterSpec, raw))
        spec = replace(spec, config=config, config_mistakes=mistakes, bad_references=bad_references)
        check_auth(spec.auth, (user.name for user in spec.users), faults)
        check_tls(raw.get("tls") or {}, faults)
        check_pod_template(spec.pod_template, "spec.podTemplate", faults)
        check_pod_template(spec.job_pod_template, "spec.jobPodTemplate", faults)
        check_object_metadata(spec.object_metadata, faults)
        check_network(spec.network, faults)
        check_users(spec.users, faults)
        check_user_policy(spec.user_policy, faults)
        check_durability(spec.durability, spec.replicas_per_shard, raw, faults)
        if spec.hibernation_schedule is not None:
            check_hibernation_schedule(spec.hibernation_schedule, "spec.hibernationSchedule", faults)
        if spec.autoscaling is not None:
            check_autoscaling(spec.autoscaling, raw, faults)
        if spec.bootstrap is not None:
            check_bootstrap(spec.bootstrap, "spec.bootstrap", faults)
        if spec.expose is not None:
            check_expose(spec.expose, spec.topology, faults, has_tls=has_tls)
        if spec.archive is not None:
            check_archive(spec.archive, raw["archive"], "spec.archive", faults)
        if spec.sites is not None:
            check_sites(spec.sites, raw, faults)
            spec = replace(spec, users=(*spec.users, spec.sites.link_user))
    return InvalidSpec(tuple(faults)) if faults else spec
