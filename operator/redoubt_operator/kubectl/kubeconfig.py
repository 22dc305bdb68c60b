"""Connect with the same cluster, user and namespace as kubectl would.

KUBECONFIG may name several files, which are merged. The first file with a current context selects the
context.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import yaml
from kubernetes.aio.client import Configuration
from kubernetes.aio.config import ConfigException, load_kube_config

from redoubt_operator.kube.client import Kube

DEFAULT_PATH: Final = "~/.kube/config"


class KubeconfigError(Exception):
    """The kubeconfig is missing or invalid. The message names the file and the cause."""


@dataclass(frozen=True, slots=True)
class Connection:
    """An API client, and the default namespace for commands without `-n`."""

    kube: Kube
    namespace: str


async def connect(paths: str | None, context: str | None) -> Connection:
    """Connect as kubectl does with `--kubeconfig` and `--context`. Raises KubeconfigError."""
    named = paths or os.environ.get("KUBECONFIG") or DEFAULT_PATH
    files = list(_files(named))
    if not files:
        raise KubeconfigError(f"kubeconfig {named} not found")
    configuration = Configuration()
    try:
        chosen = context or _current_context(files)
        loader = await load_kube_config(os.pathsep.join(map(str, files)), chosen, configuration)
    except (ConfigException, yaml.YAMLError, OSError, AttributeError, TypeError) as error:
        raise KubeconfigError(f"kubeconfig {named}: {error}") from error
    namespace = loader.current_context["context"].get("namespace")
    return Connection(Kube(configuration), str(namespace or "default"))


def has_kubeconfig() -> bool:
    """Return whether kubectl would find a kubeconfig without a flag."""
    return any(_files(os.environ.get("KUBECONFIG") or DEFAULT_PATH))


def _files(paths: str) -> Iterator[Path]:
    for text in paths.split(os.pathsep):
        path = Path(text).expanduser()
        if text and path.is_file():
            yield path


def _current_context(files: list[Path]) -> str | None:
    for path in files:
        named = (yaml.safe_load(path.read_text()) or {}).get("current-context")
        if named:
            return str(named)
    return None
