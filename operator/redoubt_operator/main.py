"""The `redoubt-operator` process: wait for the leader Lease, then run the controllers.

A standby only serves HTTP and waits for the Lease (`runtime/takeover.py`). The order of startup and shutdown
matters:

- The leader starts its tasks before kopf, because on exit kopf cancels every task created after its start.
- kopf installs its own SIGTERM handler. The operator restores its handler as soon as kopf is ready.
- On SIGTERM, the Lease is released before work stops, so that another operator takes over immediately.
- If the Lease is lost, the process exits at once, because no work may continue beside a new leader.

The options are in `runtime/settings.py`.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import os
import random
import resource
import signal
import socket
import sys
from collections.abc import AsyncIterator, Callable, Collection, Coroutine
from contextlib import suppress
from dataclasses import replace

import kopf
import uvloop
from aiohttp import web
from kopf._cogs.structs.references import Insights, NamespaceName
from kopf._core.engines.peering import Identity

from redoubt_operator.act.events import Recorder
from redoubt_operator.act.execute import Boundary, Executor
from redoubt_operator.console.member_details import MemberDetails
from redoubt_operator.console.server import ConsoleServer
from redoubt_operator.console.state import ConsoleState
from redoubt_operator.kube.client import Kube, connect
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import CLUSTERS, NODES
from redoubt_operator.model.names import Key
from redoubt_operator.observe.observer import Observer
from redoubt_operator.observe.promotion import wait_for_promotion
from redoubt_operator.observe.scrapes import Monitor
from redoubt_operator.observe.secret_watch import SecretWatch
from redoubt_operator.runtime import health_server, watches
from redoubt_operator.runtime.backup_controller import BackupController, operator_image
from redoubt_operator.runtime.leader_election import Election
from redoubt_operator.runtime.namespaces import Namespaces
from redoubt_operator.runtime.reconciler import Reconciler
from redoubt_operator.runtime.settings import RESYNC_JITTER, RESYNC_S, Settings, read_settings
from redoubt_operator.runtime.takeover import Takeover
from redoubt_operator.runtime.user_controller import UserController
from redoubt_operator.runtime.workqueue import Lane, Workqueue
from redoubt_operator.servers.connections import ConnectionPool
from redoubt_operator.telemetry import logs
from redoubt_operator.telemetry.metrics import Metrics

log = logging.getLogger(__name__)

CRD_RETRY_S = 2.0
DEFAULT_BACKUP_IMAGE = "redoubt-operator:0.1.0"
# The exit status of a leader that lost its Lease. The kubelet restarts the process as a standby.
LOST_STATUS = 3
# A reconcile creates thousands of short-lived objects. With the default threshold of 700, they reach the old
# generation and trigger repeated scans of every cluster's state.
GC_YOUNG_OBJECTS = 20_000


def main() -> None:
    """Run `redoubt-operator` with the process's arguments and environment."""
    settings = read_settings(sys.argv[1:], os.environ)
    logs.configure(settings.log_level)
    if settings.identity == Settings().identity:
        # Two processes with the same identity would both consider themselves the Lease holder.
        settings = replace(settings, identity=f"{socket.gethostname()}-{os.getpid()}")
    _tune_for_large_fleets()
    try:
        status = uvloop.run(run(settings))
    except Exception:  # Log the error once. The kubelet restarts the process.
        log.exception("Exiting because of an unexpected error")
        status = 1
    sys.exit(status)


