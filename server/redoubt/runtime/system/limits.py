"""Checks resource limits and kernel settings at startup. Raises limits where possible, and otherwise warns.

Each client needs a descriptor. If the open file limit cannot be raised enough, `maxclients` is lowered, so
that excess clients get an error while saves and the control plane still work. The other settings only slow
the server or can make a save fail. Each gets one warning with the consequence and the remedy.

Sources: getrlimit(2), proc(5), and Redis's adjustOpenFilesLimit and syscheck.c.
"""

from __future__ import annotations

import logging
import os
import resource
from typing import TYPE_CHECKING, Final

from redoubt.runtime.system.kernel_files import kernel_text

if TYPE_CHECKING:
    from redoubt.config.config import Config

log = logging.getLogger("redoubt")

# Redis: CONFIG_MIN_RESERVED_FDS. Covers listeners, files and `SPARE_DESCRIPTORS`.
RESERVED_DESCRIPTORS: Final = 32
# For the control plane of a full server: the connections of `redoubt.clients.reserve`, the cluster bus, the
# health port and outgoing links. The server asks for enough for a hundred nodes that all serve searches.
CONTROL_DESCRIPTORS: Final = 4096
# If the system refuses that, clients leave this many descriptors, but at most the fraction 1/N of the limit.
CONTROL_DESCRIPTORS_MIN: Final = 256
CONTROL_SHARE: Final = 6
INFINITE: Final = resource.RLIM_INFINITY
# Enough for deep recursion in a script or in nested JSON, with a margin.
STACK_BYTES_MIN: Final = 1 << 20
STACK_BYTES: Final = 8 << 20
# The worker threads and one saving child. The user's other processes also count against the limit.
PROCESSES_MIN: Final = 64
SYSTEM: Final = "/"


def fit_open_files(config: Config) -> str:
    """Raise the open file limit for `maxclients`, or lower `maxclients`. Return an error if no client
    fits.
    """
    needed = config.maxclients + RESERVED_DESCRIPTORS + CONTROL_DESCRIPTORS_MIN
    wanted = config.maxclients + RESERVED_DESCRIPTORS + CONTROL_DESCRIPTORS
    before = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    if before == INFINITE or before >= wanted:
        return ""
    now, reason = raise_limit(resource.RLIMIT_NOFILE, wanted)
    fitting = now - RESERVED_DESCRIPTORS - min(CONTROL_DESCRIPTORS_MIN, now // CONTROL_SHARE)
    if fitting >= config.maxclients:
        if now > before:
            log.info(
                "Increased maximum number of open files to %d (it was originally set to %d).", now, before
            )
        return ""
    if fitting <= 0:
        return (
            f"The open file limit ('ulimit -n') of {now} is too low to start. Raise it to at least {needed} "
            f"for {config.maxclients} clients."
        )
    log.warning(
        "maxclients %d requires at least %d open files, but the limit cannot be raised that far: %s. The "
        "limit is %d, so maxclients has been reduced to %d. If you need more clients, increase 'ulimit -n'.",
        config.maxclients,
        needed,
        reason,
        now,
        fitting,
    )
    config.maxclients = fitting
    return ""


def follow_maxclients(config: Config) -> None:
    """Make CONFIG SET maxclients raise the open file limit, or fail if the system refuses."""

    def apply() -> str:
        asked = config.maxclients
        error = fit_open_files(config)
        if error or config.maxclients < asked:
            return (
                "The operating system is not able to handle the specified number of clients, "
                f"try with {config.maxclients}"
            )
        return ""

    config.on_change("maxclients", apply)


def raise_limit(kind: int, wanted: int) -> tuple[int, str]:
    """Raise a soft limit towards `wanted`. Return the new limit, and the reason if it falls short."""
    soft, hard = resource.getrlimit(kind)
    reason = ""
    # Raising the hard limit needs a privilege, so fall back to the current hard limit.
    for limit in (wanted, hard):
        if limit <= soft:
            break
        try:
            resource.setrlimit(kind, (limit, hard if hard == INFINITE else max(hard, limit)))
        except (OSError, ValueError) as error:
            reason = reason or str(error)
        else:
            return limit, reason
    return soft, reason or "the hard limit is reached"


def warn_of_settings(config: Config, root: str = SYSTEM) -> None:
    """Log a warning for each problematic process limit and kernel setting."""
    for text in [*kernel_warnings(config, root), *process_warnings(config)]:
        log.warning("WARNING: %s", text)
    if config.io_threads > 1:
        log.info("io-threads %d has no effect: Redoubt serves all clients on one thread.", config.io_threads)


def kernel_warnings(config: Config, root: str = SYSTEM) -> list[str]:
    """Return warnings about kernel settings. `root` is the directory that contains proc and sys."""
    found = []
    queue = kernel_text(root, "proc/sys/net/core/somaxconn")
    if queue.isdigit() and int(queue) < config.tcp_backlog:
        found.append(
            f"The TCP backlog setting of {config.tcp_backlog} cannot be enforced because "
            f"/proc/sys/net/core/somaxconn is set to the lower value of {queue}."
        )
    # Unless the value is 1, fork can fail for a process that uses half of the memory.
    if kernel_text(root, "proc/sys/vm/overcommit_memory") in ("0", "2"):
        found.append(
            "Memory overcommit must be enabled! Without it, a background save with snapshot-mode fork may "
            "fail when memory is low. Add 'vm.overcommit_memory = 1' to /etc/sysctl.conf, and run 'sysctl "
            "vm.overcommit_memory=1' to apply the setting now."
        )
    pages = kernel_text(root, "sys/kernel/mm/transparent_hugepage/enabled")
    if "[always]" in pages and not config.disable_thp:
        found.append(
            "Transparent Huge Pages (THP) are enabled in the kernel, and disable-thp is set to no. "
            "This can increase memory usage and latency. Set 'disable-thp yes', or run 'echo madvise "
            "> /sys/kernel/mm/transparent_hugepage/enabled'."
        )
    return found


def process_warnings(config: Config) -> list[str]:
    """Raise the process limits that are too low, and return warnings about the remaining problems."""
    found = []
    stack = resource.getrlimit(resource.RLIMIT_STACK)[0]
    if stack != INFINITE and stack < STACK_BYTES_MIN:
        stack, reason = raise_limit(resource.RLIMIT_STACK, STACK_BYTES)
        if stack < STACK_BYTES_MIN:
            found.append(
                f"The stack is limited to {stack} bytes and the limit cannot be raised: {reason}. Deeply "
                "recursive scripts may crash the server. Increase 'ulimit -s'."
            )
    space = resource.getrlimit(resource.RLIMIT_AS)[0]
    if space != INFINITE and not 0 < config.maxmemory < space:
        found.append(
            f"The address space is limited to {space} bytes ('ulimit -v'). Writes will fail when the process "
            "reaches this limit. Set maxmemory below the limit."
        )
    processes = resource.getrlimit(resource.RLIMIT_NPROC)[0]
    if processes != INFINITE and processes < PROCESSES_MIN and os.geteuid() != 0:
        processes, reason = raise_limit(resource.RLIMIT_NPROC, PROCESSES_MIN)
        if processes < PROCESSES_MIN:
            found.append(
                f"This user is limited to {processes} processes and threads and the limit cannot be raised: "
                f"{reason}. Background saves may fail. Increase 'ulimit -u'."
            )
    return found
