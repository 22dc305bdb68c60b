"""Collect the reasons for a failed or slow step, in the words of Kubernetes, the operator and the client.

Each source is optional. If the user may not read one, the list says so and keeps the others.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import CLAIMS, CLUSTERS, EVENTS, PODS, SECRETS, Json
from redoubt_operator.kubectl.selftest.client_pod import CONTAINER, client_name, reports_in
from redoubt_operator.kubectl.selftest.temporary_cluster import State, TemporaryCluster, is_true
from redoubt_operator.kubectl.staleness import operator_warning
from redoubt_operator.model import names

PULL_ERRORS: Final = frozenset({"ErrImagePull", "ImagePullBackOff"})
CAUSES_MAX: Final = 12  # The members of a larger cluster repeat each other.


async def find_causes(cluster: TemporaryCluster) -> list[str]:
    """Return the current problems of the run's objects, with the operator's own diagnosis first."""
    causes: list[str] = []
    for source in (_of_operator, _of_objects, _of_client):
        try:
            causes += await source(cluster)
        except ApiError as error:
            causes.append(f"Cannot look for the cause: {error.api_message or error.message}")
    return list(dict.fromkeys(causes))[:CAUSES_MAX]


async def client_failure(cluster: TemporaryCluster) -> Json:
    """Return the pause so far, with the `error` if writes still fail. Empty if no write has failed."""
    with suppress(ApiError):  # The Pod may not exist or run yet.
        log = await cluster.kube.read_log(
            cluster.namespace, client_name(cluster.name), 1, container=CONTAINER
        )
        return next((one for one in reports_in(log) if "id" not in one), {})
    return {}


async def _of_operator(cluster: TemporaryCluster) -> list[str]:
    resource = await cluster.kube.get(CLUSTERS, cluster.namespace, cluster.name)
    if resource is None:
        return []
    state = State(resource, {})
    causes = [warning] if (warning := await operator_warning(cluster.kube)) else []
    if not state.is_current:
        causes.append(
            f"No operator has reconciled {names.KIND} {cluster.name}. Check that the operator is running "
            f"and watches namespace {cluster.namespace}."
        )
    blockers = state.status.get("blockers") or ()
    causes += [f"{one['reason']}: {one['evidence']} {one.get('hint', '')}".rstrip() for one in blockers]
    if not blockers and state.status.get("phase") not in (None, "Running"):
        causes.append(f"{state.status['phase']}: {state.status.get('message', '')}")
    return causes


async def _of_objects(cluster: TemporaryCluster) -> list[str]:
    causes: list[str] = []
    for found in await cluster.remaining_objects():
        subject = f"{found['kind']} {found['metadata']['name']}"
        problems = list(_problems(found))
        if problems and found["kind"] in (PODS.kind, CLAIMS.kind):
            problems += await _missing_pull_secrets(cluster, found)
            problems += await _events(cluster, found)
        if problems:
            causes.append(f"{subject}: {' '.join(one.rstrip('.') + '.' for one in dict.fromkeys(problems))}")
    return causes


async def _of_client(cluster: TemporaryCluster) -> list[str]:
    failure = await client_failure(cluster)
    return [f"The client's last error: {failure['error']}"] if "error" in failure else []


def _problems(found: Json) -> Iterator[str]:
    status, metadata = found.get("status") or {}, found["metadata"]
    if "deletionTimestamp" in metadata:
        yield " ".join(["Terminating", *metadata.get("finalizers", ())])
    elif found["kind"] == CLAIMS.kind and status.get("phase") != "Bound":
        yield str(status.get("phase"))
    elif found["kind"] == names.BACKUP_KIND and not is_true(found, "Ready"):
        yield status.get("message") or "No operator has reconciled the backup"
    elif found["kind"] == PODS.kind and not is_true(found, "Ready") and status.get("phase") != "Succeeded":
        yield status.get("message") or f"{status.get('phase')}, not ready"
        for state in _container_states(found):
            if state.get("message"):
                yield f"{state.get('reason')}: {state['message']}"


def _container_states(pod: Json) -> list[Json]:
    status = pod.get("status") or {}
    containers = (*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ()))
    return [state for one in containers for state in one.get("state", {}).values()]


async def _missing_pull_secrets(cluster: TemporaryCluster, pod: Json) -> list[str]:
    """Ask for the pull Secrets of a Pod that cannot pull. The registry's error does not mention them."""
    if PULL_ERRORS.isdisjoint(one.get("reason") for one in _container_states(pod)):
        return []
    wanted = pod["spec"].get("imagePullSecrets") or ()
    problems = [] if wanted else ["The Pod has no imagePullSecrets"]
    for reference in wanted:
        try:
            await cluster.kube.request("GET", SECRETS, cluster.namespace, reference["name"])
        except ApiError as error:
            if error.is_not_found:
                problems.append(f"imagePullSecrets: {error.api_message}")
    return problems


async def _events(cluster: TemporaryCluster, found: Json) -> list[str]:
    """Return the last Event for each reason. A claim that waits for its provisioner has no warnings."""
    fields = f"involvedObject.uid={found['metadata']['uid']}" + ",type=Warning" * (found["kind"] == PODS.kind)
    answer = await cluster.kube.request("GET", EVENTS, cluster.namespace, query=[("fieldSelector", fields)])
    known = " ".join(_problems(found))
    messages = {one.get("reason"): one.get("message", "") for one in answer.get("items") or ()}
    return [f"{reason}: {message}" for reason, message in messages.items() if message not in known]
