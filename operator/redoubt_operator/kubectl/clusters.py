"""Read RedoubtClusters for display, with control characters removed.

A missing cluster or an invalid name raises `NoSuchCluster` with a message for the user.
"""

from __future__ import annotations

import re
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import CLUSTERS, Json
from redoubt_operator.kubectl.untrusted_text import readable

# Valid Kubernetes names. Other characters could select a different API path.
NAME: Final = re.compile(r"[a-z0-9]([a-z0-9.-]*[a-z0-9])?")


class NoSuchCluster(Exception):
    """A cluster does not exist, or its name is invalid."""


def check_names(namespace: str, name: str | None) -> None:
    """Raise NoSuchCluster for a name that Kubernetes does not allow."""
    for what, text in (("cluster", name), ("namespace", namespace)):
        if text is not None and not NAME.fullmatch(text):
            raise NoSuchCluster(f"invalid {what} name {text!r}: use only a-z, 0-9, '-' and '.'")


async def read_cluster(kube: Kube, namespace: str, name: str) -> Json:
    """Return one RedoubtCluster. Raises NoSuchCluster or ApiError."""
    manifest: Json | None = readable(await kube.get(CLUSTERS, namespace, name))
    if manifest is None:
        raise NoSuchCluster(f"RedoubtCluster {name} not found in namespace {namespace}")
    return manifest


async def list_clusters(kube: Kube, namespace: str) -> list[Json]:
    """Return the sorted RedoubtClusters of a namespace, or of all namespaces if the name is empty."""
    manifests: list[Json] = readable(await kube.list_objects(CLUSTERS, namespace, {}))
    return sorted(manifests, key=lambda one: (one["metadata"]["namespace"], one["metadata"]["name"]))