def _tune_for_large_fleets() -> None:
    """Raise the file limit and tune the GC. Each member needs up to two of the default 1,024 descriptors."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(ValueError, OSError):  # Some systems reject an unlimited value.
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    gc.freeze()
    gc.set_threshold(GC_YOUNG_OBJECTS)


async def run(settings: Settings, on_boundary: Boundary | None = None) -> int:
    """Run until SIGTERM, and return the exit status. `on_boundary` is the executor's test hook."""
    stop = asyncio.Event()
    _on_signals(stop.set)
    metrics = Metrics()
    kube = await connect(settings.kubeconfig, metrics.observe_request)
    election = Election(kube, settings.namespace, settings.identity, settings.lease)
    server = await health_server.start(
        metrics, lambda: election.can_lead, settings.http_address, settings.http_port
    )
    console_server = ConsoleServer(
        ConsoleState(), kube, lambda: "" if election.is_leader else election.holder
    )
    console = await _open_console(console_server, settings)
    try:
        log.info(
            "Waiting to acquire the leader Lease",
            extra={"identity": settings.identity, "namespace": settings.namespace},
        )
        takeover = Takeover(settings, kube, election)
        if await _unless_stopped(takeover.run(), stop):
            metrics.leader.set(1)
            if settings.watch_nodes and not await _may_watch_nodes(kube):
                settings = replace(settings, watch_nodes=False)
            if not settings.backup_image:
                image = await operator_image(
                    kube, settings.namespace, settings.identity, DEFAULT_BACKUP_IMAGE
                )
                settings = replace(settings, backup_image=image)
            leadership = Leadership(
                settings, kube, election, metrics, console_server, on_boundary, takeover.silent_uids
            )
            await leadership.run(stop)
    finally:
        await election.release()
        if console is not None:
            await console.cleanup()
        await server.cleanup()
        await kube.close()
    return 0


async def _open_console(console_server: ConsoleServer, settings: Settings) -> web.AppRunner | None:
    """Start the console. The console is optional, so a port conflict is only logged."""
    if not settings.console_port:
        return None
    try:
        return await console_server.start(settings.console_address, settings.console_port)
    except OSError as error:
        log.warning(
            "Cannot listen on the console port, continuing without the console",
            extra={"port": settings.console_port, "error": str(error)},
        )
        return None


async def _may_watch_nodes(kube: Kube) -> bool:
    """Return whether the optional ClusterRole is bound. kopf exits if a watch is refused for long."""
    try:
        await kube.request("GET", NODES, query=[("limit", "1")])
    except ApiError as error:
        if error.status == 403:
            log.warning(
                "No permission to read Nodes, so lost nodes are detected only through their Pods. "
                "Bind the ClusterRole redoubt-operator-nodes, or set REDOUBT_WATCH_NODES=no"
            )
            return False
    return True


