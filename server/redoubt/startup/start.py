"""Starts the load of the files that `choice` selects. `Node.start` is the only caller.

A save or a rewrite will replace the unused files. If those may be newer, they first get a second name in a
directory `kept-<checksum>`, from which another server can start. The server never deletes such a directory.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.interfaces import NO_SUCH_FILE, Exit, FileJob, LinkFile
from redoubt.startup.choice import may_be_newer, newest
from redoubt.startup.positions import FilePosition, PositionReader

if TYPE_CHECKING:
    from redoubt.persist.aof.log import AppendLog

log = logging.getLogger("redoubt")

KEPT_PREFIX: Final = "kept-"
# After these errors, no save can replace the file either.
HARMLESS_ERRORS: Final = (NO_SUCH_FILE, "Read-only file system", "Permission denied")


class Start(FileJob):
    """Reads the positions, keeps the unused files if necessary, and begins the load."""

    def __init__(self, append_log: AppendLog) -> None:
        self.append_log = append_log
        self.state = state = append_log.state
        dump_path = f"{state.config.dir}/{state.config.dbfilename}"
        self.reader = PositionReader(append_log.files, dump_path, self._choose)
        self._loads_aof = False
        self._links: list[LinkFile] = []

    def begin(self) -> None:
        """Start reading. The caller has set GATE_LOADING."""
        self.reader.begin()

    def _choose(self, now_ms: int) -> None:
        config, aof, rdb = self.state.config, self.reader.aof, self.reader.rdb
        configured, other = (aof, rdb) if config.appendonly == "yes" and aof.exists else (rdb, aof)
        loaded = newest(configured, other) if config.await_role else configured
        unused = rdb if loaded is aof else aof
        self._loads_aof = loaded is aof
        if self.reader.manifest is not None:  # A new AOF must not reuse the names of these files.
            self.append_log.files.manifest = self.reader.manifest
        if loaded is not configured:
            log.warning(
                "Loading %s, which has the newest data, although appendonly is %s",
                loaded.paths[0],
                config.appendonly,
            )
        elif unused is aof and aof.exists and not config.await_role:
            log.warning(
                "Ignoring the AOF %s. To load its data, restart with appendonly yes, which discards all "
                "writes that the AOF lacks. To replace the AOF with the current data instead, "
                "run CONFIG SET appendonly yes.",
                aof.paths[0],
            )
        # The load of a damaged AOF ends the process, and replaces nothing.
        if may_be_newer(unused, loaded) and not (loaded is aof and aof.is_damaged):
            self._keep(unused)
        self.done("", now_ms)

    def _keep(self, unused: FilePosition) -> None:
        directory = self.state.config.dir
        kept = f"{directory}/{KEPT_PREFIX}{unused.checksum:08x}"
        log.warning(
            "%s is not loaded, but may have newer data. Keeping it in %s. To read that data, start another "
            "server in a copy of that directory, with appendonly %s.",
            unused.paths[0],
            kept,
            "yes" if unused.is_aof else "no",
        )
        self._links = [LinkFile(self, path, kept + path.removeprefix(directory)) for path in unused.paths]

    def done(self, error: str, now_ms: int) -> None:
        """Keep the next file, or begin the load."""
        if error and error not in HARMLESS_ERRORS:
            log.critical("Exiting, because the unused files cannot be kept: %s. Move them out of dir.", error)
            self.state.effects.append(Exit(1))
            return
        if error:
            log.warning("Cannot keep an unused file, which stays in its place: %s", error)
        if self._links:
            self.state.effects.append(self._links.pop())
        elif self._loads_aof:
            self.append_log.load(now_ms)
        else:
            self.state.persistence.load(now_ms)
