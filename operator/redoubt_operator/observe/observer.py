"""Build the `Observation` of one cluster.

The observer lists each kind of object by the cluster's label, reads Secrets and Nodes by name, and then
queries all servers in one round trip. Each failure becomes an `Unknown` in its own field, so an unreadable
Secret does not hide the Pods.

Lists come from the API server's watch cache, which may lag. While any slot is unserved, Pods and volumes are
read from storage instead, because the planner may act on their absence.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from typing import Any, Final

from redoubt_operator.certificates.host_names import address_names
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import (
    BUDGETS,
    CLAIMS,
    CONFIG_MAPS,
    PODS,
    SECRETS,
    SERVICES,
    Json,
)
from redoubt_operator.model.connection import ConnectionSecret
from redoubt_operator.model.keyring import Keyring
from redoubt_operator.model.names import (
    MEMBER_USER,
    OPERATOR_USER,
    PORT_CLIENT,
    SECRET_KEY,
    Key,
    address_service_name,
    auth_secret_name,
    external_service_name,
    password_record_name,
    place_service_name,
)
from redoubt_operator.model.observation import (
    AuthSecret,
    Claim,
    ClusterMeta,
    ForeignObject,
    Member,
    MemberStatus,
    Observation,
    Pod,
    Seen,
    Unknown,
    UserSecret,
)
from redoubt_operator.model.password_record import InternalUserStage, RecordSecret
from redoubt_operator.model.sample import Sample
from redoubt_operator.model.slot_migrations import is_migrating, is_planning
from redoubt_operator.observe import members, projection
from redoubt_operator.observe.certificates import CertificateReader, version_of
from redoubt_operator.observe.connection_secret import observe_connection_secret
from redoubt_operator.observe.job_pods import observe_archive, observe_restore
from redoubt_operator.observe.nodes import NodeReader
from redoubt_operator.observe.objects import (
    list_labelled,
    observe_endpoints,
    or_unknown,
    read_secret,
    split_by_owner,
)
from redoubt_operator.observe.ownership import is_own, names_wanted
from redoubt_operator.observe.passwords import PasswordReader, observe_user_secrets
from redoubt_operator.observe.pod_warnings import warnings
from redoubt_operator.observe.routes import observe_routes
from redoubt_operator.observe.scrapes import Monitor
from redoubt_operator.observe.secret_watch import SecretWatch
from redoubt_operator.observe.site_secrets import observe_site_secrets
from redoubt_operator.observe.stranded_volumes import stranded_volumes
from redoubt_operator.resource import directives
from redoubt_operator.resource.encoding_values import COMPRESSION_DIRECTIVES
from redoubt_operator.resource.expose import ExposeType, external_dns_names
from redoubt_operator.resource.placement import DEFAULT_ZONE_LABEL
from redoubt_operator.resource.shard_count import shard_count, shards_recorded
from redoubt_operator.resource.spec import DEFAULT_IMAGE, ClusterSpec, InvalidSpec
from redoubt_operator.resource.tls import PHASE_NAMES
from redoubt_operator.resource.topology import Topology, optional_services
from redoubt_operator.servers.connections import Address, ConnectionPool

type Masters = Mapping[str, members.LastMaster]  # By Pod uid.
NONE: Final[Masters] = {}


@dataclass(frozen=True, slots=True)
class ObservationResult:
    """An observation, and the secret material that the executor needs but the planner must not see."""

    seen: Observation
    keyring: Keyring
    mounted: Json | None = None  # The members' certificate Secret, even if it has been deleted since.


class Observer:
    """Observes all clusters. Changes nothing. Without a pool and a monitor, no server is queried."""

    def __init__(
        self,
        kube: Kube,
        pool: ConnectionPool | None,
        monitor: Monitor | None,
        *,
        watch_nodes: bool,
        server_image: str = DEFAULT_IMAGE,
        secret_watch: SecretWatch | None = None,
        operator_image: str = "",
        installation: str = "",
        awaiting_servers: Callable[[Key], AbstractContextManager[object]] = nullcontext,
    ) -> None:
        self._awaiting_servers = awaiting_servers
        self._kube = kube
        self._pool = pool
        self._monitor = monitor
        self._nodes = NodeReader(kube, watch_nodes=watch_nodes)
        self._server_image = server_image
        self._operator_image = operator_image
        self._installation = installation
        self._secret_watch = secret_watch
        self.certificates = CertificateReader(kube, or_unknown)
        self._passwords = PasswordReader()
        # When each value first became unknown, by cluster and then by field.
        self._unknown_since: dict[Key, dict[str, float]] = {}
        # Foreign Pods and volumes that have a member's name. They are polled until they are gone.
        self._conflicts: dict[Key, dict[str, ForeignObject]] = {}

    def note_foreign(self, key: Key, foreign: ForeignObject) -> None:
        """Start polling a foreign Pod or volume that has a member's name."""
        self._conflicts.setdefault(key, {})[f"{foreign.kind} {foreign.name}"] = foreign

    def forget(self, key: Key) -> None:
        """Drop the state of a deleted cluster."""
        self.certificates.forget(key)
        self._conflicts.pop(key, None)
        self._nodes.forget(key)
        self._unknown_since.pop(key, None)
        self._passwords.forget(key)
        if self._secret_watch is not None:
            self._secret_watch.forget(key)

    async def observe(
        self, manifest: Json, spec: ClusterSpec | InvalidSpec, lease_transitions: int, masters: Masters = NONE
    ) -> ObservationResult:
        """Observe the cluster of this RedoubtCluster manifest."""
        meta = self._meta(manifest, spec)
        key = Key(meta.namespace, meta.name)
        secret_name, status = _secret_name(meta.name, spec), manifest.get("status") or {}
        # During an outage, the planner may conclude from a missing Pod or volume that its data is lost.
        needs_live_reads = not projection.is_condition_true(manifest, "SlotsCovered")
        pods, claims, services, config_maps, budgets, secrets = await asyncio.gather(
            list_labelled(self._kube, PODS, key, projection.pod, is_live=needs_live_reads),
            list_labelled(self._kube, CLAIMS, key, projection.claim, is_live=needs_live_reads),
            list_labelled(self._kube, SERVICES, key, _whole),
            list_labelled(self._kube, CONFIG_MAPS, key, _whole),
            list_labelled(self._kube, BUDGETS, key, _whole),
            self._secrets(meta, spec),
        )
        secret, record, user_secrets, connection = secrets
        further = _further_services(meta, spec, services)
        tls = None if isinstance(spec, InvalidSpec) else spec.tls
        found = await self.certificates.observe(meta, tls, pods, further + _hostnames(meta, spec, services))
        passwords = self._passwords.read(key, secret, record, _secret_key(spec))
        keyring = self._passwords.keyring(key)
        site_secrets, others = await observe_site_secrets(self._kube, meta.namespace, spec, keyring)
        if not isinstance(secret, Unknown):
            self._watch_secrets(
                key, user_secrets, {**others, **found.versions, secret_name: version_of(secret)}
            )
        shards = _shards(spec, manifest, pods, claims)
        wanted = names_wanted(meta.name, shards, further + _member_services(meta, manifest, spec, shards))
        listed = ((SERVICES, services), (CONFIG_MAPS, config_maps), (BUDGETS, budgets))
        nodes, asked, warned, endpoints, conflicts, own = await asyncio.gather(
            self._nodes.observe(key, pods, _zone_label(spec)),
            self._members(
                meta, replace(queries_for(spec, status, passwords), masters=masters), pods, keyring
            ),
            warnings(self._kube, key.namespace, pods, claims),
            observe_endpoints(self._kube, manifest, pods, names_wanted(meta.name, 0, further)["Service"]),
            self._remaining_conflicts(key),
            asyncio.gather(*(split_by_owner(self._kube, kind, meta, one, wanted) for kind, one in listed)),
        )
        routes, foreign_routes = await self._routes(meta, spec, shards, own[0][0])
        seen = Observation(
            meta=meta,
            lease_transitions=lease_transitions,
            pods=pods,
            claims=claims,
            services=own[0][0],
            config_maps=own[1][0],
            budgets=own[2][0],
            auth=_auth(secret, _secret_key(spec)),
            connection=connection,
            passwords=passwords,
            user_secrets=user_secrets,
            site_secrets=site_secrets,
            nodes=nodes,
            members=asked,
            endpoints=endpoints,
            warnings=warned,
            stranded={} if isinstance(nodes, Unknown) else await stranded_volumes(self._kube, pods, claims),
            foreign=(*conflicts, *(one for _, rest in own for one in rest), *found.foreign, *foreign_routes),
            routes=routes,
            certificates=found.certificates,
            restore=await observe_restore(self._kube, meta, spec),
            archive=await observe_archive(self._kube, meta, spec, status),
            status=status,
        )
        mounted = self.certificates.last_mounted(key)
        return ObservationResult(self._with_unknown_since(key, seen), keyring, mounted)

    async def _secrets(
        self, meta: ClusterMeta, spec: ClusterSpec | InvalidSpec
    ) -> tuple[
        Seen[Json | None],
        Seen[Json | None],
        Mapping[str, Seen[UserSecret | None]],
        Seen[ConnectionSecret | None],
    ]:
        """Read the password Secret, the password record, the users' Secrets and the connection Secret."""
        return await asyncio.gather(
            read_secret(self._kube, meta.namespace, _secret_name(meta.name, spec)),
            or_unknown(self._kube.get(SECRETS, meta.namespace, password_record_name(meta.name))),
            observe_user_secrets(self._kube, Key(meta.namespace, meta.name), spec),
            observe_connection_secret(self._kube, meta),
        )

    def _meta(self, manifest: Json, spec: ClusterSpec | InvalidSpec) -> ClusterMeta:
        domain = None if isinstance(spec, InvalidSpec) else spec.network.cluster_domain
        meta = replace(
            projection.cluster_meta(manifest), cluster_domain=domain, installation=self._installation
        )
        return replace(meta, server_image=self._server_image, operator_image=self._operator_image)

    def _watch_secrets(
        self, key: Key, user_secrets: Mapping[str, Seen[UserSecret | None]], versions: Mapping[str, str]
    ) -> None:
        """Register the Secrets' versions for polling, because the operator may not watch Secrets."""
        if self._secret_watch is not None:
            users = {
                name: "" if one is None else one.resource_version
                for name, one in user_secrets.items()
                if not isinstance(one, Unknown)
            }
            self._secret_watch.record(key, {**users, **versions})

    async def _routes(
        self,
        meta: ClusterMeta,
        spec: ClusterSpec | InvalidSpec,
        shards: int,
        services: Seen[tuple[Json, ...]],
    ) -> tuple[Seen[tuple[Json, ...] | None], tuple[ForeignObject, ...]]:
        """Read the cluster's TLSRoutes. Sends no request unless the cluster uses a Gateway."""
        has_gateway = not isinstance(spec, InvalidSpec) and spec.expose and spec.expose.gateway
        if not has_gateway or isinstance(services, Unknown):
            return (), ()
        return await observe_routes(self._kube, meta, _external_services(meta, spec, shards), services)

    async def _remaining_conflicts(self, key: Key) -> tuple[ForeignObject, ...]:
        """Return the foreign Pods and volumes that still exist, and forget the others."""
        noted = self._conflicts.get(key, {})
        resources = {resource.kind: resource for resource in (PODS, CLAIMS)}
        asked = (
            or_unknown(self._kube.get(resources[one.kind], key.namespace, one.name)) for one in noted.values()
        )
        for what, found in zip(list(noted), await asyncio.gather(*asked), strict=True):
            if found is None:
                del noted[what]
        return tuple(noted.values())

    async def _members(
        self,
        meta: ClusterMeta,
        queries: members.Queries,
        pods: Seen[tuple[Pod, ...]],
        keyring: Keyring,
    ) -> tuple[Member, ...]:
        if isinstance(pods, Unknown) or self._pool is None or self._monitor is None:
            return ()
        reached = [pod for pod in pods if pod.ip and not pod.is_finished]
        if not len(keyring):
            return tuple(_not_queried(pod, "the password is not known") for pod in reached)
        tls_by_pod = {pod.uid: self.certificates.encryption(meta, pod) for pod in reached}
        addresses = [
            Address(pod.uid, pod.ip, PORT_CLIENT, tls_by_pod[pod.uid], queries.logins)
            for pod in reached
            if tls_by_pod[pod.uid] is not None or not pod.has_certificate
        ]
        if any(pod.has_certificate for pod in reached):
            queries = replace(queries, directives=(*queries.directives, *PHASE_NAMES))
        key = Key(meta.namespace, meta.name)
        with self._awaiting_servers(key):
            asked = await members.query_all(self._pool, addresses, keyring, queries)
        samples = self._monitor.samples(key)
        return (
            *(_with_sample(member, samples.get(member.pod_uid)) for member in asked),
            *(
                _not_queried(pod, "the operator has no client certificate for this cluster")
                for pod in reached
                if tls_by_pod[pod.uid] is None and pod.has_certificate
            ),
        )

    def _with_unknown_since(self, key: Key, seen: Observation) -> Observation:
        """Give each unknown value the time at which it first became unknown."""
        before = self._unknown_since.get(key, {})
        now: dict[str, float] = {}

        def keep(what: str, value: Any) -> Any:
            if not isinstance(value, Unknown):
                return value
            now[what] = before.get(what, value.since_s)
            return replace(value, since_s=now[what])

        kinds = {
            kind: keep(kind, getattr(seen, kind))
            for kind in ("pods", "claims", "services", "config_maps", "budgets", "auth", "nodes")
        }
        kept = tuple(
            replace(
                member,
                status=keep(f"{member.pod_uid} status", member.status),
                nodes=keep(f"{member.pod_uid} nodes", member.nodes),
                config=keep(f"{member.pod_uid} config", member.config),
            )
            for member in seen.members
        )
        self._unknown_since[key] = now
        return replace(seen, members=kept, **kinds)