class Leadership:
    """The components that run while this process is the leader."""

    def __init__(
        self,
        settings: Settings,
        kube: Kube,
        election: Election,
        metrics: Metrics,
        console_server: ConsoleServer,
        on_boundary: Boundary | None = None,
        silent_uids: Collection[str] = (),
    ) -> None:
        self._settings = settings
        self._kube = kube
        self._election = election
        self._queue = Workqueue(self._reconcile, settings.workers)
        metrics.watch_queue(lambda: self._queue.depth, lambda: self._queue.working)
        self._pool = ConnectionPool(self._connection_closed, self._notified, silent_uids)
        self._waiting: set[asyncio.Task[None]] = set()
        self._monitor = Monitor(
            metrics, self._queue.add, first_seen=self._queue.add_routine, waiting=lambda: self._queue.depth
        )
        self._console_state = console_server.state
        console_server.details = MemberDetails(self._monitor, self._pool)
        self._secret_watch = SecretWatch(kube, self._queue.add)
        self._insights = Insights()
        self.namespaces = Namespaces(
            kube, settings.watch_namespaces, metrics.set_namespace_served, self._watch_in
        )
        console_server.namespaces = lambda: self.namespaces.served
        recorder = Recorder(kube, settings.identity)
        self._backups = BackupController(
            kube,
            recorder,
            lambda: self.namespaces.served,
            lambda: election.is_leader,
            settings.backup_image,
            metrics,
            settings.pull_secrets,
        )
        self._users = UserController(
            kube, lambda: self.namespaces.served, lambda: election.is_leader, self._queue.add
        )
        executor = Executor(
            kube,
            self._pool,
            recorder,
            metrics,
            lambda: election.is_leader,
            on_boundary,
            self._console_state,
            settings.pull_secrets,
        )
        self._reconciler = Reconciler(
            kube,
            self._pool,
            self._monitor,
            self._new_observer(),
            executor,
            metrics,
            lambda: election.transitions,
            lambda: election.renewed_at_s,
            self._console_state,
            self._users,
            self._queue.has_urgent_backlog,
        )

    def _new_observer(self) -> Observer:
        settings = self._settings
        return Observer(
            self._kube,
            self._pool,
            self._monitor,
            watch_nodes=settings.watch_nodes,
            server_image=settings.server_image,
            secret_watch=self._secret_watch,
            operator_image=settings.backup_image,
            installation=self._election.installation,
            awaiting_servers=self._queue.without_worker,
        )

    async def run(self, stop: asyncio.Event) -> None:
        """Run until `stop` is set. The Lease is released before any component stops."""
        stopped = asyncio.Event()
        ready = asyncio.Event()
        # Create these tasks before kopf starts, or kopf would cancel them on exit.
        self._queue.start()
        tasks = [
            asyncio.create_task(self._election.keep(_exit_on_lost_lease), name="lease"),
            asyncio.create_task(self._monitor.run(), name="monitor"),
            asyncio.create_task(self._console_state.run(self._monitor.pod_samples), name="console"),
            asyncio.create_task(self._secret_watch.run(), name="secrets"),
            asyncio.create_task(self._resync(), name="resync"),
            asyncio.create_task(self._backups.run(), name="backups"),
            asyncio.create_task(self._users.run(), name="users"),
            asyncio.create_task(self.namespaces.run(), name="namespaces"),
            asyncio.create_task(self._stop(stop, stopped), name="stop"),
            asyncio.create_task(_restore_signal_handlers(ready, stop), name="signals"),
        ]
        for task in tasks:
            task.add_done_callback(_exit_on_failure)
        try:
            if await _unless_stopped(self._wait_for_crd(), stop):
                # Queue every cluster's first reconcile before any cluster is requeued.
                await _unless_stopped(self._find_missed(), stop)
                await self._watch(ready, stopped)
            await self._election.release()
        finally:
            tasks += self._waiting
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            await self._queue.stop()
            self._pool.close()

    async def _watch(self, ready: asyncio.Event, stopped: asyncio.Event) -> None:
        watch_nodes = self._settings.watch_nodes
        waker = watches.Waker(self._queue, self._reconciler.clusters_on_node, self._reconciler.node_pool)
        is_clusterwide = not self._settings.watch_namespaces
        await kopf.operator(
            registry=watches.registry(waker, self._kube, watch_nodes=watch_nodes),
            settings=watches.kopf_settings(),
            standalone=True,
            # Otherwise kopf looks up the user's name, and a container's numeric user has none.
            identity=Identity(self._settings.identity),
            clusterwide=is_clusterwide,
            # A pattern alone selects no namespace. `_watch_in` sets the namespaces.
            namespaces=() if is_clusterwide else ("*",),
            insights=self._insights,
            ready_flag=ready,
            stop_flag=stopped,
        )

    async def _watch_in(self, served: frozenset[str]) -> None:
        """Make kopf watch exactly these namespaces, and queue clusters whose return kopf may not report."""
        insights = self._insights
        before = set(insights.namespaces)
        if served == before:
            return
        async with insights.revised:
            insights.namespaces.clear()
            insights.namespaces.update(NamespaceName(name) for name in served)
            insights.revised.notify_all()
        if before:
            await self._find_missed()

    async def _stop(self, stop: asyncio.Event, stopped: asyncio.Event) -> None:
        """On SIGTERM, release the Lease first, then stop the workers, then stop kopf."""
        await stop.wait()
        await self._election.release()
        await self._queue.stop()
        stopped.set()

    async def _reconcile(self, key: Key) -> float | None:
        if not self.namespaces.serves(key.namespace):
            self._reconciler.forget(key)
            return None
        requeue_after_s = await self._reconciler.reconcile(key)
        if requeue_after_s is not None and self._reconciler.is_failing_over(key):
            self._queue.add_in(Lane.FAST, key, requeue_after_s)
        if requeue_after_s is None or requeue_after_s < RESYNC_S:
            return requeue_after_s
        return RESYNC_S * random.uniform(1 - RESYNC_JITTER, 1)

    def _notified(self, pod_uid: str) -> None:
        if key := self._reconciler.cluster_of(pod_uid):
            self._queue.add_in(Lane.MASTER if self._reconciler.is_master(pod_uid) else Lane.FAST, key)

    def _connection_closed(self, pod_uid: str) -> None:
        key = self._reconciler.connection_closed(pod_uid)
        if key is not None:
            self._queue.add(key, is_fast=True)
            if candidates := self._reconciler.failover_candidates_of(pod_uid):
                waiting = asyncio.create_task(self._await_promotion(key, candidates), name=f"successor-{key}")
                self._waiting.add(waiting)  # The event loop holds only weak references to tasks.
                waiting.add_done_callback(self._waiting.discard)

    async def _await_promotion(self, key: Key, candidates: Collection[str]) -> None:
        if await wait_for_promotion(self._pool, candidates):
            self._queue.add(key, is_fast=True)

    async def _wait_for_crd(self) -> None:
        """Wait until the API serves RedoubtClusters. kopf would not notice a CRD that appears later."""
        is_logged = False
        while True:
            await self.namespaces.check()
            try:
                for namespace in self.namespaces.served:
                    await self._kube.request("GET", CLUSTERS, namespace, query=[("limit", "1")])
                if self.namespaces.served:
                    return
            except ApiError as error:
                if not is_logged:
                    log.warning(
                        "Cannot list RedoubtClusters, retrying. Check the CRDs and the operator's RBAC rules",
                        extra={"error": str(error)},
                    )
                is_logged = True
            await asyncio.sleep(CRD_RETRY_S)

    async def _resync(self) -> None:
        """Periodically queue the clusters that are not in the queue, in case a watch event was lost."""
        while True:
            await asyncio.sleep(RESYNC_S * random.uniform(1 - RESYNC_JITTER, 1))
            await self._find_missed()

    async def _find_missed(self) -> None:
        try:
            keys = [key for namespace in self.namespaces.served async for key in self._clusters_in(namespace)]
        except ApiError as error:
            log.warning("Periodic resync failed, retrying in about a minute", extra={"error": str(error)})
            return
        for key in keys:
            if key not in self._queue:
                self._queue.add_routine(key)

    async def _clusters_in(self, namespace: str) -> AsyncIterator[Key]:
        limit = ("limit", str(watches.PAGE_OBJECTS))
        query = [limit]
        while query:
            page = await self._kube.request("GET", CLUSTERS, namespace, query=query)
            for manifest in page.get("items") or ():
                yield Key(manifest["metadata"]["namespace"], manifest["metadata"]["name"])
            token = (page.get("metadata") or {}).get("continue")
            query = [limit, ("continue", token)] if token else []


