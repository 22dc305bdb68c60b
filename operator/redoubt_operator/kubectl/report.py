"""`kubectl redoubt report`: collect a cluster's diagnostics in one archive.

The archive has the resource, its objects, Events, metrics, and the logs of the servers and the operator.
Secrets are not read, and manifest fields that can hold a secret are replaced with `(removed)`. Anything that
cannot be read is listed in not-read.txt, and the rest is still collected.
"""

from __future__ import annotations

import asyncio
import io
import json
import os
import re
import tarfile
import time
from collections.abc import Awaitable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import yaml
from rich.text import Text

from redoubt.statistics.slowlog import SECRET_DIRECTIVES
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import BUDGETS, CLAIMS, CONFIG_MAPS, PODS, SERVICES, Json
from redoubt_operator.kubectl.cluster_page import page
from redoubt_operator.kubectl.cluster_snapshot import scrape_members
from redoubt_operator.kubectl.clusters import read_cluster
from redoubt_operator.kubectl.event_log import event_lines, read_events
from redoubt_operator.kubectl.explanation import explain
from redoubt_operator.kubectl.overview.related import read_related_as_user
from redoubt_operator.kubectl.stored_specs import STORED_SPECS
from redoubt_operator.model import names
from redoubt_operator.model.names import BACKUP_CONTAINER, CONTAINER

OBJECTS: Final = {
    "pods": PODS,
    "volumes": CLAIMS,
    "services": SERVICES,
    "configmaps": CONFIG_MAPS,
    "budgets": BUDGETS,
}
OPERATOR: Final = {"app.kubernetes.io/name": "redoubt-operator"}
LOG_LINES: Final = 5000  # Per container.
REMOVED: Final = "(removed)"
NOT_READ: Final = "not-read.txt"
PASSWORD: Final = re.compile(r"(?<!\S)[><#!]\S+")  # Matches passwords and digests in ACL rules.
SECRET_NAMES: Final = [name.decode() for name in SECRET_DIRECTIVES]
SECRET_LINE: Final = re.compile(rf"^({'|'.join(SECRET_NAMES)}) .*", re.MULTILINE | re.IGNORECASE)
REPEATED: Final = "kubectl.kubernetes.io/last-applied-configuration"


async def collect(kube: Kube, namespace: str, name: str) -> dict[str, str]:
    """Return the files by name. Raises NoSuchCluster, or ApiError if the cluster itself cannot be read."""
    manifest = await read_cluster(kube, namespace, name)
    files = {"cluster.yaml": _yaml([manifest])}
    unread: list[str] = []

    async def add(file: str, text: Awaitable[str]) -> None:
        try:
            files[file] = await text
        except ApiError as error:
            unread.append(f"{file}: {error}\n")

    async def objects(kind: str) -> str:
        return _yaml(await kube.list_objects(OBJECTS[kind], namespace, {names.LABEL_CLUSTER: name}))

    async def status() -> str:
        related = await read_related_as_user(kube, manifest)
        return _text(page(replace(await scrape_members(kube, manifest), related=related), None))

    async def event_table() -> str:
        events = await read_events(kube, namespace, name)
        files["why.txt"] = _text(explain(manifest, events, time.time(), None))
        return _text(event_lines(events, name, None))

    async def logs(folder: str, place: str, labels: Mapping[str, str]) -> str:
        """Add the logs of the matching Pods, and return a list of their names."""
        pods = await kube.list_objects(PODS, place, labels)
        wanted = []
        for pod in pods:
            metadata = pod["metadata"]
            where, called = metadata["namespace"], metadata["name"]
            read = partial(kube.read_log, where, called, LOG_LINES, container=_main_container(pod))
            wanted.append(add(f"{folder}/{called}.log", read()))
            if any(one.get("restartCount") for one in pod.get("status", {}).get("containerStatuses") or []):
                earlier = read(is_previous=True)
                wanted.append(add(f"{folder}/{called}.before-restart.log", earlier))
        await asyncio.gather(*wanted)
        return "".join(f"{one['metadata']['namespace']}/{one['metadata']['name']}\n" for one in pods)

    await asyncio.gather(
        add("status.txt", status()),
        add("events.txt", event_table()),
        *(add(f"{kind}.yaml", objects(kind)) for kind in OBJECTS),
        add("servers/pods.txt", logs("servers", namespace, {names.LABEL_CLUSTER: name})),
        add("operator/pods.txt", logs("operator", "", OPERATOR)),
    )
    if unread:
        files[NOT_READ] = "".join(sorted(unread))
    return dict(sorted(files.items()))


def write_archive(files: Mapping[str, str], folder: str, path: Path) -> None:
    """Write a compressed archive that only its owner can read. Raises OSError, also if the file exists."""
    written_s = int(time.time())
    created = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(created, "wb") as file, tarfile.open(fileobj=file, mode="w:gz") as archive:
        for name, text in files.items():
            data = text.encode(errors="replace")
            entry = tarfile.TarInfo(f"{folder}/{name}")
            entry.size, entry.mtime = len(data), written_s
            archive.addfile(entry, io.BytesIO(data))


def without_secrets(value: Any) -> Any:
    """Return a manifest without environment values, secret directives and the passwords in ACL rules."""
    match value:
        case {"acl": [*rules], **others}:
            shown = [PASSWORD.sub(REMOVED, str(rule)) for rule in rules]
            return {"acl": shown, **without_secrets(others)}
        case {"env": [*variables], **others}:
            shown = [one | {"value": REMOVED} if "value" in one else one for one in variables]
            return {"env": shown, **without_secrets(others)}
        case dict():
            kept = {name: one for name, one in value.items() if name not in (REPEATED, "managedFields")}
            kept |= {name: REMOVED for name in kept if name.lower() in SECRET_NAMES}
            return {
                name: _json_without_secrets(one) if name in STORED_SPECS else without_secrets(one)
                for name, one in kept.items()
            }
        case list():
            return [without_secrets(one) for one in value]
        case str():
            return SECRET_LINE.sub(rf"\1 {REMOVED}", value)
    return value


def _json_without_secrets(text: str) -> str:
    try:
        return json.dumps(without_secrets(json.loads(text)))
    except ValueError:
        return REMOVED


def _yaml(manifests: Iterable[Json]) -> str:
    return yaml.safe_dump_all(map(without_secrets, manifests), sort_keys=False, width=110)


def _text(lines: Iterable[Text]) -> str:
    return "".join(f"{line.plain}\n" for line in lines)


def _main_container(pod: Json) -> str:
    """Return the name of Redoubt's container. With an injected sidecar, the log API needs the name."""
    found = (one["name"] for one in pod.get("spec", {}).get("containers", ()))
    return next((name for name in found if name in (CONTAINER, BACKUP_CONTAINER, "operator")), "")
