"""Merge a Pod template into the spec of a member Pod or a job Pod.

Additions cannot collide with the operator's own parts, because resource/pod_extensions.py reserves those.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from redoubt_operator.resource.pod_template import PodTemplate
from redoubt_operator.resource.spec import ClusterSpec

# Together with the Pod's security context, this meets the restricted Pod Security level.
RESTRICTED: Final = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
# These annotations refer to the `server` container or its metrics, which a job Pod lacks.
MEMBER_ANNOTATIONS: Final = (
    "prometheus.io/",
    "kubectl.kubernetes.io/",
    "container.apparmor.security.beta.kubernetes.io/",
)


def merge_template(pod_spec: dict[str, Any], template: PodTemplate) -> None:
    """Merge everything except metadata, affinity, resources and the grace period, which differ by Pod."""
    [container] = pod_spec["containers"]
    sidecars = [{**one, "restartPolicy": "Always"} for one in template.sidecars]
    _merge(
        pod_spec,
        nodeSelector=template.node_selector,
        tolerations=template.tolerations,
        imagePullSecrets=template.image_pull_secrets,
        topologySpreadConstraints=template.topology_spread_constraints,
        priorityClassName=template.priority_class_name,
        serviceAccountName=template.service_account_name,
        schedulerName=template.scheduler_name,
        runtimeClassName=template.runtime_class_name,
        securityContext=template.security_context,
        volumes=template.volumes,
        initContainers=tuple(map(_with_defaults, (*template.init_containers, *sidecars))),
    )
    overridden = {one["name"] for one in template.env}
    container["env"] = [one for one in container["env"] if one["name"] not in overridden]
    _merge(
        container,
        imagePullPolicy=template.image_pull_policy,
        securityContext=template.container_security_context,
        volumeMounts=template.volume_mounts,
        env=template.env,
    )


def job_template(spec: ClusterSpec) -> PodTemplate:
    """Return `spec.jobPodTemplate` with the settings that job Pods inherit from `spec.podTemplate`."""
    member, job = spec.pod_template, spec.job_pod_template
    annotations = {
        key: one for key, one in member.annotations.items() if not key.startswith(MEMBER_ANNOTATIONS)
    }
    return replace(
        job,
        labels={**member.labels, **job.labels},
        annotations={**annotations, **job.annotations},
        security_context={**member.security_context, **job.security_context},
        container_security_context={**member.container_security_context, **job.container_security_context},
        node_selector=job.node_selector or member.node_selector,
        tolerations=job.tolerations or member.tolerations,
        image_pull_secrets=job.image_pull_secrets or member.image_pull_secrets,
        priority_class_name=job.priority_class_name or member.priority_class_name,
        service_account_name=job.service_account_name or member.service_account_name,
        scheduler_name=job.scheduler_name or member.scheduler_name,
        runtime_class_name=job.runtime_class_name or member.runtime_class_name,
        user=job.user or member.user,
    )


def _with_defaults(container: Mapping[str, Any]) -> dict[str, Any]:
    return {"securityContext": RESTRICTED, "terminationMessagePolicy": "FallbackToLogsOnError", **container}


def _merge(target: dict[str, Any], **fields: Any) -> None:
    """Append to lists, update maps and replace other values. Skip empty values."""
    for name, value in fields.items():
        if not value:
            continue
        if isinstance(value, tuple):
            target[name] = [*target.get(name, ()), *value]
        elif isinstance(value, Mapping):
            target[name] = {**target.get(name, {}), **value}
        else:
            target[name] = value