def _zone_label(spec: ClusterSpec | InvalidSpec) -> str:
    return DEFAULT_ZONE_LABEL if isinstance(spec, InvalidSpec) else spec.placement.zone_label


def _not_queried(pod: Pod, reason: str) -> Member:
    unknown = Unknown(reason, time.time())
    return Member(pod.uid, unknown, unknown, unknown, unknown)


def queries_for(
    spec: ClusterSpec | InvalidSpec, status: Json, passwords: Seen[RecordSecret | None] = None
) -> members.Queries:
    """Return the optional server queries that the spec, the status and the password record require."""
    is_planned = is_planning(status)
    record = None if passwords is None or isinstance(passwords, Unknown) else passwords.record
    listed = [] if isinstance(spec, InvalidSpec) else [user.name for user in spec.users]
    accounts = InternalUserStage.SHARED if record is None else record.accounts
    own = [] if accounts is InternalUserStage.SHARED else [OPERATOR_USER, MEMBER_USER]
    watched = () if isinstance(spec, InvalidSpec) else directives.watched_directives(spec)
    # The planner can keep the compression that this spec removes, and takes an absent value for unsupported.
    earlier = (*(status.get("originalDirectives") or ()), *COMPRESSION_DIRECTIVES)
    return members.Queries(
        directives=tuple(dict.fromkeys([*watched, *earlier])),
        migrations=is_planned or is_migrating(status),
        slot_stats=is_planned,
        users=frozenset([*listed, *own, *(one.name for one in (record.users if record else ()))]),
        logins=(OPERATOR_USER, "") if accounts >= InternalUserStage.USED else ("", OPERATOR_USER),
    )


