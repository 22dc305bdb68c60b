"""Track the file writes of a simulated host that no fsync has covered, and lose them in a power failure.

An appended file keeps its fsynced bytes and any prefix of the rest. A file that was replaced without an fsync
has its old content, its new content or no content, because the rename can reach the disk before the data.
"""

from __future__ import annotations

from random import Random

from redoubt.interfaces import AppendFile, CloseFile, Effect, RemoveFile, SaveFile, SyncFile, WriteFile


class PageCache:
    """The unsynced writes of one host. They survive the end of a process."""

    def __init__(self) -> None:
        self._synced_sizes: dict[str, int] = {}
        self._replaced: dict[str, bytes] = {}

    def note(self, effect: Effect, disk: dict[str, bytes]) -> None:
        """Record an effect, before it changes the disk."""
        if isinstance(effect, AppendFile) and not effect.is_synced:
            self._synced_sizes.setdefault(effect.path, effect.at)
        elif isinstance(effect, SaveFile) and not effect.is_synced:
            self._replaced.setdefault(effect.path, disk.get(effect.path, b""))
        elif (
            isinstance(effect, (AppendFile, SaveFile, SyncFile, CloseFile))
            or (isinstance(effect, RemoveFile) and not effect.is_temporary)
            or (isinstance(effect, WriteFile) and effect.is_last)
        ):
            self._synced_sizes.pop(effect.path, None)
            self._replaced.pop(effect.path, None)

    def lose(self, disk: dict[str, bytes], random: Random) -> None:
        """Change the disk to a state that a power failure can leave."""
        for path, size in self._synced_sizes.items():
            disk[path] = disk[path][: random.randint(size, len(disk[path]))]
        for path, old in self._replaced.items():
            disk[path] = random.choice([old, disk[path], b""])
        self._synced_sizes, self._replaced = {}, {}
