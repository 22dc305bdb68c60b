"""Perform a server's file effects on the disk of a simulated host. `world` decides when."""

from __future__ import annotations

from redoubt.interfaces import (
    AppendFile,
    CloseFile,
    Effect,
    FindFiles,
    LinkFile,
    RemoveFile,
    SaveFile,
    SyncFile,
    WriteFile,
)
from testbed.simulator.hosts import Host

# The runtime performs these effects in the event loop, so a slow disk stops the whole process.
BLOCKING = (SaveFile, AppendFile)


def perform(host: Host, effect: Effect, now_ms: int) -> None:
    """Change the disk, and report the result to the effect's job."""
    host.page_cache.note(effect, host.disk)
    if isinstance(effect, RemoveFile):
        host.drafts.pop(effect.path, None)
        if not effect.is_temporary:
            host.disk.pop(effect.path, None)
        return
    if isinstance(effect, SaveFile):
        host.disk[effect.path] = b"".join(effect.chunks)
    elif isinstance(effect, WriteFile):
        host.drafts[effect.path] = host.drafts.get(effect.path, b"") + b"".join(effect.chunks)
        if not effect.is_last:
            return
        host.disk[effect.path] = host.drafts.pop(effect.path)
    elif isinstance(effect, AppendFile):
        host.disk[effect.path] = b"".join((host.disk.get(effect.path, b"")[: effect.at], *effect.chunks))
    elif isinstance(effect, LinkFile):
        if effect.path in host.disk:
            host.disk.setdefault(effect.link_path, host.disk[effect.path])
    elif isinstance(effect, FindFiles):
        start = f"{effect.directory}/{effect.prefix}"
        for path in sorted(path for path in host.disk if path.startswith(start)):
            effect.job.chunk(path.rpartition("/")[2].encode(), now_ms)
    else:
        assert isinstance(effect, (SyncFile, CloseFile)), effect
    effect.job.done("", now_ms)
