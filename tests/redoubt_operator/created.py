"""The simulated world's Pods and volumes, right after the operator has created them.

These functions convert the operator's manifests to the values that the planner observes.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

from redoubt_operator.model import names
from redoubt_operator.model.observation import Claim, Pod
from redoubt_operator.model.selector_tags import tags_in
from redoubt_operator.resource import directives
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.tls import PHASE_NAMES
from redoubt_operator.resource.topology import PROTOCOL
from testbed.data_plane.state import Host
from tests.redoubt_operator.size_model import memory_limit, resources_of


def pod_of(manifest: Mapping[str, Any], number: int, now_s: float) -> Pod:
    metadata, volumes = manifest["metadata"], manifest["spec"]["volumes"]
    return Pod(
        name=metadata["name"],
        uid=f"uid-{number}",
        resource_version=str(number),
        shard=int(metadata["labels"][names.LABEL_SHARD]),
        serial=int(metadata["labels"][names.LABEL_SERIAL]),
        tags=tags_in(metadata["labels"]),
        revision=metadata["annotations"][names.ANNOTATION_REVISION],
        template=int(metadata["annotations"].get(names.ANNOTATION_TEMPLATE, 1)),
        image=metadata["annotations"][names.ANNOTATION_IMAGE],
        is_image_recorded=True,
        created_at_s=now_s,
        claim=volumes[0].get("persistentVolumeClaim", {}).get("claimName", ""),
        owner_uid=metadata["ownerReferences"][0]["uid"],
        memory_limit_bytes=memory_limit(resources_of(manifest)),
        resources=resources_of(manifest),
        host_port=next(
            (one["hostPort"] for one in manifest["spec"]["containers"][0]["ports"] if "hostPort" in one), 0
        ),
        has_certificate=any(one["name"] == names.VOLUME_TLS for one in volumes),
    )


def labeled(pod: Pod, labels: Mapping[str, str]) -> Pod:
    role = labels.get(names.LABEL_ROLE, pod.role_label)
    return replace(pod, role_label=role, tags=pod.tags | tags_in(labels))


def told_name(manifest: Mapping[str, Any]) -> str:
    """Return the hostname that a Pod's server announces at startup."""
    args, named = manifest["spec"]["containers"][0]["args"], f"--{directives.HOST_NAME}"
    return args[args.index(named) + 1] if named in args else ""


def config_of(
    spec: ClusterSpec, host: Host, written: Mapping[str, str], unknown: Collection[str]
) -> dict[str, str]:
    """Return the CONFIG GET values of a server that started with the rendered redis.conf."""
    known = set(directives.watched_directives(spec)) - set(unknown)
    known |= set(PHASE_NAMES if host.pod.has_certificate else ())
    return {
        **{name: written.get(name, "") for name in sorted(known)},
        directives.HOST_NAME: host.told_name,
        directives.ENDPOINT_TYPE: written.get(directives.ENDPOINT_TYPE, "ip"),
        PROTOCOL: written.get(PROTOCOL, "yes"),
    }


def claim_of(manifest: Mapping[str, Any]) -> Claim:
    metadata = manifest["metadata"]
    return Claim(
        name=metadata["name"],
        uid=f"uid-{metadata['name']}",
        resource_version="1",
        shard=int(metadata["labels"][names.LABEL_SHARD]),
        serial=int(metadata["labels"][names.LABEL_SERIAL]),
        size_requested=manifest["spec"]["resources"]["requests"]["storage"],
        class_name=manifest["spec"].get("storageClassName", "standard"),
        owner_uid=metadata.get("ownerReferences", [{}])[0].get("uid", ""),
        request=metadata["annotations"].get(names.ANNOTATION_REQUEST, ""),
        memory=metadata["annotations"].get(names.ANNOTATION_MEMORY, ""),
        bootstrap=metadata["annotations"][names.ANNOTATION_BOOTSTRAP],
    )


def patched(claim: Claim, patch: Mapping[str, Any]) -> Claim:
    metadata = patch.get("metadata", {})
    if "spec" in patch:
        claim = replace(claim, size_requested=patch["spec"]["resources"]["requests"]["storage"])
    if "ownerReferences" in metadata:
        owners = metadata["ownerReferences"]
        claim = replace(claim, owner_uid=owners[0]["uid"] if owners else "")
    if metadata.get("labels"):
        claim = replace(claim, is_retired=metadata["labels"].get(names.LABEL_RETIRED) is not None)
    fields = {
        names.ANNOTATION_BOOTSTRAP: "bootstrap",
        names.ANNOTATION_REPLACED: "replaced",
        names.ANNOTATION_MEMORY: "memory",
    }
    for name, text in metadata.get("annotations", {}).items():
        claim = replace(claim, **{fields[name]: text or ""})
    return claim


def with_uid(manifest: Mapping[str, Any], uid: str) -> Mapping[str, Any]:
    return {**manifest, "metadata": {**manifest["metadata"], "uid": uid}}
