"""The worker for one Pod: volumes, init containers, sidecars, containers, status and termination.

The worker reports each change immediately, with one request at a time, so a burst of changes costs two
requests. A deleted Pod is stopped within its grace period. The worker removes the object, which frees its
name, only after all processes have exited. A force-deleted Pod is killed. A Pod on a lost node is killed
without any API write. See "Pod Lifecycle" in the Kubernetes documentation.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

import aiohttp

from devcluster.kubelet.api import STRATEGIC_MERGE, ApiError, Object
from devcluster.kubelet.container import Container
from devcluster.kubelet.context import Context
from devcluster.kubelet.forwarding import forward_host_ports
from devcluster.kubelet.status import PodFacts, is_pod_ready, pod_status
from devcluster.kubelet.timestamps import now_text
from devcluster.kubelet.volumes import PodVolumes, VolumeNotReady

LOG: Final = logging.getLogger("devcluster.pod")
VOLUME_RETRY_S: Final = 0.5
VOLUME_EVENT_EVERY: Final = 20  # Retries between two FailedMount Events.
REPORT_RETRY_S: Final = 0.5
GRACE_DEFAULT_S: Final = 30
REFRESH_S: Final = 60.0


class PodWorker:
    """Runs one Pod and reports its status."""

    def __init__(
        self, context: Context, pod: Object, pod_ip: str, host_ip: str, api_link: asyncio.Event
    ) -> None:
        self._api_link = api_link
        self.context = context
        self.pod = pod
        self.uid: Final = str(pod["metadata"]["uid"])
        self.node: Final = str(pod["spec"]["nodeName"])
        self.pod_ip = pod_ip
        self.host_ip = host_ip
        self.volumes = PodVolumes(context, pod, pod_ip, host_ip)
        reported = pod.get("status", {})
        self._was_ended = reported.get("phase") in ("Succeeded", "Failed")
        self.init_containers: Final = self._make(pod["spec"].get("initContainers") or [], reported, True)
        self.containers: Final = self._make(pod["spec"]["containers"], reported, False)
        self._facts = PodFacts(
            [each.facts for each in self.init_containers],
            [each.facts for each in self.containers],
            pod_ip,
            host_ip,
            reported.get("startTime") or now_text(),
        )
        self._dirty = asyncio.Event()
        self._stop_asked = asyncio.Event()
        self._volumes_changed = asyncio.Event()
        self._is_vanished = False
        self._is_silent = False  # Suppresses all API writes.
        self._deadline: float | None = None
        self._sent: Object | None = None

    @property
    def _all_containers(self) -> list[Container]:
        return [*self.init_containers, *self.containers]

    @property
    def is_stopping(self) -> bool:
        return self._stop_asked.is_set()

    @property
    def grace_s(self) -> float:
        metadata, spec = self.pod["metadata"], self.pod["spec"]
        own = spec.get("terminationGracePeriodSeconds", GRACE_DEFAULT_S)
        return float(metadata.get("deletionGracePeriodSeconds", own))

    async def run(self) -> None:
        """Run the Pod until it has terminated and its object is removed."""
        if self.pod["metadata"].get("deletionTimestamp"):
            self._ask_stop(self.grace_s)
        reporter = asyncio.create_task(self._report_changes())
        refresher = asyncio.create_task(self._refresh_volumes())
        life = asyncio.create_task(self._live())
        stop = asyncio.create_task(self._stop_asked.wait())
        ports = asyncio.create_task(forward_host_ports(self.pod, self.host_ip, self.pod_ip))
        try:
            await asyncio.wait({life, stop}, return_when=asyncio.FIRST_COMPLETED)
            if life.done() and (failed := life.exception()):
                LOG.error("pod %s failed", self._name, exc_info=failed)
                self._fail("KubeletError", str(failed))
            await stop
            await self._stop_containers()
            # No container starts from here on, and a launch in progress is killed at once.
            await asyncio.wait({life})
        finally:
            helpers = (reporter, refresher, stop, ports)
            for task in helpers:
                task.cancel()
            await asyncio.gather(*helpers, return_exceptions=True)
        if not self._is_silent:
            await self._api_link.wait()
            await self._remove()
        if not self._is_silent or self._is_vanished:
            self.context.remove_pod_directory(self.pod)

    def updated(self, pod: Object) -> None:
        """Apply a Pod update from the watch."""
        known = self.pod
        self.pod = pod
        if int(known["metadata"]["resourceVersion"]) > int(pod["metadata"]["resourceVersion"]):
            pod["status"] = known["status"]
        elif self._sent is not None and is_pod_ready({"status": self._sent}) != is_pod_ready(pod):
            # The node controller marked the Pod unready. Only the kubelet can mark it ready again.
            self._sent = None
            self.changed()
        if pod["metadata"].get("deletionTimestamp"):
            self._ask_stop(self.grace_s)
            return
        if pod["spec"] != known["spec"]:
            for container in self.containers:
                container.resize()
            self._nudge()
        elif pod["metadata"].get("labels") != known["metadata"].get("labels") or pod["metadata"].get(
            "annotations"
        ) != known["metadata"].get("annotations"):
            self._volumes_changed.set()
        if (pod["spec"].get("readinessGates") or []) and not self._stop_asked.is_set():
            self.changed()

    def vanish(self) -> None:
        """Kill all processes, because the Pod was force-deleted."""
        self._is_vanished = True
        self.abandon()

    def abandon(self) -> None:
        """Kill all processes without reporting, because the node is lost."""
        self._is_silent = True
        self._ask_stop(0)
        for container in self._all_containers:
            container.kill()

    def reference_changed(self, kind: str, name: str) -> None:
        """Handle a change to a ConfigMap or Secret. `kind` is "configMap" or "secret"."""
        if self.volumes.concerns(kind, name):
            self._volumes_changed.set()
        for container in self._all_containers:
            if "waiting" in container.facts.state:
                reason = container.facts.state["waiting"].get("reason")
                if reason == "CreateContainerConfigError":
                    container.nudge()

    def changed(self) -> None:
        """Schedule a status report."""
        self._dirty.set()

    def _make(self, specs: list[Object], reported: Object, is_init: bool) -> list[Container]:
        statuses = reported.get("initContainerStatuses" if is_init else "containerStatuses") or []
        earlier = {each["name"]: each for each in statuses}
        return [Container(self, spec["name"], is_init, earlier.get(spec["name"])) for spec in specs]

    async def _live(self) -> None:
        if self._was_ended:
            return
        self.changed()
        try:
            async with asyncio.timeout(self.pod["spec"].get("activeDeadlineSeconds")):
                await self._mount_volumes()
                await self._run_containers()
        except TimeoutError:
            for container in self._all_containers:
                container.kill()
            self._fail("DeadlineExceeded", "Pod was active on the node longer than the specified deadline")

    async def _run_containers(self) -> None:
        """Run the init containers in order, and then the containers. Sidecars run until all others end."""
        async with asyncio.TaskGroup() as sidecars:
            for container in self.init_containers:
                if container.facts.is_sidecar:
                    sidecars.create_task(container.run())
                    await container.startup_ended.wait()
                else:
                    await container.run()
                if self.is_stopping or not container.facts.is_initialized:
                    break
            else:
                await asyncio.gather(*(container.run() for container in self.containers))
            if not self.is_stopping:
                for container in self.init_containers:
                    asyncio.get_running_loop().call_later(self.grace_s, container.kill)
                await self._stop_containers()

    async def _stop_containers(self) -> None:
        """Stop the sidecars last, in reverse order."""
        await asyncio.gather(*(each.stop() for each in self._all_containers if not each.facts.is_sidecar))
        for container in reversed(self.init_containers):
            await container.stop()

    async def _mount_volumes(self) -> None:
        tries = 0
        while not self.is_stopping:
            try:
                await self.volumes.prepare(self.pod)
                return
            except (VolumeNotReady, ApiError, aiohttp.ClientError, ValueError) as waits:
                # The first failure is often a race with the object's creation, and not worth an Event.
                if tries % VOLUME_EVENT_EVERY == 1:
                    self.context.events.record(
                        self.pod, "FailedMount", f"MountVolume.SetUp failed: {waits}", True
                    )
                tries += 1
            await self._sleep_or_change(VOLUME_RETRY_S if tries > 3 else 0.1)

    async def _sleep_or_change(self, seconds: float) -> None:
        self._volumes_changed.clear()
        try:
            async with asyncio.timeout(seconds):
                await self._volumes_changed.wait()
        except TimeoutError:
            pass

    async def _refresh_volumes(self) -> None:
        """Update projected files, renew tokens before they expire, and truncate large logs."""
        while True:
            await self._sleep_or_change(REFRESH_S)
            for container in self._all_containers:
                container.bound_log()
            if any(container.facts.is_running for container in self.containers):
                try:
                    await self.volumes.prepare(self.pod)
                except (VolumeNotReady, ApiError, aiohttp.ClientError, OSError) as failed:
                    LOG.info("volumes of %s: %s", self._name, failed)

    def _nudge(self) -> None:
        self._volumes_changed.set()
        for container in self._all_containers:
            container.nudge()

    def _fail(self, reason: str, message: str) -> None:
        self._facts.failure = (reason, message)
        self._facts.is_ended = True
        self.changed()

    def _ask_stop(self, grace_s: float) -> None:
        """Stop within `grace_s`. The earliest deadline wins."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + grace_s
        if self._deadline is not None and deadline >= self._deadline:
            return
        self._deadline = deadline
        self._stop_asked.set()
        self._volumes_changed.set()
        for container in self._all_containers:
            loop.call_at(deadline, container.kill)

    async def _report_changes(self) -> None:
        while True:
            await self._dirty.wait()
            await self._api_link.wait()
            self._dirty.clear()
            if self._is_silent:
                return
            try:
                await self._report()
            except (TimeoutError, ApiError, aiohttp.ClientError) as failed:
                if isinstance(failed, ApiError) and failed.status in (404, 409):
                    continue  # The Pod is gone or was replaced. The watch will report that.
                LOG.warning("status of %s: %s", self._name, failed)
                await asyncio.sleep(REPORT_RETRY_S)
                self._dirty.set()

    async def _report(self) -> None:
        status = pod_status(self.pod, self._facts, now_text())
        if status == self._sent:
            return
        # Replace the lists instead of merging, so that no address from before a reboot remains.
        replaced = {
            name: [*status[name], {"$patch": "replace"}] for name in ("podIPs", "hostIPs") if name in status
        }
        body = {"metadata": {"uid": self.uid}, "status": status | replaced}
        answer = await self.context.client.patch(f"{self._path}/status", body, STRATEGIC_MERGE)
        self._sent = status
        if int(answer["metadata"]["resourceVersion"]) > int(self.pod["metadata"]["resourceVersion"]):
            self.pod["status"] = answer["status"]

    async def _remove(self) -> None:
        """Report the final status and delete the object, which frees its name."""
        if not self._was_ended:
            self._facts.is_ended = True
        options = {
            "apiVersion": "v1",
            "kind": "DeleteOptions",
            "gracePeriodSeconds": 0,
            "preconditions": {"uid": self.uid},
        }
        while not self._is_silent:
            try:
                if not self._was_ended:
                    await self._report()
                await self.context.client.delete(self._path, options)
                return
            except ApiError as refused:
                if refused.status in (404, 409):
                    return
                LOG.warning("removal of %s: %s", self._name, refused)
            except (TimeoutError, aiohttp.ClientError) as failed:
                LOG.warning("removal of %s: %s", self._name, failed)
            await asyncio.sleep(REPORT_RETRY_S)

    @property
    def _name(self) -> str:
        return f"{self.pod['metadata']['namespace']}/{self.pod['metadata']['name']}"

    @property
    def _path(self) -> str:
        return f"/api/v1/namespaces/{self.pod['metadata']['namespace']}/pods/{self.pod['metadata']['name']}"
