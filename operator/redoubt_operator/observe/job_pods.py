"""Observe the Pods that run backups, restores and archives.

A running Pod reports its progress over HTTP, so the operator does not need to read its log.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

import aiohttp

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.events import latest_warning
from redoubt_operator.kube.resources import PODS, Json
from redoubt_operator.model import names
from redoubt_operator.model.observation import ClusterMeta, JobPod, Seen, Unknown
from redoubt_operator.observe import projection
from redoubt_operator.observe.objects import or_unknown
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec
from redoubt_operator.servers.http import get_from_pod

PROGRESS_TIMEOUT_S: Final = 1.0


async def observe_restore(
    kube: Kube, meta: ClusterMeta, spec: ClusterSpec | InvalidSpec
) -> Seen[JobPod | None]:
    """Observe the restore Pod. Sends no request for a cluster without `spec.bootstrap`."""
    if isinstance(spec, InvalidSpec) or spec.bootstrap is None:
        return None
    found = await or_unknown(kube.get(PODS, meta.namespace, names.restore_pod_name(meta.name)))
    if found is None or isinstance(found, Unknown):
        return found
    pod = await with_warning(kube, meta.namespace, projection.job_pod(found))
    if spec.bootstrap.replica_of is not None and pod.exit_code is None:
        return replace(pod, progress=await progress_of(pod))
    return pod


async def observe_archive(
    kube: Kube, meta: ClusterMeta, spec: ClusterSpec | InvalidSpec, status: Json
) -> Seen[JobPod | None]:
    """Observe the archive Pod. Sends no request for a cluster that never had an archive."""
    if isinstance(spec, InvalidSpec) or (spec.archive is None and "archive" not in status):
        return None
    found = await or_unknown(kube.get(PODS, meta.namespace, names.archive_pod_name(meta.name)))
    if found is None or isinstance(found, Unknown):
        return found
    pod = await with_warning(kube, meta.namespace, projection.job_pod(found))
    return replace(pod, progress=await progress_of(pod)) if pod.exit_code is None else pod


async def with_warning(kube: Kube, namespace: str, pod: JobPod) -> JobPod:
    """Explain a waiting Pod. The kubelet reports a missing Secret or Secret key only in an Event."""
    if pod.problem or not pod.is_waiting:
        return pod
    warning = await or_unknown(latest_warning(kube, namespace, pod.uid))
    return pod if isinstance(warning, Unknown) else replace(pod, problem=warning)


async def progress_of(pod: JobPod) -> Mapping[str, Any]:
    """Return the progress that a Pod reports, or an empty mapping if the Pod does not respond."""
    if not pod.ip:
        return {}
    timeout = aiohttp.ClientTimeout(total=PROGRESS_TIMEOUT_S)
    try:
        async with aiohttp.ClientSession(timeout=timeout) as session:
            body = await get_from_pod(session, pod.ip, names.PORT_PROGRESS, "/")
    except aiohttp.ClientError, TimeoutError, OSError:
        return {}
    return projection.job_report(body)
