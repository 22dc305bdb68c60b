"""Removes the temporary files of saves and AOF rewrites that a crash interrupted.

Each can be as large as the dataset, so repeated crashes would fill the volume. Servers can share a directory,
so a file is removed only if it belongs to one of this server's files and its writer has exited.
"""

from __future__ import annotations

import logging
import os
import re
from typing import TYPE_CHECKING, Final

from redoubt.runtime.files import disk

if TYPE_CHECKING:
    from redoubt.config.config import Config

log = logging.getLogger("redoubt")

# What `disk.temporary_path` appends. A forked save adds a counter.
TEMPORARY_SUFFIX: Final = r"\.temp-([1-9][0-9]{0,8})(?:-[0-9]+)?"
AOF_SUFFIX: Final = r"\.(?:manifest|[0-9]+\.base\.(?:rdb|aof))"


def remove_leftovers(config: Config) -> None:
    """Remove abandoned temporary files. Call this before the server writes any file."""
    _remove(os.path.join(config.dir, config.dbfilename))
    if config.appendonly != "no":
        _remove(os.path.join(config.dir, config.appenddirname, config.appendfilename), AOF_SUFFIX)
    if config.cluster_enabled:
        _remove(os.path.join(config.dir, config.cluster_config_file))


def _remove(path: str, suffix: str = "") -> None:
    directory, prefix = os.path.split(path)
    for name in disk.names(directory, prefix):
        found = re.fullmatch(re.escape(prefix) + suffix + TEMPORARY_SUFFIX, os.fsdecode(name))
        if found and _has_exited(int(found[1])):
            leftover = os.path.join(directory, found[0])
            log.info("Removing %s, the temporary file of an interrupted write", leftover)
            disk.remove(leftover)


def _has_exited(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except OSError as error:
        return isinstance(error, ProcessLookupError)
    return pid == os.getpid()  # A restarted container reuses the process ID.