def _shards(
    spec: ClusterSpec | InvalidSpec,
    manifest: Json,
    pods: Seen[tuple[Pod, ...]],
    claims: Seen[tuple[Claim, ...]],
) -> int:
    """Return the number of shards that need objects, or 0 if the planner cannot decide anything."""
    if isinstance(spec, InvalidSpec) or isinstance(pods, Unknown) or isinstance(claims, Unknown):
        return 0
    recorded = shards_recorded(manifest.get("status") or {})
    return shard_count(spec, recorded, pods, claims, manifest["metadata"]["uid"])


def _further_services(
    meta: ClusterMeta, spec: ClusterSpec | InvalidSpec, services: Seen[tuple[Json, ...]]
) -> tuple[str, ...]:
    """Return the names of the topology's Services, including those kept after a scale-out."""
    if isinstance(spec, InvalidSpec):
        return ()
    found = () if isinstance(services, Unknown) else services
    own = [one["metadata"]["name"] for one in found if is_own(one, meta)]
    return optional_services(meta.name, spec.topology, spec.shards, own)


def _member_services(
    meta: ClusterMeta, manifest: Json, spec: ClusterSpec | InvalidSpec, shards: int
) -> tuple[str, ...]:
    """Return the names of the Services for external access and for stable addresses."""
    external = _external_services(meta, spec, shards)
    if isinstance(spec, InvalidSpec) or not spec.network.stable_addresses:
        return external
    # Each missing name costs a request, so an idle cluster does not check the name for an additional member.
    numbers = range(spec.members_per_shard + projection.is_condition_true(manifest, "Reconciling"))
    return external + tuple(
        address_service_name(meta.name, shard, one) for shard in range(shards) for one in numbers
    )


