"""Reconcile RedoubtUsers by polling.

The controller lists the resources, and writes their Secrets and statuses. A cluster's reconcile takes the
`requests`, changes the servers and returns a `report`. That reconcile sends no request to an application's
namespace, so a quota or a slow webhook there cannot delay a failover.

Unlike a watch, polling tolerates a CRD or a permission that is installed after the operator has started. A
failed list revokes no user. Revocation needs no finalizer, because the password record names every user.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from redoubt_operator.act.connection_steps import publish_user_secret
from redoubt_operator.act.object_steps import NameTaken
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import CLUSTERS, SECRETS, USERS, Json
from redoubt_operator.kube.scope import confined_to
from redoubt_operator.model.connection import Endpoint
from redoubt_operator.model.connection_keys import valid_entries
from redoubt_operator.model.custom_metadata import CustomMetadata
from redoubt_operator.model.keyring import digest_of
from redoubt_operator.model.names import Key, user_secret_name
from redoubt_operator.model.observation import ClusterMeta
from redoubt_operator.model.user_requests import (
    UserDecision,
    UserReason,
    UserReport,
    UserRequest,
    UserRequests,
)
from redoubt_operator.observe import projection
from redoubt_operator.observe.ownership import is_own_user_secret
from redoubt_operator.observe.secret_watch import PERIOD_S, READS_AT_ONCE_MAX, READS_PER_S_MAX
from redoubt_operator.plan.status.requested_user_status import requested_user_status
from redoubt_operator.resource import references
from redoubt_operator.resource.parsing import read_object
from redoubt_operator.resource.user_resource import UserSpec

log = logging.getLogger(__name__)

PAUSE_MIN_S: Final = 0.2  # Between two polls, so that one poll handles a burst of reports.


@dataclass(slots=True)
class _User:
    """A listed RedoubtUser."""

    resource: Json
    meta: ClusterMeta
    cluster: Key
    request: UserRequest
    connection_keys: dict[str, str]


class UserController:
    """Connects the RedoubtUsers of all watched namespaces with their clusters."""

    def __init__(
        self,
        kube: Kube,
        namespaces: Callable[[], Iterable[str]],
        may_act: Callable[[], bool],
        wake_cluster: Callable[[Key], None],
    ) -> None:
        self._kube = kube
        self._namespaces = namespaces
        self._may_act = may_act
        self._wake_cluster = wake_cluster
        self._listed: dict[str, list[Json]] = {}  # The last successful list of each namespace.
        self._list_errors: dict[str, int] = {}  # The last logged HTTP status of each namespace.
        self._is_complete = False
        self._users: list[_User] = []
        self._requests: dict[Key, list[UserRequest]] = {}
        self._reports: dict[Key, UserReport] = {}
        self._has_new_report = asyncio.Event()

    def requests(self, cluster: Key) -> UserRequests:
        """Return the RedoubtUsers that refer to a cluster."""
        return UserRequests(tuple(self._requests.get(cluster, ())), self._is_complete)

    def report(self, cluster: Key, report: UserReport | None) -> None:
        """Accept the result of a cluster's reconcile. None means that the cluster decided nothing."""
        if self._reports.pop(cluster, None) != report:
            self._has_new_report.set()
        if report is not None:
            self._reports[cluster] = report

    async def run(self) -> None:
        """Reconcile periodically and after each new report, until cancelled."""
        while True:
            self._has_new_report.clear()
            await self.reconcile()
            await asyncio.sleep(max(PAUSE_MIN_S, len(self._users) / READS_PER_S_MAX))
            with suppress(TimeoutError):
                async with asyncio.timeout(PERIOD_S):
                    await self._has_new_report.wait()

    async def reconcile(self) -> None:
        """Advance every RedoubtUser by one step."""
        await self._list_users()
        self._publish_requests()  # A revocation does not wait for the writes below.
        gate = asyncio.Semaphore(READS_AT_ONCE_MAX)
        await asyncio.gather(*(self._reconcile_guarded(user, gate) for user in self._users))
        self._publish_requests()

    async def _list_users(self) -> None:
        served = tuple(self._namespaces())
        for namespace in served:
            await self._list_namespace(namespace)
        digests = {user.meta.uid: user.request.digest for user in self._users}
        users = []
        for resource in (one for namespace in served for one in self._listed.get(namespace, ())):
            meta = projection.cluster_meta(resource)
            spec = read_object(UserSpec, resource.get("spec"), "spec", [])  # The CRD enforces the schema.
            if spec is not None and not meta.is_deleting:
                cluster = Key(spec.cluster_namespace or meta.namespace, spec.cluster_name)
                digest = digests.get(meta.uid)
                request = UserRequest(meta.namespace, meta.name, spec.acl, digest, spec.limits.values)
                users.append(_User(resource, meta, cluster, request, valid_entries(spec.connection_keys)))
        self._users = sorted(users, key=lambda user: (user.meta.created_at_s, user.request.username))
        was_complete, self._is_complete = self._is_complete, all(one in self._listed for one in served)
        if self._is_complete and not was_complete:
            for cluster in self._reports:  # Users may have been deleted while no operator was running.
                self._wake_cluster(cluster)

    async def _list_namespace(self, namespace: str) -> None:
        try:
            self._listed[namespace] = await self._kube.list_objects(USERS, namespace, {})
            self._list_errors.pop(namespace, None)
        except ApiError as error:
            if error.is_not_found:  # Without the CRD, no RedoubtUser exists.
                self._listed[namespace] = []
            if self._list_errors.get(namespace) != error.status:
                log.warning(
                    "Cannot list RedoubtUsers, retrying. Check the CRDs and the operator's RBAC rules",
                    extra={"namespace": namespace, "error": str(error)},
                )
            self._list_errors[namespace] = error.status

    def _publish_requests(self) -> None:
        """Group the requests by cluster, and wake each watched cluster whose requests have changed."""
        before, self._requests = self._requests, {}
        for user in self._users:
            self._requests.setdefault(user.cluster, []).append(user.request)
        for cluster in before | self._requests:
            if before.get(cluster) != self._requests.get(cluster) and self._is_watched(cluster):
                self._wake_cluster(cluster)

    def _is_watched(self, cluster: Key) -> bool:
        return any(namespace in ("", cluster.namespace) for namespace in self._namespaces())

    async def _reconcile_guarded(self, user: _User, gate: asyncio.Semaphore) -> None:
        """Reconcile one user. A failure must neither block other users nor end the operator."""
        details = {"resource": f"{user.meta.namespace}/{user.meta.name}"}
        try:
            async with gate:
                with confined_to(user.meta.namespace):
                    if self._may_act() and (decision := await self._advance(user)):
                        await self._write_status(user, decision)
        except ApiError as error:
            if not error.is_conflict and not error.is_not_found:
                log.warning("Cannot reconcile a RedoubtUser", extra=details | {"error": str(error)})
        except Exception:  # Log the error, and retry the user in the next poll.
            log.exception("RedoubtUser reconcile failed", extra=details)

    async def _advance(self, user: _User) -> UserDecision | None:
        """Write the Secret of an accepted user. Return the state to report, or None to keep the status."""
        report = self._reports.get(user.cluster)
        decision = None if report is None else report.decisions.get(user.request.username)
        if report is None or decision is None:
            return await self._undecided(user)
        if decision.rules is not None:
            if report.endpoint is None:
                return await self._undecided(user)
            if failure := await self._sync_secret(user, report.endpoint, report.secret_metadata):
                return failure
        return decision if decision.request == user.request else None

    async def _sync_secret(
        self, user: _User, endpoint: Endpoint, custom: CustomMetadata
    ) -> UserDecision | None:
        """Write the user's Secret and note its password. Return a failure that the user must resolve."""
        name = user_secret_name(user.meta.name)
        try:
            secret = await self._kube.get(SECRETS, user.meta.namespace, name)
            # Even if the write fails, a removed or replaced password is revoked.
            password = projection.password(secret) if secret and is_own_user_secret(secret, user.meta) else ""
            user.request = replace(user.request, digest=digest_of(password) if password else "")
            digest = await publish_user_secret(
                self._kube, user.meta, secret, endpoint, custom, user.connection_keys
            )
        except NameTaken as error:
            message = f"{error}. Delete the Secret, or rename the RedoubtUser."
            return UserDecision(user.request, UserReason.NAME_TAKEN, message)
        except ApiError as error:
            if error.is_transient or error.is_conflict:
                raise
            message = f"Cannot write Secret {name}: {error.api_message}"
            return UserDecision(user.request, UserReason.API_REFUSED, message)
        user.request = replace(user.request, digest=digest)
        return None

    async def _undecided(self, user: _User) -> UserDecision | None:
        cluster = user.cluster
        if not await self._exists(cluster):
            message = (
                f"RedoubtCluster {cluster} does not exist in a namespace that the operator watches. "
                "Check spec.clusterName and spec.clusterNamespace."
            )
            return UserDecision(user.request, UserReason.CLUSTER_NOT_FOUND, message)
        is_waiting = projection.is_condition_true(user.resource, "Reconciling")
        if not is_waiting and not projection.has_new_spec(user.resource):
            return None  # An operator restart does not change the status.
        message = f"Waiting for RedoubtCluster {cluster}. If this persists, check the cluster's status."
        return UserDecision(user.request, UserReason.PENDING, message)

    async def _exists(self, cluster: Key) -> bool:
        """Look for a user's cluster. This is the only request that may leave the user's namespace."""
        if not self._is_watched(cluster) or not all(map(references.OBJECT.matches, cluster)):
            return False
        with confined_to(cluster.namespace):
            return await self._kube.get(CLUSTERS, *cluster) is not None

    async def _write_status(self, user: _User, decision: UserDecision) -> None:
        status = requested_user_status(user.resource, decision, time.time())
        if status != user.resource.get("status"):
            await self._kube.apply_status(user.meta.namespace, user.meta.name, user.meta.uid, status, USERS)
