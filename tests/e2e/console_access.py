"""Reach the operator's console, which listens on the localhost of the leader's Pod."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext

from devcluster.cluster import DevCluster
from devcluster.deployment import Deployment, Platform

PLUGIN = (sys.executable, "-m", "redoubt_operator.kubectl.plugin")


@contextmanager
def console(platform: Platform, name: str) -> Iterator[str]:
    """Run the command as a person does, and yield the line that it prints."""
    with subprocess.Popen(
        [*PLUGIN, "console", name], env=platform.environment, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        try:
            yield process.stdout.readline().strip()
        finally:
            process.terminate()


def console_page(deployment: Deployment) -> AbstractContextManager[str]:
    """Provide the URL of a cluster's page. A devcluster needs no port-forward."""
    if isinstance(deployment.platform, DevCluster):
        return nullcontext(f"{deployment.console()}/#default/{deployment.name}")
    return console(deployment.platform, deployment.name)
