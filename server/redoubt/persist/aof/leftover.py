"""Replace the files of a disabled AOF with a snapshot, so that they do not occupy a member's volume forever.

The old copy goes last: the AOF is removed only when a snapshot has all its writes. If the volume has no room
for that snapshot, the previous snapshot is removed first, provided that the AOF has all of its writes. A
member loads the AOF meanwhile, because it starts from its newest files in any mode.

If that is not enough, only a replica that follows its master removes the AOF first. Once that replica has a
snapshot, the operator switches over to it, and the former master does the same.

A standalone server keeps all files, as Redis does.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.interfaces import RemoveFile
from redoubt.persist.aof.files import AofFiles

NO_SPACE: Final = "No space left on device"
log = logging.getLogger("redoubt")


class Leftover:
    """The files of an AOF that no longer receives the writes."""

    def __init__(self, files: AofFiles, covers_dump: bool) -> None:
        self.files = files
        self.state = files.state
        self._covers_dump = covers_dump  # The AOF has every write that the RDB file has.
        self._changes = self.state.dispatcher.elements_changed
        self._is_removed = False

    def snapshot_saved(self, changes_made: int) -> bool:
        """Remove the files if the snapshot has their last write, and return whether it has."""
        self._covers_dump = False
        if changes_made < self._changes:
            return False
        log.info("Removing the AOF, which is disabled and older than the RDB file")
        self._remove()
        return True

    def make_room(self, error: str, dump_path: str) -> bool:
        """Remove redundant files after a save has failed. Return whether another attempt can help."""
        replication = self.state.replication
        if NO_SPACE not in error or self._is_removed:
            return False
        if self._covers_dump:
            self._covers_dump = False
            log.warning("Removing %s, which is older than the AOF, to make room for a snapshot", dump_path)
            self.state.effects.append(RemoveFile(dump_path))
            return True
        if replication.is_replica and replication.link_is_up:
            log.warning("Removing the disabled AOF to make room for a snapshot. The master has the data.")
            self._remove()
        return self._is_removed

    def _remove(self) -> None:
        if self._is_removed:
            return
        self._is_removed, files = True, self.files
        files.manifest = files.manifest.successor()
        # The manifest goes first, because a start fails if it lists a missing file.
        paths = [files.manifest_path(), *map(files.path_of, files.manifest.history)]
        self.state.effects += [RemoveFile(path) for path in paths]
        files.manifest.history = []
