"""Run the actions of a plan in concurrent lanes.

The actions of one lane run in order. The first failure ends its lane, the other lanes continue, and the next
reconcile plans what is left. Each owned resource of the cluster has its own lane, and lanes that create Pods
wait for those lanes. The executor checks before each action that this operator still holds the Lease.

Every action is logged with its `because`, and the notable actions also become Events. Tests use `on_boundary`
to end the process before or after an action.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Literal

from redoubt_operator.act.backoff import RefusalBackoff
from redoubt_operator.act.certificate_steps import restore_certificate, store_certificate, write_ca
from redoubt_operator.act.connection_steps import publish_connection
from redoubt_operator.act.events import Recorder
from redoubt_operator.act.object_steps import (
    NameTaken,
    create_object,
    delete_object,
    live_object,
    patch_object,
    resize_pod,
)
from redoubt_operator.act.password_steps import (
    change_user,
    create_secret,
    join_site,
    replace_password,
    set_passwords,
    store_passwords,
    trust_members,
)
from redoubt_operator.act.server_steps import (
    COMMAND_DEADLINE_S,
    close_slot,
    finish_slot,
    force_failover,
    hand_over,
    run_command,
)
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.model.actions import (
    Action,
    ActionTarget,
    AnnotatePod,
    ApplyObject,
    AssignMaster,
    CancelMoves,
    CloseSlot,
    CreateClaim,
    CreatePod,
    CreateSecret,
    DeleteBudget,
    DeleteClaim,
    DeletePod,
    DeleteService,
    DeleteUser,
    DiscardFile,
    FinishSlot,
    ForceFailover,
    Handover,
    JoinSite,
    LabelPod,
    LeaveSite,
    MigrateSlots,
    PatchClaim,
    PatchMetadata,
    PublishConnection,
    RecordEvent,
    ReplacePassword,
    ResizePod,
    SetConfig,
    SetPasswords,
    SetUser,
    StorePasswords,
    TrustMembers,
)
from redoubt_operator.model.certificate_actions import (
    RestoreCa,
    RestoreCertificate,
    RetainCa,
    SignAuthority,
    StoreCertificate,
)
from redoubt_operator.model.lanes import Lane, lane_of
from redoubt_operator.model.names import (
    Key,
    auth_secret_name,
    ca_secret_name,
    certificate_name,
    connection_secret_name,
    password_record_name,
    retained_ca_name,
)
from redoubt_operator.model.observation import (
    ApiRefusal,
    ClusterMeta,
    ForeignObject,
    Observation,
    Unknown,
)
from redoubt_operator.observe.observer import ObservationResult
from redoubt_operator.resource.directives import STABLE_ADDRESSES
from redoubt_operator.servers.connections import (
    CommandRefused,
    ConnectionFailed,
    ConnectionPool,
)
from redoubt_operator.telemetry.listener import NullListener, ReconcileListener
from redoubt_operator.telemetry.metrics import Metrics

log = logging.getLogger(__name__)

# More concurrent requests would only queue in the API server's priority and fairness share.
LANES_AT_ONCE_MAX: Final = 32


# Actions on the cluster's owned resources. Each gets its own lane, and Pod creation waits for them.
OWNED_RESOURCE_ACTIONS: Final = (
    ApplyObject,
    PatchMetadata,
    CreateSecret,
    StorePasswords,
    SignAuthority,
    RetainCa,
    RestoreCa,
    PublishConnection,
    StoreCertificate,
    RestoreCertificate,
)

# The Secret's name for each action whose manifest is built only at execution time.
_SECRETS: Final[Mapping[type[Any], Callable[[str], str]]] = {
    StorePasswords: password_record_name,
    ReplacePassword: auth_secret_name,
    SignAuthority: ca_secret_name,
    RetainCa: retained_ca_name,
    RestoreCa: ca_secret_name,
    PublishConnection: connection_secret_name,
    StoreCertificate: certificate_name,
    RestoreCertificate: certificate_name,
}

# The type and reason of the Event for each notable action.
_EVENTS: Final[Mapping[type[Any], tuple[Literal["Normal", "Warning"], str]]] = {
    CreatePod: ("Normal", "PodCreated"),
    DeletePod: ("Normal", "PodDeleted"),
    DeleteClaim: ("Normal", "VolumeDeleted"),
    DiscardFile: ("Normal", "CopyExpired"),
    AssignMaster: ("Normal", "MasterAssigned"),
    ForceFailover: ("Warning", "FailoverForced"),
    Handover: ("Normal", "HandedOver"),
    MigrateSlots: ("Normal", "SlotsMove"),
    CancelMoves: ("Normal", "MovesCancelled"),
    CloseSlot: ("Warning", "SlotClosed"),
    FinishSlot: ("Warning", "SlotClosed"),
    SetConfig: ("Normal", "ConfigChanged"),
    LeaveSite: ("Normal", "SiteLeft"),
    StoreCertificate: ("Normal", "CertificateChanged"),
    ReplacePassword: ("Normal", "PasswordReplaced"),
}


@dataclass(frozen=True, slots=True)
class Failure:
    """A failed action and the reason."""

    action: Action
    reason: str
    is_refusal: bool = False  # The server replied with an error.
    foreign: ForeignObject | None = None  # The object that has the name of the Pod or volume.
    api_refusal: ApiRefusal | None = None  # The API refused the request, now or within the backoff.


# Called with the action and "before" or "after".
Boundary = Callable[[Action, str], None]


class Executor:
    """Executes the plans of all clusters."""

    def __init__(
        self,
        kube: Kube,
        pool: ConnectionPool,
        recorder: Recorder,
        metrics: Metrics,
        may_act: Callable[[], bool],
        on_boundary: Boundary | None = None,
        listener: ReconcileListener | None = None,
        pull_secrets: Sequence[str] = (),
    ) -> None:
        self._kube = kube
        self._pool = pool
        self._recorder = recorder
        self._metrics = metrics
        self._may_act = may_act
        self._on_boundary = on_boundary
        self._listener = listener or NullListener()
        self._pull_secrets = pull_secrets
        self._backoff = RefusalBackoff()

    async def run(self, actions: Sequence[Action], observed: ObservationResult) -> list[Failure]:
        """Run the actions in their lanes, and return the failures."""
        resource_lanes: list[list[Action]] = []
        lanes: dict[Lane, list[Action]] = {}
        for action in actions:
            if isinstance(action, OWNED_RESOURCE_ACTIONS) and action.shard is None:
                resource_lanes.append([action])
            else:
                lanes.setdefault(lane_of(action), []).append(action)
        gate = asyncio.Semaphore(LANES_AT_ONCE_MAX)

        async def run_gated(lane: Sequence[Action]) -> Failure | None:
            async with gate:
                return await self._run_lane(lane, observed)

        async def run_after_resources(lane: Sequence[Action]) -> Failure | None:
            # A kubelet that cannot find a Pod's mounts retries with a growing backoff.
            if resource_tasks and any(isinstance(action, CreatePod) for action in lane):
                await asyncio.wait(resource_tasks)
                missing = _missing_mounts(observed.seen, [task.result() for task in resource_tasks])
                if missing:
                    return Failure(
                        lane[0], f"Pod creation is waiting for objects that the Pods mount: {missing}"
                    )
            return await run_gated(lane)

        # If one lane raises, the group cancels the others, so that none overlaps the next reconcile.
        async with asyncio.TaskGroup() as group:
            resource_tasks = [group.create_task(run_gated(lane)) for lane in resource_lanes]
            running = [group.create_task(run_after_resources(lane)) for lane in lanes.values()]
        results = [task.result() for task in [*resource_tasks, *running]]
        return [failure for failure in results if failure is not None]

    async def _run_lane(self, lane: Sequence[Action], observed: ObservationResult) -> Failure | None:
        meta = observed.seen.meta
        key = Key(meta.namespace, meta.name)
        for action in lane:
            name = type(action).__name__
            details = {"cluster": f"{meta.namespace}/{meta.name}", "shard": action.shard, **_subject(action)}
            if not self._may_act():
                return Failure(action, "this operator no longer holds the leader Lease")
            subject = _object_of(action, meta)
            if refusal := self._backoff.held(meta, action, subject):
                return Failure(action, refusal.text, api_refusal=refusal)
            try:
                if self._on_boundary is not None:
                    self._on_boundary(action, "before")
                is_changed = await self._execute(action, observed)
                if self._on_boundary is not None:
                    self._on_boundary(action, "after")
            except (ApiError, ConnectionFailed, CommandRefused, NameTaken) as error:
                self._metrics.actions.labels(name, "failed").inc()
                log.warning(
                    "%s failed", name, extra=details | {"because": action.because, "error": str(error)}
                )
                self._listener.on_action(key, "Warning", f"{name}Failed", f"{action.because} Error: {error}")
                foreign = error.foreign if isinstance(error, NameTaken) else None
                refusal = None
                if isinstance(error, ApiError) and subject:
                    refusal = self._backoff.note(meta, action, subject, error)
                return Failure(action, str(error), isinstance(error, CommandRefused), foreign, refusal)
            self._backoff.granted(meta, subject)
            self._metrics.actions.labels(name, "done").inc()
            if is_changed:
                log.info(name, extra=details | {"because": action.because})
                event = _event_of(action, observed.seen)
                if event is None:
                    self._listener.on_action(key, "Step", name, action.because)
                else:
                    self._listener.on_action(key, *event, action.because)
                    await self._recorder.record(meta, *event, action.because)
        return None

    async def _execute(self, action: Action, observed: ObservationResult) -> bool:
        """Perform one action. Return whether it requested a change."""
        match action:
            case RecordEvent():
                meta = observed.seen.meta
                self._listener.on_action(
                    Key(meta.namespace, meta.name), action.kind, action.reason, action.because
                )
                await self._recorder.record(meta, action.kind, action.reason, action.because)
                return False
            case ApplyObject():
                return await self._kube.apply(action.manifest, live_object(observed.seen, action.manifest))
            case CreateSecret():
                return await create_secret(self._kube, action, observed.seen, observed.keyring)
            case StorePasswords():
                return await store_passwords(self._kube, action, observed.seen, observed.keyring)
            case ReplacePassword():
                await replace_password(self._kube, action, observed.seen.meta)
                return True
            case SignAuthority() | RetainCa() | RestoreCa():
                return await write_ca(self._kube, action, observed.seen.meta)
            case PublishConnection():
                return await publish_connection(self._kube, action, observed.seen.meta, observed.keyring)
            case StoreCertificate():
                return await store_certificate(self._kube, action, observed.seen.meta)
            case RestoreCertificate():
                return await restore_certificate(self._kube, observed.mounted, observed.seen.meta)
            case CreateClaim() | CreatePod():
                return await create_object(self._kube, action, observed.seen.meta, self._pull_secrets)
            case DeletePod() | DeleteClaim() | DeleteBudget() | DeleteService():
                return await delete_object(self._kube, action, observed.seen.meta)
            case LabelPod() | AnnotatePod() | PatchClaim() | PatchMetadata():
                await patch_object(self._kube, action, observed.seen.meta)
                return True
            case ResizePod():
                await resize_pod(self._kube, action, observed.seen.meta)
                return True
            case ForceFailover():
                await force_failover(self._pool, action)
                return True
            case CloseSlot():
                await close_slot(self._pool, action)
                return True
            case FinishSlot():
                await finish_slot(self._pool, action)
                return True
            case Handover():
                await hand_over(self._pool, action)
                return True
            case JoinSite():
                await join_site(self._pool, action, observed.keyring, COMMAND_DEADLINE_S)
                return True
            case TrustMembers():
                await trust_members(
                    self._pool, action, observed.seen.meta, observed.keyring, COMMAND_DEADLINE_S
                )
                return True
            case SetPasswords():
                await set_passwords(self._pool, action, observed.keyring, COMMAND_DEADLINE_S)
                return True
            case SetUser() | DeleteUser():
                await change_user(self._pool, action, COMMAND_DEADLINE_S)
                return True
        # The type checker ensures that only single commands are left.
        await run_command(self._pool, action)
        return True


def _missing_mounts(seen: Observation, failures: Sequence[Failure | None]) -> str:
    """Return why a ConfigMap or Secret could not be created. A Pod could mount another owner's object."""
    for failure in failures:
        if failure is None or not isinstance(failure.action, ApplyObject | CreateSecret):
            continue
        manifest = failure.action.manifest
        if manifest["kind"] in ("ConfigMap", "Secret") and live_object(seen, manifest) is None:
            return failure.reason
    return ""


