"""A namespace with a LimitRange and a ResourceQuota.

The LimitRange gives a memory limit to each new Pod that has none. The quota counts Pods, including those that
are terminating or have just ended. Neither affects a Pod that exists.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from copy import deepcopy
from dataclasses import replace
from typing import Any, Final

from redoubt_operator.model import actions as do
from redoubt_operator.model import names
from redoubt_operator.model.container_failures import BACK_OFF
from redoubt_operator.model.observation import NO_ADMISSION, Admission, ApiRefusal, ContainerState, Unknown
from testbed.simulator.world import World
from tests.redoubt_operator.created import pod_of
from tests.sim.kubernetes import Kubernetes, Placed
from tests.sim.operator_model import META

RELEASE_MS: Final = 1_500  # The quota controller notices the end of a Pod after this time.


class Refused(Exception):
    """The API server has rejected an action, which ends its lane."""

    def __init__(self, refusal: ApiRefusal) -> None:
        super().__init__(refusal.text)
        self.refusal = refusal


class Policed(Kubernetes):
    """Without a policy, this is a plain `Kubernetes`."""

    def __init__(self, world: World, network: int = 1) -> None:
        super().__init__(world, network)
        self.cluster_uid = META.uid
        self.default_memory = ""
        self.releases: dict[str, int] = {}  # The `Layout.template` of each Pod.
        self.sets_limit: dict[str, bool] = {}  # Whether the manifest of each Pod has a memory limit.
        self.pods_max = 0  # 0 for no quota
        self._counted_ms: list[int] = []  # Until when the quota counts each Pod that has ended.
        # Whether a restarted container gets the current redis.conf. The kubelet's delay is left out.
        self.updates_mounts = False
        self.overrides: dict[
            str, dict[str, str]
        ] = {}  # By address: directives that replace those of that file.
        self.on_operator_deletion: Callable[[Placed], None] = lambda placed: None
        self.operator_deletion_ms = 0  # When the operator last deleted a member.
        self.on_operator_creation: Callable[[Placed], None] = lambda placed: None

    def act(self, action: do.Action) -> None:
        if isinstance(action, do.StorePasswords) and self.passwords is not None:
            # Only the Secret's owner changes, which follows spec.storage.
            owner_uid = "" if action.outlives_cluster else self.cluster_uid
            self.passwords = replace(self.passwords, record=action.record, owner_uid=owner_uid)
            return
        placed = self.pods.get(action.pod) if isinstance(action, do.DeletePod) else None
        if placed is not None and placed.pod.uid == action.uid and not placed.pod.is_terminating:
            self.operator_deletion_ms = self.world.now_ms
            self.on_operator_deletion(placed)
        super().act(action)

    def back_off(self, placed: Placed) -> None:
        """Report a container that has ended as waiting for its restart."""
        if placed.container.state is ContainerState.TERMINATED:
            placed.container = replace(placed.container, state=ContainerState.WAITING, reason=BACK_OFF)

    def dry_run(self, manifest: Mapping[str, Any], before: object) -> Admission | Unknown:
        """Return a Pod as it would be admitted. If the quota refuses the Pod, an earlier answer stays.

        The operator cannot read this default then, as with a webhook, so that small members still occur.
        """
        pod = pod_of(self._with_defaults(manifest), 0, 0.0)
        if not self.is_full():
            return Admission(pod.revision, pod.memory_limit_bytes)
        return before if isinstance(before, Admission) and before.revision == pod.revision else NO_ADMISSION

    def _create_claim(self, manifest: Mapping[str, Any]) -> None:
        """A new claim waits for its first Pod, as with the binding mode WaitForFirstConsumer."""
        name = manifest["metadata"]["name"]
        if name not in self.volumes:
            super()._create_claim(manifest)
            self._set_phase(name, "Pending")

    def _set_phase(self, name: str, phase: str) -> None:
        if name in self.volumes:
            claim, disk = self.volumes[name]
            self.volumes[name] = (replace(claim, phase=phase), disk)

    def _create_pod(self, manifest: Mapping[str, Any]) -> None:
        name, shard = manifest["metadata"]["name"], int(manifest["metadata"]["labels"][names.LABEL_SHARD])
        if self.is_full():
            usage = f"requested: pods=1, used: pods={len(self.pods)}, limited: pods={self.pods_max}"
            text = f'pods "{name}" is forbidden: exceeded quota: team, {usage}'
            revision = manifest["metadata"]["annotations"][names.ANNOTATION_REVISION]
            raise Refused(ApiRefusal(f"Pod {name}", text, shard, revision))
        if name not in self.pods:
            self.releases[name] = int(manifest["metadata"]["labels"].get("release", 0))
            self.sets_limit[name] = pod_of(manifest, 0, 0.0).memory_limit_bytes is not None
            super()._create_pod(self._with_defaults(manifest))
            self._set_phase(self.pods[name].pod.claim, "Bound")
            self.on_operator_creation(self.pods[name])

    def is_full(self) -> bool:
        return 0 < self.pods_max <= len(self.pods) + sum(one > self.world.now_ms for one in self._counted_ms)

    def _remove(self, placed: Placed) -> None:
        if not placed.is_gone:
            self._counted_ms.append(self.world.now_ms + RELEASE_MS)
        super()._remove(placed)

    def _with_defaults(self, manifest: Mapping[str, Any]) -> Mapping[str, Any]:
        if not self.default_memory:
            return manifest
        admitted = deepcopy(dict(manifest))
        resources = admitted["spec"]["containers"][0].setdefault("resources", {})
        resources.setdefault("limits", {}).setdefault("memory", self.default_memory)
        return admitted

    def _start(self, placed: Placed) -> None:
        host = self.world.hosts.get(placed.address)
        if self.updates_mounts and host is not None and any(kind == "ConfigMap" for kind, _ in self.objects):
            host.config = self._directives() | self.overrides.get(placed.address, {})
        super()._start(placed)