def _exit_on_lost_lease(reason: str) -> None:
    """Exit immediately, so that no work continues beside a new leader."""
    log.error("Leadership lost, exiting", extra={"reason": reason})
    logging.shutdown()
    os._exit(LOST_STATUS)


def _exit_on_failure(task: asyncio.Task[None]) -> None:
    """Exit if a background task fails. Otherwise a partly broken operator would keep the Lease."""
    if not task.cancelled() and (error := task.exception()) is not None:
        log.error("Exiting because a background task failed", exc_info=error, extra={"part": task.get_name()})
        logging.shutdown()
        os._exit(1)


def _on_signals(action: Callable[[], None]) -> None:
    loop = asyncio.get_running_loop()
    for signum in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signum, action)


async def _restore_signal_handlers(ready: asyncio.Event, stop: asyncio.Event) -> None:
    await ready.wait()
    _on_signals(stop.set)


async def _unless_stopped(work: Coroutine[None, None, None], stop: asyncio.Event) -> bool:
    """Run `work` until it completes or `stop` is set. Return True if it completed without a stop."""
    working = asyncio.ensure_future(work)
    stopping = asyncio.ensure_future(stop.wait())
    await asyncio.wait({working, stopping}, return_when=asyncio.FIRST_COMPLETED)
    stopping.cancel()
    if not working.done():
        working.cancel()
        return False
    await working
    return not stop.is_set()


if __name__ == "__main__":
    main()
