"""One reconcile: read the resource, observe, plan, act, write the status and choose the requeue delay.

The work queue runs at most one reconcile per cluster at a time. The reconciler keeps only state that a
restart may lose, such as measured outages, refusals and the counter for its backoff.

Actions on servers cause no watch event, so the reconciler requeues soon after acting. The delay grows while
the plan stays the same or keeps failing.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from redoubt_operator.act.adoption import adopt_orphans
from redoubt_operator.act.dry_runs import DryRuns
from redoubt_operator.act.execute import Executor, Failure
from redoubt_operator.act.status_write import replace_status
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import CLUSTERS, Json
from redoubt_operator.kube.scope import confined_to
from redoubt_operator.model.actions import (
    JoinSite,
    NameWitnesses,
    Plan,
    RaiseLease,
    RecordEvent,
    SetConfig,
    SetUser,
)
from redoubt_operator.model.durability import durability_by_shard
from redoubt_operator.model.lanes import OPTIONAL_WRITES
from redoubt_operator.model.names import Key
from redoubt_operator.model.observation import ApiRefusal, ConfigRefusal, Observation, Role, Unknown
from redoubt_operator.model.tie_breaker import read_record
from redoubt_operator.model.user_requests import UserRequests
from redoubt_operator.observe import projection
from redoubt_operator.observe.members import LastMaster
from redoubt_operator.observe.node_pool import NodePool
from redoubt_operator.observe.observer import ObservationResult, Observer, statuses
from redoubt_operator.observe.outages import Outages
from redoubt_operator.observe.scrapes import Monitor, ScrapeTarget
from redoubt_operator.plan.auth.users import refusal_key
from redoubt_operator.plan.backup.archive import archive_lag
from redoubt_operator.plan.core.draft import WAITING_S
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.planner import plan
from redoubt_operator.plan.rollout.hibernation import HIBERNATED, HIBERNATING
from redoubt_operator.plan.status.shard_table import conditions_held, shards_served
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec
from redoubt_operator.resource.spec_in_effect import SpecOrigin, spec_in_effect
from redoubt_operator.runtime.fencing_token import FencingToken
from redoubt_operator.runtime.scale_target import prepare_scale_target
from redoubt_operator.runtime.triage import urgent_part
from redoubt_operator.runtime.user_controller import UserController
from redoubt_operator.servers.connections import ConnectionPool
from redoubt_operator.telemetry.listener import NullListener, ReconcileListener
from redoubt_operator.telemetry.metrics import Metrics

log = logging.getLogger(__name__)

# Long enough for a server to apply a command.
REQUEUE_AFTER_ACTING_S: Final = 0.1
# The limit for reconciles that keep failing or repeat the same actions.
REQUEUE_AFTER_ACTING_MAX_S: Final = 5.0
# For each cluster. A failover has a few Events for each shard.
POSTPONED_EVENTS_MAX: Final = 100


@dataclass(slots=True)
class _Cluster:
    """The state of one cluster between reconciles."""

    token: FencingToken
    outages: Outages = field(default_factory=Outages)
    uids: frozenset[str] = frozenset()
    shards: Mapping[str, int | None] = field(default_factory=dict)  # The shard of each Pod, by uid.
    nodes: frozenset[str] = frozenset()
    # A hash of the last actions. The actions that create a cluster hold 100 KB of manifests.
    actions: int = 0
    rounds_alike: int = 0
    # Configuration that servers refused, by Pod uid and the names of the directives.
    refusals: dict[tuple[str, tuple[str, ...]], ConfigRefusal] = field(default_factory=dict)
    # The requests that the API refused in the last reconcile.
    api_refusals: tuple[ApiRefusal, ...] = ()
    dry_runs: DryRuns = field(default_factory=DryRuns)
    has_new_record: bool = False  # The last reconcile stored a new version of the tie-breaker's record.
    postponed_events: tuple[RecordEvent, ...] = ()

    def triage(self, wanted: Plan, stored: Mapping[str, Any], *, has_backlog: bool) -> Plan:
        """Return the plan to run now: only its urgent part, or all of it with the postponed Events.

        A plan that has failed or repeats runs whole, so that no backlog can keep its status unwritten.
        """
        earlier, self.postponed_events = self.postponed_events, ()
        urgent = urgent_part(wanted, stored) if has_backlog and not self.rounds_alike else None
        if urgent is None:
            return replace(wanted, actions=(*earlier, *wanted.actions))
        events = (one for one in wanted.actions if isinstance(one, RecordEvent))
        self.postponed_events = tuple(dict.fromkeys((*earlier, *events)))[-POSTPONED_EVENTS_MAX:]
        return replace(urgent, requeue_after_s=REQUEUE_AFTER_ACTING_S)

    def masters(self) -> dict[str, LastMaster]:
        """Return the last known masters, by Pod uid."""
        uids: dict[int | None, list[str]] = {}
        for uid, shard in self.shards.items():
            uids.setdefault(shard, []).append(uid)
        return {
            uid: LastMaster(node_id, tuple(one for one in uids[self.shards[uid]] if one != uid))
            for uid, node_id in self.outages.master_ids().items()
            if uid in self.shards
        }

    def note_refusals(self, failures: Sequence[Failure]) -> None:
        """Keep the refusals from servers and from the API for the next plan."""
        self.api_refusals = tuple(one.api_refusal for one in failures if one.api_refusal is not None)
        for failure in failures:
            action = failure.action
            if failure.is_refusal and isinstance(action, SetConfig | JoinSite):
                names = tuple(name for name, _ in action.directives)
                refusal = ConfigRefusal(action.target.uid, action.directives, failure.reason)
                self.refusals[action.target.uid, names] = refusal
            elif failure.is_refusal and isinstance(action, SetUser) and action.rules is not None:
                rejected = refusal_key(action.name, action.rules)
                refusal = ConfigRefusal(action.target.uid, (rejected,), failure.reason)
                self.refusals[action.target.uid, rejected] = refusal


class Reconciler:
    """Reconciles all clusters."""

    def __init__(
        self,
        kube: Kube,
        pool: ConnectionPool,
        monitor: Monitor,
        observer: Observer,
        executor: Executor,
        metrics: Metrics,
        lease_transitions: Callable[[], int],
        lease_renewed_at_s: Callable[[], float],
        listener: ReconcileListener | None = None,
        users: UserController | None = None,
        has_urgent_backlog: Callable[[], bool] = lambda: False,
    ) -> None:
        self._kube = kube
        self._pool = pool
        self._monitor = monitor
        self._observer = observer
        self._executor = executor
        self._metrics = metrics
        self._lease_transitions = lease_transitions
        self._lease_renewed_at_s = lease_renewed_at_s
        self._listener = listener or NullListener()
        self._users = users
        self._has_urgent_backlog = has_urgent_backlog
        self.node_pool = NodePool()
        self._clusters: dict[Key, _Cluster] = {}
        self._cluster_of_pod: dict[str, Key] = {}

    def connection_closed(self, pod_uid: str) -> Key | None:
        """Record that a server's connection closed. Return the cluster to reconcile immediately."""
        key = self._cluster_of_pod.get(pod_uid)
        if key is not None and key in self._clusters:
            was_master = self._clusters[key].outages.connection_closed(pod_uid, time.time())
            log.info(
                "Connection to a server closed",
                extra={"cluster": str(key), "pod_uid": pod_uid, "was_master": was_master},
            )
        return key

    def cluster_of(self, pod_uid: str) -> Key | None:
        """Return the cluster in which a Pod was last observed."""
        return self._cluster_of_pod.get(pod_uid)

    def is_master(self, pod_uid: str) -> bool:
        """Return whether a Pod is the last known master of its shard."""
        key = self._cluster_of_pod.get(pod_uid)
        return key in self._clusters and self._clusters[key].outages.is_serving(pod_uid)

    def is_failing_over(self, key: Key) -> bool:
        """Return whether a shard lacks its master, and the failover is young or has just made progress."""
        cluster = self._clusters.get(key)
        if cluster is None or all(one.ended_at_s is not None for one in cluster.outages.all()):
            return False
        return cluster.has_new_record or cluster.outages.requeue_s(time.time()) is not None

    def failover_candidates_of(self, pod_uid: str) -> tuple[str, ...]:
        """Return the uids of the other Pods in a serving master's shard."""
        if not self.is_master(pod_uid):
            return ()
        cluster = self._clusters[self._cluster_of_pod[pod_uid]]
        shard = cluster.shards.get(pod_uid)
        return tuple(uid for uid, one in cluster.shards.items() if one == shard and uid != pod_uid)

    def clusters_on_node(self, node: str) -> list[Key]:
        """Return the clusters that have a Pod on a node."""
        return [key for key, cluster in self._clusters.items() if node in cluster.nodes]

    async def reconcile(self, key: Key) -> float | None:
        """Reconcile one cluster. Return the requeue delay in seconds, or None if the cluster is gone."""
        begun_s = time.perf_counter()
        try:
            with confined_to(key.namespace):
                requeue_after_s = await self._reconcile(key)
        except Exception:
            self._metrics.reconciles.labels("failed").inc()
            raise
        finally:
            self._metrics.reconcile_seconds.labels("all").observe(time.perf_counter() - begun_s)
        self._metrics.reconciles.labels("done").inc()
        return requeue_after_s

    async def _reconcile(self, key: Key) -> float | None:
        manifest = await self._kube.get(CLUSTERS, key.namespace, key.name)
        if manifest is None:
            self.forget(key)
            return None
        cluster = self._cluster(key)
        spec, origin = spec_in_effect(manifest)
        if not isinstance(spec, InvalidSpec):
            self._kube.generated_secrets.configure(key, spec.object_metadata.secrets.custom)
        begun_s = time.perf_counter()
        if projection.has_new_spec(manifest):
            # A key written to another database just before the edit must block the topology change.
            await self._monitor.catch_up(key, must_be_new=projection.has_new_topology(manifest))
            await cluster.dry_runs.repeat(self._kube, time.monotonic())
        observed = await self._observer.observe(manifest, spec, cluster.token.value(), cluster.masters())
        if adopted := await adopt_orphans(self._kube, observed.seen):
            event = RecordEvent("Normal", "Adopted", f"Adopted the ownerless {named('object', adopted)}.")
            await self._executor.run((event,), observed)
            return REQUEUE_AFTER_ACTING_S
        now_s = time.time()
        cluster.outages.update(observed.seen, now_s)
        observed = replace(
            observed,
            seen=replace(
                observed.seen,
                outages=cluster.outages.all(),
                node_pool=self.node_pool.nodes,
                refusals=tuple(cluster.refusals.values()),
                api_refusals=cluster.api_refusals,
                admission=cluster.dry_runs.admission,
                generated_secrets=self._kube.generated_secrets.take(key),
                user_requests=UserRequests() if self._users is None else self._users.requests(key),
            ),
        )
        seen_s = time.perf_counter()
        wanted = plan(spec, observed.seen, now_s, origin)
        planned_s = time.perf_counter()
        if self._users is not None:
            self._users.report(key, wanted.users)
        status = wanted.status or observed.seen.status
        is_steady = projection.is_steady(manifest | {"status": status})
        self._record_observation(key, cluster, observed.seen, spec, is_steady)
        if status.get("phase") in (HIBERNATING, HIBERNATED):
            cluster.outages = Outages()  # A hibernating cluster has no outages.
        self._publish(key, spec, observed.seen, status, now_s)
        wanted = cluster.triage(wanted, observed.seen.status, has_backlog=self._has_urgent_backlog())
        # The status must not wait for a switchover, and a failover must not wait for the status.
        failures, stored = await asyncio.gather(
            self._executor.run(wanted.actions, observed), self._write_status(manifest, wanted)
        )
        cluster.has_new_record = stored is not None and await self._send_record(
            spec, origin, observed, stored
        )
        if is_steady:
            await prepare_scale_target(self._kube, key, manifest)
        await cluster.dry_runs.refresh(self._kube, wanted.dry_run, time.monotonic())
        cluster.note_refusals(failures)
        for failure in failures:
            if failure.foreign is not None:
                self._observer.note_foreign(key, failure.foreign)
        self._metrics.reconcile_seconds.labels("observe").observe(seen_s - begun_s)
        self._metrics.reconcile_seconds.labels("plan").observe(planned_s - seen_s)
        self._metrics.reconcile_seconds.labels("act").observe(time.perf_counter() - planned_s)
        has_failed = any(not isinstance(one.action, OPTIONAL_WRITES) for one in failures)
        return self._requeue_after_s(cluster, wanted, has_failed=has_failed or stored is None)

    def _cluster(self, key: Key) -> _Cluster:
        if key not in self._clusters:
            self._clusters[key] = _Cluster(FencingToken(self._lease_transitions, self._lease_renewed_at_s))
        return self._clusters[key]

    def _publish(
        self,
        key: Key,
        spec: ClusterSpec | InvalidSpec,
        seen: Observation,
        status: Mapping[str, Any],
        now_s: float,
    ) -> None:
        """Pass a status on to the metrics and the console."""
        self._metrics.set_shards_serving(key, shards_served(status))
        self._metrics.set_conditions(key, conditions_held(status))
        self._metrics.set_status(key, status)
        self._metrics.durability.set(key, durability_by_shard(status))
        self._metrics.set_archive_lag(key, archive_lag(spec, seen, status, now_s))
        self._listener.on_observed(key, seen, status)

    def _record_observation(
        self,
        key: Key,
        cluster: _Cluster,
        seen: Observation,
        spec: ClusterSpec | InvalidSpec,
        is_steady: bool,
    ) -> None:
        """Pass an observation on to the connection pool, the monitor, the token and the metrics."""
        if isinstance(seen.pods, Unknown):
            return
        uids = frozenset(pod.uid for pod in seen.pods)
        for gone in sorted(cluster.uids - uids):
            self._pool.drop(gone)
            self._cluster_of_pod.pop(gone, None)
        for uid in uids:
            self._cluster_of_pod[uid] = key
        cluster.uids = uids
        cluster.shards = {pod.uid: pod.shard for pod in seen.pods}
        cluster.refusals = {key: one for key, one in cluster.refusals.items() if one.pod_uid in uids}
        cluster.nodes = frozenset(pod.node for pod in seen.pods)
        answered = statuses(seen)
        if answered:
            cluster.token.see(max(status.lease_transitions for status in answered.values()), time.monotonic())
        targets = [
            ScrapeTarget(
                pod.uid,
                pod.name,
                pod.ip,
                pod.shard if pod.shard is not None else -1,
                is_master=pod.uid in answered and answered[pod.uid].role is Role.MASTER,
                has_certificate=pod.has_certificate,
                encryption=self._observer.certificates.encryption(seen.meta, pod),
            )
            for pod in seen.pods
            if pod.ip and not pod.is_finished
        ]
        if not isinstance(spec, InvalidSpec):
            may_idle = is_steady and spec.autoscaling is None
            self._monitor.watch(key, targets, float(spec.monitor.interval_seconds), may_idle=may_idle)
        for outage in seen.outages:
            if outage.ended_at_s is not None:
                elapsed_s = outage.ended_at_s - outage.began_at_s
                self._metrics.record_outage(key, outage.shard, elapsed_s, outage.ended_at_s)

    async def _write_status(self, manifest: Json, wanted: Plan) -> Json | None:
        """Write the status if it changed, and return the stored status. A failure must not stop repairs."""
        status: Json = manifest.get("status") or {}
        if wanted.status is None or wanted.status == status:
            return status
        meta = projection.cluster_meta(manifest)
        try:
            return (await replace_status(self._kube, manifest, wanted.status)).get("status") or {}
        except ApiError as error:
            cluster = f"{meta.namespace}/{meta.name}"
            log.warning("Cannot write the status", extra={"cluster": cluster, "error": str(error)})
            return None

    async def _send_record(
        self, spec: ClusterSpec | InvalidSpec, origin: SpecOrigin, observed: ObservationResult, stored: Json
    ) -> bool:
        """Send the stored tie-breaker record if it is new, because writes may wait. Return whether it is new.

        These commands depend only on the record. Any other action needs an observation that is newer than
        the status. The next reconcile repeats a command that fails.
        """
        if read_record(stored).version == read_record(observed.seen.status).version:
            return False
        actions = plan(spec, replace(observed.seen, status=stored), time.time(), origin).actions
        await self._executor.run([one for one in actions if isinstance(one, NameWitnesses)], observed)
        return True

    def _requeue_after_s(self, cluster: _Cluster, wanted: Plan, *, has_failed: bool) -> float:
        requeue_after_s = wanted.requeue_after_s
        # These two actions need no follow-up, and a new leader sends RaiseLease to every cluster.
        acted = [action for action in wanted.actions if not isinstance(action, (RecordEvent, RaiseLease))]
        digest = hash(repr(acted))
        is_alike = has_failed or (bool(acted) and digest == cluster.actions)
        cluster.rounds_alike = cluster.rounds_alike + 1 if is_alike else 0
        cluster.actions = digest
        if acted or has_failed:
            pause_s = REQUEUE_AFTER_ACTING_S * 2.0 ** min(cluster.rounds_alike, 8)
            requeue_after_s = min(requeue_after_s, pause_s, REQUEUE_AFTER_ACTING_MAX_S)
        if cluster.token.awaits_renewal:
            requeue_after_s = min(requeue_after_s, WAITING_S)
        measuring_s = cluster.outages.requeue_s(time.time())
        return requeue_after_s if measuring_s is None else min(requeue_after_s, measuring_s)

    def forget(self, key: Key) -> None:
        """Drop the state of a deleted cluster. Kubernetes garbage-collects the cluster's objects."""
        cluster = self._clusters.pop(key, None)
        if cluster is not None:
            for uid in sorted(cluster.uids):
                self._pool.drop(uid)
                self._cluster_of_pod.pop(uid, None)
            for outage in cluster.outages.all():
                if outage.ended_at_s is not None:
                    self._metrics.forget_outage(key, outage.shard)
            self._metrics.set_shards_serving(key, {})
            self._metrics.set_conditions(key, {})
            self._metrics.set_status(key, {})
            self._metrics.durability.set(key, {})
            self._metrics.set_archive_lag(key, None)
        if self._users is not None:
            self._users.report(key, None)
        self._monitor.forget(key)
        self._observer.forget(key)
        self._kube.generated_secrets.forget(key)
        self._listener.on_deleted(key)
