"""The console scripts of pyproject.toml. Each script names the extra to install if a dependency is missing.

`pip install redoubt` installs no dependencies, because the server, the operator and the CLI need different
ones. This module must therefore import only the standard library at the top level.
"""

from __future__ import annotations

import os
import signal
import sys
from importlib import import_module

# The distribution's own packages, which no extra can supply.
OWN = ("redoubt", "redoubt_operator")


def server() -> int | None:
    """Run `redoubt-server`."""
    if sys.platform != "linux":
        sys.exit(f"redoubt-server runs only on Linux, and this system is {sys.platform}. Use a container.")
    if os.getpid() == 1:
        # The kernel drops a signal for which a container's first process has no handler yet. A Pod that is
        # deleted during its start would then run for its whole grace period. The event loop replaces this.
        signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))
    return _run("redoubt-server", "redoubt.main", "server")


def cli() -> int | None:
    """Run `redoubt-cli`."""
    return _run("redoubt-cli", "redoubt.cli", "cli")


def operator() -> int | None:
    """Run `redoubt-operator`."""
    return _run("redoubt-operator", "redoubt_operator.main", "operator")


def kubectl() -> int | None:
    """Run `kubectl redoubt`."""
    return _run("kubectl redoubt", "redoubt_operator.kubectl.plugin", "kubectl")


def kubectl_complete() -> int | None:
    """Run shell completion for `kubectl redoubt`."""
    return _run("kubectl_complete-redoubt", "redoubt_operator.kubectl.completion", "kubectl")


def backup() -> int | None:
    """Run `redoubt-backup`."""
    return _run("redoubt-backup", "redoubt.backup.program", "backup")


def follow() -> int | None:
    """Run `redoubt-follow`."""
    return _run("redoubt-follow", "redoubt.follow.program", "server")


def _run(command: str, module: str, extra: str) -> int | None:
    try:
        status: int | None = import_module(module).main()
    except ModuleNotFoundError as error:
        missing = error.name or str(error)
        if missing.partition(".")[0] in OWN:
            raise
        from redoubt.build import install_advice

        sys.exit(f"{command} needs the package {missing}. {install_advice(extra)}")
    return status