def _hostnames(
    meta: ClusterMeta, spec: ClusterSpec | InvalidSpec, services: Seen[tuple[Json, ...]]
) -> tuple[str, ...]:
    """Return the names of the external and the stable addresses, for a certificate from cert-manager."""
    if isinstance(spec, InvalidSpec) or spec.tls.issuer_ref is None:
        return ()
    shards = spec.shards if spec.network.stable_addresses else 0
    return external_dns_names(spec.expose) + address_names(
        meta, shards, spec.members_per_shard, () if isinstance(services, Unknown) else services
    )


def _external_services(meta: ClusterMeta, spec: ClusterSpec | InvalidSpec, shards: int) -> tuple[str, ...]:
    """Return the names of the external access Services."""
    if isinstance(spec, InvalidSpec) or spec.expose is None or spec.expose.type is ExposeType.HOST_PORT:
        return ()
    places = range(0 if spec.topology is Topology.REPLICATED else spec.members_per_shard)
    return (
        external_service_name(meta.name),
        *(place_service_name(meta.name, shard, place) for shard in range(shards) for place in places),
    )


def _whole(manifest: Json) -> Json:
    return manifest


def _secret_name(cluster: str, spec: ClusterSpec | InvalidSpec) -> str:
    given = None if isinstance(spec, InvalidSpec) else spec.auth.secret_name
    return given or auth_secret_name(cluster)


def _secret_key(spec: ClusterSpec | InvalidSpec) -> str:
    return SECRET_KEY if isinstance(spec, InvalidSpec) else spec.auth.secret_key


def _auth(secret: Seen[Json | None], secret_key: str) -> Seen[AuthSecret | None]:
    if secret is None or isinstance(secret, Unknown):
        return secret
    return projection.auth_secret(secret, secret_key)


def _with_sample(member: Member, sample: Seen[Sample] | None) -> Member:
    return member if sample is None else replace(member, sample=sample)


def statuses(seen: Observation) -> Mapping[str, MemberStatus]:
    """Return the status of each server that replied, by Pod uid."""
    return {
        member.pod_uid: member.status for member in seen.members if not isinstance(member.status, Unknown)
    }