def _object_of(action: Action, meta: ClusterMeta) -> str:
    """Return the kind and name of an action's Kubernetes object, or an empty string."""
    manifest = getattr(action, "manifest", None)
    if manifest is not None:
        return f"{manifest['kind']} {manifest['metadata']['name']}"
    if name_of := _SECRETS.get(type(action)):
        return f"Secret {name_of(meta.name)}"
    kinds = {
        "pod": "Pod",
        "claim": "PersistentVolumeClaim",
        "budget": "PodDisruptionBudget",
        "service": "Service",
    }
    return next(
        (f"{kind} {getattr(action, name)}" for name, kind in kinds.items() if hasattr(action, name)), ""
    )


def _event_of(action: Action, seen: Observation) -> tuple[Literal["Normal", "Warning"], str] | None:
    """Return the type and reason of an action's Event, if the action is worth one."""
    if isinstance(action, SetConfig) and _is_part_of_start(action, seen):
        return None
    return _EVENTS.get(type(action))


def _is_part_of_start(action: SetConfig, seen: Observation) -> bool:
    """Every start sets directives: on the member before it is ready, and the stable addresses on all."""
    pods = () if isinstance(seen.pods, Unknown) else seen.pods
    is_starting = any(one.uid == action.target.uid and not one.is_ready for one in pods)
    return is_starting or STABLE_ADDRESSES in dict(action.directives)


def _subject(action: Action) -> dict[str, str]:
    """Return the log fields that identify an action's target."""
    target = getattr(action, "target", None)
    if isinstance(target, ActionTarget):
        return {"pod": target.pod}
    manifest = getattr(action, "manifest", None)
    if manifest is not None:
        return {"object": f"{manifest['kind']}/{manifest['metadata']['name']}"}
    for name in ("pod", "claim", "budget", "service"):
        if value := getattr(action, name, None):
            return {name: value}
    return {}
